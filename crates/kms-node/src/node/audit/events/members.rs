//! Records of Regions that join, leave, or get another node.

use super::Events;
use kms_audit::{MembershipChange, ServiceEvent};
use kms_core::control::{ControlState, MemberEntry, MemberStanding, RegionEntry, RegionRole};
use kms_store::Keyspace;
use kms_types::Timestamp;

/// Prefix of the row of a Region; its name follows. The row begins with a 1. The time at which the Region left follows, in
/// milliseconds, until it joins again.
const REGION_PREFIX: &[u8] = b"audited/region/";
/// Prefix of the row of a node that was replaced; its number follows.
const NODE_PREFIX: &[u8] = b"audited/node/";
/// Begins the row of a Region whose joining is on record.
const JOINED: u8 = 1;

/// What is still to be recorded of a Region.
#[derive(Clone, Debug, PartialEq, Eq)]
struct News {
    change: MembershipChange,
    /// Distinguishes this change from earlier ones of the same Region.
    apart: Vec<u8>,
    /// The row once it is recorded.
    row: Vec<u8>,
}

impl Events {
    pub(super) async fn record_members(&self, ask_log: bool) -> anyhow::Result<()> {
        // Copied, because the next change would copy a state that is held across a sync.
        let (lines, replaced): (Vec<_>, Vec<_>) = {
            let state = self.parts.control.state();
            let replaced = state.members().filter(|entry| entry.since >= self.since && is_replaced(entry, &state));
            (state.present_and_former_regions().cloned().collect(), replaced.cloned().collect())
        };
        for line in &lines {
            let region = &line.region;
            let key = [REGION_PREFIX, region.as_str().as_bytes()].concat();
            let Some(news) = news_of(line, self.store.get(Keyspace::Node, &key)?.as_deref()) else { continue };
            // A node that was removed records that itself, before it ends.
            if news.change != MembershipChange::Removed || region != self.parts.service.region() {
                let event = ServiceEvent::ChangeMembership { region, change: news.change };
                let apart = [region.as_str().as_bytes(), &news.apart];
                // The first record of a Region has its name alone, as in earlier versions.
                let apart = if news.apart.is_empty() { &apart[..1] } else { &apart[..] };
                self.record(&event, apart, ask_log).await?;
            }
            self.store.put_durably(Keyspace::Node, &key, &news.row)?;
        }
        for entry in replaced {
            let number = entry.node.node_id.to_be_bytes();
            let key = [NODE_PREFIX, &number].concat();
            if self.store.get(Keyspace::Node, &key)?.is_none() {
                let region = &entry.node.region;
                let event = ServiceEvent::ChangeMembership { region, change: MembershipChange::Replaced };
                self.record(&event, &[region.as_str().as_bytes(), &number], ask_log).await?;
                self.store.put_durably(Keyspace::Node, &key, &[JOINED])?;
            }
        }
        Ok(())
    }
}

/// Compares a Region's entry with its row.
fn news_of(line: &RegionEntry, row: Option<&[u8]>) -> Option<News> {
    let left = |at: Timestamp| at.millis().to_be_bytes();
    match (line.left_at, row) {
        (None, Some([JOINED])) => None,
        (None, row) => {
            let change = match line.role {
                RegionRole::Full => MembershipChange::Joined,
                RegionRole::Witness => MembershipChange::JoinedAsWitness,
            };
            // A Region that joins again has a new store without rows, and perhaps its former audit log.
            let again = (!line.former_signing_keys.is_empty()).then(|| left(line.registered_at).to_vec());
            let apart = row.and_then(|row| row.get(1..)).map(<[u8]>::to_vec).or(again).unwrap_or_default();
            Some(News { change, apart, row: vec![JOINED] })
        }
        // It had left before this Region joined.
        (Some(_), None) => None,
        (Some(at), Some([JOINED, noted @ ..])) if *noted == left(at) => None,
        (Some(at), Some(_)) => {
            let row = [&[JOINED], left(at).as_slice()].concat();
            Some(News { change: MembershipChange::Removed, apart: left(at).to_vec(), row })
        }
    }
}

/// Returns whether another node took over the Region of this one. Both got their standing at the same time.
fn is_replaced(entry: &MemberEntry, state: &ControlState) -> bool {
    let follows = |other: &MemberEntry| {
        other.node.region == entry.node.region && other.node.node_id > entry.node.node_id && other.since == entry.since
    };
    entry.standing == MemberStanding::Removed && state.members().any(|other| follows(other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::control::RegionRecovery;
    use kms_types::RegionName;

    fn line(left_at: Option<u64>) -> RegionEntry {
        RegionEntry {
            region: RegionName::parse("eu-west-1").unwrap(),
            sealing_public_key: vec![1],
            role: RegionRole::Full,
            registered_at: Timestamp::default(),
            signing_public_key: Vec::new(),
            former_signing_keys: Vec::new(),
            recovery: RegionRecovery::default(),
            left_at: left_at.map(Timestamp::from_millis),
        }
    }

    #[test]
    fn each_time_that_a_region_joins_or_leaves_is_news_once() {
        assert_eq!(news_of(&line(Some(5)), None), None, "before this Region's time");
        let mut row: Option<Vec<u8>> = None;
        let (mut changes, mut apart) = (Vec::new(), Vec::new());
        for left_at in [None, None, Some(5), Some(5), None, None, Some(9)] {
            if let Some(news) = news_of(&line(left_at), row.as_deref()) {
                changes.push(news.change);
                apart.push((format!("{:?}", news.change), news.apart));
                row = Some(news.row);
            }
        }
        let (joined, removed) = (MembershipChange::Joined, MembershipChange::Removed);
        assert_eq!(changes, [joined, removed, joined, removed]);
        apart.sort();
        apart.dedup();
        assert_eq!(apart.len(), 4, "each has an ID of its own");
    }
}
