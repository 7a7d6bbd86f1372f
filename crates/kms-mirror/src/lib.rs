//! The process of an audit mirror. It follows every Region's log, and keeps a verified copy in a directory.
//!
//! `kms-audit` has the files and their rules. This crate adds the network and the clock: `copier` stores each Region's
//! stream and reports back, `evidence` saves the keys and checkpoints, and `upkeep` compresses and removes old segments.

mod copier;
mod evidence;
mod space;
mod upkeep;

use copier::Copier;
use evidence::Reports;
use futures::FutureExt as _;
use kms_audit::{MirrorDirectory, Retention};
use kms_client::audit::{Followed, Followers};
use kms_client::{ClientError, ErrorKind, Result};
use kms_types::{RegionName, Timestamp};
use parking_lot::Mutex;
use space::MirrorSpace;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// What a mirror does.
#[derive(Clone, Debug)]
pub struct Options {
    /// Its directory. It is created if its parent exists.
    pub to: PathBuf,
    /// Time for which a closed segment stays a plain file, so that a shipper can finish it.
    pub compress_after: Duration,
    /// Whether it leaves out altered lines, instead of stopping there.
    pub skips_damage: bool,
    /// What happens to old segments.
    pub old_segments: OldSegments,
    /// Which segments are old.
    pub retention: Retention,
}

/// What happens to a mirror's old segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OldSegments {
    /// Nothing.
    Stay,
    /// They are deleted.
    Expire,
    /// They move to this directory.
    MoveTo(PathBuf),
}

/// What the work on closed segments needs to know about the streams.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// Bytes of all records that were received.
    bytes: u64,
    /// The latest time that a Region has reported; `None` before the first one.
    upkeep_time: Option<Timestamp>,
}

/// What the copies of all Regions share.
struct Shared {
    options: Options,
    directory: MirrorDirectory,
    reports: Reports,
    progress: Mutex<Progress>,
    space: MirrorSpace,
    /// Why old segments are not removed. The Regions show it in their status, since a mirror has no port.
    retention_failure: Mutex<Option<String>>,
    note: fn(String),
}

/// Runs a mirror until `shutdown`. `note` gets the messages for the operator.
///
/// # Errors
/// When the directory cannot be used, or the archive is inside it.
pub async fn run(
    followers: Arc<Followers>,
    mut options: Options,
    note: fn(String),
    shutdown: CancellationToken,
) -> Result<()> {
    if let OldSegments::MoveTo(archive) = &mut options.old_segments {
        // The signed notes name the archive, so it must not depend on the current directory.
        *archive = std::path::absolute(&*archive)?;
        if archive.starts_with(std::path::absolute(&options.to)?) {
            let text = "--archive-to is inside the mirror and would free no space";
            return Err(ClientError::new(ErrorKind::InvalidArgument, text));
        }

        // A share that hangs must not keep the mirror from starting.
        let archive = archive.clone();
        std::thread::Builder::new().spawn(move || {
            if !archive.is_dir() {
                note(format!(
                    "meridian: warning: {} does not exist, so old records stay until it does.",
                    archive.display()
                ));
            }
        })?;
    }

    let client = followers.client();
    let to = options.to.display();
    let directory = MirrorDirectory::open(&options.to, client.cluster_id());
    let directory = directory.map_err(|error| ClientError::new(ErrorKind::Configuration, format!("{to}: {error}")))?;
    note(format!("Mirroring the audit logs of {} to {to}.", client.cluster_id()));

    let shared = Arc::new(Shared {
        options,
        directory,
        reports: Reports::default(),
        progress: Mutex::default(),
        space: MirrorSpace::default(),
        retention_failure: Mutex::default(),
        note,
    });
    let followed = Followed { region: None, gives_up: false, shutdown: shutdown.clone() };
    let copier = |region: &RegionName| Copier::new(Arc::clone(&shared), region.clone());
    let following = Arc::clone(&followers).run(followed, copier).inspect(|_| shutdown.cancel());
    tokio::join!(following, upkeep::run(&shared, &followers, &shutdown)).0
}
