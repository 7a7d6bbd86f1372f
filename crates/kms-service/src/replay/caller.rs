//! Finds the caller of a recorded call in this Region, and knows which of its facts the records lack.

use super::{Replay, ReplayResult};
use crate::sessions::identity_of;
use crate::{AssumeRoleRequest, Caller, Identities, Identity, KnownRole, Origin, RequestId, Service};
use kms_audit::RecordedCall;
use kms_crypto::{FederatedClaims, SecretAccessKey, SessionClaims};
use kms_policy::{NamedPolicy, PolicyDocument};
use kms_types::Timestamp;
use kms_web_identity::TokenIssuers;
use std::collections::BTreeSet;
use std::sync::Arc;

const ATTESTATION: &str = "kms:recipientattestation:";

/// Everyone who can call this Region.
#[derive(Clone, Copy, Debug)]
pub struct KnownCallers<'a> {
    /// The principals of its principals file, by access key and by certificate.
    pub file: &'a [Arc<Identity>],
    /// The users and roles of the cluster.
    pub directory: &'a Identities,
    /// The identity providers of its configuration.
    pub issuers: &'a TokenIssuers,
}

/// The caller of a recorded call, with today's policies.
pub(super) struct Recalled<'a> {
    pub(super) caller: Caller,
    pub(super) replay: &'a Replay,
    /// Whether the caller is a session whose policy and tags are unknown.
    lacks_terms: bool,
}

impl KnownCallers<'_> {
    pub(super) fn recall<'a>(&self, replay: &'a Replay) -> Result<Recalled<'a>, ReplayResult> {
        let call = &replay.call;
        let (arn, unique_id) = call.caller();
        let start = replay.session_start.as_ref().map(|start| &start.call).filter(|start| !start.is_cut());
        let is_of_file = call.is_of_file();

        let identity = if is_of_file {
            let is_meant =
                |known: &&Arc<Identity>| *known.arn == *arn && known.access_key_id.as_deref() == call.access_key();
            self.file.iter().find(is_meant).cloned().ok_or(ReplayResult::UnknownCaller)?
        } else if !self.directory.lease().holds() {
            return Err(ReplayResult::MissingFact(
                "the users and roles, which the Region cannot confirm now".to_owned(),
            ));
        } else if let Some((issued_at, (role_id, name))) = replay.session_began.zip(unique_id.split_once(':')) {
            let role = self.directory.role_by_unique_id(role_id).ok_or(ReplayResult::CallerGone)?;
            Arc::new(start.map_or_else(|| role.session(name, issued_at), |start| self.session(&role, issued_at, start)))
        } else {
            let user = self.directory.named(call.access_key().unwrap_or(arn), Timestamp::default());
            user.filter(|user| *user.principal_id == *unique_id).ok_or(ReplayResult::CallerGone)?
        };

        let origin = Origin {
            source_ip: call.source_ip(),
            secure_transport: call.has_tls(),
            user_agent: call.user_agent().map(Into::into),
            ..Origin::default()
        };
        // The request has no ID, because it is never made.
        let caller = Caller { origin, ..Caller::new(identity, RequestId::from_random([0; 16])) };
        Ok(Recalled { caller, replay, lacks_terms: !is_of_file && replay.session_began.is_some() && start.is_none() })
    }

    fn session(&self, role: &KnownRole, issued_at: Timestamp, start: &RecordedCall) -> Identity {
        let terms = start.session_start();
        let federated = terms.token.map(|token| {
            let [provider, subject, audience] = token.map(str::to_owned);
            FederatedClaims { provider, subject, audience, methods: Vec::new() }
        });
        let claims = SessionClaims {
            access_key_id: terms.access_key_id.to_owned(),
            secret: SecretAccessKey::new(String::new()),
            account: role.entry.id.account,
            role_name: role.entry.id.name.as_str().to_owned(),
            role_id: role.entry.unique_id.clone(),
            session_name: terms.role_session_name.to_owned(),
            source_identity: terms.source_identity.map(str::to_owned),
            policy: terms.policy.map(str::to_owned),
            managed_policies: Vec::new(),
            tags: terms.tags.clone(),
            transitive_tags: terms.transitive_tag_keys.iter().cloned().collect(),
            issued_at,
            expires_at: issued_at,
            chained: start.session_began().is_some(),
            federated,
        };

        let mut identity = identity_of(&claims, role);
        identity.session_policies.extend(terms.policy_arns.iter().map(|arn| {
            match self.directory.session_policy_by_arn(arn) {
                Some(policy) => policy.compiled(),
                // A request treats a deleted policy in the same way.
                None => NamedPolicy { name: (*arn).into(), document: Arc::new(PolicyDocument::unreadable()) },
            }
        }));
        identity
    }
}

