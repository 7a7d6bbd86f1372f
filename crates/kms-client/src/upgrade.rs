//! Whether the cluster uses the latest format, and switching that on at the end of an upgrade.

use crate::status::{Finding, RegionStatus, StatusAnswer, answered, any_answered};
use crate::{Answer, Client, ClientError, Result, serialise};
use kms_core::control::FormatLevel;
use kms_proto::cluster::v1::{DescribeUpgradeRequest, DescribeUpgradeResponse, FinishUpgradeRequest};
use kms_types::RegionName;
use serde::Serialize;
use std::time::Duration;
use tokio::time::Instant;

/// Pause before the Regions are asked again whether they have applied the new level.
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// Why nothing can be finished without a Region that describes the upgrade.
const NOT_BEGUN: &str = "no Region that answers runs a version with a format to switch on; update the Regions first";

/// What the Regions report about an upgrade, and what finishing it would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The format level in force; `None` while no Region that answers runs a version with format levels.
    pub level: Option<u32>,
    /// The levels that finishing switches on, ascending.
    pub next_levels: Vec<NextLevel>,
    /// The findings that `status` gets when the upgrade is finished.
    pub upcoming_findings: Vec<Finding>,
    /// Whether nothing is left to switch on.
    pub finished: bool,
    /// Whether something is left, and nothing prevents it.
    pub can_finish: bool,
    /// What prevents it, one sentence for each Region.
    pub obstacles: Vec<String>,
    /// The versions of the Regions, in the order of the cluster file.
    #[serde(serialize_with = "serialise::answers")]
    pub regions: Vec<Answer<RegionVersion>>,
    /// The Region with the latest version, which has reported the levels.
    #[serde(skip)]
    through: Option<RegionName>,
    #[serde(skip)]
    without: Vec<RegionName>,
    /// The other members that this Region knows. The cluster file may also name Regions that were given up.
    #[serde(skip)]
    peers: Vec<String>,
}

/// A format level that is not in force yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NextLevel {
    /// Its number.
    pub level: u32,
    /// What it switches on, as a sentence.
    pub switches_on: String,
}

/// What a Region runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RegionVersion {
    /// The Region.
    pub region: String,
    /// The version of its program.
    pub version: String,
    /// The commit from which its program was built, if it reports one.
    pub commit: Option<String>,
    /// The highest level that this version reads.
    pub readable_level: Option<u32>,
    /// The level that the Region has applied.
    pub level: Option<u32>,
}

/// An upgrade that is finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Finished {
    /// The level in force.
    pub level: u32,
    /// Whether this call has raised it.
    pub raised: bool,
}

/// Asks all Regions for their versions, and one with the latest version for the levels. Regions in `without` do not have
/// to answer. Changes nothing.
///
/// # Errors
/// Fails when no Region answers.
pub async fn plan(client: &Client, without: &[RegionName]) -> Result<Plan> {
    let answers = any_answered(client.statuses().await?)?;
    let described = match newest(&answers, without) {
        None => None,
        Some(region) => {
            let request = DescribeUpgradeRequest { without_regions: without_others(without, &region) };
            let answer = client.ask(&region, client.upgrade(&region)?.describe_upgrade(request)).await?;
            Some((region, answer))
        }
    };
    Ok(Plan::new(answers, described, without))
}

/// Switches on the latest format, and waits until the Regions have applied it. Afterwards no Region can return to an
/// earlier version. A finished plan only waits: an earlier call may have ended before that.
///
/// # Errors
/// Fails when the plan has obstacles, or a Region does not apply the level in time.
pub async fn apply(client: &Client, plan: &Plan) -> Result<Finished> {
    plan.check()?;
    let (region, level) = plan.through.as_ref().zip(plan.level).ok_or_else(|| ClientError::failed(NOT_BEGUN))?;
    let finished = match plan.next_levels.last() {
        None => Finished { level, raised: false },
        Some(next) => {
            let without_regions = without_others(&plan.without, region);
            let request = FinishUpgradeRequest { level: next.level, without_regions };
            let answer = client.change(region, client.upgrade(region)?.finish_upgrade(request)).await?;
            Finished { level: answer.level, raised: answer.raised }
        }
    };
    await_level(client, finished.level, plan).await?;
    Ok(finished)
}

