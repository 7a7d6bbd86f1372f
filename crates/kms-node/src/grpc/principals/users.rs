//! Users and their access keys.

use super::entities::{self, ShownPolicies};
use super::{
    from_identity, iam_path, invalid, listed_account, missing_in, policy_name, principal_name, shown_name, status_word,
};
use crate::grpc::pages::page;
use crate::grpc::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_core::control::ControlState;
use kms_core::control::identity::{AccessKeyEntry, PrincipalChange, PrincipalEntry};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::identity_server::Identity;
use kms_service::AccessKeyKind;
use kms_service::NewPrincipal;
use kms_types::{AccessKeyId, Partition, PrincipalId};
use std::sync::Arc;
use tonic::{Request, Response, Status};

const CERTIFICATE_BYTES_MAX: usize = 2_048;

#[derive(Debug)]
pub(crate) struct IdentityService {
    handles: Arc<Handles>,
}

impl IdentityService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    fn describe(&self, id: &PrincipalId) -> Result<pb::User, Status> {
        let service = &self.handles.service;
        let entry = service.principal(id).map_err(|error| from_identity(&error))?;
        Ok(service.published().read(|_, control| user(service.partition(), &entry, control)))
    }

    async fn create(&self, request: pb::CreateUserRequest) -> Result<pb::User, Status> {
        let id = user_id(request.user)?;
        let path = iam_path(&request.path)?;
        let certificate = Some(request.certificate).filter(|uri| !uri.is_empty());
        let prefix = format!("spiffe://{}/principal/", self.handles.member.cluster_id);
        if certificate.as_ref().is_some_and(|uri| !uri.starts_with(&prefix) || uri.len() > CERTIFICATE_BYTES_MAX) {
            return Err(invalid(&format!("a certificate is a URI that begins with {prefix}")));
        }
        let tags = request.tags.into_iter().collect();
        let new = NewPrincipal { id: id.clone(), path, certificate, tags };
        self.handles.service.create_principal(new).await.map_err(|error| from_identity(&error))?;
        self.describe(&id)
    }

    async fn change(&self, user: Option<pb::UserName>, change: PrincipalChange) -> Result<pb::User, Status> {
        let id = user_id(user)?;
        let changed = self.handles.service.change_principal(id.clone(), change).await;
        changed.map_err(|error| from_identity(&error))?;
        self.describe(&id)
    }

    async fn call_for_key(
        &self,
        name: &'static str,
        kind: AccessKeyKind,
        request: Request<pb::UserName>,
    ) -> Result<Response<pb::CreateAccessKeyResponse>, Status> {
        let call = Call::change(name, of_user(Some(request.get_ref())));
        // The ID alone: there is no member that could hold the secret.
        let answered = |answer: &pb::CreateAccessKeyResponse| {
            let created = answer.access_key.as_ref();
            created.map_or_else(Elements::new, |created| of_key(&created.access_key_id))
        };
        call.make_and_show(&self.handles, request, |user, _| self.create_key(user, kind), answered).await
    }

    async fn create_key(&self, user: pb::UserName, kind: AccessKeyKind) -> Result<pb::CreateAccessKeyResponse, Status> {
        let id = user_id(Some(user))?;
        let created = self.handles.service.create_access_key(id, kind).await;
        let (entry, secret) = created.map_err(|error| from_identity(&error))?;
        let described = self.handles.service.published().read(|_, control| access_key(&entry, control));
        Ok(pb::CreateAccessKeyResponse { access_key: Some(described), secret_access_key: secret.expose().to_owned() })
    }
}

impl Identity for IdentityService {
    async fn create_user(&self, request: Request<pb::CreateUserRequest>) -> Result<Response<pb::User>, Status> {
        let asked = request.get_ref();
        let mut shown = of_user(asked.user.as_ref()).text(Member::PATH, asked.path.clone());
        if !asked.certificate.is_empty() {
            shown = shown.text(Member::CERTIFICATE, asked.certificate.clone());
        }
        let shown = shown.pairs(Member::TAGS, asked.tags.clone());
        Call::change("CreateUser", shown).make(&self.handles, request, |request| self.create(request)).await
    }

