//! One attempt in one Region, and what the agent learns from it.

use super::{POLL, Relay};
use crate::aliases::Alias;
use crate::answer::{self, Answer, Meaning, Reading, UsedKeys};
use crate::call::Kind;
use crate::connections::NoAnswer;
use crate::health::{Condition, Health};
use crate::region::Region;
use crate::rules::Reply;
use crate::work::Work;
use bytes::Bytes;
use futures::FutureExt as _;
use http::Request;
use kms_failover::Cause;
use kms_types::KeyArn;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longest wait for a Region other than the local one; longer than a node's own deadline.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(15);

/// How an attempt has ended.
pub(super) struct Outcome {
    pub(super) reply: Reply,
    pub(super) meaning: Meaning,
    pub(super) answer: Option<Answer>,
    /// The error code, or why there is no answer.
    pub(super) reason: String,
    /// Set for [`Reply::OtherKey`].
    pub(super) cause: Option<Cause>,
}

impl Outcome {
    pub(super) const fn unanswered(reply: Reply, reason: String) -> Self {
        Self { reply, meaning: Meaning::Failure, answer: None, reason, cause: None }
    }

    pub(super) fn other_key(cause: Cause) -> Self {
        let outcome = Self::unanswered(Reply::OtherKey, cause.to_string());
        Self { cause: Some(cause), ..outcome }
    }

    fn of(answer: Result<Answer, NoAnswer>) -> Self {
        let answer = match answer {
            Ok(answer) => answer,
            Err(NoAnswer::Unreachable(reason)) => return Self::unanswered(Reply::Unreachable, reason),
            Err(NoAnswer::Lost(reason)) => return Self::unanswered(Reply::Lost, reason),
        };

        let Reading { meaning, code, .. } = Reading::of(&answer);
        let reply = match meaning {
            Meaning::Allowed => Reply::Served,
            Meaning::Failure => Reply::Failed,
            Meaning::WrongData | Meaning::Malformed | Meaning::IncorrectKey => Reply::Invalid,
            Meaning::BadSignature
            | Meaning::BadCredentials
            | Meaning::Expired
            | Meaning::KeyUnusable
            | Meaning::NotFound
            | Meaning::Denied => Reply::Refused,
        };
        Self { reply, meaning, answer: Some(answer), reason: code, cause: None }
    }

    /// Returns the key that the Region has used for each key of the request, as far as its answer shows that.
    pub(super) fn used_keys(&self, work: &Work) -> Vec<Option<KeyArn>> {
        let Some(answer) = &self.answer else { return Vec::new() };
        if answer.status().is_success() {
            let used = UsedKeys::of(answer);
            return work.call.keys.iter().map(|named| used.get(named.answered_in)).collect();
        }

        // A key that the request names twice is reported once. A request that failed may not have reached its second key.
        let reported = answer::reported_keys(answer);
        let second = if self.reply == Reply::Served { reported.last() } else { reported.get(1) };
        [reported.first(), second].map(|key| key.map(|key| key.arn.clone())).into()
    }
}

impl Relay {
    pub(super) async fn attempt(&self, work: &Work, region: usize) -> Outcome {
        if region != work.local {
            return self.in_other_region(work, region).boxed().await;
        }

        let sent = Instant::now();
        let outcome = self.exchange(work, region, work.for_local(&self.regions[region].connections.endpoint)).await;
        self.learn_from_local(work, &outcome, sent);
        outcome
    }

    /// Sends a request, and records what its outcome shows about the Region and about keys.
    pub(super) async fn exchange(&self, work: &Work, index: usize, request: Request<Bytes>) -> Outcome {
        let region = &self.regions[index];
        let started = Instant::now();
        let outcome = Outcome::of(if work.call.kind == Kind::Change {
            self.send_once(work, request).boxed().await
        } else {
            self.wait(work, index, region.connections.send(request)).await
        });

        for key in outcome.answer.iter().flat_map(answer::reported_keys) {
            self.knowledge.lock().record_key(key);
        }
        if !work.is_check {
            self.record_health(work, region, &outcome, started.elapsed());
        }
        outcome
    }

