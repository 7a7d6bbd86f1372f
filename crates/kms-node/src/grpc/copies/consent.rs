//! Checks that a removal or replacement loses no more than the operator agreed to, at the moment when the node acts.

use super::survey::{BARRIER_DEADLINE, Survey};
use crate::grpc::blocking::on_own_thread;
use crate::node::handles::Handles;
use kms_core::control::{MembershipBody, Refusal};
use kms_core::recovery::copies::{Copies, Departure, Loss, LossPlan};
use kms_service::ControlLog as _;
use kms_types::RegionName;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use tonic::{Code, Status};

/// What an operator has agreed to lose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Consent {
    /// No key.
    Nothing,
    /// The loss with this [`hash`].
    Plan(String),
    /// Whatever is lost. The caller has not asked for a plan.
    Anything,
}

impl Consent {
    /// Returns the consent to a plan, or to any loss if the caller names none.
    pub(crate) fn to(loss_hash: String) -> Self {
        if loss_hash.is_empty() { Self::Anything } else { Self::Plan(loss_hash) }
    }

    fn check(&self, region: &RegionName, loss: &Loss) -> Result<(), Status> {
        let keys = loss.multi_region.len().saturating_add(loss.single_region.len());
        let reason = match self {
            Self::Anything => return Ok(()),
            _ if loss.is_empty() => return Ok(()),
            Self::Plan(agreed) if *agreed == hash(loss) => return Ok(()),
            Self::Plan(_) => format!("the keys that would be lost with {region} have changed since the plan"),
            Self::Nothing if keys > 0 => format!("no other Region has a usable copy of {keys} of the keys of {region}"),
            Self::Nothing => format!("{region} does not answer, so its single-Region keys are unknown"),
        };
        Err(Status::failed_precondition(reason))
    }
}

/// Returns a text that identifies a loss.
pub(super) fn hash(loss: &Loss) -> String {
    let mut hash = Sha256::new();
    hash.update([u8::from(loss.has_unlisted)]);
    for (key_id, versions) in &loss.multi_region {
        hash.update(key_id.as_bytes());
        hash.update((versions.len() as u64).to_be_bytes());
        versions.iter().for_each(|material_id| hash.update(material_id.as_bytes()));
    }
    loss.single_region.iter().for_each(|key_id| hash.update(key_id.as_bytes()));
    hex::encode(hash.finalize())
}

/// Gives up a Region or its disk: closes its store for new material, compares what would be lost with the consent, and
/// passes the `commands` of that plan to `propose`.
///
/// # Errors
/// `FAILED_PRECONDITION` if more would be lost or a command is refused. The store opens again then.
/// `UNAVAILABLE` without a majority.
pub(crate) async fn give_up<F: Future<Output = Result<(), Status>>>(
    handles: &Handles,
    (region, departure): (&RegionName, Departure),
    consent: &Consent,
    commands: impl FnOnce(Copies<'_>, &LossPlan) -> Result<Vec<MembershipBody>, Refusal>,
    propose: impl Fn(MembershipBody) -> F,
) -> Result<(), Status> {
    let control = &handles.control;
    let closed = control.set_closed(region, true).await;
    let outcome = async {
        // The plan must include the key sets that the Region has created or restored until it was closed.
        control.read_barrier(BARRIER_DEADLINE).await.map_err(|error| Status::unavailable(error.to_string()))?;
        let departing = BTreeSet::from([region.clone()]);
        let mut survey = Survey::take(handles, &departing).await;
        if let Err(cause) = &closed {
            survey.discard(region, cause.to_string());
        }
        let (plan, survey) = on_own_thread(move || (survey.copies().plan(&departing, departure), survey)).await?;
        consent.check(region, &plan.loss)?;
        let commands = commands(survey.copies(), &plan).map_err(|it| Status::failed_precondition(it.to_string()))?;
        for command in commands {
            propose(command).await?;
        }
        Ok::<_, Status>(())
    };
    let outcome = outcome.await;
    // After any other error a command may still take effect.
    if outcome.as_ref().is_err_and(|status| status.code() == Code::FailedPrecondition)
        && closed.is_ok()
        && let Err(cause) = control.set_closed(region, false).await
    {
        tracing::warn!(%region, %cause, "the Region refuses new key material for another minute");
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::{KeyId, KeyMaterialId};

    #[test]
    fn consent_covers_its_own_plan_and_no_other_loss() {
        let region = RegionName::parse("eu-west-1").unwrap();
        let shared = |versions: &[u8]| Loss {
            multi_region: [(
                KeyId::multi_region([1; 16]),
                versions.iter().map(|n| KeyMaterialId::from_bytes([*n; 32])).collect(),
            )]
            .into(),
            ..Loss::default()
        };
        let single = Loss { single_region: [KeyId::single_region([1; 16])].into(), ..Loss::default() };
        let losses =
            [shared(&[]), shared(&[1]), shared(&[1, 2]), single, Loss { has_unlisted: true, ..Loss::default() }];
        for agreed in &losses {
            let consent = Consent::to(hash(agreed));
            for loss in &losses {
                assert_eq!(consent.check(&region, loss).is_ok(), loss == agreed, "{agreed:?} and {loss:?}");
            }
            consent.check(&region, &Loss::default()).unwrap();
            Consent::Nothing.check(&region, agreed).unwrap_err();
            Consent::to(String::new()).check(&region, agreed).unwrap();
        }
    }
}
