//! Keeping a node whose store is in doubt out of elections until that is safe.
//!
//! A node with a new disk, or with an older copy of its store, may lack votes and entries that it has acknowledged. It
//! neither votes nor stands for election until the bootstrapping node has reported that the cluster is new, or until it has
//! everything that was committed when a leader first called it.

use super::standing::{Doubt, Standing};
use super::{ControlPorts, Inner, refill};
use crate::ControlError;
use crate::log_store::LogStore;
use crate::marker::{self, Provenance};
use futures::future::join_all;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Pause between two checks whether this node is filled.
const ROUND_PAUSE: Duration = Duration::from_millis(50);

/// Decides whether this node trusts its store, before it has asked other members. `is_alone` says that it has none.
pub(super) fn standing_at_start(
    is_alone: bool,
    ports: &ControlPorts,
    log: &LogStore,
) -> Result<Standing, ControlError> {
    if let Some(directory) = &ports.directory {
        if let Provenance::Copy(evidence) = marker::examine(directory, &*ports.store)? {
            distrust_copy(is_alone, directory, evidence, log)?;
        }
        marker::renew(directory, &*ports.store, (ports.draw_proposal_id)().0)?;
    }
    Ok(match (log.has_joined()?, log.is_pristine()?) {
        // No other member can know more.
        (true, _) if is_alone => Standing::Member,
        (true, _) => Standing::Asking,
        (false, true) => Standing::Doubtful(Doubt::NewDisk),
        (false, false) => Standing::Doubtful(Doubt::OlderStore),
    })
}

/// Records that the store is a copy, which may lack what this node has acknowledged to others since.
fn distrust_copy(is_alone: bool, directory: &Path, evidence: &'static str, log: &LogStore) -> Result<(), ControlError> {
    log.set_copy(true)?;
    let directory = directory.display();
    if is_alone {
        tracing::warn!(%directory, evidence, "the data directory is a copy; changes made after the copy are gone");
        return Ok(());
    }
    tracing::warn!(
        %directory,
        evidence,
        "the data directory is a copy, perhaps an older one: this Region gives no vote and refuses users of the directory \
         until a leader has filled it. If all Regions were restored, run \
         `meridian region accept-restored --cluster FILE`"
    );
    log.forget_joined()
}

async fn ask_all(inner: &Inner) {
    let links = inner.links.all();
    let asked = links.iter().map(|link| async move {
        if let Ok(answer) = link.probe(inner.probe_request(link.member.node_id), inner.config.call_deadline()).await {
            inner.take_answer(link, &answer).await;
        }
    });
    join_all(asked).await;
}

/// Asks the others after a start for the furthest position that they have seen of this node. Then, whenever its store
/// is in doubt, waits until a leader has filled it.
pub(super) async fn join(inner: Arc<Inner>) {
    if inner.joining.standing() == Standing::Asking {
        ask_all(&inner).await;
        if inner.is_former() {
            return;
        }
        if inner.joining.no_evidence() {
            inner.stand_as_member();
        }
    }
    let mut standing = inner.joining.follow();
    loop {
        // Fails only when the node is gone.
        let Ok(doubt) = standing.wait_for(|standing| standing.doubt().is_some()).await.map(|now| now.doubt()) else {
            return;
        };
        let settled = match doubt {
            Some(Doubt::StateDiffers) => refill::replace_state(&inner).await,
            // See `divergence.rs`.
            Some(Doubt::Diverged) => Ok(false),
            Some(Doubt::NewDisk | Doubt::OlderStore) | None => is_filled(&inner),
        };
        match settled {
            Ok(true) => inner.finish_joining().await,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "this node is not filled yet"),
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
}

/// Returns whether this node has everything that it may have acknowledged: what was committed when a leader first
/// called, and what any member has seen of it. Once enough others have answered that the remaining ones cannot be a
/// majority, the entries and votes of those that answered are enough. The node may then also stand, so that two members
/// can elect one of them.
fn is_filled(inner: &Inner) -> Result<bool, ControlError> {
    // A new disk lacks the incarnation that an operator gave to an earlier store, and no leader sends it.
    let incarnation = inner.joining.seen().map_or(0, |seen| seen.incarnation);
    if inner.log.incarnation()? < incarnation {
        inner.log.begin_incarnation(incarnation)?;
    }
    let position = inner.log.position()?;
    if position < inner.joining.seen() {
        return Ok(false);
    }
    let applied = *inner.shared.applied_index().borrow();
    if inner.joining.target.borrow().is_some_and(|target| applied >= Some(target)) {
        return Ok(true);
    }
    let (Some(position), Some(floor)) = (position, inner.floor()) else { return Ok(false) };
    let complete = position.last >= floor.last;
    if complete {
        inner.raft.runtime_config().elect(true);
    }
    Ok(complete && position.vote >= floor.vote)
}

impl Inner {
    /// Admits this node to elections, also after a restart.
    pub(crate) async fn finish_joining(&self) {
        if self.joining.is_done() {
            return;
        }
        let noted = match self.log.note_joined() {
            Ok(()) => self.log.barrier().await,
            Err(error) => Err(error),
        };
        match noted {
            Ok(()) if !self.joining.set(Standing::Member) => {}
            Ok(()) => {
                self.stand_as_member();
                tracing::info!("this node takes part in elections");
            }
            Err(error) => tracing::error!(%error, "this node cannot take part in elections"),
        }
    }
}
