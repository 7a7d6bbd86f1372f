//! `meridian audit tail` and `search`: prints records unchanged, or their main members in a table.

use super::cloudtrail::RecordsFile;
use super::mirrored::Mirrored;
use super::places::Source;
use super::reconcile::key_of;
use crate::exit::Failure;
use crate::output::{self, Fit, Format, Layout};
use clap::Args;
use kms_audit::{ArchiveNote, ArchivedDay, Day, Event, Excerpt, Filter, Found, Search, WantedOutcome, tail as last_of};
use kms_client::text::time;
use kms_proto::cluster::v1::AuditFilter;
use kms_types::{RegionName, Timestamp};
use serde_json::Value;

const HEADER: [&str; 7] = ["TIME", "REGION", "SEQUENCE", "EVENT", "PRINCIPAL", "ERROR", "RESOURCE"];
/// With the longest usual name of a Region, these widths fill a line.
const FIT: Fit<'static> = Fit {
    optional: &["SEQUENCE"],
    least: &[("REGION", 14), ("EVENT", 20), ("PRINCIPAL", 14), ("ERROR", 12), ("RESOURCE", 10)],
};

/// The options that select records.
#[derive(Debug, Args)]
pub(super) struct FilterArgs {
    /// Only this Region.
    #[arg(long)]
    region: Option<String>,
    /// Only records about this key (key ID, ARN or alias). An alias means the key that it points to now.
    #[arg(long)]
    pub(super) key: Option<String>,
    /// Only requests of this caller: an ARN, a user or role name, a unique ID or an access key ID.
    #[arg(long)]
    principal: Option<String>,
    /// Only this operation or event, such as Decrypt or RotateKey.
    #[arg(long)]
    operation: Option<String>,
    /// Only records at or after this time (RFC 3339, such as 2026-11-28T17:00:00Z).
    #[arg(long, value_name = "TIME")]
    from: Option<String>,
    /// Only records before this time.
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Only this outcome: `success`, `failure`, `denied`, or an error code.
    #[arg(long)]
    outcome: Option<String>,
    /// Only the records of the request with this ID.
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only calls that the agent has failed over from another Region.
    #[arg(long)]
    failover: bool,
}

impl FilterArgs {
    /// Parses the options.
    pub(super) fn filter(&self) -> anyhow::Result<Filter> {
        Ok(Filter {
            key: key_of(self.key.as_deref())?,
            principal: self.principal.clone(),
            operation: self.operation.clone(),
            from: self.from.as_deref().map(instant).transpose()?,
            to: self.to.as_deref().map(instant).transpose()?,
            outcome: self.outcome.as_deref().map(WantedOutcome::parse),
            request_id: self.request_id.clone(),
            only_failovers: self.failover,
        })
    }

    /// Returns the selected Region, if there is one.
    pub(super) fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    /// Converts the options for a request to a Region.
    pub(super) fn asked(&self) -> anyhow::Result<AuditFilter> {
        let filter = self.filter()?;
        Ok(AuditFilter {
            key_id: filter.key.map(|key| key.to_string()).unwrap_or_default(),
            principal: filter.principal.unwrap_or_default(),
            operation: filter.operation.unwrap_or_default(),
            from_ms: filter.from.map(Timestamp::millis),
            to_ms: filter.to.map(Timestamp::millis),
            outcome: self.outcome.clone().unwrap_or_default(),
            request_id: filter.request_id.unwrap_or_default(),
            only_failovers: filter.only_failovers,
        })
    }

    pub(super) fn admits(&self, region: &RegionName) -> bool {
        self.region.as_deref().is_none_or(|wanted| wanted == region.as_str())
    }
}

pub(super) fn tail(source: &Source, count: usize, args: &FilterArgs, format: Format) -> anyhow::Result<()> {
    let filter = args.filter()?;
    let mut found = Vec::new();
    for log in source.logs()?.logs.iter().filter(|log| args.admits(log.files.log().region())) {
        found.extend(last_of(&log.files, &filter, count)?);
    }
    print(found, format)
}

pub(super) fn search(
    logs: &[Excerpt],
    mirrored: &Mirrored,
    limit: usize,
    args: &FilterArgs,
    format: Format,
) -> anyhow::Result<()> {
    let mut found = Vec::new();
    each(logs, mirrored, limit, args, |record| {
        found.push(record);
        Ok(())
    })?;
    print(found, format)
}

/// Prints records in the form of CloudTrail's files.
pub(super) fn export(logs: &[Excerpt], mirrored: &Mirrored, limit: usize, args: &FilterArgs) -> anyhow::Result<()> {
    let mut file = RecordsFile::on_stdout()?;
    each(logs, mirrored, limit, args, |record| file.add(&record.text))?;
    Ok(file.end()?)
}

