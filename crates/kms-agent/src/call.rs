//! What a request asks for, whether that is safe in another Region, and its body for that Region. No I/O and no clock.

use crate::aliases::{Alias, Aliases};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use kms_aws::{Content, RequestKind, SignedRequest};
use kms_failover::Cause;
use kms_types::{AliasArn, AliasName, KeyArn, KeyId, KeyRef, KmsOperation, RegionName};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::LazyLock;

/// What the agent may do with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It may change something, so it is sent once. Includes everything that the agent does not know.
    Change,
    /// It reads what belongs to one Region.
    Query,
    /// It uses or describes keys, and may fail over if they are multi-Region keys.
    WithKeys,
    /// `GenerateRandom`.
    Random,
    /// A signed request to STS.
    Sts,
    /// `AssumeRoleWithWebIdentity`, which has a token instead of a signature.
    WebIdentity,
}

/// A key of a request.
#[derive(Clone, Debug)]
pub(crate) struct Named {
    /// The member of the request that names the key, or could name it.
    member: &'static str,
    /// The member of the answer with the key's ARN.
    pub(crate) answered_in: &'static str,
    /// Absent if the request names no valid key.
    pub(crate) key: Option<KeyRef>,
    /// Whether the key opens a ciphertext. That succeeds with the right key only.
    pub(crate) is_source: bool,
    /// The key that this ciphertext names.
    pub(crate) of_blob: Option<KeyId>,
}

/// The members of requests that name keys. A repeated member is an error, so the Region cannot read another key.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Members {
    key_id: Option<String>,
    source_key_id: Option<String>,
    destination_key_id: Option<String>,
    ciphertext_blob: Option<String>,
    alias_name: Option<String>,
    target_key_id: Option<String>,
}

/// The other members that a policy or a grant can test.
#[derive(Default, Deserialize, Hash)]
#[serde(default, rename_all = "PascalCase")]
struct Conditions {
    #[serde(alias = "SourceEncryptionContext")]
    encryption_context: Map<String, Value>,
    destination_encryption_context: Map<String, Value>,
    #[serde(alias = "SourceEncryptionAlgorithm", alias = "SigningAlgorithm", alias = "KeyPairSpec")]
    encryption_algorithm: Value,
    destination_encryption_algorithm: Value,
    message_type: Value,
    grant_tokens: Value,
    /// Only its presence counts, because each attestation document is new.
    #[serde(deserialize_with = "is_present")]
    recipient: bool,
}

fn is_present<'de, D: serde::Deserializer<'de>>(member: D) -> Result<bool, D::Error> {
    Ok(Option::<IgnoredAny>::deserialize(member)?.is_some())
}

/// Returns a digest under a secret key of this process, so that no caller can construct a collision.
pub(crate) fn digest(value: impl Hash) -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    KEY.hash_one(value)
}

#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) kind: Kind,
    pub(crate) operation: Option<KmsOperation>,
    pub(crate) keys: Vec<Named>,
    /// The role that a request to STS assumes.
    pub(crate) role: Option<String>,
    /// Whether it is `GetSessionToken`.
    pub(crate) begins_user_session: bool,
    /// A digest of everything beside caller, operation and keys that can change a Region's decision.
    pub(crate) variant: u64,
    /// The alias that the request creates or updates, with its new key.
    pub(crate) new_alias: Option<(AliasName, KeyId)>,
}

impl Call {
    pub(crate) fn read(head: &Parts, body: &[u8], signed: Option<&SignedRequest>) -> Self {
        let targets: Vec<_> = head.headers.get_all("x-amz-target").iter().collect();
        let name = if let [target] = targets[..] { target.to_str().ok() } else { None };
        let operation = name.and_then(|name| KmsOperation::parse(name.strip_prefix("TrentService.")?));
        let kind = match (operation, signed.map(|signed| signed.service.as_str())) {
            (Some(operation), Some("kms")) => return Self::of_kms(operation, body),
            _ if !targets.is_empty() => Kind::Change,
            _ if RequestKind::of(head).content(head, body) == Content::WebIdentity => Kind::WebIdentity,
            (_, Some("sts")) => Kind::Sts,
            _ => Kind::Change,
        };

        // SDKs choose a new name for each session.
        let form: Vec<_> = form(head, body).filter(|(name, _)| name != "RoleSessionName").collect();
        let role = form.iter().find(|(name, _)| name == "RoleArn").map(|(_, arn)| kms_failover::caller_name(arn));
        let begins_user_session = form.iter().any(|(name, value)| name == "Action" && value == "GetSessionToken");
        Self {
            kind,
            operation: None,
            keys: Vec::new(),
            role,
            begins_user_session,
            variant: digest(&form),
            new_alias: None,
        }
    }

    /// Returns whether the operation means the same in every Region.
    pub(crate) const fn is_portable(&self) -> bool {
        !matches!(self.kind, Kind::Change | Kind::Query)
    }

