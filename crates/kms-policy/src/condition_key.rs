//! The condition keys that exist, by name.
//!
//! A key of `kms:` that does not exist is refused when a document is parsed: a Deny with it would never apply, and its
//! author would not notice. AWS adds global keys (`aws:`) from time to time, so an unknown one is not an error here:
//! `Statement::parse` decides by the statement's effect. Keys of other services are accepted and have no value here.
//! [`ConditionKey::is_unsupplied`] finds the remaining keys that a statement seems to test but never gets.

mod claim;
mod iam;
mod table;

pub(crate) use claim::Claim;
pub(crate) use table::NamedKey;

use crate::action::{Action, ActionSet, ON_ROLES};
use crate::document::DocumentKind;
use std::borrow::Cow;

/// A condition key. Names are compared without case.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ConditionKey {
    /// A key with a fixed name.
    Named(NamedKey),
    /// `kms:EncryptionContext:…`, with the name of the pair in lower case.
    EncryptionContext(Box<str>),
    /// `aws:PrincipalTag/…`, with the tag key in lower case.
    PrincipalTag(Box<str>),
    /// `aws:RequestTag/…`, with the tag key in lower case.
    RequestTag(Box<str>),
    /// `aws:ResourceTag/…`, with the tag key in lower case.
    ResourceTag(Box<str>),
    /// `iam:ResourceTag/…`, a tag of the user or role that a request concerns, with the tag key in lower case.
    RoleTag(Box<str>),
    /// `kms:RecipientAttestation:…`, with the name of the measurement in lower case.
    RecipientAttestation(Box<str>),
    /// A claim of an identity provider's token. Keys of other services have the same form, and never a value.
    Claim(Claim),
    /// A key of `sts:`, `iam:` or `xks:`, or a key of `aws:` or `kms:` that no request to this service has; in lower case.
    Elsewhere(Box<str>),
    /// A global key that this version does not know, as written.
    Unknown(Box<str>),
}

const ENCRYPTION_CONTEXT: &str = "kms:encryptioncontext:";
const PRINCIPAL_TAG: &str = "aws:principaltag/";
const REQUEST_TAG: &str = "aws:requesttag/";
const RESOURCE_TAG: &str = "aws:resourcetag/";
const ROLE_TAG: &str = "iam:resourcetag/";
const RECIPIENT_ATTESTATION: &str = "kms:recipientattestation:";
/// The actions as which the calls of an external key store are authorised.
const WITH_XKS: ActionSet = ActionSet::of(&[Action::Decrypt, Action::DescribeKey, Action::Encrypt]);
/// Operations of AWS KMS that reach an external key store as another action, by that action.
const ARRIVING_AS: [(Action, ActionSet); 2] = [
    (
        Action::Encrypt,
        ActionSet::of(&[Action::GenerateDataKey, Action::GenerateDataKeyWithoutPlaintext, Action::ReEncryptTo]),
    ),
    (Action::Decrypt, ActionSet::of(&[Action::ReEncryptFrom])),
];

/// The members of `requestMetadata` in the calls of an external key store. Each is a condition key after `xks:`.
pub const XKS_METADATA: [&str; 7] =
    ["awsPrincipalArn", "awsSourceVpc", "awsSourceVpce", "kmsKeyArn", "kmsOperation", "kmsRequestId", "kmsViaService"];

fn is_of_xks(name: &str) -> bool {
    name.strip_prefix("xks:").is_some_and(|name| XKS_METADATA.iter().any(|member| member.eq_ignore_ascii_case(name)))
}

