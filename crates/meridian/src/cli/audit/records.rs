//! The options that select records, and their printed forms: unchanged, or their main members in a table.

use super::reconcile::key_of;
use crate::cli::names;
use crate::cli::time::{Point, now};
use crate::output::{self, Fit, Format, Layout};
use clap::Args;
use kms_audit::{Event, Filter, Found, WantedOutcome};
use kms_client::text::time;
use serde::{Serialize, Serializer};
use serde_json::Value;
use std::cell::RefCell;

const HEADER: [&str; 7] = ["TIME", "REGION", "SEQUENCE", "EVENT", "PRINCIPAL", "ERROR", "RESOURCE"];
/// A table with fewer rows gets the widths of its values.
const MEASURED_ROWS_MAX: usize = 10_000;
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
    /// Only requests of this caller: a name such as orders or role/Shop, an ARN, a unique ID or an access key ID.
    #[arg(long, value_parser = names::caller)]
    principal: Option<String>,
    /// Only this operation or event, such as Decrypt, kms:Decrypt or RotateKey.
    #[arg(long, value_parser = names::operation)]
    operation: Option<String>,
    /// Only records at or after this time: a duration ago such as 2h, a day in UTC such as 2026-11-28, or a timestamp
    /// such as 2026-11-28T17:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = Point::parse)]
    from: Option<Point>,
    /// Only records before this time, in the same forms. A day is included.
    #[arg(long, value_name = "TIME", value_parser = Point::parse)]
    to: Option<Point>,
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
        let now = now();
        let from = self.from.map(|from| from.start(now));
        let to = self.to.map(|to| to.end(now));
        if from.zip(to).is_some_and(|(from, to)| from > to) {
            return Err(crate::exit::Failure::usage("--from is after --to").into());
        }

        Ok(Filter {
            key: key_of(self.key.as_deref())?,
            principal: self.principal.clone(),
            operation: self.operation.clone(),
            from,
            to,
            outcome: self.outcome.as_deref().map(WantedOutcome::parse),
            request_id: self.request_id.clone(),
            only_failovers: self.failover,
        })
    }

    /// Returns the selected Region, if there is one.
    pub(super) fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }
}

/// Records that are read while they are printed as a JSON array, because there may be millions.
pub(super) struct Streamed<I>(pub(super) RefCell<I>);

impl<I: Iterator<Item = Found>> Serialize for Streamed<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.borrow_mut().by_ref().map(|found| as_json(&found)))
    }
}

pub(super) fn print(found: impl Iterator<Item = Found>, format: Format) -> anyhow::Result<()> {
    match format {
        Format::Json => output::streamed_json(&Streamed(RefCell::new(found)))?,
        Format::Table => print_table(found.map(|found| row(&found.event))),
    }
    Ok(())
}

/// Prints a table with bounded memory. A long one has the usual widths, because its later values are not read yet.
fn print_table(mut rows: impl Iterator<Item = Vec<String>>) {
    let first: Vec<_> = rows.by_ref().take(MEASURED_ROWS_MAX).collect();
    if first.len() < MEASURED_ROWS_MAX {
        output::line(FIT.table(&HEADER, first));
        return;
    }

    let layout = layout();
    output::line(layout.header());
    output::until_closed(first.into_iter().chain(rows).map(|row| layout.row(&row)));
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
fn as_json(found: &Found) -> Value {
    serde_json::from_str(&found.text).unwrap_or_else(|_| Value::String(found.text.clone()))
}
