//! Parses records for searches.

use crate::record::Envelope;
use crate::summary::Term;
use crate::{CallerName, EventSource, Head, KeyRequest, RecordHash, RoleIdentity, Uuid};
use kms_types::{KeyId, RegionName, Timestamp};
use serde::Deserialize;
use std::borrow::Cow;
use std::ops::Deref;

/// The searchable members of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// When the event happened.
    pub time: Timestamp,
    /// `awsRegion`.
    pub region: String,
    /// `eventSource`.
    pub source: String,
    /// `eventName`.
    pub name: String,
    /// `eventID`, as text.
    pub event_id: String,
    /// `requestID`, as text.
    pub request_id: Option<String>,
    /// The ID that AWS gave the request, for a call of the external key store.
    pub aws_request_id: Option<String>,
    /// The caller's ARN, or its equivalent in `userIdentity`.
    pub principal: String,
    /// `sourceIPAddress`.
    pub source_address: String,
    /// `errorCode`; `None` for success.
    pub error_code: Option<String>,
    /// ARNs of the keys and aliases of the event.
    pub resources: Vec<String>,
    /// `meridian.controlLogIndex`.
    pub control_log_index: Option<u64>,
    /// Its position in the chain.
    pub head: Head,
}

impl Event {
    /// Parses a line of a log. Returns `None` if it is not a record. Does not check its hash; see [`crate::verify`].
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        RawEvent::parse_text(line)?.to_event()
    }
}

/// Reads the time of a record without parsing the rest. Its object comes after every text of a caller, and has the time
/// before those of the acknowledgements.
pub(crate) fn time_in(record: &[u8]) -> Option<Timestamp> {
    const MEMBER: &[u8] = b",\"timeMillis\":";
    let own = record.get(memchr::memmem::rfind(record, b"\"meridian\":{")?..)?;
    let rest = own.get(memchr::memmem::find(own, MEMBER)? + MEMBER.len()..)?;
    let digits = rest.get(..memchr::memchr(b',', rest)?)?;
    str::from_utf8(digits).ok()?.parse().ok().map(Timestamp::from_millis)
}

/// Returns `false` if a record certainly lacks a text, without parsing it. Records contain identifiers as they are, and
/// other texts with escapes.
pub(crate) fn may_contain(record: &str, text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    !text.bytes().all(is_plain) || memchr::memmem::find(record.as_bytes(), text.as_bytes()).is_some()
}

/// A text that is borrowed from its line unless it has escapes. Serde copies a plain `Cow` within an `Option`.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl Deref for Text<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl<'a> From<&'a str> for Text<'a> {
    fn from(text: &'a str) -> Self {
        Self(Cow::Borrowed(text))
    }
}

/// A record that borrows its texts from the line.
#[derive(Debug, Deserialize)]
pub(crate) struct RawEvent<'a> {
    #[serde(borrow, rename = "userIdentity")]
    identity: RawIdentity<'a>,
    #[serde(borrow, rename = "eventSource")]
    source: Cow<'a, str>,
    #[serde(borrow, rename = "eventName")]
    pub(crate) name: Cow<'a, str>,
    #[serde(borrow, rename = "awsRegion")]
    pub(crate) region: Cow<'a, str>,
    #[serde(borrow, rename = "sourceIPAddress")]
    source_address: Cow<'a, str>,
    #[serde(borrow, rename = "errorCode")]
    pub(crate) error_code: Option<Text<'a>>,
    #[serde(borrow, rename = "requestParameters")]
    parameters: Option<RawParameters<'a>>,
    #[serde(rename = "additionalEventData")]
    additional: Option<RawAdditional>,
    #[serde(borrow, rename = "requestID")]
    pub(crate) request_id: Option<Text<'a>>,
    #[serde(borrow, rename = "eventID")]
    event_id: Cow<'a, str>,
    #[serde(borrow, default)]
    resources: Vec<RawResource<'a>>,
    #[serde(borrow, rename = "recipientAccountId")]
    recipient: Option<Text<'a>>,
    #[serde(borrow, rename = "serviceEventDetails")]
    pub(crate) details: Option<RawDetails<'a>>,
    #[serde(borrow)]
    pub(crate) meridian: RawMeridian<'a>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawIdentity<'a> {
    #[serde(borrow)]
    arn: Option<Text<'a>>,
    #[serde(borrow)]
    principal_id: Option<Text<'a>>,
    #[serde(borrow)]
    access_key_id: Option<Text<'a>>,
    #[serde(borrow)]
    user_name: Option<Text<'a>>,
    #[serde(borrow)]
    invoked_by: Option<Text<'a>>,
    #[serde(borrow)]
    session_context: Option<RawSession<'a>>,
}

