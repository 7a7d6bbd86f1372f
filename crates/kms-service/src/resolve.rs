//! Resolves the key identifier of a request to a key of this Region, with AWS's errors.

use crate::authorise::{Access, Resource};
use crate::{KeyEntry, KmsError, Service};
use kms_types::{AccountId, AliasName, KeyId, KeyRef, KeyRefError, Partition, RegionName};
use std::sync::Arc;

/// The error for a text that is no ARN of a key or alias.
const MALFORMED: KmsError = KmsError::InvalidArn("Invalid identifier");

/// The forms of identifiers that an operation accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Accept {
    /// Only key ID and key ARN.
    KeyOnly,
    /// Also alias name and alias ARN.
    Alias,
}

impl Service {
    /// Finds the key that a request names and authorises the action on it.
    ///
    /// An unknown multi-Region key may have been replicated to this Region meanwhile; see `known_keys.rs`. For a
    /// missing key of the caller's own account the error is `NotFound` only if the caller would be allowed. For keys of
    /// other accounts the error does not show whether they exist.
    pub(crate) async fn resolve(
        &self,
        access: &Access<'_>,
        key_id: &str,
        accept: Accept,
    ) -> Result<Arc<KeyEntry>, KmsError> {
        let access = access.naming(key_id);
        let (account, id) = self.referenced(&access, key_id, accept)?;
        self.authorised_key(&access, account, id).await
    }

    /// Reads a key identifier. An ARN of another partition names nothing here.
    pub(crate) fn key_ref(&self, value: &str) -> Result<KeyRef, KeyRefError> {
        let is_foreign = Partition::of_arn(value).is_some_and(|partition| partition != self.partition());
        if is_foreign { Err(KeyRefError::Arn) } else { KeyRef::parse(value) }
    }

    /// Returns the account and ID of the key that a request names. Checks neither that the key exists nor that the
    /// caller is authorised.
    pub(crate) fn referenced(
        &self,
        access: &Access<'_>,
        key_id: &str,
        accept: Accept,
    ) -> Result<(AccountId, KeyId), KmsError> {
        let caller = access.caller();
        let reference = self.key_ref(key_id).map_err(|fault| match fault {
            KeyRefError::KeyId if KeyId::has_form(key_id) => self.no_such_key(access, caller.account(), key_id),
            KeyRefError::KeyId => KmsError::invalid_key_id(key_id),
            KeyRefError::Arn => self.misnamed_by_arn(access, key_id),
            // No alias can have this name. AWS's text is not verified.
            KeyRefError::Alias => MALFORMED,
        })?;
        match reference {
            KeyRef::Id(id) => Ok((caller.account(), id)),
            KeyRef::Arn(arn) => {
                self.check_region(&arn.region)?;
                Ok((arn.account, arn.key_id))
            }
            KeyRef::Alias(_) | KeyRef::AliasArn(_) if accept == Accept::KeyOnly => {
                Err(KmsError::InvalidArn("Key Aliases are not supported for this operation."))
            }
            KeyRef::Alias(name) => self.resolve_alias(access, caller.account(), name),
            KeyRef::AliasArn(arn) => {
                self.check_region(&arn.region)?;
                self.resolve_alias(access, arn.account, arn.name)
            }
        }
    }

    /// Returns the key with this ID in this account, if the caller is authorised for the action.
    pub(crate) async fn authorised_key(
        &self,
        access: &Access<'_>,
        account: AccountId,
        key_id: KeyId,
    ) -> Result<Arc<KeyEntry>, KmsError> {
        let found = self.known_key(&key_id).await?.filter(|entry| entry.record.account == account);
        match found {
            Some(entry) => {
                access.authorise(Resource::Key(&entry))?;
                Ok(entry)
            }
            None => {
                let arn = self.key_arn(account, key_id);
                access.authorise(Resource::Absent(&arn))?;
                Err(KmsError::KeyNotFound(arn))
            }
        }
    }

    fn resolve_alias(
        &self,
        access: &Access<'_>,
        account: AccountId,
        name: AliasName,
    ) -> Result<(AccountId, KeyId), KmsError> {
        if let Some(target) = self.published().alias_target(account, name.clone()) {
            return Ok((account, target));
        }
        // The alias may still return, and no policy can be judged without its key. A denial would keep the caller from failing over.
        self.published().check_complete()?;

        // Returns the same denial as for an existing key. A caller without permission for the action cannot find out
        // which names exist, and no caller can for another account.
        let unknown = self.key_arn(account, KeyId::single_region([0; 16]));
        access.authorise(Resource::Absent(&unknown))?;
        Err(KmsError::AliasNotFound(self.alias_arn(account, name)))
    }

    /// Returns AWS's error for an invalid ARN, by its first wrong part: Region, key ID or account.
    fn misnamed_by_arn(&self, access: &Access<'_>, arn: &str) -> KmsError {
        let parts: Vec<&str> = arn.splitn(6, ':').collect();
        let ["arn", partition, "kms", region, account, resource] = parts[..] else { return MALFORMED };
        if Partition::parse(partition) != Some(self.partition()) {
            return MALFORMED;
        }
        let Ok(region) = RegionName::parse(region) else { return MALFORMED };
        if let Err(foreign) = self.check_region(&region) {
            return foreign;
        }
        let key_id = resource.strip_prefix("key/");
        match (key_id, AccountId::parse(account)) {
            (Some(key_id), _) if !KeyId::has_form(key_id) => KmsError::InvalidKeyId(format!("Invalid keyId {key_id}")),
            (Some(key_id), Ok(account)) => self.no_such_key(access, account, key_id),
            (None, Err(_)) if !resource.starts_with(AliasName::PREFIX) => MALFORMED,
            (_, Err(_)) => access.denied_elsewhere(),
            (None, Ok(_)) => MALFORMED,
        }
    }

    /// Returns the error for a key ID in upper case, which is that of a missing key.
    fn no_such_key(&self, access: &Access<'_>, account: AccountId, key_id: &str) -> KmsError {
        let Ok(lower) = KeyId::parse(&key_id.to_ascii_lowercase()) else { return KmsError::invalid_key_id(key_id) };
        let arn = self.key_arn(account, lower);
        match access.authorise(Resource::Absent(&arn)) {
            Ok(()) => {
                let spelled = arn.to_string().replace(lower.as_str(), key_id);
                KmsError::InvalidKeyId(format!("Key '{spelled}' does not exist"))
            }
            Err(denied) => denied,
        }
    }

    fn check_region(&self, region: &RegionName) -> Result<(), KmsError> {
        if region == self.region() { Ok(()) } else { Err(KmsError::ForeignRegionArn(region.clone())) }
    }
}
