//! The uses that the agent has seen, a few requests of each, and what the Regions have said to them. No I/O and no clock.
//!
//! A *round* checks one sample of a use in each Region. The local Region takes part only if another Region serves the
//! use, because a check there counts against the program's rate quota.

use crate::rehearsal::Rehearsal;
use crate::work::Work;
use kms_failover::{Cause, KeyUse};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Memory for all samples, in bytes.
const BYTES_MAX: usize = 4 << 20;
/// Requests of one use that are checked. They differ in their encryption context, for example.
const SAMPLES_MAX: usize = 16;
/// Pause after which a new request replaces a sample that can fail over.
const REPLACEMENT_PAUSE: Duration = Duration::from_secs(5);
/// Age at which a sample is taken again. Its attestation document expires, and newer ciphertexts have newer material.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(120);
/// Time after a round from which a call begins the next one.
const PERIOD: Duration = Duration::from_secs(30);
/// Time between two rounds without calls, for each listed Region. That makes about 200 audit records a day.
const IDLE_PERIOD_PER_REGION: Duration = Duration::from_secs(7 * 60);
/// Time after which a check is repeated while its answer is in doubt.
const SHORT_PERIOD: Duration = Duration::from_secs(2);
/// How long a request is kept after its last call. A daily job stays listed.
const KEPT_FOR: Duration = Duration::from_secs(25 * 3600);
/// The same for an unknown session, whose end the agent cannot see. This is the length of the shortest session.
const UNKNOWN_SESSION_KEPT_FOR: Duration = Duration::from_secs(15 * 60);

/// What a Region would do with a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Serves,
    /// The agent would ask the next Region.
    Passes(Cause),
    /// The agent would ask no further Region.
    Refuses(Cause),
}

/// The checks of one sample in one Region.
#[derive(Clone, Debug, Default)]
pub(crate) struct Check {
    pub(crate) finding: Option<Finding>,
    ended: Option<Instant>,
    due: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) request: Arc<Rehearsal>,
    /// Why the agent cannot sign it.
    pub(crate) unsigned: Option<Cause>,
    /// One for each Region.
    pub(crate) checks: Vec<Check>,
    /// Whether it is known to fail over, or the local Region refuses it. Only such a sample makes room.
    pub(crate) is_replaceable: bool,
    /// Whether it is known not to fail over, although the local Region allows it.
    pub(crate) stops: bool,
    /// Whether it can no longer be checked, as after the end of its session.
    is_stale: bool,
    taken: Instant,
    last_round: Option<Instant>,
    last_call: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) calls: u64,
    pub(crate) samples: Vec<Sample>,
    /// Whether it has had more different requests than samples.
    pub(crate) is_sampled: bool,
    /// The cause that was last logged.
    pub(crate) logged: Option<Cause>,
    last_added: Option<Instant>,
    last_round: Option<Instant>,
    /// Whether a Region other than the local one has served a check since the last round began.
    is_served_elsewhere: bool,
}

#[derive(Debug)]
pub(crate) struct KeyUses {
    /// By local Region and use of a key.
    pub(crate) seen: BTreeMap<(usize, KeyUse), Seen>,
    /// The last call of a use that found no room.
    pub(crate) last_overflow: Option<Instant>,
    /// Checks that began before this time have to be repeated.
    pub(crate) outdated_before: Option<Instant>,
    regions: usize,
    bytes: usize,
}

impl KeyUses {
    pub(crate) const fn new(regions: usize) -> Self {
        Self { seen: BTreeMap::new(), last_overflow: None, outdated_before: None, regions, bytes: 0 }
    }

    /// Records a call that the local Region has not refused. Returns whether the use has to be judged again, or has a check due.
    pub(crate) fn record(&mut self, work: &Work, is_served_locally: bool, now: Instant) -> bool {
        let key = (work.local, work.usage.clone());
        if self.bytes >= BYTES_MAX && !self.seen.contains_key(&key) {
            self.last_overflow = Some(now);
            return false;
        }
        let seen = self.seen.entry(key).or_default();
        seen.calls += 1;

        let known = seen.samples.iter_mut().find(|sample| sample.request.call.variant == work.call.variant);
        let has_changed = if let Some(sample) = known {
            sample.renew(work, is_served_locally, now)
        } else if seen.make_room(self.bytes, now) {
            let sample = Sample::new(work, self.regions, now);
            self.bytes += sample.request.size();
            seen.samples.push(sample);
            seen.last_added = Some(now);
            true
        } else {
            false
        };

        // The local Region has not shown its decision, if a use begins with a call that fails over.
        let is_unknown_locally = seen.last_round.is_none() && !is_served_locally;
        let has_begun = seen.has_rested(PERIOD, now) && seen.begin_round(is_unknown_locally, now);
        has_changed || has_begun
    }

