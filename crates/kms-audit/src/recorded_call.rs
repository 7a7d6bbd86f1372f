//! Reads a call back from its record, so that another Region can decide about it.

mod members;

use crate::EventSource;
use crate::record::Envelope;
use kms_types::{KeyArn, KeyMaterialId, KeyRef, KmsOperation, RegionName, Timestamp};
use members::{Members, Outline};
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hash, Hasher, RandomState};
use std::sync::LazyLock;

/// The secret key of digests, so that no caller can construct a collision.
static DIGESTS: LazyLock<RandomState> = LazyLock::new(RandomState::new);
/// The key for places in tables, where a collision costs only time.
static PLACES: LazyLock<foldhash::fast::RandomState> = LazyLock::new(foldhash::fast::RandomState::default);

/// What decisions can depend on in the record of a call. Two calls that differ only in their time and IDs are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedCall(Box<Members>);

impl Hash for RecordedCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.digest());
    }
}

/// A line of the log, by what it means for the use of keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ReadLine {
    /// Cryptography, `DescribeKey`, `GetPublicKey` or `GenerateRandom` of an authenticated caller, and no dry run.
    KeyUse(RecordedCall),
    /// The successful start of a role session.
    Session(RecordedCall),
    /// A background check of the agent for this principal.
    FailoverCheck(String),
    /// Any other successful call of KMS. It reads or changes what belongs to one Region.
    Regional(RegionalCall),
    /// This number of calls has no record, or none that can be read.
    Missing(u64),
    /// Any other record.
    Other,
}

/// A successful call such as `CreateGrant` or `ListAliases`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RegionalCall {
    /// The ARN of the user, or of the session's role.
    pub principal: String,
    /// The unique ID of the user. Empty for a session, so that all sessions of a role are one group.
    pub user_id: String,
    /// The operation.
    pub operation: KmsOperation,
    /// The key of a grant that was created or ended. Other calls have none, so that a scan of all keys is one group.
    pub key: Option<KeyArn>,
    /// The caller's user agent.
    pub user_agent: String,
}

/// How a recorded call has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallOutcome {
    /// It succeeded.
    Served,
    /// A policy or the key's state forbade it.
    Forbidden,
    /// It failed for another reason.
    Failed,
}

/// One key of a call. `ReEncrypt` has two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedKey<'a> {
    /// The action that is authorised, without `kms:`.
    pub action: &'a str,
    /// How the caller named the key. A ciphertext needs no name.
    pub named: Option<KeyRef>,
    /// The key that the Region used.
    pub arn: KeyArn,
    /// Whether the key opened a ciphertext, so that no other key would do.
    pub is_source: bool,
    /// The material of that ciphertext.
    pub material: Option<KeyMaterialId>,
    /// The encryption algorithm and context, if the operation has them.
    pub encryption: Option<(&'a str, &'a BTreeMap<String, String>)>,
}

/// The terms with which a role session began.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the members are those of AssumeRole")]
pub struct SessionStart<'a> {
    pub access_key_id: &'a str,
    pub role_arn: &'a str,
    pub role_session_name: &'a str,
    pub external_id: Option<&'a str>,
    pub source_identity: Option<&'a str>,
    pub policy: Option<&'a str>,
    pub policy_arns: Vec<&'a str>,
    pub tags: &'a BTreeMap<String, String>,
    pub transitive_tag_keys: &'a [String],
    /// Provider, subject and audience of a web identity.
    pub token: Option<[&'a str; 3]>,
}

impl ReadLine {
    /// Reads a line, and returns its time if it has one.
    #[must_use]
    pub fn parse(line: &str) -> (Self, Option<Timestamp>) {
        let (mut members, is_whole) = match serde_json::from_str::<Box<Members>>(line) {
            Ok(members) => (members, true),
            Err(_other_types) => match serde_json::from_str::<Outline>(line) {
                Ok(outline) => (Box::new(outline.into()), false),
                Err(_no_record) => return (Self::Missing(1), None),
            },
        };

        let time = Timestamp::from_millis(std::mem::take(&mut members.meridian.time_millis));
        let call = RecordedCall(members);
        (if is_whole { Self::of(call) } else { Self::of_outline(call) }, Some(time))
    }

    /// Returns what [`Self::parse`] gives for the record of a request, if none of its values was cut.
    pub(crate) fn of_request(call: &Envelope<'_>, region: &RegionName) -> Self {
        match Members::of(call, region) {
            Some(members) => Self::of(RecordedCall(members)),
            None => Self::of_outline(RecordedCall(Box::new(Outline::of(call).into()))),
        }
    }

