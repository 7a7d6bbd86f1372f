//! Sentences about backup folders, and about keys that are in no backup. Faults are findings instead.

use super::{RegionStatus, StatusAnswer};
use crate::FolderState;
use crate::text::time;
use kms_core::verdict::Finding;

/// Returns the sentences about all Regions that have answered. In a cluster that is starting, every folder is being opened.
pub(super) fn sentences(answers: &[StatusAnswer], is_starting: bool) -> Vec<String> {
    let is_opening =
        |status: &RegionStatus| status.backup_folder.as_ref().is_some_and(|it| it.state == FolderState::Opening);
    let answered = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    answered.filter(|status| !(is_starting && is_opening(status))).flat_map(of_region).collect()
}

fn of_region(status: &RegionStatus) -> Vec<String> {
    let (region, mut sentences) = (&status.region, Vec::new());
    if let Some(keys) = status.keys_without_backup.filter(|keys| *keys > 0) {
        let advice = if status.backup_folder.is_some() { "" } else { " Set [backup] directory in its node.toml." };
        let keys = crate::text::counted(keys, "key");
        sentences.push(format!("{region} has {keys} on its disk only, and in no backup.{advice}"));
    }
    let Some(folder) = &status.backup_folder else { return sentences };
    let directory = &folder.directory;
    if folder.state == FolderState::CatchingUp && folder.full_backup_fault.is_none() {
        sentences.push(format!("{region} is writing a full backup to its backup folder {directory}."));
    }
    if let Some(merge) = &folder.last_merge {
        sentences.push(format!("{region} has merged its backup folder ({}): {}.", time(merge.at_ms), merge.summary));
        sentences.extend(merge.problems.iter().map(|problem| format!("Not merged in {region}: {problem}.")));
    }
    // Those findings have the advice.
    if status.has_finding(Finding::INCOMPLETE) || status.has_finding(Finding::NOT_FOUNDED) {
        return sentences;
    }
    if !folder.foreign_generations.is_empty() {
        sentences.push(format!(
            "The backup folder of {region} has files of another cluster (generation {}), which the Region leaves alone. \
             If that cluster was lost: meridian restore {directory} --identity FILE --to {region} --new-cluster",
            folder.foreign_generations.join(", ")
        ));
    }
    if !folder.unrestored_generations.is_empty() {
        sentences.push(format!(
            "The backup folder of {region} has changes from an earlier store. Restore them: meridian restore \
             {directory} --identity FILE --to {region}"
        ));
    }
    sentences
}
