//! Space beside the store that lets a node start on a full volume.
//!
//! The store cannot open without writing. A start that finds no space deletes the reserve, and takes back what it has not
//! needed. The node then stays apart from the other Regions until the volume has room again: their changes would use up the
//! reserve, and end the node before an operator can free the volume.

use crate::config::NodeConfig;
use crate::node::audit;
use crate::node::audit::store_trouble::store_directory;
use crate::node::process::beat;
use kms_audit::{DiskVolume, Space, Volume as _, WriterOptions, reserve_file};
use kms_store::SledStore;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio_util::sync::CancellationToken;

const FILE: &str = "start.reserve";
/// The file with which a start finds out whether it can write. The free space would not show a quota, or a lack of inodes.
const PROBE: &str = "start.probe";

const MIB: u64 = 1024 * 1024;
/// Size of the reserve for an empty store.
const RESERVE_BYTES: u64 = 16 * MIB;
/// Space that the reserve leaves to a running node: one segment of the store.
const WORKING_BYTES: u64 = 2 * MIB;
/// Space that the audit log's reserve leaves to the store.
const MARGIN_BYTES: u64 = 8 * MIB;
/// The reserve and that margin are each at most one in this many parts of a small volume.
const PARTS_OF_VOLUME: u64 = 8;
/// Opening a store writes its page table, which is less than one in this many parts of its file.
const PARTS_OF_STORE: u64 = 32;

/// Time between two checks of the reserve, and the same while the node waits for space.
const INTERVAL: Duration = Duration::from_secs(5);
const WAITING_INTERVAL: Duration = Duration::from_millis(250);

/// The reserve, and whether the node waits for space.
#[derive(Debug)]
pub(crate) struct StartReserve {
    directory: PathBuf,
    /// The audit log's reserve, if it is on the same volume and the Region refuses requests without it.
    needed_audit_reserve: Option<PathBuf>,
    is_waiting: AtomicBool,
}

impl StartReserve {
    /// Makes room for the store to open. A failure is only logged, because the start may succeed all the same.
    pub(crate) fn make_room(config: &NodeConfig) -> Self {
        let directory = store_directory(&config.data_dir);
        let audit_reserve = audit::directory(&config.data_dir).join(reserve_file(&config.region));
        let audit_reserve = shares_volume(&config.data_dir).then_some(audit_reserve);

        let is_full = is_full(&directory);
        if is_full {
            for file in audit_reserve.iter().chain([&directory.join(FILE)]) {
                if let Err(error) = std::fs::remove_file(file)
                    && error.kind() != io::ErrorKind::NotFound
                {
                    tracing::warn!(%error, file = %file.display(), "reserved space could not be released");
                }
            }
        }

        let needed_audit_reserve = if config.audit.danger_go_on { None } else { audit_reserve };
        let mut reserve = Self { directory, needed_audit_reserve, is_waiting: AtomicBool::new(false) };
        if is_full || !reserve.fits_audit_reserve(&config.data_dir) {
            tracing::error!(
                "the data volume is full, so this node stays apart from the other Regions. Free space, for example with \
                 `meridian audit archive --out DIR --keep-days 0`; the node then continues without a restart"
            );
            reserve.is_waiting = AtomicBool::new(true);
        }
        reserve
    }

    /// Returns whether the node must neither call other Regions nor accept their calls.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Relaxed)
    }

    /// Takes as much of the reserve as the volume has room for, and ends the wait if there is more. Blocks.
    pub(crate) fn refill(&self) {
        match self.grow() {
            Ok(free) => {
                let has_room =
                    free >= 2 * WORKING_BYTES && self.needed_audit_reserve.as_deref().is_none_or(Path::exists);
                if has_room && self.is_waiting.swap(false, Ordering::Relaxed) {
                    tracing::info!("the data volume has room again, so this node joins the other Regions");
                }
            }
            Err(error) => tracing::warn!(%error, "no space could be reserved for a start on a full volume"),
        }
    }

    /// Refills the reserve until shutdown. It grows with the store.
    pub(crate) async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let refilling = async {
            loop {
                beat::next(if self.is_waiting() { WAITING_INTERVAL } else { INTERVAL }).await;
                let reserve = Arc::clone(&self);
                if spawn_blocking(move || reserve.refill()).await.is_err() {
                    return;
                }
            }
        };
        shutdown.run_until_cancelled(refilling).await;
    }

    /// Returns the space that is free afterwards.
    fn grow(&self) -> io::Result<u64> {
        let space = Space::of(&self.directory)?;
        let more = self.missing_bytes(space).min(space.free.saturating_sub(WORKING_BYTES));
        if more > 0 {
            let mut file = DiskVolume::new(self.directory.clone()).open_or_create(FILE)?;
            file.allocate(self.held_bytes() + more)?;
            file.sync()?;
        }
        Ok(space.free - more)
    }

    fn held_bytes(&self) -> u64 {
        self.directory.join(FILE).metadata().map_or(0, |file| file.len())
    }

    fn missing_bytes(&self, space: Space) -> u64 {
        let wanted = RESERVE_BYTES + page_table_bytes(&self.directory);
        wanted.min(space.size / PARTS_OF_VOLUME / MIB * MIB).saturating_sub(self.held_bytes())
    }

    /// Returns whether the audit log will have the reserve that it needs to accept requests.
    fn fits_audit_reserve(&self, data_dir: &Path) -> bool {
        if self.needed_audit_reserve.as_deref().is_none_or(Path::exists) {
            return true;
        }
        let Ok(space) = Space::of(data_dir) else { return true };
        space.free >= self.missing_bytes(space) + WriterOptions::default().reserve_bytes + audit_margin(data_dir)
    }
}

/// Returns the space that the audit log's reserve must leave to the store.
pub(crate) fn audit_margin(data_dir: &Path) -> u64 {
    if !shares_volume(data_dir) {
        return 0;
    }
    Space::of(data_dir).map_or(0, |space| MARGIN_BYTES.min(space.size / PARTS_OF_VOLUME))
}

/// Returns whether the store and the audit log are on one volume, or will be created there.
fn shares_volume(data_dir: &Path) -> bool {
    let device =
        |directory: PathBuf| directory.metadata().or_else(|_new| data_dir.metadata()).ok().map(|found| found.dev());
    device(store_directory(data_dir)) == device(audit::directory(data_dir))
}

/// Returns an upper bound in whole MiB, so that the reserve seldom changes.
fn page_table_bytes(store: &Path) -> u64 {
    SledStore::bytes_in(store) / PARTS_OF_STORE / MIB * MIB
}

/// Returns whether an existing store lacks the space to open and to run.
fn is_full(store: &Path) -> bool {
    let volume = DiskVolume::new(store.to_owned());
    let needed = 2 * WORKING_BYTES + page_table_bytes(store);
    let probed = volume.open_or_create(PROBE).and_then(|mut file| file.allocate(needed));
    // If this fails, the next start removes the file.
    volume.remove(PROBE).unwrap_or_default();

    probed.is_err_and(|error| matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
}
