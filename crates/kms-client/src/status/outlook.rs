//! What the cluster can still lose, from the answers of its Regions.

use super::group::Group;
use super::redundancy::Redundancy;
use super::{Finding, RegionStatus, StatusAnswer, clock_differences, verdict};
use crate::text::{counted, time};

/// How much more the cluster can lose, and what keeps it from being whole.
pub(super) struct Outlook {
    /// Regions that have answered.
    pub(super) answering: usize,
    pub(super) group: Group,
    pub(super) redundancy: Redundancy,
    single_region_keys: u64,
    /// What the Regions find wrong with themselves, and the sentence that names those Regions.
    findings: Vec<Finding>,
    unhealthy: Option<String>,
    /// Whether a finding explains why no majority takes part. The usual advice would be wrong then.
    is_bootstrap_in_doubt: bool,
    /// Regions that take no part in elections yet.
    pub(super) joining: Vec<String>,
    /// Sentences about volumes that are filling up.
    volumes: Vec<String>,
    /// Sentences about clocks that differ.
    clocks: Vec<String>,
    /// Sentences about files that Regions could not read again.
    reload_faults: Vec<String>,
    /// Sentences about Regions that came with an empty store.
    stores_lost: Vec<String>,
    /// Sentences about dates from a copy of a data directory.
    held_dates: Vec<String>,
    /// Sentences about keys that are set aside.
    set_aside: Vec<String>,
    /// Sentences about root keys, principals files and recipients that are out of date or differ.
    files: Vec<String>,
    /// Sentences about the last backups.
    backups: Vec<String>,
    /// How far each Region has come that receives a snapshot of the control log, in words.
    receiving: Vec<String>,
    /// The format level in force and the highest one that a Region reads, while they differ.
    unfinished_upgrade: Option<(u32, u32)>,
    /// The sentence that replaces both verdicts while the cluster is starting.
    starting: Option<String>,
}

impl Outlook {
    pub(super) fn of(answers: &[StatusAnswer], redundancy: Redundancy) -> Self {
        let answered: Vec<_> = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).collect();
        let of_regions = |matches: &dyn Fn(&RegionStatus) -> bool| -> Vec<String> {
            answered.iter().filter(|status| matches(status)).map(|status| status.region.clone()).collect()
        };
        // Empty stores have no format level of their own.
        let group = Group::of(answers);
        let has_state = !group.is_blank;
        Self {
            answering: answered.len(),
            group,
            redundancy,
            single_region_keys: answered.iter().map(|status| status.single_region_key_count).sum(),
            findings: answered.iter().flat_map(|status| status.findings.clone()).collect(),
            unhealthy: verdict::problem(answers),
            is_bootstrap_in_doubt: verdict::is_bootstrap_in_doubt(answers),
            joining: of_regions(&|status| status.joining),
            volumes: super::volumes::sentences(answers),
            clocks: clock_differences::sentences(answered.iter().copied()),
            reload_faults: answered.iter().flat_map(|status| reload_faults(status)).collect(),
            held_dates: answered.iter().filter_map(|status| held_dates(status)).collect(),
            set_aside: answered.iter().filter_map(|status| set_aside(status)).collect(),
            files: [super::files::sentences(answers), super::witness_secrets::sentences(answers)].concat(),
            stores_lost: answered.iter().filter_map(|status| store_lost(status)).collect(),
            backups: answered.iter().filter_map(|status| last_backup(status)).collect(),
            receiving: answered.iter().filter_map(|status| receiving(status)).collect(),
            unfinished_upgrade: unfinished_upgrade(&answered).filter(|_| has_state),
            starting: None,
        }
    }

    /// Replaces the verdicts by `sentence`, and drops the warnings that every start has.
    pub(super) fn excuse_start(&mut self, sentence: String) {
        self.findings.retain(|finding| !finding.is_part_of_start);
        (self.unfinished_upgrade, self.starting) = (None, Some(sentence));
    }

    /// Returns the first problem of the cluster; `None` if there is none. Regions that did not respond are reported
    /// elsewhere.
    pub(super) fn problem(&self) -> Option<String> {
        let unhealthy = || self.unhealthy.clone();
        unhealthy().filter(|_| self.is_bootstrap_in_doubt).or_else(|| self.group.problem()).or_else(unhealthy)
    }

    pub(super) fn sentences(&self) -> Vec<String> {
        let mut sentences = match &self.starting {
            Some(sentence) => vec![sentence.clone()],
            None => [vec![self.group.headline()], self.redundancy.sentences()].concat(),
        };
        sentences.extend(self.warnings());
        match self.single_region_keys {
            0 => {}
            1 => sentences.push("1 single-Region key stops with its own Region.".to_owned()),
            count => sentences.push(format!("{count} single-Region keys stop with their own Region.")),
        }
        sentences.extend(self.backups.iter().cloned());
        sentences
    }

    /// Returns the sentences about what needs attention, worst first.
    pub(super) fn warnings(&self) -> Vec<String> {
        let is_explained = self.starting.is_some() || self.is_bootstrap_in_doubt;
        let mut sentences = if is_explained { Vec::new() } else { self.group.details() };
        let shown = self.findings.iter().filter(|it| !(self.is_bootstrap_in_doubt && it.is_part_of_start));
        sentences.extend(shown.map(Finding::text));
        sentences.extend(self.volumes.iter().cloned());
        sentences.extend(self.set_aside.iter().chain(&self.files).cloned());
        sentences.extend(self.receiving.iter().cloned());
        sentences.extend(self.clocks.iter().cloned());
        sentences.extend(self.reload_faults.iter().cloned());
        sentences.extend(self.stores_lost.iter().chain(&self.held_dates).cloned());
        if let Some((level, latest)) = self.unfinished_upgrade {
            sentences.push(format!(
                "The upgrade is not finished: format level {level} is in force, and {latest} is the latest. See `meridian \
                 upgrade status`."
            ));
        }
        sentences
    }
}

