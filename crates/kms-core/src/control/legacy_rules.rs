//! The rules for entries of the control log from below the floor. **They are frozen.**
//!
//! A Region with a new disk usually replays the log from its first entry, and must reach the same state as the Regions that
//! applied each entry in its time. So `apply` follows the rules of the level at which an entry was committed. This module lists
//! every change of those rules up to the floor. No other one names an earlier level.

use super::{ControlState, FormatLevel, PutResidencyRules};
use kms_types::{IamName, limits};
use std::collections::BTreeMap;

impl FormatLevel {
    /// The level at which every log begins.
    pub const FIRST: Self = Self(1);
    /// Added the recovery of a lost disk.
    pub const RECOVERY: Self = Self(2);
    /// Added names of residency rules in any script.
    pub const NAMES: Self = Self(3);
    /// Added rows for deleted principals.
    pub const IDENTITIES: Self = Self(4);
    /// Added the confirmation of new signing keys.
    pub const SIGNING_KEYS: Self = Self(5);
    /// The level of version 0.1.
    pub const MEMBERS: Self = Self(6);
    /// The level of version 0.2.
    pub const COPIES: Self = Self(7);
    /// The level of version 0.3.
    pub const STAMPS: Self = Self(8);
    /// The level of version 0.4.
    pub const EVIDENCE: Self = Self(9);
    /// The level of version 0.5.
    pub const APPLICATIONS: Self = Self(10);
    /// The level of version 0.6.
    pub const STABLE: Self = Self(11);
}

impl Default for FormatLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

/// A rule that earlier entries do not follow. Each sentence says what happens without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A Region's new sealing key takes effect at once.
    ConfirmedSealingKeys,
    /// The log keeps no properties of a replica that becomes ready.
    KeptProperties,
    /// Names of residency rules must be ASCII.
    NamesInAnyScript,
    /// A deleted principal leaves no row.
    FormerPrincipals,
    /// A Region's new signing key takes effect at once.
    ConfirmedSigningKeys,
    /// A witness keeps no keys in its entry.
    KeysOfWitnesses,
    /// Two names may differ only in letter case.
    DistinctNames,
    /// A policy of a user or role has at most 32 KiB.
    LargePolicies,
    /// Secrets are sealed to Regions that have left, too.
    PresentRecipients,
    /// A Region that leaves hands over no primary role.
    HandOver,
    /// Confirming a new sealing key drops the wrapped former one.
    FormerSealingKeys,
    /// A key's history does not record removals of Regions and restores as such.
    CausesInHistories,
    /// A key that was given up cannot return.
    ReturnOfGivenUpKeys,
    /// The log records no times of properties, rotation schedules and changes of the directory.
    Stamps,
    /// The log keeps 4,096 recent outcomes.
    ManyRecentOutcomes,
    /// A witness may propose anything.
    LimitsOnWitnesses,
    /// Only new holders are checked against the residency rules, by the tags in the command.
    ResidencyOfWholeKeys,
    /// A key's history does not record withdrawn imports, and no import that waits for its rotation returns.
    WithdrawnImports,
    /// A Region that has lost its registration returns no revocations.
    LateRevocations,
    /// A user or role has only a few inline policies.
    ManyInlinePolicies,
    /// Only a symmetric key has several versions.
    MergedImports,
    /// No holder has to confirm what another Region's backup adds.
    ConfirmedRestores,
    /// A key that returns gets a new time, and keeps the versions that have no material.
    ReturnAsItWas,
    /// Properties without stamps replace those with stamps.
    LastingStamps,
    /// Residency rules check commands and not their results, also that of a key's only copy. No exception names a rule.
    ResidencyOfResults,
    /// A restore leaves a staged version that a later one has overtaken.
    OvertakenRotations,
    /// Two imports can get their times in the wrong order.
    OrderedImports,
    /// The report of a former file does not count as an operator's acceptance.
    AcceptedFiles,
    /// The directory records no pauses between its revisions.
    Pauses,
    /// Only clocks show that a replica ended because its Region left.
    DeparturesInJournal,
}

impl Rule {
    /// Returns the first level that has the rule.
    const fn level(self) -> FormatLevel {
        match self {
            Self::ConfirmedSealingKeys | Self::KeptProperties => FormatLevel::RECOVERY,
            Self::NamesInAnyScript => FormatLevel::NAMES,
            Self::FormerPrincipals => FormatLevel::IDENTITIES,
            Self::ConfirmedSigningKeys | Self::KeysOfWitnesses => FormatLevel::SIGNING_KEYS,
            Self::DistinctNames
            | Self::LargePolicies
            | Self::PresentRecipients
            | Self::HandOver
            | Self::FormerSealingKeys
            | Self::CausesInHistories
            | Self::ReturnOfGivenUpKeys => FormatLevel::COPIES,
            Self::Stamps
            | Self::ManyRecentOutcomes
            | Self::LimitsOnWitnesses
            | Self::ResidencyOfWholeKeys
            | Self::WithdrawnImports
            | Self::LateRevocations
            | Self::ManyInlinePolicies
            | Self::MergedImports
            | Self::ConfirmedRestores
            | Self::ReturnAsItWas => FormatLevel::STAMPS,
            Self::LastingStamps | Self::ResidencyOfResults | Self::OvertakenRotations => FormatLevel::EVIDENCE,
            Self::OrderedImports | Self::AcceptedFiles | Self::Pauses | Self::DeparturesInJournal => {
                FormatLevel::STABLE
            }
        }
    }
}

/// The size of the largest policy without [`Rule::LargePolicies`].
const SMALL_POLICY_BYTES_MAX: usize = 32_768;

impl FormatLevel {
    /// Returns whether entries at this level follow a rule.
    pub(crate) fn has(self, rule: Rule) -> bool {
        self >= rule.level()
    }

    /// Returns whether a new cluster could begin at this level. Earlier ones raised theirs with another command.
    pub(super) fn can_begin_a_cluster(self) -> bool {
        self >= Self::COPIES
    }

    /// Returns the size of the largest policy of a user or role.
    pub(super) fn directory_policy_bytes_max(self) -> usize {
        if self.has(Rule::LargePolicies) { limits::DIRECTORY_POLICY_BYTES_MAX } else { SMALL_POLICY_BYTES_MAX }
    }

    /// Returns whether one user or role can have these inline policies.
    pub(super) fn admits_inline_policies(self, policies: &BTreeMap<IamName, String>) -> bool {
        if self.has(Rule::ManyInlinePolicies) {
            super::identity::inline_policies_fit(policies)
        } else {
            policies.len() <= limits::POLICIES_PER_PRINCIPAL_MAX
        }
    }
}

impl ControlState {
    /// Returns whether the next entry follows a rule.
    pub(crate) fn follows(&self, rule: Rule) -> bool {
        self.format_level.has(rule)
    }

    /// Returns whether the members at this level could read these residency rules.
    pub(super) fn could_read(&self, body: &PutResidencyRules) -> bool {
        if body.accepted.iter().any(|exception| exception.rule.is_some()) {
            return self.follows(Rule::ResidencyOfResults);
        }
        self.follows(Rule::NamesInAnyScript) || body.rules.iter().all(|rule| rule.name.is_ascii())
    }
}
