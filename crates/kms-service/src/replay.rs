//! Decides about a recorded call as if it failed over to this Region. Nothing is executed or recorded.
//!
//! The steps are those of a request: find the caller, resolve the key, authorise, check the key's state and material. A
//! decision counts only if no policy tests a fact that the record lacks.

mod caller;
mod renewal;

pub use caller::KnownCallers;

use crate::authorise::{Access, Resource};
use crate::{KeyEntry, KmsError, Service};
use caller::Recalled;
use kms_audit::{RecordedCall, RecordedKey};
use kms_policy::{Action, Decision, Denied, Facts, PolicySource, StatementRef};
use kms_types::{AccountId, AliasArn, EncryptionContext, KeyId, KeyRef, KeyState, KmsOperation, RegionName, Timestamp};
use std::collections::BTreeSet;

const ENCRYPTION_CONTEXT: &str = "kms:encryptioncontext:";

/// A call to decide about.
#[derive(Clone, Debug)]
pub struct Replay {
    /// Its record.
    pub call: RecordedCall,
    /// When the caller's session began, if the caller is a session.
    pub session_began: Option<Timestamp>,
    /// The call that began that session, if its record was found.
    pub session_start: Option<Box<Self>>,
}

/// What this Region would do with a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayResult {
    /// It would serve it.
    Served,
    /// The answer depends on this, which the records lack.
    MissingFact(String),
    /// The user or role is deleted or disabled in all Regions.
    CallerGone,
    /// This Region's files lack the principal or the token issuer, or a trust policy excludes this Region.
    UnknownCaller,
    /// This Region lacks the key.
    NoKey,
    /// The alias is missing, or names another key than that of the ciphertext.
    OtherAlias,
    /// The key's state forbids the operation.
    KeyState(KeyState),
    /// The material version is not in this Region.
    NoMaterial,
    /// A grant has allowed the call, and none does here.
    NoGrant,
    /// The key policy is in the way.
    KeyPolicy,
    /// A policy would allow the call under the other Region's name.
    RegionInPolicy,
    /// A policy of the caller is in the way, and tests the key's tags or aliases.
    TagsOrAliases,
    /// Any other denial.
    Denied,
}

/// One key of a replayed call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayedKey {
    /// The key that the call's name means here.
    pub key_id: Option<KeyId>,
    /// The Regions that hold the recorded key, if it is a multi-Region key.
    pub holders: Vec<RegionName>,
}

/// The answer to a [`Replay`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// The result of the call.
    pub result: ReplayResult,
    /// Its keys.
    pub keys: Vec<ReplayedKey>,
    /// The position of the key that the result is about.
    pub key_index: usize,
    /// The names in the encryption context whose values can change the result, in lower case.
    pub tested_context: BTreeSet<String>,
    /// Whether the caller could begin its session here again.
    pub renewal: ReplayResult,
}

impl Replayed {
    /// Adds the result for one key. The first certain refusal decides.
    fn add(&mut self, key_index: usize, result: ReplayResult) {
        let is_open = matches!(self.result, ReplayResult::Served | ReplayResult::MissingFact(_));
        if is_open && result != ReplayResult::Served {
            self.result = result;
            self.key_index = key_index;
        }
    }
}