/// Describes each file that the Region could not use at its last reload, issuers without keys, and a root key change.
fn reload_faults(status: &RegionStatus) -> impl Iterator<Item = String> {
    let region = &status.region;
    let faults = status.reload_faults.iter();
    faults
        .map(move |fault| format!("{region} cannot use a file, and keeps its former contents if it had any: {fault}."))
        .chain(status.issuer_faults.iter().map(move |fault| format!("{region} {fault}.")))
        .chain(status.root_key_change.iter().map(|change| change.sentence(region.as_str())))
}

/// Describes what a Region that lost its disk no longer has; `None` if it has not lost it, or has merged its folder.
fn store_lost(status: &RegionStatus) -> Option<String> {
    let folder = status.backup_folder.as_ref();
    let is_restored = folder.is_some_and(|it| it.last_merge.is_some() && it.unrestored_generations.is_empty());
    let (region, lost) = (&status.region, time(status.store_lost_at_ms.filter(|_| !is_restored)?));
    Some(format!(
        "{region} came with an empty store ({lost}): its single-Region keys, aliases, grants and imported key material \
         from before are in backups only, unless they were restored from a file."
    ))
}

/// Describes the last backup of a Region; `None` if there is none, and no key that needs one.
fn last_backup(status: &RegionStatus) -> Option<String> {
    let lacks_backup = || format!("There is no backup of {} yet.", status.region);
    backup_time(status).or_else(|| (status.single_region_key_count > 0).then(lacks_backup))
}

/// Says when the last backup of a Region was made; `None` if there is none.
pub(super) fn backup_time(status: &RegionStatus) -> Option<String> {
    Some(format!("The last backup of {} is of {}.", status.region, time(status.last_backup_at_ms?)))
}

/// Returns the format level in force and the highest one that a Region reads; `None` if they are the same.
fn unfinished_upgrade(answered: &[&RegionStatus]) -> Option<(u32, u32)> {
    let level = answered.iter().filter_map(|status| status.format_level).max()?;
    let latest = answered.iter().filter_map(|status| status.readable_format_level).max()?;
    (level < latest).then_some((level, latest))
}

