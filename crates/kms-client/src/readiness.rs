//! Forecasts which uses of keys would stop with a Region. Its recorded calls are replayed in the other Regions, which decide
//! with the code that serves requests. Nothing is sampled, and nothing changes.

mod expected;
mod forecast;
mod judgement;
mod logs;
mod replay;
mod sessions;
mod tally;
mod trust;

pub use expected::Expected;
pub use forecast::{Forecast, Opening, Period, RegionVerdict, UseForecast, Verdict};
pub use tally::key_names;

use crate::{Client, ClientError, ErrorKind, Result, Role, keys};
use futures::FutureExt as _;
use futures::future::join_all;
use kms_audit::{CallOutcome, ReadLine};
use kms_types::RegionName;
use logs::Logs;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The usual [`Question::since`].
pub const USUAL_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The start of the user agent of a drill's own calls, which are no application's.
pub const DRILL_AGENT: &str = "meridian-drill/";
/// Longest search for the callers in the other Regions' logs. No verdict depends on it.
const SIGHTINGS_TIMEOUT: Duration = Duration::from_secs(5);

/// What to forecast.
#[derive(Clone, Debug, Default)]
pub struct Question {
    /// The Region that is lost; `None` for each Region in turn.
    pub without: Option<RegionName>,
    /// The Regions that programs may fail over to; empty for all.
    pub to: Vec<RegionName>,
    /// How far back calls are read.
    pub since: Duration,
    /// Only the uses of the key with this ID, ARN or alias.
    pub key: Option<String>,
    /// Only the uses of the principal with this ARN or name.
    pub principal: Option<String>,
    /// An audit mirror, for the records of Regions that do not answer.
    pub mirror: Option<PathBuf>,
}

/// Makes the forecast. What cannot be read or asked is among its gaps.
///
/// # Errors
/// Fails when no Region answers, or the question contradicts itself.
pub async fn forecast(client: &Client, question: &Question) -> Result<Forecast> {
    let survey = Survey::take(client, question).await?;
    let mut forecast = survey.forecast(question.since).boxed().await;
    survey.add_sightings(&mut forecast).boxed().await;
    Ok(forecast)
}

/// Makes the forecast for the longest part of the period that can be read within `limit`.
///
/// # Errors
/// As [`forecast()`], and if not even the last seconds can be read in time.
pub async fn forecast_within(client: &Client, question: &Question, limit: Duration) -> Result<Forecast> {
    let client = &client.with_progress(drop);
    let deadline = Instant::now() + limit;
    let late = || ClientError::unavailable(format!("the calls could not be read within {limit:?}"));
    let survey = timeout_at(deadline, Survey::take(client, question)).await.map_err(|_elapsed| late())??;

    let shorter = [10, 600].map(Duration::from_secs).into_iter().filter(|period| *period < question.since);
    let mut longest = None;
    for period in shorter.chain([question.since]) {
        let Ok(forecast) = timeout_at(deadline, survey.forecast(period).boxed()).await else { break };
        longest = Some(forecast);
    }
    longest.ok_or_else(late)
}

/// A question, with the state of the cluster at its start.
struct Survey<'a> {
    question: &'a Question,
    logs: Logs<'a>,
    /// The names that [`Question::key`] has in records: its alias and its ID.
    key_names: Vec<String>,
    now_ms: u64,
}

impl<'a> Survey<'a> {
    async fn take(client: &'a Client, question: &'a Question) -> Result<Self> {
        if let Some(lost) = question.without.as_ref().filter(|lost| question.to.contains(lost)) {
            return Err(ClientError::new(
                ErrorKind::InvalidArgument,
                format!("calls cannot fail over from {lost} to {lost}"),
            ));
        }

        let mut logs =
            Logs { client, regions: Vec::new(), silent: BTreeSet::new(), mirror: question.mirror.as_deref() };
        for (region, status) in client.statuses_once_started(&[]).await? {
            match status {
                Ok(status) if status.role == Role::Witness => continue,
                Ok(_) => {}
                Err(_silent) => drop(logs.silent.insert(region.clone())),
            }
            logs.regions.push(region);
        }

        let mut key_names = Vec::new();
        if let Some(key) = &question.key {
            key_names.push(key.rsplit(':').next().unwrap_or(key).trim_start_matches("key/").to_owned());
            let mut answering: Vec<_> = logs.regions.iter().filter(|region| !logs.silent.contains(*region)).collect();
            if let Some(lost) = question.without.as_ref().filter(|lost| answering.contains(lost)) {
                answering = vec![lost];
            }
            let described = join_all(answering.into_iter().map(|region| keys::describe_in(client, region, key))).await;
            key_names.extend(described.into_iter().flatten().map(|described| described.key.key_id));
        }

        let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        Ok(Self { question, logs, key_names, now_ms })
    }

    async fn forecast(&self, since: Duration) -> Forecast {
        let Question { without, to, .. } = self.question;
        let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX).min(self.now_ms);
        let mut forecast = Forecast { since_ms, ..Forecast::default() };

        for home in self.logs.regions.iter().filter(|region| without.as_ref().is_none_or(|lost| lost == *region)) {
            let others =
                self.logs.regions.iter().filter(|region| *region != home && (to.is_empty() || to.contains(region)));
            if !to.iter().eq([home]) {
                replay::without(self, home, others.collect(), &mut forecast).await;
            }
        }
        forecast.uses.sort_by_key(|usage| std::cmp::Reverse((usage.verdict, usage.calls)));
        forecast
    }

    /// Looks for the callers in the other Regions' logs, because a permission there does not mean that a program goes there.
    async fn add_sightings(&self, forecast: &mut Forecast) {
        let unseen = forecast.uses.iter().filter(|usage| usage.is_seen_elsewhere.is_none());
        let unseen: Mutex<BTreeSet<_>> =
            Mutex::new(unseen.map(|usage| (usage.principal.clone(), usage.home.clone())).collect());
        let from_ms = self.now_ms - forecast.since_ms;

        let searches = self.logs.regions.iter().map(|region| self.search_callers(region, from_ms, &unseen));
        let searched = timeout(SIGHTINGS_TIMEOUT, join_all(searches)).await;
        let is_complete = searched.is_ok_and(|all| all.iter().all(Result::is_ok));

        let unseen = unseen.into_inner();
        for usage in &mut forecast.uses {
            let is_seen = !unseen.contains(&(usage.principal.clone(), usage.home.clone()));
            usage.is_seen_elsewhere = (is_seen || is_complete).then_some(is_seen);
        }
    }

    /// Removes each principal and home from `unseen` for which this other Region has served a call.
    async fn search_callers(
        &self,
        region: &RegionName,
        from_ms: u64,
        unseen: &Mutex<BTreeSet<(String, String)>>,
    ) -> Result<()> {
        let mut log = self.logs.open(region, from_ms..u64::MAX)?.with_groups(BTreeSet::new());
        while unseen.lock().iter().any(|(_, home)| home != region.as_str()) {
            let Some(page) = log.next().await? else { break };
            let served = page.iter().filter_map(|line| match &line.read {
                ReadLine::Use(call) if call.outcome() == CallOutcome::Served => Some(call.principal()),
                _ => None,
            });
            let served: BTreeSet<&str> = served.collect();
            unseen.lock().retain(|(principal, home)| home == region.as_str() || !served.contains(principal.as_str()));
        }
        Ok(())
    }
}
