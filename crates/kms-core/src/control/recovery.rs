//! Shared data from which a Region recovers its keys after losing its disk.

use super::{
    ClusterRestore, FileKind, Fingerprints, FormatLevel, InitialProperties, LossRecord, LostItems, Positions,
    ReportPositions, RestoreMaterial, SealedBox, Secrets, SecretsInUse,
};
use crate::disable::DisableOrder;
use crate::regional::{KeyRecord, KeyStamps, Lifecycle, Property, Stamp};
use kms_types::{KeyId, KeyMaterialId, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The part of a Region's entry that it needs after losing its disk.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RegionRecovery {
    /// The Region's own keys, wrapped under its root key. Empty until the Region has stored them here.
    pub wrapped_keys: Vec<u8>,
    /// Its wrapped keys from before an operator confirmed new ones, oldest first. A former root key that is found again
    /// opens them, and they open the boxes that no other Region could seal again.
    pub former_wrapped_keys: Vec<Vec<u8>>,
    /// New keys that the Region registered instead of the present ones. They have no effect until an operator confirms
    /// them.
    pub unconfirmed: Option<UnconfirmedKeys>,
    /// When the Region last registered with an empty store.
    pub store_lost_at: Option<Timestamp>,
    /// The files that the Region uses and has used. They stay on record when it leaves.
    pub fingerprints: Fingerprints,
    /// How far its own changes go. Empty below format level 9.
    pub positions: Positions,
    /// What it has restored of a lost cluster. It stays on record when the Region leaves.
    pub cluster_restore: ClusterRestore,
    /// Whether its audit log has a mirror, so that a new disk expects one too.
    pub is_mirrored: bool,
    /// The secrets in its files. Empty below format level 11.
    pub secrets: Secrets,
    /// The lost changes that it has found. It stays on record when the Region leaves. Empty below format level 11.
    pub lost_items: LostItems,
}

impl RegionRecovery {
    /// Returns what is kept of a Region that leaves the cluster.
    pub(super) fn after_departure(&self) -> Self {
        Self {
            fingerprints: self.fingerprints.clone(),
            cluster_restore: self.cluster_restore.clone(),
            secrets: Secrets { accepted_at: self.secrets.accepted_at, ..Secrets::default() },
            lost_items: self.lost_items.clone(),
            ..Self::default()
        }
    }
}

impl fmt::Debug for RegionRecovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unconfirmed = self.unconfirmed.is_some();
        write!(f, "RegionRecovery(unconfirmed: {unconfirmed}, store_lost_at: {:?})", self.store_lost_at)
    }
}

/// See [`RegionRecovery::unconfirmed`].
#[derive(Clone, PartialEq, Eq)]
pub struct UnconfirmedKeys {
    /// Encoded HPKE public key; empty for a witness.
    pub sealing_public_key: Vec<u8>,
    /// Encoded public key that verifies signatures. Empty if it was registered below
    /// format level 5, where signing keys took effect at once.
    pub signing_public_key: Vec<u8>,
    /// When the Region registered them.
    pub since: Timestamp,
}

impl UnconfirmedKeys {
    /// Returns whether these are the encoded keys.
    #[must_use]
    pub fn are(&self, sealing: &[u8], signing: &[u8]) -> bool {
        self.sealing_public_key == sealing && self.signing_public_key == signing
    }
}

impl fmt::Debug for UnconfirmedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UnconfirmedKeys(since {:?})", self.since)
    }
}

/// A copy of the independent properties of a Region's key resource, from which it is restored after a lost disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptProperties {
    /// Policy, description and tags.
    pub properties: InitialProperties,
    /// Whether the key was enabled. A key that was pending deletion is restored as disabled, as after
    /// `CancelKeyDeletion`.
    pub enabled: bool,
    /// Whether its deletion is scheduled. `false` below format level 8.
    pub awaits_deletion: bool,
    /// The stamps of these properties, and the tombstones of tags and imports. `None` below format level 8.
    pub stamps: Option<KeyStamps>,
}

