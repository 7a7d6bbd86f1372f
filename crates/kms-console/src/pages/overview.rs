//! The overview: what needs attention, the two verdicts, and the Regions with their links.

use super::readiness::last_forecast;
use crate::chart::Chart;
use crate::diagram::{Diagram, role};
use crate::memo::Reading;
use crate::parts::{Badge, Command, Faults, Prose, RegionLink, age_of_values, grouped, link, span};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::attention::{self, Step, Urgency};
use kms_client::impact::{self, Outage};
use kms_client::readiness::{Forecast, KeyUseForecast};
use kms_client::status::Status;
use kms_client::text::counted;
use kms_client::watch::{Snapshot, Watched, now_ms};

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    verdicts: [Verdict; 2],
    diagram: Diagram,
    cards: Vec<Card>,
    items: Vec<Item>,
    is_starting: bool,
    /// Whether the first forecast has yet to arrive.
    is_checking: bool,
    command: Command,
}

struct Verdict {
    id: &'static str,
    subject: &'static str,
    badge: Badge,
    text: Prose,
}

struct Card {
    region: RegionLink,
    role: &'static str,
    /// Values with their labels.
    numbers: Vec<(String, &'static str)>,
    note: String,
    charts: Vec<Chart>,
    faults: Option<Faults>,
}

struct Item {
    badge: Badge,
    text: Prose,
    command: Command,
    /// The class, the label and the page of the next step.
    step: Option<(&'static str, &'static str, String)>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let (snapshot, status) = (&visit.snapshot, &visit.snapshot.status);
    let forecast = if status.is_starting { None } else { Some(last_forecast(&visit).await) };
    let is_checking = forecast.as_ref().is_some_and(|reading| reading.value.is_none() && !reading.has_failed);
    let items = attention::list(snapshot, now_ms()).into_iter().map(|item| Item {
        badge: if item.urgency == Urgency::Now { Badge::bad("now") } else { Badge::warn("check") },
        text: visit.prose(&item.text),
        command: visit.command(&item.command.split(' ').collect::<Vec<_>>()),
        step: item.step.map(|step| match step {
            Step::Leave(region) => ("main", "Move keys away", link("move", &[("from", &region)])),
            Step::Return(region) => ("main", "Move keys back", link("move", &[("back", &region)])),
            Step::ReviewKeys(region) => {
                ("keys", "Show the keys", link("keys", &[("primary", &region), ("alone", "1")]))
            }
        }),
    });
    let page = Overview {
        verdicts: verdicts(&visit, snapshot),
        diagram: Diagram::of(snapshot),
        cards: snapshot.regions.iter().map(|region| card(&visit, region)).collect(),
        items: items.chain(forecast.and_then(|forecast| forecast_item(&visit, &forecast))).collect(),
        is_starting: status.is_starting,
        is_checking,
        command: visit.command(&["status"]),
    };
    visit.page("Overview", "./", &page)
}

/// Returns the item for a forecast that has failed, or has uses that would stop or may.
fn forecast_item(visit: &Visit, reading: &Reading<Forecast>) -> Option<Item> {
    let text = match &reading.value {
        Some(forecast) if forecast.uses.iter().any(KeyUseForecast::needs_attention) => {
            format!("The last forecast for the loss of a Region: {}", forecast.headline())
        }
        None if reading.has_failed => format!("There is no forecast for the loss of a Region: {}", reading.note),
        Some(_) | None => return None,
    };
    Some(Item {
        badge: Badge::warn("check"),
        text: visit.prose(&text),
        command: visit.command(&["readiness"]),
        step: Some(("readiness", "Show the callers", "readiness".to_owned())),
    })
}

fn verdicts(visit: &Visit, snapshot: &Snapshot) -> [Verdict; 2] {
    let (status, outages) = (&snapshot.status, impact::outages(snapshot, now_ms()));
    let headline = status.outlook.first().map_or("", String::as_str);
    let mut sentences: Vec<String> = outages.iter().map(|outage| outage.sentence.clone()).collect();
    sentences.extend(status.cryptography.iter().map(|sentence| without_subject(sentence)));
    let answers = snapshot.regions.iter().filter_map(|region| region.answer.as_ref().ok());
    let single: u64 = answers.map(|status| status.single_region_key_count).sum();
    if single > 0 && outages.is_empty() {
        sentences.push(format!("{} would stop with one Region.", counted(grouped(single), "single-Region key")));
    }
    if snapshot.are_copies_outdated && snapshot.key_count() > 2_000 {
        sentences.push("Keys have changed since.".to_owned());
    }
    let verdict = |id, subject, badge, text: &str| {
        let (badge, text) = if status.is_starting { (Badge::unknown("Starting"), headline) } else { (badge, text) };
        Verdict { id, subject, badge, text: visit.prose(text) }
    };
    [
        verdict("cryptography", "Cryptography", cryptography(status, &outages), &sentences.join(" ")),
        verdict("changes", "Shared changes", changes(status), headline),
    ]
}

/// Removes the word with which `status` begins each sentence about cryptography, because the heading has it.
fn without_subject(sentence: &str) -> String {
    let mut rest = sentence.strip_prefix("Cryptography: ").unwrap_or(sentence).chars();
    rest.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(rest).collect()
}

fn cryptography(status: &Status, outages: &[Outage]) -> Badge {
    let down = || outages.iter().filter(|outage| outage.is_down);
    let keys = down().map(|it| it.keys).sum::<u64>() + status.keys_without_usable_copy.unwrap_or_default();
    let stopped = [(keys, "key"), (down().map(|it| it.aliases).sum(), "alias")];
    let stopped: Vec<String> = stopped.iter().filter(|it| it.0 > 0).map(|it| counted(grouped(it.0), it.1)).collect();
    if !stopped.is_empty() {
        return Badge::bad(format!("Stopped for {}", stopped.join(" and ")));
    }
    if let Some(outage) = outages.first() {
        return Badge::unknown(format!("Unknown in {}", outage.region));
    }
    match (status.keys_without_usable_copy, status.keys_with_unknown_copies, status.can_lose_before_cryptography_stops)
    {
        (_, Some(keys @ 1..), _) => Badge::unknown(format!("Unknown for {}", counted(grouped(keys), "key"))),
        (None, ..) => Badge::unknown("Unknown"),
        (.., None) if status.keys_disabled_everywhere > Some(0) => Badge::plain("No multi-Region key is enabled"),
        (.., None) => Badge::plain("No multi-Region key yet"),
        (.., Some(spare)) => can_lose(spare),
    }
}

fn changes(status: &Status) -> Badge {
    match (status.regions_up, status.control_changes_work) {
        (0, _) => Badge::unknown("Unknown"),
        (_, false) => Badge::bad("Stopped"),
        (_, true) => can_lose(status.can_lose_before_control_changes_stop as u64),
    }
}

fn can_lose(spare: u64) -> Badge {
    match spare {
        0 => Badge::warn("No Region to spare"),
        1 => Badge::good("Can lose 1 Region"),
        _ => Badge::good(format!("Can lose {spare} Regions")),
    }
}

fn card(visit: &Visit, region: &Watched) -> Card {
    let (snapshot, name) = (&visit.snapshot, region.name.as_str());
    let number = |number: Option<u64>| number.map_or_else(|| "?".to_owned(), grouped);
    let outdated = region.detail.as_ref().and_then(|it| it.census.as_ref()?.outdated_ms).filter(|age| *age > 2_000);
    Card {
        region: RegionLink::of(snapshot, region),
        role: role(snapshot, name),
        numbers: vec![
            (number(region.last_known.as_ref().map(|known| known.key_count)), "keys"),
            (number(snapshot.census(name).map(|census| census.primary)), "primary"),
            (number(region.rates.back().map(|rate| rate.errors)), "errors/s"),
        ],
        note: match (&region.detail, outdated) {
            (None, _) => age_of_values(region),
            (Some(_), Some(age)) => format!("keys counted {} ago", span(age)),
            (Some(_), None) => String::new(),
        },
        charts: Chart::of(region),
        faults: visit.faults(name),
    }
}
