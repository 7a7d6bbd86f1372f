//! Changes the root key of a running Region when node.toml names a new one beside the previous one, and knows how far the
//! change has come. `region_keys/root.rs` has the steps in the store.

use super::KeyHierarchy;
use super::kek_rotation::KekRotation;
use crate::node::audit::RegionAudit;
use kms_audit::ServiceEvent;
use kms_types::with_causes;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// The progress of a change.
#[derive(Debug, Default)]
pub(crate) struct RootKeyChange {
    state: Mutex<State>,
    requested: Notify,
}

#[derive(Clone, Debug, Default)]
struct State {
    /// The number of requests. Each may name other keys.
    requests: u64,
    /// The last request whose new key was found in force.
    in_force: Option<u64>,
    /// The value of `in_force` when the Region's keys in the control log were last found to be up to date.
    kept: Option<u64>,
    /// Why the last attempt has failed.
    fault: String,
}

impl RootKeyChange {
    /// Asks for an attempt with the root keys that were just configured.
    pub(crate) fn request(&self) {
        self.state.lock().requests += 1;
        self.requested.notify_one();
    }

    /// Identifies the root key in force. Keys in the control log must be checked again when this changes.
    pub(crate) fn generation(&self) -> Option<u64> {
        self.state.lock().in_force
    }

    /// Records that the control log has the Region's keys under the root key of this generation.
    pub(crate) fn kept(&self, generation: Option<u64>) {
        self.state.lock().kept = generation;
    }
}

/// Returns the stage of the change and the fault that holds it up, as `StatusResponse` has them.
pub(crate) fn status(hierarchy: &KeyHierarchy) -> (&'static str, String) {
    let State { requests, in_force, kept, fault } = hierarchy.root_key_change.state.lock().clone();
    if hierarchy.keks.root_keys().previous_root_key.is_none() {
        ("", String::new())
    } else if in_force != Some(requests) {
        (if fault.is_empty() { "checking" } else { "failed" }, fault)
    } else if kept == in_force && hierarchy.keks.has_left_exposed_keks() {
        ("done", fault)
    } else {
        ("rewrapping", fault)
    }
}

/// Makes one attempt at the start and one after each reload. A failure needs an operator, who then reloads.
pub(crate) async fn run(hierarchy: KeyHierarchy, audit: Arc<RegionAudit>, stop: CancellationToken) {
    let change = &hierarchy.root_key_change;
    loop {
        if hierarchy.keks.root_keys().previous_root_key.is_some() {
            let (keks, audit, request) =
                (Arc::clone(&hierarchy.keks), Arc::clone(&audit), change.state.lock().requests);
            let attempt =
                spawn_blocking(move || attempt(&keks, &audit)).await.unwrap_or_else(|error| Err(error.into()));
            let mut state = change.state.lock();
            state.fault = attempt.as_ref().err().map(|error| with_causes(error.as_ref())).unwrap_or_default();
            if attempt.is_ok() {
                tracing::info!("the key of [root_key] opens the store");
                state.in_force = Some(request);
            } else {
                tracing::error!(error = state.fault, "the root key could not be changed; correct this and reload");
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = change.requested.notified() => {}
        }
    }
}

fn attempt(keks: &KekRotation, audit: &RegionAudit) -> anyhow::Result<()> {
    keks.change_root_key(|config| {
        // First, so that no change is without a record.
        Handle::current().block_on(audit.report(ServiceEvent::ChangeRootKey { provider: config.root_key.kind() }))?;
        Ok(())
    })
}
