//! The state of every Region, and the verdicts that follow from all of them.

pub(crate) mod absence;
mod audit_log;
mod backup_folder;
mod clock_differences;
mod deletions;
mod files;
mod group;
mod outlook;
pub(crate) mod primaries;
mod redundancy;
mod region;
mod root_key;
mod settings;
mod slow_links;
mod starting;
mod verdict;
mod volumes;
mod witness_secrets;

pub use files::FileDifference;
pub use region::{AuditHead, AuditStatus, BackupFolder, FolderMerge, PeerStatus, RegionStatus, ScheduledDeletion};
pub use root_key::{RootKeyChange, RootKeyStage};
pub use settings::Differences;
pub use verdict::Finding;
pub use volumes::VolumeSpace;

use crate::copies::Copies;
use crate::{Answer, Client, ClientError, Result, serialise};
use kms_types::RegionName;
use outlook::Outlook;
use redundancy::Redundancy;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long after a node's start or stop the cluster may still be settling, and the pause between two readings in that time.
const SETTLING_TIME: Duration = Duration::from_secs(3);
const SETTLING_PAUSE: Duration = Duration::from_millis(100);

/// One Region's status, or the reason why it did not answer.
pub type StatusAnswer = Answer<RegionStatus>;

/// The state of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Status {
    /// The answers, in the order of the cluster file.
    #[serde(serialize_with = "serialise::answers")]
    pub regions: Vec<StatusAnswer>,
    /// How many Regions have answered.
    pub regions_up: usize,
    /// Whether a Region leads, a majority takes part in elections, and a Region that answers can commit.
    pub control_changes_work: bool,
    /// How many more Regions may be lost before no majority is left.
    pub can_lose_before_control_changes_stop: usize,
    /// How many more Regions may be lost before a multi-Region key has no usable and enabled copy; `None` if that is
    /// unknown or no key counts.
    pub can_lose_before_cryptography_stops: Option<u64>,
    /// Multi-Region keys with material of which no Region has a usable copy; `None` if that is unknown.
    pub keys_without_usable_copy: Option<u64>,
    /// Multi-Region keys with material that only silent Regions can have; `None` if that is unknown.
    pub keys_with_unknown_copies: Option<u64>,
    /// Multi-Region keys that are disabled in all their Regions; `None` if that is unknown.
    pub keys_disabled_everywhere: Option<u64>,
    /// For each Region, the number of its keys that are disabled in all their other Regions; `None` if that is unknown.
    pub keys_enabled_only_in: Option<BTreeMap<String, u64>>,
    /// Multi-Region keys whose primary Region is unreachable; `None` if that is unknown.
    pub keys_with_unreachable_primary: Option<u64>,
    /// Regions that the leader does not reach, not even through a relay.
    pub cut_off_regions: Vec<String>,
    /// Regions that answer and do not belong to the leader's group.
    pub regions_in_other_groups: Vec<String>,
    /// Settings that should be the same everywhere and are not.
    pub differing_settings: Differences,
    /// Regions that take no part in elections yet.
    pub joining_regions: Vec<String>,
    /// Sentences for operators: the verdict on control changes, those on cryptography, and then what needs attention.
    pub outlook: Vec<String>,
    /// Further sentences, about primary Regions, backup folders, settings and slow links.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// The sentences of `outlook` about cryptography.
    #[serde(skip)]
    pub cryptography: Vec<String>,
    /// The sentences of `outlook` that need attention, worst first.
    #[serde(skip)]
    pub warnings: Vec<String>,
    /// The sentences of `outlook` that only say when a backup was made.
    #[serde(skip)]
    pub backup_times: Vec<String>,
    /// The Region that leads the control log.
    #[serde(skip)]
    pub leader: Option<String>,
    /// Whether the nodes have just started, and nothing shows a fault.
    #[serde(skip)]
    pub is_starting: bool,
    /// The Regions with keys that answer neither this client nor any Region that does.
    #[serde(skip)]
    pub down_regions: Vec<String>,
    /// The first reason why the cluster is not healthy; `None` if it is.
    #[serde(skip)]
    pub problem: Option<String>,
}