impl ConditionKey {
    /// Parses a name; `None` when no such key exists.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let lower = lowercase(name);
        if let Some(named) = NamedKey::find(&lower) {
            return Some(Self::Named(named));
        }
        let rest = |prefix: &str| lower.strip_prefix(prefix).filter(|rest| !rest.is_empty()).map(Box::from);
        if let Some(name) = rest(ENCRYPTION_CONTEXT) {
            return Some(Self::EncryptionContext(name));
        }
        if let Some(name) = rest(PRINCIPAL_TAG) {
            return Some(Self::PrincipalTag(name));
        }
        if let Some(name) = rest(REQUEST_TAG) {
            return Some(Self::RequestTag(name));
        }
        if let Some(name) = rest(RESOURCE_TAG) {
            return Some(Self::ResourceTag(name));
        }
        if let Some(name) = rest(ROLE_TAG) {
            return Some(Self::RoleTag(name));
        }
        if let Some(name) = rest(RECIPIENT_ATTESTATION).filter(|name| is_measurement(name)) {
            return Some(Self::RecipientAttestation(name));
        }
        let (vendor, key) = lower.split_once(':')?;
        let exists = match vendor {
            // Registers that no platform has yet.
            "kms" => rest(RECIPIENT_ATTESTATION).is_some(),
            "aws" if table::AWS_ELSEWHERE.contains(&key) => true,
            "aws" => return (!key.is_empty()).then(|| Self::Unknown(name.into())),
            "sts" | "iam" | "xks" => !key.is_empty(),
            _ => return Claim::parse(&lower).map(Self::Claim),
        };
        exists.then(|| Self::Elsewhere(lower.into_boxed_str()))
    }

    /// Returns the whole name, in lower case if it is known.
    pub(crate) fn name(&self) -> Cow<'_, str> {
        match self {
            Self::Named(named) => Cow::Borrowed(named.name()),
            Self::EncryptionContext(name) => Cow::Owned(format!("{ENCRYPTION_CONTEXT}{name}")),
            Self::PrincipalTag(name) => Cow::Owned(format!("{PRINCIPAL_TAG}{name}")),
            Self::RequestTag(name) => Cow::Owned(format!("{REQUEST_TAG}{name}")),
            Self::ResourceTag(name) => Cow::Owned(format!("{RESOURCE_TAG}{name}")),
            Self::RoleTag(name) => Cow::Owned(format!("{ROLE_TAG}{name}")),
            Self::RecipientAttestation(name) => Cow::Owned(format!("{RECIPIENT_ATTESTATION}{name}")),
            Self::Claim(claim) => Cow::Borrowed(claim.key()),
            Self::Elsewhere(name) | Self::Unknown(name) => Cow::Borrowed(name),
        }
    }

    /// Returns whether requests for these actions never have the key although they could: a claim that sessions do not
    /// keep, a misspelt key of `sts:`, `iam:` or `xks:`, or a key of `sts:` that belongs to other operations.
    pub(crate) fn is_unsupplied(&self, kind: DocumentKind, actions: ActionSet) -> bool {
        match self {
            Self::Claim(claim) if claim.is_of_provider() && !claim.stays_with_session() => {
                !actions.is_empty() && (kind != DocumentKind::Trust || !actions.meets(table::WITH_TOKEN))
            }
            // AWS has it for other operations only, but it looks like a limit on `DurationSeconds` of AssumeRole.
            Self::Elsewhere(name) if &**name == "sts:durationseconds" => actions.meets(ON_ROLES),
            Self::Elsewhere(name) => {
                let is_unknown = name.strip_prefix("sts:").is_some_and(table::is_unknown_to_sts)
                    || name.starts_with("xks:") && !is_of_xks(name)
                    || name.strip_prefix("iam:").is_some_and(|name| iam::actions_with(name).is_none());
                is_unknown && !actions.is_empty()
            }
            _ => false,
        }
    }

    /// Returns those of the actions whose requests can have the key. A key of a feature that does not exist here is
    /// truthfully absent from every request, and rules out no action.
    pub(crate) fn among(&self, actions: ActionSet) -> ActionSet {
        let own = self.name().strip_prefix("sts:").and_then(table::actions_with_key_of_sts).unwrap_or(self.actions());
        if own.is_empty() { actions } else { actions.common(own) }
    }

    /// Returns whether this is a key of `xks:`, and the actions miss the calls that they seem to cover.
    pub(crate) fn misses_xks_calls(&self, actions: ActionSet) -> bool {
        let is_missed = |(real, seeming): &(Action, ActionSet)| actions.meets(*seeming) && !actions.contains(*real);
        matches!(self, Self::Elsewhere(name) if is_of_xks(name)) && ARRIVING_AS.iter().any(is_missed)
    }

    /// Returns whether a request can have several values.
    pub(crate) fn is_multi_valued(&self) -> bool {
        matches!(self, Self::Named(named) if named.is_multi_valued())
    }

    /// Returns whether the key is valid in identity policies only: principals without permission to change a key's
    /// policy can change its aliases and tags (AWS KMS Developer Guide, "ABAC for AWS KMS").
    pub(crate) const fn is_for_identity_policies(&self) -> bool {
        matches!(self, Self::ResourceTag(_) | Self::Named(NamedKey::ResourceAliases))
    }

    /// Returns the actions whose requests can have the key.
    pub(crate) fn actions(&self) -> ActionSet {
        match self {
            Self::Named(named) => named.actions(),
            Self::EncryptionContext(_) => table::WITH_ENCRYPTION_CONTEXT,
            Self::PrincipalTag(_) | Self::Claim(_) => table::EVERY_ACTION,
            Self::Elsewhere(name) => match name.strip_prefix("iam:") {
                Some(name) => iam::actions_with(name).unwrap_or_default(),
                None if name.starts_with("xks:") => WITH_XKS,
                None => table::EVERY_ACTION,
            },
            Self::RequestTag(_) => table::WITH_TAGS,
            Self::ResourceTag(_) => table::WITH_RESOURCE_TAGS,
            Self::RoleTag(_) => iam::WITH_RESOURCE_TAGS,
            Self::RecipientAttestation(_) => table::WITH_RECIPIENT,
            Self::Unknown(_) => ActionSet::of(&[]),
        }
    }
}

