//! One listed Region: its connections, its health, and the probes that keep that current.

use crate::answer::{Meaning, Reading};
use crate::connections::{Connections, NoAnswer};
use crate::health::{Condition, Health};
use bytes::Bytes;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep, timeout};

/// Pause between the probes of a Region that is avoided.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two new connections to a usable Region without calls.
const IDLE_PAUSE: Duration = Duration::from_secs(30);
/// Pause between the probes of such a Region while it accepts connections. It is long, because the Region audits each probe.
const IDLE_PROBE_PAUSE: Duration = Duration::from_secs(3600);
/// How many times the patience a probe waits for a slow Region.
const SLOW_FACTOR: u32 = 5;
/// The access key of probes, which no principal has. The agent has no identity, and uses none of the program's here.
const PROBE_ACCESS_KEY: &str = "meridian-agent-probe";
/// The answer to a probe. A Region whose lease has ended, or the endpoint of another Region, gives another one.
const PROBE_ANSWER: &str = "UnrecognizedClientException";
/// The user agent of the requests that imitate no call of the program.
pub(crate) const PROBE_USER_AGENT: &str = concat!("meridian-probe meridian-agent/", env!("CARGO_PKG_VERSION"));
/// Calls that wait for a silent Region. The agent's other places stay free for calls that fail over.
const WAITING_MAX: usize = 160;

#[derive(Debug)]
pub(crate) struct Region {
    pub(crate) connections: Connections,
    pub(crate) waiting_room: Semaphore,
    /// Announces a use that the Region has to be asked about.
    pub(crate) check_wanted: Notify,
    patience: Duration,
    health: Mutex<Health>,
    probe_wanted: Notify,
}

impl Region {
    pub(crate) fn new(connections: Connections, patience: Duration) -> Self {
        Self {
            connections,
            waiting_room: Semaphore::new(WAITING_MAX),
            check_wanted: Notify::new(),
            patience,
            health: Mutex::default(),
            probe_wanted: Notify::new(),
        }
    }

    pub(crate) const fn name(&self) -> &RegionName {
        &self.connections.endpoint.region
    }

    pub(crate) fn condition(&self) -> Condition {
        self.health.lock().condition
    }

    pub(crate) fn is_avoided(&self) -> bool {
        self.health.lock().is_avoided()
    }

    pub(crate) fn last_failure(&self) -> String {
        self.health.lock().reason.clone()
    }

    /// Records evidence about the Region, and logs it if the Region becomes avoided or usable.
    pub(crate) fn record(&self, evidence: impl FnOnce(&mut Health, Instant)) {
        let mut health = self.health.lock();
        let was_avoided = health.is_avoided();
        evidence(&mut health, Instant::now());
        match (was_avoided, health.is_avoided()) {
            (false, true) => {
                tracing::warn!(region = %self.name(), error = health.reason, "the Region is not usable");
                self.probe_soon();
            }
            (true, false) => tracing::info!(region = %self.name(), "the Region is usable again"),
            _ => {}
        }
    }

    pub(crate) fn probe_soon(&self) {
        self.probe_wanted.notify_one();
    }

    /// Probes the Region at the start, on request, and whenever calls give no evidence.
    pub(crate) async fn watch(&self) -> ! {
        loop {
            match self.probe().await {
                Ok(true) => self.record(Health::answered),
                Ok(false) => self.record(|health, now| health.avoid(Condition::Slow, &self.lateness(), now)),
                Err((condition, reason)) => self.record(|health, now| health.avoid(condition, &reason, now)),
            }
            sleep(self.patience / 4).await;
            self.wait_for_next_probe().await;
        }
    }

    async fn wait_for_next_probe(&self) {
        loop {
            let pause = if self.is_avoided() { RETRY_PAUSE } else { IDLE_PAUSE };
            let is_wanted = timeout(pause, self.probe_wanted.notified()).await.is_ok();
            let silence = self.health.lock().heard.map_or(Duration::MAX, |heard| heard.elapsed());
            if is_wanted || self.is_avoided() || silence >= IDLE_PROBE_PAUSE {
                return;
            }
            if silence >= IDLE_PAUSE && !self.accepts_connection().await {
                return;
            }
        }
    }

    /// Opens a connection without a request, which leaves no audit record. A frozen Region fails the TLS handshake.
    async fn accepts_connection(&self) -> bool {
        let Ok(Ok(connection)) = timeout(self.patience, self.connections.open()).await else { return false };
        self.connections.renew(connection);
        true
    }

    /// Returns the reason for a Region that has used up the agent's patience.
    pub(crate) fn lateness(&self) -> String {
        format!("no answer within {:?}", self.patience)
    }

    /// Returns whether the Region has answered in time. The connection is new, because an idle one may be dead.
    async fn probe(&self) -> Result<bool, (Condition, String)> {
        let request = self.probe_request().map_err(|error| (Condition::Failing, error.to_string()))?;
        let (mut connection, has_connected_in_time) = self.step(self.connections.open()).await?;
        let (answer, has_answered_in_time) = self.step(connection.exchange(request)).await?;
        self.connections.renew(connection);
        match Reading::of(&answer) {
            reading if reading.code == PROBE_ANSWER => Ok(has_connected_in_time && has_answered_in_time),
            Reading { meaning: Meaning::Allowed, .. } => {
                Err((Condition::Failing, "the endpoint accepts a request without credentials".to_owned()))
            }
            Reading { code, message, .. } => Err((Condition::Failing, format!("{code}: {message}"))),
        }
    }

    /// Waits for one step of a probe, and returns whether it ended in time.
    async fn step<T>(&self, step: impl Future<Output = Result<T, NoAnswer>>) -> Result<(T, bool), (Condition, String)> {
        let mut step = pin!(step);
        let failing = |reason: NoAnswer| (Condition::Failing, reason.to_string());
        if let Ok(outcome) = timeout(self.patience, &mut step).await {
            return Ok((outcome.map_err(failing)?, true));
        }
        if !matches!(self.condition(), Condition::Slow | Condition::Silent) {
            self.record(|health, now| health.avoid(Condition::Slow, &self.lateness(), now));
            self.connections.close_idle();
        }
        let outcome = timeout(self.patience * (SLOW_FACTOR - 1), step).await;
        Ok((outcome.map_err(|_elapsed| (Condition::Silent, self.lateness()))?.map_err(failing)?, false))
    }

    fn probe_request(&self) -> http::Result<Request<Bytes>> {
        let now = jiff::Timestamp::now();
        let scope = format!("{PROBE_ACCESS_KEY}/{}/{}/kms/aws4_request", now.strftime("%Y%m%d"), self.name());
        let signed = "SignedHeaders=host;x-amz-date;x-amz-target";
        Request::post("/")
            .header(HOST, self.connections.endpoint.authority.as_str())
            .header(USER_AGENT, PROBE_USER_AGENT)
            .header(CONTENT_TYPE, "application/x-amz-json-1.1")
            .header("x-amz-target", "TrentService.GenerateRandom")
            .header("x-amz-date", now.strftime("%Y%m%dT%H%M%SZ").to_string())
            .header(AUTHORIZATION, format!("AWS4-HMAC-SHA256 Credential={scope}, {signed}, Signature=0"))
            .body(Bytes::from_static(b"{}"))
    }
}