/// Reads the state of the cluster. Regions that do not answer are part of the result.
///
/// # Errors
/// Fails for an address that cannot be dialled.
pub async fn read(client: &Client) -> Result<Status> {
    let answers = client.statuses().await?;
    let redundancy = Redundancy::ask(client, &answers).await;
    Ok(Status::of(answers, redundancy))
}

/// Reads the state of the cluster like [`read`]. If a node has just started or may just have stopped, it reads again for a
/// moment: the other Regions notice that only with their next probe.
///
/// # Errors
/// As [`read`].
pub async fn read_settled(client: &Client) -> Result<Status> {
    let first_began = Instant::now();
    loop {
        let began = Instant::now();
        let status = read(client).await?;

        // A reading waits for silent Regions, so the answers of the others are as old as its beginning.
        let is_late_enough = began - first_began >= SETTLING_TIME;
        // A reading that runs out of time would blame the Regions that answer.
        let has_time = client.change_timeout() > began.elapsed() + SETTLING_TIME;
        if is_late_enough || !has_time || !status.may_settle() {
            return Ok(status);
        }
        tokio::time::sleep(SETTLING_PAUSE).await;
    }
}

/// Counts the usable copies of keys, as [`read`] does after these answers.
pub(crate) async fn count_copies(client: &Client, answers: &[StatusAnswer]) -> Result<Copies> {
    Redundancy::ask(client, answers).await.0
}

impl Status {
    /// Judges answers and a count of [`count_copies`].
    pub(crate) fn with_copies(answers: Vec<StatusAnswer>, copies: Result<Copies>) -> Self {
        Self::of(answers, Redundancy(copies))
    }

    fn of(mut answers: Vec<StatusAnswer>, redundancy: Redundancy) -> Self {
        verdict::advise_empty_nodes(&mut answers);
        let mut outlook = Outlook::of(&answers, redundancy);
        let control_changes_work = outlook.group.commits();
        let mut problem = silence(&answers).or_else(|| outlook.problem());
        let is_starting = (problem.is_some() || !control_changes_work)
            && outlook.group.strangers.is_empty()
            && !verdict::is_bootstrap_in_doubt(&answers)
            && starting::is_starting(&answers);
        if is_starting {
            outlook.excuse_start(starting::sentence(&answers));
            problem = problem.map(|_| "the cluster is starting".to_owned());
        }
        let down_regions = if is_starting { Vec::new() } else { absence::down(&answers) };
        let notes = [
            absence::sentences(&down_regions),
            if outlook.group.has_stopped() { Vec::new() } else { primaries::sentences(&answers) },
            backup_folder::sentences(&answers, is_starting),
            deletions::sentences(&answers),
            audit_log::sentences(&answers),
            settings::sentences(&answers),
            slow_links::sentences(&answers),
        ];
        let (group, counted) = (&outlook.group, outlook.redundancy.0.as_ref().ok());
        Self {
            regions_up: outlook.answering,
            control_changes_work,
            can_lose_before_control_changes_stop: group.spare().unwrap_or(0),
            can_lose_before_cryptography_stops: outlook.redundancy.spare(),
            keys_without_usable_copy: counted.map(|counted| counted.without_copy_count),
            keys_with_unknown_copies: counted.map(|counted| counted.unknown_count),
            keys_disabled_everywhere: counted.map(|counted| counted.enabled.disabled_count),
            keys_enabled_only_in: counted.map(|counted| counted.enabled.only_in.clone()),
            keys_with_unreachable_primary: primaries::unreachable(&answers).map(|counts| counts.values().sum()),
            cut_off_regions: group.cut_off.clone(),
            regions_in_other_groups: group.strangers.clone(),
            differing_settings: settings::differences(&answers),
            joining_regions: outlook.joining.clone(),
            outlook: outlook.sentences(),
            notes: notes.concat(),
            cryptography: outlook.redundancy.sentences(),
            warnings: outlook.warnings(),
            backup_times: answered(&answers).filter_map(|(_, status)| outlook::backup_time(status)).collect(),
            leader: group.leader.clone(),
            is_starting,
            down_regions,
            problem,
            regions: answers,
        }
    }

