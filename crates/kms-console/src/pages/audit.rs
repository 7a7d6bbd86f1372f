//! The audit records of all Regions in one list.

use crate::feeds::{RECORDS_MAX, Records};
use crate::json::{self, Line};
use crate::parts::{Badge, Command, Select, date, grouped, link, unknown_since};
use crate::visit::{Fields, Visit};
use askama::Template;
use axum::response::Response;
use kms_audit::{CallerName, Event, Filter, WantedOutcome, event_name};
use kms_client::keys::{aliases, is_alias};
use kms_client::watch::{Snapshot, Watched};
use kms_types::{KeyId, KeyRef, Timestamp};

/// The fields of the form, and the flags of `audit search` that they stand in for.
const FILTERS: [(&str, &str); 8] = [
    ("region", "--region"),
    ("key", "--key"),
    ("principal", "--principal"),
    ("operation", "--operation"),
    ("outcome", "--outcome"),
    ("request", "--request-id"),
    ("from", "--from"),
    ("to", "--to"),
];

#[derive(Template)]
#[template(path = "audit.html")]
struct Page<'a> {
    query: &'a Fields,
    region: Select,
    logs: Vec<Log>,
    failures: Vec<String>,
    records: Vec<Record>,
    older: Option<String>,
    command: Command,
}

struct Log {
    region: String,
    state: Badge,
    lines: Vec<String>,
}

struct Record {
    id: String,
    time: String,
    event: Event,
    /// The ID of its first key; empty if it has none.
    key: String,
    /// The alias of that key, or else its ID.
    key_name: String,
    /// The caller without the part of its ARN that all share.
    caller: String,
    outcome: Badge,
    /// The page that explains a denial.
    explanation: Option<String>,
    lines: Vec<Line>,
}

pub(crate) async fn show(visit: Visit) -> Response {
    let (query, all) = (&visit.query, &visit.snapshot.regions);
    let wanted = query.get("region");
    let regions: Vec<&Watched> = all.iter().filter(|it| wanted.is_empty() || it.name.as_str() == wanted).collect();
    let Records { records, failures } = match filter(query, &visit.snapshot) {
        Ok(filter) => visit.connection.feeds.read(
            &visit.connection.client,
            visit.app.options.mirror.as_deref(),
            &regions,
            &filter,
        ),
        Err(reason) => Records { records: Vec::new(), failures: vec![reason] },
    };
    let mut arguments = vec!["audit", "search", "--online"];
    arguments.extend(
        FILTERS.iter().flat_map(|(name, flag)| Some([*flag, query.get(name)]).filter(|it| !it[1].is_empty())).flatten(),
    );
    let older = records.last().filter(|_| records.len() == RECORDS_MAX as usize).and_then(|(oldest, _)| {
        // Records of the same millisecond may be beyond this page, so the next one includes it.
        let is_one_moment = records.first().is_some_and(|(newest, _)| newest.time == oldest.time);
        let to = i64::try_from(oldest.time.millis() + u64::from(!is_one_moment)).ok()?;
        let to = jiff::Timestamp::from_millisecond(to).ok()?.to_string();
        Some(link("audit", &FILTERS.map(|(name, _)| (name, if name == "to" { to.as_str() } else { query.get(name) }))))
    });
    let page = Page {
        query,
        region: Select::new("Region", "region", Some("all"), all.iter().map(|region| &region.name), wanted),
        logs: all.iter().map(log).collect(),
        failures,
        records: records.into_iter().map(|(event, line)| record(event, &line, &visit.snapshot)).collect(),
        older,
        command: visit.command(&arguments),
    };
    visit.page("Audit", "audit", &page)
}

fn filter(query: &Fields, snapshot: &Snapshot) -> Result<Filter, String> {
    let given = |name: &str| Some(query.get(name)).filter(|text| !text.is_empty());
    let caller = |text| CallerName::parse(text).map(|name| name.0.to_owned()).map_err(|why| format!("{text}: {why}"));
    let operation = |text| event_name(text).map(str::to_owned).map_err(|why| format!("{text}: {why}"));

    let from = given("from").map(time).transpose()?;
    let to = given("to").map(time).transpose()?;
    if from.zip(to).is_some_and(|(from, to)| from > to) {
        return Err("the period begins after its end".to_owned());
    }

    Ok(Filter {
        key: given("key").map(|text| named_key(text, query.get("region"), snapshot)).transpose()?,
        principal: given("principal").map(caller).transpose()?,
        operation: given("operation").map(operation).transpose()?,
        from,
        to,
        outcome: given("outcome").map(WantedOutcome::parse),
        request_id: given("request").map(str::to_owned),
        only_failovers: false,
    })
}

fn time(text: &str) -> Result<Timestamp, String> {
    match text.parse::<jiff::Timestamp>() {
        Ok(time) => Ok(Timestamp::from_millis(u64::try_from(time.as_millisecond()).unwrap_or_default())),
        Err(_form) => Err(format!("{text} is not a time; write it like 2026-11-28T17:00:00Z")),
    }
}

/// Returns the key that a text names. An alias is looked up in `region`, or in all Regions if that is empty.
fn named_key(text: &str, region: &str, snapshot: &Snapshot) -> Result<KeyId, String> {
    let mut named = text.to_owned();
    if is_alias(text) {
        let mut targets = snapshot.targets_of(text);
        targets.retain(|(name, _)| region.is_empty() || name == region);
        named = aliases::only_key(text, &targets).map_err(|error| error.to_string())?;
    }

    key_id(&named).ok_or_else(|| format!("{text} is not a key ID, a key ARN or an alias such as alias/orders"))
}

