//! Roles and session token keys.

use super::entities::ShownPolicies;
use super::{
    from_identity, iam_path, invalid, listed_account, missing_in, policy_name, principal_name, shown_name, status_word,
};
use crate::grpc::pages::page;
use crate::grpc::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_core::control::identity::{IdentityState, PrincipalChange, RoleChange, RoleEntry, SessionKeyEntry};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::roles_server::Roles;
use kms_service::{NewRole, Service};
use kms_types::RoleId;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct RolesService {
    handles: Arc<Handles>,
}

impl RolesService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    async fn create(&self, request: pb::CreateRoleRequest) -> Result<pb::Role, Status> {
        let pb::CreateRoleRequest { role, path, trust, max_session_seconds, tags } = request;
        let (id, path, tags) = (role_id(role)?, iam_path(&path)?, tags.into_iter().collect());
        let new = NewRole { id, path, trust, max_session_seconds, tags };
        let created = self.handles.service.create_role(new).await;
        created.map(|entry| self.described(&entry)).map_err(|error| from_identity(&error))
    }

    async fn change(&self, role: Option<pb::RoleName>, change: RoleChange) -> Result<pb::Role, Status> {
        let id = role_id(role)?;
        let service = &self.handles.service;
        service.change_role(id.clone(), change).await.map_err(|error| from_identity(&error))?;
        service.role(&id).map(|entry| self.described(&entry)).map_err(|error| from_identity(&error))
    }

    fn described(&self, entry: &RoleEntry) -> pb::Role {
        let service = &self.handles.service;
        service.published().read(|_, control| described(service, entry, control.identities()))
    }

    async fn change_common(&self, role: Option<pb::RoleName>, change: PrincipalChange) -> Result<pb::Role, Status> {
        self.change(role, RoleChange::Principal(change)).await
    }

    async fn delete(&self, role: pb::RoleName) -> Result<pb::DeleteRoleResponse, Status> {
        let id = role_id(Some(role))?;
        let deleted = self.handles.service.delete_role(id).await;
        deleted.map(|()| pb::DeleteRoleResponse {}).map_err(|error| from_identity(&error))
    }
}

