//! Lists an operator at its first call, if `meridian operator create` has not made its certificate.
//!
//! The authority's signature admits the operator, so the call does not depend on the result. A Region without a majority
//! must remain operable.

use super::operators;
use super::recording::Call;
use crate::node::handles::Handles;
use kms_audit::{Elements, Member};
use kms_core::control::OperatorBody;
use kms_types::{OperatorName, Rights};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Request;

/// Longest delay of the operator's call. The listing continues without it.
const WAIT: Duration = Duration::from_secs(1);
/// Shortest time between two attempts for one name. Each attempt leaves an audit record.
const PAUSE: Duration = Duration::from_secs(30);

/// The recent attempts to list an operator.
#[derive(Debug, Default)]
pub(crate) struct NewOperators(Mutex<BTreeMap<OperatorName, Instant>>);

impl NewOperators {
    /// Notes an attempt, and returns `false` if the last one is too recent.
    fn begin(&self, name: &OperatorName) -> bool {
        let mut attempts = self.0.lock();
        attempts.retain(|_, begun| begun.elapsed() < PAUSE);
        if attempts.contains_key(name) {
            return false;
        }
        attempts.insert(name.clone(), Instant::now());
        true
    }
}

/// Returns whether the control log lacks an operator, and would take it from this Region now.
pub(super) fn needs_listing(handles: &Handles, name: &OperatorName) -> bool {
    let state = handles.control.state();
    if state.operators().named.contains_key(name) || state.is_below_floor() {
        return false;
    }

    // A Region that has not caught up may only not know the name yet.
    let status = handles.control.status();
    handles.caught_up.is_done() && status.leader.is_some() && !status.joining && !handles.is_witness()
}

/// Lists the operator of a call with the rights in its certificate, and records that in its name.
pub(super) async fn list(handles: &Arc<Handles>, call: Request<()>, name: &OperatorName, rights: Rights) {
    if !handles.identity.new_operators.begin(name) {
        return;
    }

    let shown = Elements::new().text(Member::NAME, name.to_string()).text(Member::RIGHTS, rights.to_string());
    let (handles, name) = (Arc::clone(handles), name.clone());
    let listing = tokio::spawn(async move {
        let create = |()| operators::change(&handles, OperatorBody::Create(name.clone(), rights));
        match Call::change("AdmitOperator", shown).make(&handles, call, create).await {
            Ok(_) => tracing::info!(%name, %rights, "an operator with a certificate from other tools is now listed"),
            Err(error) => tracing::warn!(%name, error = error.message(), "an operator could not be listed"),
        }
    });
    let _continues = tokio::time::timeout(WAIT, listing).await;
}
