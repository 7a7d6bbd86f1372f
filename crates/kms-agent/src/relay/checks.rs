//! Asks the Regions in the background whether they would serve the program's uses, and reports those that would stop.

use super::Relay;
use crate::answer::Meaning;
use crate::call::Kind;
use crate::health::Condition;
use crate::key_uses::{Check, Finding, Sample, Seen};
use crate::region::Region;
use crate::rehearsal::Rehearsal;
use crate::rules::Reply;
use crate::status::{KeyUseStatus, Prospect, Status};
use crate::work::Work;
use futures::FutureExt as _;
use kms_failover::{Cause, KeyUse, caller_name};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Pause after each check in a Region, which bounds their rate.
const PAUSE: Duration = Duration::from_millis(100);
/// Longest time before a check that has become due begins.
const IDLE_PAUSE: Duration = Duration::from_millis(500);
/// Time between two passes over all uses.
const REVIEW_PAUSE: Duration = Duration::from_secs(10);
/// Longest wait of `meridian agent status` for new checks.
const STATUS_WAIT: Duration = Duration::from_secs(10);

impl Relay {
    /// Records a call of the program. `local_answer` is the local Region's reply, if it has given one.
    pub(super) fn record_use(&self, work: &Work, local_answer: Option<Reply>) {
        // A web identity has no dry run, and needs no secret to fail over.
        if !work.call.is_portable() || work.call.kind == Kind::WebIdentity {
            return;
        }
        let is_served = local_answer == Some(Reply::Served);
        let is_use = match local_answer {
            Some(Reply::Served) => true,
            Some(Reply::Refused | Reply::Invalid) => false,
            _ => !matches!(self.obstacle(work), Some(Cause::NotRepeatable(_) | Cause::RefusedLocally { .. })),
        };

        let mut uses = self.uses.lock();
        if !is_served {
            uses.doubt(work, Instant::now());
        }
        let had_room = uses.last_overflow.is_none();
        let is_new = is_use && uses.record(work, is_served, Instant::now());
        if had_room && uses.last_overflow.is_some() {
            tracing::warn!("the program has more uses of keys than the agent can check; some may not fail over");
        }

        drop(uses);
        if is_new {
            self.review_one(work.local, &work.usage);
            self.regions.iter().for_each(|region| region.check_wanted.notify_one());
        }
    }

    /// Sends the checks of one Region, one at a time.
    pub(crate) async fn check_uses(&self, region: usize) -> ! {
        loop {
            let began = Instant::now();
            let due = self.uses.lock().due(region, began);
            let Some(request) = due else {
                let _idle = timeout(IDLE_PAUSE, self.regions[region].check_wanted.notified()).await;
                continue;
            };

            let finding = self.check(&request, region).boxed().await;
            self.uses.lock().checked(&request, region, finding, began..Instant::now());
            self.review_one(request.local, &request.usage);
            if region != request.local {
                // The local Region's check may be due now, and a short program ends soon.
                self.regions[request.local].check_wanted.notify_one();
            }
            sleep(PAUSE).await;
        }
    }

    /// Returns `None` if the request cannot be checked, because its session has ended.
    async fn check(&self, request: &Rehearsal, region: usize) -> Option<Finding> {
        let known = self.keychain.credentials().find(&request.access_key, crate::now())?;
        let work = request.begin(known.secret)?;
        if let Some(cause) = self.reason_to_skip(&work, region) {
            if region == work.local {
                self.principal(&work, region).await;
            }
            return Some(Finding::Passes(cause));
        }

        let mut outcome = self.attempt(&work, region).await;
        if Self::may_lack_key(&work, region, &outcome) {
            outcome = self.examine_denial(&work, region, outcome).await;
        }
        if outcome.reply == Reply::Served && region == work.local {
            self.principal(&work, region).await;
        }

        let region = self.regions[region].name().to_string();
        Some(match (outcome.cause, outcome.meaning) {
            (Some(cause), _) => Finding::Passes(cause),
            (None, Meaning::Expired) => return None,
            // A dry run has no valid signature, MAC or session policy. A Region looks at those last.
            (None, Meaning::Allowed | Meaning::WrongData) => Finding::Serves,
            (None, Meaning::Failure) if outcome.answer.is_none() => Finding::Passes(Cause::NoAnswer { region }),
            (None, Meaning::Failure) => Finding::Passes(Cause::Refused { region, code: outcome.reason }),
            (None, _) => Finding::Refuses(Cause::Refused { region, code: outcome.reason }),
        })
    }

    /// Returns why a Region gets no dry run. Other Regions still get that of a key without replicas, to find a new one.
    fn reason_to_skip(&self, work: &Work, region: usize) -> Option<Cause> {
        let bound = work.call.bound_by_key(&work.local_name, &self.knowledge.lock().aliases);
        let has_fallback = (0..self.regions.len()).any(|other| other != work.local && self.lack(work, other).is_none());
        bound.or_else(|| (region == work.local && !has_fallback).then_some(Cause::NoOtherRegion))
    }

