//! What the local Region has refused, and which other calls that concerns. No I/O and no clock.
//!
//! A key's state concerns every caller, and bad credentials concern every call. A denial may depend on the session, the
//! alias or the encryption context, so the answer to the most similar call counts.

use crate::answer::{Meaning, Reading};
use crate::call::digest;
use kms_failover::KeyUse;
use std::collections::{HashMap, HashSet};
use tokio::time::Instant;

/// Refusals in memory. None is forgotten to make room.
const REFUSED_MAX: usize = 28_000;
/// Allowed calls and counts of denials in memory. Each of the two begins again when it is full.
const RECENT_MAX: usize = 28_000;
/// Different calls of one use that the local Region must deny in a row, before its new calls count as denied too.
const DENIALS_IN_A_ROW: u8 = 8;

/// The digests under which the answer to a call is stored.
#[derive(Clone, Debug)]
pub(crate) struct Scopes {
    credentials: u64,
    /// The names of the keys for this caller, whose account they depend on.
    by_name: u64,
    /// Each key whose state matters.
    keys: Vec<u64>,
    /// The same by their names, under which a refusal is stored while the key of an alias is unknown.
    names: Vec<u64>,
    /// This call with this access key.
    exact: u64,
    /// The same with any credentials of the caller, and any name of the key.
    similar: u64,
    /// The same with any encryption context.
    whole_use: u64,
}

impl Scopes {
    /// `keys` has the ID of each key of the use, or its alias if the ID is unknown.
    pub(crate) fn new(local: usize, access_key: &str, usage: &KeyUse, keys: &[String], variant: u64) -> Self {
        let needs_state = !["DescribeKey", "GetPublicKey"].contains(&usage.operation);
        let of_state = |keys: &[String]| {
            if needs_state { keys.iter().map(|key| digest((local, "key", key))).collect() } else { Vec::new() }
        };
        let whole_use = digest((local, &usage.caller, usage.operation, keys));
        Self {
            by_name: digest((local, &usage.caller, &usage.keys)),
            credentials: digest((local, "credentials", access_key)),
            keys: of_state(keys),
            names: of_state(&usage.keys),
            exact: digest((local, access_key, usage.operation, &usage.keys, variant)),
            similar: digest((whole_use, variant)),
            whole_use,
        }
    }

    fn unconditional(&self) -> impl Iterator<Item = u64> {
        self.keys.iter().chain(&self.names).copied().chain([self.credentials, self.by_name])
    }
}

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// The error code, and when it arrived.
    refused: HashMap<u64, (Box<str>, Instant)>,
    allowed: HashSet<u64>,
    denials_in_a_row: HashMap<u64, u8>,
    /// The code of a refusal that found no room. From then on, only calls that the local Region has allowed fail over.
    overflow: Option<Box<str>>,
}

impl Refusals {
    /// Returns the error code with which the local Region has refused such a call.
    pub(crate) fn find(&self, scopes: &Scopes) -> Option<&str> {
        let code = |scope| self.refused.get(&scope).map(|(code, _)| &**code);
        if let Some(code) = scopes.unconditional().find_map(code) {
            return Some(code);
        }

        let mut by_likeness = [scopes.exact, scopes.similar, scopes.whole_use].into_iter();
        match by_likeness.find(|scope| self.refused.contains_key(scope) || self.allowed.contains(scope)) {
            Some(scope) => code(scope),
            None => self.overflow.as_deref(),
        }
    }

    /// Records the local Region's answer to a call that was sent at `sent`.
    pub(crate) fn learn(&mut self, scopes: &Scopes, reading: &Reading, sent: Instant, now: Instant) {
        let mut refused = vec![scopes.exact, scopes.similar];
        match (reading.meaning, &scopes.keys[..]) {
            (Meaning::Allowed, _) => return self.allow(scopes, sent),
            (
                Meaning::Failure | Meaning::WrongData | Meaning::Malformed | Meaning::BadSignature | Meaning::Expired,
                _,
            ) => return,
            (Meaning::BadCredentials, _) => refused = vec![scopes.credentials],
            (Meaning::KeyUnusable, [key]) => refused = vec![*key],
            // The code does not say which of two keys is meant.
            (Meaning::KeyUnusable, _) => refused.push(scopes.whole_use),
            // A wrong name says nothing about the key's other names.
            (Meaning::NotFound, _) => refused = vec![scopes.by_name],
            (Meaning::IncorrectKey, _) => refused = vec![scopes.exact],
            (Meaning::Denied, _) => {
                let is_withdrawn = self.allowed.contains(&scopes.exact);
                if is_withdrawn || self.count_denial(scopes) >= DENIALS_IN_A_ROW {
                    refused.push(scopes.whole_use);
                }
            }
        }

        // Keys and credentials have room of their own, so that a flood of denied contexts leaves them room.
        let limit = if refused.contains(&scopes.exact) { REFUSED_MAX * 3 / 4 } else { REFUSED_MAX };
        for scope in [scopes.exact, scopes.similar] {
            self.allowed.remove(&scope);
        }
        for scope in refused {
            if self.refused.len() < limit || self.refused.contains_key(&scope) {
                self.refused.insert(scope, (reading.code.as_str().into(), now));
            } else {
                self.overflow = Some(reading.code.as_str().into());
            }
        }
    }

