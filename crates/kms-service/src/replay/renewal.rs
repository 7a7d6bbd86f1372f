//! Decides whether a caller's session could begin in this Region again. A program stops when it cannot renew its session.

use super::caller::{ChainTags, caller_of, is_claim};
use super::{KnownCallers, Replay, ReplayResult};
use crate::{AssumeRoleRequest, Caller, Identity, Service};
use kms_policy::Action;
use kms_web_identity::WebIdentity;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Service {
    /// Replays the start of the caller's session, and of each session that led to it.
    pub(super) fn renewal(&self, callers: &KnownCallers<'_>, replay: &Replay) -> ReplayResult {
        let Some(start) = &replay.session_start else { return ReplayResult::Served };
        if let Some([provider, subject, audience]) = start.call.session_start().token {
            return self.renewal_by_token(callers, start, WebIdentity::of_record(provider, subject, audience));
        }

        let starter = match callers.recall(start) {
            Ok(starter) => starter.caller,
            // That is the same in every Region.
            Err(ReplayResult::CallerGone) => return ReplayResult::Served,
            Err(result) => return result,
        };
        if self.may_begin(callers, &starter, start) {
            self.renewal(callers, start)
        } else {
            ReplayResult::MissingFact("whether AssumeRole was signed for the global endpoint".to_owned())
        }
    }

    fn renewal_by_token(&self, callers: &KnownCallers<'_>, start: &Replay, token: WebIdentity) -> ReplayResult {
        if !callers.issuers.trusts(token.provider(), token.audience()) {
            return ReplayResult::UnknownCaller;
        }
        let Some(role) = callers.directory.role(start.call.session_start().role_arn) else {
            return ReplayResult::Served;
        };

        let recorded_claims = ["sub", "aud"].map(|claim| format!("{}:{claim}", token.provider()).to_ascii_lowercase());
        let caller =
            caller_of(&start.call, Arc::new(Identity::federated(token, self.partition(), role.entry.id.account)));
        let actions = [Action::AssumeRoleWithWebIdentity, Action::TagSession, Action::SetSourceIdentity];
        let tested: BTreeSet<_> =
            actions.into_iter().flat_map(|action| self.access(&caller, action).tested_by_trust(&role)).collect();
        // All Regions have the same trust policy, so only the Region's name can change its decision.
        if !tested.contains("aws:requestedregion") {
            return ReplayResult::Served;
        }

        let is_unrecorded = |key: &String| match key.as_str() {
            "aws:referer" | "sts:roleauthorizedbyidp" => true,
            "aws:securetransport" => !start.call.has_tls(),
            _ => is_claim(key) && !recorded_claims.contains(key),
        };
        match tested.into_iter().find(is_unrecorded) {
            Some(_) if start.call.region() == self.region().as_str() => ReplayResult::Served,
            Some(fact) => ReplayResult::MissingFact(fact),
            None if self.may_begin(callers, &caller, start) => ReplayResult::Served,
            None => ReplayResult::UnknownCaller,
        }
    }

    /// Returns whether the policies allow a caller to begin a session with the terms of a recorded one.
    fn may_begin(&self, callers: &KnownCallers<'_>, caller: &Caller, start: &Replay) -> bool {
        let terms = start.call.session_start();
        let chain = ChainTags::of(start);
        let request = AssumeRoleRequest {
            role_arn: terms.role_arn.to_owned(),
            role_session_name: terms.role_session_name.to_owned(),
            external_id: terms.external_id.map(str::to_owned),
            tags: chain.tags,
            transitive_tag_keys: chain.transitive,
            ..AssumeRoleRequest::default()
        };
        let role = callers.directory.role(terms.role_arn);
        self.authorise_session(caller, &request, terms.source_identity, role.as_deref()).is_ok()
    }
}
