//! Answers the program's requests: finds the local Region of each, and takes the steps that [`crate::rules`] chooses.

mod attempt;
mod checks;
mod holder;
mod missing_key;
mod other_region;

use crate::answer::{self, Answer};
use crate::call::{Call, Kind, digest, session_terms};
use crate::connections::Connections;
use crate::health::Condition;
use crate::key_uses::KeyUses;
use crate::keychain::Keychain;
use crate::knowledge::Knowledge;
use crate::metrics::Metrics;
use crate::region::Region;
use crate::rules::{self, Attempt, Reply, Situation, Step};
use crate::settings::{Authorities, Endpoint};
use crate::work::{self, SESSION_TOKEN, Work};
use attempt::Outcome;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use http::request::Parts;
use kms_aws::SignedRequest;
use kms_failover::Cause;
use kms_types::Partition;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// Longest wait for the local Region: as long as boto3 and the AWS CLI wait without the agent.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a waiting call looks at the health of its Regions.
const POLL: Duration = Duration::from_millis(20);
/// Answered calls that still wait for the local Region, to learn whether it refuses them.
const STRAGGLERS_MAX: usize = 32;

type Running = FuturesUnordered<BoxFuture<'static, (usize, Outcome)>>;

#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) regions: Vec<Region>,
    pub(crate) keychain: Keychain,
    pub(crate) metrics: Metrics,
    /// For each Region, the one that serves its calls now.
    serving: Vec<AtomicUsize>,
    patience: Duration,
    /// Locked before `knowledge`.
    uses: Mutex<KeyUses>,
    knowledge: Mutex<Knowledge>,
    stragglers: Arc<Semaphore>,
}

/// Why the agent has no answer of a Region.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// The request is signed for this Region, which is not listed.
    Unlisted(String),
    /// The text has each Region's reason.
    Unavailable(String),
}

/// A call in one Region.
#[derive(Default)]
struct Progress {
    asked: Option<Instant>,
    outcome: Option<Outcome>,
    /// Whether the Region has denied the call, and is asked for the reason.
    is_examined: bool,
}

impl Relay {
    pub(crate) fn new(
        endpoints: Vec<Endpoint>,
        authorities: &Authorities,
        keychain: Keychain,
        patience: Duration,
    ) -> Self {
        let region = |(endpoint, tls)| Region::new(Connections::new(endpoint, tls), patience);
        let regions: Vec<Region> = endpoints.into_iter().zip(authorities.tls.clone()).map(region).collect();
        Self {
            serving: (0..regions.len()).map(AtomicUsize::new).collect(),
            uses: Mutex::new(KeyUses::new(regions.len())),
            regions,
            patience,
            keychain,
            knowledge: Mutex::default(),
            metrics: Metrics::new(),
            stragglers: Arc::new(Semaphore::new(STRAGGLERS_MAX)),
        }
    }

    /// Replaces the authorities, and probes each Region with them.
    pub(crate) fn trust(&self, authorities: &Authorities) {
        for (region, tls) in self.regions.iter().zip(&authorities.tls) {
            region.connections.trust(tls.clone());
            region.probe_soon();
        }
    }

    /// Returns a Region's answer to a request, or the text of the agent's own error.
    pub(crate) async fn answer(self: &Arc<Self>, head: &Parts, body: Bytes) -> Result<Answer, Unanswered> {
        let work = Arc::new(self.begin(head, body).await?);
        let (region, answer) = self.conduct(&work).await?;

        if answer.status().is_success() && matches!(work.call.kind, Kind::Sts | Kind::WebIdentity) {
            let terms = session_terms(head, &work.body);
            // A user's own session has the name of its user.
            let caller = work.call.role.as_deref().unwrap_or(&work.usage.caller);
            self.keychain.credentials().learn(answer.body(), caller, terms, crate::now());
        }
        self.metrics.count_request(if region == work.local { "own_region" } else { "failover" });
        Ok(answer)
    }

