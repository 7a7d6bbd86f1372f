//! What stops if one Region fails.

use crate::watch::Snapshot;
use crate::{Client, Result, paging, text};
use futures::TryStreamExt as _;
use kms_proto::cluster::v1::ListAliasesRequest;
use kms_types::RegionName;
use std::collections::BTreeSet;

/// Most aliases that [`LoneAliases`] names.
const NAMED_MAX: usize = 10;

/// The consequences of a Region's failure. `None` means that the Regions which know do not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Impact {
    /// Whether the other Regions can commit changes without it.
    pub majority_remains: Option<bool>,
    /// Keys with a replica that need a new primary Region.
    pub need_primary: Option<u64>,
    /// Multi-Region keys that no other Region holds.
    pub without_replica: Option<u64>,
    /// Its single-Region keys.
    pub single_region: Option<u64>,
    /// Keys with material that is on its disk only, and in no backup.
    pub without_backup: Option<u64>,
}

/// The aliases of a Region that no other Region has for the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoneAliases {
    /// Their number.
    pub count: usize,
    /// The first ten, each with the ID of its key.
    pub first: Vec<(String, String)>,
}

/// Returns the consequences of the failure of `region`, which may have happened already.
pub fn of(snapshot: &Snapshot, region: &str) -> Impact {
    let (status, census) = (&snapshot.status, snapshot.census(region));
    let own = snapshot.region(region).and_then(|region| region.answer.as_ref().ok());
    let leader = status.leader.as_deref().and_then(|leader| snapshot.region(leader)?.answer.as_ref().ok());
    let seen = leader.and_then(|leader| leader.peers.iter().find(|peer| peer.region == region));
    let has_vote = seen.is_none_or(|peer| peer.voter && peer.reachable && !peer.joining);
    let remains = status.control_changes_work && (!has_vote || status.can_lose_before_control_changes_stop > 0);
    Impact {
        majority_remains: (status.regions_up > 0).then_some(remains),
        need_primary: census.map(|census| census.primary.saturating_sub(census.alone)),
        without_replica: census.map(|census| census.alone),
        single_region: own.map(|own| own.single_region_key_count),
        without_backup: own.and_then(|own| own.keys_without_backup),
    }
}

/// Compares the aliases of `region` with those of the `others`.
///
/// # Errors
/// Fails when one of these Regions does not answer.
pub async fn lone_aliases(client: &Client, region: &RegionName, others: &[RegionName]) -> Result<LoneAliases> {
    let mut lone = aliases(client, region).await?;
    for other in others.iter().filter(|other| *other != region) {
        if !lone.is_empty() {
            lone = &lone - &aliases(client, other).await?;
        }
    }
    Ok(LoneAliases { count: lone.len(), first: lone.into_iter().take(NAMED_MAX).collect() })
}

async fn aliases(client: &Client, region: &RegionName) -> Result<BTreeSet<(String, String)>> {
    let pages = paging::pages(|after: Option<String>| async move {
        let request = ListAliasesRequest { after_key_id: after.unwrap_or_default() };
        let page = client.ask(region, client.inspection(region)?.list_aliases(request)).await?;
        Ok((page.aliases, text::non_empty(page.next_after)))
    });
    Ok(pages.try_concat().await?.into_iter().map(|alias| (alias.name, alias.key_id)).collect())
}