    async fn list_users(
        &self,
        request: Request<pb::ListUsersRequest>,
    ) -> Result<Response<pb::ListUsersResponse>, Status> {
        let pb::ListUsersRequest { account, after, .. } = request.into_inner();
        let account = listed_account(&account)?;
        let after = after.map(|after| user_id(Some(after))).transpose()?;
        let (users, truncated) = self.handles.service.published().read(|_, control| {
            let users = control.identities().principals_after(after.as_ref());
            let wanted = users.filter(|entry| account.is_none_or(|account| entry.id.account == account));
            page(wanted.map(|entry| user(self.handles.service.partition(), entry, control)))
        });
        Ok(Response::new(pb::ListUsersResponse { users, truncated }))
    }

    async fn describe_user(&self, request: Request<pb::UserName>) -> Result<Response<pb::User>, Status> {
        self.describe(&user_id(Some(request.into_inner()))?).map(Response::new)
    }

    async fn enable_user(&self, request: Request<pb::EnableUserRequest>) -> Result<Response<pb::User>, Status> {
        let asked = request.get_ref();
        let shown = of_user(asked.user.as_ref()).text(Member::STATUS, status_word(asked.enabled));
        let change =
            |request: pb::EnableUserRequest| self.change(request.user, PrincipalChange::Enabled(request.enabled));
        Call::change("UpdateUser", shown).make(&self.handles, request, change).await
    }

    async fn delete_user(&self, request: Request<pb::UserName>) -> Result<Response<pb::DeleteUserResponse>, Status> {
        let shown = of_user(Some(request.get_ref()));
        Call::change("DeleteUser", shown)
            .make(&self.handles, request, async |user| {
                let id = user_id(Some(user))?;
                let deleted = self.handles.service.delete_principal(id).await;
                deleted.map(|()| pb::DeleteUserResponse {}).map_err(|error| from_identity(&error))
            })
            .await
    }

    async fn create_access_key(
        &self,
        request: Request<pb::UserName>,
    ) -> Result<Response<pb::CreateAccessKeyResponse>, Status> {
        self.call_for_key("CreateAccessKey", AccessKeyKind::Api, request).await
    }

    async fn create_xks_access_key(
        &self,
        request: Request<pb::UserName>,
    ) -> Result<Response<pb::CreateAccessKeyResponse>, Status> {
        self.call_for_key("CreateXksAccessKey", AccessKeyKind::Xks, request).await
    }

    async fn enable_access_key(
        &self,
        request: Request<pb::EnableAccessKeyRequest>,
    ) -> Result<Response<pb::EnableAccessKeyResponse>, Status> {
        let asked = request.get_ref();
        let shown = of_key(&asked.access_key_id).text(Member::STATUS, status_word(asked.enabled));
        Call::change("UpdateAccessKey", shown)
            .make(&self.handles, request, async |request: pb::EnableAccessKeyRequest| {
                let id = key_id(&request.access_key_id)?;
                let changed = self.handles.service.enable_access_key(id, request.enabled).await;
                changed.map(|()| pb::EnableAccessKeyResponse {}).map_err(|error| from_identity(&error))
            })
            .await
    }

    async fn delete_access_key(
        &self,
        request: Request<pb::DeleteAccessKeyRequest>,
    ) -> Result<Response<pb::DeleteAccessKeyResponse>, Status> {
        let shown = of_key(&request.get_ref().access_key_id);
        Call::change("DeleteAccessKey", shown)
            .make(&self.handles, request, async |request: pb::DeleteAccessKeyRequest| {
                let deleted = self.handles.service.delete_access_key(key_id(&request.access_key_id)?).await;
                deleted.map(|()| pb::DeleteAccessKeyResponse {}).map_err(|error| from_identity(&error))
            })
            .await
    }

    async fn put_policy(&self, request: Request<pb::PutPolicyRequest>) -> Result<Response<pb::User>, Status> {
        let asked = request.get_ref();
        let shown = of_user(asked.user.as_ref())
            .text(Member::POLICY_NAME, asked.policy_name.clone())
            .text(Member::POLICY_DOCUMENT, asked.document.clone());
        Call::change("PutUserPolicy", shown)
            .make(&self.handles, request, async |request: pb::PutPolicyRequest| {
                let change = PrincipalChange::PutPolicy(policy_name(&request.policy_name)?, request.document);
                self.change(request.user, change).await
            })
            .await
    }

    async fn delete_policy(&self, request: Request<pb::DeletePolicyRequest>) -> Result<Response<pb::User>, Status> {
        let asked = request.get_ref();
        let shown = of_user(asked.user.as_ref()).text(Member::POLICY_NAME, asked.policy_name.clone());
        Call::change("DeleteUserPolicy", shown)
            .make(&self.handles, request, async |request: pb::DeletePolicyRequest| {
                let change = PrincipalChange::DeletePolicy(policy_name(&request.policy_name)?);
                self.change(request.user, change).await
            })
            .await
    }