impl Roles for RolesService {
    async fn create_role(&self, request: Request<pb::CreateRoleRequest>) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let mut shown = of_role(asked.role.as_ref())
            .text(Member::PATH, asked.path.clone())
            .text(Member::ASSUME_ROLE_POLICY_DOCUMENT, asked.trust.clone());
        if let Some(seconds) = asked.max_session_seconds {
            shown = shown.number(Member::MAX_SESSION_DURATION, seconds.into());
        }
        let shown = shown.pairs(Member::TAGS, asked.tags.clone());
        Call::change("CreateRole", shown).make(&self.handles, request, |request| self.create(request)).await
    }

    async fn list_roles(
        &self,
        request: Request<pb::ListRolesRequest>,
    ) -> Result<Response<pb::ListRolesResponse>, Status> {
        let pb::ListRolesRequest { account, after, .. } = request.into_inner();
        let account = listed_account(&account)?;
        let after = after.map(|after| role_id(Some(after))).transpose()?;
        let (roles, truncated) = self.handles.service.published().read(|_, control| {
            let roles = control.identities().roles_after(after.as_ref());
            let wanted = roles.filter(|entry| account.is_none_or(|account| entry.id.account == account));
            let directory = control.identities();
            page(wanted.map(|entry| described(&self.handles.service, entry, directory)))
        });
        Ok(Response::new(pb::ListRolesResponse { roles, truncated }))
    }

    async fn describe_role(&self, request: Request<pb::RoleName>) -> Result<Response<pb::Role>, Status> {
        let found = self.handles.service.role(&role_id(Some(request.into_inner()))?);
        found.map(|entry| Response::new(self.described(&entry))).map_err(|error| from_identity(&error))
    }

    async fn enable_role(&self, request: Request<pb::EnableRoleRequest>) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let shown = of_role(asked.role.as_ref()).text(Member::STATUS, status_word(asked.enabled));
        let change = |request: pb::EnableRoleRequest| {
            self.change_common(request.role, PrincipalChange::Enabled(request.enabled))
        };
        Call::change("UpdateRole", shown).make(&self.handles, request, change).await
    }

    async fn delete_role(&self, request: Request<pb::RoleName>) -> Result<Response<pb::DeleteRoleResponse>, Status> {
        let shown = of_role(Some(request.get_ref()));
        Call::change("DeleteRole", shown).make(&self.handles, request, |role| self.delete(role)).await
    }

    async fn put_role_trust(&self, request: Request<pb::PutRoleTrustRequest>) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let shown = of_role(asked.role.as_ref()).text(Member::POLICY_DOCUMENT, asked.document.clone());
        let change = |request: pb::PutRoleTrustRequest| self.change(request.role, RoleChange::Trust(request.document));
        Call::change("UpdateAssumeRolePolicy", shown).make(&self.handles, request, change).await
    }

    async fn set_role_max_session(
        &self,
        request: Request<pb::SetRoleMaxSessionRequest>,
    ) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let seconds = asked.max_session_seconds;
        let shown = of_role(asked.role.as_ref()).number(Member::MAX_SESSION_DURATION, seconds.into());
        let change =
            |request: pb::SetRoleMaxSessionRequest| self.change(request.role, RoleChange::MaxSessionSeconds(seconds));
        Call::change("UpdateRole", shown).make(&self.handles, request, change).await
    }

    async fn put_role_policy(&self, request: Request<pb::PutRolePolicyRequest>) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let shown = of_role(asked.role.as_ref())
            .text(Member::POLICY_NAME, asked.policy_name.clone())
            .text(Member::POLICY_DOCUMENT, asked.document.clone());
        Call::change("PutRolePolicy", shown)
            .make(&self.handles, request, async |request: pb::PutRolePolicyRequest| {
                let change = PrincipalChange::PutPolicy(policy_name(&request.policy_name)?, request.document);
                self.change_common(request.role, change).await
            })
            .await
    }

    async fn delete_role_policy(
        &self,
        request: Request<pb::DeleteRolePolicyRequest>,
    ) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let shown = of_role(asked.role.as_ref()).text(Member::POLICY_NAME, asked.policy_name.clone());
        Call::change("DeleteRolePolicy", shown)
            .make(&self.handles, request, async |request: pb::DeleteRolePolicyRequest| {
                let change = PrincipalChange::DeletePolicy(policy_name(&request.policy_name)?);
                self.change_common(request.role, change).await
            })
            .await
    }

    async fn put_role_boundary(
        &self,
        request: Request<pb::PutRoleBoundaryRequest>,
    ) -> Result<Response<pb::Role>, Status> {
        let asked = request.get_ref();
        let shown = of_role(asked.role.as_ref()).text(Member::PERMISSIONS_BOUNDARY, asked.document.clone());
        let change = |request: pb::PutRoleBoundaryRequest| {
            self.change_common(request.role, PrincipalChange::Boundary(Some(request.document)))
        };
        Call::change("PutRolePermissionsBoundary", shown).make(&self.handles, request, change).await
    }

    async fn delete_role_boundary(&self, request: Request<pb::RoleName>) -> Result<Response<pb::Role>, Status> {
        let shown = of_role(Some(request.get_ref()));
        let change = |role| self.change_common(Some(role), PrincipalChange::Boundary(None));
        Call::change("DeleteRolePermissionsBoundary", shown).make(&self.handles, request, change).await
    }

    async fn rotate_session_key(
        &self,
        request: Request<pb::RotateSessionKeyRequest>,
    ) -> Result<Response<pb::RotateSessionKeyResponse>, Status> {
        let shown = Elements::new().flag(Member::END_SESSIONS, request.get_ref().end_sessions);
        let rotate = async |request: pb::RotateSessionKeyRequest, _| {
            let rotated = self.handles.service.rotate_session_key(request.end_sessions).await;
            rotated.map(|epoch| pb::RotateSessionKeyResponse { epoch }).map_err(|error| from_identity(&error))
        };
        let answered = |answer: &pb::RotateSessionKeyResponse| Elements::new().number(Member::EPOCH, answer.epoch);
        Call::change("RotateSessionKey", shown).make_and_show(&self.handles, request, rotate, answered).await
    }

    async fn list_session_keys(
        &self,
        _: Request<pb::ListSessionKeysRequest>,
    ) -> Result<Response<pb::ListSessionKeysResponse>, Status> {
        let session_keys = self.handles.service.published().read(|_, control| {
            let keys = control.identities().session_keys();
            let one = |key: &Arc<SessionKeyEntry>| pb::SessionKey {
                epoch: key.epoch,
                created_at_ms: key.created_at.millis(),
                missing_in: missing_in(&key.boxes, control),
            };
            keys.map(one).collect()
        });
        Ok(Response::new(pb::ListSessionKeysResponse { session_keys }))
    }
}

/// Returns the role of a request, for its record.
fn of_role(role: Option<&pb::RoleName>) -> Elements<'static> {
    role.map_or_else(Elements::new, |role| shown_name(Member::ROLE_NAME, &role.account, &role.name))
}

fn described(service: &Service, entry: &RoleEntry, directory: &IdentityState) -> pb::Role {
    let (partition, trust) = (service.partition(), service.trust_of(entry, directory));
    let shown = ShownPolicies::new((partition, entry.id.account), entry.boundary.as_ref(), &entry.managed, directory);
    pb::Role {
        role: Some(pb::RoleName { account: entry.id.account.to_string(), name: entry.id.name.to_string() }),
        arn: entry.id.arn(partition, &entry.path),
        unique_id: entry.unique_id.clone(),
        path: entry.path.as_str().to_owned(),
        created_at_ms: entry.created_at.millis(),
        enabled: entry.enabled,
        trust: trust.document,
        unclaimed_names: trust.unclaimed,
        max_session_seconds: entry.max_session_seconds,
        policies: entry.policies.iter().map(|(name, text)| (name.to_string(), text.clone())).collect(),
        boundary: shown.boundary,
        boundary_policy: shown.boundary_arn,
        attached_policies: shown.attached,
        description: entry.description.clone(),
        tags: entry.tags.clone(),
    }
}

fn role_id(value: Option<pb::RoleName>) -> Result<RoleId, Status> {
    let value = value.ok_or_else(|| invalid("a role is needed"))?;
    let (account, name) = principal_name("role", &value.account, &value.name)?;
    Ok(RoleId { account, name })
}
