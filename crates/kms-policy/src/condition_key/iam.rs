//! The condition keys of `iam:`, with the actions that have them (Service Authorization Reference, "AWS Identity and
//! Access Management").

use crate::action::{Action, ActionSet, OF_IAM_API, ON_ROLES};

/// Keys of operations and features that Meridian does not have. Their names without `iam:`, in lower case.
const OF_OTHER_OPERATIONS: [&str; 15] = [
    "accountpropertynamespaces",
    "associatedresourcearn",
    "delegationduration",
    "delegationrequestowner",
    "fido-certification",
    "fido-fips-140-2-certification",
    "fido-fips-140-3-certification",
    "notificationchannel",
    "organizationspolicyid",
    "passedtoservice",
    "registersecuritykey",
    "roletemplatearn",
    "servicespecificcredentialagedays",
    "servicespecificcredentialservicename",
    "templatearn",
];

const WITH_BOUNDARY: ActionSet = ActionSet::of(&[
    Action::AttachRolePolicy,
    Action::AttachUserPolicy,
    Action::CreateRole,
    Action::CreateUser,
    Action::DeleteRole,
    Action::DeleteRolePermissionsBoundary,
    Action::DeleteRolePolicy,
    Action::DeleteUserPermissionsBoundary,
    Action::DeleteUserPolicy,
    Action::DetachRolePolicy,
    Action::DetachUserPolicy,
    Action::GetRole,
    Action::PutRolePermissionsBoundary,
    Action::PutRolePolicy,
    Action::PutUserPermissionsBoundary,
    Action::PutUserPolicy,
    Action::UpdateAssumeRolePolicy,
    Action::UpdateRole,
    Action::UpdateRoleDescription,
]);
const WITH_POLICY: ActionSet = ActionSet::of(&[
    Action::AttachRolePolicy,
    Action::AttachUserPolicy,
    Action::DetachRolePolicy,
    Action::DetachUserPolicy,
]);

/// The actions on a user or role. Other resources have their tags as `aws:ResourceTag` only.
pub(super) const WITH_RESOURCE_TAGS: ActionSet =
    OF_IAM_API.complement().union(WITHOUT_USER_OR_ROLE).complement().union(ON_ROLES);
const WITHOUT_USER_OR_ROLE: ActionSet = ActionSet::of(&[
    Action::AddRoleToInstanceProfile,
    Action::CreateInstanceProfile,
    Action::CreatePolicy,
    Action::CreatePolicyVersion,
    Action::DeleteInstanceProfile,
    Action::DeletePolicy,
    Action::DeletePolicyVersion,
    Action::GetInstanceProfile,
    Action::GetPolicy,
    Action::GetPolicyVersion,
    Action::ListAccountAliases,
    Action::ListEntitiesForPolicy,
    Action::ListGroups,
    Action::ListInstanceProfileTags,
    Action::ListInstanceProfiles,
    Action::ListPolicies,
    Action::ListPolicyTags,
    Action::ListPolicyVersions,
    Action::ListRoles,
    Action::ListSamlProviders,
    Action::ListUsers,
    Action::ListVirtualMfaDevices,
    Action::RemoveRoleFromInstanceProfile,
    Action::SetDefaultPolicyVersion,
    Action::TagInstanceProfile,
    Action::TagPolicy,
    Action::UntagInstanceProfile,
    Action::UntagPolicy,
]);

/// Returns the actions whose requests can have a key, or `None` if AWS has no such key. The name is in lower case and
/// without `iam:`.
pub(super) fn actions_with(name: &str) -> Option<ActionSet> {
    match name {
        "awsservicename" => Some(ActionSet::of(&[Action::CreateServiceLinkedRole])),
        "permissionsboundary" => Some(WITH_BOUNDARY),
        "policyarn" => Some(WITH_POLICY),
        _ => OF_OTHER_OPERATIONS.contains(&name).then(ActionSet::default),
    }
}
