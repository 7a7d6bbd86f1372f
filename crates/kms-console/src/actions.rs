//! The two requests that change something: carrying out a plan that a page has shown, and causing a fault.

use crate::Fault;
use crate::parts::{grouped, link};
use crate::visit::{Fields, Visit};
use axum::Form;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use futures::FutureExt as _;
use kms_client::text::counted;
use kms_client::{Client, failover, promote, rotation};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Plans that can be confirmed at one time.
const OFFERS_MAX: usize = 8;

/// A plan that a page has shown.
#[derive(Clone)]
pub(crate) enum Offer {
    Move(Arc<failover::Plan>),
    Promote(Arc<promote::Plan>),
    Activate(Arc<rotation::Plan>),
}

/// The latest plans by number. A form sends the number, so the plan that is carried out is the one that was shown.
#[derive(Default)]
pub(crate) struct Offers(Mutex<VecDeque<(u64, Offer)>>);

impl Offers {
    /// Returns the number of a plan.
    pub(crate) fn add(&self, offer: Offer) -> u64 {
        let mut offers = self.0.lock();
        let is_same = |known: &Offer| matches!((known, &offer), (Offer::Move(a), Offer::Move(b)) if Arc::ptr_eq(a, b));
        if let Some((number, _)) = offers.iter().find(|(_, known)| is_same(known)) {
            return *number;
        }
        let number = offers.back().map_or(1, |(number, _)| number + 1);
        offers.push_back((number, offer));
        if offers.len() > OFFERS_MAX {
            offers.pop_front();
        }
        number
    }

    fn find(&self, number: &str) -> Option<Offer> {
        self.0.lock().iter().find(|(known, _)| number.parse() == Ok(*known)).map(|(_, offer)| offer.clone())
    }
}

/// Returns the title of a move of keys away from a Region, or back to it.
pub(crate) fn move_title(is_departure: bool, region: &str) -> String {
    format!("Move keys {} {region}", if is_departure { "away from" } else { "back to" })
}

impl Offer {
    /// Returns the title of the change, and the page that shows its effect.
    fn title_and_page(&self) -> (String, String) {
        match self {
            Self::Move(plan) => {
                let field = if plan.is_departure { "from" } else { "back" };
                (move_title(plan.is_departure, &plan.region), link("move", &[(field, &plan.region)]))
            }
            Self::Promote(plan) => {
                let key_id = plan.key_id.rsplit('/').next().unwrap_or_default();
                (format!("Promote {}", plan.to_region), link("key", &[("id", key_id)]))
            }
            Self::Activate(plan) => ("Activate the rotation".to_owned(), link("key", &[("id", &plan.key_id)])),
        }
    }

    async fn carry_out(&self, client: &Client) -> kms_client::Result<String> {
        Ok(match self {
            Self::Move(plan) => {
                let done = failover::apply(client, plan).await?;
                let moved =
                    format!("The primary Region of {} has changed.", counted(grouped(done.moved as u64), "key"));
                let partly = |error: kms_client::ClientError| {
                    kms_client::ClientError::new(error.kind(), format!("{moved} But {error}"))
                };
                plan.check(Some(&done)).map_err(partly)?;
                moved
            }
            Self::Promote(plan) => {
                format!("{} is the primary Region now.", promote::apply(client, plan).await?.plan.to_region)
            }
            Self::Activate(plan) => {
                format!("The key encrypts with {} now.", rotation::apply(client, plan).await?.material_id)
            }
        })
    }
}

/// Carries out a plan.
pub(crate) async fn apply(visit: Visit, Form(form): Form<BTreeMap<String, String>>) -> Response {
    let form = Fields(form);
    if !visit.app.options.allow_changes {
        return visit.problem(StatusCode::FORBIDDEN, "This console is read-only. Start it with `--allow-changes`.");
    }
    let Some(offer) = visit.app.offers.find(form.get("plan")) else {
        return visit.problem(StatusCode::CONFLICT, "This plan has expired. Go back and review a new one.");
    };
    if matches!(&offer, Offer::Move(plan) if plan.region != form.get("confirm")) {
        return visit.problem(StatusCode::BAD_REQUEST, "Nothing was moved. Type the name of the Region to confirm.");
    }
    let ((title, page), connection) = (offer.title_and_page(), Arc::clone(&visit.connection));
    let started = visit.app.activities.start(title, matches!(offer, Offer::Move(_)), |progress| {
        let client = connection.client.with_progress(move |event| progress.report(event.to_string()));
        let work = async move {
            let outcome = offer.carry_out(&client).await;
            connection.memo.clear();
            outcome.map_err(|error| error.to_string())
        };
        work.boxed()
    });
    answer(&visit, started, &page)
}

/// Causes a fault in a development cluster.
pub(crate) async fn fault(visit: Visit, Form(form): Form<BTreeMap<String, String>>) -> Response {
    let form = Fields(form);
    if !visit.may_cause_faults() {
        let text = "Faults need a development cluster, and a console that may make changes.";
        return visit.problem(StatusCode::FORBIDDEN, text);
    }
    let Some(region) = visit.snapshot.region(form.get("region")).map(|region| region.name.clone()) else {
        return visit.problem(StatusCode::BAD_REQUEST, "The cluster has no such Region.");
    };
    let (fault, title) = match form.get("fault") {
        "kill" => (Fault::Kill, format!("Kill {region}")),
        "isolate" => (Fault::Isolate, format!("Isolate {region}")),
        "heal" => (Fault::Heal, format!("Heal {region} and all links")),
        "restart" => (Fault::Restart, format!("Restart {region}")),
        "destroy-disk" => (Fault::DestroyDisk, format!("Destroy the disk of {region}")),
        name @ ("delay" | "throttle" | "fail" | "silence" | "lose-answers") => {
            let given = ["operations", "share", "random-seed", "for"].into_iter().filter(|it| !form.get(it).is_empty());
            let mut arguments = vec![name.to_owned()];
            arguments.extend(given.map(|option| format!("--{option}={}", form.get(option))));
            arguments.extend(["--".to_owned(), region.to_string()]);
            arguments.extend((name == "delay").then(|| form.get("ms").to_owned()));
            (Fault::Calls(arguments), format!("Disturb the calls to {region}"))
        }
        _ => return visit.problem(StatusCode::BAD_REQUEST, "There is no such fault."),
    };
    answer(&visit, visit.app.activities.start(title, false, |_| visit.app.host.cause(fault, region)), "./")
}

fn answer(visit: &Visit, started: Result<(), &str>, page: &str) -> Response {
    match started {
        Ok(()) => Redirect::to(page).into_response(),
        Err(reason) => visit.problem(StatusCode::CONFLICT, reason),
    }
}