impl InitialProperties {
    /// Returns the properties of a key resource.
    #[must_use]
    pub fn of(record: &KeyRecord) -> Self {
        Self {
            policy: record.policy.to_string(),
            policy_names: record.policy_names,
            description: record.description.clone(),
            tags: record.tags.clone(),
        }
    }

    /// Returns whether a key resource has these properties, without copying them.
    #[must_use]
    pub fn match_record(&self, record: &KeyRecord) -> bool {
        let Self { policy, policy_names, description, tags } = self;
        (policy.as_str(), policy_names, description, tags)
            == (&*record.policy, &record.policy_names, &record.description, &record.tags)
    }
}

impl KeptProperties {
    /// Returns the present properties of a key resource, or `None` while it is being created.
    #[must_use]
    pub fn of(record: &KeyRecord, stamps: &KeyStamps, level: FormatLevel) -> Option<Self> {
        let (properties, stamps) = (InitialProperties::of(record), Some(kept_stamps(record, stamps, level)));
        let enabled = record.lifecycle == Lifecycle::Enabled;
        let awaits_deletion = record.state().is_pending_deletion();
        (record.lifecycle != Lifecycle::Creating).then_some(Self { properties, enabled, awaits_deletion, stamps })
    }

    /// Compares the copy with a key resource, without copying its properties.
    #[must_use]
    pub fn match_record(&self, record: &KeyRecord, stamps: &KeyStamps, level: FormatLevel) -> bool {
        self.properties.match_record(record)
            && self.enabled == (record.lifecycle == Lifecycle::Enabled)
            && self.awaits_deletion == record.state().is_pending_deletion()
            && self.stamps == Some(kept_stamps(record, stamps, level))
    }

    /// Returns a key resource with these properties, and without material.
    pub(crate) fn applied_to(&self, record: &KeyRecord) -> KeyRecord {
        let InitialProperties { policy, policy_names, description, tags } = self.properties.clone();
        let lifecycle = if self.enabled { Lifecycle::Enabled } else { Lifecycle::Disabled };
        KeyRecord {
            policy: policy.into(),
            policy_names,
            description,
            tags,
            lifecycle,
            materials: Vec::new(),
            ..*record
        }
    }

    /// Returns whether the resource has returned from a source.
    pub(super) fn has_lineage(&self) -> bool {
        self.stamps.as_ref().is_some_and(|stamps| stamps.lineage.is_some())
    }
}

/// Returns the stamps that the control log keeps. It has no imported material, so of an import it keeps only a tombstone.
fn kept_stamps(record: &KeyRecord, stamps: &KeyStamps, level: FormatLevel) -> KeyStamps {
    let mut kept = KeyStamps { listed: Stamp::UNKNOWN, ..stamps.clone() };
    kept.own.retain(|property, _| !matches!(property, Property::Import(id) if record.has_material(id)));
    kept.disable_order = kept.disable_order.at_level(level);
    // The key set has the schedule with its own time.
    kept.own.remove(&Property::Rotation);
    let deleted = record.materials.iter().filter(|it| !it.is_present() && stamps.listed > Stamp::at(record.created_at));
    for version in deleted {
        kept.own.entry(Property::Import(version.material_id)).or_insert(stamps.listed);
    }
    kept
}

