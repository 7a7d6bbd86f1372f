//! Sends a request to its own Region, and to the others if that is safe and needed.

use crate::aliases::{Alias, Aliases};
use crate::answer::{self, Answer, Refusal, UsedKeys};
use crate::call::{Call, Exact, Kind};
use crate::connections::Connections;
use crate::credentials::Credentials;
use crate::health::{Condition, Health};
use crate::metrics::Metrics;
use crate::region::Region;
use crate::settings::Settings;
use bytes::Bytes;
use futures::FutureExt as _;
use http::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Request};
use kms_aws::{FAILOVER_FROM, SignedRequest};
use kms_crypto::SecretAccessKey;
use kms_types::{KeyArn, KmsOperation, Partition};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Longest time for a call; longer than a node's own deadline.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How often a waiting call looks at the health of its Region.
const POLL: Duration = Duration::from_millis(20);
/// Answers that call a signature or a MAC invalid. They do not name their key.
const VERDICTS: [&str; 2] = ["KMSInvalidSignatureException", "KMSInvalidMacException"];

#[derive(Debug)]
pub(crate) struct Relay {
    regions: Vec<Region>,
    /// For each Region, the one that serves its calls now.
    serving: Vec<AtomicUsize>,
    patience: Duration,
    credentials: Mutex<Credentials>,
    aliases: Mutex<Aliases>,
    metrics: Metrics,
}

/// A request in progress.
struct Work<'a> {
    head: &'a Parts,
    body: Bytes,
    call: Call,
    signed: Option<SignedRequest>,
    /// The position of its own Region.
    home: usize,
    deadline: Instant,
    /// The keys that Regions without a replica have looked for.
    missing: Mutex<Vec<KeyArn>>,
}

/// Why a Region has not decided about a request.
struct Miss {
    region: usize,
    reason: String,
    /// Its error, if it has sent one.
    answer: Option<Box<Answer>>,
}

impl Relay {
    pub(crate) fn new(settings: Settings, patience: Duration) -> Self {
        let region = |(endpoint, tls)| Region::new(Connections::new(endpoint, tls), patience);
        let regions: Vec<Region> = settings.regions.into_iter().map(region).collect();
        let mut credentials = Credentials::default();
        credentials.access_keys = settings.access_keys;
        Self {
            serving: (0..regions.len()).map(AtomicUsize::new).collect(),
            regions,
            patience,
            credentials: Mutex::new(credentials),
            aliases: Mutex::default(),
            metrics: Metrics::new(),
        }
    }

    pub(crate) fn regions(&self) -> &[Region] {
        &self.regions
    }

    /// Replaces access keys and authorities. Sessions and aliases stay.
    pub(crate) fn reload(&self, settings: Settings) -> Result<(), String> {
        if !self.regions.iter().map(|it| &it.connections.endpoint).eq(settings.regions.iter().map(|(it, _)| it)) {
            return Err("the endpoints have changed, which needs a restart".to_owned());
        }
        self.credentials.lock().access_keys = settings.access_keys;
        for (region, (_, tls)) in self.regions.iter().zip(settings.regions) {
            region.connections.trust(tls);
            region.probe_soon();
        }
        Ok(())
    }

