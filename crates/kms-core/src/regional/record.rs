//! The rows of the regional state.

use crate::RotationSchedule;
use kms_types::{
    AccountId, AliasName, KeyId, KeyMaterialId, KeySpec, KeyState, KeyUsage, NameEpoch, Origin, RotationType, Timestamp,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A key resource of this Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRecord {
    /// The key ID.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Key spec.
    pub spec: KeySpec,
    /// Key usage.
    pub usage: KeyUsage,
    /// Origin of the material.
    pub origin: Origin,
    /// When this resource was created.
    pub created_at: Timestamp,
    /// Description.
    pub description: String,
    /// Key policy document. Keys with equal ones share the text.
    pub policy: Arc<str>,
    /// Whom the names in the key policy mean.
    pub policy_names: NameEpoch,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Key state.
    pub lifecycle: Lifecycle,
    /// Material versions, oldest first. For an EXTERNAL key also those whose material is not imported here. For a
    /// multi-Region key, the key set determines the order and the current version.
    pub materials: Vec<LocalMaterial>,
    /// Automatic rotation. For a multi-Region key the key set's schedule is in force, and this is a copy of the one that a
    /// caller has last set.
    pub rotation: Option<RotationSchedule>,
    /// On-demand rotations of a single-Region key so far.
    pub on_demand_rotations: u32,
}

impl KeyRecord {
    /// Returns whether the key is a multi-Region key.
    #[must_use]
    pub fn is_multi_region(&self) -> bool {
        self.key_id.is_multi_region()
    }

    /// Returns a material version of the key, even if its bytes are absent.
    #[must_use]
    pub fn material(&self, id: &KeyMaterialId) -> Option<&LocalMaterial> {
        // Most ciphertexts are of the newest versions.
        self.materials.iter().rfind(|m| m.material_id == *id)
    }

    /// Returns whether this Region's store has the material.
    #[must_use]
    pub fn has_material(&self, id: &KeyMaterialId) -> bool {
        self.material(id).is_some_and(LocalMaterial::is_present)
    }

    /// Returns the current version of a single-Region key, even if its bytes are absent. Pending imported material is
    /// not current.
    #[must_use]
    pub fn current_material(&self) -> Option<&LocalMaterial> {
        self.materials.iter().rev().find(|m| !m.is_pending())
    }

    /// Returns the imported material that the next rotation makes current. More than one version waits only after a merge.
    #[must_use]
    pub fn pending_material(&self) -> Option<&LocalMaterial> {
        self.materials.iter().rfind(|m| m.is_pending())
    }

    /// Returns whether imported material is missing that the key needs. All material that is permanently associated
    /// with the key must be present.
    #[must_use]
    pub fn lacks_import(&self) -> bool {
        let mut permanent = self.materials.iter().filter(|m| !m.is_pending()).peekable();
        self.origin == Origin::External && (permanent.peek().is_none() || !permanent.all(LocalMaterial::is_present))
    }

    /// Returns the key state as callers see it.
    #[must_use]
    pub fn state(&self) -> KeyState {
        match self.lifecycle {
            Lifecycle::Creating => KeyState::Creating,
            Lifecycle::Enabled | Lifecycle::Disabled if self.lacks_import() => KeyState::PendingImport,
            Lifecycle::Enabled => KeyState::Enabled,
            Lifecycle::Disabled => KeyState::Disabled,
            Lifecycle::PendingDeletion { .. } | Lifecycle::Deleting { .. } => KeyState::PendingDeletion,
            Lifecycle::PendingReplicaDeletion { .. } => KeyState::PendingReplicaDeletion,
        }
    }

    /// Checks the invariants of a key resource.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        let imported = self.origin == Origin::External;
        if self.materials.iter().any(|m| m.import.is_some() != imported) {
            return Err("imported material and origin do not match");
        }
        if !imported && !self.is_multi_region() && self.materials.is_empty() {
            return Err("a single-Region key has no material");
        }
        if imported && self.lifecycle == Lifecycle::Creating {
            return Err("a key that needs no material from other Regions is being created");
        }
        if self.lifecycle == Lifecycle::Disabled && self.lacks_import() && !self.is_multi_region() {
            return Err("a key that waits for an import is disabled");
        }
        if self.materials.iter().any(|m| !m.is_present() && m.expires_at().is_some()) {
            return Err("absent material has an expiry");
        }
        // For a multi-Region key, the key set determines what is pending.
        let mut waiting = self.materials.iter().skip_while(|m| !m.is_pending());
        let begins_settled = self.materials.first().is_none_or(|m| !m.is_pending());
        if !(self.is_multi_region() || begins_settled && waiting.all(|m| m.is_pending() && m.is_present())) {
            return Err("pending material is absent, or does not follow the other versions");
        }
        Ok(())
    }
}

