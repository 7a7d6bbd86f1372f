//! Submits changes for operations, and converts refusals of the two state machines into AWS's errors. Each conversion
//! is a `match` without a wildcard, so that a new refusal needs a decision.
#![deny(clippy::wildcard_enum_match_arm)]

use crate::residency::residency_denied;
use crate::{AuditDetails, KeyEntry, KmsError, Service};
use kms_core::control::{ControlBody, Refusal};
use kms_core::regional::{RegionalBody, RegionalRefusal};
use kms_types::{AliasArn, KeyArn, RegionName};

impl Service {
    /// Changes independent properties of a key.
    pub(crate) async fn change_key(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        body: RegionalBody,
    ) -> Result<(), KmsError> {
        self.submit_change(details, body).await?.map_err(|refusal| regional_refused(&entry.arn(), &refusal))
    }

    /// Creates, moves or deletes an alias of a key.
    pub(crate) async fn change_alias(
        &self,
        details: &AuditDetails,
        alias: &AliasArn,
        key: &KeyArn,
        body: RegionalBody,
    ) -> Result<(), KmsError> {
        let limit = self.config().quotas.aliases_per_key;
        self.submit_change(details, body).await?.map_err(|refusal| alias_refused(alias, key, limit, &refusal))
    }

    /// Changes shared properties of a multi-Region key that is primary here.
    pub(crate) async fn change_key_set(
        &self,
        details: &AuditDetails,
        entry: &KeyEntry,
        body: ControlBody,
    ) -> Result<(), KmsError> {
        self.propose(details, body).await?.map_err(|refusal| control_refused(entry, self.region(), &refusal))
    }
}

/// Returns AWS's error for a refused change of a key.
pub(crate) fn regional_refused(key: &KeyArn, refusal: &RegionalRefusal) -> KmsError {
    match refusal {
        RegionalRefusal::KeyNotFound => KmsError::KeyNotFound(key.clone()),
        RegionalRefusal::State(fault) => KmsError::InvalidState { key: key.clone(), fault: *fault },
        RegionalRefusal::TooManyTags => KmsError::Tag("Too many tags"),
        RegionalRefusal::RotationLimit => rotation_limit(key),
        // The schedule has changed since it was read. The next pass reads it again.
        RegionalRefusal::NotDue => KmsError::DependencyTimeout,
        // The operations on grants and imported material convert these refusals themselves.
        RegionalRefusal::MaterialNotFound
        | RegionalRefusal::IncorrectMaterial
        | RegionalRefusal::PendingRotation { .. }
        | RegionalRefusal::NothingPending
        | RegionalRefusal::NotExpired
        | RegionalRefusal::TooManyGrants
        | RegionalRefusal::GrantNotFound
        | RegionalRefusal::GrantEnded
        | RegionalRefusal::GrantIdTaken => KmsError::Internal,
        // `alias_refused` converts the refusals of aliases. No operation submits the commands of the others.
        RegionalRefusal::AliasNotFound
        | RegionalRefusal::AliasExists
        | RegionalRefusal::TooManyAliases
        | RegionalRefusal::KindMismatch
        | RegionalRefusal::KeyExists
        | RegionalRefusal::MaterialExists
        | RegionalRefusal::WrongKind => KmsError::Internal,
    }
}

/// Returns AWS's error for a refused change of an alias. [`regional_refused`] converts refusals that concern its key.
fn alias_refused(alias: &AliasArn, key: &KeyArn, limit: usize, refusal: &RegionalRefusal) -> KmsError {
    match refusal {
        RegionalRefusal::AliasNotFound => KmsError::AliasNotFound(alias.clone()),
        RegionalRefusal::AliasExists => {
            KmsError::AlreadyExists(format!("An alias with the name {alias} already exists"))
        }
        RegionalRefusal::TooManyAliases => KmsError::LimitExceeded(format!(
            "Aliases per key quota for this account in this region is {limit}, current usage is {limit}."
        )),
        // AWS's text is not verified.
        RegionalRefusal::KindMismatch => KmsError::service(format!(
            "Alias {} cannot be changed to a key with another key type or key usage.",
            alias.name
        )),
        RegionalRefusal::KeyNotFound
        | RegionalRefusal::State(_)
        | RegionalRefusal::TooManyTags
        | RegionalRefusal::RotationLimit
        | RegionalRefusal::NotDue
        | RegionalRefusal::KeyExists
        | RegionalRefusal::MaterialExists
        | RegionalRefusal::MaterialNotFound
        | RegionalRefusal::IncorrectMaterial
        | RegionalRefusal::PendingRotation { .. }
        | RegionalRefusal::NothingPending
        | RegionalRefusal::NotExpired
        | RegionalRefusal::TooManyGrants
        | RegionalRefusal::GrantNotFound
        | RegionalRefusal::GrantEnded
        | RegionalRefusal::GrantIdTaken
        | RegionalRefusal::WrongKind => regional_refused(key, refusal),
    }
}

