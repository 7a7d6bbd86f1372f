//! Finds the programs that use keys in one Region, and can get their sessions only from another one. They stop with that
//! other Region, although its log has none of their uses.

use super::judgement::{self, Reply};
use super::replay::gap_sentence;
use super::sessions::Sessions;
use super::tally::{Count, Reading, Tally};
use super::{Forecast, Survey};
use crate::Result;
use futures::future::try_join_all;
use kms_audit::{CallOutcome, ReadLine, RecordGap, RecordedCall};
use kms_proto::cluster::v1::ReplayCallsRequest;
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Most sessions of one Region that are remembered as its own. Further ones are replayed like foreign ones.
const OWN_SESSIONS_MAX: usize = 500_000;
/// Different calls that wait for their replay.
const WAITING_MAX: usize = 5_000;

struct Search<'a> {
    survey: &'a Survey<'a>,
    sessions: Sessions,
    /// The uses that stop, by the Region that issues their sessions.
    stopping: BTreeMap<&'a RegionName, Tally>,
}

/// Adds the uses of the other Regions that stop with a lost one.
pub(super) async fn add(survey: &Survey<'_>, forecast: &mut Forecast) {
    let mut search = Search { survey, sessions: Sessions::default(), stopping: BTreeMap::new() };
    let survivors = survey.logs.answering().filter(|region| survey.lost().any(|lost| lost != *region));
    // A program whose issuer is dead may have stopped already, so the period counts back from that Region's last record.
    let end_ms = survey.lost().filter_map(|lost| survey.last_records_ms.get(lost)).min().unwrap_or(&survey.now_ms);
    for region in survivors {
        match search.read(region, end_ms.saturating_sub(forecast.since_ms)).await {
            // The replay of that Region's own calls has named its gaps.
            Ok(_) if survey.lost().any(|lost| lost == region) => {}
            Ok(gaps) => forecast.gaps.extend(gaps.iter().map(|gap| gap_sentence(region, gap))),
            Err(error) => {
                forecast.is_unavailable |= error.is_unavailable();
                forecast.gaps.push(format!("The sessions that call {region} could not be replayed: {error}."));
            }
        }
    }

    for (issuer, tally) in search.stopping {
        let reading = Reading { local: issuer.as_str(), others: &[], is_complete: true, is_mirrored: false };
        tally.finish(&reading, forecast);
    }
}

impl Search<'_> {
    /// Replays the calls of the sessions that did not begin in this Region and period. Returns the gaps of its log.
    async fn read(&mut self, region: &RegionName, from_ms: u64) -> Result<Vec<RecordGap>> {
        let mut log = self.survey.logs.open(region, from_ms..u64::MAX, Some(BTreeSet::new())).await?;
        let mut own = HashSet::new();
        let mut waiting = HashMap::<RecordedCall, Count>::new();

        while let Some(page) = log.next().await? {
            for line in page {
                match line.read {
                    ReadLine::Session(start) if !is_foreign(&start, &own) && own.len() < OWN_SESSIONS_MAX => {
                        own.insert(start.session_start().access_key_id.to_owned());
                    }
                    ReadLine::KeyUse(mut call) if is_foreign(&call, &own) && self.is_wanted(&call) => {
                        // No renewal depends on the encryption context.
                        call.keep_context(|_| false);
                        waiting.entry(call).or_default().add(Count { calls: line.calls, last_ms: line.last_ms });
                    }
                    _ => {}
                }
            }
            if waiting.len() >= WAITING_MAX {
                self.replay(region, waiting.drain().collect()).await?;
            }
        }
        self.replay(region, waiting.into_iter().collect()).await?;
        Ok(log.take_gaps())
    }

    fn is_wanted(&self, call: &RecordedCall) -> bool {
        call.outcome() == CallOutcome::Served && self.survey.asks_about(call)
    }

    async fn replay(&mut self, region: &RegionName, mut calls: Vec<(RecordedCall, Count)>) -> Result<()> {
        let Survey { logs, question, .. } = self.survey;
        let may_serve = |other: &&RegionName| *other == region || question.to.is_empty() || question.to.contains(other);
        let asked: Vec<&RegionName> = logs.answering().filter(may_serve).collect();
        calls.sort_by_key(|(_, count)| count.last_ms);

        let mut rest = calls.as_slice();
        while !rest.is_empty() {
            let request = self.sessions.request_for(rest, logs).await;
            let (batch, later) = rest.split_at(request.calls.len());
            rest = later;

            let answers = try_join_all(asked.iter().map(|other| logs.replay(other, &request))).await?;
            for (index, (call, count)) in batch.iter().enumerate() {
                let replies = asked.iter().zip(&answers).map(|(other, all)| (other.as_str(), all.get(index)));
                self.judge(call, *count, &issuers(&request, index), region, &replies.collect::<Vec<_>>());
            }
        }
        Ok(())
    }

    fn judge(&mut self, call: &RecordedCall, count: Count, issuers: &[String], region: &RegionName, all: &[Reply<'_>]) {
        let is_issuer = |lost: &&RegionName| *lost != region && issuers.iter().any(|issuer| issuer == lost.as_str());
        for lost in self.survey.lost().filter(is_issuer) {
            let survivors: Vec<Reply<'_>> = all.iter().copied().filter(|(name, _)| *name != lost.as_str()).collect();
            if let Some(judgement) = judgement::of_renewal(call, &survivors) {
                let tally = self.stopping.entry(lost).or_default();
                tally.callers.add_use(call.principal(), call.operation());
                tally.add(call, count, judgement, false);
            }
        }
    }
}

/// Returns whether the caller is a session, and not one of `own`.
fn is_foreign(call: &RecordedCall, own: &HashSet<String>) -> bool {
    call.session_began().is_some() && call.access_key().is_some_and(|access_key| !own.contains(access_key))
}

/// Returns the Regions that have issued the chain of sessions of one call.
fn issuers(request: &ReplayCallsRequest, index: usize) -> Vec<String> {
    let records = request.calls.get(index).into_iter().flat_map(|call| &call.session_records);
    let issuer = |record: &String| match ReadLine::parse(record).0 {
        ReadLine::Session(start) => Some(start.region().to_owned()),
        _ => None,
    };
    records.filter_map(issuer).collect()
}
