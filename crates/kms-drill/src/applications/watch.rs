//! Reads the Regions' audit logs before, during and after an outage.

use super::Applications;
use super::calls::{Call, Calls, Route, TASKS_MAX};
use super::judge::{Judge, Warnings};
use crate::records::{self, Record};
use crate::stage::Stage;
use crate::verdict::millis;
use kms_audit::{CallOutcome, ReadLine};
use kms_client::readiness::{self, DRILL_AGENT, Question, key_names};
use kms_client::text::grouped;
use kms_client::watch::now_ms;
use kms_proto::cluster::v1::{AuditFilter, ListKeyPropertiesRequest};
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

/// Longest time by which the forecast delays the outage.
const FORECAST_LIMIT: Duration = Duration::from_secs(30);
/// How far a record's time can be before that of an earlier record, and how much later than the cut the lost Region can record
/// a call that it had received before. In milliseconds.
const DISORDER_MS: u64 = 500;
/// The errors, besides those of policies and key states, that another attempt would get too.
const LASTING_ERRORS: [&str; 3] = ["NotFoundException", "IncorrectKeyException", "InvalidCiphertextException"];

/// The calls of the applications that used the lost Region.
pub(crate) struct Watch {
    lost: RegionName,
    calls: Calls,
    warnings: Warnings,
    logs: BTreeMap<RegionName, Log>,
    /// When the logs were read before the outage, in milliseconds since 1970.
    known_ms: u64,
    /// The same, and the time of the cut once the lost Region's log has been read again.
    read_ms: u64,
    gaps: Vec<String>,
}

/// The position in one Region's log. It is kept with every record, so a reading can be cancelled.
#[derive(Default)]
struct Log {
    /// How far the Region's clock is ahead of the drill's.
    ahead_ms: i64,
    sequence: u64,
    at_ms: u64,
}

impl Watch {
    /// Reads who has used the Region lately, and who of those uses the other Regions too.
    pub(crate) async fn begin(stage: &Stage<'_>, lost: &RegionName) -> Self {
        let question = Question {
            without: Some(lost.clone()),
            since: stage.settings.look_back,
            mirror: stage.settings.mirror.clone(),
            ..Question::default()
        };
        let forecast = Box::pin(readiness::forecast_within(&stage.operator, &question, FORECAST_LIMIT)).await;
        let warnings = forecast.map(|forecast| Warnings::of(&forecast.uses)).unwrap_or_default();

        let read_ms = now_ms();
        let mut watch = Self {
            lost: lost.clone(),
            calls: Calls::default(),
            warnings,
            logs: BTreeMap::new(),
            known_ms: read_ms,
            read_ms,
            gaps: Vec::new(),
        };
        if let Err(error) = watch.compare_clocks(stage).await {
            watch.gaps.push(format!("The Regions' clocks could not be compared with the drill's: {error}."));
        }

        let period = read_ms.saturating_sub(millis(stage.settings.look_back))..read_ms;
        if let Err(error) = watch.read_lost_region(stage, period.clone(), read_ms).await {
            watch.gaps.push(format!("Applications may be missing: {error}. A shorter --look-back reads less."));
        }
        for other in watch.others(stage).filter(|_| !watch.calls.programs.is_empty()).collect::<Vec<_>>() {
            if let Err(error) = watch.read_other_region(stage, other, period.clone(), Calls::add_resident).await {
                watch.gaps.push(format!("Calls in {other} may be taken for a failover: {error}."));
            }
        }
        watch
    }

    /// Reads what the other Regions have recorded since the last reading. [`Self::finish`] reports what stays unread.
    pub(crate) async fn follow(&mut self, stage: &Stage<'_>, cut: Duration) {
        if !self.calls.programs.is_empty() {
            drop(self.read_outage(stage, stage.journal.wall_clock_ms(cut)..now_ms()).await);
        }
    }

