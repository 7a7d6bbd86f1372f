//! Reads the calls of one Region, and has the Regions decide about each different one, in batches of bounded size.

use super::logs::Line;
use super::sessions::Sessions;
use super::tally::{Count, Reading, Tally};
use super::{DRILL_AGENT, Forecast, Period, Survey, callers, judgement};
use crate::text::{counted, grouped, time};
use crate::{ClientError, Event, Result};
use futures::future::join_all;
use kms_audit::{CallOutcome, CallerName, ReadLine, RecordGap, RecordedCall, RegionalCall};
use kms_proto::cluster::v1::{ReplayCallsRequest, ReplayedCall};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use tokio::time::Instant;

/// Records of different calls that wait for their replay, in bytes.
const WAITING_BYTES_MAX: usize = 12 << 20;
/// Subjects whose tested names are in memory. The list then begins again.
const SUBJECTS_MAX: usize = 50_000;
/// How far a Region's clock may be ahead of this machine's.
const CLOCK_SKEW_MS: u64 = 300_000;
const PROGRESS_PAUSE: Duration = Duration::from_secs(2);

struct Replayer<'a> {
    survey: &'a Survey<'a>,
    local: &'a RegionName,
    others: Vec<&'a RegionName>,
    period: Period,
    waiting: HashMap<RecordedCall, Count>,
    waiting_bytes: usize,
    /// The names in the encryption context that any Region tests, by [`RecordedCall::subject`].
    tested: HashMap<u64, BTreeSet<String>>,
    /// Those of all subjects.
    all_tested: BTreeSet<String>,
    /// The names whose values some groups of calls lacked.
    emptied: BTreeSet<String>,
    sessions: Sessions,
    /// The Regions that are not asked again.
    failures: BTreeMap<RegionName, ClientError>,
    unrecorded: u64,
    missing: Vec<RecordGap>,
    tally: Tally,
}

/// Adds the forecast for the loss of `local`.
pub(super) async fn without<'a>(
    survey: &'a Survey<'a>,
    local: &'a RegionName,
    others: Vec<&'a RegionName>,
    forecast: &mut Forecast,
) {
    let end_ms = survey.last_records_ms.get(local).copied().unwrap_or(survey.now_ms);
    let from_ms = end_ms.saturating_sub(forecast.since_ms);
    let mut exact = BTreeSet::new();
    let (replayer, read) = loop {
        let mut replayer = Replayer::new(survey, local, others.clone());
        let read = replayer.read(from_ms, &exact).await;
        replayer.replay_waiting().await;

        // Only the replay shows which names matter. Each further pass has more exact ones, so the passes end.
        let lacking = replayer.lacking_values();
        if lacking.is_subset(&exact) {
            break (replayer, read);
        }
        exact.extend(lacking);
    };

    let Replayer { period, failures, unrecorded, missing, tally, .. } = replayer;
    let mut gaps = Vec::new();
    if let Err(error) = &read {
        gaps.push(format!("The calls of {local} could not be read: {error}."));
    }
    if unrecorded > 0 {
        gaps.push(format!("The log of {local} lacks at least {}.", counted(grouped(unrecorded), "call")));
    }
    let reading = Reading {
        local: local.as_str(),
        others: &others,
        is_complete: gaps.is_empty(),
        is_mirrored: period.is_mirrored,
    };
    tally.finish(&reading, forecast);
    // The verdicts hold for the calls that were read.
    gaps.extend(missing.iter().map(|gap| gap_sentence(local, gap)));
    if period.is_mirrored {
        gaps.extend(survey.logs.gap_after_mirror(local).await);
    }

    forecast.is_unavailable |= failures.values().chain(read.as_ref().err()).any(ClientError::is_unavailable);
    forecast.gaps.extend(gaps);
    forecast.gaps.extend(failures.values().map(|error| format!("A Region did not replay the calls. {error}.")));
    forecast.read.push(period);
}

/// Names records that no source has, and the ways to a forecast without that gap.
pub(super) fn gap_sentence(region: &RegionName, gap: &RecordGap) -> String {
    format!(
        "In the log of {region}, {gap}. Shorten --since, or name a mirror or an archive that has them with --mirror."
    )
}

impl<'a> Replayer<'a> {
    fn new(survey: &'a Survey<'a>, local: &'a RegionName, others: Vec<&'a RegionName>) -> Self {
        let is_mirrored = survey.logs.silent.contains(local);
        Self {
            survey,
            local,
            others,
            period: Period { region: local.to_string(), is_mirrored, from: None, to: None, calls: 0 },
            waiting: HashMap::new(),
            waiting_bytes: 0,
            tested: HashMap::new(),
            all_tested: BTreeSet::new(),
            emptied: BTreeSet::new(),
            sessions: Sessions::default(),
            failures: BTreeMap::new(),
            unrecorded: 0,
            missing: Vec::new(),
            tally: Tally::default(),
        }
    }

    /// Returns the names in the encryption context that a Region tests, and whose values some groups lacked.
    fn lacking_values(&self) -> BTreeSet<String> {
        self.all_tested.intersection(&self.emptied).cloned().collect()
    }

