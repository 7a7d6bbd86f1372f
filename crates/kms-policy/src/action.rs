//! The actions that can be authorised, and sets of them.
//!
//! The action patterns of a policy are matched against this list once, when the document is parsed. A decision then
//! tests one bit. The source of the list is AWS's Service Authorization Reference.

use kms_types::GrantOperation;
use std::fmt;

/// An action that is authorised.
///
/// Most have the name of an operation. `ReEncrypt` needs two actions, one on each key. `SynchronizeMultiRegionKey`
/// belongs to the service itself. The actions of other services are those that this service's endpoints authorise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the variants are the names of AWS's actions")]
pub enum Action {
    CancelKeyDeletion,
    ConnectCustomKeyStore,
    CreateAlias,
    CreateCustomKeyStore,
    CreateGrant,
    CreateKey,
    Decapsulate,
    Decrypt,
    DeleteAlias,
    DeleteCustomKeyStore,
    DeleteImportedKeyMaterial,
    DeriveSharedSecret,
    DescribeCustomKeyStores,
    DescribeKey,
    DisableKey,
    DisableKeyRotation,
    DisconnectCustomKeyStore,
    EnableKey,
    EnableKeyRotation,
    Encapsulate,
    Encrypt,
    GenerateDataKey,
    GenerateDataKeyPair,
    GenerateDataKeyPairWithoutPlaintext,
    GenerateDataKeyWithoutPlaintext,
    GenerateMac,
    GenerateRandom,
    GetKeyLastUsage,
    GetKeyPolicy,
    GetKeyRotationStatus,
    GetParametersForImport,
    GetPublicKey,
    ImportKeyMaterial,
    ListAliases,
    ListGrants,
    ListKeyPolicies,
    ListKeyRotations,
    ListKeys,
    ListResourceTags,
    ListRetirableGrants,
    PutKeyPolicy,
    ReEncryptFrom,
    ReEncryptTo,
    ReplicateKey,
    RetireGrant,
    RevokeGrant,
    RotateKeyOnDemand,
    ScheduleKeyDeletion,
    Sign,
    SynchronizeMultiRegionKey,
    TagResource,
    UntagResource,
    UpdateAlias,
    UpdateCustomKeyStore,
    UpdateKeyDescription,
    UpdatePrimaryRegion,
    Verify,
    VerifyMac,
    CreateServiceLinkedRole,
    AssumeRole,
    GetCallerIdentity,
    TagSession,
    SetSourceIdentity,
    AssumeRoleWithWebIdentity,
    LookupEvents,
    GetMetricData,
    GetMetricStatistics,
    ListMetrics,
    GetResources,
    // The actions of the IAM API come last: see `OF_IAM_API`.
    AddRoleToInstanceProfile,
    AttachRolePolicy,
    AttachUserPolicy,
    CreateAccessKey,
    CreateInstanceProfile,
    CreatePolicy,
    CreatePolicyVersion,
    CreateRole,
    CreateUser,
    DeleteAccessKey,
    DeleteInstanceProfile,
    DeleteLoginProfile,
    DeletePolicy,
    DeletePolicyVersion,
    DeleteRole,
    DeleteRolePermissionsBoundary,
    DeleteRolePolicy,
    DeleteUser,
    DeleteUserPermissionsBoundary,
    DeleteUserPolicy,
    DetachRolePolicy,
    DetachUserPolicy,
    GetAccessKeyLastUsed,
    GetInstanceProfile,
    GetLoginProfile,
    GetPolicy,
    GetPolicyVersion,
    GetRole,
    GetRolePolicy,
    GetUser,
    GetUserPolicy,
    ListAccessKeys,
    ListAccountAliases,
    ListAttachedRolePolicies,
    ListAttachedUserPolicies,
    ListEntitiesForPolicy,
    ListGroups,
    ListGroupsForUser,
    ListInstanceProfileTags,
    ListInstanceProfiles,
    ListInstanceProfilesForRole,
    ListMfaDevices,
    ListPolicies,
    ListPolicyTags,
    ListPolicyVersions,
    ListRolePolicies,
    ListRoleTags,
    ListRoles,
    ListSamlProviders,
    ListSshPublicKeys,
    ListServiceSpecificCredentials,
    ListSigningCertificates,
    ListUserPolicies,
    ListUserTags,
    ListUsers,
    ListVirtualMfaDevices,
    PutRolePermissionsBoundary,
    PutRolePolicy,
    PutUserPermissionsBoundary,
    PutUserPolicy,
    RemoveRoleFromInstanceProfile,
    SetDefaultPolicyVersion,
    TagInstanceProfile,
    TagPolicy,
    TagRole,
    TagUser,
    UntagInstanceProfile,
    UntagPolicy,
    UntagRole,
    UntagUser,
    UpdateAccessKey,
    UpdateAssumeRolePolicy,
    UpdateRole,
    UpdateRoleDescription,
    UpdateUser,
}