/// Describes how much of a snapshot the Region has received; `None` if it receives none.
fn receiving(status: &RegionStatus) -> Option<String> {
    const KIB: u64 = 1024;
    let (received, total) = (status.snapshot_received_bytes?, status.snapshot_total_bytes?);
    Some(format!(
        "{} is catching up: it has received {} of {} KiB of the shared state.",
        status.region,
        received / KIB,
        total.div_ceil(KIB)
    ))
}

fn set_aside(status: &RegionStatus) -> Option<String> {
    let (region, count) = (&status.region, status.keys_set_aside);
    (count > 0).then(|| {
        format!(
            "{region} has quarantined {} that no caller has deleted, and destroys such keys after seven days: see \
             `meridian region set-aside {region}`.",
            counted(count, "multi-Region key")
        )
    })
}

fn held_dates(status: &RegionStatus) -> Option<String> {
    let (region, count) = (&status.region, status.held_date_count);
    (count > 0).then(|| {
        format!(
            "{region} has suspended {} after a restore, a rollback or a change of its backup folder, and destroys \
             nothing until you decide: see `meridian region held-dates {region}`.",
            if count == 1 { "1 deletion or expiry".to_owned() } else { format!("{count} deletions or expiries") }
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::PeerStatus;
    use crate::{ClientError, Doubt, RaftRole};
    use kms_types::RegionName;

    const REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];

    /// Returns the status of three Regions. The first one leads and reaches the others.
    fn answers(change: impl Fn(&mut [RegionStatus])) -> Vec<StatusAnswer> {
        let mut statuses: Vec<_> = REGIONS
            .iter()
            .map(|region| RegionStatus {
                region: (*region).to_owned(),
                node_id: peer_status(region).node_id,
                raft_role: if *region == REGIONS[0] { RaftRole::Leader } else { RaftRole::Follower },
                peers: REGIONS.iter().filter(|peer| *peer != region).map(|peer| peer_status(peer)).collect(),
                ..RegionStatus::default()
            })
            .collect();
        change(&mut statuses);
        statuses.into_iter().map(|status| (RegionName::parse(&status.region).unwrap(), Ok(status))).collect()
    }

    fn outlook_of(answers: &[StatusAnswer]) -> Outlook {
        Outlook::of(answers, Redundancy(Ok(Default::default())))
    }

    fn peer_status(region: &str) -> PeerStatus {
        let node_id = REGIONS.iter().position(|known| *known == region).unwrap() as u64;
        PeerStatus { region: region.to_owned(), node_id, voter: true, reachable: true, ..PeerStatus::default() }
    }

    #[test]
    fn a_whole_cluster_has_one_region_to_spare() {
        let outlook = outlook_of(&answers(|_| ()));
        assert_eq!((outlook.group.spare(), outlook.problem()), (Some(1), None));
    }

    #[test]
    fn a_region_that_answers_but_is_cut_off_from_the_leader_cannot_be_counted_on() {
        let outlook = outlook_of(&answers(|statuses| statuses[0].peers[1].reachable = false));
        assert_eq!(outlook.group.spare(), Some(0));
        assert_eq!(outlook.problem().unwrap(), "the leader us-east-1 does not reach ap-southeast-1");
    }

    #[test]
    fn a_relayed_link_is_named_with_its_direction_and_is_no_problem() {
        let outlook = outlook_of(&answers(|statuses| statuses[0].peers[1].relayed = true));
        assert_eq!((outlook.group.spare(), outlook.problem()), (Some(1), None));
        assert!(outlook.warnings()[0].starts_with("us-east-1 cannot connect to ap-southeast-1"));
    }

    #[test]
    fn shared_changes_work_only_in_the_regions_that_can_commit() {
        let finding = Finding { name: "cannot-commit".to_owned(), ..Finding::default() };
        let one = outlook_of(&answers(|statuses| statuses[1].findings = vec![finding.clone()]));
        assert_eq!(one.group.headline(), "Shared changes work, but not in eu-west-1.");
        assert!(one.group.commits() && one.problem().unwrap().contains("eu-west-1 (cannot-commit)"));

        // Before the upgrade is finished, that is no finding yet.
        let all = outlook_of(&answers(|statuses| {
            statuses.iter_mut().for_each(|status| status.upcoming_findings = vec![finding.clone()]);
        }));
        assert!(all.group.has_stopped() && all.group.headline().contains("have stopped"));
        assert_eq!(all.problem(), None);
    }

    #[test]
    fn an_empty_node_is_told_to_restore_the_cluster_only_if_no_region_has_it() {
        let advice = |applied_index| {
            let next_step = "--new-cluster".to_owned();
            let finding = Finding { name: "not-founded".to_owned(), next_step, ..Finding::default() };
            let mut answers = answers(|statuses| {
                statuses[0].applied_index = applied_index;
                statuses[2].findings = vec![finding.clone()];
            });
            verdict::advise_empty_nodes(&mut answers);
            outlook_of(&answers).warnings().concat()
        };
        assert!(advice(0).contains("--new-cluster"));
        assert!(!advice(9).contains("--new-cluster") && advice(9).contains("region replace ap-southeast-1"));
    }

    #[test]
    fn a_region_that_takes_no_part_in_elections_cannot_be_counted_on() {
        let outlook = outlook_of(&answers(|statuses| {
            statuses[0].peers[0].joining = true;
            statuses[1].joining = true;
            statuses[1].findings = vec![Finding { name: "no-vote".to_owned(), ..Finding::default() }];
        }));
        assert_eq!(outlook.group.spare(), Some(0));
        assert!(outlook.problem().unwrap().contains("eu-west-1"));
    }

    #[test]
    fn a_region_in_another_group_is_a_problem_whichever_group_has_the_later_term() {
        for term in [0, 9] {
            let outlook = outlook_of(&answers(|statuses| {
                statuses[0].term = 5;
                statuses[1] =
                    RegionStatus { raft_role: RaftRole::Leader, term, peers: Vec::new(), ..statuses[1].clone() };
            }));
            assert!(outlook.problem().unwrap().contains("not in the group"), "term {term}");
        }
    }

    #[test]
    fn the_vote_of_a_replaced_node_counts_until_it_is_taken_out() {
        assert_eq!(outlook_of(&answers(|statuses| statuses[0].former_voters = 1)).group.spare(), Some(0));
    }

    #[test]
    fn regions_that_only_this_command_does_not_reach_still_count() {
        let mut answers = answers(|statuses| statuses[2].leader_region = REGIONS[0].to_owned());
        let silence = |answer: &mut StatusAnswer| answer.1 = Err(ClientError::unavailable("silent"));
        answers[..2].iter_mut().for_each(silence);
        let outlook = outlook_of(&answers);
        assert!(outlook.sentences()[0].starts_with("Shared changes work with 3 of 3"));
        assert_eq!(
            outlook.warnings(),
            [
                "The count of Regions includes us-east-1 and eu-west-1: no answer arrived here, but another Region had one a \
              moment ago. See docs/health.md#a-region-does-not-answer."
            ]
        );
        answers.iter_mut().for_each(silence);
        assert_eq!(outlook_of(&answers).sentences()[0], "Shared changes: unknown, because no Region answers.");
    }

    #[test]
    fn empty_disks_without_a_majority_are_named_with_the_way_out() {
        let outlook = outlook_of(&answers(|statuses| {
            statuses[0].raft_role = RaftRole::Candidate;
            statuses[0].applied_index = 9;
            statuses[0].peers.iter_mut().for_each(|peer| peer.joining = true);
            statuses[1..].iter_mut().for_each(|status| (status.joining, status.doubt) = (true, Some(Doubt::NewDisk)));
        }));
        let sentences = outlook.sentences().join("\n");
        assert!(sentences.contains("1 of 3 Regions take part") && sentences.contains("recover plan"), "{sentences}");
    }

    #[test]
    fn without_a_majority_the_next_step_is_recover_and_not_promote() {
        let mut answers = answers(|statuses| {
            statuses[0].keys_by_unreachable_primary.insert(REGIONS[1].to_owned(), 2);
            statuses[0].peers[0].reachable = false;
            statuses[2].peers[1].reachable = false;
        });
        let text = |answers: &[StatusAnswer]| {
            let status = crate::status::Status::with_copies(answers.to_vec(), Ok(Default::default()));
            [status.outlook, status.notes].concat().join(" ")
        };
        answers[1].1 = Err(ClientError::unavailable("silent"));
        let one_down = text(&answers);
        assert!(one_down.contains("promote --from") && !one_down.contains("recover"), "{one_down}");
        assert!(one_down.contains("Single-Region keys and aliases of eu-west-1"), "{one_down}");
        assert!(one_down.contains("eu-west-1. See docs/health.md#a-region-does-not-answer."), "{one_down}");
        answers[0].1.as_mut().unwrap().peers[1].reachable = false;
        answers[2].1 = Err(ClientError::unavailable("silent"));
        let two_down = text(&answers);
        assert!(!two_down.contains("promote --from") && two_down.contains("recover plan"), "{two_down}");
        assert!(two_down.contains("See docs/majority.md."), "{two_down}");
    }

    #[test]
    fn a_finding_is_a_problem_and_is_named_with_the_way_out() {
        let finding = Finding {
            name: "new-keys".to_owned(),
            cause: "ap-southeast-1 has new keys.".to_owned(),
            next_step: "Confirm them.".to_owned(),
            ..Finding::default()
        };
        let outlook = outlook_of(&answers(|statuses| statuses[2].findings = vec![finding.clone()]));
        assert!(outlook.problem().unwrap().contains("ap-southeast-1 (new-keys)"));
        assert!(outlook.sentences().join("\n").contains("ap-southeast-1 has new keys. Confirm them."));
    }

    #[test]
    fn a_missing_import_is_no_problem() {
        let waiting = answers(|statuses| statuses[2].keys_behind = 1);
        assert_eq!(outlook_of(&waiting).problem(), None);
    }

    #[test]
    fn the_leader_of_the_later_term_is_right() {
        let outlook = outlook_of(&answers(|statuses| {
            statuses[1].raft_role = RaftRole::Leader;
            statuses[1].term = 7;
            statuses[1].peers[0].reachable = false;
        }));
        assert_eq!(outlook.group.cut_off, ["us-east-1"]);
    }

    #[test]
    fn a_region_that_receives_a_snapshot_is_named_with_its_progress() {
        let progress = "eu-west-1 is catching up: it has received 3 of 12 KiB of the shared state.";
        let says_so =
            |answers: &[StatusAnswer]| outlook_of(answers).sentences().iter().any(|sentence| sentence == progress);
        assert!(!says_so(&answers(|_| ())));
        assert!(says_so(&answers(|statuses| {
            statuses[1].snapshot_received_bytes = Some(4_000);
            statuses[1].snapshot_total_bytes = Some(12_000);
        })));
    }

    #[test]
    fn a_missing_backup_matters_only_if_a_key_needs_it() {
        let sentences = outlook_of(&answers(|statuses| {
            statuses[0].last_backup_at_ms = Some(0);
            statuses[1].single_region_key_count = 2;
        }))
        .sentences();
        let backups: Vec<_> = sentences.iter().filter(|sentence| sentence.contains("backup")).collect();
        assert_eq!(
            backups,
            ["The last backup of us-east-1 is of 1970-01-01T00:00:00Z.", "There is no backup of eu-west-1 yet."]
        );
    }

    #[test]
    fn an_upgrade_that_is_not_finished_is_reported_and_no_problem() {
        let outlook = outlook_of(&answers(|statuses| {
            (statuses[0].format_level, statuses[0].readable_format_level) = (Some(11), Some(12));
        }));
        let sentences = outlook.sentences().join("\n");
        assert!(sentences.contains("format level 11 is in force, and 12 is the latest"), "{sentences}");
        assert_eq!(outlook.problem(), None);
        assert!(!outlook_of(&answers(|_| ())).sentences().join("\n").contains("upgrade"));
    }
}