/// The key state with its parameters. A later variant gives less access, and wins a merge of equal stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lifecycle {
    /// A replica whose material is not installed yet.
    Creating,
    /// Usable.
    Enabled,
    /// Disabled by its owner.
    Disabled,
    /// A primary that waits until its replicas are deleted. Its waiting period has not started.
    PendingReplicaDeletion {
        /// The requested waiting period in days.
        window_days: u32,
    },
    /// The waiting period is running.
    PendingDeletion {
        /// When the key is deleted.
        deletion_date: Timestamp,
        /// The requested waiting period in days.
        window_days: u32,
    },
    /// The waiting period of a multi-Region key is over and its deletion has begun. It cannot be cancelled, and ends
    /// when the control log has removed the Region from the key set.
    Deleting {
        /// When the waiting period ended.
        deletion_date: Timestamp,
        /// The requested waiting period in days.
        window_days: u32,
    },
}

impl Lifecycle {
    /// Returns whether a deletion is scheduled or has begun.
    pub(crate) const fn is_deletion(self) -> bool {
        !matches!(self, Self::Creating | Self::Enabled | Self::Disabled)
    }
}

/// A material version of a key resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalMaterial {
    /// ID of the material.
    pub material_id: KeyMaterialId,
    /// For a single-Region key, when the material was generated or first imported. For a multi-Region key, when it was
    /// installed here; if imported, when the key set added the version, which identifies it if it is withdrawn and
    /// offered again.
    pub created_at: Timestamp,
    /// The rotation that made it current, for a single-Region key. `None` for the first material.
    pub rotation: Option<(RotationType, Timestamp)>,
    /// Properties of imported material; `None` for generated material, which the box keeps small.
    pub import: Option<Box<ImportedMaterial>>,
}

impl LocalMaterial {
    /// Returns whether this Region's store has the material.
    #[must_use]
    pub fn is_present(&self) -> bool {
        self.import.as_ref().is_none_or(|import| import.present)
    }

    /// Returns whether the material waits for the rotation that permanently associates it with the key.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.import.as_ref().is_some_and(|import| import.pending)
    }

    /// Returns when the material expires, or `None` if it is absent or never expires.
    #[must_use]
    pub fn expires_at(&self) -> Option<Timestamp> {
        Some(self.expiry()?.time())
    }

    /// Returns the expiry of the material, or `None` if it is absent or never expires.
    #[must_use]
    pub fn expiry(&self) -> Option<Expiry> {
        self.import.as_ref()?.expiry
    }

    /// Returns whether the Region has the material, and nothing suggests that a caller has deleted it.
    pub(crate) fn is_surely_present(&self) -> bool {
        self.is_present() && self.expiry() != Some(Expiry::Presumed)
    }
}

/// When imported material expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Expiry {
    /// A caller may have deleted the material, and data of an earlier version does not show that. It counts as expired
    /// until a backup, the owner or an operator decides.
    Presumed,
    /// The owner has set this time.
    At(Timestamp),
}

impl Expiry {
    /// Returns the time from which the material is unusable. For a presumed expiry it has passed on every clock, even on a
    /// steady clock that is days behind because all machines were off.
    #[must_use]
    pub const fn time(self) -> Timestamp {
        match self {
            Self::Presumed => Timestamp::from_millis(0),
            Self::At(time) => time,
        }
    }
}

/// The properties of imported material.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportedMaterial {
    /// Whether the material is present: imported, and neither deleted nor expired since.
    pub present: bool,
    /// When the material expires; `None` if it is absent or never expires.
    pub expiry: Option<Expiry>,
    /// `KeyMaterialDescription` of the last import that had one, initially that of the key set.
    pub description: String,
    /// Whether the material waits for RotateKeyOnDemand, or for a multi-Region key, whether it is staged in the key
    /// set. Until then it is not permanently associated with the key.
    pub pending: bool,
}

/// An alias.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AliasRecord {
    /// Owner.
    pub account: AccountId,
    /// The name.
    pub name: AliasName,
    /// The target key.
    pub target: KeyId,
    /// When it was created.
    pub created_at: Timestamp,
    /// When its target was last set. It always rises, because it is also the stamp of the alias.
    pub updated_at: Timestamp,
}
