//! The findings that Regions report about themselves.

use super::{RegionStatus, StatusAnswer, answered};
use crate::Doubt;
use kms_core::control::FileKind;
use kms_core::verdict::{self, Condition, Distrust, Folder, Trust};
use kms_proto::cluster::v1 as pb;
use serde::Serialize;

/// One reason why a Region is not healthy; see [`kms_core::verdict`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Its kind. The name never changes.
    pub name: String,
    /// What is wrong, as sentences.
    pub cause: String,
    /// What an operator does about it.
    pub next_step: String,
    /// Whether the Region refuses some or all requests.
    pub refuses_requests: bool,
    /// Whether every start has it for a moment.
    #[serde(skip)]
    pub is_part_of_start: bool,
}

impl From<pb::Finding> for Finding {
    fn from(pb::Finding { name, cause, next_step, refuses_requests, is_part_of_start }: pb::Finding) -> Self {
        Self { name, cause, next_step, refuses_requests, is_part_of_start }
    }
}

impl Finding {
    /// Returns the cause, the next step and the section of the manual.
    pub fn text(&self) -> String {
        format!("{} {}. See docs/health.md#{}.", self.cause, self.next_step.trim_end_matches('.'), self.name)
    }
}

impl RegionStatus {
    /// Returns what is wrong with the Region, worst first. A node from before 0.4 is judged here, by the same rules.
    pub fn verdict(&self) -> Vec<Finding> {
        let judged =
            || verdict::findings(&self.condition()).into_iter().map(|it| pb::Finding::from(it).into()).collect();
        self.findings.clone().unwrap_or_else(judged)
    }

    /// Returns whether the Region has a finding of this name.
    pub fn has_finding(&self, name: &str) -> bool {
        self.verdict().iter().any(|finding| finding.name == name)
    }

    /// Returns whether the Region reports that it can make no shared change, also before the upgrade is finished.
    pub(crate) fn cannot_commit(&self) -> bool {
        let name = verdict::Finding::CANNOT_COMMIT;
        self.has_finding(name) || self.upcoming_findings.iter().any(|finding| finding.name == name)
    }

    /// Returns what an earlier version reports of its condition.
    fn condition(&self) -> Condition {
        let reason = self.doubt_reason.clone().unwrap_or_default();
        let distrust = match &self.doubt {
            None => self.joining.then_some(Distrust::Joining),
            Some(Doubt::NewDisk) => Some(Distrust::NewDisk(reason)),
            Some(Doubt::OlderStore) => Some(Distrust::OlderStore(reason)),
            Some(_) => Some(Distrust::StateDiffers(reason)),
        };
        let folder = self.backup_folder.as_ref().map(|it| Folder {
            directory: it.directory.clone(),
            write_fault: it.refusal.clone().filter(|_| it.state == crate::FolderState::Failed),
            full_backup_fault: it.full_backup_fault.clone(),
            lacks_changes: it.waits && it.refusal.is_none(),
            waits: it.waits,
            has_unmerged_files: !it.unrestored_generations.is_empty(),
            ..Folder::default()
        });
        Condition {
            region: self.region.clone(),
            distrust,
            trust: if self.awaits_trust { Trust::NewSealingKey } else { Trust::Confirmed },
            audit_refusal: self.audit.refusal.clone(),
            keys_without_material: self.keys_not_installed,
            is_lease_over: self.identity_lease_ms.is_some()
                && !self.identity_lease_holds
                && !super::group::is_blank(self),
            folder,
            has_former_root_key: self.file_differences.iter().any(|it| it.kind == FileKind::RootKey.as_str()),
            ..Condition::default()
        }
    }
}

/// Names the Regions that have findings; `None` if none has.
pub(super) fn problem(answers: &[StatusAnswer]) -> Option<String> {
    let named = answered(answers).filter_map(|(region, status)| {
        let mut names: Vec<String> = status.verdict().into_iter().map(|finding| finding.name).collect();
        names.dedup();
        (!names.is_empty()).then(|| format!("{region} ({})", names.join(", ")))
    });
    let named: Vec<String> = named.collect();
    (!named.is_empty()).then(|| format!("these Regions are not healthy: {}", named.join(", ")))
}

/// Returns whether a Region founds no cluster, or belongs to another founding. That explains why no majority takes part.
pub(super) fn is_founding_in_doubt(answers: &[StatusAnswer]) -> bool {
    let names = [verdict::Finding::NOT_FOUNDED, verdict::Finding::OTHER_FOUNDING];
    answered(answers).any(|(_, status)| names.iter().any(|name| status.has_finding(name)))
}

/// Corrects the advice of an empty node that no other Region has reached. It cannot know that its cluster still exists.
pub(super) fn advise_empty_nodes(answers: &mut [StatusAnswer]) {
    let Some(living) = answered(answers).find(|(_, status)| status.applied_index > 0) else { return };
    let living = living.0.to_string();

    for status in answers.iter_mut().filter_map(|(_, answer)| answer.as_mut().ok()) {
        let region = &status.region;
        for finding in status.findings.iter_mut().flatten() {
            if finding.name == verdict::Finding::NOT_FOUNDED {
                finding.next_step = format!(
                    "The cluster still exists in {living}, but has not reached this node. Mount its data volume if it has \
                     one. Otherwise check its links, and whether its certificate has expired or is revoked; its log says why \
                     the others refuse it. For a revoked one, run: meridian region replace {region}"
                );
            }
        }
    }
}