    /// Sends a change. Its connection is new, so that an error shows whether the Region may have received it.
    async fn send_once(&self, work: &Work, request: Request<Bytes>) -> Result<Answer, NoAnswer> {
        let effect = if work.is_first_attempt() {
            "The request was not sent"
        } else {
            "This attempt had no effect, but an earlier one may have taken effect"
        };
        let opened = self.wait(work, work.local, self.regions[work.local].connections.open()).await;
        let mut connection = opened.map_err(|reason| NoAnswer::Unreachable(format!("{reason}. {effect}")))?;

        let answer = self.wait(work, work.local, connection.exchange(request)).await;
        answer.map_err(|reason| NoAnswer::Lost(format!("{reason}. The request may have taken effect")))
    }

    /// Waits for a step in a Region until the deadline.
    async fn wait<T>(
        &self,
        work: &Work,
        index: usize,
        step: impl Future<Output = Result<T, NoAnswer>>,
    ) -> Result<T, NoAnswer> {
        tokio::select! {
            biased;
            outcome = step => outcome,
            reason = self.watch(work, index) => Err(NoAnswer::Lost(reason)),
        }
    }

    /// Has a Region probed while a step takes long. Returns the reason when the step must end.
    async fn watch(&self, work: &Work, index: usize) -> String {
        let region = &self.regions[index];
        let started = Instant::now();
        let deadline = if index == work.local { work.deadline } else { work.deadline.min(started + FAILOVER_TIMEOUT) };
        let mut next_probe = started + self.patience / 3;
        let mut counts_if_late = !work.is_check && !work.call.is_slow();
        let mut place = None;

        while Instant::now() < deadline {
            if Instant::now() >= next_probe {
                region.probe_soon();
                next_probe += self.patience;
            }
            if counts_if_late && started.elapsed() >= self.patience {
                counts_if_late = false;
                if self.obstacle(work).is_none() {
                    region.record(|health, now| health.failed(&region.lateness(), now));
                }
            }
            if place.is_none() && region.condition() == Condition::Silent {
                place = region.waiting_room.try_acquire().ok();
                if place.is_none() {
                    return format!("{}, and too many calls wait for it", region.lateness());
                }
            }
            sleep(POLL).await;
        }
        format!("no answer within {:.0?}", started.elapsed())
    }

    pub(super) fn record_health(&self, work: &Work, region: &Region, outcome: &Outcome, took: Duration) {
        self.metrics.count_attempt(region.name(), outcome.meaning != Meaning::Failure);

        if outcome.answer.is_none() {
            if work.call.kind == Kind::Change {
                region.probe_soon();
            } else {
                region.record(|health, now| health.failed(&outcome.reason, now));
            }
            return;
        }
        // The error of a call that stays in the local Region may concern only its key or its caller.
        if self.obstacle(work).is_some() {
            return;
        }
        if outcome.meaning == Meaning::Failure {
            region.record(|health, now| health.erred(&outcome.reason, now));
        } else if took < self.patience {
            region.record(Health::answered);
        }
    }

    /// Records the local Region's decision, and the keys of its aliases.
    fn learn_from_local(&self, work: &Work, outcome: &Outcome, sent: Instant) {
        let Some(answer) = &outcome.answer else { return };
        let mut knowledge = self.knowledge.lock();

        let mut has_alias_moved = false;
        if let Some((name, key)) = &work.call.new_alias
            && answer.status().is_success()
        {
            let alias = Alias { local: work.local_name.clone(), name: name.clone(), account: None };
            has_alias_moved = knowledge.aliases.record(&alias, None, *key);
        }
        for (position, named) in work.call.keys.iter().enumerate() {
            if let Some(alias) = named.alias(&work.local_name)
                && let Some(Some(used)) = outcome.used_keys(work).get(position)
            {
                has_alias_moved |= knowledge.aliases.record(&alias, Some(used.account), used.key_id);
            }
        }

        let mut reading = Reading::of(answer);
        if work.is_check && reading.meaning == Meaning::WrongData {
            reading.meaning = Meaning::Allowed;
        }
        // A request without the secret must not end the failover of the real caller.
        let may_be_forged = work.secret.is_err() && reading.meaning == Meaning::BadCredentials;
        // The program may have signed its own request for the global endpoint.
        let is_other_request = work.is_check && work.call.role.is_some();
        let stays_anyway =
            !work.call.is_portable() || work.call.bound_by_key(&work.local_name, &knowledge.aliases).is_some();
        if !may_be_forged && !is_other_request && !stays_anyway {
            let scopes = knowledge.scopes(work.into());
            knowledge.refusals.learn(&scopes, &reading, sent, Instant::now());
        }

        drop(knowledge);
        if has_alias_moved {
            self.uses.lock().check_again(Instant::now());
        }
    }
}