    /// Gives a renamed user its present ARN. `arns` has those by unique ID.
    pub fn rename_user(&mut self, arns: &BTreeMap<String, String>) {
        match self {
            Self::KeyUse(RecordedCall(members)) => {
                let identity = &mut members.user_identity;
                if let Some(present) = arns.get(identity.principal_id.as_str()) {
                    identity.arn = present.into();
                }
            }
            Self::Regional(call) => {
                if let Some(present) = arns.get(&call.user_id) {
                    call.principal.clone_from(present);
                }
            }
            _ => {}
        }
    }

    /// Reads a call whose parameters are unknown, so that nobody can decide about it again.
    fn of_outline(call: RecordedCall) -> Self {
        match Self::of(call) {
            Self::KeyUse(call) if call.outcome() == CallOutcome::Served => Self::Missing(1),
            Self::KeyUse(_) | Self::Session(_) => Self::Other,
            read => read,
        }
    }

    fn of(call: RecordedCall) -> Self {
        use KmsOperation::{DescribeKey, GenerateRandom, GetPublicKey};

        let members = &*call.0;
        if members.service_event_details.unrecorded_requests > 0 {
            return Self::Missing(members.service_event_details.unrecorded_requests);
        }
        // The call itself has its record in that Region.
        if !members.meridian.called_region.is_empty() {
            return Self::Other;
        }
        if !members.response_elements.credentials.access_key_id.is_empty() {
            return Self::Session(call);
        }
        let (Some(operation), Some(_authenticated)) = (call.operation(), present(call.principal())) else {
            return Self::Other;
        };
        if !members.additional_event_data.failover_check.is_empty() {
            return Self::FailoverCheck(call.principal().to_owned());
        }

        match operation {
            DescribeKey | GenerateRandom | GetPublicKey => Self::KeyUse(call),
            _ if members.request_parameters.dry_run => Self::Other,
            _ if operation.uses_material() => Self::KeyUse(call),
            _ if call.outcome() == CallOutcome::Served => Self::Regional(call.into_regional(operation)),
            _ => Self::Other,
        }
    }
}

impl RecordedCall {
    fn into_regional(self, operation: KmsOperation) -> RegionalCall {
        use KmsOperation::{CreateGrant, RetireGrant, RevokeGrant};

        let key = match (operation, self.0.resources.first().map(|resource| KeyRef::parse(&resource.arn))) {
            (CreateGrant | RetireGrant | RevokeGrant, Some(Ok(KeyRef::Arn(arn)))) => Some(arn),
            _ => None,
        };
        let principal = self.principal().to_owned();
        let user_id = if self.session_began().is_none() { self.caller().1.to_owned() } else { String::new() };
        RegionalCall { principal, user_id, operation, key, user_agent: self.0.user_agent.into() }
    }

    /// Returns a line that [`ReadLine::parse`] reads as this call.
    #[must_use]
    pub fn to_line(&self) -> String {
        // Texts, numbers and maps with text keys always serialise.
        serde_json::to_string(&self.0).unwrap_or_default()
    }

    /// Returns the operation, if it is one of KMS.
    #[must_use]
    pub fn operation(&self) -> Option<KmsOperation> {
        if self.0.event_source == EventSource::Kms.as_str() { KmsOperation::parse(&self.0.event_name) } else { None }
    }

    /// Returns the Region that has recorded the call.
    #[must_use]
    pub fn region(&self) -> &str {
        &self.0.aws_region
    }

    /// Returns how the call has ended.
    #[must_use]
    pub fn outcome(&self) -> CallOutcome {
        match self.0.error_code.as_str() {
            "" => CallOutcome::Served,
            "AccessDeniedException" | "DisabledException" | "KMSInvalidStateException" => CallOutcome::Forbidden,
            _ => CallOutcome::Failed,
        }
    }

    /// Returns the rule of the last access decision, such as `Grant`.
    #[must_use]
    pub fn rule(&self) -> &str {
        &self.0.meridian.decision.rule
    }

