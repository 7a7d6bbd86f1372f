//! Makes this Region the primary Region of many keys: those of a Region that has failed, or its own after it is back.

use crate::promote::BARRIER_DEADLINE;
use crate::{ControlLogError, Service};
use kms_core::control::{ControlBody, ControlState, HolderStatus, KeySet, MovePrimaries, Subject};
use kms_core::regional::RegionalState;
use kms_types::{KeyArn, KeyId, RegionName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Key sets that one page of a plan reads. Control changes wait for the state's lock meanwhile.
const PAGE: usize = 10_000;

/// One page of a plan.
#[derive(Debug, Default)]
pub struct PromotionsPage {
    /// The selected keys, each with what keeps it from moving to this Region.
    pub keys: Vec<(Arc<KeySet>, Option<String>)>,
    /// Keys with a rotation that needs the Region which is left.
    pub waiting_rotations: Vec<KeyId>,
    /// The last key that was read, if more may follow.
    pub next_after: Option<KeyId>,
}

/// The result of one command.
#[derive(Debug, Default)]
pub struct PromotedKeys {
    /// The keys that have moved, each with its former primary Region and its new epoch.
    pub moved: Vec<(KeyArn, RegionName, u64)>,
    /// The keys whose primary Region is another one, with the reason.
    pub skipped: BTreeMap<KeyId, String>,
    /// The index of the command in the control log, if there was one.
    pub index: Option<u64>,
}

/// Returns why `region` cannot become the primary Region of a key.
fn obstacle(region: &RegionName, regional: &RegionalState, control: &ControlState, set: &KeySet) -> Option<String> {
    let Some(holder) = set.holders.get(region) else { return Some(format!("{region} holds no replica")) };
    let Some(record) = regional.key(&set.key_id).filter(|_| holder.status == HolderStatus::Ready) else {
        return Some(format!("the replica in {region} is not ready"));
    };
    if record.state().is_pending_deletion() {
        return Some(format!("the replica in {region} is pending deletion"));
    }
    let subject = Subject { account: &set.account, key_id: Some(&set.key_id), tags: &[&record.tags] };
    control.forbidding(&subject, region).map(|rule| forbidden_by(rule, region))
}

/// Returns the obstacle for a Region in which a rule forbids the key.
pub(crate) fn forbidden_by(rule: &kms_core::control::ResidencyRule, region: &RegionName) -> String {
    format!("the residency rule {} does not allow the key in {region}", rule.name)
}

impl Service {
    /// Lists the keys whose primary Region is `from`, or without it those that have left this Region. The caller has
    /// passed a read barrier.
    #[must_use]
    pub fn plan_promotions(&self, from: Option<&RegionName>, after: Option<&KeyId>) -> PromotionsPage {
        let (here, mut page) = (self.region(), PromotionsPage::default());
        self.published().read(|regional, control| {
            for (read, set) in (1..).zip(control.key_sets_after(after).take(PAGE)) {
                if from.map_or_else(|| control.left_regions(&set.key_id).contains(here), |from| set.primary == *from) {
                    page.keys.push((Arc::clone(set), obstacle(here, regional, control, set)));
                }
                // Imported material is staged until a caller rotates the key.
                if set.staged().is_some() && !set.is_external() && from.is_some_and(|from| set.is_held_by(from)) {
                    page.waiting_rotations.push(set.key_id);
                }
                page.next_after = (read == PAGE).then_some(set.key_id);
            }
        });
        page
    }

    /// Moves the keys that are still at the epoch of their plan, and that have no obstacle, in one command.
    ///
    /// # Errors
    /// [`ControlLogError`]. The command may still take effect then, which the next plan shows.
    pub async fn promote_keys(
        &self,
        epochs: BTreeMap<KeyId, u64>,
        is_departure: bool,
    ) -> Result<PromotedKeys, ControlLogError> {
        let here = self.region();
        // A key that is here already counts as moved without a command. A Region that is cut off may have lost it since.
        let has_one_already = self.published().read(|_, control| {
            epochs.keys().filter_map(|key_id| control.key_set(key_id)).any(|set| set.primary == *here)
        });
        if has_one_already {
            self.control().read_barrier(BARRIER_DEADLINE).await?;
        }

        let mut done = PromotedKeys::default();
        let mut ready = Vec::new();
        self.published().read(|regional, control| {
            for (key_id, epoch) in epochs {
                let reason = match control.key_set(&key_id) {
                    Some(set) if set.primary == *here => None,
                    Some(set) if set.epoch == epoch => obstacle(here, regional, control, set).or_else(|| {
                        ready.push(Arc::clone(set));
                        None
                    }),
                    Some(_) | None => Some(CHANGED.to_owned()),
                };
                done.skipped.extend(reason.map(|reason| (key_id, reason)));
            }
        });
        if ready.is_empty() {
            return Ok(done);
        }
        let epochs = ready.iter().map(|set| (set.key_id, set.epoch)).collect();
        let body = MovePrimaries { to: here.clone(), epochs, is_departure };
        done.index = self.control().propose(ControlBody::MovePrimaries(body)).await?.index;
        self.published().read(|_, control| {
            for before in ready {
                match control.key_set(&before.key_id).filter(|set| set.primary == *here) {
                    Some(set) => {
                        done.moved.push((self.key_arn(set.account, set.key_id), before.primary.clone(), set.epoch))
                    }
                    None => drop(done.skipped.insert(before.key_id, CHANGED.to_owned())),
                }
            }
        });
        Ok(done)
    }
}

const CHANGED: &str = "the key has changed since the plan";
