//! The end of a node whose Region has left the cluster: what it held is destroyed.
//!
//! Only the node's own control state counts for that. A node that was replaced or given up, or was away when its Region
//! left, stops as well but keeps its data: it learns its end from a single other Region, and may hold single-Region keys
//! that exist nowhere else.
//!
//! One wrong entry of any member can remove a Region. So the node destroys at once only if an operator has called it for
//! that, as `meridian region remove` does. Otherwise it serves nothing and waits for seven days first.
//!
//! ```text
//! mark     a file beside the store; from now on every start continues here
//! wait     unless an operator has allowed the destruction
//! KEKs     overwritten and removed: nothing that they wrap opens any more, not even with the root key
//! store    overwritten and removed: its copy of the control log has the Region's own keys, wrapped under the root key
//! ```
//! The audit log stays, so that it can still be verified.

use crate::config::NodeConfig;
use crate::error::{FaultKind, NodeError};
use crate::node::audit::store_trouble::store_directory;
use crate::node::audit::{self, RegionAudit};
use crate::node::key_hierarchy::region_keys::{self, KekFiles};
use anyhow::Context as _;
use kms_audit::{MembershipChange, ServiceEvent};
use kms_control::{ControlError, ControlNode};
use kms_core::control::{ControlState, MemberStanding};
use kms_core::recovery::quarantine::DAYS;
use kms_files::files;
use kms_types::with_causes;
use parking_lot::Mutex;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

/// File in the data directory of a node that is no longer a member. Holds the node's number, and while its keys
/// are kept also the milliseconds that are left.
pub const MARKER: &str = "removed";
/// Longest and shortest time between two updates of the time that is left.
const TICK_MAX: Duration = Duration::from_secs(60);
const TICK_MIN: Duration = Duration::from_millis(20);
/// Longest wait until the store is closed, so that nothing is written after it is destroyed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two checks.
const CLOSE_PAUSE: Duration = Duration::from_millis(50);

/// The destruction of this node's keys right after its removal.
#[derive(Debug, Default)]
pub(crate) struct Destruction {
    /// Until when an operator allows it.
    pub(crate) allowed_until: Mutex<Option<Instant>>,
    /// Cancelled when this node has left the cluster and has destroyed its Region KEKs.
    pub(crate) done: CancellationToken,
}

/// Returns whether a node's Region has left the cluster, as the node itself has learnt from the control log.
fn has_left(state: &ControlState, config: &NodeConfig) -> bool {
    let removed = state.member(config.node_id).is_some_and(|entry| entry.standing == MemberStanding::Removed);
    removed && state.member_of(&config.region).is_none()
}

/// Returns the number of the node whose keys are kept in the data directory, and the time that is left.
fn kept(config: &NodeConfig) -> Option<(u64, Duration)> {
    let text = fs::read_to_string(config.data_dir.join(MARKER)).ok()?;
    let (node_id, millis) = text.trim().split_once(' ')?;
    Some((node_id.parse().ok()?, Duration::from_millis(millis.parse().ok()?)))
}

fn keep(config: &NodeConfig, left: Duration) -> io::Result<()> {
    let text = format!("{} {}", config.node_id, left.as_millis());
    files::replace(&config.data_dir.join(MARKER), text.as_bytes(), 0o600)
}

fn kept_keys(config: &NodeConfig, node_id: u64, left: Duration) -> String {
    format!(
        "node {node_id} was removed from cluster {} without an operator's call to it, so {} keeps its keys until that node \
         has run for another {} minutes. `meridian node --back-up-to FILE` saves them, and `meridian node --destroy` \
         destroys them now",
        config.cluster_id,
        config.data_dir.display(),
        left.as_secs().div_ceil(60),
    )
}

/// Waits while a removed node keeps its keys. Returns `false` if `shutdown` comes first. Only the time for which the node
/// runs counts, because it has no other Region to check its clock against.
///
/// # Errors
/// Fails when the keys are those of another node.
pub(crate) async fn wait_out(config: &NodeConfig, shutdown: &CancellationToken) -> anyhow::Result<bool> {
    let Some((node_id, mut left)) = kept(config) else { return Ok(true) };
    if node_id != config.node_id {
        return Err(NodeError::configuration(kept_keys(config, node_id, left)).into());
    }
    tracing::error!("{}", kept_keys(config, node_id, left));
    let tick = (config.day_length.days(1) / 20).clamp(TICK_MIN, TICK_MAX);
    while !left.is_zero() {
        if shutdown.run_until_cancelled(tokio::time::sleep(tick)).await.is_none() {
            return Ok(false);
        }
        left = left.saturating_sub(tick);
        if kept(config).is_none() {
            // An operator has destroyed the keys, or has moved the directory away.
            return Err(
                NodeError::configuration("this node is no longer a member, and no longer keeps its keys").into()
            );
        }
        if let Err(error) = keep(config, left) {
            tracing::warn!(%error, "the time that is left cannot be stored; a restart adds to it");
        }
    }
    begin(config).map(|()| true)
}

