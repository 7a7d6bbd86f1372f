//! Reads what the Regions know about some grants of a key: their terms, or their tombstones.
//!
//! A grant never changes and its copies have its ID, so a plan reads only the grants whose IDs some Region lacks.

use crate::keys::grant_terms::original_id;
use crate::keys::survey::{Replica, Replicas};
use crate::{Client, ClientError, Result};
use futures::future::join_all;
use kms_proto::cluster::v1::{FindGrantsRequest, FindGrantsResponse, KeyGrant};
use kms_types::{GrantId, RegionName};
use std::collections::{BTreeMap, BTreeSet};

/// Grant IDs in one request. A node answers no more.
const IDS_PER_REQUEST: usize = 500;

/// What the Regions know about the same grant IDs.
#[derive(Debug, Default)]
pub(super) struct KnownGrants {
    pub(super) regions: BTreeMap<String, RegionGrants>,
    /// The Regions that could not be read.
    pub(super) failures: BTreeMap<String, ClientError>,
}

/// What one Region knows about them.
#[derive(Debug, Default)]
pub(super) struct RegionGrants {
    /// By ID.
    pub(super) present: BTreeMap<String, KeyGrant>,
    /// When this Region has created those, in milliseconds since 1970.
    pub(super) created_at_ms: BTreeMap<String, u64>,
    /// The IDs that a caller has revoked or retired here.
    pub(super) revoked: BTreeSet<String>,
    /// The IDs that have ended here for another reason, such as the deletion of a former replica.
    pub(super) dropped: BTreeSet<String>,
    /// The source's grants for which an equal grant with another ID was revoked here, each with that ID.
    pub(super) revoked_equals: BTreeMap<String, String>,
    /// The source's grants that are older than a revocation here whose terms are unknown.
    pub(super) maybe_revoked: BTreeSet<String>,
}

/// Returns the IDs of the grants that some of these Regions have, and others lack.
pub(super) fn unshared_ids(replicas: &Replicas, regions: &BTreeSet<&str>) -> BTreeSet<String> {
    let holding = regions.iter().filter_map(|region| replicas.get(region));
    let mut all: Vec<GrantId> = holding.flat_map(Replica::grant_ids).collect();
    // The stable sort merges the Regions' ascending lists in linear time.
    all.sort();

    let unshared = all.chunk_by(GrantId::eq).filter(|copies| copies.len() < regions.len());
    unshared.filter_map(|copies| copies.first().map(GrantId::to_string)).collect()
}

impl KnownGrants {
    /// Asks Regions about grant IDs, and about the originals of the older copies among them.
    pub(super) async fn read(client: &Client, key_id: &str, regions: &BTreeSet<&str>, ids: &BTreeSet<String>) -> Self {
        let mut known = Self::default();
        known.regions.extend(regions.iter().map(|region| ((*region).to_owned(), RegionGrants::default())));
        known.add(client, key_id, ids).await;

        let grants = known.regions.values().flat_map(|region| region.present.values());
        let originals = grants.filter_map(original_id).filter(|id| !ids.contains(*id)).map(str::to_owned).collect();
        known.add(client, key_id, &originals).await;
        known
    }

    /// As [`Self::read`], but fails unless every Region answers.
    pub(super) async fn read_all(
        client: &Client,
        key_id: &str,
        regions: &BTreeSet<&str>,
        ids: &BTreeSet<String>,
    ) -> Result<Self> {
        let mut known = Self::read(client, key_id, regions, ids).await;
        match known.failures.pop_first() {
            Some((_, error)) => Err(error),
            None => Ok(known),
        }
    }

    /// Returns the answer of a Region, which is empty if it was not read.
    pub(super) fn of(&self, region: &str) -> &RegionGrants {
        static NOTHING: RegionGrants = RegionGrants {
            present: BTreeMap::new(),
            revoked: BTreeSet::new(),
            dropped: BTreeSet::new(),
            created_at_ms: BTreeMap::new(),
            revoked_equals: BTreeMap::new(),
            maybe_revoked: BTreeSet::new(),
        };
        self.regions.get(region).unwrap_or(&NOTHING)
    }

    async fn add(&mut self, client: &Client, key_id: &str, ids: &BTreeSet<String>) {
        let ids: Vec<String> = ids.iter().cloned().collect();
        let readings = self.regions.iter_mut().map(|(region, grants)| grants.add(client, region, key_id, &ids));
        let results = join_all(readings).await;

        for (region, result) in self.regions.keys().zip(results) {
            self.failures.extend(result.err().map(|error| (region.clone(), error)));
        }
        self.regions.retain(|region, _| !self.failures.contains_key(region));
    }
}

impl RegionGrants {
    /// Returns whether a caller has revoked a grant here, or the original of an older copy.
    pub(super) fn has_revoked(&self, grant: &KeyGrant) -> bool {
        self.revoked.contains(&grant.grant_id) || original_id(grant).is_some_and(|id| self.revoked.contains(id))
    }

    async fn add(&mut self, client: &Client, region: &str, key_id: &str, mut ids: &[String]) -> Result<()> {
        while !ids.is_empty() {
            let region = client.known(region)?;
            let page = find(client, &region, key_id, ids).await?;

            let answered = usize::try_from(page.answered).unwrap_or(usize::MAX);
            ids = match ids.get(answered..) {
                Some(rest) if answered > 0 => rest,
                _ => {
                    return Err(ClientError::failed(format!("Region {region} did not look up the grants of {key_id}")));
                }
            };
            self.present.extend(page.grants.into_iter().map(|grant| (grant.grant_id.clone(), grant)));
            self.created_at_ms.extend(page.created_at_ms);
            self.revoked.extend(page.revoked_ids);
            self.dropped.extend(page.dropped_ids);
        }
        Ok(())
    }
}

/// Looks up the first IDs.
async fn find(client: &Client, region: &RegionName, key_id: &str, ids: &[String]) -> Result<FindGrantsResponse> {
    let grant_ids = ids.iter().take(IDS_PER_REQUEST).cloned().collect();
    let request = FindGrantsRequest { key_id: key_id.to_owned(), grant_ids, ..FindGrantsRequest::default() };
    client.ask(region, client.inspection(region)?.find_grants(request)).await
}
