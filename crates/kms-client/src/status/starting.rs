//! Recognises a cluster whose nodes have just started, so that their first election raises no alarm.

use super::group::is_blank;
use super::{RegionStatus, StatusAnswer, answered};
use crate::{Doubt, FolderState};

/// A start that takes longer is reported as a fault.
const START_MS_MAX: u64 = 30_000;

/// Returns whether the Regions are on their way to their first leader since they started, and nothing shows a fault.
pub(super) fn is_starting(answers: &[StatusAnswer]) -> bool {
    let regions: Vec<&RegionStatus> = answered(answers).map(|(_, status)| status).collect();
    let is_young = |status: &&RegionStatus| status.uptime_ms < START_MS_MAX;
    let is_empty = |status: &&RegionStatus| status.doubt == Some(Doubt::NewDisk);
    // The nodes of a new cluster may be started minutes apart.
    if regions.iter().all(|status| is_blank(status)) {
        return regions.iter().any(is_young);
    }
    let has_keys = regions.iter().any(|status| status.key_count > 0 || status.key_set_count > 0);
    regions.len() == answers.len()
        && regions.iter().all(is_young)
        && !(has_keys && regions.iter().any(is_empty))
        && !regions.iter().any(|status| shows_fault(status))
        && regions.iter().any(|status| is_unsettled(status))
}

fn shows_fault(status: &RegionStatus) -> bool {
    status.findings.iter().any(|finding| !finding.is_part_of_start)
        || status.store_lost_at_ms.is_some()
        || status.peers.iter().any(|peer| !peer.reachable && peer.last_seen_ms.is_some())
}

fn is_unsettled(status: &RegionStatus) -> bool {
    status.findings.iter().any(|finding| finding.is_part_of_start)
        || status.leader_region.is_empty()
        || status.peers.iter().any(|peer| peer.joining || peer.last_seen_ms.is_none())
        || status.backup_folder.as_ref().is_some_and(|it| it.state == FolderState::Opening && it.refusal.is_some())
}

/// Says that the cluster is starting, and which Regions it waits for.
pub(super) fn sentence(answers: &[StatusAnswer]) -> String {
    let silent: Vec<&str> = answers.iter().filter(|(_, it)| it.is_err()).map(|(region, _)| region.as_str()).collect();
    if silent.is_empty() {
        return "The cluster is starting. It is ready in a few seconds.".to_owned();
    }
    format!("The cluster is starting, and waits for {}.", silent.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::{BackupFolder, Finding, Status};
    use kms_types::RegionName;

    /// Judges three new Regions that have run for a second.
    fn judged(change: impl Fn(&mut [RegionStatus; 3])) -> Status {
        let mut regions = ["us-east-1", "eu-west-1", "eu-north-1"].map(|region| RegionStatus {
            region: region.to_owned(),
            uptime_ms: 1_000,
            joining: true,
            doubt: Some(Doubt::NewDisk),
            findings: vec![Finding { name: "no-vote".to_owned(), is_part_of_start: true, ..Finding::default() }],
            identity_lease_ms: Some(3_600_000),
            format_level: Some(1),
            readable_format_level: Some(12),
            backup_folder: Some(BackupFolder {
                state: FolderState::Opening,
                refusal: Some("no signing key yet".to_owned()),
                ..BackupFolder::default()
            }),
            ..RegionStatus::default()
        });
        change(&mut regions);
        let answers = regions.map(|status| (RegionName::parse(&status.region).unwrap(), Ok(status)));
        Status::with_copies(answers.into(), Ok(Default::default()))
    }

    #[test]
    fn a_new_cluster_is_starting_and_raises_no_alarm() {
        let status = judged(|regions| regions[0].uptime_ms = 600_000);
        assert_eq!(status.outlook, ["The cluster is starting. It is ready in a few seconds."]);
        assert_eq!((status.notes.len(), status.problem.as_deref()), (0, Some("the cluster is starting")));
    }

    #[test]
    fn a_new_cluster_names_the_region_that_has_never_started() {
        let mut answers = judged(|regions| regions.iter_mut().for_each(|it| it.uptime_ms = START_MS_MAX)).regions;
        answers[2].1 = Err(crate::ClientError::silence(&answers[2].0));
        let text = Status::with_copies(answers, Ok(Default::default())).outlook.join(" ");
        assert!(text.contains("Start eu-north-1."), "{text}");
        assert!(!["recover", "upgrade", "extend-lease"].iter().any(|advice| text.contains(advice)), "{text}");
    }

    #[test]
    fn a_long_start_and_lost_disks_are_faults() {
        let late = judged(|regions| regions.iter_mut().for_each(|it| it.uptime_ms = START_MS_MAX));
        let lost = judged(|regions| (regions[0].doubt, regions[0].applied_index, regions[0].key_count) = (None, 9, 1));
        for status in [late, lost] {
            assert!(!status.is_starting && status.outlook.join(" ").contains("recover plan"), "{:?}", status.outlook);
        }
    }
}
