//! Moves the keys of a Region away, and back.

use super::readiness::read_forecast;
use crate::actions::{Offer, move_title};
use crate::activity::Activity;
use crate::memo::Reading;
use crate::parts::{Badge, Command, Figure, Figures, Prose, Select, grouped};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::failover::{self, Plan};
use kms_client::readiness::Forecast;
use kms_client::watch::now_ms;
use kms_client::{Client, ClientError, ErrorKind};
use std::sync::Arc;

/// A plan is made again after this time, also if no key has changed.
const REPLAN_MS: u64 = 15_000;

#[derive(Template)]
#[template(path = "move.html")]
struct Page {
    from: Select,
    to: Select,
    back: Select,
    /// Why no key can move now; `None` if they can.
    obstacle: Option<Prose>,
    last: Option<Activity>,
    /// The heading of the plan; empty if none is asked for.
    heading: String,
    note: String,
    has_failed: bool,
    plan: Option<Shown>,
    /// What stops without the Region that the keys leave. A slow forecast does not hold back the plan.
    applications: Option<Reading<Forecast>>,
    command: Command,
}

struct Shown {
    figures: Figures,
    facts: Vec<(&'static str, Prose)>,
    region: String,
    /// Empty if no key is ready.
    question: String,
    /// The number of the plan; `None` in a read-only console.
    number: Option<u64>,
}

/// A plan with its text. The text takes a pass over all keys, so it is written once.
struct Planned {
    plan: Arc<Plan>,
    facts: Vec<(&'static str, String)>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let (snapshot, [from, to, back]) = (&visit.snapshot, ["from", "to", "back"].map(|name| visit.query.get(name)));
    let regions = || snapshot.regions.iter().map(|region| region.name.as_str()).filter(|it| !snapshot.is_witness(it));
    let silent = snapshot.regions.iter().find(|region| region.answer.is_err()).map(|region| region.name.as_str());
    let returned = snapshot.regions.iter().find(|region| region.returning_keys > 0).map(|region| region.name.as_str());
    let selected = [from, back].into_iter().find(|name| !name.is_empty()).or(silent).or(returned).unwrap_or_default();
    let (heading, arguments) = match (from, to, back) {
        ("", _, "") => (String::new(), vec![]),
        ("", _, _) => (format!("Plan: back to {back}"), vec!["promote", "--back-to", back]),
        (_, "", _) => (format!("Plan: away from {from}"), vec!["promote", "--from", from]),
        _ => (format!("Plan: from {from} to {to}"), vec!["promote", "--from", from, "--to", to]),
    };
    let mut page = Page {
        from: Select::new("Region to leave", "from", None, regions(), selected),
        to: Select::new("Target", "to", Some("first that can take the key"), regions(), to),
        back: Select::new("Region that is back", "back", None, regions(), selected),
        obstacle: (!snapshot.status.control_changes_work).then(|| {
            let recovery = snapshot.status.warnings.iter().filter(|it| it.contains("`meridian recover plan`"));
            let sentences: Vec<&str> =
                snapshot.status.outlook.iter().take(1).chain(recovery).map(String::as_str).collect();
            visit.prose(&sentences.join(" "))
        }),
        last: visit.app.activities.last_move(),
        heading,
        note: String::new(),
        has_failed: false,
        plan: None,
        applications: None,
        command: visit.command(&arguments),
    };
    let is_moving = page.last.as_ref().is_some_and(|last| last.ended.is_none());
    if is_moving || page.obstacle.is_some() {
        page.heading.clear();
    }
    if !page.heading.is_empty() {
        let read = plan(visit.client(), [from, to, back].map(str::to_owned), snapshot.inspectable().is_empty());
        // A candidate that had no majority for a moment must not stay out of the plan.
        let mut refresh = visit.when_keys_change();
        refresh.revision ^= now_ms() / REPLAN_MS;
        let reading = visit.read(format!("move {arguments:?}"), refresh, read).await;
        (page.note, page.has_failed) = (reading.note, reading.has_failed);
        page.plan = reading.value.map(|planned| shown(&visit, &planned));
        if !from.is_empty() {
            page.applications = Some(read_forecast(&visit, Some(from.to_owned())).await);
        }
    }
    // The result of a move belongs above its own plan, until that has keys to move again.
    let title = if from.is_empty() { move_title(false, back) } else { move_title(true, from) };
    let has_work = page.plan.as_ref().is_some_and(|plan| !plan.question.is_empty());
    page.last.take_if(|last| !is_moving && (last.title != title || (has_work && last.badge.kind == "good")));
    visit.page("Move keys", "move", &page)
}

async fn plan(client: Client, [from, to, back]: [String; 3], is_alone: bool) -> kms_client::Result<Planned> {
    if is_alone {
        return Err(ClientError::new(ErrorKind::Unavailable, "no Region that holds keys answers"));
    }
    let mut plan = if from.is_empty() {
        failover::plan_return(&client, &client.known(&back)?).await?
    } else {
        let to = (!to.is_empty()).then(|| client.known(&to)).transpose()?;
        failover::plan_departure(&client, &client.known(&from)?, to.as_ref()).await?
    };
    plan.add_names(&client).await;
    // The page shows aliases in place of IDs.
    plan.aliases.clear();
    Ok(Planned { facts: plan.facts(), plan: Arc::new(plan) })
}

fn shown(visit: &Visit, Planned { plan, facts }: &Planned) -> Shown {
    let figure = |count: usize, badge: fn(String) -> Badge, meaning: &str| Figure {
        badge: if count == 0 { Badge::plain("0") } else { badge(grouped(count as u64)) },
        meaning: meaning.to_owned(),
        link: String::new(),
    };
    let mut figures =
        vec![figure(plan.ready.len(), Badge::good, "ready to move"), figure(plan.blocked.len(), Badge::bad, "blocked")];
    if !plan.disabled_in_target.is_empty() {
        figures.push(figure(plan.disabled_in_target.len(), Badge::bad, "disabled in the new primary Region"));
    }
    if plan.is_departure {
        figures.push(figure(plan.without_replica.len(), Badge::warn, "without a replica"));
        figures.push(figure(plan.waiting_rotations.len(), Badge::warn, "with a rotation that waits for the Region"));
    }
    Shown {
        figures: Figures { figures },
        facts: facts.iter().map(|(label, text)| (*label, visit.prose(text))).collect(),
        region: plan.region.clone(),
        question: if plan.ready.is_empty() { String::new() } else { plan.question() },
        number: visit.app.options.allow_changes.then(|| visit.app.offers.add(Offer::Move(Arc::clone(plan)))),
    }
}
