//! The shared properties of a multi-Region key.

use super::{FormatLevel, InitialProperties, KeptProperties, Rule};
use crate::RotationSchedule;
use crate::disable::DisableOrder;
use kms_types::{AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsage, Origin, RegionName, RotationType, Timestamp};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Most sealed boxes of a key set. Each takes up to 1.5 KB in the key set's row. A row above the store's limit of 16 MiB
/// would stop every Region that applies it.
pub const BOXES_MAX: usize = 10_000;

/// A multi-Region key: one primary and any number of replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySet {
    /// The key ID, the same in every Region.
    pub key_id: KeyId,
    /// Owner.
    pub account: AccountId,
    /// Key spec.
    pub spec: KeySpec,
    /// Key usage.
    pub usage: KeyUsage,
    /// Origin of the material.
    pub origin: Origin,
    /// When the primary was created.
    pub created_at: Timestamp,
    /// The primary Region, which is one of the holders.
    pub primary: RegionName,
    /// The number of changes of the primary, starting from 1. It includes those in a cluster from which the key has returned.
    pub epoch: u64,
    /// The epoch at which a source shows `primary` as the primary Region, or 0 if none does. `None` unless a restore has
    /// chosen that Region.
    pub primary_claim: Option<u64>,
    /// Every Region that holds the key, including the primary.
    pub holders: BTreeMap<RegionName, Holder>,
    /// Automatic rotation; `None` when off.
    pub rotation: Option<RotationSchedule>,
    /// When a caller last set `rotation`, by which a restore orders its sources. Zero below format level 8.
    pub rotation_set_at: Timestamp,
    /// The latest order to disable the key in all its Regions.
    pub disable_order: DisableOrder,
    /// On-demand rotations so far.
    pub on_demand_rotations: u32,
    /// All material versions, oldest first. Only the last one may be staged, that is, not activated yet. An EXTERNAL
    /// key starts without any.
    pub materials: Vec<MaterialVersion>,
}

/// A Region that holds the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// When the Region was added.
    pub added_at: Timestamp,
    /// The order that does not bind this replica, because the primary key was enabled again before it was replicated.
    pub added_after: DisableOrder,
    /// Whether the Region's key resource is ready.
    pub status: HolderStatus,
    /// Versions whose box the Region reported as not opening. Other holders seal them again.
    pub unopened: BTreeSet<KeyMaterialId>,
    /// A copy of the independent properties of the Region's key resource, from which it is restored after a lost disk.
    /// `None` until the Region has stored it here.
    pub kept: Option<KeptProperties>,
}

impl Holder {
    /// Creates the entry of a Region that was just added.
    #[must_use]
    pub fn new(added_at: Timestamp, initial: InitialProperties) -> Self {
        Self {
            added_at,
            added_after: DisableOrder::NONE,
            status: HolderStatus::Creating(initial),
            unopened: BTreeSet::new(),
            kept: None,
        }
    }
}

/// The state of a holder's key resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HolderStatus {
    /// The Region has not reported the key as usable yet. Contains the properties for creating its resource.
    Creating(InitialProperties),
    /// The Region has reported the key as usable.
    Ready,
}

/// One version of the key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaterialVersion {
    /// ID of the material.
    pub material_id: KeyMaterialId,
    /// When it was generated.
    pub created_at: Timestamp,
    /// What started the rotation to this material; `None` for the first material.
    pub rotation_type: Option<RotationType>,
    /// The material sealed to each holder, with exactly one box per holder. Empty for imported material.
    pub boxes: BTreeMap<RegionName, SealedBox>,
    /// When it became current; `None` while staged.
    pub activation: Option<Activation>,
    /// The `KeyMaterialDescription` of the first import.
    pub description: String,
    /// The holders that reported importing the material.
    pub imported_by: BTreeSet<RegionName>,
}

/// How a material version became current.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Activation {
    /// When it became current.
    pub at: Timestamp,
    /// Regions that an operator excluded.
    pub without: BTreeSet<RegionName>,
    /// The Region that activated it, the primary at that time. `None` for the first material, and for activations
    /// before this was recorded.
    pub by: Option<RegionName>,
}

/// Material sealed to one Region with HPKE.
#[derive(Clone, PartialEq, Eq)]
pub struct SealedBox {
    /// The Region that sealed it.
    pub source: RegionName,
    /// The sealed bytes.
    pub bytes: Vec<u8>,
}

impl fmt::Debug for SealedBox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedBox(from {}, {} bytes)", self.source, self.bytes.len())
    }
}

impl KeySet {
    /// Returns the material in use: the last activated version.
    #[must_use]
    pub fn current(&self) -> Option<&MaterialVersion> {
        self.materials.iter().rev().find(|m| m.activation.is_some())
    }

    /// Returns the staged material of a rotation in progress.
    #[must_use]
    pub fn staged(&self) -> Option<&MaterialVersion> {
        self.materials.last().filter(|m| m.activation.is_none())
    }

    /// Returns the epoch at which a Region becomes or stays the primary one, because a backup shows that it was at `saved`.
    /// `None` if the key set is later. Region names decide between equal claims, so that the order of restores does not.
    pub(crate) fn epoch_after_backup(&self, region: &RegionName, saved: u64) -> Option<u64> {
        let returned = saved.saturating_add(1);
        let least = if self.primary == *region { self.epoch } else { self.epoch.saturating_add(1) };
        Some(returned.max(least)).filter(|next| match self.primary_claim {
            Some(claim) => (saved, Reverse(region)) > (claim, Reverse(&self.primary)),
            // Below the level of claims. The return from a backup has raised the epoch by one.
            None => returned >= self.epoch && *next > self.epoch,
        })
    }

