//! What a restore changes in the settings that the holders of a key share: its rotation schedule and its primary Region.

use super::step::Draft;
use super::{Consent, KeyReport, Restorer, Step};
use crate::control::{ControlState, FormatLevel, KeySet, RestoreMaterial};
use crate::regional::KeyRecord;

impl Restorer {
    /// Plans the settings of a source that are later than those in the control log. The Region must hold the key when it takes
    /// the step.
    ///
    /// Only a new cluster takes the primary Region. In the source's own cluster, an operator may have moved the key away from
    /// this Region for a reason, at an epoch that the source has too.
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
        if !is_proven || consent == Consent::NotAsked || control.format_level() < FormatLevel::STAMPS {
            return None;
        }
        let rotation = (saved.rotation_set_at > set.rotation_set_at).then_some((saved.rotation, saved.rotation_set_at));
        let was_primary = self.terms.new_cluster && saved.primary == self.region && set.is_held_by(&self.region);
        let primary_epoch =
            set.epoch_after_backup(&self.region, saved.epoch).filter(|_| was_primary).map(|_| saved.epoch);
        let moves = primary_epoch.is_some() && set.primary != self.region;
        let period = |set: &KeySet| set.rotation.map(|schedule| schedule.period_days);
        let replaces = moves || rotation.is_some() && period(saved) != period(set);
        report.replaces |= replaces;
        let on_demand_rotations = saved.on_demand_rotations;
        let body = RestoreMaterial { on_demand_rotations, primary_epoch, rotation, ..RestoreMaterial::to(set.key_id) };
        let is_due = if replaces { consent == Consent::Given } else { rotation.is_some() || primary_epoch.is_some() };
        is_due.then(|| Step(Draft::Material(Box::new(body))))
    }
}
