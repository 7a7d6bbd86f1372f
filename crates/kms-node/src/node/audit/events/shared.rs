//! The row of a multi-Region key's shared properties: what this Region has recorded as synchronised, besides key material.
//!
//! The row is text: its version, the epoch of the primary Region, the schedule of automatic rotation (period in days and
//! next date, or `-`), and each Region of the key with the time at which it was added.
//!
//! ```text
//! 1 2 365/1795305600000 eu-west-1/1795305500000 us-east-1/1795305400000
//! ```

use kms_core::RotationSchedule;
use kms_core::control::KeySet;
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeMap;

const VERSION: &str = "1";
const NO_ROTATION: &str = "-";
const EPOCH_OF_NEW_KEYS: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shared {
    epoch: u64,
    rotation: Option<RotationSchedule>,
    regions: BTreeMap<RegionName, Timestamp>,
}

impl Shared {
    pub(super) fn of(set: &KeySet) -> Self {
        let regions = set.holders.iter().map(|(region, holder)| (region.clone(), holder.added_at)).collect();
        Self { epoch: set.epoch, rotation: set.rotation, regions }
    }

    /// Returns the state before a Region got its key: only earlier Regions have one. For the first Region this is the state
    /// of a new key.
    pub(super) fn before_key_in(&self, region: &RegionName) -> Self {
        let first = self.regions.values().min().copied();
        let added = self.regions.get(region).copied();
        let mut before = self.clone();
        before.regions.retain(|_, at| Some(*at) < added || Some(*at) == first);
        if added == first {
            (before.epoch, before.rotation) = (EPOCH_OF_NEW_KEYS, None);
        }
        before
    }

    /// Returns a text for each property that has changed since `before`. It identifies the change, also in the other
    /// Regions.
    pub(super) fn changes_since(&self, before: &Self) -> Vec<String> {
        let epochs = before.epoch.saturating_add(1)..=self.epoch;
        let mut changes: Vec<String> = epochs.map(|epoch| format!("primary {epoch}")).collect();
        let period = |rotation: Option<RotationSchedule>| rotation.map(|schedule| schedule.period_days);
        if period(self.rotation) != period(before.rotation) {
            changes.push(format!("rotation {} {}", schedule_text(before.rotation), schedule_text(self.rotation)));
        }
        for (change, regions, others) in [("replica", self, before), ("no replica", before, self)] {
            let changed = regions.regions.iter().filter(|(region, at)| others.regions.get(*region) != Some(at));
            changes.extend(changed.map(|(region, at)| format!("{change} {region} {}", at.millis())));
        }
        changes
    }

    pub(super) fn to_row(&self) -> Vec<u8> {
        let mut row = format!("{VERSION} {} {}", self.epoch, schedule_text(self.rotation));
        for (region, at) in &self.regions {
            row.push_str(&format!(" {region}/{}", at.millis()));
        }
        row.into_bytes()
    }

    /// # Errors
    /// Fails for bytes that [`Shared::to_row`] does not write.
    pub(super) fn parse(row: &[u8]) -> anyhow::Result<Self> {
        let read = str::from_utf8(row).ok().and_then(Self::read);
        read.ok_or_else(|| anyhow::anyhow!("the row of the recorded shared properties of a key is damaged"))
    }

    fn read(row: &str) -> Option<Self> {
        let mut parts = row.strip_prefix(VERSION)?.strip_prefix(' ')?.split(' ');
        let epoch = parts.next()?.parse().ok()?;
        let rotation = match parts.next()? {
            NO_ROTATION => None,
            schedule => {
                let (period_days, next_at) = schedule.split_once('/')?;
                Some(RotationSchedule { period_days: period_days.parse().ok()?, next_at: instant(next_at)? })
            }
        };
        let region = |part: &str| {
            let (region, at) = part.split_once('/')?;
            Some((RegionName::parse(region).ok()?, instant(at)?))
        };
        Some(Self { epoch, rotation, regions: parts.map(region).collect::<Option<_>>()? })
    }
}

fn schedule_text(rotation: Option<RotationSchedule>) -> String {
    rotation.map_or_else(|| NO_ROTATION.to_owned(), |it| format!("{}/{}", it.period_days, it.next_at.millis()))
}

fn instant(millis: &str) -> Option<Timestamp> {
    millis.parse().ok().map(Timestamp::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &str = "1 2 365/300 eu-west-1/200 us-east-1/100";

    fn shared(row: &str) -> Shared {
        Shared::parse(row.as_bytes()).unwrap()
    }

    /// Frozen: these bytes are in databases in the field.
    #[test]
    fn the_row_never_changes() {
        for row in [ROW, "1 1 - us-east-1/100"] {
            assert_eq!(shared(row).to_row(), row.as_bytes());
        }
        for damaged in
            ["", "2 2 - us-east-1/100", "1 x -", "1 2", "1 2 365 us-east-1/100", "1 2 - us-east-1", "1 2 - /1"]
        {
            Shared::parse(damaged.as_bytes()).unwrap_err();
        }
    }

    #[test]
    fn each_changed_property_is_a_change() {
        let changes = |before: &str, after: &str| shared(after).changes_since(&shared(before));
        let none: [&str; 0] = [];
        assert_eq!(changes(ROW, ROW), none);
        // An automatic rotation is a change of the key material.
        assert_eq!(changes(ROW, &ROW.replace("365/300", "365/400")), none);
        assert_eq!(
            changes(ROW, &ROW.replace("1 2 365/300", "1 4 90/400")),
            ["primary 3", "primary 4", "rotation 365/300 90/400"]
        );
        assert_eq!(changes(ROW, &ROW.replace("365/300", "-")), ["rotation 365/300 -"]);
        assert_eq!(changes(ROW, "1 2 365/300 us-east-1/100"), ["no replica eu-west-1 200"]);
        let again = ["replica eu-west-1 500", "no replica eu-west-1 200"];
        assert_eq!(changes(ROW, &ROW.replace("200", "500")), again, "replicated again between two polls");
    }

    #[test]
    fn a_new_replica_is_a_change_in_its_region_and_a_new_key_is_none() {
        let shared = shared("1 1 - ap-southeast-1/300 eu-west-1/200 us-east-1/100");
        let first_seen = |region: &str| {
            let region = RegionName::parse(region).unwrap();
            shared.changes_since(&shared.before_key_in(&region))
        };
        assert_eq!(first_seen("us-east-1"), ["replica ap-southeast-1 300", "replica eu-west-1 200"]);
        assert_eq!(first_seen("eu-west-1"), ["replica ap-southeast-1 300", "replica eu-west-1 200"]);
        assert_eq!(first_seen("ap-southeast-1"), ["replica ap-southeast-1 300"]);
        let changed_before_the_first_poll =
            Shared { epoch: 2, rotation: Shared::read(ROW).unwrap().rotation, ..shared };
        let us = RegionName::parse("us-east-1").unwrap();
        let changes = changed_before_the_first_poll.changes_since(&changed_before_the_first_poll.before_key_in(&us));
        assert_eq!(changes[..2], ["primary 2", "rotation - 365/300"]);
    }
}