impl Recalled<'_> {
    /// Returns the missing fact that could change a decision which has tested these condition keys.
    pub(super) fn doubt(&self, tested: &BTreeSet<String>, is_allowed: bool) -> Option<ReplayResult> {
        let fact = if self.replay.call.is_cut() {
            "a value that was too long for the record"
        } else if self.lacks_terms && is_allowed {
            // A session policy only narrows, so it cannot change a denial.
            "the session's policy, because no log has the start of the session"
        } else {
            tested.iter().find(|key| self.lacks(key))?
        };
        Some(ReplayResult::MissingFact(fact.to_owned()))
    }

    fn lacks(&self, condition_key: &str) -> bool {
        let Replay { call, session_start, .. } = self.replay;
        let is_claim = !["aws:", "kms:", "sts:", "iam:", "xks:"].iter().any(|vendor| condition_key.starts_with(vendor));
        match condition_key {
            "aws:referer" => true,
            "aws:securetransport" => !call.has_tls(),
            "aws:sourceidentity" | "aws:federatedprovider" => self.lacks_terms,
            // The record of a chained session lacks the tags that it has inherited.
            _ if condition_key.starts_with("aws:principaltag/") => {
                self.lacks_terms || session_start.as_ref().is_some_and(|start| start.session_began.is_some())
            }
            // A record has only some registers.
            _ if condition_key.starts_with(ATTESTATION) => {
                let names: Vec<String> = call.facts().into_iter().map(|(name, _)| name.to_ascii_lowercase()).collect();
                names.iter().any(|name| name.starts_with(ATTESTATION))
                    && !names.iter().any(|name| name == condition_key)
            }
            _ if is_claim => {
                self.lacks_terms || condition_key.ends_with(":amr") && self.caller.identity.token.is_some()
            }
            _ => false,
        }
    }
}

impl Service {
    /// Returns whether the caller's session could begin here again. A program stops when it cannot renew its session.
    pub(super) fn renewal(&self, callers: &KnownCallers<'_>, replay: &Replay) -> ReplayResult {
        let Some(start) = &replay.session_start else { return ReplayResult::Served };
        let terms = start.call.session_start();
        if let Some([provider, _, audience]) = terms.token {
            return if callers.issuers.trusts(provider, audience) {
                ReplayResult::Served
            } else {
                ReplayResult::UnknownCaller
            };
        }

        let starter = match callers.recall(start) {
            Ok(starter) => starter.caller,
            // That is the same in every Region.
            Err(ReplayResult::CallerGone) => return ReplayResult::Served,
            Err(result) => return result,
        };
        let request = AssumeRoleRequest {
            role_arn: terms.role_arn.to_owned(),
            role_session_name: terms.role_session_name.to_owned(),
            external_id: terms.external_id.map(str::to_owned),
            tags: terms.tags.clone(),
            transitive_tag_keys: terms.transitive_tag_keys.iter().cloned().collect(),
            ..AssumeRoleRequest::default()
        };
        match self.authorise_session(
            &starter,
            &request,
            terms.source_identity,
            callers.directory.role(terms.role_arn).as_deref(),
        ) {
            Ok(()) => self.renewal(callers, start),
            Err(_denied) => {
                ReplayResult::MissingFact("whether AssumeRole was signed for the global endpoint".to_owned())
            }
        }
    }
}