    /// Begins a round for each use that has had none for a long time.
    pub(crate) fn check_idle(&mut self, now: Instant) {
        let period = IDLE_PERIOD_PER_REGION.saturating_mul(u32::try_from(self.regions).unwrap_or(u32::MAX));
        for seen in self.seen.values_mut().filter(|seen| seen.has_rested(period, now)) {
            seen.begin_round(false, now);
        }
    }

    /// Has the local Region asked soon whether it still allows a use that another Region would serve.
    pub(crate) fn doubt(&mut self, work: &Work, now: Instant) {
        if let Some(seen) = self.seen.get_mut(&(work.local, work.usage.clone()))
            && seen.is_served_elsewhere
            && let Some(sample) = seen.samples.last_mut()
        {
            let check = &mut sample.checks[work.local];
            check.schedule(check.ended.map_or(now, |ended| ended + SHORT_PERIOD));
        }
    }

    /// Makes every check of every sample due.
    pub(crate) fn check_again(&mut self, now: Instant) {
        self.outdated_before = Some(now);
        for sample in self.seen.values_mut().flat_map(|seen| &mut seen.samples) {
            sample.last_round = Some(now);
            sample.checks.iter_mut().for_each(|check| check.schedule(now));
        }
    }

    /// Returns the request that a Region is asked next. New ones come first.
    pub(crate) fn due(&self, region: usize, now: Instant) -> Option<Arc<Rehearsal>> {
        let samples = self.seen.values().flat_map(|seen| &seen.samples);
        let due = samples.filter(|sample| sample.unsigned.is_none() && sample.checks[region].is_due(now));
        due.min_by_key(|sample| sample.checks[region].ended).map(|sample| Arc::clone(&sample.request))
    }

    /// Records the end of a check. Without a finding, the former one stays.
    pub(crate) fn checked(
        &mut self,
        request: &Rehearsal,
        region: usize,
        finding: Option<Finding>,
        during: Range<Instant>,
    ) {
        let now = during.end;
        let repetition = self.outdated_before.filter(|outdated| during.start < *outdated);
        let Some(seen) = self.seen.get_mut(&(request.local, request.usage.clone())) else { return };
        let Some(sample) = seen.samples.iter_mut().find(|sample| sample.request.call.variant == request.call.variant)
        else {
            return;
        };

        let serves = finding == Some(Finding::Serves);
        if serves && region != request.local && !seen.is_served_elsewhere {
            seen.is_served_elsewhere = true;
            let local_answer = &mut sample.checks[request.local];
            if local_answer.ended < sample.last_round {
                local_answer.schedule(now);
            }
        }

        sample.is_stale = finding.is_none();
        let check = &mut sample.checks[region];
        let is_news = finding.is_some() && finding != check.finding;
        let is_in_doubt = is_news && !serves;
        check.due = repetition.or(is_in_doubt.then(|| now + SHORT_PERIOD));
        check.ended = Some(now);
        if is_news {
            check.finding = finding;
        }

        // A repair usually concerns all samples, and rounds would take hours to show that.
        if is_news && serves && sample.stops {
            for sample in seen.samples.iter_mut().filter(|sample| sample.stops) {
                let check = &mut sample.checks[region];
                if check.finding != Some(Finding::Serves) {
                    check.schedule(now);
                }
            }
        }
    }