/// Returns AWS's error for a refused change of shared properties. `target` is the Region in the command, or this Region
/// if it has none.
pub(crate) fn control_refused(entry: &KeyEntry, target: &RegionName, refusal: &Refusal) -> KmsError {
    match refusal {
        Refusal::KeyNotFound => KmsError::KeyNotFound(entry.arn()),
        Refusal::NotPrimary { .. } => not_primary(entry),
        // The primary Region has changed twice since the key was read. The caller can retry.
        Refusal::WrongEpoch { .. } => KmsError::DependencyTimeout,
        Refusal::ReplicaExists => KmsError::AlreadyExists(
            "You can create only one replica of each primary key in each AWS Region.".to_owned(),
        ),
        Refusal::NoReplica | Refusal::AlreadyPrimary => no_replica_there(entry),
        Refusal::RegionUnknown => unknown_region(target),
        Refusal::ResidencyForbidden { rule } => residency_denied(&entry.arn(), target, rule),
        Refusal::RotationInProgress => {
            KmsError::Conflict("The request was rejected because a rotation of this key is in progress.")
        }
        Refusal::RotationLimit => rotation_limit(&entry.arn()),
        Refusal::NotRotatable => KmsError::UnsupportedOperation(None),
        // The holding Regions or the material versions have changed during every attempt.
        Refusal::BoxesMismatch => KmsError::DependencyTimeout,
        // The operations on imported material convert these refusals themselves.
        Refusal::PendingRotation { .. }
        | Refusal::MaterialExists
        | Refusal::MaterialNotFound
        | Refusal::IncorrectMaterial
        | Refusal::ImportMissing
        | Refusal::PrincipalExists
        | Refusal::PrincipalNotFound
        | Refusal::AccessKeyExists
        | Refusal::AccessKeyNotFound
        | Refusal::PolicyNotFound
        | Refusal::PolicyInUse
        | Refusal::DirectoryChanged
        | Refusal::LastAdministrator
        | Refusal::IdentityLimit => KmsError::Internal,
        // The schedule has changed since it was read. The next pass reads it again.
        Refusal::NotDue => KmsError::DependencyTimeout,
        // Refusals of commands that no operation of the API proposes.
        Refusal::ResidencyVersion { .. }
        | Refusal::KeyExists
        | Refusal::ReplicasRemain
        | Refusal::NotStaged
        | Refusal::RoleMismatch
        | Refusal::SealingKeyMismatch
        | Refusal::MemberExists
        | Refusal::MemberNotFound
        | Refusal::MembersChanged
        | Refusal::KeysRemain
        | Refusal::LastMember
        | Refusal::TooManyMembers
        | Refusal::KeyWasDestroyed
        | Refusal::Witness
        | Refusal::NotConfirmed
        | Refusal::Malformed => KmsError::Internal,
    }
}

/// Returns the `UnsupportedOperationException` of an operation that only a primary supports.
pub(crate) fn not_primary(entry: &KeyEntry) -> KmsError {
    KmsError::UnsupportedOperation(Some(format!("{} is not a multi-region primary key.", entry.arn())))
}

/// Returns the error for a Region that is not in the cluster or holds no keys. AWS's code and text are not verified.
pub(crate) fn unknown_region(region: &RegionName) -> KmsError {
    KmsError::service(format!("Region {region} is not available for multi-Region keys."))
}

/// Returns the error of UpdatePrimaryRegion for a Region without a replica, such as the primary's own.
pub(crate) fn no_replica_there(entry: &KeyEntry) -> KmsError {
    KmsError::service(format!("{} does not have a replica key in the specified Region.", entry.record.key_id))
}

fn rotation_limit(key: &KeyArn) -> KmsError {
    KmsError::LimitExceeded(format!(
        "The on-demand rotations limit has been reached for the given keyId. No more on-demand rotations can be \
         performed for this key: {key}"
    ))
}