    /// Logs what changes without a check, such as the health of a Region. Begins the rounds of idle uses, and forgets old ones.
    pub(crate) async fn review_uses(&self) -> ! {
        loop {
            sleep(REVIEW_PAUSE).await;
            self.uses.lock().check_idle(Instant::now());
            self.status();
        }
    }

    /// Checks all uses again, and returns the result when the Regions that answer have done so.
    pub(crate) async fn fresh_status(&self) -> Status {
        let asked = Instant::now();
        self.uses.lock().check_again(asked);
        self.regions.iter().for_each(|region| region.check_wanted.notify_one());

        let is_busy = |region: usize| {
            // A check that finds a moved alias makes the others due once more.
            let uses = self.uses.lock();
            self.regions[region].condition() != Condition::Silent
                && uses.due(region, uses.outdated_before.unwrap_or(asked)).is_some()
        };
        while (0..self.regions.len()).any(is_busy) && asked.elapsed() < STATUS_WAIT {
            sleep(PAUSE).await;
        }
        self.status()
    }

    /// Returns the results of the last checks.
    pub(crate) fn status(&self) -> Status {
        let mut uses = self.uses.lock();
        uses.forget(Instant::now(), |access_key| self.keychain.credentials().find(access_key, crate::now()).is_some());

        let mut all: Vec<_> =
            uses.seen.iter_mut().map(|((local, usage), seen)| self.review(*local, usage, seen)).collect();
        all.sort_by_key(|usage| !usage.regions.is_empty());
        Status { uses: all, is_truncated: uses.last_overflow.is_some() }
    }

    fn review_one(&self, local: usize, usage: &KeyUse) {
        if let Some(seen) = self.uses.lock().seen.get_mut(&(local, usage.clone())) {
            self.review(local, usage, seen);
        }
    }

    /// Judges a use, and logs it if the result has changed.
    fn review(&self, local: usize, usage: &KeyUse, seen: &mut Seen) -> KeyUseStatus {
        let prospects = seen.samples.iter_mut().map(|sample| {
            let prospect = self.prospect(sample);
            sample.is_replaceable = matches!(prospect, Prospect::FailsOver(_)) || prospect.is_refused_locally();
            sample.stops = matches!(prospect, Prospect::Stops(_)) && !sample.is_replaceable;
            prospect
        });
        let (regions, cause) = match prospects.reduce(Prospect::and) {
            Some(Prospect::FailsOver(regions)) => (regions, None),
            Some(Prospect::Stops(cause)) => (Vec::new(), Some(cause)),
            Some(Prospect::Unchecked | Prospect::Queued) | None => (Vec::new(), seen.logged.clone()),
        };

        let principal =
            seen.samples.last().and_then(|sample| self.keychain.credentials().principal(&sample.request.access_key));
        let status = KeyUseStatus {
            caller: principal.map_or_else(|| usage.caller.clone(), |arn| caller_name(&arn)),
            key: usage.keys.join(" to "),
            operation: usage.operation.to_owned(),
            local: self.regions[local].name().to_string(),
            calls: seen.calls,
            is_sampled: seen.is_sampled,
            regions: regions.into_iter().map(|region| self.regions[region].name().to_string()).collect(),
            cause: cause.as_ref().map(Cause::to_string),
            repair: cause.as_ref().map(Cause::repair),
        };

        if cause != seen.logged {
            seen.logged = cause;
            let KeyUseStatus { caller, key, operation, cause, repair, .. } = &status;
            match cause {
                Some(cause) => {
                    tracing::warn!(caller, key, operation, cause, repair, "a caller's use of a key cannot fail over")
                }
                None => tracing::info!(caller, key, operation, "a caller's use of a key can fail over again"),
            }
        }
        status
    }

    fn prospect(&self, sample: &Sample) -> Prospect {
        let request = &*sample.request;
        let knowledge = self.knowledge.lock();
        if let Some(cause) = knowledge.obstacle(request.into()).or_else(|| sample.unsigned.clone()) {
            return Prospect::Stops(cause);
        }
        if sample.is_queued() {
            return Prospect::Queued;
        }

        let lack = |region: usize| knowledge.lack(request.into(), self.regions[region].name());
        let finding = |index: usize| {
            let region = &self.regions[index];
            let is_away = matches!(region.condition(), Condition::Failing | Condition::Silent);
            match lack(index) {
                Some(cause) => Some(Finding::Passes(cause)),
                None if is_away => Some(Finding::Passes(Cause::NoAnswer { region: region.name().to_string() })),
                None => sample.checks[index].finding.clone(),
            }
        };
        let mut others = self.order(request.local);
        others.retain(|region| *region != request.local);
        others.sort_by_key(|region| lack(*region).is_some());

        // A Region without the key denies a caller who has only a grant. The other answers show whether it has the key.
        let is_awaited = |(region, check): (&Region, &Check)| check.is_awaited() && !region.is_avoided();
        if self.regions.iter().zip(&sample.checks).any(is_awaited) {
            return Prospect::Unchecked;
        }
        Prospect::of(others.into_iter().map(|region| (region, finding(region))))
    }
}
