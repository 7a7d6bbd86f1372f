//! The operations of the AWS KMS API. This is their only list: audit records, the key state matrix, key usage and the
//! wire protocols take names and properties from here.

use std::fmt;

/// What an operation does with the state and the keys of a Region.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// Changes something, or tries to.
    Change,
    /// Returns information that the Region has, or random bytes.
    Read,
    /// Uses the material of a key, which AWS tracks as the key's last usage.
    UseMaterial,
}

macro_rules! operations {
    ($($name:ident: $effect:ident,)*) => {
        /// An operation of the AWS KMS API.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "the variants are the API's own operation names")]
        pub enum KmsOperation {
            $($name,)*
        }

        impl KmsOperation {
            /// Every operation, in alphabetical order.
            pub const ALL: [Self; [$(Effect::$effect),*].len()] = [$(Self::$name),*];

            /// Returns the operation's name in the API.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Returns the operation with this name, if any. Case-sensitive.
            #[must_use]
            pub fn parse(name: &str) -> Option<Self> {
                match name {
                    $(stringify!($name) => Some(Self::$name),)*
                    _ => None,
                }
            }

            const fn effect(self) -> Effect {
                match self {
                    $(Self::$name => Effect::$effect,)*
                }
            }
        }
    };
}

operations! {
    CancelKeyDeletion: Change,
    ConnectCustomKeyStore: Change,
    CreateAlias: Change,
    CreateCustomKeyStore: Change,
    CreateGrant: Change,
    CreateKey: Change,
    Decapsulate: UseMaterial,
    Decrypt: UseMaterial,
    DeleteAlias: Change,
    DeleteCustomKeyStore: Change,
    DeleteImportedKeyMaterial: Change,
    DeriveSharedSecret: UseMaterial,
    DescribeCustomKeyStores: Read,
    DescribeKey: Read,
    DisableKey: Change,
    DisableKeyRotation: Change,
    DisconnectCustomKeyStore: Change,
    EnableKey: Change,
    EnableKeyRotation: Change,
    Encapsulate: UseMaterial,
    Encrypt: UseMaterial,
    GenerateDataKey: UseMaterial,
    GenerateDataKeyPair: UseMaterial,
    GenerateDataKeyPairWithoutPlaintext: UseMaterial,
    GenerateDataKeyWithoutPlaintext: UseMaterial,
    GenerateMac: UseMaterial,
    GenerateRandom: Read,
    GetKeyLastUsage: Read,
    GetKeyPolicy: Read,
    GetKeyRotationStatus: Read,
    GetParametersForImport: Read,
    GetPublicKey: Read,
    ImportKeyMaterial: Change,
    ListAliases: Read,
    ListGrants: Read,
    ListKeyPolicies: Read,
    ListKeyRotations: Read,
    ListKeys: Read,
    ListResourceTags: Read,
    ListRetirableGrants: Read,
    PutKeyPolicy: Change,
    ReEncrypt: UseMaterial,
    ReplicateKey: Change,
    RetireGrant: Change,
    RevokeGrant: Change,
    RotateKeyOnDemand: Change,
    ScheduleKeyDeletion: Change,
    Sign: UseMaterial,
    TagResource: Change,
    UntagResource: Change,
    UpdateAlias: Change,
    UpdateCustomKeyStore: Change,
    UpdateKeyDescription: Change,
    UpdatePrimaryRegion: Change,
    Verify: UseMaterial,
    VerifyMac: UseMaterial,
}

impl KmsOperation {
    /// Returns whether the operation changes nothing, as CloudTrail's `readOnly` has it. Cryptography is read-only.
    #[must_use]
    pub const fn is_read_only(self) -> bool {
        matches!(self.effect(), Effect::Read | Effect::UseMaterial)
    }

    /// Returns whether the operation uses key material. These operations are the `KeyLastUsageTrackingOperation` of the
    /// API model. GetPublicKey is none of them.
    #[must_use]
    pub const fn uses_material(self) -> bool {
        matches!(self.effect(), Effect::UseMaterial)
    }
}

impl fmt::Display for KmsOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_can_be_parsed_and_are_case_sensitive() {
        assert_eq!(KmsOperation::ALL.len(), 56);
        for operation in KmsOperation::ALL {
            assert_eq!(KmsOperation::parse(operation.name()), Some(operation));
        }
        for other in ["", "encrypt", "Encrypt ", "Signs", "ZZZ"] {
            assert_eq!(KmsOperation::parse(other), None, "{other}");
        }
    }

    /// The values of `KeyLastUsageTrackingOperation` in the API model.
    #[test]
    fn the_tracked_operations_use_material() {
        let tracked = "Decapsulate Decrypt DeriveSharedSecret Encapsulate Encrypt GenerateDataKey GenerateDataKeyPair \
                       GenerateDataKeyPairWithoutPlaintext GenerateDataKeyWithoutPlaintext GenerateMac ReEncrypt Sign \
                       Verify VerifyMac";
        let found = KmsOperation::ALL.into_iter().filter(|operation| operation.uses_material());
        assert_eq!(found.map(KmsOperation::name).collect::<Vec<_>>().join(" "), tracked);
    }

    #[test]
    fn reading_operations_are_the_queries_and_cryptography() {
        for operation in KmsOperation::ALL {
            let name = operation.name();
            let is_query = ["Get", "List", "Describe"].iter().any(|verb| name.starts_with(verb));
            let expected = is_query || operation.uses_material() || operation == KmsOperation::GenerateRandom;
            assert_eq!(operation.is_read_only(), expected, "{name}");
        }
    }
}
