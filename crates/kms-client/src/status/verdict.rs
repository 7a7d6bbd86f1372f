//! The findings that Regions report about themselves.

use super::{RegionStatus, StatusAnswer, answered};
use kms_core::verdict;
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
    /// Returns a copy of its findings.
    pub fn verdict(&self) -> Vec<Finding> {
        self.findings.clone()
    }

    /// Returns whether the Region has a finding of this name.
    pub fn has_finding(&self, name: &str) -> bool {
        self.findings.iter().any(|finding| finding.name == name)
    }

    /// Returns whether the Region reports that it can make no shared change, also before the upgrade is finished.
    pub(crate) fn cannot_commit(&self) -> bool {
        let name = verdict::Finding::CANNOT_COMMIT;
        self.has_finding(name) || self.upcoming_findings.iter().any(|finding| finding.name == name)
    }
}

/// Names the Regions that have findings; `None` if none has.
pub(super) fn problem(answers: &[StatusAnswer]) -> Option<String> {
    let named = answered(answers).filter_map(|(region, status)| {
        let mut names: Vec<&str> = status.findings.iter().map(|finding| finding.name.as_str()).collect();
        names.dedup();
        (!names.is_empty()).then(|| format!("{region} ({})", names.join(", ")))
    });
    let named: Vec<String> = named.collect();
    (!named.is_empty()).then(|| format!("these Regions are not healthy: {}", named.join(", ")))
}

/// Returns whether a Region bootstraps no cluster, or belongs to another bootstrap. That explains why no majority takes part.
pub(super) fn is_bootstrap_in_doubt(answers: &[StatusAnswer]) -> bool {
    let names = [verdict::Finding::NOT_FOUNDED, verdict::Finding::OTHER_FOUNDING];
    answered(answers).any(|(_, status)| names.iter().any(|name| status.has_finding(name)))
}

/// Corrects the advice of an empty node that no other Region has reached. It cannot know that its cluster still exists.
pub(super) fn advise_empty_nodes(answers: &mut [StatusAnswer]) {
    let Some(living) = answered(answers).find(|(_, status)| status.applied_index > 0) else { return };
    let living = living.0.to_string();

    for status in answers.iter_mut().filter_map(|(_, answer)| answer.as_mut().ok()) {
        let region = &status.region;
        for finding in &mut status.findings {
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
