//! The findings about a Region's backup folder, and about changes that its store lacks.

use super::{Condition, Finding, Folder, Impact, Missing, Start};

pub(super) fn findings(it: &Condition) -> Vec<Finding> {
    let mut all: Vec<Finding> = incomplete(it).into_iter().collect();
    let (region, Some(folder)) = (&it.region, &it.folder) else { return all };
    let directory = &folder.directory;
    let mut add = |name, cause, step: &str| all.push(Finding::new(name, Impact::Unhealthy, cause, step));
    if let Some(fault) = &folder.write_fault {
        let cause = format!(
            "{region} cannot write its backup folder {directory}: {fault}. It refuses new keys and key material, and its \
             other changes are in no backup until it has caught up."
        );
        add("folder-failed", cause, "Repair or mount the volume; the node then catches up.");
    } else if let Some(fault) = &folder.full_backup_fault {
        let cause = format!("{region} cannot write a full backup to its backup folder {directory}: {fault}.");
        add("full-backup-failed", cause, "Make room for three full backups.");
    }
    if let Some(fault) = &folder.read_fault {
        let cause = format!("{region} cannot read a file in its backup folder {directory}: {fault}.");
        add("folder-unreadable", cause, "Give the files to the node's user with chown, or repair the volume.");
    }
    if let Some(fault) = &folder.removal_fault {
        let cause = format!("{region} cannot remove old files from its backup folder {directory}: {fault}.");
        add("folder-not-pruned", cause, "Let the node's user delete files there, and restart the node.");
    }
    if !folder.of_second_writer.is_empty() {
        let cause = format!(
            "Another node writes to the backup folder of {region}, such as a clone of its machine (generation {}). The \
             Region does not merge those files.",
            folder.of_second_writer.join(", ")
        );
        add("second-writer", cause, &format!("Stop that node, and move its files out of {directory}."));
    }
    all
}

fn incomplete(it: &Condition) -> Option<Finding> {
    let (region, none) = (&it.region, Folder::default());
    let folder = it.folder.as_ref().unwrap_or(&none);
    // The merge at a start has a finding of its own, and needs no advice.
    if it.start == Some(Start::Merging) || it.missing.is_none() && !folder.lacks_changes {
        return None;
    }
    let period = match &it.missing {
        Some(Missing { from, until }) => format!(", made between {from} and {until}"),
        None => String::new(),
    };
    let (impact, effect) = if folder.waits {
        (Impact::Degraded, "Keys and aliases that it does not know get a retryable error.")
    } else {
        (Impact::Unhealthy, "Keys may be missing, and revoked access may work.")
    };
    let restore = format!("meridian restore {} --identity FILE --to {region}", folder.directory);
    let give_up = format!("If they are lost, give them up: meridian region stop-waiting {region}");
    let step = if folder.read_fault.is_some() {
        "Make the files of the folder readable.".to_owned()
    } else if folder.has_lost_cluster {
        format!(
            "The folder has the files of this installation's earlier cluster. Restore them: `{restore} --new-cluster`. {give_up}"
        )
    } else if folder.has_unmerged_files {
        format!("The folder has changes from an earlier store. Restore them: `{restore}`. {give_up}")
    } else {
        format!("Mount the latest backup folder of the Region. {give_up}")
    };
    let cause = format!("{region} lacks changes from its backup folder{period}. {effect}");
    Some(Finding::new(Finding::INCOMPLETE, impact, cause, step))
}