/// Destroys the keys that a removed node keeps, without waiting. Succeeds again afterwards.
///
/// # Errors
/// Fails when the data directory is not that of a removed node, or something cannot be destroyed.
pub fn destroy_now(config: &NodeConfig) -> Result<(), NodeError> {
    let Ok(text) = fs::read_to_string(config.data_dir.join(MARKER)) else {
        let directory = config.data_dir.display();
        return Err(NodeError::configuration(format!("{directory} is not the data directory of a removed node")));
    };
    // The configuration may be that of the Region's next node.
    let node_id = text.split_whitespace().next().and_then(|number| number.parse().ok()).unwrap_or(config.node_id);
    let removed = NodeConfig { node_id, ..config.clone() };
    begin(&removed).and_then(|()| destroy(&removed)).map_err(NodeError::of)
}

/// Refuses to start a node that is no longer a member, after destroying what an earlier attempt has left. Another node
/// number on the same disk is a new node, which starts with an empty store.
///
/// # Errors
/// Says that the node is no longer a member, or why something could not be destroyed.
pub(crate) fn refuse_removed(config: &NodeConfig) -> anyhow::Result<()> {
    let marker = config.data_dir.join(MARKER);
    let number = match fs::read_to_string(&marker) {
        Ok(number) => number,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", marker.display())),
    };
    destroy(config)?;
    if number.trim() == config.node_id.to_string() {
        return Err(farewell(config).into());
    }
    fs::remove_file(&marker).with_context(|| format!("cannot remove {}", marker.display()))
}

/// Checks, without changing anything, that this node has not left its cluster.
///
/// # Errors
/// The error of [`refuse_removed`].
pub(crate) fn check_member(config: &NodeConfig) -> anyhow::Result<()> {
    if let Some((node_id, left)) = kept(config) {
        return Err(NodeError::configuration(kept_keys(config, node_id, left)).into());
    }
    match fs::read_to_string(config.data_dir.join(MARKER)) {
        Ok(number) if number.trim() == config.node_id.to_string() => Err(farewell(config).into()),
        _ => Ok(()),
    }
}

/// Returns the error with which a node ends after its control log has stopped. When its Region has left the cluster, its
/// audit log records the removal, and its KEKs are destroyed first if an operator has allowed that.
pub(crate) async fn control_log_stopped(
    error: ControlError,
    config: &NodeConfig,
    control: &ControlNode,
    audit: &RegionAudit,
    destruction: &Destruction,
) -> anyhow::Error {
    let is_former = matches!(error, ControlError::NoLongerMember { .. });
    // Here a restart does not help: another version must read the command.
    if !is_former && !matches!(error, ControlError::UnknownCommand { .. }) {
        // A restart shows whether the fault is permanent.
        return NodeError::new(FaultKind::Other, with_causes(&error)).into();
    }
    if !is_former || !has_left(&control.state(), config) {
        return error.into();
    }
    if destruction.allowed_until.lock().is_some_and(|until| Instant::now() <= until) {
        tracing::warn!(region = %config.region, "this Region has left the cluster; its keys are destroyed now");
        match begin(config) {
            Ok(()) => destruction.done.cancel(),
            Err(failure) => {
                tracing::error!(error = format!("{failure:#}"), "the Region KEKs could not be destroyed yet")
            }
        }
    } else if let Err(failure) = keep(config, config.day_length.days(DAYS)) {
        tracing::error!(error = %failure, "this Region has left the cluster, and its keys stay until its disk is destroyed");
    }
    let event = ServiceEvent::ChangeMembership { region: &config.region, change: MembershipChange::Removed };
    if let Err(failure) = audit.report(event).await {
        tracing::warn!(error = %failure, "the removal of this Region could not be recorded");
    }
    error.into()
}

/// Destroys what the node held, if its Region has left the cluster. To be called when its parts have ended.
///
/// # Errors
/// `outcome`, or why the node does not start again.
pub(crate) async fn after_end(
    outcome: anyhow::Result<()>,
    config: NodeConfig,
    shutdown: &CancellationToken,
) -> anyhow::Result<()> {
    if outcome.is_err() && config.data_dir.join(MARKER).exists() {
        if !wait_out(&config, shutdown).await? {
            return Ok(());
        }
        return Err(spawn_blocking(move || end(&config)).await?);
    }
    outcome
}

