//! Finds out whether another Region has denied a call only because it lacks the call's key or alias.
//!
//! A Region does not show which keys and aliases exist to a caller with narrow permissions. It denies the call, as if it
//! had withdrawn that permission. A Region that serves the call names the key's holders. If the denying one is among
//! them, a dry run with the key's ARN shows whether the alias is at fault.

use super::Relay;
use super::attempt::Outcome;
use crate::answer::Meaning;
use crate::call::Named;
use crate::rehearsal::Rehearsal;
use crate::work::Work;
use kms_failover::Cause;
use kms_types::{KeyArn, KeyRef};
use tokio::time::timeout;

/// How many times the patience the dry runs may take. After that the denial stands.
const PATIENCE_FACTOR: u32 = 3;

impl Relay {
    /// Returns whether an outcome needs [`Self::examine_denial`].
    pub(super) fn may_lack_key(work: &Work, region: usize, outcome: &Outcome) -> bool {
        region != work.local && outcome.meaning == Meaning::Denied && !work.call.keys.is_empty()
    }

    /// Returns an outcome that passes the Region over if it lacks the key or the alias, and otherwise the denial.
    pub(super) async fn examine_denial(&self, work: &Work, region: usize, denial: Outcome) -> Outcome {
        match timeout(self.patience * PATIENCE_FACTOR, self.lack_behind_denial(work, region)).await {
            Ok(Some(cause)) => Outcome::other_key(cause),
            Ok(None) | Err(_) => denial,
        }
    }

    /// Returns the cause if the Region lacks a key of the call, or allows the call with the keys' ARNs.
    async fn lack_behind_denial(&self, work: &Work, region: usize) -> Option<Cause> {
        let keys = self.keys_of(work, region).await?;
        let name = self.regions[region].name();

        let mut by_arn = Rehearsal::of(work);
        for (named, arn) in by_arn.call.keys.iter_mut().zip(keys) {
            if !self.knowledge.lock().key(&arn.key_id)?.regions.contains(name) {
                return Some(Cause::NotInRegion { key: named.name(), region: name.to_string() });
            }
            named.key = Some(KeyRef::Arn(arn));
        }

        if work.call.keys.iter().all(|named| named.alias(&work.local_name).is_none()) {
            return None;
        }
        let outcome = self.rehearse(work, region, by_arn).await?;
        matches!(outcome.meaning, Meaning::Allowed | Meaning::WrongData).then(|| self.missing(work, region))
    }

    /// Returns the keys of a call. For a key or an alias that is new to the agent, it sends a dry run to the remaining Regions.
    async fn keys_of(&self, work: &Work, denying: usize) -> Option<Vec<KeyArn>> {
        let local_answer = |named: &Named| {
            let knowledge = self.knowledge.lock();
            let key_id = named.key_id(&work.local_name, &knowledge.aliases).or(named.of_blob)?;
            Some(knowledge.key(&key_id)?.arn.clone())
        };
        if let Some(keys) = work.call.keys.iter().map(local_answer).collect() {
            return Some(keys);
        }

        for region in self.order(work.local) {
            if region == work.local || region == denying || self.regions[region].is_avoided() {
                continue;
            }
            let used = self.rehearse(work, region, Rehearsal::of(work)).await?.used_keys(work);
            let keys: Vec<KeyArn> = used.into_iter().take(work.call.keys.len()).flatten().collect();
            if keys.len() == work.call.keys.len() {
                return Some(keys);
            }
        }
        None
    }
}