/// Passes the matching records to `take`, Region by Region, oldest first: those of the mirror, and then those that it lacks.
fn each(
    logs: &[Excerpt],
    mirrored: &Mirrored,
    limit: usize,
    args: &FilterArgs,
    mut take: impl FnMut(Found) -> Result<(), Failure>,
) -> anyhow::Result<()> {
    let filter = args.filter()?;
    for log in logs.iter().filter(|log| args.admits(log.files.log().region())) {
        let region = log.files.log().region();
        let mut seen = mirrored.search(region, &filter, limit, &mut take)?;
        note_unsearched(log, &filter);
        let mut records = Search::new(log.files.clone(), filter.clone());
        while let Some(record) = (!seen.exceeds(limit)).then(|| records.next()).flatten().transpose()? {
            if seen.admits(region, &record, limit)? {
                take(record)?;
            }
        }
        if let lines @ 1.. = records.unreadable() {
            output::note(format_args!("{region}: {lines} lines are no records; `meridian audit verify` names them"));
        }
    }
    let regions: Vec<RegionName> = logs.iter().map(|log| log.files.log().region().clone()).collect();
    for region in mirrored.regions_except(&regions).iter().filter(|region| args.admits(region)) {
        mirrored.search(region, &filter, limit, &mut take)?;
    }
    Ok(())
}

/// Says that a search lacks the records before a time.
pub(super) fn note_removed(log: &str, before_ms: u64) {
    output::note(format_args!(
        "{log}: records before {} were archived or have expired, and are not searched. --data-dir reads an archive",
        time(before_ms)
    ));
}

/// Says if records of the searched period were archived or have expired.
fn note_unsearched(log: &Excerpt, filter: &Filter) {
    let Some((note, ArchivedDay { day, .. })) = log.last_unread() else { return };
    if filter.from.is_some_and(|from| *day < Day::of(from)) {
        return;
    }

    let ArchiveNote { log, place, .. } = note;
    let region = log.region();
    if note.has_expired() {
        output::note(format_args!("{region}: records of the days up to {day} have expired"));
    } else {
        output::note(format_args!(
            "{region}: days up to {day} were moved to {place} and are not searched; name their folder with --archive"
        ));
    }
}

pub(super) fn print(mut found: Vec<Found>, format: Format) -> anyhow::Result<()> {
    found.sort_by(|a, b| (a.event.time, &a.event.region).cmp(&(b.event.time, &b.event.region)));
    match format {
        Format::Json => output::json(&found.iter().map(as_json).collect::<Vec<_>>())?,
        Format::Table => output::line(table(&found)),
    }
    Ok(())
}

/// Formats the main members of records.
fn table(found: &[Found]) -> String {
    FIT.table(&HEADER, found.iter().map(|found| row(&found.event)))
}

/// Returns the layout for records that are printed as they are read.
pub(super) fn layout() -> Layout<'static> {
    FIT.layout(&HEADER, &[20, 14, 8, 24, 40, 24, 36])
}

/// Returns the main members of one record. Without `--wide`, ARNs and error codes lack what most of them share.
pub(super) fn row(event: &Event) -> Vec<String> {
    let principal = event.principal.as_str();
    let error = event.error_code.as_deref().unwrap_or("-");
    let resource = event.resources.first().map_or("-", String::as_str);
    let short = [
        without_account(principal).trim_start_matches("user/").trim_start_matches("assumed-role/"),
        error.trim_end_matches("Exception"),
        without_account(resource).trim_start_matches("key/"),
    ];
    let position = [time(event.time.millis()), event.region.clone(), event.head.sequence.to_string()];
    let rest = if output::is_wide() { [principal, error, resource] } else { short };
    position.into_iter().chain([event.name.clone()]).chain(rest.map(str::to_owned)).collect()
}

/// Returns the last part of an ARN, such as `user/alice`. Any other text stays as it is.
fn without_account(text: &str) -> &str {
    text.strip_prefix("arn:").and_then(|rest| rest.splitn(5, ':').nth(4)).unwrap_or(text)
}

/// Returns a record as it is in its file.
pub(super) fn as_json(found: &Found) -> Value {
    serde_json::from_str(&found.text).unwrap_or_else(|_| Value::String(found.text.clone()))
}

fn instant(text: &str) -> anyhow::Result<Timestamp> {
    let parsed: jiff::Timestamp = text
        .parse()
        .map_err(|_form| Failure::usage(format!("{text} is not a time; write it like 2026-11-28T17:00:00Z")))?;
    let millis = u64::try_from(parsed.as_millisecond()).unwrap_or_default();
    Ok(Timestamp::from_millis(millis))
}
