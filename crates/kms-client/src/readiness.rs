//! Forecasts which uses of keys would stop with a Region. Its recorded calls are replayed in the other Regions, which decide
//! with the code that serves requests. Nothing is sampled, and nothing changes.

mod aliases;
mod callers;
mod expected;
mod forecast;
mod foreign_sessions;
mod judgement;
mod logs;
mod prospect;
mod repairs;
mod replay;
mod session_policies;
mod sessions;
mod tally;
mod trust;

pub use aliases::KeyAliases;
pub use expected::Expected;
pub use forecast::{Forecast, KeyUseForecast, Period, RegionVerdict, Remark, Verdict};
pub use repairs::add_commands;
pub use tally::key_names;

use crate::{Client, ClientError, ErrorKind, Result, Role, keys};
use futures::FutureExt as _;
use futures::future::join_all;
use kms_audit::{CallOutcome, CallerName, ReadLine, RecordedCall};
use kms_types::{RegionName, Timestamp};
use logs::Logs;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// The usual [`Question::since`].
pub const USUAL_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The start of the user agent of a drill's own calls, which are no application's.
pub const DRILL_AGENT: &str = "meridian-drill/";
/// Longest search for the callers in the other Regions' logs. No verdict depends on it.
const SIGHTINGS_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time for the plans behind the printed commands. No verdict depends on them.
const REPAIRS_TIMEOUT: Duration = Duration::from_secs(30);

/// What to forecast.
#[derive(Clone, Debug, Default)]
pub struct Question {
    /// The Region that is lost; `None` for each Region in turn.
    pub without: Option<RegionName>,
    /// The Regions that programs may fail over to; empty for all.
    pub to: Vec<RegionName>,
    /// How far back calls are read.
    pub since: Duration,
    /// The time from which calls are read, in place of `since`.
    pub from: Option<Timestamp>,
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
    let mut forecast = survey.forecast(survey.period()).boxed().await;
    survey.add_sightings(&mut forecast).boxed().await;
    aliases::add_listed(&survey.logs, &mut forecast).boxed().await;
    add_commands(client, &mut forecast, REPAIRS_TIMEOUT).boxed().await;
    Ok(forecast)
}

/// Makes the forecast for the longest part of the period that can be read within `limit`. The period of a silent Region ends
/// with its last record. The repairs are sentences, until [`add_commands`] has checked them.
///
/// # Errors
/// As [`forecast()`], and if the part that can be read in time has no use.
pub async fn forecast_within(client: &Client, question: &Question, limit: Duration) -> Result<Forecast> {
    let client = &client.with_progress(drop);
    let deadline = Instant::now() + limit;
    let late = || ClientError::unavailable(format!("the calls could not be read within {limit:?}"));
    let mut survey = timeout_at(deadline, Survey::take(client, question)).await.map_err(|_elapsed| late())??;
    timeout_at(deadline, survey.find_last_records()).await.map_err(|_elapsed| late())?;

    let whole = survey.period();
    let shorter = [10, 600].map(Duration::from_secs).into_iter().filter(|period| *period < whole);
    let mut longest = None;
    for period in shorter.chain([whole]) {
        let Ok(forecast) = timeout_at(deadline, survey.forecast(period).boxed()).await else { break };
        // A short period without uses says nothing about the longer one.
        if period == whole || !forecast.uses.is_empty() {
            longest = Some(forecast);
        }
    }

    let mut forecast = longest.ok_or_else(late)?;
    drop(timeout_at(deadline, aliases::add_listed(&survey.logs, &mut forecast).boxed()).await);
    Ok(forecast)
}

/// A question, with the state of the cluster at its start.
struct Survey<'a> {
    question: &'a Question,
    logs: Logs<'a>,
    /// The names that [`Question::key`] has in records: its alias and its ID.
    key_names: Vec<String>,
    now_ms: u64,
    /// The Regions whose period does not end now, with its end.
    last_records_ms: BTreeMap<RegionName, u64>,
}

impl<'a> Survey<'a> {
    async fn take(client: &'a Client, question: &'a Question) -> Result<Self> {
        if let Some(lost) = question.without.as_ref().filter(|lost| question.to.contains(lost)) {
            return Err(ClientError::new(
                ErrorKind::InvalidArgument,
                format!("calls cannot fail over from {lost} to {lost}"),
            ));
        }

        let mut logs = Logs::new(client, question.mirror.as_deref());
        for (region, status) in client.statuses_once_started(&[]).await? {
            match status {
                Ok(status) if status.role == Role::Witness => continue,
                Ok(_) => {}
                Err(_silent) => drop(logs.silent.insert(region.clone())),
            }
            logs.regions.push(region);
        }

        logs.find_users().await?;
        let key_names = match &question.key {
            Some(key) => names_of_key(&logs, key, question.without.as_ref()).await?,
            None => Vec::new(),
        };

        let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
        Ok(Self { question, logs, key_names, now_ms, last_records_ms: BTreeMap::new() })
    }