    /// Reads a request, and verifies its signature if the agent has the secret.
    async fn begin(&self, head: &Parts, body: Bytes) -> Result<Work, Unanswered> {
        let signed = SignedRequest::of(head);
        let mut call = Call::read(head, &body, signed.as_ref());
        let local = self.local(&call, signed.as_ref())?;
        let local_name = self.regions[local].name().clone();

        let (caller, secret) = match &signed {
            Some(signed) if call.kind != Kind::WebIdentity => {
                let known = self.keychain.find(&signed.access_key, self.patience).await;
                let caller = known.as_ref().map_or(&signed.access_key, |known| &known.caller).clone();
                if let Some(terms) = known.as_ref().and_then(|known| known.terms) {
                    call.variant = digest((call.variant, terms));
                }

                let secret = match known {
                    _ if signed.is_presigned => Err(Cause::NotRepeatable("it is presigned".to_owned())),
                    None => Err(Cause::UnknownAccessKey { is_session: head.headers.contains_key(SESSION_TOKEN) }),
                    Some(known) => match signed.verify(head, &body, &known.secret, &local_name, crate::now()) {
                        Ok(()) => Ok(Some(known.secret)),
                        Err(fault) => Err(Cause::NotRepeatable(format!("its signature is not valid ({fault})"))),
                    },
                };
                (caller, secret)
            }
            Some(_) | None => (String::new(), Ok(None)),
        };

        Ok(Work {
            head: head.clone(),
            body,
            usage: work::usage(&call, caller),
            call,
            signed,
            secret,
            local,
            local_name,
            deadline: Instant::now() + CALL_TIMEOUT,
            is_check: false,
            was_missing: false.into(),
        })
    }

    /// Returns the position of the Region that a request is signed for.
    fn local(&self, call: &Call, signed: Option<&SignedRequest>) -> Result<usize, Unanswered> {
        let listed = signed.and_then(|signed| self.regions.iter().position(|it| it.name().as_str() == signed.region));
        let is_global = |signed: &SignedRequest| {
            let partition = Partition::of_region(self.regions[0].name());
            ["iam", "sts"].contains(&signed.service.as_str()) && partition.is_global(&signed.region)
        };
        match (listed, signed) {
            (Some(local), _) => Ok(local),
            _ if call.kind == Kind::WebIdentity => Ok(0),
            // A listed Region would forward the request to the unlisted one.
            (None, Some(signed)) if !is_global(signed) => Err(Unanswered::Unlisted(signed.region.clone())),
            // Every Region serves the global one, and refuses a request without a signature.
            (None, _) => Ok(self.order(0)[0]),
        }
    }

    fn order(&self, local: usize) -> Vec<usize> {
        kms_failover::order(self.regions.len(), local, |region| !self.regions[region].is_avoided())
    }

    /// Returns why a call stays in the local Region. The local Region may refuse a concurrent call at any time, so the
    /// result can change.
    fn obstacle(&self, work: &Work) -> Option<Cause> {
        if !work.call.is_portable() {
            return Some(Cause::NotRepeatable("the operation belongs to one Region".to_owned()));
        }
        self.knowledge.lock().obstacle(work.into()).or_else(|| work.secret.as_ref().err().cloned())
    }

