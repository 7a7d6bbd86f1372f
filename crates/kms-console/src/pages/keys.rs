//! The matrix of keys by Region.

use crate::parts::{Badge, Command, Select, age_of_values, grouped, link};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::keys::matrix::{self, Row};
use kms_client::text::counted;
use kms_client::watch::Snapshot;
use kms_proto::cluster::v1::KeyFilter;

const FILTERS: [&str; 5] = ["primary", "state", "tag", "alone", "unsaved"];
const STATES: [&str; 7] =
    ["Enabled", "Behind", "Creating", "Disabled", "PendingDeletion", "PendingImport", "PendingReplicaDeletion"];

#[derive(Template)]
#[template(path = "keys.html")]
struct Page<'a> {
    total: String,
    primary: Select,
    state: Select,
    tag: &'a str,
    is_alone: bool,
    is_unsaved: bool,
    is_filtered: bool,
    /// The Regions, each with the reason why its keys are unknown, if they are.
    columns: Vec<(&'a str, String)>,
    rows: Option<Vec<Line>>,
    note: String,
    has_failed: bool,
    first: Option<String>,
    next: Option<String>,
    command: Command,
}

struct Line {
    id: String,
    aliases: String,
    description: String,
    spec: String,
    is_rotating: bool,
    cells: Vec<Badge>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let (snapshot, query) = (&visit.snapshot, &visit.query);
    let (tag, after) = (query.get("tag"), query.get("after").to_owned());
    let filter = KeyFilter {
        primary_region: query.get("primary").to_owned(),
        state: query.get("state").to_owned(),
        tag_key: tag.split_once('=').map_or(tag, |(key, _)| key).to_owned(),
        tag_value: tag.split_once('=').map(|(_, value)| value.to_owned()),
        one_holder: !query.get("alone").is_empty(),
        without_backup: !query.get("unsaved").is_empty(),
    };
    let (is_filtered, is_alone, is_unsaved) =
        (filter != KeyFilter::default(), filter.one_holder, filter.without_backup);
    let (client, refresh) =
        if is_filtered { (visit.client(), visit.when_keys_change()) } else { (visit.quick_client(), visit.always()) };
    let (name, seen) = (format!("keys {filter:?} {after:?}"), snapshot.clone());
    let reading = visit.read(name, refresh, async move { matrix::page(&client, &seen, &filter, &after).await }).await;
    let holders = snapshot.regions.iter().filter(|region| !snapshot.is_witness(region.name.as_str()));
    let columns: Vec<_> = holders
        .map(|it| (it.name.as_str(), if it.detail.is_some() { String::new() } else { age_of_values(it) }))
        .collect();
    let page_after = |after: &str| {
        let mut parameters = FILTERS.map(|name| (name, query.get(name))).to_vec();
        parameters.push(("after", after));
        link("keys", &parameters)
    };
    let is_whole = columns.iter().all(|(_, unknown)| unknown.is_empty());
    let keys = counted(grouped(snapshot.key_count()), "key");
    let page = Page {
        total: if is_whole {
            keys
        } else {
            format!("The Regions that answer know {keys}. The list also has the last known keys of the others.")
        },
        primary: Select::new(
            "Primary Region",
            "primary",
            Some("any"),
            columns.iter().map(|it| it.0),
            query.get("primary"),
        ),
        state: Select::new("State", "state", Some("any"), STATES, query.get("state")),
        tag,
        is_alone,
        is_unsaved,
        is_filtered,
        rows: reading
            .value
            .as_ref()
            .map(|matrix| matrix.rows.iter().filter_map(|row| line(snapshot, row, &columns)).collect()),
        first: (!query.get("after").is_empty()).then(|| page_after("")),
        next: reading.value.as_ref().and_then(|matrix| matrix.next_after.as_deref()).map(page_after),
        columns,
        note: reading.note,
        has_failed: reading.has_failed,
        command: visit.command(&["keys", "list"]),
    };
    visit.page("Keys", "keys", &page)
}

fn line(snapshot: &Snapshot, row: &Row, columns: &[(&str, String)]) -> Option<Line> {
    let key = row.key()?;
    let aliases = row.known().filter_map(|view| view.key.as_ref()).map(|key| key.aliases.join(", "));
    let aliases = aliases.chain(snapshot.alias_of(&key.key_id).map(str::to_owned)).find(|names| !names.is_empty());
    let description = row.known().map(|view| view.description.clone()).find(|text| !text.is_empty());
    let cell = |region: &str| match &row.last_known {
        Some((holder, _)) if holder == region => Badge::of_silent_key(snapshot, region),
        Some(_) | None => Badge::of_cell(row.cell(region)),
    };
    Some(Line {
        id: key.key_id.clone(),
        aliases: aliases.unwrap_or_default(),
        description: description.unwrap_or_default(),
        spec: key.key_spec.clone(),
        is_rotating: !key.staged_material_id.is_empty(),
        cells: columns.iter().map(|(region, _)| cell(region)).collect(),
    })
}
