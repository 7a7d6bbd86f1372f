//! The condition keys of AWS KMS and the global ones, with the actions that have them (AWS KMS Developer Guide,
//! "AWS KMS condition keys"; IAM User Guide, "AWS global condition context keys").

use crate::action::{Action, ActionSet, OF_IAM_API, ON_KEYS, ON_ROLES};

/// A condition key with a fixed name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum NamedKey {
    BypassPolicyLockoutSafetyCheck,
    CallerAccount,
    CustomerMasterKeySpec,
    CustomerMasterKeyUsage,
    DataKeyPairSpec,
    EncapsulationAlgorithm,
    EncryptionAlgorithm,
    EncryptionContextKeys,
    ExpirationModel,
    GrantConstraintSourceArn,
    GrantConstraintType,
    GrantIsForAwsResource,
    GrantOperations,
    GranteePrincipal,
    GranteeServicePrincipal,
    KeyAgreementAlgorithm,
    KeyOrigin,
    KeySpec,
    KeyUsage,
    MacAlgorithm,
    MessageType,
    MultiRegion,
    MultiRegionKeyType,
    PolicyName,
    PrimaryRegion,
    ReEncryptOnSameKey,
    ReplicaRegion,
    RequestAlias,
    ResourceAliases,
    RetiringPrincipal,
    RetiringServicePrincipal,
    RotationPeriodInDays,
    ScheduleKeyDeletionPendingWindowInDays,
    SigningAlgorithm,
    TrailingDaysWithoutKeyUsage,
    ValidTo,
    ViaService,
    WrappingAlgorithm,
    WrappingKeySpec,
    CurrentTime,
    EpochTime,
    FederatedProvider,
    IsMcpServiceAction,
    MultiFactorAuthAge,
    MultiFactorAuthPresent,
    PrincipalAccount,
    PrincipalArn,
    PrincipalIsAwsService,
    PrincipalType,
    Referer,
    RequestedRegion,
    ResourceAccount,
    SecureTransport,
    SourceAccount,
    SourceArn,
    SourceIdentity,
    SourceIp,
    TagKeys,
    TokenIssueTime,
    UserAgent,
    UserId,
    UserName,
    ViaAwsMcpService,
    ViaAwsService,
}