    /// Returns how far back calls are read.
    fn period(&self) -> Duration {
        self.question.from.map_or(self.question.since, |from| Timestamp::from_millis(self.now_ms).since(from))
    }

    /// Returns the Regions whose loss is asked about.
    fn lost(&self) -> impl Iterator<Item = &RegionName> {
        let Question { without, to, .. } = self.question;
        let asked = self.logs.regions.iter().filter(|region| without.as_ref().is_none_or(|lost| lost == *region));
        asked.filter(|region| !to.iter().eq([*region]))
    }

    /// Returns whether the question includes a call's key and caller.
    fn asks_about(&self, call: &RecordedCall) -> bool {
        let Some(keys) = call.keys() else { return false };
        let mut names = keys.iter().map(|key| key.arn.key_id.to_string()).chain(key_names(&keys));
        let is_caller =
            |name: &String| [call.principal(), call.caller().0].into_iter().any(|arn| CallerName(name).means(arn));

        (self.key_names.is_empty() || names.any(|name| self.key_names.contains(&name)))
            && self.question.principal.as_ref().is_none_or(is_caller)
    }

    /// Lets the period of each silent Region end with its last record in the mirror.
    async fn find_last_records(&mut self) {
        for region in &self.logs.silent {
            if let Some(last) = self.logs.last_record(region).await {
                self.last_records_ms.insert(region.clone(), last.time.millis().min(self.now_ms));
            }
        }
    }

    async fn forecast(&self, since: Duration) -> Forecast {
        let to = &self.question.to;
        let since_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX).min(self.now_ms);
        let mut forecast = Forecast { since_ms, made_ms: self.now_ms, ..Forecast::default() };

        for local in self.lost() {
            let others =
                self.logs.regions.iter().filter(|region| *region != local && (to.is_empty() || to.contains(region)));
            forecast.ends_with_last_record |= self.last_records_ms.contains_key(local);
            replay::without(self, local, others.collect(), &mut forecast).await;
        }
        foreign_sessions::add(self, &mut forecast).boxed().await;
        forecast.sort();
        aliases::add_used(&mut forecast);
        forecast
    }

    /// Looks for the callers in the other Regions' logs, because a permission there does not mean that a program goes there.
    async fn add_sightings(&self, forecast: &mut Forecast) {
        let unseen = forecast.uses.iter().filter(|usage| usage.is_seen_elsewhere.is_none());
        let unseen: Mutex<BTreeSet<_>> =
            Mutex::new(unseen.map(|usage| (usage.principal.clone(), usage.local.clone())).collect());
        let from_ms = self.now_ms - forecast.since_ms;

        let searches = self.logs.regions.iter().map(|region| self.search_callers(region, from_ms, &unseen));
        let searched = timeout(SIGHTINGS_TIMEOUT, join_all(searches)).await;
        let is_complete = searched.is_ok_and(|all| all.iter().all(Result::is_ok));

        let unseen = unseen.into_inner();
        for usage in &mut forecast.uses {
            let is_seen = !unseen.contains(&(usage.principal.clone(), usage.local.clone()));
            usage.is_seen_elsewhere = (is_seen || is_complete).then_some(is_seen);
        }
    }

    /// Removes each principal and local Region from `unseen` for which this other Region has served a call.
    async fn search_callers(
        &self,
        region: &RegionName,
        from_ms: u64,
        unseen: &Mutex<BTreeSet<(String, String)>>,
    ) -> Result<()> {
        let mut log = self.logs.open(region, from_ms..u64::MAX, Some(BTreeSet::new())).await?;
        while unseen.lock().iter().any(|(_, local)| local != region.as_str()) {
            let Some(page) = log.next().await? else { break };
            let served = page.iter().filter_map(|line| match &line.read {
                ReadLine::KeyUse(call) if call.outcome() == CallOutcome::Served => Some(call.principal()),
                _ => None,
            });
            let served: BTreeSet<&str> = served.collect();
            unseen.lock().retain(|(principal, local)| local == region.as_str() || !served.contains(principal.as_str()));
        }
        Ok(())
    }
}

/// Returns the names that a key has in records. An alias means the key of each account that has it.
async fn names_of_key(logs: &Logs<'_>, key: &str, lost: Option<&RegionName>) -> Result<Vec<String>> {
    let name = key.rsplit(':').next().unwrap_or(key).trim_start_matches("key/");
    let mut names = vec![name.to_owned()];
    if !keys::is_alias(key) {
        return Ok(names);
    }

    let is_lost_answering = logs.answering().any(|region| Some(region) == lost);
    for region in logs.answering().filter(|region| !is_lost_answering || Some(*region) == lost) {
        if key == name {
            let aliases = keys::aliases::all_in(logs.client, region).await?;
            names.extend(aliases.into_iter().filter(|(_, alias)| alias == key).map(|(key_id, _)| key_id));
            continue;
        }
        match keys::describe_in(logs.client, region, key).await {
            Ok(described) => names.push(described.key.key_id),
            Err(error) if error.is_unavailable() => return Err(error),
            Err(_no_such_alias) => {}
        }
    }
    Ok(names)
}