#[derive(Debug, Deserialize)]
struct RawSession<'a> {
    #[serde(borrow, rename = "sessionIssuer")]
    role: Option<RawRole<'a>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawRole<'a> {
    #[serde(borrow)]
    arn: Option<Text<'a>>,
    #[serde(borrow)]
    user_name: Option<Text<'a>>,
}

/// The members with which a caller can name a key, and what AWS sends with a call of the external key store.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawParameters<'a> {
    #[serde(borrow)]
    key_id: Option<KeyName<'a>>,
    #[serde(borrow)]
    source_key_id: Option<KeyName<'a>>,
    #[serde(borrow)]
    destination_key_id: Option<KeyName<'a>>,
    #[serde(borrow)]
    target_key_id: Option<KeyName<'a>>,
    request_metadata: Option<serde_json::Value>,
}

/// A record has the parameters as the caller has sent them, with any type.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum KeyName<'a> {
    Text(#[serde(borrow)] Text<'a>),
    OtherType(serde::de::IgnoredAny),
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawAdditional {
    failover_from: Option<serde::de::IgnoredAny>,
}

#[derive(Debug, Deserialize)]
struct RawResource<'a> {
    #[serde(borrow, rename = "ARN")]
    arn: Text<'a>,
}

/// Searchable details of service events.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RawDetails<'a> {
    #[serde(borrow)]
    key_id: Option<Text<'a>>,
    #[serde(borrow)]
    pub(crate) region: Option<Cow<'a, str>>,
    #[serde(borrow)]
    pub(crate) change: Option<Cow<'a, str>>,
    pub(crate) unrecorded_requests: Option<u64>,
    #[serde(default)]
    pub(crate) at_least: bool,
    #[serde(default)]
    pub(crate) first_millis: u64,
    #[serde(default)]
    pub(crate) last_millis: u64,
    pub(crate) went_on_after_damage_at: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RawMeridian<'a> {
    pub(crate) time_millis: u64,
    pub(crate) control_log_index: Option<u64>,
    #[serde(borrow)]
    chain: RawChain<'a>,
}

#[derive(Debug, Default, Deserialize)]
struct RawChain<'a> {
    sequence: u64,
    #[serde(borrow)]
    hash: Cow<'a, str>,
}

impl<'a> RawEvent<'a> {
    /// Parses a line without its end. Returns `None` if it is not a record.
    pub(crate) fn parse(line: &'a [u8]) -> Option<Self> {
        serde_json::from_slice(line).ok()
    }

    /// The same for a line that is known to be UTF-8, which saves a check for each member.
    pub(crate) fn parse_text(line: &'a str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }

    /// Returns what [`Self::parse`] gives for the record of a request, if none of its values was cut. It has no place in
    /// the chain yet.
    pub(crate) fn of_request(call: &'a Envelope<'a>, region: &'a RegionName) -> Option<Self> {
        let names = call.identity.names();
        let role = |role: &RoleIdentity<'a>| RawRole {
            arn: Some(role.role_arn.into()),
            user_name: Some(role.role_name.into()),
        };
        let identity = RawIdentity {
            arn: names.arn.map(Text::from),
            principal_id: names.principal_id.map(Text::from),
            access_key_id: names.access_key_id.map(Text::from),
            user_name: names.user_name.map(Text::from),
            invoked_by: names.invoked_by.map(Text::from),
            session_context: names.session.map(|session| RawSession { role: Some(role(session)) }),
        };

        let id = |id: Uuid| Cow::Owned(id.hyphenated().encode_lower(&mut Uuid::encode_buffer()).to_owned());
        let meridian = RawMeridian {
            time_millis: call.time.millis(),
            control_log_index: call.control_log_index,
            chain: RawChain::default(),
        };
        Some(Self {
            identity,
            source: call.source.as_str().into(),
            name: call.name.into(),
            region: region.as_str().into(),
            source_address: call.source_address.into(),
            error_code: call.error.map(|(code, _)| code.into()),
            parameters: Some(RawParameters::deserialize(call.parameters).ok()?),
            additional: Some(RawAdditional::deserialize(call.additional).ok()?),
            request_id: call.request_id.map(id).map(Text),
            event_id: id(call.event_id),
            resources: call.resources.iter().map(|resource| RawResource { arn: resource.arn.into() }).collect(),
            recipient: call.recipient.as_ref().map(|account| account.as_str().into()),
            details: None,
            meridian,
        })
    }

    /// Returns the request for the figures of its keys, if it is a successful one to KMS.
    pub(crate) fn key_request(&self) -> Option<KeyRequest> {
        if self.source != EventSource::Kms.as_str() || self.error_code.is_some() || self.resources.is_empty() {
            return None;
        }
        Some(KeyRequest::new(self.time(), &self.name, self.resources.iter().map(|resource| &*resource.arn)))
    }

