//! The search field: leads to what a text names, or lists the Regions, aliases, keys and principals that begin with it.

use crate::parts::link;
use crate::visit::Visit;
use askama::Template;
use axum::response::{IntoResponse as _, Redirect, Response};
use kms_client::keys::{comparison, matrix};
use kms_client::watch::Snapshot;
use kms_client::{Client, Result, access};
use kms_proto::cluster::v1::KeyFilter;
use kms_types::{KeyId, KeyRef};
use std::collections::BTreeSet;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Most results of one kind.
const HITS_MAX: usize = 20;
/// The lowest key IDs of both forms.
const LOWEST_IDS: [&str; 2] = ["00000000-0000-0000-0000-000000000000", "mrk-00000000000000000000000000000000"];

#[derive(Template)]
#[template(path = "search.html")]
struct Page<'a> {
    text: &'a str,
    hits: Vec<Hit>,
    /// Why results may be missing.
    gaps: Vec<String>,
    audit: String,
}

struct Hit {
    kind: &'static str,
    name: String,
    detail: String,
    page: String,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let (text, snapshot) = (visit.query.get("q"), &visit.snapshot);
    if let Some(page) = named(&visit, text).await {
        return Redirect::to(&page).into_response();
    }
    let client = visit.connection.client.with_timeout(TIMEOUT);
    let (keys, principals) = futures::join!(keys(&client, snapshot, text), principals(&client, snapshot, text));
    let (mut hits, mut gaps) = (Vec::new(), Vec::new());
    let kinds = [
        ("Regions", Ok(regions(snapshot, text))),
        ("aliases", Ok(aliases(snapshot, text))),
        ("keys", keys),
        ("users and roles", principals),
    ];
    for (kind, found) in kinds {
        match found {
            Ok(found) => {
                gaps.extend((found.len() > HITS_MAX).then(|| format!("More {kind} match. Type more characters.")));
                hits.extend(found.into_iter().take(HITS_MAX));
            }
            Err(error) => gaps.push(format!("The search of {kind} failed: {error}")),
        }
    }
    let unread = snapshot.silent().filter(|region| region.inventory().is_none());
    gaps.extend(unread.map(|it| format!("The aliases and single-Region keys of {} are unknown.", it.name)));
    visit.still_page("Search", "", &Page { text, hits, gaps, audit: link("audit", &[("principal", text)]) })
}

/// Returns the page of the Region, key or request that has exactly this name.
async fn named(visit: &Visit, text: &str) -> Option<String> {
    let (snapshot, key_page) = (&visit.snapshot, |key: &str| link("key", &[("id", key)]));
    // A request ID has the form of a single-Region key's ID.
    let may_be_request = KeyId::has_form(text) && !text.starts_with("mrk-");
    let key = match KeyRef::parse(text) {
        _ if text.is_empty() => return Some("keys".to_owned()),
        _ if snapshot.region(text).is_some() => return Some(link("region", &[("name", text)])),
        _ if may_be_request => text.to_owned(),
        Ok(KeyRef::Alias(_)) => text.to_owned(),
        Ok(_) => return Some(key_page(text)),
        Err(_) => format!("alias/{text}"),
    };
    let client = visit.connection.client.with_timeout(TIMEOUT);
    let is_silent_key = || snapshot.silent().any(|it| it.inventory().is_some_and(|it| it.keys.contains_key(text)));
    match comparison::read(&client, &snapshot.inspectable(), &key).await {
        Ok(found) => Some(key_page(&found.shared.key.key_id)),
        Err(_) if is_silent_key() => Some(key_page(text)),
        Err(_) => may_be_request.then(|| link("audit", &[("request", text)])),
    }
}

fn begins(name: &str, text: &str) -> bool {
    name.get(..text.len()).is_some_and(|start| start.eq_ignore_ascii_case(text))
}

fn regions(snapshot: &Snapshot, text: &str) -> Vec<Hit> {
    let names = snapshot.regions.iter().map(|region| region.name.as_str()).filter(|name| begins(name, text));
    let hit = |name: &str| Hit {
        kind: "Region",
        name: name.to_owned(),
        detail: String::new(),
        page: link("region", &[("name", name)]),
    };
    names.map(hit).collect()
}

fn aliases(snapshot: &Snapshot, text: &str) -> Vec<Hit> {
    let all = snapshot.regions.iter().filter_map(|region| region.inventory()).flat_map(|it| &it.aliases);
    let found = all.filter(|(_, name)| {
        begins(name.strip_prefix("alias/").unwrap_or(name), text.strip_prefix("alias/").unwrap_or(text))
    });
    let found: BTreeSet<(&String, &String)> = found.map(|(key_id, name)| (name, key_id)).collect();
    let hit = |(name, key_id): (&String, &String)| Hit {
        kind: "Alias",
        name: name.clone(),
        detail: key_id.clone(),
        page: link("key", &[("id", key_id)]),
    };
    found.into_iter().take(HITS_MAX + 1).map(hit).collect()
}

/// Reads one page of keys from the lowest ID that begins with the text, with or without `mrk-`.
async fn keys(client: &Client, snapshot: &Snapshot, text: &str) -> Result<Vec<Hit>> {
    let (text, mut hits) = (text.to_ascii_lowercase(), Vec::new());
    for prefix in [text.clone(), format!("mrk-{text}")] {
        let padded = LOWEST_IDS.iter().filter_map(|lowest| Some(format!("{prefix}{}", lowest.get(prefix.len()..)?)));
        for after in padded.filter(|id| KeyId::parse(id).is_ok()).collect::<Vec<_>>() {
            let page = matrix::page(client, snapshot, &KeyFilter::default(), &after).await?;
            let ids = page.rows.iter().filter_map(|row| Some(row.key()?.key_id.as_str()));
            hits.extend(ids.take_while(|id| id.starts_with(&prefix)).map(|id| Hit {
                kind: "Key",
                name: id.to_owned(),
                detail: snapshot.alias_of(id).unwrap_or_default().to_owned(),
                page: link("key", &[("id", id)]),
            }));
        }
    }
    Ok(hits)
}

async fn principals(client: &Client, snapshot: &Snapshot, text: &str) -> Result<Vec<Hit>> {
    let Some(region) = snapshot.inspectable().into_iter().next() else { return Ok(Vec::new()) };
    // A whole ARN ends with the name.
    let wanted = |name: &str| begins(name, text) || text.rsplit_once('/').is_some_and(|(_, last)| last == name);
    let (users, roles) =
        futures::try_join!(access::users_named(client, &region, wanted), access::roles_named(client, &region, wanted))?;
    let found = users.into_iter().map(|user| ("User", user)).chain(roles.into_iter().map(|role| ("Role", role)));
    let hit = |(kind, (name, arn)): (&'static str, (String, String))| Hit {
        kind,
        name,
        page: link("audit", &[("principal", &arn)]),
        detail: arn,
    };
    Ok(found.map(hit).collect())
}
