//! Shared changes with an unknown outcome, kept so that a repeated request continues them.
//!
//! A proposal may take effect after its request has timed out, and the caller then repeats the request. A second key or
//! rotation would leave the first one unnoticed. The change is therefore kept with the identity of its proposal: when
//! the same caller sends the same request again, the same proposal is repeated, and the control log returns its
//! outcome. A restart of the node loses these changes; the log names each key that may exist because of one.
//!
//! An identical request can also be a new one, from a caller that has seen the first take effect. So a request counts as
//! a repetition only if its success is true in both cases. `effect.rs` decides that from the key.

mod effect;

use crate::operations::create_key::CreateKeyRequest;
use crate::operations::replicate_key::ReplicateKeyRequest;
use crate::operations::rotate_key_on_demand::RotateKeyOnDemandRequest;
use crate::operations::update_primary_region::UpdatePrimaryRegionRequest;
use crate::promote::BARRIER_DEADLINE;
use crate::{Caller, Committed, KeyEntry, KmsError, Service};
use kms_core::control::{ControlBody, ControlOutcome, ProposalId, Refusal};
use kms_types::{KeyId, KeyState, KmsOperation};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Most changes that are kept. The oldest is dropped first.
const KEPT_MAX: usize = 1_024;
/// How long a change is kept: clients that repeat a request automatically do so within a minute or two.
const KEPT_FOR: Duration = Duration::from_secs(15 * 60);

/// A request for a shared change that must not be executed twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    CreateKey(Box<CreateKeyRequest>),
    ReplicateKey(Box<ReplicateKeyRequest>),
    RotateKeyOnDemand(RotateKeyOnDemandRequest),
    UpdatePrimaryRegion(UpdatePrimaryRegionRequest),
}

impl Asked {
    const fn operation(&self) -> KmsOperation {
        match self {
            Self::CreateKey(_) => KmsOperation::CreateKey,
            Self::ReplicateKey(_) => KmsOperation::ReplicateKey,
            Self::RotateKeyOnDemand(_) => KmsOperation::RotateKeyOnDemand,
            Self::UpdatePrimaryRegion(_) => KmsOperation::UpdatePrimaryRegion,
        }
    }
}

#[derive(Debug)]
struct Change {
    principal: Arc<str>,
    asked: Asked,
    id: ProposalId,
    body: ControlBody,
    since: Instant,
    /// Whether an earlier request for it has timed out.
    is_repeated: bool,
}

/// The changes with an unknown outcome.
#[derive(Debug, Default)]
pub(crate) struct Unresolved(Mutex<VecDeque<Change>>);

/// A change in progress. Dropping an attempt that is not settled keeps the change, also when the request is cancelled.
#[derive(Debug)]
#[must_use = "a change that is dropped unsettled counts as one without an outcome"]
pub(crate) struct Attempt<'a> {
    service: &'a Service,
    caller: &'a Caller,
    change: Option<Change>,
}

impl Attempt<'_> {
    /// Returns the key that this attempt creates, if any.
    pub(crate) fn new_key(&self) -> Option<KeyId> {
        self.change.as_ref().and_then(|change| new_key(&change.body))
    }

    fn body(&self) -> Option<&ControlBody> {
        self.change.as_ref().map(|change| &change.body)
    }

    /// Ends the attempt, because the caller receives its outcome.
    pub(crate) fn settle(mut self) {
        self.change = None;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let Some(change) = self.change.take() else { return };
        let request_id = self.caller.request_id;
        if let Some(key_id) = new_key(&change.body) {
            let arn = self.service.key_arn(self.caller.account(), key_id);
            tracing::warn!(%arn, %request_id, "a request to create this key has timed out; the key may exist");
            self.caller.details.touched(&arn.to_string().into(), self.caller.account());
        } else {
            tracing::warn!(%request_id, "a request for a shared change has timed out; the change may take effect");
        }
        self.service.unresolved().keep(change);
    }
}

impl Unresolved {
    fn keep(&self, change: Change) {
        let mut kept = self.0.lock();
        if kept.len() >= KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back(Change { is_repeated: true, ..change });
    }

    /// Removes and returns the oldest change for an identical request by this principal. Concurrent requests have one
    /// change each, so that each repetition continues a different one.
    fn take(&self, principal: &str, asked: &Asked) -> Option<Change> {
        let mut kept = self.0.lock();
        kept.retain(|change| change.since.elapsed() < KEPT_FOR);
        let found = kept.iter().position(|change| *change.principal == *principal && change.asked == *asked)?;
        kept.remove(found)
    }
}

