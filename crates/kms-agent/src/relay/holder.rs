//! Keeps plaintext away from a Region until the agent knows that it holds the key. A residency rule may exclude the Region.

use super::Relay;
use super::attempt::Outcome;
use crate::answer::Meaning;
use crate::call::Named;
use crate::rehearsal::{self, Rehearsal};
use crate::rules::Reply;
use crate::work::Work;
use futures::FutureExt as _;
use kms_types::AccountId;
use tokio::time::Instant;

impl Relay {
    /// Finds out whether a Region other than the local one may get a call of the program.
    ///
    /// # Errors
    /// The outcome of the call in that Region, if it must not be sent.
    pub(super) async fn confirm_holder(&self, work: &Work, region: usize) -> Result<(), Box<Outcome>> {
        // Only a dry run can show a new replica.
        if self.lack(work, region).is_some() {
            self.rehearse(work, region, Rehearsal::of(work)).await;
            if let Some(cause) = self.lack(work, region) {
                return Err(Box::new(Outcome::other_key(cause)));
            }
        }

        let Some(named) = work.call.keys.first() else { return Ok(()) };
        if !rehearsal::has_plaintext(&work.body) || self.is_known_holder(work, region, named).await {
            return Ok(());
        }
        self.confirm_by_dry_run(work, region, named).await
    }

    /// Returns whether earlier answers show that a Region holds the key that the local Region would use.
    async fn is_known_holder(&self, work: &Work, region: usize, named: &Named) -> bool {
        let mut key_id = named.key_id(&work.local_name, &self.knowledge.lock().aliases);

        // The agent may have seen the alias only in another account.
        if let Some(mut alias) = named.alias(&work.local_name) {
            if alias.account.is_none() && !self.knowledge.lock().aliases.keys(&alias).is_empty() {
                let principal = self.principal(work, region).await;
                alias.account = principal.and_then(|arn| AccountId::parse(arn.split(':').nth(4)?).ok());
            }
            key_id = self.knowledge.lock().aliases.key_in_account(&alias);
        }

        let knowledge = self.knowledge.lock();
        let key = key_id.and_then(|key_id| knowledge.key(&key_id));
        key.is_some_and(|key| key.regions.contains(self.regions[region].name()))
    }

    /// Sends the call with zeros in place of its plaintext, and checks that the Region finds the local Region's key for it.
    async fn confirm_by_dry_run(&self, work: &Work, region: usize, named: &Named) -> Result<(), Box<Outcome>> {
        let secret = work.secret.clone().ok().flatten();
        let Some(dry_run) = secret.and_then(|secret| Rehearsal::of(work).begin(secret)) else {
            return Err(Box::new(Outcome::unanswered(Reply::Failed, "the request cannot be translated".to_owned())));
        };

        let started = Instant::now();
        let outcome = self.translate_and_ask(&dry_run, region).boxed().await;
        let has_named_key = matches!(outcome.used_keys(work).first(), Some(Some(_)));
        match outcome.reply {
            Reply::Served => Ok(()),
            Reply::Invalid if has_named_key => Ok(()),
            // Zeros are no valid signature or MAC. A Region looks at those after it has found a key.
            Reply::Invalid if outcome.meaning == Meaning::WrongData => self
                .check_unreported_alias(work, region, named)
                .await
                .map_err(|cause| Box::new(Outcome::other_key(cause))),
            Reply::Invalid | Reply::Refused | Reply::OtherKey => Err(Box::new(outcome)),
            Reply::Failed | Reply::Lost | Reply::Unreachable => {
                self.record_health(work, &self.regions[region], &outcome, started.elapsed());
                Err(Box::new(outcome))
            }
        }
    }
}
