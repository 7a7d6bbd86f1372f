//! The steps of a restore. A plan has no key material, so the caller supplies it when it takes a step.

use crate::control::{
    ControlBody, KeySet, MaterialVersion, RecoveryBody, ResealMaterial, RestoreKeySet, RestoreMaterial, SealedBox,
};
use crate::regional::{Merge, NewMaterial, RegionalBody};
use kms_types::{KeyId, KeyMaterialId, RegionName};
use std::sync::Arc;

/// The next step for a key.
#[derive(Clone, Debug)]
pub struct Step(pub(super) Draft);

/// A command whose boxes are still empty.
#[derive(Clone, Debug)]
pub(super) enum Draft {
    /// The key set, and the versions of it that the backup lacks.
    KeySet(Box<KeySet>, Vec<MaterialVersion>),
    Material(Box<RestoreMaterial>),
    Reseal(ResealMaterial),
    Reconcile,
    /// The command, and the versions that it must store.
    Rows(Box<Merge>, Vec<(KeyId, KeyMaterialId)>),
    /// A command that needs no material.
    Ready(Box<Action>),
}

/// What the caller does next.
#[derive(Clone, Debug)]
pub enum Action {
    /// Propose this to the control log.
    Propose(ControlBody),
    /// Take the steps of [`crate::reconcile`] for the key.
    Reconcile,
    /// Submit this to the regional log.
    Submit(RegionalBody),
}

impl Step {
    /// Returns whether the step relies on the backup's material. The caller must then check that it has all of it.
    #[must_use]
    pub fn needs_material(&self) -> bool {
        match &self.0 {
            Draft::KeySet(..) | Draft::Material(_) | Draft::Reseal(_) => true,
            Draft::Reconcile | Draft::Ready(_) => false,
            Draft::Rows(_, materials) => !materials.is_empty(),
        }
    }

    /// Completes the step with the backup's material: `seal` seals a version to a Region, and `wrap` wraps one for this
    /// Region's store.
    ///
    /// # Errors
    /// The first error of `seal` or `wrap`.
    pub fn action<E>(
        self,
        mut seal: impl FnMut(&KeyMaterialId, &RegionName) -> Result<SealedBox, E>,
        mut wrap: impl FnMut(&KeyMaterialId) -> Result<NewMaterial, E>,
    ) -> Result<Action, E> {
        Ok(match self.0 {
            Draft::KeySet(mut set, lacking) => {
                seal_versions(&mut set.materials, seal)?;
                set.materials.splice(..0, lacking);
                Action::Propose(ControlBody::RestoreKeySet(RestoreKeySet(Arc::from(set))))
            }
            Draft::Material(mut body) => {
                seal_versions(&mut body.versions, seal)?;
                Action::Propose(ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)))
            }
            Draft::Reseal(mut body) => {
                for (material_id, sealed) in &mut body.boxes {
                    *sealed = seal(material_id, &body.region)?;
                }
                Action::Propose(ControlBody::Recovery(RecoveryBody::ResealMaterial(body)))
            }
            Draft::Reconcile => Action::Reconcile,
            Draft::Ready(action) => *action,
            Draft::Rows(mut body, materials) => {
                body.materials =
                    materials.iter().map(|(key_id, id)| Ok((*key_id, wrap(id)?))).collect::<Result<_, _>>()?;
                Action::Submit(RegionalBody::Merge(body))
            }
        })
    }
}

fn seal_versions<E>(
    versions: &mut [MaterialVersion],
    mut seal: impl FnMut(&KeyMaterialId, &RegionName) -> Result<SealedBox, E>,
) -> Result<(), E> {
    for version in versions {
        for (region, sealed) in &mut version.boxes {
            *sealed = seal(&version.material_id, region)?;
        }
    }
    Ok(())
}