impl Service {
    /// Returns the change of an earlier identical request whose outcome is unknown.
    fn earlier_attempt<'a>(&'a self, caller: &'a Caller, asked: &Asked) -> Option<Attempt<'a>> {
        let change = self.unresolved().take(caller.arn(), asked)?;
        Some(Attempt { service: self, caller, change: Some(change) })
    }

    /// Proposes the change of a request. Settles the attempt when the control log refuses it.
    pub(crate) async fn propose_asked<'a>(
        &'a self,
        caller: &'a Caller,
        asked: Asked,
        body: ControlBody,
    ) -> Result<Result<Attempt<'a>, Refusal>, KmsError> {
        self.admit(&body).await?;
        let id = ProposalId(self.random_id()?);
        let change =
            Change { principal: Arc::clone(caller.arn()), asked, id, body, since: Instant::now(), is_repeated: false };
        self.propose_attempt(Attempt { service: self, caller, change: Some(change) }).await
    }

    /// Proposes a change with its own identity, for the first time or again.
    pub(crate) async fn propose_attempt<'a>(
        &'a self,
        attempt: Attempt<'a>,
    ) -> Result<Result<Attempt<'a>, Refusal>, KmsError> {
        let Some(change) = &attempt.change else { return Err(KmsError::Internal) };
        let details = &attempt.caller.details;
        self.draft_proposal(details, &change.body).await?;

        let committed = self.control().propose_as(change.id, change.body.clone()).await;
        // The log may contain the proposal of an earlier attempt at another index.
        let committed = committed.map(|done| Committed { index: done.index.filter(|_| !change.is_repeated), ..done });
        match committed.map(|committed| details.settled(committed)) {
            Ok(Ok(())) => Ok(Ok(attempt)),
            Ok(Err(refusal)) => {
                details.discard_draft_elsewhere();
                attempt.settle();
                Ok(Err(refusal))
            }
            Err(error) => {
                // An unsent proposal has no effect. That of an earlier request, which timed out, may have one.
                if error.is_without_effect() && !change.is_repeated {
                    details.discard_draft_elsewhere();
                    attempt.settle();
                }
                Err(error.into())
            }
        }
    }

    /// Returns the change of an earlier identical `CreateKey` with an unknown outcome, unless its key has been used or
    /// changed since.
    pub(crate) fn earlier_creation<'a>(&'a self, caller: &'a Caller, asked: &Asked) -> Option<Attempt<'a>> {
        let attempt = self.earlier_attempt(caller, asked)?;
        if let Some(ControlBody::CreateKeySet(created)) = attempt.body()
            && let Some(entry) = self.published().key(&created.key_id)
            && !effect::is_untouched(created, &entry)
        {
            attempt.settle();
            return None;
        }
        Some(attempt)
    }

    /// Returns whether an earlier identical request with an unknown outcome has taken effect, and fulfils this one. Otherwise
    /// the request is checked and executed like any other. `entry` is the key as the request found it.
    ///
    /// The earlier command is not proposed again, because its checks may no longer hold, such as that of a replica's policy.
    pub(crate) async fn is_done_by_earlier_attempt(
        &self,
        caller: &Caller,
        asked: &Asked,
        entry: &KeyEntry,
    ) -> Result<bool, KmsError> {
        let Some(attempt) = self.earlier_attempt(caller, asked) else { return Ok(false) };

        // The earlier request has checked the key's state, which may have changed since. A move causes Updating itself.
        if entry.state() != KeyState::Updating && entry.check_state(asked.operation()).is_err() {
            attempt.settle();
            return Ok(false);
        }

        // A Region that is cut off can know the outcome, and lack the changes that have undone it.
        if self.control().read_barrier(BARRIER_DEADLINE).await.is_err() {
            return Err(KmsError::OutcomeUnknown);
        }
        let is_done = self.published().read(|_, control| {
            let Some((change, set)) = attempt.change.as_ref().zip(control.key_set(&entry.record.key_id)) else {
                return false;
            };
            control.recent().find(&change.id) == Some(&ControlOutcome::Done)
                && effect::fulfils(&change.body, entry, set)
        });
        attempt.settle();
        Ok(is_done)
    }
}

fn new_key(body: &ControlBody) -> Option<KeyId> {
    match body {
        ControlBody::CreateKeySet(set) => Some(set.key_id),
        _ => None,
    }
}