    /// Asks Regions until the rules choose an answer. Returns it with the position of its Region.
    async fn conduct(self: &Arc<Self>, work: &Arc<Work>) -> Result<(usize, Answer), Unanswered> {
        let mut order = self.order(work.local);
        order.sort_by_cached_key(|region| *region != work.local && self.lack(work, *region).is_some());
        let mut progress: Vec<Progress> = self.regions.iter().map(|_| Progress::default()).collect();
        let mut running = Running::new();

        let (step, region, obstacle) = loop {
            let obstacle = self.obstacle(work);
            let attempts: Vec<_> =
                self.regions.iter().zip(&progress).map(|(region, it)| self.state(work, region, it)).collect();
            let situation =
                Situation { local: work.local, order: &order, attempts: &attempts, may_fail_over: obstacle.is_none() };
            match rules::next_step(situation) {
                Step::Ask(region) => {
                    progress[region].asked = Some(Instant::now());
                    let relay = Arc::clone(self);
                    let work = Arc::clone(work);
                    running.push(async move { (region, relay.attempt(&work, region).await) }.boxed());
                }
                Step::Wait => {
                    let Ok(Some((region, outcome))) = timeout(POLL, running.next()).await else { continue };
                    if progress[region].is_examined || !Self::may_lack_key(work, region, &outcome) {
                        progress[region].outcome = Some(outcome);
                        continue;
                    }

                    progress[region].is_examined = true;
                    let relay = Arc::clone(self);
                    let work = Arc::clone(work);
                    running.push(async move { (region, relay.examine_denial(&work, region, outcome).await) }.boxed());
                }
                step @ (Step::Return(region) | Step::Fail(region)) => break (step, region, obstacle),
            }
        };

        let local_answer = &progress[work.local];
        if local_answer.asked.is_some() && local_answer.outcome.is_none() {
            self.finish_in_background(running);
        }
        self.record_use(work, local_answer.outcome.as_ref().map(|outcome| outcome.reply));
        if obstacle.is_none() {
            self.log_change(work.local);
        }

        let mut answer = progress[region].outcome.as_mut().and_then(|outcome| outcome.answer.take());
        if let (Step::Fail(_), Some(answer)) = (step, &mut answer) {
            answer::explain(answer, &self.explanation(&progress, obstacle.as_ref()));
            if region != work.local {
                // The code shows the cause, and the status makes every SDK retry.
                *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            }
        }
        let answer = answer.ok_or_else(|| Unanswered::Unavailable(self.explanation(&progress, obstacle.as_ref())))?;
        Ok((region, answer))
    }

    fn state(&self, work: &Work, region: &Region, progress: &Progress) -> Attempt {
        match (progress.asked, &progress.outcome) {
            (None, _) => Attempt::NotAsked,
            (_, Some(outcome)) => Attempt::Ended(outcome.reply),
            // The denial may stand, so no further Region is asked however long that takes.
            _ if progress.is_examined => Attempt::Waiting,
            _ if region.condition() == Condition::Silent => Attempt::Silent,
            // Only a probe can tell a slow operation from a slow Region.
            _ if work.call.is_slow() && !region.is_avoided() => Attempt::Waiting,
            (Some(asked), None) if asked.elapsed() < self.patience => Attempt::Waiting,
            (Some(_), None) => Attempt::Late,
        }
    }

    fn finish_in_background(&self, running: Running) {
        if let Ok(place) = Arc::clone(&self.stragglers).try_acquire_owned() {
            drop(tokio::spawn(running.count().map(|_| drop(place)).boxed()));
        }
    }

    /// Says why no Region has served a call.
    fn explanation(&self, progress: &[Progress], obstacle: Option<&Cause>) -> String {
        let mut reasons = Vec::new();
        for (region, progress) in self.regions.iter().zip(progress) {
            if let Some(outcome) = progress.outcome.as_ref().filter(|outcome| outcome.reply != Reply::Served) {
                reasons.push(format!("{}: {}", region.name(), outcome.reason.trim_end_matches('.')));
            }
        }

        let reasons = reasons.join("; ");
        match obstacle {
            Some(cause) => format!("{reasons}. The request does not fail over. {cause}"),
            None => format!("No listed Region can serve the request. {reasons}."),
        }
    }

    /// Logs one line if the calls of a Region now begin in another one than before.
    fn log_change(&self, local: usize) {
        let first = self.order(local)[0];
        if self.regions[first].is_avoided() {
            return;
        }
        let before = self.serving[local].swap(first, Ordering::Relaxed);
        if before != first {
            let [from, to] = [before, first].map(|region| &self.regions[region]);
            let cause = if from.is_avoided() { from.last_failure() } else { format!("{} is usable again", to.name()) };
            self.metrics.count_change();
            tracing::warn!(from = %from.name(), region = %to.name(), cause, "the agent changes Region");
        }
    }
}
