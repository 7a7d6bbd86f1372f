//! The audit record: one line of canonical JSON in CloudTrail's form for KMS, without its position in the chain.
//!
//! Members have a fixed order. Meridian's additions to CloudTrail's members are under `meridian`; callers of the API
//! never see them. Every value has a maximum length: long texts are truncated and end in `…`, parameters or elements
//! that are too long in total are replaced by their length and SHA-256, and `meridian.cutValues` counts both.

use crate::calendar::{Day, event_time};
use crate::event::RawEvent;
use crate::fields::Fields;
use crate::json::JsonLine;
use crate::{CHAIN_BYTES_MAX, Decision, Elements, EventSource, Identity, Uuid};
use kms_types::{AccountId, RegionName, Timestamp};
use sha2::{Digest as _, Sha256};
use std::fmt;

/// Longest record, in bytes, including its chain members and end of line.
pub const RECORD_BYTES_MAX: usize = 192 * 1024;
/// The operations of the records that one Region may write for the log of another.
pub const PASSED_ON_OPERATIONS: [&str; 2] = ["CreateKey", "UpdatePrimaryRegion"];
/// Longest name in a record, in bytes as written.
pub(crate) const NAME_BYTES_MAX: usize = 1024;
/// Longest error message, in bytes as written. Validation messages repeat values of the caller.
const MESSAGE_BYTES_MAX: usize = 4 * 1024;
/// Longest parameters and longest elements, in bytes. A policy with a description and 50 tags fits.
const SECTION_BYTES_MAX: usize = 64 * 1024;
/// Longest `additionalEventData`, in bytes.
const ADDITIONAL_BYTES_MAX: usize = 8 * 1024;
/// Most resources in a record. No operation has more than two.
const RESOURCES_MAX: usize = 4;
/// The version of CloudTrail's record format.
const EVENT_VERSION: &str = "1.11";
/// The version of the members under `meridian`.
const MERIDIAN_VERSION: u64 = 1;

/// A record that is ready for the chain.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    time: Timestamp,
    event_id: Uuid,
    read_only: bool,
    /// The line up to the end of the last member before `meridian.chain`.
    body: Vec<u8>,
    /// `None` for the rare records that only their line describes exactly: events, drafts, and those with cut values.
    fields: Option<Box<Fields>>,
}

impl Record {
    /// Returns when the event happened.
    #[must_use]
    pub const fn time(&self) -> Timestamp {
        self.time
    }

    /// Returns its `eventID`.
    #[must_use]
    pub const fn event_id(&self) -> Uuid {
        self.event_id
    }

    /// Returns whether its operation changes nothing.
    #[must_use]
    pub const fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// Returns the UTC day of the event.
    pub(crate) fn day(&self) -> Day {
        Day::of(self.time)
    }

    /// Returns the line without its chain members.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Returns its fields, if they are known without parsing.
    pub(crate) fn fields(&self) -> Option<&Fields> {
        self.fields.as_deref()
    }

    /// Returns the record of a change from a stored [`Self::body`]; `None` if the bytes are not the record with this ID.
    ///
    /// The record gets the time `now`, because searches expect a log in the order of time. Its former time becomes
    /// `meridian.requestTimeMillis`.
    #[must_use]
    pub fn late(event_id: Uuid, body: &[u8], now: Timestamp) -> Option<Self> {
        const EVENT_TIME: &str = r#","eventTime":""#;
        const TIME_MILLIS: &str = r#","meridian":{"version":1,"timeMillis":"#;

        let text = str::from_utf8(body).ok().filter(|text| !text.contains('\n'))?;
        let members: serde_json::Value = serde_json::from_str(&format!("{text}}}}}")).ok()?;
        if members.get("eventID")?.as_str()? != event_id.to_string() {
            return None;
        }

        // The first member precedes every name that a caller chooses, and the second one follows them.
        let (identity, rest) = text.split_once(EVENT_TIME)?;
        let (_former_time, rest) = rest.split_once('"')?;
        let (request, former_millis_and_rest) = rest.rsplit_once(TIME_MILLIS)?;

        let time = event_time(now);
        let millis = now.millis();
        let body = format!(
            r#"{identity}{EVENT_TIME}{time}"{request}{TIME_MILLIS}{millis},"requestTimeMillis":{former_millis_and_rest}"#
        );
        Some(Self { time: now, event_id, read_only: false, body: body.into_bytes(), fields: None })
    }

