//! What the steps of a drill use: connections to every Region, and the users that the drill creates and removes.

use crate::journal::Journal;
use crate::load::{Load, Target};
use crate::steps::{Actor, DrilledKey};
use crate::users::Users;
use crate::{Host, Settings, api, fault, refusal, unavailable};
use kms_client::status::StatusAnswer;
use kms_client::{Client, ClientError, Majority, RaftRole, Role};
use kms_proto::cluster::v1::UserName;
use kms_types::RegionName;
use std::sync::Arc;
use std::time::Duration;

/// Begins the user agent of a drill's calls, which tells them from those of applications in the audit log.
pub(crate) const AGENT: &str = kms_client::readiness::DRILL_AGENT;

/// Time for which Regions that answer may report a problem before a drill refuses to begin. One late probe makes a peer
/// unreachable until the next one, which happens on a long link that loses packets.
const SETTLES_WITHIN: Duration = Duration::from_secs(5);
/// Pause between two readings in that time.
const READING_PAUSE: Duration = Duration::from_millis(200);

/// Everything that the steps of a drill use.
pub(crate) struct Stage {
    pub(crate) actor: Actor,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) settings: Settings,
    pub(crate) key: DrilledKey,
    pub(crate) load: Load,
    /// The user agent of this drill.
    pub(crate) agent: String,
    /// Sentences on what the drill cannot try through the AWS API.
    pub(crate) api_gaps: Vec<String>,
}

impl std::ops::Deref for Stage {
    type Target = Actor;

    fn deref(&self) -> &Actor {
        &self.actor
    }
}

impl Stage {
    /// Connects to the cluster, and finds the key and the endpoints. Changes nothing.
    ///
    /// # Errors
    /// Fails when the cluster is not healthy, the key is not a multi-Region key, or an endpoint does not answer.
    pub(crate) async fn connect(
        (operator, principal): (Client, Client),
        host: Arc<dyn Host>,
        settings: Settings,
    ) -> anyhow::Result<Self> {
        let statuses = once_healthy(SETTLES_WITHIN, || operator.statuses()).await?;
        let key = DrilledKey::find(&operator, &settings.key).await?;
        let suffix = uuid::Uuid::new_v4().simple().to_string();
        let suffix = suffix.get(..8).unwrap_or_default();
        let agent = format!("{AGENT}{suffix}");
        let mut targets = Vec::new();
        for (region, status) in &statuses {
            if status.as_ref().is_ok_and(|status| status.role == Role::Witness) {
                continue;
            }
            targets.push(Target {
                region: region.clone(),
                key: key.holders.contains(region).then(|| key.arn_in(region)),
                keys: principal.keys(region)?,
                agent: agent.parse()?,
                api: None,
                users: Users::in_region(&operator, region)?,
                user: UserName { account: key.arn.account.to_string(), name: format!("drill-{suffix}-{region}") },
            });
        }
        let api_gaps = api::connect(&operator, settings.api.as_ref(), &agent, &mut targets).await?;
        let journal = Arc::new(Journal::new(Arc::clone(&host) as _));
        let load = Load::new(Arc::clone(&journal), targets);
        Ok(Self { actor: Actor { operator, principal, journal }, host, settings, key, load, agent, api_gaps })
    }

    /// Creates the users whose policies the drill changes, starts the load, and measures it for a while.
    ///
    /// # Errors
    /// Fails when a Region refuses its user.
    pub(crate) async fn start(&self) -> anyhow::Result<()> {
        for called in &self.load.callers.regions {
            self.operator.change(called.name(), called.target.users.create(&called.target.user)).await?;
        }
        self.load.start(self.settings.callers);
        self.journal.step("load", "Callers use the key in each Region that holds it.");
        tokio::time::sleep(self.settings.measure).await;
        Ok(())
    }

    /// Returns the deadline of a step that begins now.
    pub(crate) fn deadline(&self) -> tokio::time::Instant {
        tokio::time::Instant::now() + self.settings.give_up()
    }

    /// Returns the means to call a Region.
    pub(crate) fn target(&self, region: &RegionName) -> Option<&Target> {
        self.load.callers.regions.iter().map(|called| &called.target).find(|target| target.region == *region)
    }

    /// Waits until all Regions agree after an outage, and the AWS API of the Region that was lost answers again.
    pub(crate) async fn returned(&self, region: &RegionName, is_rotated: bool) -> crate::steps::Outcome {
        let until = self.deadline();
        let converged = crate::steps::converge(self, &self.key, is_rotated, until).await?;
        let Some(api) = self.target(region).and_then(|target| target.api.as_ref()) else { return Ok(converged) };
        while let Err(reason) = api.caller().probe().await {
            crate::steps::retry(until, reason).await?;
        }
        Ok(self.journal.now())
    }

