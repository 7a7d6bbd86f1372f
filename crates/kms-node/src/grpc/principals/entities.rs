//! Managed policies, the properties that came with the IAM API, and the switch of that API.

use super::{from_identity, iam_path, invalid, listed_account, principal_name};
use crate::grpc::pages::page;
use crate::grpc::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_core::control::identity::{IdentityState, ManagedPolicies, PolicyEntry, PolicyRef};
use kms_proto::cluster::v1 as pb;
use kms_service::{Change, Entity, EntityKind, EntityName, NewEntity, PolicyUsage};
use kms_types::{AccountId, Partition};
use pb::change_entity_request::Change as Asked;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Most principals that a description of the IAM API names.
const NAMED_MAX: usize = 1_000;

/// The managed policies of a user or role, as its description has them.
pub(super) struct ShownPolicies {
    pub(super) attached: Vec<String>,
    pub(super) boundary_arn: String,
    /// The boundary in force: the principal's own document, or that of the managed policy.
    pub(super) boundary: String,
}

impl ShownPolicies {
    pub(super) fn new(
        (partition, account): (Partition, AccountId),
        document: Option<&String>,
        managed: &ManagedPolicies,
        state: &IdentityState,
    ) -> Self {
        let arn =
            |to: &PolicyRef| state.referred(account, to).map_or_else(|| to.name.to_string(), |it| it.arn(partition));
        let of_policy = managed.boundary.as_ref().and_then(|to| state.referred(account, to)).map(|it| it.document());
        Self {
            attached: managed.attached.iter().map(arn).collect(),
            boundary_arn: managed.boundary.as_ref().map(arn).unwrap_or_default(),
            boundary: document.map(String::as_str).or(of_policy).unwrap_or_default().to_owned(),
        }
    }
}

pub(super) fn list(
    handles: &Handles,
    request: &pb::ListManagedPoliciesRequest,
) -> Result<pb::ListManagedPoliciesResponse, Status> {
    let (policies, truncated) = handles.service.read_account(account(&request.account)?, |directory| {
        let usage = directory.usage();
        let left = directory.all(EntityKind::Policy).filter(|entity| entity.name() > request.after.as_str());
        let described = left.filter_map(|entity| match entity {
            Entity::Policy(policy) => Some(described(handles.service.partition(), &policy, &usage, false)),
            _ => None,
        });
        page(described)
    });
    Ok(pb::ListManagedPoliciesResponse { policies, truncated })
}

pub(super) fn describe(handles: &Handles, name: &pb::EntityName) -> Result<pb::ManagedPolicy, Status> {
    let (account, name) = entity_name(Some(name))?;
    handles.service.read_account(account, |directory| match directory.require(&name) {
        Ok(Entity::Policy(policy)) => Ok(described(handles.service.partition(), &policy, &directory.usage(), true)),
        Ok(_) => Err(invalid("a managed policy is needed")),
        Err(error) => Err(from_identity(&error)),
    })
}

fn described(
    partition: Partition,
    policy: &PolicyEntry,
    usage: &BTreeMap<&PolicyRef, PolicyUsage>,
    with_documents: bool,
) -> pb::ManagedPolicy {
    let PolicyUsage { attachments, boundaries } = usage.get(&policy.reference()).copied().unwrap_or_default();
    let versions = policy.versions.iter().map(|(number, version)| pb::managed_policy::Version {
        number: *number,
        document: if with_documents { version.document.clone() } else { String::new() },
        created_at_ms: version.created_at.millis(),
    });
    let (account, name) = (policy.id.account.to_string(), policy.id.name.to_string());
    pb::ManagedPolicy {
        policy: Some(pb::EntityName { account, kind: pb::EntityKind::Policy.into(), name }),
        arn: policy.arn(partition),
        unique_id: policy.unique_id.clone(),
        created_at_ms: policy.created_at.millis(),
        description: policy.description.clone(),
        versions: versions.collect(),
        default_version: policy.default_version,
        tags: policy.tags.clone(),
        attachments,
        boundaries,
    }
}

/// Makes a change and records it under the name of IAM's operation for it.
pub(super) async fn change(
    handles: &Arc<Handles>,
    request: Request<pb::ChangeEntityRequest>,
) -> Result<Response<pb::ChangeEntityResponse>, Status> {
    let read = read_change(request.get_ref());
    let call = match &read {
        Ok((event, account, name, change)) => {
            Call::change(event, change.shown(name).text(Member::ACCOUNT_ID, account.to_string()))
        }
        Err(_) => Call::change("ChangeEntity", Elements::new()),
    };
    let work = async |_| {
        let (_, account, name, change) = read?;
        let changed = handles.service.change_entity(account, &name, change).await;
        changed.map(|_| pb::ChangeEntityResponse {}).map_err(|error| from_identity(&error))
    };
    call.make(handles, request, work).await
}