/// Every action with its full name, in the order of the enum.
const NAMES: [(Action, &str); 144] = {
    use Action as A;
    [
        (A::CancelKeyDeletion, "kms:CancelKeyDeletion"),
        (A::ConnectCustomKeyStore, "kms:ConnectCustomKeyStore"),
        (A::CreateAlias, "kms:CreateAlias"),
        (A::CreateCustomKeyStore, "kms:CreateCustomKeyStore"),
        (A::CreateGrant, "kms:CreateGrant"),
        (A::CreateKey, "kms:CreateKey"),
        (A::Decapsulate, "kms:Decapsulate"),
        (A::Decrypt, "kms:Decrypt"),
        (A::DeleteAlias, "kms:DeleteAlias"),
        (A::DeleteCustomKeyStore, "kms:DeleteCustomKeyStore"),
        (A::DeleteImportedKeyMaterial, "kms:DeleteImportedKeyMaterial"),
        (A::DeriveSharedSecret, "kms:DeriveSharedSecret"),
        (A::DescribeCustomKeyStores, "kms:DescribeCustomKeyStores"),
        (A::DescribeKey, "kms:DescribeKey"),
        (A::DisableKey, "kms:DisableKey"),
        (A::DisableKeyRotation, "kms:DisableKeyRotation"),
        (A::DisconnectCustomKeyStore, "kms:DisconnectCustomKeyStore"),
        (A::EnableKey, "kms:EnableKey"),
        (A::EnableKeyRotation, "kms:EnableKeyRotation"),
        (A::Encapsulate, "kms:Encapsulate"),
        (A::Encrypt, "kms:Encrypt"),
        (A::GenerateDataKey, "kms:GenerateDataKey"),
        (A::GenerateDataKeyPair, "kms:GenerateDataKeyPair"),
        (A::GenerateDataKeyPairWithoutPlaintext, "kms:GenerateDataKeyPairWithoutPlaintext"),
        (A::GenerateDataKeyWithoutPlaintext, "kms:GenerateDataKeyWithoutPlaintext"),
        (A::GenerateMac, "kms:GenerateMac"),
        (A::GenerateRandom, "kms:GenerateRandom"),
        (A::GetKeyLastUsage, "kms:GetKeyLastUsage"),
        (A::GetKeyPolicy, "kms:GetKeyPolicy"),
        (A::GetKeyRotationStatus, "kms:GetKeyRotationStatus"),
        (A::GetParametersForImport, "kms:GetParametersForImport"),
        (A::GetPublicKey, "kms:GetPublicKey"),
        (A::ImportKeyMaterial, "kms:ImportKeyMaterial"),
        (A::ListAliases, "kms:ListAliases"),
        (A::ListGrants, "kms:ListGrants"),
        (A::ListKeyPolicies, "kms:ListKeyPolicies"),
        (A::ListKeyRotations, "kms:ListKeyRotations"),
        (A::ListKeys, "kms:ListKeys"),
        (A::ListResourceTags, "kms:ListResourceTags"),
        (A::ListRetirableGrants, "kms:ListRetirableGrants"),
        (A::PutKeyPolicy, "kms:PutKeyPolicy"),
        (A::ReEncryptFrom, "kms:ReEncryptFrom"),
        (A::ReEncryptTo, "kms:ReEncryptTo"),
        (A::ReplicateKey, "kms:ReplicateKey"),
        (A::RetireGrant, "kms:RetireGrant"),
        (A::RevokeGrant, "kms:RevokeGrant"),
        (A::RotateKeyOnDemand, "kms:RotateKeyOnDemand"),
        (A::ScheduleKeyDeletion, "kms:ScheduleKeyDeletion"),
        (A::Sign, "kms:Sign"),
        (A::SynchronizeMultiRegionKey, "kms:SynchronizeMultiRegionKey"),
        (A::TagResource, "kms:TagResource"),
        (A::UntagResource, "kms:UntagResource"),
        (A::UpdateAlias, "kms:UpdateAlias"),
        (A::UpdateCustomKeyStore, "kms:UpdateCustomKeyStore"),
        (A::UpdateKeyDescription, "kms:UpdateKeyDescription"),
        (A::UpdatePrimaryRegion, "kms:UpdatePrimaryRegion"),
        (A::Verify, "kms:Verify"),
        (A::VerifyMac, "kms:VerifyMac"),
        (A::CreateServiceLinkedRole, "iam:CreateServiceLinkedRole"),
        (A::AssumeRole, "sts:AssumeRole"),
        (A::GetCallerIdentity, "sts:GetCallerIdentity"),
        (A::TagSession, "sts:TagSession"),
        (A::SetSourceIdentity, "sts:SetSourceIdentity"),
        (A::AssumeRoleWithWebIdentity, "sts:AssumeRoleWithWebIdentity"),
        (A::LookupEvents, "cloudtrail:LookupEvents"),
        (A::GetMetricData, "cloudwatch:GetMetricData"),
        (A::GetMetricStatistics, "cloudwatch:GetMetricStatistics"),
        (A::ListMetrics, "cloudwatch:ListMetrics"),
        (A::GetResources, "tag:GetResources"),
        (A::AddRoleToInstanceProfile, "iam:AddRoleToInstanceProfile"),
        (A::AttachRolePolicy, "iam:AttachRolePolicy"),
        (A::AttachUserPolicy, "iam:AttachUserPolicy"),
        (A::CreateAccessKey, "iam:CreateAccessKey"),
        (A::CreateInstanceProfile, "iam:CreateInstanceProfile"),
        (A::CreatePolicy, "iam:CreatePolicy"),
        (A::CreatePolicyVersion, "iam:CreatePolicyVersion"),
        (A::CreateRole, "iam:CreateRole"),
        (A::CreateUser, "iam:CreateUser"),
        (A::DeleteAccessKey, "iam:DeleteAccessKey"),
        (A::DeleteInstanceProfile, "iam:DeleteInstanceProfile"),
        (A::DeleteLoginProfile, "iam:DeleteLoginProfile"),
        (A::DeletePolicy, "iam:DeletePolicy"),
        (A::DeletePolicyVersion, "iam:DeletePolicyVersion"),
        (A::DeleteRole, "iam:DeleteRole"),
        (A::DeleteRolePermissionsBoundary, "iam:DeleteRolePermissionsBoundary"),
        (A::DeleteRolePolicy, "iam:DeleteRolePolicy"),
        (A::DeleteUser, "iam:DeleteUser"),
        (A::DeleteUserPermissionsBoundary, "iam:DeleteUserPermissionsBoundary"),
        (A::DeleteUserPolicy, "iam:DeleteUserPolicy"),
        (A::DetachRolePolicy, "iam:DetachRolePolicy"),
        (A::DetachUserPolicy, "iam:DetachUserPolicy"),
        (A::GetAccessKeyLastUsed, "iam:GetAccessKeyLastUsed"),
        (A::GetInstanceProfile, "iam:GetInstanceProfile"),
        (A::GetLoginProfile, "iam:GetLoginProfile"),
        (A::GetPolicy, "iam:GetPolicy"),
        (A::GetPolicyVersion, "iam:GetPolicyVersion"),
        (A::GetRole, "iam:GetRole"),
        (A::GetRolePolicy, "iam:GetRolePolicy"),
        (A::GetUser, "iam:GetUser"),
        (A::GetUserPolicy, "iam:GetUserPolicy"),
        (A::ListAccessKeys, "iam:ListAccessKeys"),
        (A::ListAccountAliases, "iam:ListAccountAliases"),
        (A::ListAttachedRolePolicies, "iam:ListAttachedRolePolicies"),
        (A::ListAttachedUserPolicies, "iam:ListAttachedUserPolicies"),
        (A::ListEntitiesForPolicy, "iam:ListEntitiesForPolicy"),
        (A::ListGroups, "iam:ListGroups"),
        (A::ListGroupsForUser, "iam:ListGroupsForUser"),
        (A::ListInstanceProfileTags, "iam:ListInstanceProfileTags"),
        (A::ListInstanceProfiles, "iam:ListInstanceProfiles"),
        (A::ListInstanceProfilesForRole, "iam:ListInstanceProfilesForRole"),
        (A::ListMfaDevices, "iam:ListMFADevices"),
        (A::ListPolicies, "iam:ListPolicies"),
        (A::ListPolicyTags, "iam:ListPolicyTags"),
        (A::ListPolicyVersions, "iam:ListPolicyVersions"),
        (A::ListRolePolicies, "iam:ListRolePolicies"),
        (A::ListRoleTags, "iam:ListRoleTags"),
        (A::ListRoles, "iam:ListRoles"),
        (A::ListSamlProviders, "iam:ListSAMLProviders"),
        (A::ListSshPublicKeys, "iam:ListSSHPublicKeys"),
        (A::ListServiceSpecificCredentials, "iam:ListServiceSpecificCredentials"),
        (A::ListSigningCertificates, "iam:ListSigningCertificates"),
        (A::ListUserPolicies, "iam:ListUserPolicies"),
        (A::ListUserTags, "iam:ListUserTags"),
        (A::ListUsers, "iam:ListUsers"),
        (A::ListVirtualMfaDevices, "iam:ListVirtualMFADevices"),
        (A::PutRolePermissionsBoundary, "iam:PutRolePermissionsBoundary"),
        (A::PutRolePolicy, "iam:PutRolePolicy"),
        (A::PutUserPermissionsBoundary, "iam:PutUserPermissionsBoundary"),
        (A::PutUserPolicy, "iam:PutUserPolicy"),
        (A::RemoveRoleFromInstanceProfile, "iam:RemoveRoleFromInstanceProfile"),
        (A::SetDefaultPolicyVersion, "iam:SetDefaultPolicyVersion"),
        (A::TagInstanceProfile, "iam:TagInstanceProfile"),
        (A::TagPolicy, "iam:TagPolicy"),
        (A::TagRole, "iam:TagRole"),
        (A::TagUser, "iam:TagUser"),
        (A::UntagInstanceProfile, "iam:UntagInstanceProfile"),
        (A::UntagPolicy, "iam:UntagPolicy"),
        (A::UntagRole, "iam:UntagRole"),
        (A::UntagUser, "iam:UntagUser"),
        (A::UpdateAccessKey, "iam:UpdateAccessKey"),
        (A::UpdateAssumeRolePolicy, "iam:UpdateAssumeRolePolicy"),
        (A::UpdateRole, "iam:UpdateRole"),
        (A::UpdateRoleDescription, "iam:UpdateRoleDescription"),
        (A::UpdateUser, "iam:UpdateUser"),
    ]
};