/// Commands for recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryBody {
    /// Stores the proposing Region's wrapped keys in its entry.
    KeepKeys {
        /// The public sealing key, which must match the entry.
        sealing_public_key: Vec<u8>,
        /// The private keys, wrapped under the Region's root key.
        wrapped: Vec<u8>,
        /// Whether the Region came with an empty store and recovers these keys.
        store_lost: bool,
    },
    /// An operator confirms the new keys of a Region.
    TrustKeys {
        /// The Region.
        region: RegionName,
        /// The sealing key that the operator has confirmed.
        sealing_public_key: Vec<u8>,
        /// The signing key that the operator has confirmed; empty if only the sealing key awaits confirmation.
        signing_public_key: Vec<u8>,
    },
    /// Reports single-Region keys that the proposing Region has destroyed, each with the time of its tombstone.
    ReportDestructions(BTreeMap<KeyId, Timestamp>),
    /// Removes a destruction from the record, because an operator has brought the key back to the proposing Region.
    WithdrawDestruction {
        /// The single-Region key.
        key_id: KeyId,
        /// The time on record. A late repetition so leaves a later destruction alone.
        reported_at: Timestamp,
    },
    /// Reports boxes that do not open with the proposing Region's registered sealing key.
    ReportUnopened {
        /// The key.
        key_id: KeyId,
        /// When the Region was added as a holder.
        added_at: Timestamp,
        /// The versions whose boxes do not open.
        materials: BTreeSet<KeyMaterialId>,
        /// The checksum of those boxes, so that a late report leaves new ones alone.
        checksum: Option<u64>,
    },
    /// Delivers material that a holder has sealed again for a Region that reported it.
    ResealMaterial(ResealMaterial),
    /// Stores a copy of the independent properties of the proposing Region's key resource.
    KeepProperties {
        /// The key.
        key_id: KeyId,
        /// When the Region was added as a holder.
        added_at: Timestamp,
        /// The properties.
        kept: KeptProperties,
    },
    /// Adds material versions, boxes and a holder from the proposing Region's backup.
    RestoreMaterial(Box<RestoreMaterial>),
    /// Reports files that the proposing Region uses now.
    ReportFingerprints(BTreeMap<FileKind, String>),
    /// Reports how far the proposing Region's own changes go.
    ReportPositions(ReportPositions),
    /// Returns an order that the proposing holder has applied, and that the control log has lost.
    ReturnDisableOrder(KeyId, DisableOrder),
    /// Adds to what the proposing Region has restored of a lost cluster.
    ReportRestore(ClusterRestore),
    /// Reports whether the proposing Region's audit log has a mirror.
    ReportMirror(bool),
    /// Reports the secrets in the proposing Region's files.
    ReportSecrets(SecretsInUse),
    /// An operator lets the proposing Region keep the secrets that others have withdrawn.
    AcceptSecrets,
    /// Adds what the proposing Region has found in its backups or its former log.
    ReportLosses(Box<LossRecord>),
    /// An operator accepts the loss of the items that the proposing Region reports.
    AcceptLostItems,
}

impl super::KeySet {
    /// Returns a holder's report that its boxes of these versions do not open.
    #[must_use]
    pub fn report_unopened(
        &self,
        region: &RegionName,
        materials: BTreeSet<KeyMaterialId>,
    ) -> Option<super::ControlBody> {
        let (key_id, added_at) = (self.key_id, self.holders.get(region)?.added_at);
        let checksum = Some(self.checksum_of_boxes(region, &materials));
        Some(super::ControlBody::Recovery(RecoveryBody::ReportUnopened { key_id, added_at, materials, checksum }))
    }

    /// Returns the FNV-1a hash of a holder's boxes. It only has to tell two sealings apart, whose bytes are random.
    pub(super) fn checksum_of_boxes(&self, region: &RegionName, materials: &BTreeSet<KeyMaterialId>) -> u64 {
        let bytes = materials.iter().filter_map(|id| self.material(id)?.boxes.get(region)).flat_map(|it| &it.bytes);
        bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
    }
}

/// See [`RecoveryBody::ResealMaterial`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResealMaterial {
    /// The key.
    pub key_id: KeyId,
    /// The Region that receives the boxes.
    pub region: RegionName,
    /// The `registered_at` of that Region's entry. Boxes for an earlier sealing key are refused.
    pub registered_at: Timestamp,
    /// The new boxes.
    pub boxes: BTreeMap<KeyMaterialId, SealedBox>,
}
