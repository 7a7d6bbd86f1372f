//! The findings of a Region whose keys or audit records are on one disk only.

use super::{BackupGap, Condition, Finding, Impact};
use crate::control::FormatLevel;

pub(super) fn findings(condition: &Condition) -> Vec<Finding> {
    [of_backup(condition), of_mirror(condition)].into_iter().flatten().collect()
}

fn of_backup(condition: &Condition) -> Option<Finding> {
    let (reason, remedy) = match condition.backup_gap.as_ref()? {
        BackupGap::NoFolder => (
            "it has no backup folder".to_owned(),
            "Mount another volume, name a folder on it in backup.directory and the public key in backup.recipient, and \
             restart the node"
                .to_owned(),
        ),
        BackupGap::OnDataFileSystem(directory) => (
            format!("its backup folder {directory} is on the same file system as its data"),
            format!("Mount another volume at {directory}, writable for the node's user"),
        ),
        BackupGap::InMemory(directory) => (
            format!("its backup folder {directory} is in memory"),
            format!("Mount a volume at {directory}, writable for the node's user"),
        ),
        BackupGap::InContainer(directory) => (
            format!("its backup folder {directory} is in the container's own file system"),
            format!("Mount a volume at {directory}, writable for the node's user"),
        ),
    };

    let cause = format!(
        "{} is not backed up: {reason}. A lost disk would take its single-Region keys, aliases, grants and imported key \
         material.",
        condition.region
    );
    let step = format!("{remedy}. To accept the risk instead, set backup.required = false, and restart the node.");
    Some(Finding::new("not-backed-up", Impact::Unhealthy, cause, step).since(FormatLevel::SAFE_DEFAULTS))
}

fn of_mirror(condition: &Condition) -> Option<Finding> {
    let region = &condition.region;
    if condition.lacks_mirror {
        let cause = format!(
            "The cluster has an audit mirror, but none has fetched the log of the present node of {region}. A lost disk \
             would take that log."
        );
        let step = "Check the log of `meridian audit mirror`, and that it reaches this node's gRPC port.";
        return Some(Finding::new("not-mirrored", Impact::Unhealthy, cause, step));
    }

    let since = condition.without_mirror_since.as_ref()?;
    let cause = format!(
        "No audit mirror has confirmed the log of {region} since {since}. A lost disk would take the later records."
    );
    let step = "Start the audit mirror on another machine, or check its log. To accept the risk instead, set \
                audit.mirror_required = false in every Region, and restart the nodes.";
    Some(Finding::new("no-mirror", Impact::Unhealthy, cause, step).since(FormatLevel::SAFE_DEFAULTS))
}