impl Plan {
    fn new(
        answers: Vec<StatusAnswer>,
        described: Option<(RegionName, DescribeUpgradeResponse)>,
        without: &[RegionName],
    ) -> Self {
        let (through, described) = described.unzip();
        let level = described.as_ref().map(|described| described.level);
        let DescribeUpgradeResponse { next_levels, obstacles, members, .. } = described.unwrap_or_default();
        let version = |region: &RegionName, status: RegionStatus| RegionVersion {
            region: region.to_string(),
            version: status.version,
            commit: status.commit,
            readable_level: status.readable_format_level,
            level: status.format_level,
        };
        let upcoming_findings = answered(&answers).flat_map(|(_, status)| status.upcoming_findings.clone()).collect();
        let regions = answers.into_iter().map(|(region, it)| (region.clone(), it.map(|it| version(&region, it))));
        let finished = next_levels.is_empty();
        let next_levels = next_levels.into_iter().map(|it| NextLevel { level: it.level, switches_on: it.switches_on });
        Self {
            level,
            next_levels: next_levels.collect(),
            upcoming_findings,
            finished,
            can_finish: !finished && obstacles.is_empty(),
            obstacles,
            regions: regions.collect(),
            through,
            without: without.to_vec(),
            peers: members.into_iter().map(|member| member.region).collect(),
        }
    }

    /// Returns whether a Region must apply the new level before the command ends.
    fn waits_for(&self, region: &RegionName) -> bool {
        let is_member = self.through.as_ref() == Some(region) || self.peers.iter().any(|peer| peer == region.as_str());
        is_member && !self.without.contains(region)
    }

    /// Checks that nothing prevents what is left to do.
    ///
    /// # Errors
    /// Names the obstacles.
    pub fn check(&self) -> Result<()> {
        if self.finished || self.can_finish {
            return Ok(());
        }
        Err(ClientError::failed(format!("the upgrade cannot be finished yet: {}", self.obstacles.join(" "))))
    }

    /// Returns whether the cluster has data from below the floor, and accepts no change until it is finished.
    pub fn is_migration(&self) -> bool {
        self.level.is_some_and(|level| FormatLevel(level) < FormatLevel::FLOOR) && !self.has_only_earlier_nodes()
    }

    /// Returns whether no Region that answers reads the latest level that this program knows.
    fn has_only_earlier_nodes(&self) -> bool {
        self.next_levels.last().map(|next| next.level).or(self.level) < Some(FormatLevel::LATEST.0)
    }

    /// Returns a sentence for an operator who has installed this version, but has not started any Region with it.
    pub fn reminder(&self) -> Option<String> {
        let latest = FormatLevel::LATEST.0;
        self.has_only_earlier_nodes().then(|| {
            format!(
                "No Region runs the version of this command yet, which has format level {latest}: update the Regions."
            )
        })
    }

    /// Returns the question that an operator answers before [`apply`], unless the upgrade is finished.
    pub const fn question(&self) -> &'static str {
        "Afterwards no Region can return to an earlier version. Finish the upgrade?"
    }

    /// Returns the lines that describe what finishing would do.
    pub fn sentences(&self) -> Vec<String> {
        let Some(level) = self.level else { return vec![format!("Nothing to finish: {NOT_BEGUN}.")] };
        if self.finished {
            let nothing = format!("Nothing to finish: format level {level} is the latest one, and it is in force.");
            return vec![self.reminder().unwrap_or(nothing)];
        }
        let mut sentences = vec!["Finishing the upgrade switches on:".to_owned()];
        sentences.extend(self.next_levels.iter().map(|next| format!("  level {}  {}", next.level, next.switches_on)));
        if !self.upcoming_findings.is_empty() {
            sentences.push(
                "`meridian status` then has these findings. Add a new setting only afterwards, because an earlier version \
                 refuses it:"
                    .to_owned(),
            );
            sentences.extend(self.upcoming_findings.iter().map(|finding| format!("  {}", finding.text())));
        }
        if self.can_finish && self.is_migration() {
            sentences
                .push("`meridian upgrade finish` does this. Until then, the cluster accepts no change.".to_owned());
        } else if self.can_finish {
            sentences.push(
                "`meridian upgrade finish` does this. Until then, each Region can return to the version from which it came."
                    .to_owned(),
            );
        } else {
            sentences.push("It is not possible yet:".to_owned());
            sentences.extend(self.obstacles.iter().map(|obstacle| format!("  {obstacle}")));
        }
        sentences
    }
}

/// Returns the Region whose version reads the highest level, and a witness only if no other Region's does. All Regions
/// outside `without` must reach each other, and an excluded one may answer although it is cut off.
fn newest(answers: &[StatusAnswer], without: &[RegionName]) -> Option<RegionName> {
    let levels = answered(answers).filter_map(|(region, status)| {
        let rank = (status.readable_format_level?, status.role != crate::Role::Witness, !without.contains(region));
        Some((rank, region))
    });
    levels.max_by_key(|(level, _)| *level).map(|(_, region)| region.clone())
}

/// Returns the excluded Regions except the one that is asked.
fn without_others(without: &[RegionName], asked: &RegionName) -> Vec<String> {
    without.iter().filter(|region| *region != asked).map(RegionName::to_string).collect()
}