    async fn put_boundary(&self, request: Request<pb::PutBoundaryRequest>) -> Result<Response<pb::User>, Status> {
        let asked = request.get_ref();
        let shown = of_user(asked.user.as_ref()).text(Member::PERMISSIONS_BOUNDARY, asked.document.clone());
        let change = |request: pb::PutBoundaryRequest| {
            self.change(request.user, PrincipalChange::Boundary(Some(request.document)))
        };
        Call::change("PutUserPermissionsBoundary", shown).make(&self.handles, request, change).await
    }

    async fn delete_boundary(&self, request: Request<pb::UserName>) -> Result<Response<pb::User>, Status> {
        let shown = of_user(Some(request.get_ref()));
        let change = |user| self.change(Some(user), PrincipalChange::Boundary(None));
        Call::change("DeleteUserPermissionsBoundary", shown).make(&self.handles, request, change).await
    }

    async fn list_managed_policies(
        &self,
        request: Request<pb::ListManagedPoliciesRequest>,
    ) -> Result<Response<pb::ListManagedPoliciesResponse>, Status> {
        entities::list(&self.handles, request.get_ref()).map(Response::new)
    }

    async fn describe_managed_policy(
        &self,
        request: Request<pb::EntityName>,
    ) -> Result<Response<pb::ManagedPolicy>, Status> {
        entities::describe(&self.handles, request.get_ref()).map(Response::new)
    }

    async fn change_entity(
        &self,
        request: Request<pb::ChangeEntityRequest>,
    ) -> Result<Response<pb::ChangeEntityResponse>, Status> {
        entities::change(&self.handles, request).await
    }

    async fn describe_iam_api(&self, _: Request<pb::DescribeIamApiRequest>) -> Result<Response<pb::IamApi>, Status> {
        Ok(Response::new(entities::describe_api(&self.handles).await))
    }

    async fn switch_iam_api(&self, request: Request<pb::SwitchIamApiRequest>) -> Result<Response<pb::IamApi>, Status> {
        entities::switch_api(&self.handles, request).await
    }
}

/// Returns the user of a request, for its record.
fn of_user(user: Option<&pb::UserName>) -> Elements<'static> {
    user.map_or_else(Elements::new, |user| shown_name(Member::USER_NAME, &user.account, &user.name))
}

/// Returns the access key of a request, for its record.
fn of_key(id: &str) -> Elements<'static> {
    Elements::new().text(Member::ACCESS_KEY_ID, id.to_owned())
}

fn user(partition: Partition, entry: &PrincipalEntry, control: &ControlState) -> pb::User {
    let keys = control.identities().access_keys_of(&entry.id);
    let shown = ShownPolicies::new(
        (partition, entry.id.account),
        entry.boundary.as_ref(),
        &entry.managed,
        control.identities(),
    );
    pb::User {
        user: Some(pb::UserName { account: entry.id.account.to_string(), name: entry.id.name.to_string() }),
        arn: entry.id.arn(partition, &entry.path),
        unique_id: entry.user_id().to_owned(),
        path: entry.path.as_str().to_owned(),
        created_at_ms: entry.created_at.millis(),
        enabled: entry.enabled,
        certificate: entry.certificate.clone().unwrap_or_default(),
        policies: entry.policies.iter().map(|(name, text)| (name.to_string(), text.clone())).collect(),
        boundary: shown.boundary,
        boundary_policy: shown.boundary_arn,
        attached_policies: shown.attached,
        tags: entry.tags.clone(),
        access_keys: keys.map(|key| access_key(key, control)).collect(),
    }
}

fn access_key(key: &AccessKeyEntry, control: &ControlState) -> pb::AccessKey {
    pb::AccessKey {
        access_key_id: key.id.to_string(),
        created_at_ms: key.created_at.millis(),
        enabled: key.enabled,
        missing_in: missing_in(&key.boxes, control),
    }
}

fn user_id(value: Option<pb::UserName>) -> Result<PrincipalId, Status> {
    let value = value.ok_or_else(|| invalid("a user is needed"))?;
    let (account, name) = principal_name("user", &value.account, &value.name)?;
    Ok(PrincipalId { account, name })
}

fn key_id(value: &str) -> Result<AccessKeyId, Status> {
    AccessKeyId::parse(value).map_err(|_invalid| invalid("this is not the ID of an access key"))
}
