//! The members of the cluster, as commands ask for them.

use crate::cli::client::{Client, within};
use crate::cli::fault_tolerance::Voters;
use crate::exit::Failure;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kms_core::control::{MemberEntry, MemberStanding, NewMember, RegionRole};
use kms_core::orders::Obstacle;
use kms_proto::cluster::v1::{ListMembersRequest, ListMembersResponse, MemberStatus, SyncRequest};
use kms_types::{RegionName, Timestamp};
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for a voter to be reported as living. It covers several probes between Regions.
const PROBES_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two checks of the voters.
const PROBES_PAUSE: Duration = Duration::from_millis(100);

/// Asks for the members again and again, through a Region that answers.
#[derive(Debug)]
pub(super) struct Members<'a> {
    client: &'a Client,
    /// The Region that is being removed or replaced, whose answers would soon end.
    except: Option<&'a RegionName>,
    through: Option<RegionName>,
}

impl<'a> Members<'a> {
    pub(super) const fn new(client: &'a Client, except: Option<&'a RegionName>) -> Self {
        Self { client, except, through: None }
    }

    /// Returns a Region that answers, the same one as long as it does.
    ///
    /// # Errors
    /// Fails when no other Region answers.
    pub(super) async fn through(&mut self) -> anyhow::Result<RegionName> {
        if let Some(region) = &self.through {
            return Ok(region.clone());
        }
        let may_serve = |region: &RegionName| Some(region) != self.except;
        let answers = self.client.statuses(may_serve).await?;
        let answered = answers.iter().filter(|(region, answer)| may_serve(region) && answer.is_ok());
        let found = answered.map(|(region, _)| region.clone()).next();
        let reason = answers.into_iter().filter_map(|(_, answer)| answer.err()).reduce(Failure::or_more_telling);
        let none = || reason.unwrap_or_else(|| Failure::failed("the cluster has no other Region"));
        Ok(self.through.insert(found.ok_or_else(none)?).clone())
    }

    /// Returns the members.
    ///
    /// # Errors
    /// Fails when no Region answers.
    pub(super) async fn ask(&mut self) -> anyhow::Result<ListMembersResponse> {
        let through = self.through().await?;
        let mut members = self.client.members(&through)?;
        let answer = within(&through, self.client.answer_timeout(), members.list_members(ListMembersRequest {})).await;
        if answer.is_err() {
            self.through = None;
        }
        Ok(answer?)
    }

    /// Returns the members as a Region knows them that a majority has just confirmed. Another Region may be behind, so
    /// that a change would be repeated or a member be missing.
    ///
    /// # Errors
    /// Fails with the cause for each Region when no other Region reaches a majority.
    pub(super) async fn ask_for_change(&mut self) -> anyhow::Result<ListMembersResponse> {
        let (client, except) = (self.client, self.except);
        // Ends before the call's own deadline, so that a Region can report that it has no majority.
        let timeout_ms = u32::try_from(client.answer_timeout().as_millis() * 4 / 5).unwrap_or(u32::MAX);
        let mut asked = FuturesUnordered::new();
        for region in client.regions().filter(|region| Some(*region) != except) {
            let mut operator = client.operator(region)?;
            asked.push(async move {
                within(region, client.answer_timeout(), operator.sync(SyncRequest { timeout_ms })).await.map(|_| region)
            });
        }
        let mut failures = Vec::new();
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(region) => {
                    self.through = Some(region.clone());
                    return self.ask_for_plan().await;
                }
                Err(failure) => failures.push(failure),
            }
        }
        let causes: Vec<String> = failures.iter().map(ToString::to_string).collect();
        let text = format!("nothing was changed, because no Region confirms the members:\n  {}", causes.join("\n  "));
        Err(match failures.iter().map(Failure::is_unavailable).min() {
            Some(true) => Failure::unavailable(text),
            Some(false) => Failure::failed(text),
            None => Failure::failed("the cluster has no other Region"),
        }
        .into())
    }

    /// Returns the members for the plan of a change. A Region knows the others from its last probes, so a voter that
    /// has just started counts as down until the next one.
    ///
    /// # Errors
    /// Fails when no Region answers.
    pub(super) async fn ask_for_plan(&mut self) -> anyhow::Result<ListMembersResponse> {
        let deadline = Instant::now() + PROBES_TIMEOUT.min(self.client.answer_timeout() / 2);
        loop {
            let answer = self.ask().await?;
            let Voters { all, living } = voters(&answer);
            if living == all || Instant::now() >= deadline {
                return Ok(answer);
            }
            tokio::time::sleep(PROBES_PAUSE).await;
        }
    }
}

/// Returns the members that belong to the cluster, or belonged to it when they were lost.
pub(super) fn present(answer: &ListMembersResponse) -> impl Iterator<Item = &MemberStatus> {
    answer.members.iter().filter(|member| member.standing != "removed")
}

/// Returns the member that serves a Region.
pub(super) fn serving<'a>(answer: &'a ListMembersResponse, region: &RegionName) -> Option<&'a MemberStatus> {
    present(answer).find(|member| member.region == region.as_str())
}

/// Returns every node that serves or served a Region, as the control log has it.
pub(super) fn nodes_of(answer: &ListMembersResponse, region: &RegionName) -> Vec<MemberEntry> {
    use MemberStanding::{Leaving, Lost, Present, Removed};
    let entry = |member: &MemberStatus| {
        let (node_id, address, witness) = (member.node_id, member.address.clone(), member.role == "witness");
        let standing = [Present, Leaving, Lost, Removed].into_iter().find(|it| it.as_str() == member.standing)?;
        let node = NewMember { node_id, region: region.clone(), address, witness };
        Some(MemberEntry { node, standing, since: Timestamp::from_millis(member.since_ms) })
    };
    answer.members.iter().filter(|member| member.region == region.as_str()).filter_map(entry).collect()
}

/// Explains why a Region is not added or replaced.
pub(super) fn refusal(obstacle: Obstacle, answer: &ListMembersResponse, region: &RegionName) -> Failure {
    let (node_id, address) = serving(answer, region).map_or((0, ""), |member| (member.node_id, &member.address));
    Failure::failed(match obstacle {
        Obstacle::NoMember => format!("{region} is not a member of the cluster"),
        Obstacle::Leaving => format!("{region} is being removed; add it again afterwards"),
        Obstacle::Lost => format!("{region} was lost; `meridian region replace {region}` gives it a new node"),
        Obstacle::OtherRole => format!("{region} is a member already, in another role; remove it first"),
        Obstacle::OtherAddress => format!(
            "{region} is a member already, and its node has run at {address}; `meridian region replace {region}=HOST` \
             moves it"
        ),
        Obstacle::OtherNode => format!("nothing was changed: node {node_id} at {address} serves {region} now"),
    })
}

pub(super) fn role_of(member: &MemberStatus) -> RegionRole {
    if member.role == "witness" { RegionRole::Witness } else { RegionRole::Full }
}

/// Returns whether a member votes and can be counted on.
pub(super) const fn is_living_voter(member: &MemberStatus) -> bool {
    member.voter && member.reachable && !member.joining
}

/// Returns the voters of the control log.
pub(super) fn voters(answer: &ListMembersResponse) -> Voters {
    Voters {
        all: answer.members.iter().filter(|member| member.voter).count(),
        living: answer.members.iter().filter(|member| is_living_voter(member)).count(),
    }
}