/// Destroys what is left. Returns the error with which the process ends.
fn end(config: &NodeConfig) -> anyhow::Error {
    match begin(config).and_then(|()| destroy(config)) {
        Ok(()) => farewell(config).into(),
        Err(error) => error,
    }
}

fn farewell(config: &NodeConfig) -> NodeError {
    let NodeConfig { region, node_id, cluster_id, data_dir, .. } = config;
    NodeError::configuration(format!(
        "this node (number {node_id}, Region {region}) is no longer a member of cluster {cluster_id}. The keys that it held \
         are destroyed, and only its audit log is left in {}. `meridian region add` or `replace` gives the Region a new node",
        audit::directory(data_dir).display(),
    ))
}

/// Marks the node as removed and destroys its KEKs. Works while the store is open.
fn begin(config: &NodeConfig) -> anyhow::Result<()> {
    let marker = config.data_dir.join(MARKER);
    let marked = files::replace(&marker, config.node_id.to_string().as_bytes(), 0o600);
    // Also when the disk is full.
    KekFiles::open(&config.data_dir).and_then(|files| files.destroy_all()).context("a Region KEK remains")?;
    marked.with_context(|| format!("cannot write {}", marker.display()))
}

/// Destroys everything but the audit log.
fn destroy(config: &NodeConfig) -> anyhow::Result<()> {
    let store = store_directory(&config.data_dir);
    await_closed(&store);
    for place in [region_keys::directory(&config.data_dir), store] {
        erase(&place).with_context(|| format!("{} could not be destroyed; start the node again", place.display()))?;
    }
    super::write_fence::forget(&config.data_dir)?;
    Ok(File::open(&config.data_dir)?.sync_all()?)
}

/// Waits until no process has the store open. Its threads end shortly after the node's last part.
fn await_closed(store: &Path) {
    let started = Instant::now();
    let Ok(lock) = OpenOptions::new().write(true).open(store.join("lock")) else { return };
    while lock.try_lock().is_err() {
        if started.elapsed() > CLOSE_TIMEOUT {
            tracing::warn!("the store is still open while it is destroyed");
            return;
        }
        std::thread::sleep(CLOSE_PAUSE);
    }
}

/// Overwrites and removes every file below `place`, which may be a link to another disk. Nothing there is no error.
fn erase(place: &Path) -> io::Result<()> {
    match fs::canonicalize(place) {
        Ok(place) => erase_all(&place),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

fn erase_all(place: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(place)?;
    if metadata.is_dir() {
        for entry in fs::read_dir(place)? {
            erase_all(&entry?.path())?;
        }
        return fs::remove_dir(place);
    }
    if metadata.is_file() {
        let mut file = OpenOptions::new().write(true).open(place)?;
        io::copy(&mut io::repeat(0).take(metadata.len()), &mut file)?;
        file.sync_all()?;
    }
    fs::remove_file(place)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::key_hierarchy::region_keys::test_config;
    use kms_crypto::KekEpoch;

    #[test]
    fn a_removed_node_leaves_its_audit_log_and_does_not_start_again() {
        let directory = tempfile::tempdir().unwrap();
        let at = directory.path();
        crate::config::create_root_key(&at.join("root.key")).unwrap();
        let config = test_config(at, "prod", 1, "root.key");
        refuse_removed(&config).unwrap();

        let keks = KekFiles::open(at).unwrap();
        keks.write(KekEpoch(1), b"wrapped").unwrap();
        fs::create_dir_all(at.join("store/sled/blobs")).unwrap();
        fs::create_dir(at.join("audit")).unwrap();
        for file in ["store/sled/db", "store/sled/blobs/7", "audit/log"] {
            fs::write(at.join(file), b"secret").unwrap();
        }
        // A second name keeps the bytes readable after the first one is removed.
        let second_link = at.join("second link");
        fs::hard_link(at.join("store/sled/db"), &second_link).unwrap();

        begin(&config).unwrap();
        assert_eq!(KekFiles::peek(at).unwrap(), Vec::<Vec<u8>>::new());
        // As after a crash: the next start finishes it, and each later one says the same.
        for _start in 0..2 {
            let refused = NodeError::of(refuse_removed(&config).unwrap_err());
            assert_eq!(refused.kind(), FaultKind::Configuration);
            assert!(refused.to_string().contains("is no longer a member of cluster prod"), "{refused}");
        }
        assert!(!at.join("store").exists() && !at.join("region-keks").exists());
        assert_eq!(fs::read(second_link).unwrap(), [0; 6]);
        assert_eq!(fs::read(at.join("audit/log")).unwrap(), b"secret");

        let next = NodeConfig { node_id: 7, ..config };
        refuse_removed(&next).unwrap();
        assert!(!at.join(MARKER).exists(), "a new node starts on the same disk");
    }
}
