//! Asks for the members again and again, through a Region that answers.

use super::MemberList;
use crate::fault_tolerance::Voters;
use crate::status::{answered, most_telling};
use crate::{Client, ClientError, Result, Role};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kms_proto::cluster::v1::{ListMembersRequest, SyncRequest};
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
            None => self.choose().await?,
        };
        let answer =
            self.client.ask(&through, self.client.members(&through)?.list_members(ListMembersRequest {})).await?;
        self.through = Some(through.clone());
        Ok(MemberList::of(through, answer))
    }

    /// Returns the members for the plan of a change. A Region knows the others from its last probes, so a voter that
    /// has just started counts as down until the next one.
    pub(crate) async fn ask_for_plan(&mut self) -> Result<MemberList> {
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

    /// Returns [`Self::ask_for_plan`] of the first Region that a majority confirms. A witness is the last choice,
    /// because the control log refuses most changes from it.
    pub(super) async fn ask_for_change(&mut self) -> Result<MemberList> {
        let client = self.client;
        // Ends before the call's own deadline, so that a Region can report that it has no majority.
        let timeout_ms = u32::try_from(client.answer_timeout().as_millis() * 4 / 5).unwrap_or(u32::MAX);
        let mut asked = FuturesUnordered::new();
        for region in self.candidates.clone() {
            let mut operator = client.operator(&region)?;
            asked.push(
                async move { client.ask(&region, operator.sync(SyncRequest { timeout_ms })).await.map(|_| region) },
            );
        }
        let (mut errors, mut witness) = (Vec::new(), None);
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(region) => {
                    self.through = Some(region.clone());
                    if !self.ask().await?.serving(&region).is_ok_and(|member| member.role == Role::Witness) {
                        return self.ask_for_plan().await;
                    }
                    witness = Some(region);
                }
                Err(error) => errors.push(error),
            }
        }
        if witness.is_some() {
            self.through = witness;
            return self.ask_for_plan().await;
        }
        let causes: Vec<String> = errors.iter().map(ToString::to_string).collect();
        let text = format!("nothing was changed, because no Region confirms the members:\n  {}", causes.join("\n  "));
        Err(match errors.iter().map(ClientError::is_unavailable).min() {
            Some(true) => ClientError::unavailable(text),
            Some(false) => ClientError::failed(text),
            None => ClientError::failed("the cluster has no other Region"),
        })
    }

    /// Returns a candidate that answers, and a witness as the last choice.
    async fn choose(&self) -> Result<RegionName> {
        let (mut enough, mut witness) = (self.candidates.clone(), None);
        loop {
            let answers = self.client.statuses_until(&enough).await?;
            let found = answered(&answers).find(|(region, _)| enough.contains(region));
            match found.map(|(region, status)| (region.clone(), status.role == Role::Witness)) {
                Some((region, true)) if enough.len() > 1 => {
                    enough.retain(|other| *other != region);
                    witness = Some(region);
                }
                Some((region, _)) => return Ok(region),
                None => {
                    let none = || ClientError::failed("the cluster has no other Region");
                    return witness.ok_or_else(|| most_telling(answers).unwrap_or_else(none));
                }
            }
        }
    }
}