    /// Removes what the drill has created, as far as the cluster allows it. A Region that is down does not matter.
    pub(crate) async fn remove_users(&self) {
        let majority = Majority::find(&self.operator).await;
        for called in &self.load.callers.regions {
            let user = &called.target.user;
            let delete = |region| async move {
                let users = Users::in_region(&self.operator, &region)?;
                match self.operator.change(&region, users.delete(user)).await {
                    Err(failure) if failure.is_unavailable() => Err(failure),
                    // A refusal means that the user does not exist.
                    Ok(_) | Err(_) => Ok(()),
                }
            };
            let deleted = match &majority {
                Ok(majority) => majority.change(delete).await,
                Err(failure) => Err(failure.clone()),
            };
            if let Err(failure) = deleted {
                self.journal.say(&format!("meridian: the user {} of this drill was not deleted: {failure}", user.name));
            }
        }
    }

    /// Checks that the cluster keeps its majority without this Region.
    ///
    /// # Errors
    /// Fails if it would not, or if a Region has left meanwhile.
    pub(crate) async fn check_loss_of(&self, region: &RegionName) -> anyhow::Result<()> {
        let mut voters = 0_usize;
        for other in self.operator.regions() {
            let status = fault::status(&self.operator, other).await?;
            let status = status.ok_or_else(|| unavailable(format!("Region {other} does not answer")))?;
            voters = voters.max(status.peers.iter().filter(|peer| peer.voter).count().saturating_add(1));
        }
        if voters.saturating_sub(1) <= voters / 2 {
            let reason =
                format!("without {region} no majority of {voters} members is left, so no key could be promoted");
            return Err(refusal(reason).into());
        }
        Ok(())
    }
}

/// Returns the first statuses that show a healthy cluster.
async fn once_healthy<Reading>(
    within: Duration,
    mut read: impl FnMut() -> Reading,
) -> Result<Vec<StatusAnswer>, ClientError>
where
    Reading: Future<Output = Result<Vec<StatusAnswer>, ClientError>>,
{
    let until = tokio::time::Instant::now() + within;
    loop {
        let statuses = read().await?;
        let Err(problem) = check_health(&statuses) else { return Ok(statuses) };

        let all_answer = statuses.iter().all(|(_, answer)| answer.is_ok());
        if !all_answer || tokio::time::Instant::now() >= until {
            return Err(problem);
        }
        tokio::time::sleep(READING_PAUSE).await;
    }
}

/// Checks that every Region answers and takes part, and that one leads. A drill on an impaired cluster could end it.
fn check_health(answers: &[StatusAnswer]) -> Result<(), ClientError> {
    let refuse = |reason: String| Err(unavailable(format!("{reason}; a drill needs a healthy cluster")));
    let mut has_leader = false;
    for (region, answer) in answers {
        match answer {
            Err(failure) => return refuse(format!("{failure}")),
            Ok(status) if status.joining => return refuse(format!("Region {region} takes no part in elections")),
            Ok(status) => {
                has_leader |= status.raft_role == RaftRole::Leader;
                if let Some(peer) = status.peers.iter().find(|peer| !peer.reachable) {
                    return refuse(format!("Region {region} does not reach {}", peer.region));
                }
            }
        }
    }
    if has_leader { Ok(()) } else { refuse("no Region leads".to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_client::ErrorKind;
    use kms_client::status::{PeerStatus, RegionStatus};

    #[test]
    fn a_drill_needs_a_healthy_cluster() {
        let region = |name: &str| RegionName::parse(name).unwrap();
        let leader = RegionStatus { raft_role: RaftRole::Leader, ..Default::default() };
        let peer = PeerStatus { region: "us-east-1".to_owned(), ..Default::default() };
        let refusal =
            |status: RegionStatus| check_health(&[(region("eu-west-1"), Ok(status))]).map_err(|f| f.to_string());
        assert_eq!(refusal(leader.clone()), Ok(()));
        let cases = [
            (RegionStatus { joining: true, ..leader.clone() }, "takes no part"),
            (RegionStatus { peers: vec![peer], ..leader }, "does not reach us-east-1"),
            (RegionStatus::default(), "no Region leads"),
        ];
        for (status, expected) in cases {
            assert!(refusal(status).unwrap_err().contains(expected), "{expected}");
        }
        let silent = (region("eu-west-1"), Err(ClientError::new(ErrorKind::Unavailable, "silence")));
        assert!(check_health(&[silent]).unwrap_err().to_string().starts_with("silence"));
    }

    #[tokio::test]
    async fn a_drill_begins_after_a_late_probe_but_not_with_a_broken_link() {
        for (late_probes, within, begins) in [(1, Duration::from_secs(60), true), (usize::MAX, READING_PAUSE, false)] {
            let mut readings = 0;
            let read = || {
                let reachable = readings >= late_probes;
                readings += 1;
                let peers = vec![PeerStatus { region: "us-east-1".to_owned(), reachable, ..Default::default() }];
                let status = RegionStatus { raft_role: RaftRole::Leader, peers, ..Default::default() };
                std::future::ready(Ok(vec![(RegionName::parse("eu-west-1").unwrap(), Ok(status))]))
            };
            assert_eq!(once_healthy(within, read).await.is_ok(), begins);
        }
    }
}
