//! The uses that the agent has seen, a few requests of each, and what the Regions have said to them. No I/O and no clock.

use crate::rehearsal::Rehearsal;
use crate::work::Work;
use kms_failover::{Cause, Use};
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
/// Time between two checks of a sample in one Region.
const PERIOD: Duration = Duration::from_secs(30);
/// The same while the answer is in doubt.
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
#[derive(Clone, Debug)]
pub(crate) struct Check {
    pub(crate) finding: Option<Finding>,
    ended: Option<Instant>,
    due: Instant,
}

#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) request: Arc<Rehearsal>,
    /// Why the agent cannot sign it.
    pub(crate) unsigned: Option<Cause>,
    /// One for each Region.
    pub(crate) checks: Vec<Check>,
    /// Whether it is known to fail over, or home refuses it. Only such a sample makes room.
    pub(crate) is_replaceable: bool,
    /// Whether it can no longer be checked, as after the end of its session.
    is_stale: bool,
    taken: Instant,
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
}

#[derive(Debug)]
pub(crate) struct Uses {
    /// By home and use.
    pub(crate) seen: BTreeMap<(usize, Use), Seen>,
    /// The last call of a use that found no room.
    pub(crate) last_overflow: Option<Instant>,
    /// Checks that began before this time have to be repeated.
    pub(crate) outdated_before: Option<Instant>,
    regions: usize,
    bytes: usize,
}

impl Uses {
    pub(crate) const fn new(regions: usize) -> Self {
        Self { seen: BTreeMap::new(), last_overflow: None, outdated_before: None, regions, bytes: 0 }
    }

    /// Records a call that home has not refused. Returns whether the use has to be judged again.
    pub(crate) fn record(&mut self, work: &Work, is_served_at_home: bool, now: Instant) -> bool {
        let key = (work.home, work.usage.clone());
        let is_full = self.bytes >= BYTES_MAX;
        if is_full && !self.seen.contains_key(&key) {
            self.last_overflow = Some(now);
            return false;
        }
        let seen = self.seen.entry(key).or_default();
        seen.calls += 1;

        let unsigned = work.secret.as_ref().err().cloned();
        if let Some(sample) = seen.samples.iter_mut().find(|sample| sample.request.call.variant == work.call.variant) {
            // The next checks need credentials that are still valid, and a request that home accepts.
            let is_outdated = sample.checks[work.home].is_refusal() || now >= sample.taken + SAMPLE_AGE_MAX;
            if sample.request.access_key != work.access_key() || is_served_at_home && is_outdated {
                sample.request = Arc::new(Rehearsal::of(work));
                sample.taken = now;
                sample.checks.iter_mut().for_each(Check::hasten);
            }
            sample.last_call = now;
            return std::mem::replace(&mut sample.unsigned, unsigned) != sample.unsigned;
        }

        // Half of the memory is kept for the first samples of further uses.
        let has_room = seen.samples.is_empty() || seen.samples.len() < SAMPLES_MAX && self.bytes < BYTES_MAX / 2;
        if !has_room {
            seen.is_sampled = true;
            let is_time = !is_full && seen.last_added.is_none_or(|added| now >= added + REPLACEMENT_PAUSE);
            match seen.samples.iter().position(|sample| sample.is_replaceable || sample.is_stale) {
                Some(oldest) if is_time => drop(seen.samples.remove(oldest)),
                Some(_) | None => return false,
            }
        }

        let request = Arc::new(Rehearsal::of(work));
        self.bytes += request.size();
        let checks = vec![Check { finding: None, ended: None, due: now }; self.regions];
        seen.samples.push(Sample {
            request,
            unsigned,
            checks,
            is_replaceable: false,
            is_stale: false,
            taken: now,
            last_call: now,
        });
        seen.last_added = Some(now);
        true
    }

    /// Has home asked soon whether it still allows a use.
    pub(crate) fn doubt(&mut self, work: &Work) {
        if let Some(sample) =
            self.seen.get_mut(&(work.home, work.usage.clone())).and_then(|seen| seen.samples.last_mut())
        {
            sample.checks[work.home].hasten();
        }
    }

    /// Makes every check due.
    pub(crate) fn check_again(&mut self, now: Instant) {
        self.outdated_before = Some(now);
        for check in self.seen.values_mut().flat_map(|seen| &mut seen.samples).flat_map(|sample| &mut sample.checks) {
            check.due = check.due.min(now);
        }
    }

    /// Returns the request that a Region is asked next. New ones come first.
    pub(crate) fn due(&self, region: usize, now: Instant) -> Option<Arc<Rehearsal>> {
        let samples = self.seen.values().flat_map(|seen| &seen.samples);
        let due = samples.filter(|sample| sample.unsigned.is_none() && sample.checks[region].due <= now);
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
        let Some(seen) = self.seen.get_mut(&(request.home, request.usage.clone())) else { return };
        for sample in seen.samples.iter_mut().filter(|sample| sample.request.call.variant == request.call.variant) {
            sample.is_stale = finding.is_none();
            let check = &mut sample.checks[region];
            let is_news = finding.is_some() && finding != check.finding;
            let is_in_doubt = is_news && finding != Some(Finding::Serves);
            check.due = repetition.unwrap_or(now + if is_in_doubt { SHORT_PERIOD } else { PERIOD });
            check.ended = Some(now);
            if is_news {
                check.finding.clone_from(&finding);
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

impl Check {
    const fn is_refusal(&self) -> bool {
        matches!(self.finding, Some(Finding::Refuses(_)))
    }

    fn hasten(&mut self) {
        if let Some(ended) = self.ended {
            self.due = self.due.min(ended + SHORT_PERIOD);
        }
    }
}