/// Returns whether a platform has a measurement of this name: the registers 0 to 31 of an enclave, 0 to 23 of NitroTPM,
/// and the digest of an enclave's image (AWS KMS Developer Guide, "Condition keys for attested platforms").
fn is_measurement(name: &str) -> bool {
    let number =
        |prefix: &str, count: u8| (0..count).any(|number| name.strip_prefix(prefix) == Some(&number.to_string()));
    name == "imagesha384" || number("pcr", 32) || number("nitrotpmpcr", 24)
}

/// Converts to lower case by character, as [`equals_lowercase`] does.
pub(crate) fn lowercase(text: &str) -> String {
    text.chars().flat_map(char::to_lowercase).collect()
}

/// Compares with a text in lower case, ignoring case.
pub(crate) fn equals_lowercase(text: &str, lower: &str) -> bool {
    if text.is_ascii() && lower.is_ascii() {
        text.eq_ignore_ascii_case(lower)
    } else {
        text.chars().flat_map(char::to_lowercase).eq(lower.chars())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_in_any_case() {
        let cases = [
            ("KMS:KeySpec", "kms:keyspec"),
            ("aws:userid", "aws:userid"),
            ("kms:EncryptionContext:App:Name", "kms:encryptioncontext:app:name"),
            ("aws:PrincipalTag/Cost Center", "aws:principaltag/cost center"),
            ("aws:ResourceTag/ÄB", "aws:resourcetag/äb"),
            ("aws:RequestTag/a", "aws:requesttag/a"),
            ("kms:RecipientAttestation:PCR8", "kms:recipientattestation:pcr8"),
            ("aws:PrincipalOrgID", "aws:principalorgid"),
            ("aws:PrincipalOrgMasterAccountId", "aws:principalorgmasteraccountid"),
            ("aws:IsMcpServiceAction", "aws:ismcpserviceaction"),
            ("kms:TrailingDaysWithoutKeyUsage", "kms:trailingdayswithoutkeyusage"),
            ("iam:ResourceTag/Team", "iam:resourcetag/team"),
            ("sts:ExternalId", "sts:externalid"),
            ("oidc.example.com/id/AB:sub", "oidc.example.com/id/ab:sub"),
            ("oidc.example.com:8443/id:Sub", "oidc.example.com:8443/id:sub"),
        ];
        for (name, expected) in cases {
            assert_eq!(ConditionKey::parse(name).map(|key| key.name().into_owned()).as_deref(), Some(expected));
        }
    }

    #[test]
    fn names_that_do_not_exist_are_refused() {
        for name in [
            "",
            "username",
            ":x",
            "x:",
            "kms:",
            "kms:KeySpecs",
            "kms :KeySpec",
            " kms:KeySpec",
            "kms:KeySpec ",
            "kms:EncryptionContext",
            "kms:EncryptionContext:",
            "kms:RecipientAttestation:",
            "aws:",
        ] {
            assert_eq!(ConditionKey::parse(name), None, "{name}");
        }
    }

    #[test]
    fn unknown_global_keys_keep_their_spelling() {
        for name in ["aws:PrincipalTag/", "aws:PrincipalTags/x", "AWS:SourceIpAddress", "aws:Tomorrow"] {
            assert_eq!(ConditionKey::parse(name), Some(ConditionKey::Unknown(name.into())), "{name}");
        }
    }

    #[test]
    fn measurements_are_those_that_platforms_have() {
        for name in ["imagesha384", "pcr0", "pcr31", "nitrotpmpcr0", "nitrotpmpcr23"] {
            assert!(is_measurement(name), "{name}");
        }
        for name in ["", "pcr", "pcr32", "pcr00", "pcr-1", "pcr+1", "nitrotpmpcr24", "imagesha256", "pcr0 "] {
            assert!(!is_measurement(name), "{name}");
        }
    }

    #[test]
    fn case_is_folded_beyond_ascii() {
        assert!(equals_lowercase("ÄPFEL", &lowercase("äPfel")));
        assert!(!equals_lowercase("ÄPFEL", "äpfe"));
    }
}
