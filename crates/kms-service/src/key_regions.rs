//! Where the keys of a request are. The agent needs that to fail over, and its program may lack `kms:DescribeKey`.

use crate::{AuditDetails, Service};
use kms_types::{KeyArn, KeyRef, RegionName};
use std::collections::BTreeSet;
use std::fmt;

/// A key with the Regions that hold it. Its text is the ARN and the Regions, with spaces between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRegions {
    /// The key in the Region that answers.
    pub arn: KeyArn,
    /// The Regions that hold it.
    pub regions: BTreeSet<RegionName>,
}

impl KeyRegions {
    /// Reads the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let Ok(KeyRef::Arn(arn)) = KeyRef::parse(words.next()?) else { return None };
        let regions = words.map(|word| RegionName::parse(word).ok()).collect::<Option<_>>()?;
        Some(Self { arn, regions })
    }
}

impl fmt::Display for KeyRegions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.arn)?;
        self.regions.iter().try_for_each(|region| write!(f, " {region}"))
    }
}

impl Service {
    /// Returns the keys of a request that fails over from `local`. A denied caller gets none.
    ///
    /// A `local` that has left the cluster counts as a holder, so that its programs keep working after its removal.
    #[must_use]
    pub fn key_regions(&self, details: &AuditDetails, local: &RegionName) -> Vec<KeyRegions> {
        let collected = details.collected();
        if !collected.decision.is_some_and(|decision| decision.is_allowed()) {
            return Vec::new();
        }

        let of_key = |arn: &str| {
            let Ok(KeyRef::Arn(arn)) = KeyRef::parse(arn) else { return None };
            let mut regions = BTreeSet::from([self.region().clone()]);
            if let Some(set) = &self.published().key(&arn.key_id)?.set {
                regions.extend(set.holders.keys().cloned());
                if !regions.contains(local) && !self.published().read(|_, control| control.takes_keys(local)) {
                    regions.insert(local.clone());
                }
            }
            Some(KeyRegions { arn, regions })
        };
        collected.resources.iter().filter_map(|(arn, _)| of_key(arn)).collect()
    }
}