    /// Returns whether a value was too long for the record.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.0.meridian.cut_values > 0
    }

    /// Returns the ARN of the user, or of the session's role.
    #[must_use]
    pub fn principal(&self) -> &str {
        let identity = &self.0.user_identity;
        identity.session_context.as_ref().map_or(&identity.arn, |session| &session.session_issuer.arn).as_str()
    }

    /// Returns the ARN and the unique ID of the user or session.
    #[must_use]
    pub fn caller(&self) -> (&str, &str) {
        (&self.0.user_identity.arn, &self.0.user_identity.principal_id)
    }

    /// Returns whether the caller is in the principals file. That file has no unique IDs, and only it has root users.
    #[must_use]
    pub fn is_of_file(&self) -> bool {
        let (arn, unique_id) = self.caller();
        !arn.is_empty() && unique_id == arn || arn.ends_with(":root")
    }

    /// Returns whether the answer was for an attested recipient.
    #[must_use]
    pub fn is_attested(&self) -> bool {
        !self.0.additional_event_data.recipient.is_empty()
    }

    /// Returns whether the agent has relayed the call.
    #[must_use]
    pub fn is_via_agent(&self) -> bool {
        self.0.additional_event_data.via_agent
    }

    /// Returns whether the agent has relayed the call, and could not have signed it for another Region.
    #[must_use]
    pub fn is_unsignable(&self) -> bool {
        self.0.additional_event_data.agent_cannot_sign
    }

    /// Returns the access key ID. A caller of gRPC has a certificate instead.
    #[must_use]
    pub fn access_key(&self) -> Option<&str> {
        present(&self.0.user_identity.access_key_id)
    }

    /// Returns when the caller's session began, as `eventTime` has it.
    #[must_use]
    pub fn session_began(&self) -> Option<&str> {
        Some(&self.0.user_identity.session_context.as_ref()?.attributes.creation_date)
    }

    /// Returns the caller's address.
    #[must_use]
    pub fn source_ip(&self) -> Option<std::net::IpAddr> {
        self.0.source_ip_address.parse().ok()
    }

    /// Returns the caller's user agent.
    #[must_use]
    pub fn user_agent(&self) -> Option<&str> {
        present(&self.0.user_agent)
    }

    /// Returns whether the Region itself has seen TLS. Otherwise a proxy may have ended it.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.0.tls_details.is_some() || self.access_key().is_none()
    }

    /// Returns the keys of a use, or `None` if the Region has refused it before it found them all.
    #[must_use]
    pub fn keys(&self) -> Option<Vec<RecordedKey<'_>>> {
        let Members { event_name, request_parameters: asked, resources, additional_event_data, .. } = &*self.0;
        let key = |action, name: &str, position: Option<&members::Resource>| {
            let Ok(KeyRef::Arn(arn)) = KeyRef::parse(&position?.arn) else { return None };
            let is_source = matches!(action, "Decrypt" | "ReEncryptFrom" | "Decapsulate");
            let material =
                if is_source { KeyMaterialId::parse(&additional_event_data.key_material_id).ok() } else { None };
            let encryption = match action {
                "ReEncryptFrom" => Some((asked.source_encryption_algorithm.as_str(), &asked.source_encryption_context)),
                "ReEncryptTo" => {
                    Some((asked.destination_encryption_algorithm.as_str(), &asked.destination_encryption_context))
                }
                "Encrypt" | "Decrypt" => Some((asked.encryption_algorithm.as_str(), &asked.encryption_context)),
                _ if action.starts_with("GenerateDataKey") => Some(("", &asked.encryption_context)),
                _ => None,
            };
            let encryption =
                encryption.map(|(algorithm, context)| (present(algorithm).unwrap_or("SYMMETRIC_DEFAULT"), context));
            Some(RecordedKey { action, named: KeyRef::parse(name).ok(), arn, is_source, material, encryption })
        };

        Some(match self.operation()? {
            KmsOperation::GenerateRandom => Vec::new(),
            // The record names a key once, also if it is both source and destination.
            KmsOperation::ReEncrypt => vec![
                key("ReEncryptFrom", &asked.source_key_id, resources.first())?,
                key("ReEncryptTo", &asked.destination_key_id, resources.last())?,
            ],
            _ => vec![key(event_name, &asked.key_id, resources.first())?],
        })
    }

    /// Returns the further condition keys that the record has, with their values.
    #[must_use]
    pub fn facts(&self) -> Vec<(String, &str)> {
        let asked = &self.0.request_parameters;
        let parameters = [
            ("kms:SigningAlgorithm", asked.signing_algorithm.as_str()),
            ("kms:MacAlgorithm", &asked.mac_algorithm),
            ("kms:KeyAgreementAlgorithm", &asked.key_agreement_algorithm),
            ("kms:EncapsulationAlgorithm", &asked.encapsulation_algorithm),
            ("kms:DataKeyPairSpec", &asked.key_pair_spec),
            ("kms:MessageType", present(&asked.message_type).unwrap_or("RAW")),
        ];
        let mut facts: Vec<_> =
            parameters.into_iter().filter_map(|(name, value)| Some((name.to_owned(), present(value)?))).collect();
        facts.extend(
            asked.request_metadata.iter().flatten().map(|(name, value)| (format!("xks:{name}"), value.as_str())),
        );

        for (member, value) in &self.0.additional_event_data.recipient {
            let register = member.trim_start_matches("attestationDocument").trim_start_matches("Enclave");
            let names = if register == "ImageDigest" { vec!["ImageSha384", "PCR0"] } else { vec![register] };
            facts.extend(names.into_iter().map(|name| (format!("kms:RecipientAttestation:{name}"), value.as_str())));
        }
        facts
    }

    /// Returns the terms of the session that this call has begun.
    #[must_use]
    pub fn session_start(&self) -> SessionStart<'_> {
        let Members { user_identity, request_parameters: asked, response_elements: issued, .. } = &*self.0;
        let provider = user_identity.identity_provider.split_once(":oidc-provider/").map(|(_, provider)| provider);
        SessionStart {
            access_key_id: &issued.credentials.access_key_id,
            role_arn: &asked.role_arn,
            role_session_name: &asked.role_session_name,
            external_id: asked.external_id.as_deref(),
            source_identity: issued.source_identity.as_deref(),
            policy: asked.policy.as_deref(),
            policy_arns: asked.policy_arns.iter().map(|policy| policy.arn.as_str()).collect(),
            tags: &asked.tags,
            transitive_tag_keys: &asked.transitive_tag_keys,
            token: provider.map(|provider| [provider, &user_identity.user_name, &issued.audience]),
        }
    }

    /// This is not generic, so it is compiled in this crate, which is optimised for speed.
    fn digest(&self) -> u64 {
        PLACES.hash_one(&self.0)
    }

    /// Returns a digest of what selects the policies and grants that decide about the call. It is valid in this process only.
    #[must_use]
    pub fn subject(&self) -> u64 {
        let Members { user_identity, event_name, request_parameters: asked, resources, .. } = &*self.0;
        let keys = [&asked.key_id, &asked.source_key_id, &asked.destination_key_id];
        DIGESTS.hash_one((user_identity, event_name, keys, resources))
    }

    /// Returns each name of the encryption contexts in lower case, with its value.
    pub(crate) fn context(&self) -> impl Iterator<Item = (String, &str)> {
        let asked = &self.0.request_parameters;
        let contexts =
            [&asked.encryption_context, &asked.source_encryption_context, &asked.destination_encryption_context];
        contexts.into_iter().flatten().map(|(name, value)| (lower_case(name), value.as_str()))
    }

    /// Empties the values of the encryption context that no decision reads, so that calls for different objects are equal.
    /// `is_tested` gets each name in lower case.
    pub fn keep_context(&mut self, is_tested: impl Fn(&str) -> bool) {
        let asked = &mut self.0.request_parameters;
        let contexts = [
            &mut asked.encryption_context,
            &mut asked.source_encryption_context,
            &mut asked.destination_encryption_context,
        ];
        for (name, value) in contexts.into_iter().flatten() {
            if !is_tested(&lower_case(name)) {
                value.clear();
            }
        }
    }
}