impl Service {
    /// Decides about a recorded call.
    ///
    /// # Errors
    /// A validation error if the record is not that of a use of keys. An error to retry while this Region's state is not
    /// the one with which it will serve.
    pub fn replay(&self, callers: &KnownCallers<'_>, replay: &Replay) -> Result<Replayed, KmsError> {
        let no_use = || KmsError::service("The record is not that of a use of keys.");
        let (operation, keys) = replay.call.operation().zip(replay.call.keys()).ok_or_else(no_use)?;
        self.published().check_complete()?;
        if self.published().has_diverged() {
            return Err(KmsError::DependencyTimeout);
        }

        let mut replayed = Replayed {
            result: ReplayResult::Served,
            keys: keys
                .iter()
                .map(|key| ReplayedKey { key_id: None, holders: self.holders_of(&key.arn.key_id) })
                .collect(),
            key_index: 0,
            tested_context: BTreeSet::new(),
            renewal: self.renewal(callers, replay),
        };
        let recalled = match callers.recall(replay) {
            Ok(recalled) => recalled,
            Err(result) => return Ok(Replayed { result, ..replayed }),
        };
        let found: Vec<_> = keys.iter().map(|key| self.named_here(recalled.caller.account(), key)).collect();
        let facts =
            replay.call.facts().into_iter().fold(Facts::default(), |facts, (name, value)| facts.with(&name, [value]));

        if keys.is_empty() {
            let access = self.access(&recalled.caller, Action::GenerateRandom).with(|request| request.other(&facts));
            let is_allowed = access.decide(Resource::Account).is_allowed();
            let certain = if is_allowed { ReplayResult::Served } else { ReplayResult::Denied };
            replayed.add(0, recalled.doubt(&access.tested_keys(None), is_allowed).unwrap_or(certain));
        }
        for (index, (key, named)) in keys.iter().zip(&found).enumerate() {
            replayed.keys[index].key_id = named.map(|(_, key_id)| key_id);
            let Some((account, key_id)) = named.filter(|(_, key_id)| !key.is_source || *key_id == key.arn.key_id)
            else {
                replayed.add(index, ReplayResult::OtherAlias);
                continue;
            };
            let Some(entry) =
                self.published().key(&key_id).filter(|entry| entry.is_held && entry.record.account == account)
            else {
                replayed.add(index, ReplayResult::NoKey);
                continue;
            };

            let action = Action::parse(&format!("kms:{}", key.action)).ok_or_else(no_use)?;
            let facts = facts.clone().with("kms:EncryptionAlgorithm", key.encryption.map(|(algorithm, _)| algorithm));
            let context: Option<EncryptionContext> =
                key.encryption.map(|(_, pairs)| pairs.clone().into_iter().collect());
            let mut access = self.access(&recalled.caller, action);
            access = access.with(|request| request.other(&facts).re_encrypt_on_same_key(found.first() == found.last()));
            if let Some(context) = &context {
                access = access.with_context(context);
            }
            if let Some(KeyRef::Alias(name) | KeyRef::AliasArn(AliasArn { name, .. })) = &key.named {
                access = access.naming(name.as_str());
            }

            let tested = access.tested_keys(Some(&entry));
            replayed
                .tested_context
                .extend(tested.iter().filter_map(|name| Some(name.strip_prefix(ENCRYPTION_CONTEXT)?.to_owned())));
            replayed.add(index, usability(&entry, operation, key));
            replayed.add(index, authorisation(&access, &recalled, &entry, key, &tested));
        }
        Ok(replayed)
    }

    fn holders_of(&self, key_id: &KeyId) -> Vec<RegionName> {
        self.published().read(|_, control| {
            control.key_set(key_id).into_iter().flat_map(|set| set.holders.keys().cloned()).collect()
        })
    }

    /// Resolves a key as a failover names it: an ARN is translated, and an alias is looked up again.
    fn named_here(&self, caller: AccountId, key: &RecordedKey<'_>) -> Option<(AccountId, KeyId)> {
        let of_alias = |account, name: &kms_types::AliasName| {
            Some((account, self.published().alias_target(account, name.clone())?))
        };
        match &key.named {
            Some(KeyRef::Alias(name)) => of_alias(caller, name),
            Some(KeyRef::AliasArn(arn)) => of_alias(arn.account, &arn.name),
            Some(KeyRef::Arn(arn)) => Some((arn.account, arn.key_id)),
            Some(KeyRef::Id(key_id)) if !key.is_source => Some((caller, *key_id)),
            Some(KeyRef::Id(_)) | None => Some((key.arn.account, key.arn.key_id)),
        }
    }
}

fn usability(entry: &KeyEntry, operation: KmsOperation, key: &RecordedKey<'_>) -> ReplayResult {
    if operation == KmsOperation::DescribeKey {
        return ReplayResult::Served;
    }
    if entry.check_state(operation).is_err() {
        return ReplayResult::KeyState(entry.state());
    }

    let needed = key.material.or_else(|| entry.current());
    if needed.is_some_and(|material| entry.record.has_material(&material)) {
        ReplayResult::Served
    } else {
        ReplayResult::NoMaterial
    }
}

/// Decides, and for a denial finds what differs from the Region that has allowed the call.
fn authorisation(
    access: &Access<'_>,
    recalled: &Recalled<'_>,
    entry: &KeyEntry,
    key: &RecordedKey<'_>,
    tested: &BTreeSet<String>,
) -> ReplayResult {
    let decision = access.decide(Resource::Key(entry));
    if let Some(doubt) = recalled.doubt(tested, decision.is_allowed()) {
        return doubt;
    }
    let Decision::Denied(denied) = decision else { return ReplayResult::Served };

    let is_of_key = |name: &String| name.starts_with("aws:resourcetag/") || name == "kms:resourcealiases";
    match (denied, recalled.replay.call.rule()) {
        (Denied::Explicit(StatementRef { source: PolicySource::Key, .. }), _) => ReplayResult::KeyPolicy,
        (Denied::NoKeyPolicy | Denied::NoIdentityPolicy, "KeyPolicy") if !tested.contains("aws:requestedregion") => {
            ReplayResult::KeyPolicy
        }
        _ if access.is_allowed_as(entry, &key.arn) => ReplayResult::RegionInPolicy,
        (Denied::NoKeyPolicy | Denied::NoIdentityPolicy, "Grant") => ReplayResult::NoGrant,
        (Denied::NoKeyPolicy, _) => ReplayResult::KeyPolicy,
        _ if tested.iter().any(is_of_key) => ReplayResult::TagsOrAliases,
        _ => ReplayResult::Denied,
    }
}