    /// Returns whether an application may still fail over in time, after an outage of this length.
    pub(crate) fn is_waiting(&self, stage: &Stage<'_>, outage: Range<Duration>) -> bool {
        self.judge(stage, outage).is_waiting(&self.calls)
    }

    /// Reads the rest, and judges every application. `has_stopped` says whether the drill's own callers have lost the Region.
    pub(crate) async fn finish(
        mut self,
        stage: &Stage<'_>,
        outage: Range<Duration>,
        returned: Duration,
        has_stopped: bool,
    ) -> Applications {
        let [cut_ms, healing_ms, returned_ms] =
            [outage.start, outage.end, returned].map(|at| stage.journal.wall_clock_ms(at));
        let sequence = self.logs.get(&self.lost).map(|log| log.sequence);

        // The Region may have lost its log, or may not be back. It then has served nobody either.
        match self.read_lost_region(stage, self.read_ms..healing_ms, cut_ms + DISORDER_MS).await {
            Ok(()) if self.logs.get(&self.lost).map(|log| log.sequence) > sequence => self.read_ms = cut_ms,
            Err(error) if !has_stopped => self.gaps.push(format!("{} may have gone on serving: {error}.", self.lost)),
            Ok(()) | Err(_) => {}
        }
        if let Err(error) = self.read_outage(stage, cut_ms..returned_ms).await {
            self.gaps.push(format!("Calls during the outage may be missing: {error}."));
        }
        if self.calls.is_full() {
            let limit = grouped(TASKS_MAX as u64);
            self.gaps.push(format!(
                "Calls are missing: there are over {limit} combinations of instance, operation and key."
            ));
        }

        let rows = self.judge(stage, outage).rows(&self.calls);
        Applications::of(rows, self.gaps, self.lost.as_str(), millis(stage.settings.look_back))
    }

    fn judge(&self, stage: &Stage<'_>, outage: Range<Duration>) -> Judge<'_> {
        Judge {
            lost: self.lost.as_str(),
            outage: stage.journal.wall_clock_ms(outage.start)..stage.journal.wall_clock_ms(outage.end),
            within_ms: millis(stage.settings.within),
            read_ms: self.read_ms,
            known_ms: self.known_ms,
            is_complete: self.gaps.is_empty(),
            warnings: &self.warnings,
        }
    }

    fn others<'a>(&self, stage: &'a Stage<'_>) -> impl Iterator<Item = &'a RegionName> + use<'a> {
        let lost = self.lost.clone();
        stage.regions.iter().filter(move |region| **region != lost)
    }

    /// Finds how far each Region's clock is ahead. Otherwise a recovery time would include that difference.
    async fn compare_clocks(&mut self, stage: &Stage<'_>) -> kms_client::Result<()> {
        let (operator, lost) = (&stage.operator, &self.lost);
        let request = ListKeyPropertiesRequest { key_id: stage.key.id(), without_access: true, ..Default::default() };
        let asked_ms = now_ms();
        let listed = operator.ask(lost, operator.inspection(lost)?.list_key_properties(request)).await?;
        let own_ms = asked_ms.midpoint(now_ms());
        let ahead_ms =
            listed.keys.first().and_then(|key| key.read_at_ms.checked_signed_diff(own_ms)).unwrap_or_default();

        let peers = operator.status_of(lost).await?.peers;
        for region in &stage.regions {
            let peer = peers.iter().find(|peer| peer.region == region.as_str());
            let ahead_ms = ahead_ms + peer.and_then(|peer| peer.clock_ahead_ms).unwrap_or_default();
            self.logs.insert(region.clone(), Log { ahead_ms, ..Log::default() });
        }
        Ok(())
    }

