//! What a restore changes in the settings that the holders of a key share: its rotation schedule, its primary Region, the order
//! to disable it, and which import waits for the next rotation.

use super::step::Draft;
use super::{Action, Addition, Consent, KeyReport, Offered, Present, Restorer, Step};
use crate::control::{ControlBody, ControlState, KeySet, MaterialVersion, RecoveryBody};
use crate::regional::{KeyRecord, KeyStamps, Property};

impl Restorer {
    /// Plans the settings of a source that are later than those in the control log. The Region must hold the key when it takes
    /// the step.
    pub(super) fn plan_settings(
        &self,
        (saved, record): (&KeySet, &KeyRecord),
        set: &KeySet,
        consent: Consent,
        control: &ControlState,
        report: &mut KeyReport,
    ) -> Option<Step> {
        // A made-up backup has no material of the key.
        let is_proven = set.is_external() || set.materials.iter().any(|it| record.has_material(&it.material_id));
        if !is_proven || consent == Consent::NotAsked {
            return None;
        }
        let body = Addition { region: &self.region, control, set, may_hold: &|_| false }.command(Offered {
            on_demand_rotations: saved.on_demand_rotations,
            primary_epoch: self.primary_claim(saved, set, false, control),
            rotation: Some((saved.rotation, saved.rotation_set_at)),
            ..Offered::default()
        })?;
        let moves = body.primary_epoch.is_some() && set.primary != self.region;
        let period = |set: &KeySet| set.rotation.map(|schedule| schedule.period_days);
        let replaces = moves || body.rotation.is_some() && period(saved) != period(set);
        report.replaces |= replaces;
        (!replaces || consent == Consent::Given).then(|| Step(Draft::Material(Box::new(body))))
    }

    /// Returns the claim of a source that this Region is the primary one. It counts only while restores decide that: an
    /// operator may have moved the key away for a reason, at an epoch that the source has too.
    pub(super) fn primary_claim(
        &self,
        saved: &KeySet,
        set: &KeySet,
        joins: bool,
        control: &ControlState,
    ) -> Option<u64> {
        let claim = saved.claim_of(&self.region);
        set.primary_claim
            .and(claim.or(joins.then_some(0)))
            .filter(|_| control.forbidding_set(set, &self.region).is_none())
    }

    /// Plans the withdrawal of a pending import that an earlier source has brought to a new cluster. Only the primary Region
    /// withdraws one, and only once the merge has removed its own material.
    pub(super) fn plan_withdrawal(
        &self,
        (saved, stamps): (&KeySet, &KeyStamps),
        set: &KeySet,
        consent: Consent,
        Present { regional, .. }: &Present<'_>,
        report: &mut KeyReport,
    ) -> Option<Step> {
        let staged = set.staged().filter(|_| self.terms.new_cluster && set.is_external())?;
        let (key_id, material_id, import) = (set.key_id, staged.material_id, Property::Import(staged.material_id));
        let removed = stamps.own.get(&import).copied().max(regional.tombstone_of(key_id, &import))?;
        let is_withdrawn = saved.material(&material_id).is_none() && removed.time() >= staged.created_at;
        let is_absent = regional.key(&key_id).is_some_and(|record| !record.has_material(&material_id));
        if !is_withdrawn || !is_absent || consent == Consent::NotAsked || saved.primary != self.region {
            return None;
        }
        let body = ControlBody::WithdrawImportedMaterial { key_id, expected_epoch: set.epoch, material_id };
        report.replaces |= set.primary == self.region;
        (set.primary == self.region && consent == Consent::Given)
            .then(|| Step(Draft::Ready(Box::new(Action::Propose(body)))))
    }

    /// Returns whether the source of the primary Region has brought a new cluster the tombstone of a version that the key set
    /// lacks.
    pub(super) fn has_primary_withdrawn(&self, set: &KeySet, version: &MaterialVersion) -> bool {
        let kept = set.holders.get(&set.primary).and_then(|holder| holder.kept.as_ref()?.stamps.as_ref());
        let removed = kept.and_then(|stamps| stamps.own.get(&Property::Import(version.material_id)));
        self.terms.new_cluster && removed.is_some_and(|removed| removed.time() >= version.created_at)
    }
}

/// Plans the return of a source's order to disable the key. The source's key state may not carry the order yet, or may lose the
/// merge. The step only takes access away, so it also runs if the plan did not show it.
pub(super) fn plan_disable_order(
    (saved, stamps): (&KeySet, &KeyStamps),
    set: &KeySet,
    consent: Consent,
    control: &ControlState,
    report: &mut KeyReport,
) -> Option<Step> {
    let order = saved.disable_order.max(stamps.disable_order).at_level(control.format_level());
    if order <= set.disable_order || consent == Consent::NotAsked {
        return None;
    }

    report.replaces = true;
    let body = ControlBody::Recovery(RecoveryBody::ReturnDisableOrder(set.key_id, order));
    Some(Step(Draft::Ready(Box::new(Action::Propose(body)))))
}
