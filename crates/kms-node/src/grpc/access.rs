//! `meridian.cluster.v1.Access`: explains decisions to operators.

mod replay;

use super::identity::CallerLookup;
use super::status;
use crate::node::handles::Handles;
use kms_audit::CallerName;
use kms_policy::{Decision, StatementRef};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::access_server::Access;
use kms_service::{AccessQuestion, ExplainedDecision, Identity, IdentityKind, source_words};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Explains why the Region refuses a principal of the directory at the moment.
const UNCONFIRMED: &str = "The directory of principals was not confirmed with a majority of Regions within the lease; \
                           until it is, this Region refuses every request of its principals.";

#[derive(Debug)]
pub(crate) struct AccessService {
    handles: Arc<Handles>,
    callers: Arc<CallerLookup>,
}

impl AccessService {
    /// Explains the decisions of a node.
    pub(crate) fn new(handles: Arc<Handles>, callers: Arc<CallerLookup>) -> Self {
        Self { handles, callers }
    }

    /// Finds the principal with this ARN or access key ID, or else the only one with this name. A user comes before a role.
    fn principal(&self, name: &str) -> Result<Arc<Identity>, Status> {
        if let Some(identity) = self.callers.named(name, self.handles.clock.now()) {
            return Ok(identity);
        }
        let mut named = self.callers.users_named(name);
        if named.is_empty() {
            named = self.principals_meant_by(CallerName(name));
        }

        match named.as_slice() {
            [] => Err(Status::not_found(format!("no enabled principal has the ARN, access key or user name {name}"))),
            [only] => Ok(Arc::clone(only)),
            [first, second, ..] => Err(Status::invalid_argument(format!(
                "several principals are called {name}; use an ARN, such as {} or {}",
                first.arn, second.arn
            ))),
        }
    }

    /// Returns the principals that a short name means, such as `role/Shop` or the session `Shop/pod-1`.
    fn principals_meant_by(&self, name: CallerName<'_>) -> Vec<Arc<Identity>> {
        let now = self.handles.clock.now();
        let session = name.0.rsplit('/').next().unwrap_or_default();
        let meant = |identity: Arc<Identity>| {
            let IdentityKind::Session { role_arn, .. } = &identity.kind else {
                return name.means(&identity.arn).then_some(identity);
            };
            if name.means(role_arn) {
                return Some(identity);
            }
            let arn = format!("{}/{session}", identity.arn.rsplit_once('/')?.0);
            if name.means(&arn) { self.callers.named(&arn, now) } else { None }
        };
        self.callers.all(now).into_values().filter_map(|identities| meant(identities.into_iter().next()?)).collect()
    }
}

impl Access for AccessService {
    async fn replay_calls(
        &self,
        request: Request<pb::ReplayCallsRequest>,
    ) -> Result<Response<pb::ReplayCallsResponse>, Status> {
        replay::all(&self.handles, request.into_inner()).await.map(Response::new)
    }

    async fn explain_access(
        &self,
        request: Request<pb::ExplainAccessRequest>,
    ) -> Result<Response<pb::ExplainAccessResponse>, Status> {
        let pb::ExplainAccessRequest { principal, action, key_id, encryption_context, facts } = request.into_inner();
        let identity = self.principal(&principal)?;
        let service = &self.handles.service;
        let question = AccessQuestion {
            identity: Arc::clone(&identity),
            action: action.clone(),
            key_id: Some(key_id).filter(|key_id| !key_id.is_empty()),
            encryption_context: encryption_context.into_iter().collect(),
            facts,
        };
        let mut explained = service.explain_access(&question).map_err(|error| status::from_kms(&error))?;
        if self.callers.is_unconfirmed(&identity) {
            explained.notes.push(UNCONFIRMED.to_owned());
        }
        explained.notes.extend(note_on_session(&identity, &principal));
        Ok(Response::new(pb::ExplainAccessResponse {
            allowed: explained.is_allowed(),
            region: service.region().to_string(),
            principal: identity.arn.to_string(),
            action,
            decisions: explained.decisions.iter().map(decision).collect(),
            notes: explained.notes,
        }))
    }
}

/// Returns a remark about the part of a session's permissions that the explanation does not know.
fn note_on_session(identity: &Identity, asked: &str) -> Option<String> {
    let IdentityKind::Session { role_arn, .. } = &identity.kind else { return None };
    let narrowed = "A session policy, if the session was started with one, narrows this further.";
    if CallerName(asked).means(role_arn) {
        let arn = &identity.arn;
        return Some(format!("The answer is that of a session {arn} that begins now. {narrowed}"));
    }
    Some(narrowed.to_owned())
}

fn decision(explained: &ExplainedDecision) -> pb::AccessDecision {
    let effect = match &explained.decision {
        Decision::Allowed(_) => "Allow",
        Decision::Denied(_) => "Deny",
    };
    pb::AccessDecision {
        allowed: explained.decision.is_allowed(),
        resource: explained.resource.clone(),
        rule: explained.rule.to_owned(),
        statements: explained.statements().map(|statement| deciding(statement, effect)).collect(),
        grant_id: explained.grant().map(|id| id.to_string()).unwrap_or_default(),
        missing: explained.missing.clone(),
    }
}

fn deciding(statement: &StatementRef, effect: &str) -> pb::DecidingStatement {
    let (source, policy) = source_words(&statement.source);
    pb::DecidingStatement {
        source: source.to_owned(),
        policy: policy.to_owned(),
        index: u32::try_from(statement.index).unwrap_or(u32::MAX),
        sid: statement.sid.as_deref().unwrap_or_default().to_owned(),
        effect: effect.to_owned(),
    }
}
