//! An attempt in a Region other than the local one: its translation, and the check that it has used the local Region's key.

use super::Relay;
use super::attempt::Outcome;
use crate::aliases::{ALIASES_MAX, Mismatch, Sighting};
use crate::answer::{self, Answer, Meaning};
use crate::call::{Named, name_in};
use crate::credentials::element;
use crate::rehearsal::Rehearsal;
use crate::rules::Reply;
use crate::work::Work;
use futures::FutureExt as _;
use kms_failover::Cause;
use kms_types::{AccountId, KeyArn, KeyId, KeyRef, KmsOperation, Partition};
use std::sync::atomic::Ordering;

impl Relay {
    /// Returns the cause if a Region is known to lack a key of a call.
    pub(super) fn lack(&self, work: &Work, region: usize) -> Option<Cause> {
        self.knowledge.lock().lack(work.into(), self.regions[region].name())
    }

    pub(super) async fn in_other_region(&self, work: &Work, region: usize) -> Outcome {
        if !work.is_check
            && let Err(outcome) = self.confirm_holder(work, region).await
        {
            return *outcome;
        }
        self.translate_and_ask(work, region).await
    }

    /// Sends a call as it is, with its plaintext, and checks the keys that the Region has used.
    pub(super) async fn translate_and_ask(&self, work: &Work, region: usize) -> Outcome {
        let exact = match self.key_of_ciphertext(work, region).await {
            Ok(exact) => exact,
            Err(cause) => return Outcome::other_key(cause),
        };
        let mut outcome = self.ask(work, region, exact).await;
        if outcome.meaning == Meaning::NotFound {
            work.was_missing.store(true, Ordering::Relaxed);
            return Outcome::other_key(self.missing(work, region));
        }
        if outcome.meaning == Meaning::KeyUnusable && self.has_foreign_alias(work, &outcome) {
            return Outcome::other_key(self.missing(work, region));
        }
        if !matches!(outcome.reply, Reply::Served | Reply::Invalid) {
            return outcome;
        }

        let checked = self.check_keys(work, region, &outcome).await;
        if let Some(key) = self.key_to_verify_with(work, &outcome, checked.is_ok()) {
            outcome = self.ask(work, region, Some(key)).await;
        } else if let Err(cause) = checked {
            return Outcome::other_key(cause);
        }

        if let Some(answer) = &mut outcome.answer
            && answer.status().is_success()
            && !work.call.keys.is_empty()
        {
            match answer::translated(answer.body(), &work.local_name) {
                Ok(body) => *answer.body_mut() = body,
                Err(reason) => return Outcome::other_key(Cause::NotRepeatable(reason)),
            }
        }
        outcome
    }

    async fn ask(&self, work: &Work, region: usize, exact: Option<KeyRef>) -> Outcome {
        match work.for_other(&self.regions[region].connections.endpoint, exact.as_ref()) {
            Some(request) => self.exchange(work, region, request).boxed().await,
            None => Outcome::unanswered(Reply::Failed, "the request cannot be translated".to_owned()),
        }
    }

    /// Sends a request of the agent with the credentials of a call.
    pub(super) async fn rehearse(&self, work: &Work, region: usize, request: Rehearsal) -> Option<Outcome> {
        let request = request.begin(work.secret.clone().ok()??)?;
        Some(self.ask(&request, region, None).await)
    }

    async fn look_up(&self, work: &Work, region: usize, lookup: Rehearsal) -> Option<Answer> {
        self.rehearse(work, region, lookup).await?.answer
    }

    /// Returns the ARN of a request's principal, and asks a Region for it the first time.
    pub(super) async fn principal(&self, work: &Work, region: usize) -> Option<String> {
        let known = self.keychain.credentials().principal(work.access_key());
        if known.is_some() {
            return known;
        }

        let answer = self.look_up(work, region, Rehearsal::who_am_i(work)).await?;
        let arn = element(answer.body(), "Arn")?;
        self.keychain.credentials().set_principal(work.access_key(), arn);
        Some(arn.to_owned())
    }

    /// Returns the ARN for a ciphertext's bare key ID, if the ID could hide a refusal.
    ///
    /// A Region that denies another account's key looks for its ID in the caller's account, and finds nothing. The next
    /// Region must look for that same key, or it could allow what the first one has denied.
    async fn key_of_ciphertext(&self, work: &Work, region: usize) -> Result<Option<KeyRef>, Cause> {
        let Some(Named { key: Some(KeyRef::Id(key_id)), is_source: true, .. }) = work.call.keys.first() else {
            return Ok(None);
        };
        let known = self.knowledge.lock().key(key_id).map(|key| KeyRef::Arn(key.arn.clone()));
        if !work.was_missing.load(Ordering::Relaxed) {
            return Ok(known);
        }

        let name = self.regions[region].name();
        let of_caller = |principal: String| {
            let account = AccountId::parse(principal.split(':').nth(4)?).ok()?;
            Some(KeyArn { partition: Partition::of_arn(&principal)?, region: name.clone(), account, key_id: *key_id })
        };
        match self.principal(work, region).await.and_then(of_caller) {
            Some(arn) => Ok(Some(KeyRef::Arn(arn))),
            None => Err(Cause::NoAnswer { region: name.to_string() }),
        }
    }