    /// Returns the epoch at which this key set of a Region's source shows the Region as the primary one. A move that only a
    /// restore has made does not count.
    pub(crate) fn claim_of(&self, region: &RegionName) -> Option<u64> {
        (self.primary == *region).then(|| self.primary_claim.unwrap_or(self.epoch))
    }

    /// Returns a version by its ID.
    #[must_use]
    pub fn material(&self, id: &KeyMaterialId) -> Option<&MaterialVersion> {
        self.materials.iter().find(|m| m.material_id == *id)
    }

    /// Returns whether a version is later than all others, none of which is staged. Only such a version can be staged.
    pub(crate) fn can_stage(&self, version: &MaterialVersion) -> bool {
        self.staged().is_none() && self.current().is_some_and(|it| it.created_at <= version.created_at)
    }

    /// Adds a version in the order of creation, before a staged one.
    pub(crate) fn insert(&mut self, version: MaterialVersion) {
        let is_older = |known: &MaterialVersion| known.activation.is_some() && known.created_at <= version.created_at;
        let place = self.materials.iter().rposition(is_older).map_or(0, |older| older.saturating_add(1));
        self.materials.insert(place, version);
    }

    /// Moves the version that was `staged` to its place in the order of creation, if a source shows that its rotation is over:
    /// the source has activated it, or has later generated material. Otherwise that rotation would make older material current.
    pub(crate) fn settle_overtaken(&mut self, staged: Option<KeyMaterialId>) {
        let is_generated = !self.is_external();
        let is_over =
            |it: &mut MaterialVersion| Some(it.material_id) == staged && (is_generated || it.activation.is_some());
        let mut others = self.materials.iter().rev();
        let is_overtaken = others.next().is_some_and(|last| others.any(|it| it.created_at > last.created_at));
        if is_overtaken && let Some(mut version) = self.materials.pop_if(is_over) {
            version.activation.get_or_insert(Activation { at: version.created_at, without: BTreeSet::new(), by: None });
            self.insert(version);
        }
    }

    /// Returns whether the key can have this many versions.
    pub(crate) fn has_room_for(&self, versions: usize, level: FormatLevel) -> bool {
        // A log that has gone back can accept a second first import, and a merge keeps both.
        let merges_imports = self.is_external() && level.has(Rule::MergedImports);
        versions.saturating_mul(self.holders.len()) <= BOXES_MAX
            && (self.spec == KeySpec::SymmetricDefault || merges_imports || versions <= 1)
    }

    /// Returns whether the material is imported, separately in each Region.
    #[must_use]
    pub fn is_external(&self) -> bool {
        self.origin == Origin::External
    }

    /// Returns the holders that have not imported a version of an EXTERNAL key yet.
    pub fn lacking_import<'a>(&'a self, version: &'a MaterialVersion) -> impl Iterator<Item = &'a RegionName> {
        self.holders.keys().filter(|region| !version.imported_by.contains(*region))
    }

    /// Returns whether the Region holds the key.
    #[must_use]
    pub fn is_held_by(&self, region: &RegionName) -> bool {
        self.holders.contains_key(region)
    }

    /// Returns whether the primary Region has last reported the key as disabled or pending deletion. A deletion that waits
    /// there for the replicas begins its waiting period when another Region becomes the primary.
    #[must_use]
    pub fn is_not_enabled_in_primary(&self) -> bool {
        self.holders.get(&self.primary).and_then(|holder| holder.kept.as_ref()).is_some_and(|kept| !kept.enabled)
    }

    /// Removes a replica Region with everything that the key set has for it.
    pub(super) fn release(&mut self, region: &RegionName) {
        self.holders.remove(region);
        for material in &mut self.materials {
            material.boxes.remove(region);
            material.imported_by.remove(region);
        }
    }

    /// Returns the replica Regions, in order.
    pub fn replicas(&self) -> impl Iterator<Item = &RegionName> {
        self.holders.keys().filter(|r| **r != self.primary)
    }

    /// Checks the invariants of a key set.
    ///
    /// # Errors
    /// The first broken invariant.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        if !self.holders.contains_key(&self.primary) {
            return Err("the primary Region does not hold the key");
        }
        if self.epoch == 0 {
            return Err("the epoch is zero");
        }
        if self.current().is_none() && !(self.is_external() && self.materials.is_empty()) {
            return Err("no material is current");
        }
        let staged = self.materials.iter().filter(|m| m.activation.is_none()).count();
        if staged > 1 || (staged == 1 && self.staged().is_none()) {
            return Err("a material other than the last is staged");
        }
        self.materials.iter().try_for_each(|version| self.check_version(version))?;
        let known = |id: &KeyMaterialId| !self.is_external() && self.material(id).is_some();
        if !self.holders.values().all(|holder| holder.unopened.iter().all(known)) {
            return Err("a Region cannot open a box that does not exist");
        }
        let ids: BTreeSet<_> = self.materials.iter().map(|m| m.material_id).collect();
        if ids.len() != self.materials.len() {
            return Err("a material occurs twice");
        }
        Ok(())
    }
    fn check_version(&self, version: &MaterialVersion) -> Result<(), &'static str> {
        if self.is_external() {
            if !version.boxes.is_empty() {
                return Err("imported material is sealed");
            }
            if !version.imported_by.iter().all(|region| self.is_held_by(region)) {
                return Err("a Region that does not hold the key has imported material");
            }
        } else {
            if !version.boxes.keys().eq(self.holders.keys()) {
                return Err("sealed boxes and holding Regions differ");
            }
            if !(version.imported_by.is_empty() && version.description.is_empty()) {
                return Err("material that was made here is imported");
            }
        }
        Ok(())
    }
}