    pub(crate) fn has_failed_over(&self) -> bool {
        self.additional.as_ref().is_some_and(|additional| additional.failover_from.is_some())
    }

    pub(crate) const fn time(&self) -> Timestamp {
        Timestamp::from_millis(self.meridian.time_millis)
    }

    /// Returns whether the request has this ID, here or in AWS.
    pub(crate) fn has_request_id(&self, id: &str) -> bool {
        self.request_id.as_deref() == Some(id) || self.aws_request_id() == Some(id)
    }

    fn aws_request_id(&self) -> Option<&str> {
        self.parameters.as_ref()?.request_metadata.as_ref()?.get("kmsRequestId")?.as_str()
    }

    /// Returns whether the event concerns a key: as a resource, or because the caller named it.
    pub(crate) fn is_about(&self, key: &KeyId) -> bool {
        let named = |text: &str| {
            let before = text.strip_suffix(key.as_str());
            before.is_some_and(|before| before.is_empty() || before.ends_with(":key/"))
        };
        self.key_names().any(named)
    }

    /// Returns the ARNs of the resources, and the names with which the caller or the Region has named keys.
    fn key_names(&self) -> impl Iterator<Item = &str> {
        let parameters = self.key_parameters().filter_map(|name| match name {
            KeyName::Text(text) => Some(text),
            KeyName::OtherType(_) => None,
        });
        let details = self.details.iter().filter_map(|details| details.key_id.as_ref());
        let resources = self.resources.iter().map(|resource| &resource.arn);
        resources.chain(parameters).chain(details).map(|name| &**name)
    }

    fn key_parameters(&self) -> impl Iterator<Item = &KeyName<'a>> {
        let members = self.parameters.iter().flat_map(|parameters| {
            [&parameters.key_id, &parameters.source_key_id, &parameters.destination_key_id, &parameters.target_key_id]
        });
        members.flatten()
    }

    /// Returns whether the caller has sent something else than a text as the name of a key.
    pub(crate) fn has_mistyped_key_name(&self) -> bool {
        self.key_parameters().any(|name| matches!(name, KeyName::OtherType(_)))
    }

    /// Returns whether the caller has this name, or is a session of this role.
    pub(crate) fn is_by(&self, principal: CallerName<'_>) -> bool {
        self.caller_names().any(|name| principal.means(name))
    }

    fn caller_names(&self) -> impl Iterator<Item = &str> {
        let identity = &self.identity;
        let names =
            [&identity.arn, &identity.principal_id, &identity.access_key_id, &identity.user_name, &identity.invoked_by];
        let role = identity.session_context.iter().flat_map(|session| &session.role);
        let of_role = role.flat_map(|role| [&role.arn, &role.user_name]);
        names.into_iter().chain(of_role).flatten().map(|name| &**name)
    }

    /// Adds every term by which a search or a look-up of events can find the record.
    pub(crate) fn add_terms(&self, terms: &mut Vec<Term>) {
        terms.extend([Term::operation(&self.name), Term::source(&self.source), Term::request(&self.event_id)]);
        terms.extend(self.request_id.as_deref().into_iter().chain(self.aws_request_id()).map(Term::request));
        terms.extend(self.key_names().map(Term::resource));

        terms.extend(self.recipient.as_deref().map(Term::account));
        terms.extend(self.caller_names().map(Term::principal));
        // CloudTrail's user name of a role session follows the colon in its unique ID.
        let session = self.identity.principal_id.as_deref().and_then(|id| id.split_once(':'));
        terms.extend(session.map(|(_, name)| Term::principal(name)));

        terms.push(Term::success(self.error_code.is_none()));
        terms.extend(self.error_code.as_deref().map(Term::error_code));
        if self.has_failed_over() {
            terms.push(Term::failover());
        }
    }

    pub(crate) fn to_event(&self) -> Option<Event> {
        let identity = &self.identity;
        let principal = [&identity.arn, &identity.invoked_by, &identity.principal_id].into_iter().flatten();
        let text = |text: &Option<Text<'_>>| text.as_deref().map(str::to_owned);
        Some(Event {
            time: self.time(),
            region: self.region.to_string(),
            source: self.source.to_string(),
            name: self.name.to_string(),
            event_id: self.event_id.to_string(),
            request_id: text(&self.request_id),
            aws_request_id: self.aws_request_id().map(str::to_owned),
            principal: principal.into_iter().next().map_or_else(String::new, |name| name.to_string()),
            source_address: self.source_address.to_string(),
            error_code: text(&self.error_code),
            resources: self.resources.iter().map(|resource| resource.arn.to_string()).collect(),
            control_log_index: self.meridian.control_log_index,
            head: Head { sequence: self.meridian.chain.sequence, hash: RecordHash::parse(&self.meridian.chain.hash)? },
        })
    }
}
