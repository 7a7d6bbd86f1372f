//! Rate quotas for each account, in AWS's classes. The classes and defaults are those of "Request quotas" in the AWS KMS
//! Developer Guide.

use super::bucket::Bucket;
use crate::operations::generate_data_key_pair::DATA_KEY_PAIR_SPECS;
use arc_swap::ArcSwap;
use kms_types::{AccountId, EncryptionAlgorithm, KeySpec, KmsOperation, RegionName, SigningAlgorithm};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Requests that share a rate quota. `Display` is its name in `node.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RateClass {
    /// Cryptography with symmetric and HMAC keys, and GenerateRandom.
    Symmetric,
    /// Cryptography with RSA keys.
    Rsa,
    /// Cryptography with elliptic curve keys.
    Ecc,
    /// Cryptography with ML-DSA keys.
    MlDsa,
    /// Cryptography with ML-KEM keys.
    MlKem,
    /// Both operations that generate data key pairs, for one spec.
    KeyPair(KeySpec),
    /// Any other operation.
    Operation(KmsOperation),
}

impl RateClass {
    /// Returns the class of an operation whose request names no asymmetric algorithm and no key pair.
    #[must_use]
    pub const fn of(operation: KmsOperation) -> Self {
        use KmsOperation as O;
        match operation {
            O::DeriveSharedSecret => Self::Ecc,
            O::Encapsulate | O::Decapsulate => Self::MlKem,
            O::GenerateRandom => Self::Symmetric,
            _ if operation.uses_material() => Self::Symmetric,
            _ => Self::Operation(operation),
        }
    }

    /// Returns the class of an asymmetric encryption algorithm; `None` for the symmetric one.
    #[must_use]
    pub const fn of_encryption(algorithm: Option<EncryptionAlgorithm>) -> Option<Self> {
        match algorithm {
            Some(EncryptionAlgorithm::RsaesOaepSha1 | EncryptionAlgorithm::RsaesOaepSha256) => Some(Self::Rsa),
            Some(EncryptionAlgorithm::Sm2Pke) => Some(Self::Ecc),
            Some(EncryptionAlgorithm::SymmetricDefault) | None => None,
        }
    }

    /// Returns the class of Sign and Verify with this algorithm.
    #[must_use]
    pub const fn of_signing(algorithm: SigningAlgorithm) -> Self {
        use SigningAlgorithm as A;
        match algorithm {
            A::RsassaPssSha256
            | A::RsassaPssSha384
            | A::RsassaPssSha512
            | A::RsassaPkcs1V15Sha256
            | A::RsassaPkcs1V15Sha384
            | A::RsassaPkcs1V15Sha512 => Self::Rsa,
            A::EcdsaSha256 | A::EcdsaSha384 | A::EcdsaSha512 | A::Sm2Dsa | A::Ed25519Sha512 | A::Ed25519PhSha512 => {
                Self::Ecc
            }
            A::MlDsaShake256 => Self::MlDsa,
            A::SymmetricDefault => Self::Symmetric,
        }
    }

    /// Returns every class.
    pub fn all() -> impl Iterator<Item = Self> {
        let operations =
            KmsOperation::ALL.into_iter().map(Self::of).filter(|class| matches!(class, Self::Operation(_)));
        let shared = [Self::Symmetric, Self::Rsa, Self::Ecc, Self::MlDsa, Self::MlKem];
        shared.into_iter().chain(DATA_KEY_PAIR_SPECS.map(Self::KeyPair)).chain(operations)
    }

    /// Finds the class with this name. Case is ignored, because environment variables lose it.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::all().find(|class| class.to_string().eq_ignore_ascii_case(name))
    }

    /// Returns AWS's default in requests a second; `None` if AWS publishes none.
    fn aws_default(self, region: &RegionName) -> Option<u32> {
        match self {
            Self::Symmetric => Some(match region.as_str() {
                "us-east-1" | "us-west-2" | "eu-west-1" => 100_000,
                "us-east-2" | "ap-southeast-1" | "ap-southeast-2" | "ap-northeast-1" | "eu-central-1" | "eu-west-2" => {
                    20_000
                }
                _ => 10_000,
            }),
            Self::Rsa | Self::Ecc | Self::MlDsa => Some(1_000),
            Self::MlKem => None,
            Self::KeyPair(spec) => aws_default_of_pairs(spec),
            Self::Operation(operation) => Some(aws_default_of_operation(operation)),
        }
    }
}

const fn aws_default_of_pairs(spec: KeySpec) -> Option<u32> {
    use KeySpec as S;
    match spec {
        S::Rsa2048 => Some(20),
        S::Rsa3072 => Some(4),
        S::Rsa4096 => Some(1),
        S::EccNistP256 | S::EccNistP384 | S::EccNistP521 | S::EccSecgP256k1 | S::EccNistEdwards25519 => Some(100),
        S::Sm2 => Some(25),
        _ => None,
    }
}

const fn aws_default_of_operation(operation: KmsOperation) -> u32 {
    use KmsOperation as O;
    match operation {
        O::DescribeKey | O::GetPublicKey | O::ListResourceTags => 2_000,
        O::GetKeyPolicy | O::GetKeyRotationStatus => 1_000,
        O::ListAliases | O::ListKeys => 500,
        O::ListGrants | O::ListKeyPolicies | O::ListKeyRotations | O::ListRetirableGrants => 100,
        O::CreateGrant | O::RetireGrant | O::RevokeGrant => 50,
        O::DeleteAlias
        | O::DeleteImportedKeyMaterial
        | O::EnableKeyRotation
        | O::ImportKeyMaterial
        | O::PutKeyPolicy
        | O::ScheduleKeyDeletion => 15,
        O::TagResource => 10,
        O::GetParametersForImport => 1,
        _ => 5,
    }
}

impl fmt::Display for RateClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Symmetric => f.write_str("symmetric"),
            Self::Rsa => f.write_str("rsa"),
            Self::Ecc => f.write_str("ecc"),
            Self::MlDsa => f.write_str("ml_dsa"),
            Self::MlKem => f.write_str("ml_kem"),
            Self::KeyPair(spec) => write!(f, "GenerateDataKeyPair_{spec}"),
            Self::Operation(operation) => f.write_str(operation.name()),
        }
    }
}

/// Requests a second that each account can make in one Region. A class that is missing has no quota.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestRates(pub BTreeMap<RateClass, u32>);

impl RequestRates {
    /// Returns AWS's default quotas in the Region of this name.
    #[must_use]
    pub fn of_aws(region: &RegionName) -> Self {
        Self(RateClass::all().filter_map(|class| Some((class, class.aws_default(region)?))).collect())
    }
}

/// The quotas in force, and how much of them each account has used.
#[derive(Debug)]
pub(super) struct RateLimiter {
    /// Lets a Region without quotas skip the rest.
    has_quotas: AtomicBool,
    rates: ArcSwap<RequestRates>,
    /// Only authenticated callers add entries, so the accounts of the cluster bound the table.
    buckets: papaya::HashMap<(AccountId, RateClass), Bucket>,
}

impl RateLimiter {
    pub(super) fn new() -> Self {
        Self { has_quotas: AtomicBool::new(false), rates: ArcSwap::default(), buckets: papaya::HashMap::new() }
    }

    pub(super) fn set(&self, rates: RequestRates) {
        let has_quotas = !rates.0.is_empty();
        self.rates.store(Arc::new(rates));
        self.has_quotas.store(has_quotas, Ordering::Release);
    }

    /// Counts a request, and returns whether it is within the quota. An account can use one second's quota at once.
    pub(super) fn take(&self, account: AccountId, class: RateClass, now: impl FnOnce() -> Duration) -> bool {
        if !self.has_quotas.load(Ordering::Acquire) {
            return true;
        }
        let Some(rate) = self.rates.load().0.get(&class).copied() else { return true };
        let Some(interval) = Duration::from_secs(1).checked_div(rate) else { return false };

        let buckets = self.buckets.pin();
        buckets.get_or_insert_with((account, class), Bucket::default).take(now(), interval, rate.into())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_caller;
    use super::*;

    const CREATE_KEY: RateClass = RateClass::Operation(KmsOperation::CreateKey);

    fn of_aws(region: &str) -> RequestRates {
        RequestRates::of_aws(&RegionName::parse(region).unwrap())
    }

    #[test]
    fn each_account_has_each_quota_for_itself_until_the_quotas_change() {
        let limiter = RateLimiter::new();
        let served = |account, class, seconds| {
            let account = test_caller(account, "any").account;
            (0..2_000).filter(|_| limiter.take(account, class, || Duration::from_secs(seconds))).count()
        };
        assert_eq!(served(1, CREATE_KEY, 0), 2_000);

        limiter.set(of_aws("eu-west-1"));
        assert_eq!([served(1, CREATE_KEY, 0), served(1, CREATE_KEY, 0), served(1, CREATE_KEY, 1)], [5, 0, 5]);
        assert_eq!([served(2, CREATE_KEY, 1), served(1, RateClass::Rsa, 1)], [5, 1_000]);
        assert_eq!(served(1, RateClass::MlKem, 1), 2_000);

        limiter.set(RequestRates::default());
        assert_eq!(served(1, CREATE_KEY, 1), 2_000);
    }

    #[test]
    fn the_symmetric_default_depends_on_the_region() {
        let rates = ["us-east-1", "eu-central-1", "on-premises-1"].map(|name| of_aws(name).0[&RateClass::Symmetric]);
        assert_eq!(rates, [100_000, 20_000, 10_000]);
    }

    #[test]
    fn every_class_is_found_by_its_name_and_a_shared_operation_is_no_class() {
        assert!(RateClass::all().all(|class| RateClass::parse(&class.to_string()) == Some(class)));
        assert_eq!(RateClass::parse("generatedatakeypair_rsa_2048"), Some(RateClass::KeyPair(KeySpec::Rsa2048)));
        assert_eq!(["Encrypt", "Sign", "GenerateRandom", "GenerateDataKeyPair"].map(RateClass::parse), [None; 4]);
    }
}