/// Longest misspelt name, in bytes, for which a similar action is looked up. The longest real name has half that
/// length.
const NAME_BYTES_MAX: usize = 80;

impl Action {
    /// Returns every action.
    pub fn all() -> impl Iterator<Item = Self> {
        NAMES.iter().map(|(action, _)| *action)
    }

    /// Returns the full name, as in `kms:Decrypt`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        // The table is in the order of the enum, which a test checks.
        NAMES.get(self as usize).map_or("", |(_, name)| *name)
    }

    /// Parses a full name, ignoring case.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        NAMES.iter().find(|(_, known)| known.eq_ignore_ascii_case(name)).map(|(action, _)| *action)
    }

    /// Parses the name of an AWS KMS action without its prefix, as in `Decrypt`.
    #[must_use]
    pub fn kms(name: &str) -> Option<Self> {
        NAMES.iter().find(|(_, known)| known.strip_prefix("kms:") == Some(name)).map(|(action, _)| *action)
    }

    /// Returns the action whose full name is most similar to a misspelt one, ignoring wildcards.
    pub(crate) fn nearest(misspelt: &str) -> Option<Self> {
        let wanted = misspelt.replace(['*', '?'], "").to_ascii_lowercase();
        if wanted.len() > NAME_BYTES_MAX {
            return None;
        }
        // Prefer a name that only lacks its end.
        let rank = |(action, name): &(Self, &str)| {
            let name = name.to_ascii_lowercase();
            (!name.starts_with(&wanted), strsim::osa_distance(&wanted, &name), *action)
        };
        let (_, distance, action) = NAMES.iter().map(rank).min()?;
        // Beyond a third of its letters the name is not a misspelling.
        (distance * 3 <= wanted.len()).then_some(action)
    }

    /// Returns whether the action is one of AWS KMS.
    #[must_use]
    pub fn is_of_kms(self) -> bool {
        self.as_str().starts_with("kms:")
    }

    /// Returns whether the action is that of an operation of the IAM API.
    #[must_use]
    pub const fn is_of_iam_api(self) -> bool {
        OF_IAM_API.contains(self)
    }

    /// Returns whether the action is authorised on a key, and so by its key policy ("KMS key resource operations" in
    /// the AWS KMS Developer Guide). Those on an alias and a key are authorised on each.
    #[must_use]
    pub const fn is_on_key(self) -> bool {
        ON_KEYS.contains(self)
    }

    /// Returns whether key policies and grants can allow the action to other accounts (AWS KMS Developer Guide,
    /// "Allowing users in other accounts to use a KMS key").
    #[must_use]
    pub const fn is_across_accounts(self) -> bool {
        ACROSS_ACCOUNTS.contains(self)
    }

    /// Returns whether the action is authorised on a role, and so by its trust policy.
    #[must_use]
    pub const fn is_on_role(self) -> bool {
        ON_ROLES.contains(self)
    }

    /// Returns the operation of grants that permits the action.
    #[must_use]
    pub const fn grant_operation(self) -> Option<GrantOperation> {
        use GrantOperation as G;
        Some(match self {
            Self::CreateGrant => G::CreateGrant,
            Self::Decapsulate => G::Decapsulate,
            Self::Decrypt => G::Decrypt,
            Self::DeriveSharedSecret => G::DeriveSharedSecret,
            Self::DescribeKey => G::DescribeKey,
            Self::Encapsulate => G::Encapsulate,
            Self::Encrypt => G::Encrypt,
            Self::GenerateDataKey => G::GenerateDataKey,
            Self::GenerateDataKeyPair => G::GenerateDataKeyPair,
            Self::GenerateDataKeyPairWithoutPlaintext => G::GenerateDataKeyPairWithoutPlaintext,
            Self::GenerateDataKeyWithoutPlaintext => G::GenerateDataKeyWithoutPlaintext,
            Self::GenerateMac => G::GenerateMac,
            Self::GetPublicKey => G::GetPublicKey,
            Self::ReEncryptFrom => G::ReEncryptFrom,
            Self::ReEncryptTo => G::ReEncryptTo,
            Self::RetireGrant => G::RetireGrant,
            Self::Sign => G::Sign,
            Self::Verify => G::Verify,
            Self::VerifyMac => G::VerifyMac,
            _ => return None,
        })
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The actions of the IAM API.
pub(crate) const OF_IAM_API: ActionSet = ActionSet::beginning_with(Action::AddRoleToInstanceProfile);

/// All but the actions of the account, of custom key stores, and of other services.
pub(crate) const ON_KEYS: ActionSet = OF_IAM_API
    .with(&[
        Action::AssumeRole,
        Action::AssumeRoleWithWebIdentity,
        Action::ConnectCustomKeyStore,
        Action::CreateCustomKeyStore,
        Action::CreateKey,
        Action::CreateServiceLinkedRole,
        Action::DeleteCustomKeyStore,
        Action::DescribeCustomKeyStores,
        Action::DisconnectCustomKeyStore,
        Action::GenerateRandom,
        Action::GetCallerIdentity,
        Action::GetMetricData,
        Action::GetMetricStatistics,
        Action::GetResources,
        Action::ListAliases,
        Action::ListKeys,
        Action::ListMetrics,
        Action::ListRetirableGrants,
        Action::LookupEvents,
        Action::SetSourceIdentity,
        Action::TagSession,
        Action::UpdateCustomKeyStore,
    ])
    .complement();

pub(crate) const ON_ROLES: ActionSet = ActionSet::of(&[
    Action::AssumeRole,
    Action::AssumeRoleWithWebIdentity,
    Action::SetSourceIdentity,
    Action::TagSession,
]);

/// Cryptographic operations and those on grants, and the few that read.
const ACROSS_ACCOUNTS: ActionSet = ActionSet::of(&[
    Action::CreateGrant,
    Action::Decapsulate,
    Action::Decrypt,
    Action::DeriveSharedSecret,
    Action::DescribeKey,
    Action::Encapsulate,
    Action::Encrypt,
    Action::GenerateDataKey,
    Action::GenerateDataKeyPair,
    Action::GenerateDataKeyPairWithoutPlaintext,
    Action::GenerateDataKeyWithoutPlaintext,
    Action::GenerateMac,
    Action::GetKeyRotationStatus,
    Action::GetPublicKey,
    Action::ListGrants,
    Action::ReEncryptFrom,
    Action::ReEncryptTo,
    Action::RetireGrant,
    Action::RevokeGrant,
    Action::Sign,
    Action::Verify,
    Action::VerifyMac,
]);

/// A set of actions, one bit each.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ActionSet([u64; 3]);

impl ActionSet {
    /// Returns the set of these actions.
    pub(crate) const fn of(mut actions: &[Action]) -> Self {
        let mut set = Self([0; 3]);
        while let [first, rest @ ..] = actions {
            set.insert(*first);
            actions = rest;
        }
        set
    }

    /// Returns the set of an action and all that follow it in the enum.
    const fn beginning_with(first: Action) -> Self {
        let (mut set, mut place) = (Self([0; 3]), first as usize);
        while place < NAMES.len() {
            set.insert(NAMES[place].0);
            place += 1;
        }
        set
    }

    pub(crate) const fn contains(self, action: Action) -> bool {
        self.0[action as usize / 64] & (1 << (action as usize % 64)) != 0
    }

    /// Returns whether the sets have an action in common.
    pub(crate) const fn meets(self, other: Self) -> bool {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        (a & x) | (b & y) | (c & z) != 0
    }

    pub(crate) const fn is_empty(self) -> bool {
        !self.meets(const { Self::beginning_with(NAMES[0].0) })
    }

    pub(crate) const fn insert(&mut self, action: Action) {
        self.0[action as usize / 64] |= 1 << (action as usize % 64);
    }

    pub(crate) const fn with(self, actions: &[Action]) -> Self {
        self.union(Self::of(actions))
    }

    /// Returns the actions of both sets.
    pub(crate) const fn union(self, other: Self) -> Self {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        Self([a | x, b | y, c | z])
    }

    /// Returns the actions that are in each of the sets.
    pub(crate) const fn common(self, other: Self) -> Self {
        self.complement().union(other.complement()).complement()
    }

    /// Returns every action that is not in this set.
    pub(crate) const fn complement(self) -> Self {
        let [a, b, c] = self.0;
        Self([!a, !b, !c])
    }
}

impl fmt::Debug for ActionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(Action::all().filter(|action| self.contains(*action))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_in_the_order_of_the_enum_and_fits_a_set() {
        for (place, (action, name)) in NAMES.iter().enumerate() {
            assert_eq!((*action as usize, action.as_str(), Action::parse(name)), (place, *name, Some(*action)));
        }
        assert!(NAMES.len() <= 192);
        for action in Action::all().filter(|action| *action != Action::CreateServiceLinkedRole) {
            assert_eq!(OF_IAM_API.contains(action), action.as_str().starts_with("iam:"), "{action}");
            assert!(!action.is_on_key() || action.is_of_kms(), "{action}");
        }
        assert_eq!(Action::parse("KMS:decrypt"), Some(Action::Decrypt));
        assert_eq!((Action::kms("Decrypt"), Action::kms("AssumeRole")), (Some(Action::Decrypt), None));
    }

    #[test]
    fn every_operation_of_grants_has_its_action() {
        for operation in GrantOperation::ALL {
            let action = Action::kms(operation.as_str()).unwrap();
            assert_eq!(action.grant_operation(), Some(operation));
            assert!(action.is_on_key() && action.is_across_accounts(), "{action}");
        }
        assert_eq!(
            Action::all().filter(|action| action.grant_operation().is_some()).count(),
            GrantOperation::ALL.len()
        );
    }

    #[test]
    fn sets_hold_what_was_put_in() {
        let mut set = ActionSet::of(&[Action::Sign]);
        set.insert(Action::TagSession);
        let held: Vec<Action> = Action::all().filter(|action| set.contains(*action)).collect();
        assert_eq!(held, [Action::Sign, Action::TagSession]);
        assert_eq!(Action::all().filter(|action| set.complement().contains(*action)).count(), NAMES.len() - 2);
    }
}