    /// Returns whether a healthy Region can take seconds, as for an RSA key pair.
    pub(crate) const fn is_slow(&self) -> bool {
        use KmsOperation::{GenerateDataKeyPair, GenerateDataKeyPairWithoutPlaintext};
        matches!(self.operation, Some(GenerateDataKeyPair | GenerateDataKeyPairWithoutPlaintext))
    }

    /// Returns the name of an operation that [is portable](Self::is_portable).
    pub(crate) fn name(&self) -> &'static str {
        match (self.operation, &self.role) {
            (Some(operation), _) => operation.name(),
            (None, Some(_)) => "AssumeRole",
            (None, None) if self.begins_user_session => "GetSessionToken",
            (None, None) => "GetCallerIdentity",
        }
    }

    fn of_kms(operation: KmsOperation, body: &[u8]) -> Self {
        use KmsOperation as O;
        let kind = match operation {
            O::GenerateRandom => Kind::Random,
            O::DescribeKey | O::GetPublicKey => Kind::WithKeys,
            _ if operation.uses_material() => Kind::WithKeys,
            _ if operation.is_read_only() => Kind::Query,
            _ => Kind::Change,
        };
        let members: Members = serde_json::from_slice(body).unwrap_or_default();
        let parse = |text: &Option<String>| KeyRef::parse(text.as_deref()?).ok();
        let of_blob = members.ciphertext_blob.as_deref().and_then(key_of_blob);
        let or_of_blob = |text: &Option<String>| match text {
            Some(_) => parse(text),
            None => of_blob.map(KeyRef::Id),
        };
        let named = |member, answered_in, key| Named { member, answered_in, key, is_source: false, of_blob: None };
        let source = |member, key| Named { member, answered_in: member, key, is_source: true, of_blob };
        let keys = match operation {
            O::Decrypt => vec![source("KeyId", or_of_blob(&members.key_id))],
            O::ReEncrypt => vec![
                source("SourceKeyId", or_of_blob(&members.source_key_id)),
                named("DestinationKeyId", "KeyId", parse(&members.destination_key_id)),
            ],
            _ if kind == Kind::WithKeys => vec![named("KeyId", "KeyId", parse(&members.key_id))],
            _ => Vec::new(),
        };
        let new_alias = match (operation, parse(&members.alias_name), parse(&members.target_key_id)) {
            (
                O::CreateAlias | O::UpdateAlias,
                Some(KeyRef::Alias(name)),
                Some(KeyRef::Id(key_id) | KeyRef::Arn(KeyArn { key_id, .. })),
            ) => Some((name, key_id)),
            _ => None,
        };

        let variant = match serde_json::from_slice::<Conditions>(body) {
            Ok(conditions) => digest((conditions, of_blob)),
            Err(_unusual) => digest(body),
        };
        Self { kind, operation: Some(operation), keys, role: None, begins_user_session: false, variant, new_alias }
    }

    /// Returns why a key keeps the call in its own Region, if one does.
    pub(crate) fn bound_by_key(&self, local: &RegionName, aliases: &Aliases) -> Option<Cause> {
        self.keys.iter().find_map(|named| match &named.key {
            None => Some(Cause::NotRepeatable("it names no valid key".to_owned())),
            // Its own Region refuses such an ARN, so no other Region may serve it.
            Some(KeyRef::Arn(KeyArn { region, .. }) | KeyRef::AliasArn(AliasArn { region, .. })) if region != local => {
                Some(Cause::NotRepeatable(format!("it has an ARN of {region}")))
            }
            Some(_) if named.key_id(local, aliases)?.is_multi_region() => None,
            Some(_) => Some(Cause::NoReplica { key: named.name(), local: local.to_string(), is_multi_region: false }),
        })
    }

    /// Returns the body for another Region. `exact` replaces the name of the first key.
    pub(crate) fn body_for(&self, region: &RegionName, body: &[u8], exact: Option<&KeyRef>) -> Option<Vec<u8>> {
        if self.keys.is_empty() {
            return Some(body.to_vec());
        }

        let mut members: Map<String, Value> = serde_json::from_slice(body).ok()?;
        // Grants and their tokens belong to one Region, and every other one refuses a request with such a token.
        members.remove("GrantTokens");
        for (named, exact) in self.keys.iter().zip([exact, None]) {
            // This also names the key of a ciphertext. A Region without a replica then says so, instead of denying.
            members.insert(named.member.to_owned(), name_in(region, exact.or(named.key.as_ref())?).into());
        }
        serde_json::to_vec(&members).ok()
    }
}

/// Returns the parameters of a request to STS.
pub(crate) fn form<'a>(head: &'a Parts, body: &'a [u8]) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
    form_urlencoded::parse(body).chain(form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()))
}