/// Every named key in the order of the enum, its name in lower case, and the actions whose requests can have it.
const TABLE: [(NamedKey, &str, ActionSet); 64] = {
    use NamedKey as K;
    [
        (K::BypassPolicyLockoutSafetyCheck, "kms:bypasspolicylockoutsafetycheck", WITH_BYPASS),
        (K::CallerAccount, "kms:calleraccount", WITH_CALLER_ACCOUNT),
        (K::CustomerMasterKeySpec, "kms:customermasterkeyspec", WITH_KEY_KIND),
        (K::CustomerMasterKeyUsage, "kms:customermasterkeyusage", WITH_KEY_KIND),
        (K::DataKeyPairSpec, "kms:datakeypairspec", WITH_KEY_PAIR),
        (K::EncapsulationAlgorithm, "kms:encapsulationalgorithm", WITH_ENCAPSULATION),
        (K::EncryptionAlgorithm, "kms:encryptionalgorithm", WITH_ENCRYPTION),
        (K::EncryptionContextKeys, "kms:encryptioncontextkeys", WITH_ENCRYPTION_CONTEXT),
        (K::ExpirationModel, "kms:expirationmodel", ActionSet::of(&[Action::ImportKeyMaterial])),
        (K::GrantConstraintSourceArn, "kms:grantconstraintsourcearn", WITH_NEW_GRANT),
        (K::GrantConstraintType, "kms:grantconstrainttype", WITH_NEW_GRANT.with(&[Action::RetireGrant])),
        (K::GrantIsForAwsResource, "kms:grantisforawsresource", WITH_GRANTS),
        (K::GrantOperations, "kms:grantoperations", WITH_NEW_GRANT),
        (K::GranteePrincipal, "kms:granteeprincipal", WITH_NEW_GRANT),
        (K::GranteeServicePrincipal, "kms:granteeserviceprincipal", WITH_NEW_GRANT),
        (K::KeyAgreementAlgorithm, "kms:keyagreementalgorithm", ActionSet::of(&[Action::DeriveSharedSecret])),
        (K::KeyOrigin, "kms:keyorigin", WITH_KEY_KIND),
        (K::KeySpec, "kms:keyspec", WITH_KEY_KIND),
        (K::KeyUsage, "kms:keyusage", WITH_KEY_KIND),
        (K::MacAlgorithm, "kms:macalgorithm", ActionSet::of(&[Action::GenerateMac, Action::VerifyMac])),
        (K::MessageType, "kms:messagetype", WITH_SIGNATURE),
        (K::MultiRegion, "kms:multiregion", WITH_KEY_KIND),
        (K::MultiRegionKeyType, "kms:multiregionkeytype", WITH_KEY_KIND),
        (K::PolicyName, "kms:policyname", ActionSet::of(&[Action::GetKeyPolicy, Action::PutKeyPolicy])),
        (K::PrimaryRegion, "kms:primaryregion", ActionSet::of(&[Action::UpdatePrimaryRegion])),
        (K::ReEncryptOnSameKey, "kms:reencryptonsamekey", WITH_TWO_KEYS),
        (K::ReplicaRegion, "kms:replicaregion", ActionSet::of(&[Action::ReplicateKey])),
        (K::RequestAlias, "kms:requestalias", WITH_ALIAS),
        (K::ResourceAliases, "kms:resourcealiases", ON_KEYS),
        (K::RetiringPrincipal, "kms:retiringprincipal", WITH_NEW_GRANT),
        (K::RetiringServicePrincipal, "kms:retiringserviceprincipal", WITH_NEW_GRANT),
        (K::RotationPeriodInDays, "kms:rotationperiodindays", ActionSet::of(&[Action::EnableKeyRotation])),
        (
            K::ScheduleKeyDeletionPendingWindowInDays,
            "kms:schedulekeydeletionpendingwindowindays",
            ActionSet::of(&[Action::ScheduleKeyDeletion]),
        ),
        (K::SigningAlgorithm, "kms:signingalgorithm", WITH_SIGNATURE),
        (K::TrailingDaysWithoutKeyUsage, "kms:trailingdayswithoutkeyusage", WITH_DAYS_OF_DISUSE),
        (K::ValidTo, "kms:validto", ActionSet::of(&[Action::ImportKeyMaterial])),
        (K::ViaService, "kms:viaservice", WITH_KEY_KIND),
        (K::WrappingAlgorithm, "kms:wrappingalgorithm", WITH_WRAPPING),
        (K::WrappingKeySpec, "kms:wrappingkeyspec", WITH_WRAPPING),
        (K::CurrentTime, "aws:currenttime", EVERY_ACTION),
        (K::EpochTime, "aws:epochtime", EVERY_ACTION),
        (K::FederatedProvider, "aws:federatedprovider", EVERY_ACTION),
        (K::IsMcpServiceAction, "aws:ismcpserviceaction", EVERY_ACTION),
        (K::MultiFactorAuthAge, "aws:multifactorauthage", EVERY_ACTION),
        (K::MultiFactorAuthPresent, "aws:multifactorauthpresent", EVERY_ACTION),
        (K::PrincipalAccount, "aws:principalaccount", EVERY_ACTION),
        (K::PrincipalArn, "aws:principalarn", EVERY_ACTION),
        (K::PrincipalIsAwsService, "aws:principalisawsservice", EVERY_ACTION),
        (K::PrincipalType, "aws:principaltype", EVERY_ACTION),
        (K::Referer, "aws:referer", EVERY_ACTION),
        (K::RequestedRegion, "aws:requestedregion", EVERY_ACTION),
        (K::ResourceAccount, "aws:resourceaccount", EVERY_ACTION),
        (K::SecureTransport, "aws:securetransport", EVERY_ACTION),
        (K::SourceAccount, "aws:sourceaccount", EVERY_ACTION),
        (K::SourceArn, "aws:sourcearn", EVERY_ACTION),
        (K::SourceIdentity, "aws:sourceidentity", EVERY_ACTION),
        (K::SourceIp, "aws:sourceip", EVERY_ACTION),
        (K::TagKeys, "aws:tagkeys", WITH_TAG_KEYS),
        (K::TokenIssueTime, "aws:tokenissuetime", EVERY_ACTION),
        (K::UserAgent, "aws:useragent", EVERY_ACTION),
        (K::UserId, "aws:userid", EVERY_ACTION),
        (K::UserName, "aws:username", EVERY_ACTION),
        (K::ViaAwsMcpService, "aws:viaawsmcpservice", EVERY_ACTION),
        (K::ViaAwsService, "aws:viaawsservice", EVERY_ACTION),
    ]
};