    pub(crate) const fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) fn sessions(&self) -> usize {
        self.credentials.lock().live_sessions(crate::now())
    }

    /// Returns a Region's answer to a request, or the text of the agent's own error.
    pub(crate) async fn answer(&self, head: &Parts, body: Bytes) -> Result<Answer, Unanswered> {
        let signed = SignedRequest::of(head);
        let call = Call::read(head, &body, signed.as_ref());
        let home = self.home(&call, signed.as_ref())?;
        let deadline = Instant::now() + CALL_TIMEOUT;
        let work = Work { head, body, call, signed, home, deadline, missing: Mutex::default() };
        let (region, answer) = match self.permission(&work) {
            Ok(secret) => self.in_any_region(&work, secret.as_ref()).await?,
            Err(why) if work.call.kind == Kind::Change => (home, self.send_once(&work, &why).await?),
            Err(why) => (home, self.in_own_region(&work, &why).await?),
        };
        if answer.status().is_success() {
            self.learn(&work, region, &answer);
        }
        self.metrics.count_request(if region == home { "own_region" } else { "failover" });
        Ok(answer)
    }

    /// Returns the position of the Region that a request is signed for.
    fn home(&self, call: &Call, signed: Option<&SignedRequest>) -> Result<usize, Unanswered> {
        let listed = signed.and_then(|signed| self.regions.iter().position(|it| it.name().as_str() == signed.region));
        let is_global = |signed: &SignedRequest| {
            let partition = Partition::of_region(self.regions[0].name());
            ["iam", "sts"].contains(&signed.service.as_str()) && partition.is_global(&signed.region)
        };
        match (listed, signed) {
            (Some(home), _) => Ok(home),
            _ if call.kind == Kind::WebIdentity => Ok(0),
            // A listed Region would forward the request to the unlisted one.
            (None, Some(signed)) if !is_global(signed) => Err(Unanswered::Unlisted(signed.region.clone())),
            // Every Region serves the global one, and refuses a request without a signature.
            (None, _) => Ok(self.order(0)[0]),
        }
    }

    fn order(&self, home: usize) -> Vec<usize> {
        kms_failover::order(self.regions.len(), home, |region| !self.regions[region].is_avoided())
    }

    /// Decides whether a request may fail over. Returns the secret that has signed it, or the reason against.
    fn permission(&self, work: &Work<'_>) -> Result<Option<SecretAccessKey>, String> {
        let Work { head, body, call, .. } = work;
        let home = self.regions[work.home].name();
        let signed = match (call.kind, &work.signed) {
            (Kind::WebIdentity, _) => return Ok(None),
            (Kind::WithKeys | Kind::Random | Kind::Sts, Some(signed)) => signed,
            _ => return Err("This operation belongs to one Region".to_owned()),
        };
        if let Some(why) = call.bound_by_key(home, &self.aliases.lock()) {
            return Err(why);
        }
        if signed.is_presigned {
            return Err("The request is presigned".to_owned());
        }
        let now = crate::now();
        let secret = self.credentials.lock().secret(&signed.access_key, now);
        let secret = secret.ok_or("The agent does not know the request's access key")?;
        let unverified = |fault| format!("The agent cannot verify the request's signature ({fault})");
        signed.verify(head, body, &secret, home, now).map_err(unverified)?;
        Ok(Some(secret))
    }

    /// Sends a change. Its connection is new, so that an error tells whether the Region may have received it.
    async fn send_once(&self, work: &Work<'_>, why: &str) -> Result<Answer, Unanswered> {
        let region = &self.regions[work.home];
        let failed = |reason: String, outcome: &str| {
            self.metrics.count_attempt(region.name(), false);
            region.probe_soon();
            Unanswered::Unavailable(format!("{}: {reason}. {outcome}. {}", region.name(), no_failover(why)))
        };
        let opened = self.unless_silent(work, work.home, region.connections.open()).await;
        let mut connection = opened.map_err(|reason| failed(reason, "The request was not sent"))?;
        // A change may be slow and still succeed, so only the deadline ends this wait.
        let answer = timeout_at(work.deadline, connection.exchange(work.unchanged())).await;
        let answer = answer.unwrap_or_else(|_elapsed| Err(format!("no answer within {CALL_TIMEOUT:?}")));
        let answer = answer.map_err(|reason| failed(reason, "The request may have taken effect"))?;
        self.metrics.count_attempt(region.name(), !Refusal::of(&answer).is_some_and(|it| it.is_failure));
        Ok(answer)
    }

    /// Sends a request that changes nothing and may not fail over.
    async fn in_own_region(&self, work: &Work<'_>, why: &str) -> Result<Answer, Unanswered> {
        match self.exchange(work, work.home, work.unchanged(), false).await {
            Ok(answer) => Ok(answer),
            Err(Miss { answer: Some(mut answer), .. }) => {
                answer::explain(&mut answer, &no_failover(why));
                Ok(*answer)
            }
            Err(miss) => Err(Unanswered::Unavailable(format!("{}. {}", self.describe(&miss), no_failover(why)))),
        }
    }

    /// Returns the first decision of a Region, whether success or refusal, with that Region's position.
    async fn in_any_region(
        &self,
        work: &Work<'_>,
        secret: Option<&SecretAccessKey>,
    ) -> Result<(usize, Answer), Unanswered> {
        let attempt = |region| {
            let answer = async move {
                if region == work.home {
                    self.exchange(work, region, work.unchanged(), true).await
                } else {
                    self.in_other_region(work, region, secret).boxed().await
                }
            };
            answer.map(move |answer| Ok((region, answer?))).boxed()
        };
        let attempts = self.order(work.home).into_iter().map(attempt).collect();
        let outcome = kms_failover::first_success(attempts, self.head_start(work)).await;
        self.log_change(work.home);
        outcome.or_else(|mut misses: Vec<Miss>| {
            misses.sort_by_key(|miss| miss.region);
            let reasons: Vec<String> = misses.iter().map(|miss| self.describe(miss)).collect();
            let text = format!("No listed Region can serve the request. {}.", reasons.join("; "));
            // The code of its own Region tells the program's SDK how to retry.
            let own = misses.into_iter().find(|miss| miss.region == work.home).and_then(|miss| miss.answer);
            let Some(mut answer) = own else { return Err(Unanswered::Unavailable(text)) };
            answer::explain(&mut answer, &text);
            Ok((work.home, *answer))
        })
    }

    /// Returns the time after which the next Region is asked too. RSA key pairs take seconds, so only a probe ends that wait.
    fn head_start(&self, work: &Work<'_>) -> Duration {
        use KmsOperation::{GenerateDataKeyPair, GenerateDataKeyPairWithoutPlaintext};
        let is_slow = matches!(work.call.operation, Some(GenerateDataKeyPair | GenerateDataKeyPairWithoutPlaintext));
        if is_slow { CALL_TIMEOUT } else { self.patience }
    }

    async fn in_other_region(
        &self,
        work: &Work<'_>,
        region: usize,
        secret: Option<&SecretAccessKey>,
    ) -> Result<Answer, Miss> {
        let home = self.regions[work.home].name();
        let miss = |reason: String| Miss { region, reason, answer: None };
        let ask = |for_alias| {
            let request = self.request_for(work, region, secret, Exact { arns: &work.missing.lock(), for_alias });
            async move {
                let request = request.ok_or_else(|| miss("the request cannot be translated".to_owned()))?;
                self.exchange(work, region, request, true).await
            }
        };
        let aliases: Vec<_> =
            work.call.keys.iter().filter_map(|key| Some((key.alias(home)?, key.answered_in))).collect();
        let mut answer = ask(None).await?;
        // The alias may be another key there, which calls every signature invalid. The key that was last seen decides.
        let seen = aliases.first().map(|(alias, _)| self.aliases.lock().keys(alias)).unwrap_or_default();
        if let [key] = seen[..]
            && Refusal::of(&answer).is_some_and(|refusal| VERDICTS.contains(&refusal.code.as_str()))
        {
            answer = ask(Some(key)).await?;
        }
        if let Some(refusal) = Refusal::of(&answer) {
            if refusal.code != "NotFoundException" {
                return Ok(answer);
            }
            // A Region that denies another account's key looks for its ID in the caller's account. The next Region
            // must look for that same key, or it could allow what this one has denied.
            work.missing.lock().extend(refusal.missing_key());
            return Err(miss(refusal.message));
        }
        if !work.call.keys.is_empty() {
            let (translated, used) = (answer::translated(answer.body(), home).map_err(miss)?, UsedKeys::of(&answer));
            for (alias, member) in &aliases {
                let used = used.get(member).ok_or_else(|| miss("the answer names no key".to_owned()))?;
                self.aliases.lock().admit(alias, &used).map_err(miss)?;
            }
            *answer.body_mut() = translated;
        }
        Ok(answer)
    }

    /// Translates a request for another Region, and signs it if it was signed with `secret`.
    fn request_for(
        &self,
        work: &Work<'_>,
        region: usize,
        secret: Option<&SecretAccessKey>,
        exact: Exact<'_>,
    ) -> Option<Request<Bytes>> {
        let endpoint = &self.regions[region].connections.endpoint;
        let body = work.call.body_for(&endpoint.region, &work.body, exact)?;
        let mut head = work.head.clone();
        head.headers.remove(TRANSFER_ENCODING);
        head.headers.insert(CONTENT_LENGTH, body.len().into());
        head.headers.insert(HOST, HeaderValue::from_str(endpoint.authority.as_str()).ok()?);
        head.headers.insert(FAILOVER_FROM, HeaderValue::from_str(self.regions[work.home].name().as_str()).ok()?);
        if let Some((signed, secret)) = work.signed.as_ref().zip(secret) {
            head = signed.sign_for(&endpoint.region, head, &body, secret)?;
        }
        Some(Request::from_parts(head, body.into()))
    }

    /// Sends a request that may be repeated. If it may fail over, its outcome is evidence about the Region. Otherwise a
    /// failure may concern only its key or its caller.
    async fn exchange(
        &self,
        work: &Work<'_>,
        index: usize,
        request: Request<Bytes>,
        may_fail_over: bool,
    ) -> Result<Answer, Miss> {
        let (region, started, head_start) = (&self.regions[index], Instant::now(), self.head_start(work));
        let mut sending = self.unless_silent(work, index, region.connections.send(request)).boxed();
        let outcome = match timeout_at(started + head_start, &mut sending).await {
            Ok(outcome) => outcome,
            Err(_elapsed) => {
                if may_fail_over {
                    region.record(|health, now| health.failed(&region.lateness(), now));
                }
                sending.await
            }
        };
        let outcome =
            outcome.map_err(|reason| Miss { region: index, reason, answer: None }).and_then(
                |answer| match Refusal::of(&answer).filter(|refusal| refusal.is_failure) {
                    Some(refusal) => Err(Miss { region: index, reason: refusal.code, answer: Some(answer.into()) }),
                    None => Ok(answer),
                },
            );
        self.metrics.count_attempt(region.name(), outcome.is_ok());
        match &outcome {
            Ok(_) if may_fail_over && started.elapsed() < head_start => region.record(Health::answered),
            Err(Miss { reason, answer: None, .. }) => region.record(|health, now| health.failed(reason, now)),
            Err(Miss { reason, .. }) if may_fail_over => region.record(|health, now| health.erred(reason, now)),
            Ok(_) | Err(_) => {}
        }
        outcome
    }

    /// Waits for a step in a Region until the deadline, or until a probe finds the Region silent. That counts only while
    /// another Region is usable: otherwise the fault may be this machine's, and waiting is the only chance.
    async fn unless_silent<T>(
        &self,
        work: &Work<'_>,
        region: usize,
        step: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let region = &self.regions[region];
        let is_given_up = || {
            region.condition() == Condition::Silent && self.regions.iter().any(|it| it.condition() == Condition::Usable)
        };
        if is_given_up() {
            return Err(region.lateness());
        }
        let given_up = async {
            let mut next_probe = Instant::now() + self.patience / 3;
            while !is_given_up() {
                if Instant::now() >= work.deadline {
                    return format!("no answer within {CALL_TIMEOUT:?}");
                }
                if Instant::now() >= next_probe {
                    region.probe_soon();
                    next_probe += self.patience;
                }
                sleep(POLL).await;
            }
            region.lateness()
        };
        tokio::select! {
            biased;
            outcome = step => outcome,
            reason = given_up => Err(reason),
        }
    }

    /// Keeps what a success shows: a new session, or the key of an alias in its own Region.
    fn learn(&self, work: &Work<'_>, region: usize, answer: &Answer) {
        let home = self.regions[work.home].name();
        if matches!(work.call.kind, Kind::Sts | Kind::WebIdentity) {
            self.credentials.lock().learn(answer.body(), crate::now());
        }
        if let Some((name, key)) = &work.call.new_alias {
            self.aliases.lock().record(&Alias { home: home.clone(), name: name.clone(), account: None }, None, *key);
        }
        for key in work.call.keys.iter().filter(|_| region == work.home) {
            if let Some(alias) = key.alias(home)
                && let Some(used) = UsedKeys::of(answer).get(key.answered_in)
            {
                self.aliases.lock().record(&alias, Some(used.account), used.key_id);
            }
        }
    }

    /// Logs one line if the calls of a Region now begin in another one than before.
    fn log_change(&self, home: usize) {
        let first = self.order(home)[0];
        if self.regions[first].is_avoided() {
            return;
        }
        let before = self.serving[home].swap(first, Ordering::Relaxed);
        if before != first {
            let [from, to] = [before, first].map(|region| &self.regions[region]);
            let cause = if from.is_avoided() { from.last_failure() } else { format!("{} is usable again", to.name()) };
            self.metrics.count_change();
            tracing::warn!(from = %from.name(), region = %to.name(), cause, "the agent changes Region");
        }
    }

    fn describe(&self, miss: &Miss) -> String {
        format!("{}: {}", self.regions[miss.region].name(), miss.reason.trim_end_matches('.'))
    }
}

/// Why the agent has no answer of a Region.
#[derive(Debug)]
pub(crate) enum Unanswered {
    /// The request is signed for this Region, which is not listed.
    Unlisted(String),
    /// The text has each Region's reason.
    Unavailable(String),
}

impl Work<'_> {
    fn unchanged(&self) -> Request<Bytes> {
        Request::from_parts(self.head.clone(), self.body.clone())
    }
}

fn no_failover(why: &str) -> String {
    format!("{why}, so the request does not fail over.")
}
