//! The members of the cluster, as commands ask for them.

use crate::cli::client::{Client, within};
use crate::cli::fault_tolerance::Voters;
use crate::exit::Failure;
use kms_proto::cluster::v1::{ListMembersRequest, ListMembersResponse, MemberStatus};
use kms_types::RegionName;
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
