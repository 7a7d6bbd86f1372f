//! What a plan shows besides its decisions: the aliases of its keys, and what stays in the Region that is left.

use super::{Plan, for_names};
use crate::keys::aliases;
use crate::{Client, Result, text};
use kms_proto::cluster::v1::{FindKeysRequest, KeyFilter};
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Most single-Region keys that a plan names.
const KEYS_MAX: u32 = 200;

/// What no promotion moves out of a Region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Staying {
    /// The number of its single-Region keys.
    pub single_region_key_count: u64,
    /// The first of them.
    pub single_region_keys: Vec<String>,
    /// Its aliases of keys that move, which their new primary Regions lack.
    pub aliases: Vec<String>,
}

impl Plan {
    /// Asks the Regions for aliases and for what stays behind. Takes at most a few seconds, and skips Regions that the
    /// others do not reach.
    pub async fn add_names(&mut self, client: &Client) {
        let client = &for_names(client);
        let silent = self.unreachable(client).await;
        let regions: Vec<_> = client.regions().filter(|region| !silent.contains(region.as_str())).collect();
        let listed = futures::future::join_all(regions.iter().map(|region| aliases::all_in(client, region)));
        let left = regions.iter().find(|region| self.is_departure && region.as_str() == self.region);
        let (listed, staying) = futures::future::join(listed, async { single_keys(client, left?).await.ok() }).await;
        let listed = regions.iter().zip(listed).filter_map(|(region, aliases)| Some((region.as_str(), aliases.ok()?)));
        self.set_names(&listed.map(|(region, aliases)| (region, BTreeSet::from_iter(aliases))).collect(), staying);
    }

    /// Returns the Regions that a Region of the plan does not reach.
    async fn unreachable(&self, client: &Client) -> BTreeSet<String> {
        let asked = self.ready.first().and_then(|key| client.known(&key.to_region).ok());
        let Some(asked) = asked else { return BTreeSet::new() };
        let peers = client.status_of(&asked).await.map(|status| status.peers).unwrap_or_default();
        peers.into_iter().filter(|peer| !peer.reachable).map(|peer| peer.region).collect()
    }

    /// `listed` has the key IDs and aliases of each Region that has answered.
    fn set_names(&mut self, listed: &BTreeMap<&str, BTreeSet<(String, String)>>, staying: Option<Staying>) {
        let targets: BTreeMap<_, _> = self.ready.iter().map(|key| (&key.key_id, key.to_region.as_str())).collect();
        self.staying = staying.zip(listed.get(self.region.as_str())).map(|(staying, own)| {
            let is_lacking = |alias: &&(String, String)| {
                targets.get(&alias.0).and_then(|to| listed.get(to)).is_some_and(|there| !there.contains(*alias))
            };
            Staying { aliases: own.iter().filter(is_lacking).map(|(_, name)| name.clone()).collect(), ..staying }
        });
        let mut keys: BTreeSet<&String> =
            targets.into_keys().chain(self.blocked.iter().map(|key| &key.key_id)).collect();
        keys.extend(self.without_replica.iter().chain(&self.waiting_rotations));
        keys.extend(self.staying.iter().flat_map(|staying| &staying.single_region_keys));
        for (key_id, name) in listed.values().flatten().filter(|(key_id, _)| keys.contains(key_id)) {
            self.aliases.entry(key_id.clone()).or_default().insert(name.clone());
        }
    }

    /// Returns one or two lines on what stays behind.
    pub(super) fn staying_lines(&self) -> Vec<String> {
        let Some(staying) = &self.staying else {
            return vec![format!("the single-Region keys and aliases of {}, which has not listed them", self.region)];
        };
        let (count, keys) = (staying.single_region_key_count, self.named(&staying.single_region_keys));
        let aliases = || format!("aliases that the new primary Region lacks, {}", text::list(&staying.aliases));
        let keys = (count > 0).then(|| format!("single-Region keys, {}", text::list_of(count, &keys)));
        let lines: Vec<_> = keys.into_iter().chain((!staying.aliases.is_empty()).then(aliases)).collect();
        if lines.is_empty() { vec!["no single-Region key and no alias".to_owned()] } else { lines }
    }
}

async fn single_keys(client: &Client, region: &RegionName) -> Result<Staying> {
    let filter = KeyFilter { primary_region: region.to_string(), one_holder: true, ..KeyFilter::default() };
    let request = FindKeysRequest { filter: Some(filter), limit: KEYS_MAX, ..FindKeysRequest::default() };
    let keys = client.ask(region, client.inspection(region)?.find_keys(request)).await?.keys;
    let keys = keys.into_iter().filter_map(|view| view.key).filter(|key| !key.multi_region).map(|key| key.key_id);
    let single_region_key_count = client.status_of(region).await?.single_region_key_count;
    Ok(Staying { single_region_key_count, single_region_keys: keys.collect(), aliases: Vec::new() })
}