    /// Returns the record that the Region `from` has written for the log of `region`, as [`Self::late`] does. Returns `None`
    /// unless it is one of the two calls that CloudTrail has in a second Region.
    #[must_use]
    pub fn passed_on(event_id: Uuid, body: &[u8], [from, region]: [&RegionName; 2], now: Timestamp) -> Option<Self> {
        let mut record = Self::late(event_id, body, now)?;
        record.body.extend(format!(r#","calledRegion":"{from}""#).bytes());

        let line = [&record.body[..], br#","chain":{"sequence":0,"hash":""}}}"#].concat();
        let event = RawEvent::parse(&line)?;
        let is_allowed = PASSED_ON_OPERATIONS.contains(&&*event.name)
            && event.region == region.as_str()
            && event.details.is_none()
            && event.meridian.control_log_index.is_none()
            && record.body.len() + CHAIN_BYTES_MAX <= RECORD_BYTES_MAX;
        is_allowed.then_some(record)
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record").field("time", &self.time).field("body", &String::from_utf8_lossy(&self.body)).finish()
    }
}

/// A key or an alias of an event. CloudTrail gives both the resource type of a key.
#[derive(Clone, Copy, Debug)]
pub struct Resource<'a> {
    /// Its ARN.
    pub arn: &'a str,
    /// The account that owns it.
    pub account: AccountId,
}

/// The TLS connection of a request.
#[derive(Clone, Copy, Debug)]
pub struct Tls<'a> {
    /// Such as `TLSv1.3`.
    pub version: &'a str,
    /// Such as `TLS_AES_128_GCM_SHA256`.
    pub cipher_suite: &'a str,
    /// The requested host name.
    pub host: &'a str,
}

/// The cause of an event (`eventType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventType {
    ApiCall,
    ServiceEvent,
}

/// The members of a record.
pub(crate) struct Envelope<'a> {
    pub(crate) event_id: Uuid,
    pub(crate) request_id: Option<Uuid>,
    pub(crate) time: Timestamp,
    pub(crate) source: EventSource,
    pub(crate) name: &'a str,
    pub(crate) event_type: EventType,
    pub(crate) read_only: bool,
    pub(crate) identity: Identity<'a>,
    pub(crate) source_address: &'a str,
    pub(crate) user_agent: &'a str,
    pub(crate) tls: Option<Tls<'a>>,
    /// Code and message.
    pub(crate) error: Option<(&'a str, &'a str)>,
    pub(crate) parameters: &'a Elements<'a>,
    pub(crate) response: &'a Elements<'a>,
    pub(crate) additional: &'a Elements<'a>,
    pub(crate) resources: &'a [Resource<'a>],
    pub(crate) recipient: Option<AccountId>,
    pub(crate) decision: Option<Decision<'a>>,
    pub(crate) control_log_index: Option<u64>,
}