/// Returns a digest of what gives a session other permissions than the further sessions of its role.
pub(crate) fn session_terms(head: &Parts, body: &[u8]) -> u64 {
    let is_term = |name: &str| ["Policy", "Tags", "SourceIdentity"].iter().any(|start| name.starts_with(start));
    digest(form(head, body).filter(|(name, _)| is_term(name)).collect::<Vec<_>>())
}

/// Returns the name that a key has in a Region.
pub(crate) fn name_in(region: &RegionName, key: &KeyRef) -> String {
    match key {
        KeyRef::Id(id) => id.to_string(),
        KeyRef::Arn(arn) => KeyArn { region: region.clone(), ..arn.clone() }.to_string(),
        KeyRef::Alias(name) => name.to_string(),
        KeyRef::AliasArn(arn) => AliasArn { region: region.clone(), ..arn.clone() }.to_string(),
    }
}

impl Named {
    /// Returns the key ID, or the alias as the request has it.
    pub(crate) fn name(&self) -> String {
        match &self.key {
            Some(KeyRef::Id(key_id) | KeyRef::Arn(KeyArn { key_id, .. })) => key_id.to_string(),
            Some(KeyRef::Alias(name)) => name.to_string(),
            Some(KeyRef::AliasArn(arn)) => arn.to_string(),
            None => String::new(),
        }
    }

    /// Returns the key in the local Region, unless the request has an alias that is new or was seen in several accounts.
    pub(crate) fn key_id(&self, local: &RegionName, aliases: &Aliases) -> Option<KeyId> {
        if let KeyRef::Id(key_id) | KeyRef::Arn(KeyArn { key_id, .. }) = self.key.as_ref()? {
            return Some(*key_id);
        }
        if let [key_id] = aliases.keys(&self.alias(local)?)[..] { Some(key_id) } else { None }
    }

    pub(crate) fn alias(&self, local: &RegionName) -> Option<Alias> {
        let (name, account) = match self.key.as_ref()? {
            KeyRef::Alias(name) => (name, None),
            KeyRef::AliasArn(arn) => (&arn.name, Some(arn.account)),
            KeyRef::Id(_) | KeyRef::Arn(_) => return None,
        };
        Some(Alias { local: local.clone(), name: name.clone(), account })
    }
}

fn key_of_blob(base64: &str) -> Option<KeyId> {
    Some(kms_crypto::parse_header(&STANDARD.decode(base64).ok()?).ok()?.key_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const KEY: &str = "mrk-1234abcd12ab34cd56ef1234567890ab";

    fn region(name: &str) -> RegionName {
        RegionName::parse(name).unwrap()
    }

    #[test]
    fn only_cryptography_and_three_queries_may_fail_over_and_every_change_is_sent_once() {
        for operation in KmsOperation::ALL {
            let kind = Call::of_kms(operation, b"{}").kind;
            let is_named = ["DescribeKey", "GetPublicKey", "GenerateRandom"].contains(&operation.name());
            assert_eq!(matches!(kind, Kind::WithKeys | Kind::Random), is_named || operation.uses_material());
            assert_eq!(kind == Kind::Change, !operation.is_read_only(), "{operation}");
        }
    }

    #[test]
    fn each_key_of_a_request_must_be_a_multi_region_key_of_its_own_region() {
        let bound = |body: String| {
            Call::of_kms(KmsOperation::ReEncrypt, body.as_bytes())
                .bound_by_key(&region("us-east-1"), &Aliases::default())
                .map(|cause| cause.to_string())
        };
        let between = |from: &str, to: &str| bound(json!({"SourceKeyId": from, "DestinationKeyId": to}).to_string());
        assert_eq!(between(KEY, "alias/unseen"), None);
        let foreign = format!("arn:aws:kms:eu-west-1:111122223333:key/{KEY}");
        for (key, why) in [("1234abcd-12ab-34cd-56ef-1234567890ab", "single-Region"), (&foreign, "ARN"), ("", "valid")]
        {
            assert!(between(key, KEY).unwrap().contains(why) && between(KEY, key).unwrap().contains(why), "{key}");
        }
        let repeated = format!(r#"{{"SourceKeyId":"{KEY}","DestinationKeyId":"a","DestinationKeyId":"{KEY}"}}"#);
        assert!(bound(repeated).unwrap().contains("valid"));
    }

    #[test]
    fn only_the_names_of_keys_are_translated_and_grant_tokens_stay_behind() {
        let arn = |region: &str| format!("arn:aws:kms:{region}:111122223333:key/{KEY}");
        let context = json!({"KeyId": arn("us-east-1")});
        let body = json!({"KeyId": arn("us-east-1"), "EncryptionContext": context, "GrantTokens": ["t"]}).to_string();
        let call = Call::of_kms(KmsOperation::Encrypt, body.as_bytes());
        let sent = call.body_for(&region("eu-west-1"), body.as_bytes(), None).unwrap();
        let expected = json!({"KeyId": arn("eu-west-1"), "EncryptionContext": context});
        assert_eq!(serde_json::from_slice::<Value>(&sent).unwrap(), expected);
    }
}