    /// Reads the lost Region's log. Calls from `outage_ms` on are those that it has served during the outage.
    async fn read_lost_region(
        &mut self,
        stage: &Stage<'_>,
        period: Range<u64>,
        outage_ms: u64,
    ) -> kms_client::Result<()> {
        let Self { lost, calls, logs, .. } = self;
        let take = |record: &Record, at_ms: u64| {
            let call = call_of(record, lost, at_ms);
            if record.event.name == "StartAuditLog" {
                calls.add_start();
            } else if record.event.source == "kms.amazonaws.com" && record.event.error_code.is_none() {
                calls.add_sign_of_life(at_ms, record.agent.starts_with(DRILL_AGENT));
            }

            match call {
                Some(call) if at_ms < outage_ms => calls.add_before(&call),
                Some(call) => calls.add_continued(&call),
                None => {}
            }
        };
        logs.entry(lost.clone()).or_default().read(stage, lost, period, take).await
    }

    async fn read_outage(&mut self, stage: &Stage<'_>, period: Range<u64>) -> kms_client::Result<()> {
        let (read_ms, mut result) = (self.read_ms, Ok(()));
        for other in self.others(stage) {
            let add = |calls: &mut Calls, call: &Call| calls.add_during(call, read_ms);
            result = result.and(self.read_other_region(stage, other, period.clone(), add).await);
        }
        result
    }

    async fn read_other_region(
        &mut self,
        stage: &Stage<'_>,
        region: &RegionName,
        period: Range<u64>,
        add: impl Fn(&mut Calls, &Call),
    ) -> kms_client::Result<()> {
        let Self { lost, calls, logs, .. } = self;
        let take = |record: &Record, at_ms: u64| {
            if let Some(call) = call_of(record, lost, at_ms) {
                add(calls, &call);
            }
        };
        logs.entry(region.clone()).or_default().read(stage, region, period, take).await
    }
}

impl Log {
    /// Passes the records of a period that are still unread to `take`, each with its time by the drill's clock.
    async fn read(
        &mut self,
        stage: &Stage<'_>,
        region: &RegionName,
        period: Range<u64>,
        mut take: impl FnMut(&Record, u64),
    ) -> kms_client::Result<()> {
        let from_ms = period.start.max(self.at_ms.saturating_sub(DISORDER_MS));
        let [from_ms, to_ms] = [from_ms, period.end].map(|at| Some(at.saturating_add_signed(self.ahead_ms)));

        let take_new = |record: Record| {
            if record.event.head.sequence > self.sequence {
                self.sequence = record.event.head.sequence;
                self.at_ms = record.event.time.millis().saturating_add_signed(-self.ahead_ms);
                take(&record, self.at_ms);
            }
            ControlFlow::Continue(())
        };
        records::search(&stage.operator, region, AuditFilter { from_ms, to_ms, ..Default::default() }, take_new).await
    }
}

/// Returns an application's use of a key. Calls of drills, checks of the agent, `DescribeKey` and passing errors are none.
fn call_of(record: &Record, lost: &RegionName, at_ms: u64) -> Option<Call> {
    if record.agent.starts_with(DRILL_AGENT) || record.event.name == "DescribeKey" {
        return None;
    }
    let ReadLine::KeyUse(call) = ReadLine::parse(&record.line).0 else { return None };

    let refusal = record.event.error_code.clone();
    if call.outcome() == CallOutcome::Failed && !LASTING_ERRORS.contains(&refusal.as_deref()?) {
        return None;
    }

    let local_of_agent = record.failover_from.as_deref().or_else(|| call.is_via_agent().then(|| call.region()));
    let route = match local_of_agent {
        None => Route::Direct,
        Some(local) if local == lost.as_str() => Route::AgentOfLostRegion,
        Some(_) => Route::OtherAgent,
    };
    let key = call
        .keys()
        .map(|keys| (key_names(&keys).join(" to "), keys.iter().map(|key| key.arn.key_id.to_string()).collect()));
    Some(Call {
        principal: call.principal().to_owned(),
        caller: call.caller().0.to_owned(),
        address: call.source_ip(),
        route,
        region: call.region().to_owned(),
        operation: call.operation()?.name(),
        key,
        refusal,
        at_ms,
    })
}