impl Envelope<'_> {
    /// Writes the record. `details` writes `serviceEventDetails`, and `ours` writes further members under `meridian`.
    pub(crate) fn record(
        &self,
        region: &RegionName,
        details: impl FnOnce(&mut JsonLine),
        ours: impl FnOnce(&mut JsonLine),
    ) -> Record {
        let mut line = JsonLine::open_line();
        self.write_event(&mut line, region);
        self.write_request(&mut line);
        self.write_context(&mut line, details);
        self.write_ours(&mut line, ours);

        let is_as_given = self.event_type == EventType::ApiCall && line.cut_values() == 0;
        let fields = if is_as_given { Fields::of_request(self, region).map(Box::new) } else { None };
        Record { time: self.time, event_id: self.event_id, read_only: self.read_only, body: line.into_bytes(), fields }
    }

    fn write_event(&self, line: &mut JsonLine, region: &RegionName) {
        line.word("eventVersion", EVENT_VERSION);
        self.identity.write(line);
        line.event_time("eventTime", self.time);
        line.word("eventSource", self.source.as_str());
        line.text("eventName", self.name, NAME_BYTES_MAX);
        line.word("awsRegion", region.as_str());
        line.text("sourceIPAddress", self.source_address, NAME_BYTES_MAX);
        line.text("userAgent", self.user_agent, NAME_BYTES_MAX);
        if let Some((code, message)) = self.error {
            line.text("errorCode", code, NAME_BYTES_MAX);
            if !message.is_empty() {
                line.text("errorMessage", message, MESSAGE_BYTES_MAX);
            }
        }
    }

    fn write_request(&self, line: &mut JsonLine) {
        write_section(line, "requestParameters", self.parameters, SECTION_BYTES_MAX);
        write_section(line, "responseElements", self.response, SECTION_BYTES_MAX);
        if !self.additional.is_empty() {
            write_section(line, "additionalEventData", self.additional, ADDITIONAL_BYTES_MAX);
        }
        if let Some(request_id) = &self.request_id {
            line.uuid("requestID", request_id);
        }
        line.uuid("eventID", &self.event_id);
        line.flag("readOnly", self.read_only);
        if !self.resources.is_empty() {
            write_resources(line, self.resources);
        }
    }

    fn write_context(&self, line: &mut JsonLine, details: impl FnOnce(&mut JsonLine)) {
        let event_type = match self.event_type {
            EventType::ApiCall => "AwsApiCall",
            EventType::ServiceEvent => "AwsServiceEvent",
        };
        line.word("eventType", event_type);
        line.flag("managementEvent", true);
        if let Some(recipient) = &self.recipient {
            line.account("recipientAccountId", recipient);
        }
        if self.event_type == EventType::ServiceEvent {
            line.open("serviceEventDetails");
            details(line);
            line.close();
        }
        line.word("eventCategory", "Management");
        if let Some(tls) = &self.tls {
            line.open("tlsDetails");
            line.text("tlsVersion", tls.version, NAME_BYTES_MAX);
            line.text("cipherSuite", tls.cipher_suite, NAME_BYTES_MAX);
            line.text("clientProvidedHostHeader", tls.host, NAME_BYTES_MAX);
            line.close();
        }
    }

    fn write_ours(&self, line: &mut JsonLine, ours: impl FnOnce(&mut JsonLine)) {
        line.open("meridian");
        line.number("version", MERIDIAN_VERSION);
        line.number("timeMillis", self.time.millis());
        if let Some(index) = self.control_log_index {
            line.number("controlLogIndex", index);
        }
        if let Some(decision) = &self.decision {
            decision.write(line);
        }
        ours(line);
        if line.cut_values() > 0 {
            line.number("cutValues", line.cut_values());
        }
    }
}

/// Writes parameters or elements. If they are too long, writes their length and hash instead.
fn write_section(line: &mut JsonLine, name: &str, elements: &Elements<'_>, bytes_max: usize) {
    if elements.is_empty() {
        return line.null(name);
    }
    let (before, cut_before) = (line.length(), line.cut_values());
    line.open(name);
    let start = line.length() - 1;
    elements.write(line);
    line.close();
    let written = line.since(start);
    if written.len() > bytes_max {
        let (length, digest) = (u64::try_from(written.len()).unwrap_or(u64::MAX), Sha256::digest(written));
        line.rewind(before, cut_before);
        line.count_cut();
        line.open(name);
        line.flag("omitted", true);
        line.number("originalBytes", length);
        line.hex("sha256", &digest);
        line.close();
    }
}

fn write_resources(line: &mut JsonLine, resources: &[Resource<'_>]) {
    line.open_list("resources");
    for resource in resources.iter().take(RESOURCES_MAX) {
        line.open_item();
        line.account("accountId", &resource.account);
        line.word("type", "AWS::KMS::Key");
        line.text("ARN", resource.arn, NAME_BYTES_MAX);
        line.close();
    }
    line.close_list();
    if resources.len() > RESOURCES_MAX {
        line.count_cut();
    }
}
