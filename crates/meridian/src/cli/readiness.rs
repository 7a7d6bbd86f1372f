//! `meridian readiness`: which uses of keys would stop with a Region, and what repairs them.

use super::audit::usual_mirror;
use super::cluster::ClusterArgs;
use super::time::{self, Point};
use crate::output::{self, Format};
use clap::Args;
use kms_client::readiness::{self, Expected, Forecast, KeyUseForecast, Question, Verdict};
use kms_client::text::{counted, grouped};
use std::path::PathBuf;
use std::time::Duration;

/// Most uses in a table without `--wide`.
const ROWS_MAX: usize = 50;

/// Forecast which applications would stop with a Region, by replaying its recent calls in the others.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian readiness --without us-east-1
  meridian readiness --principal role/billing --since 7d --to eu-west-1
  meridian readiness --expected stops.toml --output json      each Region in turn, every night

It changes nothing, and needs the permission `read`. Exits with 0 only if keys were used, and every
caller continues or is meant to stop. docs/replicas.md has the limits.")]
pub(crate) struct ReadinessArgs {
    /// The Region that is lost [default: each Region in turn].
    #[arg(long, value_name = "REGION")]
    without: Option<String>,
    /// A Region that programs fail over to; may be repeated [default: all others].
    #[arg(long, value_name = "REGION", value_delimiter = ',')]
    to: Vec<String>,
    /// Read the calls since this time: a duration ago such as 7d, a day in UTC such as 2026-11-28, or a timestamp.
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = past)]
    since: Point,
    /// Only the calls with this key: its ID, ARN or alias.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Only the calls of this user or role: a name such as orders or role/Shop, or an ARN.
    #[arg(long, value_name = "PRINCIPAL", value_parser = super::names::caller)]
    principal: Option<String>,
    /// A TOML file of callers that are meant to stop. Each `[[use]]` has a principal or a key, and may have an operation
    /// and `home`, the local Region.
    #[arg(long, value_name = "FILE")]
    expected: Option<PathBuf>,
    /// The directory of `meridian audit mirror`, for the calls of a Region that does not answer [default:
    /// `audit_mirror` of the cluster file].
    #[arg(long, value_name = "DIR")]
    mirror: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

/// Parses a point in time before now.
fn past(text: &str) -> Result<Point, String> {
    let point = Point::parse(text)?;
    let now = time::now();
    if point.start(now) >= now {
        return Err("must be in the past".to_owned());
    }
    Ok(point)
}

pub(crate) fn run(args: ReadinessArgs) -> anyhow::Result<()> {
    let expected = args.expected.as_deref().map(Expected::from_file).transpose()?;
    let client = args.cluster.connect()?;
    let (since, from) = match args.since {
        Point::Ago(duration) => (duration, None),
        point => (Duration::ZERO, Some(point.start(time::now()))),
    };
    let question = Question {
        without: args.without.map(|region| client.known(&region)).transpose()?,
        to: args.to.iter().map(|region| client.known(region)).collect::<Result<_, _>>()?,
        since,
        from,
        key: args.key,
        principal: args.principal,
        mirror: args.mirror.or_else(|| usual_mirror(&args.cluster)),
    };

    let mut forecast = super::runtime()?.block_on(readiness::forecast(&client, &question))?;
    for warning in expected.map(|expected| expected.mark(&mut forecast)).unwrap_or_default() {
        output::note(format_args!("meridian: warning: {warning}"));
    }
    match args.output {
        Format::Json => output::advice_json(&forecast)?,
        Format::Table => print(&forecast),
    }
    Ok(forecast.check()?)
}

fn print(forecast: &Forecast) {
    output::line(forecast.headline());
    forecast.gaps.iter().for_each(output::line);

    for period in &forecast.read {
        let uses = || forecast.uses.iter().filter(|usage| usage.local == period.region);
        let heading = if forecast.read.len() > 1 { format!("\nWithout {}:", period.region) } else { String::new() };
        print_table(&heading, uses().filter(|usage| usage.needs_attention()).map(|usage| (cells(usage), notes(usage))));
    }

    for (heading, remarks) in forecast.remarks() {
        let rows = remarks.iter().map(|remark| {
            let cells =
                vec![remark.caller.clone(), remark.key_label(), remark.operation.to_owned(), grouped(remark.calls)];
            (cells, vec![remark.cause.clone()])
        });
        print_table(&format!("\n{heading}:"), rows);
    }

    let staying = forecast.callers_of_one_region();
    if !staying.is_empty() {
        output::line(format_args!(
            "\nAllowed elsewhere, but seen in no other Region and not behind the agent:\n  {}",
            output::list(&staying, ", ")
        ));
    }
    output::line("");
    forecast.read.iter().filter_map(readiness::Period::sentence).for_each(output::line);
}

fn print_table(heading: &str, rows: impl Iterator<Item = (Vec<String>, Vec<String>)>) {
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        return;
    }

    let shown = rows.by_ref().take(if output::is_wide() { usize::MAX } else { ROWS_MAX });
    output::line(heading);
    output::line(output::table_with_sentences(&["CALLER", "KEY", "OPERATION", "CALLS"], "CAUSE", shown.collect()));
    if let more @ 1.. = rows.count() {
        output::line(format_args!("… and {more} more; --wide shows them"));
    }
}

fn cells(usage: &KeyUseForecast) -> Vec<String> {
    vec![usage.caller.clone(), usage.key_label(), usage.operation.to_owned(), grouped(usage.calls)]
}

fn notes(usage: &KeyUseForecast) -> Vec<String> {
    let label = match usage.verdict {
        Verdict::Stops if usage.stopped_calls < usage.calls => {
            format!("For {}: ", counted(grouped(usage.stopped_calls), "call"))
        }
        Verdict::Stops => String::new(),
        Verdict::Unknown | Verdict::Continues => "Unknown: ".to_owned(),
    };
    let cause = usage.cause.iter().map(|cause| format!("{label}{cause}"));
    cause.chain(usage.repair.iter().map(|repair| format!("Repair: {repair}"))).collect()
}
