//! The plan of a promotion or an activation, with its question. A Region records each plan of a promotion, so the page
//! does not reload.

use crate::actions::Offer;
use crate::parts::{Command, Facts, link};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::{promote, rotation};
use std::sync::Arc;

#[derive(Template)]
#[template(path = "review.html")]
struct Page<'a> {
    title: &'a str,
    facts: Facts,
    /// The question, or why there is nothing to confirm.
    question: Result<String, String>,
    /// The number of the plan; `None` in a read-only console.
    number: Option<u64>,
    back: String,
    command: Command,
}

struct Planned {
    offer: Offer,
    facts: Vec<(&'static str, String)>,
    question: kms_client::Result<String>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let [key, to, without] = ["key", "to", "without"].map(|name| visit.query.get(name));
    let without: Vec<&str> = without.split(',').filter(|region| !region.is_empty()).collect();
    let (title, planned, arguments) = if without.is_empty() {
        ("Promote", promotion(&visit, key, to).await, vec!["promote", key, "--to", to])
    } else {
        let mut arguments = vec!["rotation", "activate", key];
        arguments.extend(without.iter().flat_map(|region| ["--without", region]));
        ("Activate a rotation", activation(&visit, key, &without).await, arguments)
    };
    let (facts, question, offer) = match planned {
        Ok(Planned { offer, facts, question }) => (facts, question, Some(offer)),
        Err(error) => (Vec::new(), Err(error), None),
    };
    let page = Page {
        title,
        facts: Facts { lines: facts },
        question: question.map_err(|error| error.to_string()),
        number: offer.filter(|_| visit.app.options.allow_changes).map(|offer| visit.app.offers.add(offer)),
        back: link("key", &[("id", key)]),
        command: visit.command(&arguments),
    };
    visit.still_page(title, "keys", &page)
}

async fn promotion(visit: &Visit, key: &str, to: &str) -> kms_client::Result<Planned> {
    let client = visit.client();
    let mut plan = promote::plan(&client, key, &client.known(to)?).await?;
    plan.add_aliases(&client).await;
    let (facts, question) = (plan.facts(), plan.check().map(|()| plan.question()));
    Ok(Planned { offer: Offer::Promote(Arc::new(plan)), facts, question })
}

async fn activation(visit: &Visit, key: &str, without: &[&str]) -> kms_client::Result<Planned> {
    let client = visit.client();
    let without = without.iter().map(|region| client.known(region)).collect::<kms_client::Result<Vec<_>>>()?;
    let plan = rotation::plan(&client, key, &without).await?;
    let consequence =
        format!("{} cannot decrypt newer ciphertext until it has caught up", plan.without_regions.join(", "));
    let facts =
        vec![("Key", plan.key_id.clone()), ("Primary", plan.primary_region.clone()), ("Consequence", consequence)];
    Ok(Planned { facts, question: Ok(plan.question()), offer: Offer::Activate(Arc::new(plan)) })
}
