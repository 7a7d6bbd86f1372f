//! Asks for the members again and again, through a Region that answers.

use super::MemberList;
use crate::fault_tolerance::Voters;
use crate::{Client, Majority, Result};
use kms_proto::cluster::v1::ListMembersRequest;
use kms_types::RegionName;
use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for a voter to be reported as living. It covers several probes between Regions.
const PROBES_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between two checks of the voters.
const PROBES_PAUSE: Duration = Duration::from_millis(100);

/// Keeps to one Region as long as it answers.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    client: &'a Client,
    /// The Regions that may be asked.
    candidates: Vec<RegionName>,
    through: Option<RegionName>,
}

impl<'a> Reader<'a> {
    /// Creates a reader that does not ask `except`: the answers of a Region that is removed or replaced would soon end.
    pub(crate) fn new(client: &'a Client, except: Option<&RegionName>) -> Self {
        Self { client, candidates: client.regions_except(except), through: None }
    }

    /// Begins with a Region that has answered before.
    pub(crate) fn starting_at(self, through: &RegionName) -> Self {
        Self { through: Some(through.clone()), ..self }
    }

    /// Returns the members.
    pub(crate) async fn ask(&mut self) -> Result<MemberList> {
        let through = match self.through.take() {
            Some(through) => through,
            None => self.client.newest_among(&self.candidates).await?,
        };
        let answer =
            self.client.ask(&through, self.client.members(&through)?.list_members(ListMembersRequest {})).await?;
        self.through = Some(through.clone());
        Ok(MemberList::of(through, answer))
    }

    /// Returns the members during a wait. After a Region that sees no majority, the next call chooses again.
    pub(crate) async fn poll(&mut self) -> Result<MemberList> {
        let members = self.ask().await?;
        if members.can_lose_before_control_changes_stop.is_none() {
            self.through = None;
        }
        Ok(members)
    }

    /// Returns the members for the plan of a change, from a Region that a majority confirms. A Region knows the others
    /// from its last probes, so a voter that has just started counts as down until the next one.
    pub(crate) async fn ask_for_change(&mut self) -> Result<MemberList> {
        self.through = Some(Majority::find_among(self.client, self.candidates.clone()).await?.region());

        let deadline = Instant::now() + PROBES_TIMEOUT.min(self.client.answer_timeout() / 2);
        loop {
            let answer = self.ask().await?;
            let Voters { all, living } = answer.voters();
            if living == all || Instant::now() >= deadline {
                return Ok(answer);
            }
            tokio::time::sleep(PROBES_PAUSE).await;
        }
    }
}