    /// Explains why a Region does not find a key of a call.
    pub(super) fn missing(&self, work: &Work, region: usize) -> Cause {
        if let Some(cause) = self.lack(work, region) {
            return cause;
        }
        let region = self.regions[region].name().to_string();
        match work.call.keys.iter().rfind(|named| named.alias(&work.local_name).is_some()) {
            Some(alias) => Cause::AliasDiffers { alias: alias.name(), local: work.local_name.to_string(), region },
            None => Cause::NotInRegion { key: work.usage.keys.last().cloned().unwrap_or_default(), region },
        }
    }

    /// Returns whether an alias of a call has named a key that the local Region lacks. That key's state is no refusal
    /// of the local Region's key.
    fn has_foreign_alias(&self, work: &Work, outcome: &Outcome) -> bool {
        // With two keys, an error does not say which one is unusable.
        let [named] = work.call.keys.as_slice() else { return false };
        let Some(Some(used)) = outcome.used_keys(work).into_iter().next() else { return false };

        let is_alias = named.alias(&work.local_name).is_some() && !named.is_source;
        is_alias && self.knowledge.lock().key(&used.key_id).is_some_and(|key| !key.regions.contains(&work.local_name))
    }

    /// Checks that a Region has used the keys that the local Region would use.
    async fn check_keys(&self, work: &Work, region: usize, outcome: &Outcome) -> Result<(), Cause> {
        for (named, used) in work.call.keys.iter().zip(outcome.used_keys(work)) {
            let has_decrypted = named.is_source && outcome.reply == Reply::Served;
            let has_failed_earlier = used.is_none() && outcome.reply == Reply::Invalid;
            if has_failed_earlier {
                continue;
            }

            let mut admitted = self.admit(work, named, used.as_ref());
            if has_decrypted {
                continue;
            }
            if admitted == Err(Mismatch::Unverified) {
                let described = self.describe(work, region, named).await;
                admitted = self.admit(work, named, used.or(described).as_ref());
            }
            admitted.map_err(|mismatch| self.cause_of(mismatch, work, region, named))?;
        }
        Ok(())
    }

    /// Checks the key of an alias in a Region whose error has not named it.
    pub(super) async fn check_unreported_alias(&self, work: &Work, region: usize, named: &Named) -> Result<(), Cause> {
        if named.alias(&work.local_name).is_none() {
            return Ok(());
        }
        let described = self.describe(work, region, named).await;
        self.admit(work, named, described.as_ref()).map_err(|mismatch| self.cause_of(mismatch, work, region, named))
    }

    fn admit(&self, work: &Work, named: &Named, used: Option<&KeyArn>) -> Result<(), Mismatch> {
        let is_local_away = self.regions[work.local].is_avoided();
        let mut knowledge = self.knowledge.lock();
        let is_held_locally =
            used.and_then(|used| knowledge.key(&used.key_id)).map(|key| key.regions.contains(&work.local_name));

        match (named.alias(&work.local_name), used) {
            (Some(alias), Some(used)) => {
                knowledge.aliases.admit(&alias, Sighting { used, is_held_locally, is_local_away })
            }
            (Some(_), None) => Err(Mismatch::Unverified),
            (None, _) if is_held_locally == Some(false) => Err(Mismatch::OtherKey),
            (None, _) => Ok(()),
        }
    }

    /// Asks a Region that does not report its keys, because a proxy removes the header.
    async fn describe(&self, work: &Work, region: usize, named: &Named) -> Option<KeyArn> {
        let name = name_in(self.regions[region].name(), named.key.as_ref()?);
        let key = answer::described_key(&self.look_up(work, region, Rehearsal::describe(work, &name)).await?)?;
        let arn = key.arn.clone();
        self.knowledge.lock().record_key(key);
        Some(arn)
    }

    fn cause_of(&self, mismatch: Mismatch, work: &Work, region: usize, named: &Named) -> Cause {
        let local = work.local_name.to_string();
        let region = self.regions[region].name().to_string();
        match mismatch {
            _ if named.alias(&work.local_name).is_none() => Cause::NotInRegion { key: named.name(), region: local },
            Mismatch::OtherKey => Cause::AliasDiffers { alias: named.name(), local, region },
            Mismatch::Unverified => Cause::AliasUnverified { alias: named.name(), region },
            Mismatch::NoRoom => Cause::NotRepeatable(format!("the program uses over {ALIASES_MAX} aliases")),
        }
    }

    /// Returns the local Region's key if the alias may be another key in the Region. That key calls every signature and
    /// MAC invalid.
    fn key_to_verify_with(&self, work: &Work, outcome: &Outcome, is_admitted: bool) -> Option<KeyRef> {
        let is_verification = matches!(work.call.operation, Some(KmsOperation::Verify | KmsOperation::VerifyMac));
        if !is_verification || outcome.meaning != Meaning::WrongData {
            return None;
        }
        if is_admitted && outcome.used_keys(work).first()?.is_some() {
            return None;
        }

        let named = work.call.keys.first()?;
        let key_id: KeyId = named.key_id(&work.local_name, &self.knowledge.lock().aliases)?;
        match named.key.as_ref()? {
            KeyRef::Alias(_) => Some(KeyRef::Id(key_id)),
            KeyRef::AliasArn(arn) => Some(KeyRef::Arn(KeyArn {
                partition: arn.partition,
                region: arn.region.clone(),
                account: arn.account,
                key_id,
            })),
            KeyRef::Id(_) | KeyRef::Arn(_) => None,
        }
    }
}
