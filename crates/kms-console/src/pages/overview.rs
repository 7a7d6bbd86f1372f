//! The overview: the two verdicts, the Regions with their links, and what needs attention.

use crate::diagram::{Diagram, role};
use crate::parts::{Badge, Command, Faults, Prose, RegionLink, grouped, span, unknown_since};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::attention::{self, Urgency};
use kms_client::status::Status;
use kms_client::watch::{Rate, Watched, now_ms};

/// Width and height of a chart of rates, in its own units.
const CHART: (usize, u64) = (60, 20);

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    verdicts: [Verdict; 2],
    diagram: Diagram,
    cards: Vec<Card>,
    items: Vec<Item>,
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
    /// Paths of the charts of calls and errors.
    chart: Option<(String, String)>,
    faults: Option<Faults>,
}

struct Item {
    badge: Badge,
    text: Prose,
    command: Command,
    region_to_leave: Option<String>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let (snapshot, status) = (&visit.snapshot, &visit.snapshot.status);
    let outdated =
        if snapshot.are_copies_outdated && snapshot.key_count() > 2_000 { " Keys have changed since." } else { "" };
    let verdict = |id, subject, badge, text: &str| Verdict { id, subject, badge, text: Prose::of(text) };
    let items = attention::list(snapshot, now_ms()).into_iter().map(|item| Item {
        badge: if item.urgency == Urgency::Now { Badge::bad("now") } else { Badge::warn("check") },
        text: Prose::of(&item.text),
        command: visit.command(&item.command.split(' ').collect::<Vec<_>>()),
        region_to_leave: item.region_to_leave,
    });
    let sentences = status.cryptography.iter().map(|sentence| without_subject(sentence));
    let page = Overview {
        verdicts: [
            verdict(
                "cryptography",
                "Cryptography",
                cryptography(status),
                &format!("{}{outdated}", sentences.collect::<Vec<_>>().join(" ")),
            ),
            verdict("changes", "Shared changes", changes(status), status.outlook.first().map_or("", String::as_str)),
        ],
        diagram: Diagram::of(snapshot),
        cards: snapshot.regions.iter().map(|region| card(&visit, region)).collect(),
        items: items.collect(),
        command: visit.command(&["status"]),
    };
    visit.page("Overview", "./", &page)
}

/// Removes the word with which `status` begins each sentence about cryptography, because the heading has it.
fn without_subject(sentence: &str) -> String {
    let mut rest = sentence.strip_prefix("Cryptography: ").unwrap_or(sentence).chars();
    rest.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(rest).collect()
}

fn cryptography(status: &Status) -> Badge {
    match (status.keys_without_usable_copy, status.keys_with_unknown_copies, status.can_lose_before_cryptography_stops)
    {
        (Some(keys @ 1..), ..) => Badge::bad(format!("Stopped for {} keys", grouped(keys))),
        (_, Some(keys @ 1..), _) => Badge::unknown(format!("Unknown for {} keys", grouped(keys))),
        (None, ..) => Badge::unknown("Unknown"),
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
    let (rate, own) = (region.rates.back(), region.answer.as_ref().ok());
    let outdated = region.detail.as_ref().and_then(|it| it.census.as_ref()?.outdated_ms).filter(|age| *age > 2_000);
    let peak = region.rates.iter().map(|rate| rate.calls).max().unwrap_or_default().max(5);
    Card {
        region: RegionLink::of(snapshot, region),
        role: role(snapshot, name),
        numbers: vec![
            (number(rate.map(|rate| rate.calls)), "calls/s"),
            (number(rate.map(|rate| rate.errors)), "errors/s"),
            (number(own.map(|status| status.key_count)), "keys"),
            (number(snapshot.census(name).map(|census| census.primary)), "primary"),
        ],
        note: match (&region.detail, outdated) {
            (None, _) => unknown_since(region),
            (Some(_), Some(age)) => format!("keys counted {} ago", span(age)),
            (Some(_), None) => String::new(),
        },
        chart: region.detail.as_ref().map(|_| (bars(region, peak, |it| it.calls), bars(region, peak, |it| it.errors))),
        faults: visit.may_cause_faults().then(|| Faults { region: name.to_owned() }),
    }
}

/// Returns an SVG path with one bar for each rate, the newest at the right.
fn bars(region: &Watched, peak: u64, value: fn(&Rate) -> u64) -> String {
    let (width, height) = CHART;
    let bar = |(x, rate)| format!("M{x} {height}v-{}h.75V{height}z", value(rate).saturating_mul(height).div_ceil(peak));
    (0..width).rev().zip(region.rates.iter().rev()).filter(|(_, rate)| value(rate) > 0).map(bar).collect()
}
