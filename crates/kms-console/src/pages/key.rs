//! One key in all its Regions, side by side.

use crate::json::{self, Line};
use crate::parts::{Badge, Command, Facts, date, link, unknown_since, words};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::keys::Material;
use kms_client::keys::comparison::{self, Comparison, Property};
use kms_client::watch::Watched;

const PROPERTIES: [(Property, &str); 5] = [
    (Property::State, "State"),
    (Property::Aliases, "Aliases"),
    (Property::Description, "Description"),
    (Property::Tags, "Tags"),
    (Property::Grants, "Grants"),
];
/// Most material versions that are shown, the newest ones.
const MATERIALS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "key.html")]
struct Page<'a> {
    asked: &'a str,
    note: String,
    has_failed: bool,
    key: Option<Shown>,
    command: Command,
}

struct Shown {
    id: String,
    facts: Facts,
    columns: Vec<Column>,
    /// The label of each property, whether it differs, and its lines in each Region.
    properties: Vec<(&'static str, bool, Vec<Vec<String>>)>,
    /// The Regions that have each key policy, and its text.
    policies: Vec<(String, Vec<Line>)>,
    versions: Vec<Version>,
    older_versions: usize,
    /// The Regions that a rotation waits for, and the page that activates it without them.
    waiting: Option<(String, String)>,
}

struct Column {
    region: String,
    role: Badge,
    last_use: String,
    can_be_promoted: bool,
}

struct Version {
    id: String,
    state: String,
    created: String,
    cells: Vec<Badge>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let asked = visit.query.get("id");
    let (client, regions, key) = (visit.quick_client(), visit.snapshot.inspectable(), asked.to_owned());
    let read = async move { comparison::read(&client, &regions, &key).await };
    let reading = visit.read(format!("key {asked:?}"), visit.always(), read).await;
    let page = Page {
        asked,
        key: reading.value.map(|comparison| shown(&visit, &comparison)),
        note: reading.note,
        has_failed: reading.has_failed,
        command: visit.command(&["keys", "describe", asked]),
    };
    visit.page(asked, "keys", &page)
}

fn shown(visit: &Visit, comparison: &Comparison) -> Shown {
    let (shared, key) = (&comparison.shared, &comparison.shared.key);
    let is_holder = |region: &&Watched| {
        let name = region.name.as_str();
        comparison.copies.contains_key(name) || shared.holders.iter().any(|holder| holder.region == name)
    };
    let holders: Vec<&Watched> = visit.snapshot.regions.iter().filter(is_holder).collect();
    let cell = |property: Property, region: &Watched| match comparison.copies.get(region.name.as_str()) {
        Some(copy) => Some(property.lines(copy)).filter(|it| !it.is_empty()).unwrap_or_else(|| vec!["–".to_owned()]),
        None if property == Property::State => vec![unknown_since(region)],
        None => vec!["unknown".to_owned()],
    };
    let property = |(property, label)| {
        (label, comparison.differs(property), holders.iter().map(|region| cell(property, region)).collect())
    };
    let waits_for = comparison.rotation_waits_for();
    let activation = link("review", &[("key", &key.key_id), ("without", &waits_for.join(","))]);
    let versions = shared.materials.iter().rev().take(MATERIALS_MAX);
    Shown {
        id: key.key_id.clone(),
        facts: facts(comparison),
        columns: holders.iter().map(|region| column(comparison, region.name.as_str())).collect(),
        properties: PROPERTIES.map(property).into(),
        policies: policies(comparison),
        versions: versions.map(|material| version(comparison, material, &holders)).collect(),
        older_versions: shared.materials.len().saturating_sub(MATERIALS_MAX),
        waiting: (!waits_for.is_empty()).then(|| (waits_for.join(", "), activation)),
    }
}

fn facts(comparison: &Comparison) -> Facts {
    let key = &comparison.shared.key;
    let schedule = comparison.shared.rotation.as_ref().and_then(|it| Some((it.period_days, it.next_rotation_ms?)));
    let rotation = schedule.map(|(days, next)| format!("every {days} days, next at {}", date(next)));
    let kind = if key.multi_region { format!("multi-Region, epoch {}", key.epoch) } else { "single-Region".to_owned() };
    Facts {
        lines: vec![
            ("Account", key.account.clone()),
            ("Kind", format!("{}, {kind}", key.key_spec)),
            ("Automatic rotation", rotation.unwrap_or_else(|| "off".to_owned())),
        ],
    }
}

fn column(comparison: &Comparison, region: &str) -> Column {
    let (key, copy) = (&comparison.shared.key, comparison.copies.get(region));
    let used = copy.map(|copy| copy.last_used_at_ms.map(|at| format!("{}, {}", copy.last_operation, date(at))));
    Column {
        region: region.to_owned(),
        role: Badge::of_cell(comparison.row.cell(region)),
        last_use: used.map_or_else(|| "unknown".to_owned(), |used| used.unwrap_or_else(|| "–".to_owned())),
        can_be_promoted: key.multi_region && key.primary_region != region && copy.is_some(),
    }
}

/// Groups the Regions by their key policy, and marks the lines that another policy lacks.
fn policies(comparison: &Comparison) -> Vec<(String, Vec<Line>)> {
    let mut groups: Vec<(Vec<&str>, Vec<Line>)> = Vec::new();
    for (region, copy) in &comparison.copies {
        let lines = json::lines(&copy.policy, None);
        match groups.iter_mut().find(|(_, known)| *known == lines) {
            Some((regions, _)) => regions.push(region),
            None => groups.push((vec![region], lines)),
        }
    }
    let texts = |lines: &[Line]| lines.iter().map(|line| line.text.trim_end_matches(',').to_owned()).collect();
    let all: Vec<std::collections::BTreeSet<String>> = groups.iter().map(|(_, lines)| texts(lines)).collect();
    for line in groups.iter_mut().flat_map(|(_, lines)| lines) {
        line.is_marked = !all.iter().all(|texts| texts.contains(line.text.trim_end_matches(',')));
    }
    groups.into_iter().map(|(regions, lines)| (regions.join(", "), lines)).collect()
}

fn version(comparison: &Comparison, material: &Material, holders: &[&Watched]) -> Version {
    let cell = |region: &&Watched| match comparison.copies.get(region.name.as_str()) {
        Some(copy) if copy.material_ids.contains(&material.material_id) => Badge::good("installed"),
        Some(_) => Badge::warn("missing"),
        None => Badge::unknown("unknown"),
    };
    Version {
        id: material.material_id.chars().take(12).collect(),
        state: words(&material.state.to_lowercase().replace('_', "-")),
        created: date(material.created_at_ms),
        cells: holders.iter().map(cell).collect(),
    }
}