fn lower_case(name: &str) -> String {
    name.chars().flat_map(char::to_lowercase).collect()
}

fn present(text: &str) -> Option<&str> {
    if text.is_empty() { None } else { Some(text) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::assert_matches;

    fn read(operation: &str, parameters: &Value) -> ReadLine {
        let record = json!({
            "userIdentity": {"arn": "arn:aws:iam::111122223333:user/app"}, "eventSource": "kms.amazonaws.com", "eventName": operation,
            "requestParameters": parameters, "responseElements": null, "tlsDetails": {"tlsVersion": "TLSv1.3"}, "meridian": {"timeMillis": 7},
        });
        ReadLine::parse(&record.to_string()).0
    }

    #[test]
    fn calls_are_equal_if_they_differ_only_in_untested_values_and_survive_the_wire() {
        let [one, other_object, other_tenant] = [("a", "1"), ("a", "2"), ("b", "1")].map(|(tenant, object)| {
            let ReadLine::KeyUse(mut call) =
                read("Encrypt", &json!({"encryptionContext": {"Tenant": tenant, "object": object}}))
            else {
                panic!()
            };
            call.keep_context(|name| name == "tenant");
            call
        });
        assert_eq!(one, other_object);
        assert_ne!(one, other_tenant);
        assert_eq!(ReadLine::parse(&one.to_line()).0, ReadLine::KeyUse(one));
    }

    #[test]
    fn a_use_that_cannot_be_read_counts_as_missing() {
        let tags = json!({"tags": [{"tagKey": "a"}]});
        assert_eq!(read("Encrypt", &tags), ReadLine::Missing(1));
        assert_matches!(read("CreateKey", &tags), ReadLine::Regional(_));
        assert_eq!(read("Encrypt", &json!({"dryRun": true})), ReadLine::Other);
        assert_eq!(ReadLine::parse("{"), (ReadLine::Missing(1), None));
    }
}
