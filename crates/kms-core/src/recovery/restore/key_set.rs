//! What a restore changes in the key set of a multi-Region key.

use super::addition::addressed;
use super::settings::plan_disable_order;
use super::step::Draft;
use super::{Action, Addition, Consent, Fate, KeyReport, Obstacle, Offer, Offered, Present, Restorer, Step};
use crate::control::{
    Activation, ControlState, Holder, HolderStatus, HoldingEnd, KeptProperties, KeyEnd, KeySet, MaterialVersion,
    Placement, ResealMaterial, RestoreMaterial, SealedBox, Subject,
};
use crate::recovery::backup::KeyBackup;
use crate::recovery::copies::{Absence, Availability, Report, availability};
use crate::recovery::lost_versions;
use crate::regional::{InstallMaterial, KeyRecord, KeyStamps, Lifecycle, Property, RegionalBody, Stamp};
use kms_types::{KeyMaterialId, KeySpec, RegionName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

impl Restorer {
    /// Plans a multi-Region key. `rows` are the key resource as it returns, and its stamps.
    pub(super) fn plan_multi_region(
        &self,
        offer: &Offer<'_>,
        rows: &(KeyRecord, KeyStamps),
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let (control, record) = (present.control, &rows.0);
        let Some(saved) = offer.key.set.as_deref() else {
            // The Region had yet to destroy its resource of a key that was gone.
            if control.key_set(&record.key_id).is_none() {
                // In a new cluster, an earlier backup may still return the key.
                let is_unknown = control.history(&record.key_id).is_none() && !self.is_destroyed(rows, present);
                report.fate = if is_unknown { Fate::NoMaterial } else { Fate::Destroyed };
                return None;
            }
            let existing = present.regional.key(&record.key_id);
            report.fate = if existing.is_some() { Fate::Exists } else { Fate::NoMaterial };
            let existing = existing?;
            return self.plan_rows(offer, rows, Some(existing), present, report).filter(|step| !step.needs_material());
        };
        let set = control.key_set(&record.key_id).map(AsRef::as_ref);
        let saved = &*lost_versions::completed(saved, record, set);
        let Some(set) = set else {
            return self.plan_lost_set(offer, saved, rows, present, report);
        };
        if (set.account, set.spec, set.usage, set.origin) != (record.account, record.spec, record.usage, record.origin)
        {
            report.obstacle = Some(Obstacle::OtherKey);
            return None;
        }
        let holder = set.holders.get(&self.region);
        let existing =
            present.regional.key(&set.key_id).filter(|it| holder.is_some_and(|h| h.added_at == it.created_at));
        let may_join =
            holder.is_none() && control.may_join(&set.key_id, &self.region) && !self.is_destroyed(rows, present);
        let joins = may_join && (set.is_external() || !record.materials.is_empty());
        report.fate = match holder {
            Some(_) => Fate::Exists,
            None if joins => Fate::Returns,
            None if may_join => Fate::NoMaterial,
            None => Fate::Left,
        };
        let lacks = |id: &KeyMaterialId| !existing.is_some_and(|existing| existing.has_material(id));
        let gets_material = joins || holder.is_some() && offered(saved, record).any(|it| lacks(&it.material_id));
        report.obstacle = self.forbidding_rule((saved, record), set, joins, control).filter(|_| gets_material);
        if report.obstacle.is_some() {
            return None;
        }
        let addition =
            self.addition((saved, offer.consent), set, rows, self.kept(rows, present).filter(|_| joins), present);
        report.others_must_import |= addition.as_ref().is_some_and(|body| self.must_others_import(body, set));
        let wanted: Vec<KeyMaterialId> = match holder {
            _ if set.is_external() => Vec::new(),
            Some(_) => offered(saved, record).map(|version| version.material_id).filter(lacks).collect(),
            None => addition.iter().flat_map(|body| &body.versions).map(|version| version.material_id).collect(),
        };
        report.materials = wanted.len();
        let is_deleted = |id: &KeyMaterialId| rows.1.own.contains_key(&Property::Import(*id));
        let mut activated = set.materials.iter().filter(|it| it.activation.is_some()).map(|it| &it.material_id);
        report.lacks_material = activated
            .any(|id| !record.has_material(id) && lacks(id) && !is_deleted(id) && self.no_other_has(set, id, control));
        let is_holder = holder.is_some() || joins;
        let settings = is_holder.then(|| self.plan_settings((saved, record), set, offer.consent, control, report));
        let merge = is_holder.then(|| self.plan_rows(offer, rows, existing, present, report));
        let order = is_holder.then(|| plan_disable_order((saved, &rows.1), set, offer.consent, control, report));
        // The order comes first, because the merge may enable the key.
        let order = order.flatten().filter(|_| holder.is_some());
        if let Some(body) = addition {
            report.add_addition(&body, set, record);
            // A refused version keeps no revocation from the key resource.
            let rows = merge.flatten().filter(|step| existing.is_some() && !step.needs_material());
            return order.or(self.plan_addition(body, set, offer.key, present, report)).or(rows);
        }
        let Some(holder) = holder else {
            // Without an obstacle the source would count as merged, and a folder would drop it.
            report.obstacle = self.may_be_needed((saved, set), rows, present).then_some(Obstacle::NotHeld);
            return None;
        };
        let installation = self.plan_installation((set, holder), existing.map(AsRef::as_ref), &wanted, control);
        let withdrawal = self.plan_withdrawal((saved, &rows.1), set, offer.consent, present, report);
        order.or(installation).or(merge.flatten()).or(settings.flatten()).or(withdrawal)
    }

    /// Returns whether the source of a Region that does not hold the key may have material that the holders lack.
    fn may_be_needed(
        &self,
        (saved, set): (&KeySet, &KeySet),
        rows: &(KeyRecord, KeyStamps),
        present: &Present<'_>,
    ) -> bool {
        let control = present.control;
        let is_alive = self.has_tombstones() && !self.is_destroyed(rows, present);
        offered(saved, &rows.0).map(|version| &version.material_id).any(|id| match set.is_external() {
            true => self.was_only_here(set, id, control) || is_alive && !self.has_given_up(&set.key_id, id, control),
            false => is_alive && !has_opened_boxes(set, control),
        })
    }

    /// Returns the residency rule that keeps the material of an existing key out of this Region.
    fn forbidding_rule(
        &self,
        (saved, record): (&KeySet, &KeyRecord),
        set: &KeySet,
        joins: bool,
        control: &ControlState,
    ) -> Option<Obstacle> {
        let is_last_copy =
            || control.has_last_copy(set, &Subject { tags: &[&record.tags], ..Subject::of(set) }, &self.region);
        let own = forbidding(control, saved, record, &self.region).filter(|_| !is_last_copy());
        if own.is_some() || !joins || set.needs_backup_with(offered(saved, record)) {
            return own;
        }
        let before = Placement::of(set);
        let added = control.added_violation(&before, &before.with(&self.region, &record.tags), true);
        added.map(|(_, rule)| Obstacle::Forbidden(rule.name.clone()))
    }

    /// Plans what a holder must do before its key resource has the `wanted` versions, and knows all others.
    fn plan_installation(
        &self,
        (set, holder): (&KeySet, &Holder),
        existing: Option<&KeyRecord>,
        wanted: &[KeyMaterialId],
        control: &ControlState,
    ) -> Option<Step> {
        let unopened: Vec<_> = wanted.iter().filter(|id| holder.unopened.contains(id)).collect();
        if !unopened.is_empty() {
            return Some(Step(Draft::Reseal(ResealMaterial {
                key_id: set.key_id,
                region: self.region.clone(),
                registered_at: control.region(&self.region)?.registered_at,
                boxes: unopened.into_iter().map(|id| (*id, self.empty_box())).collect(),
            })));
        }
        let is_settled = |existing: &&KeyRecord| {
            let is_known = |version: &MaterialVersion| match existing.material(&version.material_id) {
                Some(local) => !(local.is_pending() && version.activation.is_some()),
                None => !set.is_external() && holder.unopened.contains(&version.material_id),
            };
            wanted.is_empty() && set.materials.iter().all(is_known)
        };
        let Some(existing) = existing.filter(is_settled) else { return Some(Step(Draft::Reconcile)) };
        // The key decrypts with the versions that have returned, and can be rotated.
        self.is_stuck(existing, set, control).then(|| {
            let disabled = holder.kept.as_ref().is_some_and(|kept| !kept.enabled) || set.is_disabled_in(&self.region);
            let body = InstallMaterial { key_id: set.key_id, materials: Vec::new(), complete: true, disabled };
            Step(Draft::Ready(Box::new(Action::Submit(RegionalBody::InstallMaterial(body)))))
        })
    }

    /// Returns whether an addition has imported material that other holders lack.
    fn must_others_import(&self, body: &RestoreMaterial, set: &KeySet) -> bool {
        let is_new = |it: &MaterialVersion| it.activation.is_some() && set.material(&it.material_id).is_none();
        set.is_external() && set.holders.keys().any(|it| *it != self.region) && body.versions.iter().any(is_new)
    }

    /// Plans what the backup adds to a key set that exists.
    fn plan_addition(
        &self,
        mut body: RestoreMaterial,
        set: &KeySet,
        key: &KeyBackup,
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        report.obstacle = self.obstacle_to(&body, set, key, present);
        if report.obstacle == Some(Obstacle::NotHeld) {
            // The known versions return first. Without them, no holder may be able to replicate the key as advised.
            body.versions.retain(|version| set.material(&version.material_id).is_some());
            if !body.versions.is_empty() {
                report.obstacle = self.obstacle_to(&body, set, key, present);
            }
        }
        let addition = Addition { region: &self.region, control: present.control, set, may_hold: &|_| true };
        addition.add_proof(&mut body, &key.record);
        report.obstacle.is_none().then(|| Step(Draft::Material(Box::new(body))))
    }

    /// Plans a key that the control log does not have.
    fn plan_lost_set(
        &self,
        offer: &Offer<'_>,
        saved: &KeySet,
        rows: &(KeyRecord, KeyStamps),
        present: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let (control, record) = (present.control, &rows.0);
        let is_destroyed = match control.key_end(&record.key_id) {
            None | Some(KeyEnd::GivenUp) => self.is_destroyed(rows, present),
            Some(KeyEnd::Uncertain) => !self.terms.brought_back.contains(&record.key_id),
            Some(KeyEnd::Deleted) => true,
        };
        if is_destroyed {
            report.fate = Fate::Destroyed;
            return None;
        }
        let Some(set) = self.kept(rows, present).and_then(|kept| self.returning_set(saved, record, kept)) else {
            report.fate = Fate::NoMaterial;
            return None;
        };
        report.fate = Fate::Returns;
        // A rule only makes the key wait for the backup of an allowed Region, which an operator can declare lost.
        let is_allowed =
            |other: &RegionName| control.region(other).is_some() && forbidding(control, saved, record, other).is_none();
        let is_only_copy = self.terms.brought_back.contains(&record.key_id) || !saved.holders.keys().any(is_allowed);
        let rule = forbidding(control, saved, record, &self.region);
        report.obstacle = rule.filter(|_| !is_only_copy);
        if report.obstacle.is_some() {
            return None;
        }
        report.lacks_material =
            saved.materials.iter().any(|it| it.activation.is_some() && !record.has_material(&it.material_id));
        // Only for the report: the rows follow once the key resource exists.
        self.plan_rows(offer, rows, None, present, report);
        // The history records these, so that a backup which has one of them proves that it is of this key.
        let is_lacking = |it: &&MaterialVersion| it.activation.is_some() && set.material(&it.material_id).is_none();
        let lacking = saved.materials.iter().filter(is_lacking);
        let lacking = lacking.map(|version| addressed(&self.region, version, saved, [&self.region])).collect();
        Some(Step(Draft::KeySet(Box::new(set), lacking)))
    }

    /// Returns the key set with this Region as primary and only holder, or `None` if the backup has no material for it.
    fn returning_set(&self, saved: &KeySet, record: &KeyRecord, kept: KeptProperties) -> Option<KeySet> {
        let mut set = saved.clone();
        // The control log sets the time at which it adds the Region.
        let holder = Holder::new(Timestamp::from_millis(0), kept.properties.clone());
        set.holders = BTreeMap::from([(self.region.clone(), Holder { kept: Some(kept), ..holder })]);
        set.primary = self.region.clone();
        set.primary_claim = Some(saved.claim_of(&self.region).unwrap_or_default());
        set.epoch = set.epoch.saturating_add(1);
        // The Region may have been behind when the backup was made. Another Region's backup can add the rest.
        set.materials.retain(|version| saved.is_external() || record.has_material(&version.material_id));
        set.materials =
            set.materials.iter().map(|version| addressed(&self.region, version, saved, [&self.region])).collect();
        if let Some(first) = set.materials.first_mut() {
            first.activation.get_or_insert(Activation { at: first.created_at, without: BTreeSet::new(), by: None });
        }
        set.check_invariants().is_ok().then_some(set)
    }

    /// Returns what the backup adds to a key set that exists.
    fn addition(
        &self,
        (saved, consent): (&KeySet, Consent),
        set: &KeySet,
        (record, stamps): &(KeyRecord, KeyStamps),
        joins: Option<KeptProperties>,
        Present { regional, control, .. }: &Present<'_>,
    ) -> Option<RestoreMaterial> {
        let own = regional.key(&set.key_id).map(|existing| regional.stamps(existing));
        let stamp = |import: &_| own.as_ref().and_then(|own| own.own.get(import).copied());
        let is_deleted = |it: &_| stamp(it).max(regional.tombstone_of(set.key_id, it)) > Some(stamps.of(it));
        // A new cluster knows of a withdrawal only from the tombstone in a later backup.
        let is_withdrawn = |it: &MaterialVersion| {
            let waits = set.is_external() && it.activation.is_none() && set.material(&it.material_id).is_none();
            waits && (is_deleted(&Property::Import(it.material_id)) || self.has_primary_withdrawn(set, it))
        };
        // The source that has returned the key set has brought the imports that it only lists, so any other one does too.
        let has_returned = control.history(&set.key_id).is_some_and(|history| history.restored);
        let takes_listed =
            consent == Consent::Given && set.is_external() && has_returned && self.is_of_key(record, set, control);
        let is_offered = |it: &MaterialVersion| takes_listed || record.has_material(&it.material_id);
        let may_hold = &|region: &RegionName| forbidding(control, saved, record, region).is_none();
        Addition { region: &self.region, control, set, may_hold }.command(Offered {
            versions: saved.materials.iter().filter(|it| is_offered(it) && !is_withdrawn(it)).cloned().collect(),
            on_demand_rotations: saved.on_demand_rotations,
            primary_epoch: joins.as_ref().and_then(|_| self.primary_claim(saved, set, true, control)).filter(|claim| {
                *claim > 0 || consent == Consent::Given && set.epoch_after_backup(&self.region, 0).is_some()
            }),
            joins,
            rotation: None,
        })
    }

    /// Returns why an addition cannot be proposed. Whoever adds a version or a holder must have material of the key
    /// already, or vouchers: with a made-up backup, an operator could otherwise obtain a key or choose its next material.
    fn obstacle_to(
        &self,
        body: &RestoreMaterial,
        set: &KeySet,
        key: &KeyBackup,
        Present { control, has_signed, .. }: &Present<'_>,
    ) -> Option<Obstacle> {
        let mut added =
            body.versions.iter().map(|it| &it.material_id).filter(|id| set.material(id).is_none()).peekable();
        let adds_version = added.peek().is_some();
        let needs_proof = adds_version || (body.joins.is_some() && !set.is_external());
        let needs_vouchers = needs_proof && !self.is_of_key(&key.record, set, control);
        // A voucher is the word of this Region, which the holders of generated material do not take.
        let is_unconfirmed =
            needs_vouchers && !set.is_external() && !control.confirming_holders(set, &self.region).is_empty();
        if needs_vouchers && !(adds_version && added.all(|id| key.has_voucher(id, has_signed))) {
            Some(Obstacle::OtherKey)
        } else if is_unconfirmed || adds_version && !control.may_add_versions(set, &self.region) {
            Some(Obstacle::NotHeld)
        } else {
            None
        }
    }

    /// Returns whether a source needs no vouchers to show that it is of this key.
    fn is_of_key(&self, record: &KeyRecord, set: &KeySet, control: &ControlState) -> bool {
        let mut present = record.materials.iter().filter(|version| version.is_present());
        // After `recover`, the control log may lack every import that this cluster has signed in a backup.
        let is_own_import = set.is_external() && set.spec == KeySpec::SymmetricDefault && !self.terms.new_cluster;
        set.materials.is_empty() || is_own_import || present.any(|it| control.has_had(set, &it.material_id))
    }

    /// Returns whether the control state shows that no other Region has a version.
    pub(super) fn no_other_has(&self, set: &KeySet, id: &KeyMaterialId, control: &ControlState) -> bool {
        set.holders.iter().filter(|(region, _)| **region != self.region).all(|(region, holder)| {
            let is_imported = set.material(id).is_some_and(|version| version.imported_by.contains(region));
            let lacks = if set.is_external() { !is_imported } else { holder.unopened.contains(id) };
            let report = if lacks { Report::Lacks } else { Report::Silent };
            let found = control.key_set(&set.key_id).map(|present| availability(control, present, region, report));
            matches!(found, Some(Availability::Absent(Absence::NoMaterial | Absence::GivenUp)))
        })
    }

    /// Returns whether imported material left the cluster with this Region's replica, because no other Region had it.
    fn was_only_here(&self, set: &KeySet, id: &KeyMaterialId, control: &ControlState) -> bool {
        let holdings = control.history(&set.key_id).into_iter().flat_map(|history| &history.holdings);
        let holdings: Vec<_> = holdings.filter(|holding| holding.material_id == *id).collect();
        let last_end = holdings.last().and_then(|holding| holding.ended).map(|(_, end)| end);
        last_end == Some(HoldingEnd::ReplicaRemoved) && holdings.iter().all(|holding| holding.region == self.region)
    }

    /// Returns whether a key resource would stay in the state `Creating`, because no Region has the current material.
    fn is_stuck(&self, existing: &KeyRecord, set: &KeySet, control: &ControlState) -> bool {
        let is_lost = |current: &MaterialVersion| {
            let id = &current.material_id;
            let is_unopened = set.holders.get(&self.region).is_some_and(|holder| holder.unopened.contains(id));
            is_unopened && self.no_other_has(set, id, control)
        };
        existing.lifecycle == Lifecycle::Creating
            && !existing.materials.is_empty()
            && set.current().is_some_and(is_lost)
    }

    /// Returns the properties with which a key resource returns. One that was being created would have become usable.
    fn kept(&self, (record, stamps): &(KeyRecord, KeyStamps), present: &Present<'_>) -> Option<KeptProperties> {
        let (mut record, mut stamps) = (record.clone(), self.joining_stamps(record, stamps, present));
        if record.lifecycle == Lifecycle::Creating {
            // It has not shown whether it was about to start disabled.
            record.lifecycle = if record.materials.is_empty() { Lifecycle::Enabled } else { Lifecycle::Disabled };
            stamps.own.insert(Property::State, Stamp::UNKNOWN);
        }
        KeptProperties::of(&record, &stamps, present.control.format_level())
    }

    fn empty_box(&self) -> SealedBox {
        SealedBox { source: self.region.clone(), bytes: Vec::new() }
    }
}

/// Returns the rule that keeps a backup's material from a Region. The backup has the tags of the holders that have not
/// returned yet. For the others, the control log has newer ones.
fn forbidding(control: &ControlState, saved: &KeySet, record: &KeyRecord, region: &RegionName) -> Option<Obstacle> {
    control.residency()?;
    let is_held_by = |holder: &RegionName| control.key_set(&saved.key_id).is_some_and(|set| set.is_held_by(holder));
    let absent = saved.holders.iter().filter(|(holder, _)| !is_held_by(holder)).flat_map(|(_, it)| it.tags());
    let tags: Vec<_> = absent.chain([&record.tags]).collect();
    let rule = control.forbidding(&Subject { tags: &tags, ..Subject::of(saved) }, region)?;
    Some(Obstacle::Forbidden(rule.name.clone()))
}

/// Returns whether any holder has tried its boxes with its present keys. Until then, nothing shows which material it lacks.
/// A holder that was given up does not count, because it will open no box.
fn has_opened_boxes(set: &KeySet, control: &ControlState) -> bool {
    set.holders.iter().any(|(region, holder)| {
        let has_tried = holder.status == HolderStatus::Ready || !holder.unopened.is_empty();
        let is_confirmed = control.region(region).is_some_and(|entry| entry.recovery.unconfirmed.is_none());
        has_tried && is_confirmed && control.takes_keys(region)
    })
}

/// Returns the versions whose material the backup has.
fn offered<'a>(saved: &'a KeySet, record: &'a KeyRecord) -> impl Iterator<Item = &'a MaterialVersion> {
    saved.materials.iter().filter(|version| record.has_material(&version.material_id))
}