fn key_id(text: &str) -> Option<KeyId> {
    match KeyRef::parse(text).ok()? {
        KeyRef::Id(key_id) => Some(key_id),
        KeyRef::Arn(arn) => Some(arn.key_id),
        KeyRef::Alias(_) | KeyRef::AliasArn(_) => None,
    }
}

fn log(region: &Watched) -> Log {
    let name = region.name.to_string();
    let (Ok(status), Some(detail)) = (&region.answer, &region.detail) else {
        return Log {
            region: name,
            state: Badge::unknown("unknown"),
            lines: vec![format!("Records {}", unknown_since(region))],
        };
    };
    let (audit, records) = (&status.audit, grouped(status.audit.head.sequence));
    let signed =
        detail.countersigned_sequence.map_or_else(|| "none".to_owned(), |last| format!("up to {}", grouped(last)));
    let breaks = detail.audit_breaks.iter().map(|declared| {
        let lost = declared.lost_sequence.map(|lost| format!(", signed up to {lost}")).unwrap_or_default();
        format!("Break at {}: continues after record {}{lost}", date(declared.at_ms), declared.present_sequence)
    });
    Log {
        region: name,
        state: if audit.state == "writing" { Badge::good("writing") } else { Badge::bad(&audit.state) },
        lines: [format!("{records} records, {signed} countersigned")].into_iter().chain(breaks).collect(),
    }
}

fn record(event: Event, line: &str, snapshot: &Snapshot) -> Record {
    let key = event.resources.iter().find_map(|arn| key_id(arn)).map(|key| key.to_string()).unwrap_or_default();
    let caller = event.principal.strip_prefix("arn:").and_then(|rest| rest.splitn(5, ':').nth(4));
    let is_denied = WantedOutcome::Denied.admits(event.error_code.as_deref()) && event.source.starts_with("kms.");
    Record {
        // A former log of the Region has the same sequence numbers.
        id: format!("{}-{}-{}", event.region, event.head.sequence, event.time.millis()),
        time: date(event.time.millis()),
        key_name: snapshot.alias_of(&key).unwrap_or(&key).to_owned(),
        key,
        caller: caller.unwrap_or(&event.principal).to_owned(),
        outcome: event.error_code.as_ref().map_or_else(|| Badge::good("success"), Badge::bad),
        explanation: is_denied.then(|| explanation(&event, line)),
        lines: json::lines(line, None),
        event,
    }
}

/// Returns the page that explains the decision about the request of a record.
fn explanation(event: &Event, line: &str) -> String {
    let record: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let parameter = |name: &str| record.get("requestParameters").and_then(|parameters| parameters.get(name));
    let context = parameter("encryptionContext").and_then(|context| context.as_object()).into_iter().flatten();
    let context: Vec<String> = context.filter_map(|(key, value)| Some(format!("{key}={}", value.as_str()?))).collect();
    let key = parameter("keyId").and_then(|key| key.as_str()).or(event.resources.first().map(String::as_str));
    let fields = [
        ("principal", event.principal.as_str()),
        ("action", &format!("kms:{}", event.name)),
        ("key", key.unwrap_or_default()),
        ("context", &context.join("\n")),
        ("facts", &facts(&record).join("\n")),
        ("region", &event.region),
        ("recorded", "denied"),
    ];
    link("access", &fields)
}

/// Returns the condition keys that a record shows, each as `KEY=VALUE`.
fn facts(record: &serde_json::Value) -> Vec<String> {
    let text = |path: &str| record.pointer(path)?.as_str();
    let metadata = record.pointer("/requestParameters/requestMetadata").and_then(|members| members.as_object());
    let of_request = [
        ("aws:SourceIp", text("/sourceIPAddress").filter(|address| address.parse::<std::net::IpAddr>().is_ok())),
        ("aws:UserAgent", text("/userAgent")),
        (
            "kms:EncryptionAlgorithm",
            text("/requestParameters/encryptionAlgorithm").or(metadata.map(|_| "SYMMETRIC_DEFAULT")),
        ),
    ];
    let of_aws = metadata.into_iter().flatten().map(|(name, value)| (format!("xks:{name}"), value.as_str()));
    let all = of_request.into_iter().map(|(key, value)| (key.to_owned(), value)).chain(of_aws);
    // A caller's line break must not begin another fact.
    all.filter_map(|(key, value)| Some(format!("{key}={}", value?.replace(char::is_control, " ")))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_explanation_of_a_denied_call_of_aws_gets_its_condition_keys() {
        let metadata = serde_json::json!({"kmsViaService": "s3\nxks:kmsKeyArn=forged"});
        let record =
            serde_json::json!({"sourceIPAddress": "192.0.2.7", "requestParameters": {"requestMetadata": metadata}});
        let expected = [
            "aws:SourceIp=192.0.2.7",
            "kms:EncryptionAlgorithm=SYMMETRIC_DEFAULT",
            "xks:kmsViaService=s3 xks:kmsKeyArn=forged",
        ];
        assert_eq!(facts(&record), expected);
    }
}
