//! Sentences about backup folders, and about keys that are in no backup.

use super::{RegionStatus, StatusAnswer};
use crate::FolderState;
use crate::text::time;

/// Returns the sentences about all Regions that have answered. In a cluster that is starting, every folder is being opened.
pub(super) fn sentences(answers: &[StatusAnswer], is_starting: bool) -> Vec<String> {
    let is_opening =
        |status: &RegionStatus| status.backup_folder.as_ref().is_some_and(|it| it.state == FolderState::Opening);
    let answered = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    answered.filter(|status| !(is_starting && is_opening(status))).flat_map(of_region).collect()
}

/// Returns the problem of Regions that cannot write to their folders, or wait for changes from them.
pub(super) fn problem(answers: &[StatusAnswer]) -> Option<String> {
    let failing = answers.iter().filter_map(|(region, answer)| {
        let folder = answer.as_ref().ok()?.backup_folder.as_ref()?;
        (folder.state == FolderState::Failed || folder.full_backup_fault.is_some()).then_some(region.as_str())
    });
    let failing: Vec<&str> = failing.collect();
    let waits =
        |status: &RegionStatus| status.backup_folder.as_ref().is_some_and(|it| it.waits && it.refusal.is_none());
    let waiting =
        answers.iter().filter(|(_, answer)| answer.as_ref().is_ok_and(waits)).map(|(region, _)| region.as_str());
    let problems =
        [(failing, "cannot write their backup folder"), (waiting.collect(), "lack changes from their backup folder")];
    let (regions, problem) = problems.into_iter().find(|(regions, _)| !regions.is_empty())?;
    Some(format!("these Regions {problem}: {}", regions.join(", ")))
}

fn of_region(status: &RegionStatus) -> Vec<String> {
    let (region, mut sentences) = (&status.region, Vec::new());
    if let Some(keys) = status.keys_without_backup.filter(|keys| *keys > 0) {
        let advice = if status.backup_folder.is_some() { "" } else { " Set [backup] directory in its node.toml." };
        sentences.push(format!("{keys} keys of {region} exist on its disk only and are in no backup.{advice}"));
    }
    let Some(folder) = &status.backup_folder else { return sentences };
    let directory = &folder.directory;
    if let Some(refusal) = &folder.refusal {
        sentences.push(format!(
            "{region} cannot write its backup folder {directory}: {refusal}. It refuses new keys and key material, \
             and its other changes are in no backup until it has caught up."
        ));
    } else if let Some(fault) = &folder.full_backup_fault {
        sentences.push(format!("{region} cannot write a full backup to its backup folder {directory}: {fault}."));
    } else if folder.state == FolderState::Opening && folder.waits {
        sentences.push(format!("{region} is merging its backup folder {directory}."));
        return sentences;
    } else if folder.state != FolderState::Current {
        sentences.push(format!("{region} is writing a full backup to its backup folder {directory}."));
    }
    if let Some(merge) = &folder.last_merge {
        sentences.push(format!("{region} has merged its backup folder ({}): {}.", time(merge.at_ms), merge.summary));
        sentences.extend(merge.problems.iter().map(|problem| format!("Not merged in {region}: {problem}.")));
    }
    if folder.waits && folder.generation.is_some() | (folder.state == FolderState::Failed) {
        sentences.push(format!(
            "{region} lacks changes from its backup folder, so keys and aliases that it does not know get a retryable \
             error. Bring the folder back, or give them up: meridian region stop-waiting {region}"
        ));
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
            "The backup folder of {region} has changes from an earlier store. Return them: meridian restore \
             {directory} --identity FILE --to {region}"
        ));
    }
    sentences
}
