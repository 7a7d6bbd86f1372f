//! The audit mirror that a command reads if it has no `--mirror`.

use super::mirror::DevelopmentMirror;
use crate::cli::cluster::ClusterArgs;
use crate::output;
use anyhow::{Context as _, ensure};
use kms_audit::{DiskVolume, Folder, Tree};
use kms_client::Cluster;
use kms_types::ClusterId;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Longest wait for the mirror's directory. It may be on a share in the Region that is lost.
const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the mirror of the cluster file or of the development cluster, if this machine can read it. If it cannot read that
/// of a cluster file, a note says so.
pub(crate) fn usual_mirror(cluster: &ClusterArgs) -> Option<PathBuf> {
    // The command itself reports a cluster that cannot be found.
    let Some(file) = cluster.file() else {
        let directory = DevelopmentMirror::folder(cluster.port())?;
        return check_in_time(&directory, cluster.find().ok()?.cluster_id).is_ok().then_some(directory);
    };
    let directory = kms_client::cluster::audit_mirror(file).ok()??;
    let cluster_id = Cluster::from_file(file).ok()?.cluster_id;

    if let Err(error) = check_in_time(&directory, cluster_id) {
        output::note(format_args!("Continuing without the audit mirror {}: {error:#}.", directory.display()));
        return None;
    }
    Some(directory)
}

/// Runs [`check`] on a thread that the command can leave behind.
fn check_in_time(directory: &Path, cluster_id: ClusterId) -> anyhow::Result<()> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    let directory = std::path::absolute(directory)?;
    std::thread::Builder::new().spawn(move || sender.send(check(&directory, &cluster_id)).is_ok())?;
    receiver.recv_timeout(LISTING_TIMEOUT).ok().context("its directory does not answer")?
}

/// Checks that a directory has records of this cluster, and that this user can read them.
fn check(directory: &Path, cluster_id: &ClusterId) -> anyhow::Result<()> {
    let unreadable = "this user cannot read it";
    ensure!(directory.try_exists().context(unreadable)?, "it is not on this machine");

    let tree: Arc<dyn Tree> = Arc::new(DiskVolume::new(directory.to_owned()));
    let folders = Folder::find(&tree, directory, Some(cluster_id)).context(unreadable)?;
    let has_records =
        |folder: &Folder| folder.files.log().cluster() == cluster_id && !folder.files.segments().is_empty();
    ensure!(folders.iter().any(has_records), "it has no records of the cluster {cluster_id}");

    for folder in &folders {
        let readable = folder.files.check_access();
        readable.with_context(|| format!("this user cannot read a file in {}", folder.path.display()))?;
    }
    Ok(())
}
