//! The last steps of a start. A node is ready only after them, so that a script which waits for `/readyz` can use
//! everything at once.
//!
//! The API is open meanwhile. The steps need a majority, and cryptography does not. So a node without a majority does not
//! wait for them, and no node waits for long. Its findings then show what it lacks.

use super::handles::Handles;
use crate::config::NodeConfig;
use kms_control::Doubt;
use kms_service::Service;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Longest time by which these steps delay `/readyz`.
const SETTLING_MAX: Duration = Duration::from_secs(10);
/// Longest time by which they delay the answer to `meridian status`.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(1);
/// Time between two checks.
const POLL_PAUSE: Duration = Duration::from_millis(20);

/// While a file of this name is beside its data directory, a node of a development cluster is not ready.
pub const SEED_MARKER: &str = "awaits-seed";
/// The step that such a node reports. `meridian dev` applies the seed when every node does.
pub const SEED_STEP: &str = "waits for the seed of its development cluster";

/// The step for which a starting node waits.
#[derive(Debug)]
pub(crate) struct Settling {
    step: watch::Sender<Option<&'static str>>,
    /// Whether the store was new at the start.
    is_new: bool,
    /// Whether the seed of a development cluster is still incomplete.
    lacks_seed: AtomicBool,
}

impl Settling {
    pub(super) fn new(is_new: bool, config: &NodeConfig) -> Self {
        let lacks_seed = AtomicBool::new(awaits_seed(config));
        Self { step: watch::Sender::new(Some("finishes its start")), is_new, lacks_seed }
    }

    /// Returns whether a caller would see only a part of a development cluster's seed.
    pub(crate) fn lacks_seed(&self) -> bool {
        self.lacks_seed.load(Ordering::Relaxed)
    }

    /// Returns what the Region does; `None` once it has settled, or has stopped waiting.
    pub(super) fn step(&self) -> Option<&'static str> {
        *self.step.borrow()
    }
}

/// Follows the last steps of the start until they are done, or take too long.
pub(super) async fn run(handles: Arc<Handles>, shutdown: CancellationToken) {
    let settling = &handles.settling;
    let steps = async {
        while let Some(step) = handles.pending_step() {
            settling.step.send_replace(Some(step));
            sleep(POLL_PAUSE).await;
        }
    };

    let start = async {
        while !handles.is_in_service() {
            sleep(POLL_PAUSE).await;
        }
        // A new store has needed a majority to register its keys.
        let has_majority = settling.is_new || handles.caught_up.had_majority();
        if has_majority && timeout(SETTLING_MAX, steps).await.is_err() {
            tracing::warn!(step = settling.step(), "a step of the start takes long; the node is ready without it");
        }

        let config = Arc::clone(&handles.process.config.lock());
        while awaits_seed(&config) {
            settling.step.send_replace(Some(SEED_STEP));
            sleep(POLL_PAUSE).await;
        }
        settling.lacks_seed.store(false, Ordering::Relaxed);
        if config.is_development {
            set_request_rates(&handles.service, &handles.process.config.lock());
        }
        settling.step.send_replace(None);
    };
    shutdown.run_until_cancelled(start).await;
}

/// Puts the rate quotas in force, unless they would throttle the seed of a development cluster.
pub(super) fn set_request_rates(service: &Service, config: &NodeConfig) {
    if !awaits_seed(config) {
        service.set_request_rates(config.request_rates.in_region(&config.region));
    }
}

fn awaits_seed(config: &NodeConfig) -> bool {
    config.is_development && config.data_dir.with_file_name(SEED_MARKER).exists()
}

impl Handles {
    /// Waits a moment for the last steps of the start. A script may ask for the status as soon as the API answers.
    pub(crate) async fn settle(&self) {
        if self.is_in_service() {
            let mut step = self.settling.step.subscribe();
            let _settled = timeout(STATUS_DELAY_MAX, async { step.wait_for(Option::is_none).await.is_ok() }).await;
        }
    }

    fn is_in_service(&self) -> bool {
        self.caught_up.is_done() && self.member.registration.is_done(&self.control)
    }

    /// Returns the first step that the node has yet to take without an operator.
    fn pending_step(&self) -> Option<&'static str> {
        let status = self.control.status();
        let state = self.control.state();

        if status.joining && matches!(status.doubt, None | Some(Doubt::NewDisk | Doubt::OlderStore)) {
            return Some("waits for its vote in the control log");
        }
        if self.service.published().may_be_behind() {
            return Some("compares its store with the control log");
        }
        if !self.is_witness() && !self.identity.known.identities.lease().holds() {
            return Some("confirms its lease on the directory of principals");
        }
        if state.is_below_floor() {
            // The remaining steps are changes.
            return None;
        }
        if !self.audit.is_accounted_for() {
            return Some("declares the loss of its former audit log");
        }

        // With other keys in its entry, the Region can take the remaining steps only after `region trust`.
        let entry = state.region(self.service.region()).filter(|entry| self.member.registration.is_in(entry))?;
        if entry.recovery.wrapped_keys.is_empty() {
            return Some("stores its own keys in the control log");
        }
        let fingerprints = &self.member.fingerprints;
        if fingerprints.unreported_secrets(entry).is_some() || !fingerprints.are_reported(entry, state.format_level()) {
            return Some("reports the fingerprints of its files");
        }
        if self.backups.folder.as_ref().is_some_and(|folder| folder.is_opening()) {
            return Some("opens its backup folder");
        }
        None
    }
}