/// Waits until every Region that has to answer has applied the level.
async fn await_level(client: &Client, level: u32, plan: &Plan) -> Result<()> {
    let until = Instant::now() + client.change_timeout();
    loop {
        let mut waiting = Vec::new();
        for (region, answer) in client.statuses().await? {
            if answer.ok().and_then(|status| status.format_level) < Some(level) && plan.waits_for(&region) {
                waiting.push(region.to_string());
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        if Instant::now() >= until {
            return Err(ClientError::unavailable(format!(
                "format level {level} is in force, but these Regions have not applied it yet: {}",
                waiting.join(", ")
            )));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_proto::cluster::v1::{MemberFormat, NextFormatLevel};

    /// Returns the plan of a cluster in which one Region still runs the first release.
    fn plan(next_levels: &[u32], obstacles: &[&str]) -> Plan {
        let regions = ["us-east-1", "eu-west-1", "eu-west-2"].map(|name| RegionName::parse(name).unwrap());
        let status = |region: &RegionName, level| RegionStatus {
            region: region.to_string(),
            version: "0.1.0".to_owned(),
            format_level: level,
            readable_format_level: level.map(|_| 6),
            ..RegionStatus::default()
        };
        let answers = vec![
            (regions[0].clone(), Ok(status(&regions[0], Some(1)))),
            (regions[1].clone(), Ok(status(&regions[1], None))),
            (regions[2].clone(), Err(ClientError::unavailable("silence"))),
        ];
        let next = |level: &u32| NextFormatLevel { level: *level, switches_on: format!("Feature {level}.") };
        let member = MemberFormat { region: "eu-west-1".to_owned(), reachable: true, readable_level: Some(1) };
        let described = DescribeUpgradeResponse {
            region: "us-east-1".to_owned(),
            level: 1,
            next_levels: next_levels.iter().map(next).collect(),
            members: vec![member],
            obstacles: obstacles.iter().map(|&text| text.to_owned()).collect(),
        };
        Plan::new(answers, Some((regions[0].clone(), described)), &[])
    }

    #[test]
    fn a_plan_shows_what_each_region_reads_and_what_is_switched_on() {
        let plan = plan(&[2, FormatLevel::LATEST.0], &[]);
        let levels = plan.regions.iter().map(|(_, it)| it.as_ref().ok().map(|it| (it.readable_level, it.level)));
        assert_eq!(levels.collect::<Vec<_>>(), [Some((Some(6), Some(1))), Some((None, None)), None]);
        let latest = FormatLevel::LATEST.0;
        let expected = format!(
            "Finishing the upgrade switches on:
  level 2  Feature 2.
  level {latest}  Feature {latest}.
`meridian upgrade finish` does this. Until then, the cluster accepts no change."
        );
        assert_eq!(plan.sentences().join("\n"), expected);

        let at_floor = Plan { level: Some(FormatLevel::FLOOR.0), ..plan };
        assert!(at_floor.sentences().concat().ends_with("each Region can return to the version from which it came."));
    }

    #[test]
    fn nodes_of_an_earlier_version_are_neither_migrating_nor_up_to_date() {
        assert!(!plan(&[FormatLevel::FLOOR.0], &[]).is_migration());

        let finished_at = |level: FormatLevel| Plan { level: Some(level.0), ..plan(&[], &[]) }.sentences().concat();
        assert!(finished_at(FormatLevel::FLOOR).starts_with("No Region runs the version of this command yet"));
        assert!(finished_at(FormatLevel::LATEST).starts_with("Nothing to finish"));
    }

    #[test]
    fn an_excluded_region_is_not_asked_although_it_answers() {
        let regions = ["us-east-1", "eu-west-1", "eu-west-2"].map(|name| RegionName::parse(name).unwrap());
        let status =
            RegionStatus { readable_format_level: Some(6), role: crate::Role::Full, ..RegionStatus::default() };
        let answers = regions.clone().map(|region| (region, Ok(status.clone())));
        for excluded in regions {
            assert_ne!(newest(&answers, std::slice::from_ref(&excluded)).unwrap(), excluded);
        }
    }

    #[test]
    fn obstacles_keep_an_upgrade_from_being_finished_and_a_finished_one_has_none() {
        let blocked = plan(&[2], &["eu-west-2 does not answer."]);
        assert_eq!((blocked.finished, blocked.can_finish), (false, false));
        assert!(blocked.check().unwrap_err().to_string().ends_with("yet: eu-west-2 does not answer."));
        let finished = plan(&[], &[]);
        assert_eq!((finished.finished, finished.check()), (true, Ok(())));
        let not_begun = Plan::new(Vec::new(), None, &[]);
        assert_eq!((not_begun.level, not_begun.can_finish), (None, false));
    }
}