    /// Reads the period with `exact` values of these names in the encryption context. Ends early if another name matters.
    async fn read(&mut self, from_ms: u64, exact: &BTreeSet<String>) -> Result<()> {
        let Survey { logs, now_ms, .. } = self.survey;
        let mut log = logs.open(self.local, from_ms..now_ms + CLOCK_SKEW_MS, Some(exact.clone())).await?;
        let mut reported = Instant::now();
        let mut has_waiting_groups = false;

        while let Some(page) = log.next().await? {
            self.emptied.clone_from(log.emptied());
            self.missing.extend(log.take_gaps());
            // The groups show which values matter, so that fewer of the single records differ.
            let follows_groups = has_waiting_groups && page.first().is_some_and(|line| !line.is_group);
            if follows_groups || self.waiting_bytes >= WAITING_BYTES_MAX {
                self.replay_waiting().await;
                has_waiting_groups = false;
            }
            if !self.lacking_values().is_subset(exact) {
                return Ok(());
            }

            has_waiting_groups |= page.iter().any(|line| line.is_group);
            page.into_iter().for_each(|line| self.add(line));
            if reported.elapsed() >= PROGRESS_PAUSE {
                reported = Instant::now();
                let reached = time(self.period.to.unwrap_or(from_ms));
                logs.client.report(Event::Step(format!(
                    "Read {} calls of {}, up to {reached}",
                    grouped(self.period.calls),
                    self.local
                )));
            }
        }
        Ok(())
    }

    fn add(&mut self, Line { read, calls, first_ms, last_ms, bytes, .. }: Line) {
        self.period.from = Some(self.period.from.map_or(first_ms, |from| from.min(first_ms)));
        self.period.to = self.period.to.max(Some(last_ms));

        let more = Count { calls, last_ms };
        let mut call = match read {
            ReadLine::KeyUse(call) if call.outcome() != CallOutcome::Failed => call,
            ReadLine::Session(start) => return self.sessions.add(&start),
            ReadLine::FailoverCheck(principal) => return self.tally.callers.add_agent_user(principal),
            ReadLine::Regional(call) => return self.add_regional(call, more),
            ReadLine::Missing(missing) => return self.unrecorded += missing * calls,
            ReadLine::KeyUse(_) | ReadLine::Other => return,
        };
        if let Some(tested) = self.tested.get(&call.subject()) {
            call.keep_context(|name| tested.contains(name));
        }

        if let Some(count) = self.waiting.get_mut(&call) {
            count.add(more);
            self.period.calls += calls;
            return;
        }
        if call.user_agent().is_some_and(|agent| agent.starts_with(DRILL_AGENT)) {
            return;
        }

        // Calls that the question leaves out also show who is an application.
        if call.outcome() == CallOutcome::Served {
            self.tally.callers.add_use(call.principal(), call.operation());
        }
        if call.is_via_agent() {
            self.tally.callers.add_agent_user(call.principal().to_owned());
        }
        if self.survey.asks_about(&call) {
            self.waiting_bytes += bytes;
            self.waiting.insert(call, more);
            self.period.calls += calls;
        }
    }

    fn add_regional(&mut self, call: RegionalCall, count: Count) {
        self.tally.callers.add_regional(&call, count.calls);

        let Survey { question, key_names: wanted, .. } = self.survey;
        let has_key = call.key.as_ref().is_some_and(|key| wanted.contains(&key.key_id.to_string()));
        let is_caller = |name: &String| CallerName(name).means(&call.principal);
        if !callers::is_of_tool(&call)
            && (wanted.is_empty() || has_key)
            && question.principal.as_ref().is_none_or(is_caller)
        {
            self.tally.add_regional(call, count);
        }
    }

    async fn replay_waiting(&mut self) {
        let mut waiting: Vec<_> = self.waiting.drain().collect();
        waiting.sort_by_key(|(_, count)| count.last_ms);
        self.waiting_bytes = 0;
        if self.tested.len() >= SUBJECTS_MAX {
            self.tested.clear();
        }

        let mut rest = waiting.as_slice();
        while !rest.is_empty() {
            let request = self.sessions.request_for(rest, &self.survey.logs).await;
            let (batch, later) = rest.split_at(request.calls.len());
            self.replay(batch, &request).await;
            rest = later;
        }
    }

    async fn replay(&mut self, batch: &[(RecordedCall, Count)], request: &ReplayCallsRequest) {
        let regions: Vec<&RegionName> = [self.local].into_iter().chain(self.others.iter().copied()).collect();
        let asked = join_all(regions.iter().map(|region| self.ask(region, request))).await;
        let mut answers = Vec::new();
        for (region, answer) in regions.iter().zip(asked) {
            answers.push(answer.unwrap_or_else(|error| {
                self.failures.insert((*region).clone(), error);
                Vec::new()
            }));
        }

        for (index, (call, count)) in batch.iter().enumerate() {
            let replies: Vec<_> =
                regions.iter().zip(&answers).map(|(region, all)| (region.as_str(), all.get(index))).collect();
            let tested = self.tested.entry(call.subject()).or_default();
            tested.extend(
                replies.iter().filter_map(|(_, reply)| *reply).flat_map(|reply| reply.tested_context.iter().cloned()),
            );

            self.all_tested.extend(tested.iter().cloned());

            let depends_on_context = !tested.is_empty();
            self.tally.add(call, *count, judgement::of(call, replies[0], &replies[1..]), depends_on_context);
        }
    }

    /// Returns no answers for a Region that is known to give none.
    async fn ask(&self, region: &RegionName, request: &ReplayCallsRequest) -> Result<Vec<ReplayedCall>> {
        let logs = &self.survey.logs;
        if logs.silent.contains(region) || self.failures.contains_key(region) {
            return Ok(Vec::new());
        }
        logs.replay(region, request).await
    }
}
