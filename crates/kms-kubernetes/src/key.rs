//! The keys that an operator names, and the `key_id` under which Kubernetes knows their material.

use kms_types::{KeyArn, KeyId, KeyMaterialId, KeyRef, RegionName};
use std::fmt;
use std::str::FromStr;

/// A key in all its Regions.
#[derive(Clone, Debug)]
pub struct Key {
    id: KeyId,
    /// Needed for a key of another account.
    arn: Option<KeyArn>,
}

/// Why a text does not name a [`Key`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// An alias.
    #[error("an alias can mean another key in each Region; name the key by its ID or ARN")]
    Alias,
    /// Any other text.
    #[error("must be a key ID or a key ARN")]
    Malformed,
}

impl FromStr for Key {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        match KeyRef::parse(text) {
            Ok(KeyRef::Id(id)) => Ok(Self { id, arn: None }),
            Ok(KeyRef::Arn(arn)) => Ok(Self { id: arn.key_id, arn: Some(arn) }),
            Ok(KeyRef::Alias(_) | KeyRef::AliasArn(_)) => Err(KeyError::Alias),
            Err(_) => Err(KeyError::Malformed),
        }
    }
}

impl Key {
    pub(crate) const fn id(&self) -> KeyId {
        self.id
    }

    /// Returns the name of the key in requests to a Region, which refuses the ARNs of other Regions.
    pub(crate) fn name_in(&self, region: &RegionName) -> String {
        match &self.arn {
            Some(arn) => KeyArn { region: region.clone(), ..arn.clone() }.to_string(),
            None => self.id.to_string(),
        }
    }
}

/// A key material, written as `KEY-ID/KEY-MATERIAL-ID`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MaterialName {
    pub(crate) key: KeyId,
    pub(crate) material: KeyMaterialId,
}

impl fmt::Display for MaterialName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.key, self.material)
    }
}

/// Kubernetes' `key_id`: `KEY-ID/KEY-MATERIAL-ID`, followed by `/RETURNS` unless that is 0. etcd stores it with each
/// Secret, so its form is permanent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedId {
    pub(crate) name: MaterialName,
    /// How often the plugin has returned to this material from another key. Kubernetes forbids a repeated `key_id`.
    pub(crate) returns: u32,
}

impl ReportedId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '/');
        let (key, material) = (KeyId::parse(parts.next()?).ok()?, KeyMaterialId::parse(parts.next()?).ok()?);
        let returns = parts.next().map_or(Some(0), |returns| returns.parse().ok())?;
        Some(Self { name: MaterialName { key, material }, returns })
    }
}

impl fmt::Display for ReportedId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.returns {
            0 => self.name.fmt(f),
            returns => write!(f, "{}/{returns}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "mrk-0123456789abcdef0123456789abcdef";

    #[test]
    fn an_arn_gets_the_region_that_is_asked_and_an_alias_is_refused() {
        let in_europe = |text: &str| Ok(text.parse::<Key>()?.name_in(&RegionName::parse("eu-west-1").unwrap()));
        let arn = |region| format!("arn:aws:kms:{region}:444455556666:key/{KEY}");
        assert_eq!(in_europe(KEY), Ok(KEY.to_owned()));
        assert_eq!(in_europe(&arn("us-east-1")), Ok(arn("eu-west-1")));
        assert_eq!(in_europe("alias/secrets"), Err(KeyError::Alias));
        assert_eq!(in_europe("secrets"), Err(KeyError::Malformed));
    }

    #[test]
    fn a_key_id_reads_back_and_no_part_of_it_does() {
        let text = format!("{KEY}/{}", "5a".repeat(32));
        for text in [text.clone(), format!("{text}/12")] {
            assert_eq!(ReportedId::parse(&text).unwrap().to_string(), text);
        }
        assert!((0..text.len()).all(|end| ReportedId::parse(&text[..end]).is_none()));
    }
}
