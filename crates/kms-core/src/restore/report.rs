//! What a restore does with a key, for the operator.

use kms_types::{AliasName, GrantId, KeyId};

/// Whether a key returns, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The Region does not have the key any more, and it returns.
    Returns,
    /// The key exists and gets what it lacks.
    Completes,
    /// The key exists and stays as it is.
    Exists,
    /// The key was destroyed on purpose after the backup.
    Destroyed,
    /// The multi-Region key exists, but this Region no longer holds it.
    Left,
    /// The key was still being created, so the backup has no material of it.
    NoMaterial,
}

/// Why something that the backup has does not return.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// A residency rule forbids the key here.
    #[error("the residency rule {0} does not allow it here")]
    Forbidden(String),
    /// The command needs [`crate::control::FormatLevel::COPIES`].
    #[error("it can return once the upgrade is finished: run `meridian upgrade finish`, then repeat the restore")]
    Upgrade,
    /// Only a holder can get the material.
    #[error("only this backup has some of its material: replicate the key to this Region, then repeat the restore")]
    NotHeld,
    /// The existing key and the backup share no material, or are of different kinds.
    #[error("the existing key has other material than the backup, and nothing shows that they are the same key")]
    OtherKey,
    /// More would be replaced than the operator agreed to.
    #[error("it has changed since the plan was made: repeat the restore")]
    Changed,
    /// The steps did not end in time.
    #[error("the Region has not installed it yet: repeat the restore")]
    Unfinished,
    /// A log refused a step.
    #[error("{0}")]
    Refused(String),
}

/// What a restore does with a key, or with a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyReport {
    /// The key.
    pub key_id: KeyId,
    /// Whether it returns.
    pub fate: Fate,
    /// Why it does not return completely.
    pub obstacle: Option<Obstacle>,
    /// Generated material versions that are added to a key which exists in the cluster.
    pub materials: usize,
    /// Versions of imported material that return.
    pub imports: usize,
    /// Versions of imported material that are skipped, because they have expired or were deleted after the backup.
    pub imports_left_out: usize,
    /// Whether the key has imported material that the newer backup shows as deleted. It stays.
    pub keeps_deleted_import: bool,
    /// Whether the key has a version afterwards of which no Region has the material.
    pub lacks_material: bool,
    /// Whether other Regions must import a version that returns before they can use the key again.
    pub others_must_import: bool,
    /// Aliases that return.
    pub aliases: Vec<AliasName>,
    /// Aliases that are skipped, because they name another key now.
    pub aliases_left_out: Vec<AliasName>,
    /// Grants that return.
    pub grants: Vec<GrantId>,
    /// Grants that are skipped, because their grantee was deleted or is another principal of the same name now.
    pub grants_left_out: usize,
    /// Whether the backup replaces the policy, state, tags or description, or removes or moves aliases or grants.
    pub replaces: bool,
    /// Whether the deletion of the key was scheduled. It returns disabled.
    pub was_pending_deletion: bool,
}

impl KeyReport {
    pub(super) const fn new(key_id: KeyId) -> Self {
        Self {
            key_id,
            fate: Fate::Exists,
            obstacle: None,
            materials: 0,
            imports: 0,
            imports_left_out: 0,
            keeps_deleted_import: false,
            lacks_material: false,
            others_must_import: false,
            aliases: Vec::new(),
            aliases_left_out: Vec::new(),
            grants: Vec::new(),
            grants_left_out: 0,
            replaces: false,
            was_pending_deletion: false,
        }
    }

    pub(super) const fn has_changes(&self) -> bool {
        self.materials > 0 || self.imports > 0 || self.replaces || !self.aliases.is_empty() || !self.grants.is_empty()
    }
}
