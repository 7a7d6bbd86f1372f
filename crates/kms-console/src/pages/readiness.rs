//! Callers by Regions: whose uses would stop with which Region, and why.

use crate::memo::{Reading, Refresh};
use crate::parts::{Badge, Command, Prose, grouped};
use crate::visit::Visit;
use askama::Template;
use axum::response::Response;
use kms_client::readiness::{self, Forecast, KeyUseForecast, Period, Question, Verdict};
use kms_client::text::key_uses;
use std::collections::BTreeMap;
use std::time::Duration;

/// Longest time for a forecast. A busy cluster gets one for a shorter period, which the page states.
const LIMIT: Duration = Duration::from_secs(10);
/// Pause between two forecasts. Each reads the audit logs, and is recorded in them.
const PAUSE: Duration = Duration::from_secs(30);
/// The same for the overview, which may stay open all day.
const PAUSE_OF_OVERVIEW: Duration = Duration::from_secs(600);
/// Longest time for the plans behind the commands.
const COMMANDS_LIMIT: Duration = Duration::from_secs(5);
/// Most rows of each table. The worst come first.
const ROWS_MAX: usize = 200;

#[derive(Template)]
#[template(path = "readiness.html")]
struct Page<'a> {
    forecast: Option<&'a Forecast>,
    note: String,
    has_failed: bool,
    callers: Vec<Caller<'a>>,
    problems: Vec<Problem<'a>>,
    periods: Vec<String>,
    is_truncated: bool,
    command: Command,
}

struct Caller<'a> {
    first_use: &'a KeyUseForecast,
    /// One for each Region.
    cells: Vec<Badge>,
}

struct Problem<'a> {
    usage: &'a KeyUseForecast,
    calls: String,
    verdict: Badge,
    cause: String,
    repair: Prose,
}

/// Returns the last forecast for the loss of one Region, or of each Region in turn.
pub(super) async fn read_forecast(visit: &Visit, without: Option<String>) -> Reading<Forecast> {
    read_after(visit, without, Refresh { pause: PAUSE, ..visit.always() }).await
}

/// Returns the last forecast of the page, without waiting for one. It is renewed rarely, once it has found uses.
pub(super) async fn last_forecast(visit: &Visit) -> Reading<Forecast> {
    let rarely = Refresh { pause: PAUSE_OF_OVERVIEW, is_short: false, ..visit.always() };
    let last = read_after(visit, None, rarely).await;
    if last.value.as_ref().is_some_and(|forecast| forecast.uses.is_empty()) {
        return read_after(visit, None, Refresh { pause: PAUSE, ..rarely }).await;
    }
    last
}

async fn read_after(visit: &Visit, without: Option<String>, refresh: Refresh) -> Reading<Forecast> {
    let name = format!("readiness {without:?}");
    let (client, mirror) = (visit.client(), visit.app.options.mirror.clone());
    let read = async move {
        let without = without.map(|region| client.known(&region)).transpose()?;
        let question = Question { without, since: readiness::USUAL_PERIOD, mirror, ..Question::default() };
        let mut forecast = readiness::forecast_within(&client, &question, LIMIT).await?;
        // The plan of a move shows no repairs.
        if question.without.is_none() {
            readiness::add_commands(&client, &mut forecast, COMMANDS_LIMIT).await;
        }
        Ok::<_, kms_client::ClientError>(forecast)
    };
    visit.read(name, refresh, read).await
}

pub(crate) async fn show(visit: Visit) -> Response {
    let Reading { value, note, has_failed } = read_forecast(&visit, None).await;

    let forecast = value.as_deref();
    let uses = forecast.iter().flat_map(|forecast| &forecast.uses);
    let problems: Vec<_> = uses.filter_map(|usage| problem(&visit, usage)).take(ROWS_MAX).collect();
    let callers = forecast.map(callers).unwrap_or_default();
    let remarks = forecast.into_iter().flat_map(Forecast::remarks).map(|(_, remarks)| remarks.len());
    let page = Page {
        forecast,
        note,
        has_failed,
        is_truncated: remarks.chain([problems.len(), callers.len()]).any(|rows| rows >= ROWS_MAX),
        callers,
        problems,
        periods: forecast.iter().flat_map(|forecast| &forecast.read).filter_map(Period::sentence).collect(),
        command: visit.command(&["readiness"]),
    };
    visit.page("Readiness", "readiness", &page)
}

fn callers(forecast: &Forecast) -> Vec<Caller<'_>> {
    let mut by_principal = BTreeMap::<&str, Vec<&KeyUseForecast>>::new();
    for usage in &forecast.uses {
        by_principal.entry(&usage.principal).or_default().push(usage);
    }

    let mut all: Vec<_> = by_principal.into_values().collect();
    all.sort_by_key(|uses| std::cmp::Reverse(uses[0].verdict));
    let rows = all.into_iter().take(ROWS_MAX);
    rows.map(|uses| Caller {
        first_use: uses[0],
        cells: forecast.read.iter().map(|period| cell(&uses, period)).collect(),
    })
    .collect()
}

fn cell(uses: &[&KeyUseForecast], period: &Period) -> Badge {
    let verdicts: Vec<Verdict> =
        uses.iter().filter(|usage| usage.local == period.region).map(|usage| usage.verdict).collect();
    let share = |wanted| {
        format!("{} of {}", verdicts.iter().filter(|verdict| **verdict == wanted).count(), key_uses(verdicts.len()))
    };
    match verdicts.iter().max() {
        None if period.from.is_none() => Badge::unknown("Not read"),
        None => Badge::plain("No calls"),
        Some(Verdict::Continues) => Badge::good("Continues"),
        Some(Verdict::Unknown) => Badge::unknown(format!("Unknown: {}", share(Verdict::Unknown))),
        Some(Verdict::Stops) => Badge::bad(format!("Stops: {}", share(Verdict::Stops))),
    }
}

/// Returns the row of a use that does not continue.
fn problem<'a>(visit: &Visit, usage: &'a KeyUseForecast) -> Option<Problem<'a>> {
    let (verdict, cause) = match usage.verdict {
        Verdict::Stops => (Badge::bad("Stops"), usage.cause.clone()?),
        Verdict::Unknown => (Badge::unknown("Unknown"), usage.cause.clone()?),
        Verdict::Continues => return None,
    };
    let repair = usage.repair.as_deref().unwrap_or_default();
    let repair = repair
        .split_once("meridian ")
        .map_or_else(|| repair.to_owned(), |(before, command)| format!("{before}`meridian {command}`"));
    Some(Problem { usage, calls: grouped(usage.calls), verdict, cause, repair: visit.prose(&repair) })
}
