//! Pages of keys with the state of each key in every Region. The Regions filter and page.

use crate::watch::Snapshot;
use crate::{Client, ClientError, Result};
use futures::future::try_join_all;
use kms_proto::cluster::v1::{FindKeysRequest, FindKeysResponse, KeyFilter, KeySummary, KeyView};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Keys of a page.
const PAGE: u32 = 50;

/// One page of keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Matrix {
    /// The keys, by ID.
    pub rows: Vec<Row>,
    /// The key after which the next page begins; `None` on the last page.
    pub next_after: Option<String>,
}

/// One key as the Regions see it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Row {
    /// The view of each Region that has answered; `None` if it does not know the key.
    pub views: BTreeMap<String, Option<KeyView>>,
    /// The silent Region that alone holds the key, and its last view of it.
    pub last_known: Option<(String, KeyView)>,
}

/// The state of a key in one Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cell {
    /// The Region has the enabled primary key.
    Primary,
    /// The Region has an enabled replica.
    Replica,
    /// The Region has the enabled single-Region key.
    SingleRegion,
    /// The Region holds the key, but lacks it or its current material.
    Behind,
    /// The key has this `KeyState` there, which is not `Enabled`.
    State(String),
    /// This residency rule forbids the key there.
    Forbidden(String),
    /// The Region holds the key, and does not answer.
    Unknown,
    /// The Region does not hold the key.
    Absent,
}

/// Returns the keys after the key ID `after` that match the filter in at least one Region. The keys that only a
/// silent Region holds are the last known ones.
///
/// # Errors
/// Fails when a Region has ceased to answer since the snapshot.
pub async fn page(client: &Client, snapshot: &Snapshot, filter: &KeyFilter, after: &str) -> Result<Matrix> {
    let regions = &snapshot.inspectable();
    if regions.is_empty() {
        return Err(ClientError::unavailable("no Region that holds keys answers"));
    }
    let (mut matrix, mut key_ids) = (Matrix { next_after: Some(after.to_owned()), ..Matrix::default() }, Vec::new());
    while let Some(after_key_id) = matrix.next_after.take_if(|_| key_ids.len() < PAGE as usize) {
        let request = FindKeysRequest { filter: Some(filter.clone()), after_key_id, limit: PAGE, key_ids: Vec::new() };
        let mut pages = find(client, regions, &request).await?;
        pages.extend(last_known_pages(snapshot, filter, &request.after_key_id));
        matrix.next_after = merge(&pages, &mut key_ids);
    }
    if key_ids.is_empty() {
        return Ok(matrix);
    }
    let request = FindKeysRequest { key_ids, ..FindKeysRequest::default() };
    let pages = find(client, regions, &request).await?;
    for key_id in &request.key_ids {
        let view = |page: &FindKeysResponse| page.keys.iter().find(|view| id_of(view) == key_id).cloned();
        let last_known =
            snapshot.silent().find_map(|it| Some((it.name.to_string(), it.inventory()?.keys.get(key_id)?.clone())));
        let views = regions.iter().map(ToString::to_string).zip(pages.iter().map(view)).collect();
        let row = Row { views, last_known };
        matrix.rows.extend(row.key().is_some().then_some(row));
    }
    Ok(matrix)
}

/// Returns what each silent Region would have answered. Its tags and backups are unknown, so those filters match nothing.
fn last_known_pages(snapshot: &Snapshot, filter: &KeyFilter, after: &str) -> Vec<FindKeysResponse> {
    let has_state = |view: &&KeyView| filter.state.is_empty() || view.key.iter().any(|it| it.key_state == filter.state);
    let silent = snapshot.silent().filter(|_| filter.tag_key.is_empty() && !filter.without_backup);
    let wanted = silent.filter(|it| filter.primary_region.is_empty() || it.name.as_str() == filter.primary_region);
    let pages = wanted.filter_map(|region| {
        let views = region.inventory()?.keys.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        // One key more than a page shows that another page follows.
        let keys = views.map(|(_, view)| view).filter(has_state).take(PAGE as usize + 1).cloned().collect();
        Some(FindKeysResponse { keys, next_after: String::new() })
    });
    pages.collect()
}