    /// Returns whether the next probes between the Regions may change the verdicts.
    fn may_settle(&self) -> bool {
        let is_young = |(_, it): (_, &RegionStatus)| Duration::from_millis(it.uptime_ms) < SETTLING_TIME;
        let has_just_started = self.regions_up == self.regions.len() && answered(&self.regions).any(is_young);
        self.problem.is_some() && (has_just_started || absence::is_disputed(&self.regions))
    }

    /// Returns whether a Region has refused this client, and none has given its status. Trying again does not help.
    pub fn is_refused(&self) -> bool {
        self.regions_up == 0 && self.regions.iter().any(|(_, it)| it.as_ref().is_err_and(ClientError::is_refusal))
    }
}

/// Returns the Regions that have answered.
pub(crate) fn answered(answers: &[StatusAnswer]) -> impl Iterator<Item = (&RegionName, &RegionStatus)> {
    answers.iter().filter_map(|(region, answer)| Some((region, answer.as_ref().ok()?)))
}

/// Returns the answers if at least one Region gave one, and otherwise the most useful error.
pub(crate) fn any_answered(answers: Vec<StatusAnswer>) -> Result<Vec<StatusAnswer>> {
    if answered(&answers).next().is_some() {
        return Ok(answers);
    }
    Err(most_telling(answers).unwrap_or_else(|| ClientError::unavailable("the cluster has no Region")))
}

/// Returns the most useful of the reasons why Regions did not answer.
pub(crate) fn most_telling(answers: Vec<StatusAnswer>) -> Option<ClientError> {
    answers.into_iter().filter_map(|(_, answer)| answer.err()).reduce(ClientError::or_more_telling)
}

/// Names the Regions that gave no status; `None` if all did.
fn silence(answers: &[StatusAnswer]) -> Option<String> {
    let kinds = [
        ((false, true), "these Regions refuse this operator"),
        ((false, false), "these Regions do not answer"),
        ((true, false), "these Regions run, but a certificate is not accepted"),
    ];
    let sentences = kinds.into_iter().filter_map(|(kind, text)| {
        let is_of_kind = |error: &ClientError| (error.is_handshake(), error.is_refusal()) == kind;
        let failed = answers.iter().filter(|(_, it)| it.as_ref().is_err_and(is_of_kind));
        let regions: Vec<&str> = failed.map(|(region, _)| region.as_str()).collect();
        (!regions.is_empty()).then(|| format!("{text}: {}", regions.join(", ")))
    });
    sentences.reduce(|first, second| format!("{first}; {second}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_silent_region_is_serialised_with_its_error_and_is_the_first_problem() {
        let [us, eu] = ["us-east-1", "eu-west-1"].map(|name| RegionName::parse(name).unwrap());
        let living = RegionStatus { region: us.to_string(), ..RegionStatus::default() };
        let answers = vec![(us, Ok(living)), (eu.clone(), Err(ClientError::silence(&eu)))];
        let status = Status::of(answers, Redundancy(Ok(Default::default())));
        assert_eq!(status.problem.as_deref(), Some("these Regions do not answer: eu-west-1"));
        let regions = &serde_json::to_value(&status).unwrap()["regions"];
        assert_eq!((&regions[0]["region"], &regions[0]["reachable"]), (&json!("us-east-1"), &json!(true)));
        let error = "Region eu-west-1 did not answer in time";
        assert_eq!(regions[1], json!({ "region": "eu-west-1", "reachable": false, "error": error }));
    }
}