    fn allow(&mut self, scopes: &Scopes, sent: Instant) {
        for scope in scopes.unconditional().chain([scopes.exact, scopes.similar, scopes.whole_use]) {
            // A slow success may be older than the refusal.
            if self.refused.get(&scope).is_some_and(|(_, arrived)| *arrived <= sent) {
                self.refused.remove(&scope);
            }
        }
        self.denials_in_a_row.remove(&scopes.whole_use);

        if self.allowed.len() >= RECENT_MAX {
            self.allowed.clear();
        }
        self.allowed.extend([scopes.exact, scopes.similar]);
    }

    fn count_denial(&mut self, scopes: &Scopes) -> u8 {
        if self.denials_in_a_row.len() >= RECENT_MAX {
            self.denials_in_a_row.clear();
        }
        let count = self.denials_in_a_row.entry(scopes.whole_use).or_default();
        if !self.refused.contains_key(&scopes.similar) {
            *count = count.saturating_add(1);
        }
        *count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn call(session: &str, operation: &'static str, context: u64) -> Scopes {
        let usage = KeyUse { caller: "role/app".to_owned(), keys: vec!["key".to_owned()], operation };
        Scopes::new(0, session, &usage, &usage.keys, context)
    }

    fn decrypt(context: u64) -> Scopes {
        call("first", "Decrypt", context)
    }

    fn reading(meaning: Meaning) -> Reading {
        Reading { meaning, code: format!("{meaning:?}"), message: String::new() }
    }

    fn after(answers: impl IntoIterator<Item = (Scopes, Meaning)>) -> Refusals {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        for (scopes, meaning) in answers {
            refusals.learn(&scopes, &reading(meaning), now, now);
        }
        refusals
    }

    #[test]
    fn a_disabled_key_stays_locally_for_every_caller_until_the_local_region_uses_it_again() {
        let disabled = (decrypt(1), Meaning::KeyUnusable);
        let describe = call("first", "DescribeKey", 0);
        let refusals = after([disabled.clone(), (describe.clone(), Meaning::Allowed)]);
        assert_eq!(refusals.find(&call("second", "Encrypt", 2)), Some("KeyUnusable"));
        assert_eq!(refusals.find(&describe), None);

        assert_eq!(after([disabled, (call("second", "Encrypt", 2), Meaning::Allowed)]).find(&decrypt(1)), None);
    }

    #[test]
    fn an_expected_refusal_concerns_no_other_request() {
        let repeated = std::iter::repeat_n((decrypt(1), Meaning::Denied), 20);
        let refusals = after(repeated.chain([(decrypt(2), Meaning::WrongData)]));
        assert_eq!([1, 2, 3].map(|context| refusals.find(&decrypt(context))), [Some("Denied"), None, None]);

        let refusals = after([(decrypt(1), Meaning::Denied), (decrypt(2), Meaning::Allowed)]);
        assert_eq!(refusals.find(&decrypt(1)), Some("Denied"));
    }

    #[test]
    fn a_denial_passes_to_the_next_session_but_not_to_one_that_the_local_region_has_served() {
        let refusals = after([(call("wider", "Decrypt", 1), Meaning::Allowed), (decrypt(1), Meaning::Denied)]);
        assert_eq!(refusals.find(&call("renewed", "Decrypt", 1)), Some("Denied"));
        assert_eq!(refusals.find(&call("wider", "Decrypt", 1)), None);
    }

    #[test]
    fn the_end_of_a_session_does_not_concern_the_next_one() {
        let refusals = after([(decrypt(1), Meaning::Allowed), (decrypt(1), Meaning::Expired)]);
        assert_eq!(refusals.find(&call("renewed", "Decrypt", 1)), None);
    }

    #[test]
    fn a_withdrawn_permission_or_many_denials_keep_new_contexts_locally() {
        let withdrawn =
            after([(decrypt(1), Meaning::Allowed), (decrypt(2), Meaning::Allowed), (decrypt(1), Meaning::Denied)]);
        assert_eq!([2, 99].map(|context| withdrawn.find(&decrypt(context))), [None, Some("Denied")]);

        let never_allowed = after((0..DENIALS_IN_A_ROW).map(|context| (decrypt(context.into()), Meaning::Denied)));
        assert_eq!(never_allowed.find(&decrypt(99)), Some("Denied"));
    }

    #[test]
    fn a_success_that_was_sent_before_the_refusal_does_not_end_it() {
        let mut refusals = Refusals::default();
        let sent = Instant::now();
        refusals.learn(&decrypt(1), &reading(Meaning::Denied), sent, sent + Duration::from_secs(1));
        refusals.learn(&decrypt(1), &reading(Meaning::Allowed), sent, sent + Duration::from_secs(2));
        assert_eq!(refusals.find(&decrypt(1)), Some("Denied"));
    }

    #[test]
    fn a_flood_of_denials_is_bounded_and_none_of_them_fails_over() {
        let flood = 1..REFUSED_MAX as u64;
        let refusals = after(
            flood.clone().map(|context| (decrypt(context), Meaning::Denied)).chain([(decrypt(0), Meaning::Allowed)]),
        );
        assert!(refusals.refused.len() <= REFUSED_MAX);
        assert!(flood.into_iter().all(|context| refusals.find(&decrypt(context)).is_some()));
        assert_eq!(refusals.find(&decrypt(0)), None);
    }
}