async fn find(client: &Client, regions: &[RegionName], request: &FindKeysRequest) -> Result<Vec<FindKeysResponse>> {
    let ask = async |region| client.ask(region, client.inspection(region)?.find_keys(request.clone())).await;
    try_join_all(regions.iter().map(ask)).await
}

/// Appends the keys up to which every Region has read, until the page is full. Returns where to continue.
fn merge(pages: &[FindKeysResponse], key_ids: &mut Vec<String>) -> Option<String> {
    let end = pages.iter().map(|page| page.next_after.as_str()).filter(|after| !after.is_empty()).min();
    let found = pages.iter().flat_map(|page| &page.keys).map(id_of);
    let found: BTreeSet<&str> = found.filter(|id| end.is_none_or(|end| *id <= end)).collect();
    key_ids.extend(found.into_iter().map(str::to_owned));
    if key_ids.len() <= PAGE as usize {
        return end.map(str::to_owned);
    }
    key_ids.truncate(PAGE as usize);
    key_ids.last().cloned()
}

fn id_of(view: &KeyView) -> &str {
    view.key.as_ref().map_or("", |key| &key.key_id)
}

impl Row {
    /// Returns the key as the Region with its highest epoch sees it.
    pub fn key(&self) -> Option<&KeySummary> {
        self.known().filter_map(|view| view.key.as_ref()).max_by_key(|key| key.epoch)
    }

    /// Returns the views of the Regions that know the key.
    pub fn known(&self) -> impl Iterator<Item = &KeyView> {
        self.last_known.iter().map(|(_, view)| view).chain(self.views.values().flatten())
    }

    /// Returns the state of the key in a Region.
    pub fn cell(&self, region: &str) -> Cell {
        let Some(key) = self.key() else { return Cell::Absent };
        let is_holder = key.primary_region == region
            || key.replica_regions.iter().any(|it| it == region)
            || self.last_known.iter().any(|(holder, _)| holder == region);
        let answer = self.views.get(region);
        let view = answer.and_then(Option::as_ref);
        let state = view.and_then(|view| view.key.as_ref()).map_or("", |key| &key.key_state);
        match (self.known().find_map(|view| view.forbidden.get(region)), state) {
            (_, _) if is_holder && answer.is_none() => Cell::Unknown,
            (Some(rule), _) => Cell::Forbidden(rule.clone()),
            (None, "") if is_holder => Cell::Behind,
            (None, "") => Cell::Absent,
            (None, "Enabled" | "Updating") if view.is_some_and(|view| view.is_behind) => Cell::Behind,
            (None, "Enabled" | "Updating") if !key.multi_region => Cell::SingleRegion,
            (None, "Enabled" | "Updating") if key.primary_region == region => Cell::Primary,
            (None, "Enabled" | "Updating") => Cell::Replica,
            (None, state) => Cell::State(state.to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(ids: &[&str], next_after: &str) -> FindKeysResponse {
        let view = |id: &&str| KeyView {
            key: Some(KeySummary { key_id: (*id).to_owned(), ..Default::default() }),
            ..Default::default()
        };
        FindKeysResponse { keys: ids.iter().map(view).collect(), next_after: next_after.to_owned() }
    }

    #[test]
    fn a_page_ends_where_the_slowest_region_has_stopped_reading() {
        let mut key_ids = Vec::new();
        let next = merge(&[page(&["a", "d"], ""), page(&["a", "b"], "c"), page(&["c", "e"], "f")], &mut key_ids);
        assert_eq!((key_ids.join(""), next.as_deref()), ("abc".to_owned(), Some("c")));
    }
}
