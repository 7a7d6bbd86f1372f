//! The cases in which a check accepts what it would otherwise report. Each use is counted, so that a wide excuse shows.

use super::World;
use std::collections::BTreeMap;

/// Declares the enum together with the list of its variants.
macro_rules! excuses {
    ($($(#[$doc:meta])+ $name:ident,)+) => {
        /// A reason for which a check does not fail.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Excuse {
            $($(#[$doc])+ $name,)+
        }

        impl Excuse {
            /// Every excuse.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

excuses! {
    /// A fault or an agreed removal has destroyed the last copy of this version.
    VersionLost,
    /// The operator who ordered this removal has agreed to lose this version.
    Consent,
    /// That operator has agreed to lose the single-Region keys of a node that could not list them.
    UnlistedKeys,
    /// The copy that the plan of this removal counted on has vanished since the node checked the consent.
    CopyLostAfterConsent,
    /// Since that check, the node has lost the disk on which its store was closed, and has accepted new material.
    FenceLost,
    /// The Region's repeated report of a box that does not open has arrived after the new box, and is not withdrawn yet.
    ReportOutdated,
    /// A restore has returned this version since that check. The restore fails, and its backup must still return it.
    RestoredAfterConsent,
    /// A key was set aside for seven days, and no operator has returned it.
    NotReturnedInTime,
    /// No acknowledged ciphertext needs the material that is destroyed.
    UnusedMaterial,
    /// Nothing shows that the store is an older image, so it carries out a date that only the lost disk has lifted.
    ImageNotNoticed,
    /// A source of a lost cluster shares no material with the key in the new one, so it could be made up.
    NoSharedVersion,
    /// A key that has lost a version cannot become ready in every Region that holds it.
    KeyNotWhole,
    /// A Region lacks the current version while it recovers from a lost disk or waits for new boxes.
    HolderRecovers,
    /// An operator has completed the rotation without this Region.
    ActivatedWithout,
    /// An older copy serves its keys as they were until it has compared them with the control log.
    NotReviewed,
    /// The store that had this withdrawal is gone, and the present one has merged no source that has it.
    WithdrawalOnLostDisk,
    /// A Region serves a replica until it learns that the replica was deleted.
    FormerReplica,
    /// A client has enabled the key after the deletion that a store carries out, so a later source may return it.
    EnabledSinceDeletion,
    /// The control log has lost an import that waited for its rotation, and the key set has got another version since.
    SecondPendingImport,
}

/// How often each excuse has applied.
pub type Excused = BTreeMap<Excuse, usize>;

impl World {
    /// Counts an excuse if it applies, and returns whether it does. Call it only when the check would otherwise fail.
    pub(super) fn excuse(&self, excuse: Excuse, applies: bool) -> bool {
        if applies {
            *self.excused.borrow_mut().entry(excuse).or_default() += 1;
        }
        applies
    }
}
