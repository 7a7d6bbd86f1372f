//! Claims about the session that a token asks for: its roles, name, length, tags and source identity (IAM User Guide, "Passing session tags
//! using AssumeRoleWithWebIdentity" and "Monitor and control actions taken with assumed roles").

use crate::token::OneOrMany;
use serde::de::{Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;

const TAGS: &str = "https://aws.amazon.com/tags";
const PRINCIPAL_TAG: &str = "/principal_tags/";
const TRANSITIVE_TAG_KEYS: &str = "/transitive_tag_keys";
const SOURCE_IDENTITY: &str = "https://aws.amazon.com/source_identity";
const ROLES: &str = "https://aws.amazon.com/roles";
pub(crate) const SESSION_NAME: &str = "https://aws.amazon.com/role_session_name";
pub(crate) const SESSION_DURATION: &str = "https://aws.amazon.com/session_duration";

/// The claims, none of them checked.
#[derive(Debug, Default)]
pub(crate) struct SessionClaims {
    pub(crate) tags: BTreeMap<String, OneOrMany>,
    pub(crate) transitive_tag_keys: Vec<String>,
    pub(crate) source_identity: Option<String>,
    /// The only roles that the token may assume.
    pub(crate) roles: Option<OneOrMany>,
    pub(crate) session_name: Option<ClaimValue>,
    pub(crate) session_duration: Option<ClaimValue>,
}

/// A claim of any type, so that a wrong type is refused under the claim's own name.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(crate) enum ClaimValue {
    Number(f64),
    Text(String),
    Other(IgnoredAny),
}

impl ClaimValue {
    /// Returns the name of a session, if the value meets the constraints of `RoleSessionName`.
    pub(crate) fn into_session_name(self) -> Option<String> {
        let Self::Text(name) = self else { return None };
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
        ((2..=64).contains(&name.len()) && name.chars().all(is_legal)).then_some(name)
    }

    /// Returns the length of a session in seconds, if the value is a whole number that `DurationSeconds` may have.
    pub(crate) fn into_session_seconds(self) -> Option<u32> {
        let digits = match self {
            Self::Number(number) => number.to_string(),
            Self::Text(text) => text,
            Self::Other(_) => return None,
        };
        digits.parse().ok().filter(|seconds| (900..=43_200).contains(seconds))
    }
}

/// The claim that holds all tags. Providers without nested claims have one claim for each tag instead.
#[derive(Deserialize)]
struct NestedTags {
    #[serde(default)]
    principal_tags: BTreeMap<String, OneOrMany>,
    #[serde(default)]
    transitive_tag_keys: Vec<String>,
}

impl<'de> Deserialize<'de> for SessionClaims {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Claims)
    }
}

struct Claims;

impl<'de> Visitor<'de> for Claims {
    type Value = SessionClaims;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("claims")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut claims: M) -> Result<SessionClaims, M::Error> {
        let mut found = SessionClaims::default();
        while let Some(name) = claims.next_key::<String>()? {
            let is_new = match name.strip_prefix(TAGS) {
                Some("") => {
                    let NestedTags { principal_tags, transitive_tag_keys } = claims.next_value()?;
                    found.transitive_tag_keys.extend(transitive_tag_keys);
                    principal_tags.into_iter().all(|(key, value)| found.tags.insert(key, value).is_none())
                }
                Some(TRANSITIVE_TAG_KEYS) => {
                    found.transitive_tag_keys.extend(claims.next_value::<Vec<String>>()?);
                    true
                }
                Some(rest) if rest.starts_with(PRINCIPAL_TAG) => {
                    let key = rest.replacen(PRINCIPAL_TAG, "", 1);
                    found.tags.insert(key, claims.next_value()?).is_none()
                }
                None if name == SOURCE_IDENTITY => found.source_identity.replace(claims.next_value()?).is_none(),
                None if name == ROLES => found.roles.replace(claims.next_value()?).is_none(),
                None if name == SESSION_NAME => found.session_name.replace(claims.next_value()?).is_none(),
                None if name == SESSION_DURATION => found.session_duration.replace(claims.next_value()?).is_none(),
                Some(_) | None => {
                    claims.next_value::<IgnoredAny>()?;
                    true
                }
            };
            if !is_new {
                return Err(M::Error::custom("a claim is there twice"));
            }
        }
        Ok(found)
    }
}