fn read_change(request: &pb::ChangeEntityRequest) -> Result<(&'static str, AccountId, EntityName, Change), Status> {
    use EntityKind::{Policy, Role, User};
    let (account, name) = entity_name(request.entity.as_ref())?;
    let (event, change) = match (request.change.clone().ok_or_else(|| invalid("a change is needed"))?, name.kind) {
        (Asked::CreatePolicy(new), Policy) => {
            let (path, document, description) = (iam_path(&new.path)?, Some(new.document), Some(new.description));
            (
                "CreatePolicy",
                Change::Create(NewEntity { path, tags: new.tags, document, description, ..NewEntity::default() }),
            )
        }
        (Asked::DeletePolicy(_), Policy) => ("DeletePolicy", Change::Delete { with_parts: true }),
        (Asked::CreateVersion(new), Policy) => {
            ("CreatePolicyVersion", Change::CreateVersion(new.document, new.set_as_default))
        }
        (Asked::SetDefaultVersion(number), Policy) => ("SetDefaultPolicyVersion", Change::SetDefaultVersion(number)),
        (Asked::DeleteVersion(number), Policy) => ("DeletePolicyVersion", Change::DeleteVersion(number)),
        (Asked::Attach(policy), User) => ("AttachUserPolicy", Change::Attach(policy)),
        (Asked::Attach(policy), Role) => ("AttachRolePolicy", Change::Attach(policy)),
        (Asked::Detach(policy), User) => ("DetachUserPolicy", Change::Detach(policy)),
        (Asked::Detach(policy), Role) => ("DetachRolePolicy", Change::Detach(policy)),
        (Asked::Boundary(policy), User) => ("PutUserPermissionsBoundary", Change::Boundary(Some(policy))),
        (Asked::Boundary(policy), Role) => ("PutRolePermissionsBoundary", Change::Boundary(Some(policy))),
        (Asked::Tag(tag), User) => ("TagUser", Change::Tag(tag.tags)),
        (Asked::Tag(tag), Role) => ("TagRole", Change::Tag(tag.tags)),
        (Asked::Tag(tag), Policy) => ("TagPolicy", Change::Tag(tag.tags)),
        (Asked::Untag(untag), User) => ("UntagUser", Change::Untag(untag.keys)),
        (Asked::Untag(untag), Role) => ("UntagRole", Change::Untag(untag.keys)),
        (Asked::Untag(untag), Policy) => ("UntagPolicy", Change::Untag(untag.keys)),
        (Asked::Description(text), Role) => ("UpdateRoleDescription", Change::UpdateRole(Some(text), None)),
        (Asked::Rename(to), User) => {
            let name = to.name.map(|name| principal_name("user", account.as_str(), &name)).transpose()?;
            ("UpdateUser", Change::Rename(name.map(|(_, name)| name), to.path.as_deref().map(iam_path).transpose()?))
        }
        (_, kind) => return Err(invalid(&format!("this change is not possible for a {kind}"))),
    };
    Ok((event, account, name, change))
}

fn account(text: &str) -> Result<AccountId, Status> {
    listed_account(text)?.ok_or_else(|| invalid("an account is needed"))
}

fn entity_name(name: Option<&pb::EntityName>) -> Result<(AccountId, EntityName), Status> {
    let missing = || invalid("a user, role or managed policy is needed");
    let name = name.ok_or_else(missing)?;
    let kind = match name.kind() {
        pb::EntityKind::User => EntityKind::User,
        pb::EntityKind::Role => EntityKind::Role,
        pb::EntityKind::Policy => EntityKind::Policy,
        pb::EntityKind::Unspecified => return Err(missing()),
    };
    Ok((account(&name.account)?, EntityName { kind, name: name.name.clone() }))
}

pub(super) async fn describe_api(handles: &Handles) -> pb::IamApi {
    let file = handles.identity.known.file.load_full();
    let of_file = file.all.iter().filter(|identity| identity.may_call_iam()).map(|identity| Arc::clone(&identity.arn));
    let mut allowed: Vec<String> =
        of_file.chain(handles.identity.known.identities.allowed_iam()).map(|arn| arn.to_string()).collect();
    allowed.sort_unstable();
    allowed.dedup();
    let truncated = allowed.len() > NAMED_MAX;
    allowed.truncate(NAMED_MAX);
    let enabled = handles.service.published().read(|_, control| control.identities().serves_iam());
    pb::IamApi { enabled, allowed_principals: allowed, truncated }
}

pub(super) async fn switch_api(
    handles: &Arc<Handles>,
    request: Request<pb::SwitchIamApiRequest>,
) -> Result<Response<pb::IamApi>, Status> {
    let enabled = request.get_ref().enabled;
    let work = async |_| {
        handles.service.switch_iam_api(enabled).await.map_err(|error| from_identity(&error))?;
        Ok(describe_api(handles).await)
    };
    Call::change("SwitchIamApi", Elements::new().flag(Member::ENABLED, enabled)).make(handles, request, work).await
}
