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
}

/// Every action with its full name, in the order of the enum.
const NAMES: [(Action, &str); 68] = {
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

/// All but the actions of the account, of custom key stores, and of other services.
pub(crate) const ON_KEYS: ActionSet = ActionSet::of(&[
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
pub(crate) struct ActionSet(u128);

impl ActionSet {
    /// Returns the set of these actions.
    pub(crate) const fn of(mut actions: &[Action]) -> Self {
        let mut bits = 0;
        while let [first, rest @ ..] = actions {
            bits |= 1 << *first as u128;
            actions = rest;
        }
        Self(bits)
    }

    pub(crate) const fn contains(self, action: Action) -> bool {
        self.0 & (1 << action as u128) != 0
    }

    /// Returns whether the sets have an action in common.
    pub(crate) const fn meets(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    pub(crate) fn is_empty(self) -> bool {
        !Action::all().any(|action| self.contains(action))
    }

    pub(crate) fn insert(&mut self, action: Action) {
        self.0 |= 1 << action as u128;
    }

    pub(crate) const fn with(self, actions: &[Action]) -> Self {
        self.union(Self::of(actions))
    }

    /// Returns the actions of both sets.
    pub(crate) const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Returns every action that is not in this set.
    pub(crate) const fn complement(self) -> Self {
        Self(!self.0)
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
        assert!(NAMES.len() <= 128);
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