/// Global keys that no request to this service has: there are no organisations, no VPC endpoints, and no AWS services
/// that act for a principal. Their names without `aws:`, in lower case.
pub(super) const AWS_ELSEWHERE: [&str; 26] = [
    "assumedroot",
    "calledvia",
    "calledviaawsmcp",
    "calledviafirst",
    "calledvialast",
    "chatbotsourcearn",
    "ec2instancesourceprivateipv4",
    "ec2instancesourcevpc",
    "principalorgid",
    "principalorgmasteraccountid",
    "principalorgpaths",
    "principalservicename",
    "principalservicenameslist",
    "resourceorgid",
    "resourceorgpaths",
    "signinsessionarn",
    "sourceorgid",
    "sourceorgpaths",
    "sourceowner",
    "sourcevpc",
    "sourcevpcarn",
    "sourcevpce",
    "vpceaccount",
    "vpceorgid",
    "vpceorgpaths",
    "vpcsourceip",
];

/// Returns whether AWS STS has no condition key of this name (Service Authorization Reference, "AWS Security Token
/// Service"). The name is in lower case and without `sts:`.
pub(super) fn is_unknown_to_sts(name: &str) -> bool {
    const OF_OTHER_OPERATIONS: [&str; 6] = [
        "awsservicename",
        "durationseconds",
        "identitytokenaudience",
        "requestcontextproviders",
        "signingalgorithm",
        "taskpolicyarn",
    ];
    actions_with_key_of_sts(name).is_none()
        && !OF_OTHER_OPERATIONS.contains(&name)
        && !name.starts_with("requestcontext/")
}

/// Returns the actions whose requests can have a key of `sts:`, or `None` if no request to this service has it.
pub(super) fn actions_with_key_of_sts(name: &str) -> Option<ActionSet> {
    match name {
        "externalid" => Some(ActionSet::of(&[Action::AssumeRole, Action::SetSourceIdentity, Action::TagSession])),
        "roleauthorizedbyidp" => Some(WITH_TOKEN),
        "rolesessionname" | "sourceidentity" | "transitivetagkeys" => Some(ON_ROLES),
        _ => None,
    }
}

/// The actions of a caller with the token of an identity provider.
pub(super) const WITH_TOKEN: ActionSet =
    ActionSet::of(&[Action::AssumeRoleWithWebIdentity, Action::SetSourceIdentity, Action::TagSession]);
pub(super) const EVERY_ACTION: ActionSet = ActionSet::of(&[]).complement();
/// Actions on a key, on custom key stores, and CreateKey.
const WITH_CALLER_ACCOUNT: ActionSet = ON_KEYS.with(&[
    Action::ConnectCustomKeyStore,
    Action::CreateCustomKeyStore,
    Action::CreateKey,
    Action::DeleteCustomKeyStore,
    Action::DescribeCustomKeyStores,
    Action::DisconnectCustomKeyStore,
    Action::UpdateCustomKeyStore,
]);
/// Actions on a key, and CreateKey for the key that it creates.
const WITH_KEY_KIND: ActionSet = ON_KEYS.with(&[Action::CreateKey]);
/// CreateKey has the tags that it gives to the new key.
pub(super) const WITH_RESOURCE_TAGS: ActionSet = ON_KEYS.union(ON_ROLES).union(OF_IAM_API).with(&[Action::CreateKey]);
const WITH_DAYS_OF_DISUSE: ActionSet = ActionSet::of(&[Action::DisableKey, Action::ScheduleKeyDeletion]);
const WITH_BYPASS: ActionSet = ActionSet::of(&[Action::CreateKey, Action::PutKeyPolicy]);
const WITH_KEY_PAIR: ActionSet =
    ActionSet::of(&[Action::GenerateDataKeyPair, Action::GenerateDataKeyPairWithoutPlaintext]);
