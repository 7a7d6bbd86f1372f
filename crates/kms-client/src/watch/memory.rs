//! What only one Region knows: its aliases, and the keys that no other Region holds. The watch reads them while the Region
//! answers, so that it can name them afterwards.

use super::{State, now_ms, pause_after_reading};
use crate::{Client, Result, failover, paging, text};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use kms_proto::cluster::v1::{FindKeysRequest, KeyFilter, KeyView};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const KEYS_PER_PAGE: u32 = 200;
/// Bounds the keys that are kept of each Region to 2,000.
const PAGES_MAX: usize = 10;

/// What was last read of each Region. Clones share it, so it can outlast a [`Watch`](super::Watch).
#[derive(Clone, Debug, Default)]
pub struct Memory(pub(super) Arc<Mutex<BTreeMap<RegionName, LastKnown>>>);

/// What a Region reported last.
#[derive(Clone, Debug, Default)]
pub struct LastKnown {
    /// When it last answered, in milliseconds since 1970.
    pub at_ms: u64,
    /// Its keys.
    pub key_count: u64,
    /// Its single-Region keys.
    pub single_region_key_count: u64,
    /// Its keys with material that is on its disk only.
    pub keys_without_backup: Option<u64>,
    /// Its aliases and keys; `None` until they have been read.
    pub inventory: Option<Arc<Inventory>>,
}

/// The aliases of a Region, and the keys that only it holds.
#[derive(Debug, Default)]
pub struct Inventory {
    /// When the reading began, in milliseconds since 1970.
    pub at_ms: u64,
    /// Pairs of a key ID and the name of an alias.
    pub aliases: BTreeSet<(String, String)>,
    /// The first 2,000 keys, by ID.
    pub keys: BTreeMap<String, KeyView>,
}

impl Inventory {
    /// Returns the names of a key's aliases.
    pub fn aliases_of<'a>(&'a self, key_id: &'a str) -> impl Iterator<Item = &'a str> {
        let from = self.aliases.range((key_id.to_owned(), String::new())..);
        from.take_while(move |(id, _)| id == key_id).map(|(_, name)| name.as_str())
    }
}

/// Keeps the inventory of a Region up to date.
pub(super) async fn keep_inventory(client: Client, region: RegionName, index: usize, state: Arc<Mutex<State>>) {
    let memory = state.lock().memory.clone();
    let read = || {
        let reading = async {
            let inventory = Arc::new(inventory(&client, &region).await?);
            memory.0.lock().entry(region.clone()).or_default().inventory = Some(inventory);
            Ok(())
        };
        reading.boxed()
    };
    after_each_change(&state, index, read).await;
}

/// Keeps the number of keys up to date that can move back to a Region.
pub(super) async fn count_returning(client: Client, region: RegionName, index: usize, state: Arc<Mutex<State>>) {
    let read = || {
        let reading = async {
            let plan = failover::plan_return(&client, &region).await;
            if let Some(watched) = state.lock().regions.get_mut(index) {
                watched.returning_keys = plan.as_ref().map_or(0, |plan| plan.ready.len());
            }
            plan.map(drop)
        };
        reading.boxed()
    };
    after_each_change(&state, index, read).await;
}

/// Repeats a reading of all keys whenever the keys of a Region have changed.
async fn after_each_change<'a>(state: &Mutex<State>, index: usize, read: impl Fn() -> BoxFuture<'a, Result<()>>) {
    let (mut last_read, mut due) = (None, Instant::now());
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let (revision, keys) = {
            let regions = &state.lock().regions;
            let holder = regions.get(index).filter(|region| !region.is_witness());
            (holder.and_then(|region| Some(region.detail.as_ref()?.revision)), super::key_count(regions))
        };
        if revision.is_none() || revision == last_read || Instant::now() < due {
            continue;
        }
        let pause = pause_after_reading(keys);
        let must_retry = read().await.is_err_and(|error| !error.is_refusal());
        (last_read, due) = if must_retry {
            (None, Instant::now() + pause.max(RETRY_PAUSE))
        } else {
            (revision, Instant::now() + pause)
        };
    }
}

async fn inventory(client: &Client, region: &RegionName) -> Result<Inventory> {
    let at_ms = now_ms();
    let aliases = crate::keys::aliases::all_in(client, region).await?.into_iter().collect();
    let keys = paging::pages(|after: Option<String>| async move {
        let filter = Some(KeyFilter { primary_region: region.to_string(), one_holder: true, ..KeyFilter::default() });
        let request = FindKeysRequest {
            filter,
            after_key_id: after.unwrap_or_default(),
            limit: KEYS_PER_PAGE,
            key_ids: Vec::new(),
        };
        let page = client.ask(region, client.inspection(region)?.find_keys(request)).await?;
        Ok((page.keys, text::non_empty(page.next_after)))
    });
    let keys = keys.take(PAGES_MAX).try_concat().await?.into_iter();
    let keys = keys.filter_map(|view| Some((view.key.as_ref()?.key_id.clone(), view))).collect();
    Ok(Inventory { at_ms, aliases, keys })
}