    /// Drops what the program no longer does, and the requests of access keys that have become known.
    pub(crate) fn forget(&mut self, now: Instant, is_known: impl Fn(&str) -> bool) {
        let is_kept = |sample: &Sample| match sample.unsigned {
            Some(Cause::UnknownAccessKey { .. }) if is_known(&sample.request.access_key) => false,
            Some(Cause::UnknownAccessKey { is_session: true }) => now < sample.last_call + UNKNOWN_SESSION_KEPT_FOR,
            _ => now < sample.last_call + KEPT_FOR,
        };
        self.seen.retain(|_, seen| {
            let has_fresh = seen.samples.iter().any(|sample| !sample.is_stale);
            seen.samples.retain(|sample| is_kept(sample) && !(sample.is_stale && has_fresh));
            !seen.samples.is_empty()
        });

        self.last_overflow.take_if(|last| now >= *last + KEPT_FOR);
        self.bytes = self.seen.values().flat_map(|seen| &seen.samples).map(|sample| sample.request.size()).sum();
    }
}

impl Seen {
    /// Returns whether a further sample fits, after removing one if necessary. `bytes` is the memory of all samples.
    fn make_room(&mut self, bytes: usize, now: Instant) -> bool {
        // Half of the memory is kept for the first samples of further uses.
        if self.samples.is_empty() || self.samples.len() < SAMPLES_MAX && bytes < BYTES_MAX / 2 {
            return true;
        }

        self.is_sampled = true;
        let is_time = bytes < BYTES_MAX && self.last_added.is_none_or(|added| now >= added + REPLACEMENT_PAUSE);
        match self.samples.iter().position(|sample| sample.is_replaceable || sample.is_stale) {
            Some(oldest) if is_time => {
                self.samples.remove(oldest);
                true
            }
            Some(_) | None => false,
        }
    }

    fn has_rested(&self, period: Duration, now: Instant) -> bool {
        self.last_round.is_none_or(|round| now >= round + period)
    }

    /// Makes the checks of one sample due. Returns whether the agent can sign any.
    ///
    /// A sample that stops comes first, because it decides the result. The others take turns.
    fn begin_round(&mut self, must_ask_local: bool, now: Instant) -> bool {
        let signed = self.samples.iter_mut().filter(|sample| sample.unsigned.is_none());
        let Some(sample) = signed.min_by_key(|sample| (sample.is_stale, !sample.stops, sample.last_round)) else {
            return false;
        };

        let asks_local = std::mem::take(&mut self.is_served_elsewhere) || must_ask_local;
        for (region, check) in sample.checks.iter_mut().enumerate() {
            if asks_local || region != sample.request.local {
                check.schedule(now);
            }
        }
        sample.last_round = Some(now);
        self.last_round = Some(now);
        true
    }
}

impl Sample {
    fn new(work: &Work, regions: usize, now: Instant) -> Self {
        Self {
            request: Arc::new(Rehearsal::of(work)),
            unsigned: work.secret.as_ref().err().cloned(),
            checks: vec![Check::default(); regions],
            is_replaceable: false,
            stops: false,
            is_stale: false,
            taken: now,
            last_round: None,
            last_call: now,
        }
    }

    /// Records a further call. Returns whether the agent's ability to sign it has changed.
    fn renew(&mut self, work: &Work, is_served_locally: bool, now: Instant) -> bool {
        // The next checks need credentials that are still valid, and a request that the local Region accepts.
        let is_outdated = self.checks[work.local].is_refusal() || now >= self.taken + SAMPLE_AGE_MAX;
        if self.request.access_key != work.access_key() || is_served_locally && is_outdated {
            self.request = Arc::new(Rehearsal::of(work));
            self.taken = now;
        }
        self.is_stale = false;
        self.last_call = now;

        let unsigned = work.secret.as_ref().err().cloned();
        std::mem::replace(&mut self.unsigned, unsigned) != self.unsigned
    }

    /// Returns whether it still waits for its first round.
    pub(crate) const fn is_queued(&self) -> bool {
        self.last_round.is_none()
    }
}

impl Check {
    const fn is_refusal(&self) -> bool {
        matches!(self.finding, Some(Finding::Refuses(_)))
    }

    /// Returns whether the Region's first answer is outstanding.
    pub(crate) const fn is_awaited(&self) -> bool {
        self.finding.is_none() && self.due.is_some()
    }

    fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    fn schedule(&mut self, at: Instant) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

#[cfg(test)]
mod tests;