const WITH_ENCAPSULATION: ActionSet = ActionSet::of(&[Action::Decapsulate, Action::Encapsulate]);
const WITH_ENCRYPTION: ActionSet = ActionSet::of(&[
    Action::Decrypt,
    Action::Encrypt,
    Action::GenerateDataKey,
    Action::GenerateDataKeyPair,
    Action::GenerateDataKeyPairWithoutPlaintext,
    Action::GenerateDataKeyWithoutPlaintext,
    Action::ReEncryptFrom,
    Action::ReEncryptTo,
]);
/// RetireGrant is in AWS's service authorisation data but not in the AWS KMS Developer Guide.
pub(super) const WITH_ENCRYPTION_CONTEXT: ActionSet = ActionSet::of(&[
    Action::CreateGrant,
    Action::Decrypt,
    Action::Encrypt,
    Action::GenerateDataKey,
    Action::GenerateDataKeyPair,
    Action::GenerateDataKeyPairWithoutPlaintext,
    Action::GenerateDataKeyWithoutPlaintext,
    Action::ReEncryptFrom,
    Action::ReEncryptTo,
    Action::RetireGrant,
]);
const WITH_NEW_GRANT: ActionSet = ActionSet::of(&[Action::CreateGrant]);
const WITH_GRANTS: ActionSet = ActionSet::of(&[Action::CreateGrant, Action::ListGrants, Action::RevokeGrant]);
const WITH_SIGNATURE: ActionSet = ActionSet::of(&[Action::Sign, Action::Verify]);
const WITH_TWO_KEYS: ActionSet = ActionSet::of(&[Action::ReEncryptFrom, Action::ReEncryptTo]);
const WITH_WRAPPING: ActionSet = ActionSet::of(&[Action::GetParametersForImport]);
/// Cryptographic operations on a key, DescribeKey and GetPublicKey. Not the operations on aliases.
const WITH_ALIAS: ActionSet = ActionSet::of(&[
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
    Action::GetPublicKey,
    Action::ReEncryptFrom,
    Action::ReEncryptTo,
    Action::Sign,
    Action::Verify,
    Action::VerifyMac,
]);
/// Operations that can answer an attested recipient.
pub(super) const WITH_RECIPIENT: ActionSet = ActionSet::of(&[
    Action::Decrypt,
    Action::DeriveSharedSecret,
    Action::GenerateDataKey,
    Action::GenerateDataKeyPair,
    Action::GenerateRandom,
]);
pub(super) const WITH_TAGS: ActionSet = ActionSet::of(&[
    Action::AssumeRole,
    Action::AssumeRoleWithWebIdentity,
    Action::CreateInstanceProfile,
    Action::CreateKey,
    Action::CreatePolicy,
    Action::CreateRole,
    Action::CreateUser,
    Action::TagInstanceProfile,
    Action::TagPolicy,
    Action::TagResource,
    Action::TagRole,
    Action::TagSession,
    Action::TagUser,
]);
const WITH_TAG_KEYS: ActionSet = WITH_TAGS.with(&[
    Action::UntagInstanceProfile,
    Action::UntagPolicy,
    Action::UntagResource,
    Action::UntagRole,
    Action::UntagUser,
]);

impl NamedKey {
    /// Looks up a key by its name in lower case.
    pub(super) fn find(lower: &str) -> Option<Self> {
        TABLE.iter().find(|(_, name, _)| *name == lower).map(|(key, _, _)| *key)
    }

    #[cfg(test)]
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|(key, _, _)| *key)
    }

    /// Returns the whole name, in lower case.
    pub(crate) fn name(self) -> &'static str {
        TABLE.get(self as usize).map_or("", |(_, name, _)| *name)
    }

    /// Returns the actions whose requests can have the key.
    pub(crate) fn actions(self) -> ActionSet {
        // The table is in the order of the enum, which a test checks.
        TABLE.get(self as usize).map_or(ActionSet::of(&[]), |(_, _, actions)| *actions)
    }

    /// Returns whether a request can have several values.
    pub(crate) const fn is_multi_valued(self) -> bool {
        matches!(self, Self::EncryptionContextKeys | Self::GrantOperations | Self::ResourceAliases | Self::TagKeys)
    }
}

#[cfg(test)]
mod tests;
