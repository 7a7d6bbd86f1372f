//! The findings about a Region's backup folder, and about changes that its store lacks.

use super::{Condition, Finding, Folder, Impact, Missing, Start, Trust};

/// Most lost changes that a finding names.
const CHANGES_NAMED: usize = 20;

pub(super) fn findings(it: &Condition) -> Vec<Finding> {
    let mut all: Vec<Finding> = incomplete(it).into_iter().chain(lost_changes(it)).collect();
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
            "The backup folder of {region} has a second history (generation {}), which the Region does not merge. Another \
             node writes it, such as a clone of the machine, or this machine has returned to a snapshot.",
            folder.of_second_writer.join(", ")
        );
        let step = format!(
            "If those changes are the Region's own, merge them: `meridian restore {directory} --identity FILE --to \
             {region}`. Only if a clone made them, stop it, and keep those files in another folder."
        );
        add("second-writer", cause, &step);
    }
    if !folder.of_later_cluster.is_empty() {
        let cause = format!(
            "Another cluster of the same name began after this one, and has written to the backup folder of {region} \
             (generation {}). It may be a test, or a successor that has served callers while this store was away.",
            folder.of_later_cluster.join(", ")
        );
        let step = format!(
            "Compare the two: `meridian restore {directory} --identity FILE --test`. If it has served callers, those files \
             may have the only copy of keys and revocations: leave them, and continue with that cluster. Only if it was a \
             test, stop it, and keep its files in another folder."
        );
        add("second-writer", cause, &step);
    }
    all
}

fn lost_changes(condition: &Condition) -> Option<Finding> {
    let Condition { region, lost_changes, .. } = condition;
    let named = lost_changes.chunks(CHANGES_NAMED).next()?.join("; ");
    let more = match lost_changes.len().saturating_sub(CHANGES_NAMED) {
        0 => String::new(),
        more => format!("; and {more} more"),
    };

    let cause =
        format!("{region} knows of changes that the cluster has lost, so withdrawn access may work: {named}{more}.");
    let step = format!("Repeat those changes. Then confirm that: meridian region stop-waiting {region}");
    Some(Finding::new(Finding::LOST_CHANGES, Impact::Unhealthy, cause, step))
}

fn incomplete(condition: &Condition) -> Option<Finding> {
    let region = &condition.region;
    let no_folder = Folder::default();
    let folder = condition.folder.as_ref().unwrap_or(&no_folder);
    let lacks_own_changes = condition.is_stale || condition.missing.is_some() || folder.lacks_changes;
    // The merge at a start has a finding of its own, and needs no advice.
    if condition.start == Some(Start::Merging) || !(lacks_own_changes || condition.awaits_restore) {
        return None;
    }

    let period = match &condition.missing {
        Some(Missing { from, until }) => format!(", made between {from} and {until}"),
        None => String::new(),
    };
    let lack = if !lacks_own_changes {
        format!("{region} was part of the cluster that this one was restored from, and has not been restored itself")
    } else if condition.folder.is_some() {
        format!("{region} lacks changes from its backup folder{period}")
    } else {
        format!("{region} has no backup folder, and lacks changes of its former store{period}")
    };
    let (impact, effect) = if condition.is_stale {
        (Impact::Unready, "They may have ended access, so every request for a key gets a retryable error.")
    } else if folder.waits || condition.awaits_restore {
        (Impact::Degraded, "Keys and aliases that it does not know get a retryable error.")
    } else {
        (Impact::Unhealthy, "Keys may be missing, and revoked access may work.")
    };

    Some(Finding::new(Finding::INCOMPLETE, impact, format!("{lack}. {effect}"), way_to_complete(condition, folder)))
}

fn way_to_complete(condition: &Condition, folder: &Folder) -> String {
    // The former root key opens the folder, so nothing must be given up yet.
    if condition.trust == Trust::NewSealingKey {
        return format!("Resolve the finding {} first.", Finding::NEW_KEYS);
    }
    if folder.read_fault.is_some() {
        return "Make the files of the folder readable.".to_owned();
    }

    let region = &condition.region;
    let restore = |source: &str| format!("meridian restore {source} --identity FILE --to {region}");
    let own_folder = restore(&folder.directory);
    let remedy = if folder.has_lost_cluster {
        format!("The folder has files of the lost cluster. Restore them: `{own_folder} --new-cluster`.")
    } else if condition.awaits_restore {
        format!("Restore its backups of the lost cluster: `{} --new-cluster`.", restore("BACKUP"))
    } else if folder.has_unmerged_files {
        format!("The folder has changes from an earlier store. Restore them: `{own_folder}`.")
    } else if condition.folder.is_some() {
        "Mount the latest backup folder of the Region, or restore a later copy of it.".to_owned()
    } else {
        format!("Restore its newest backups: `{}`.", restore("BACKUP"))
    };
    format!("{remedy} If they are lost, give them up: meridian region stop-waiting {region}")
}
