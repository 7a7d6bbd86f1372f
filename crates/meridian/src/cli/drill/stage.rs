//! Prepares a drill: connects to every Region, checks that the cluster can bear the fault, and creates what the drill
//! changes. Removes that in the end.

use super::journal::Journal;
use super::load::{Load, Target};
use super::users::Users;
use super::{Settings, fault};
use crate::cli::cluster::{ClusterArgs, principal_files};
use crate::dev::runtime_file::{self, RuntimeFile};
use crate::exit::Failure;
use crate::output;
use kms_client::keys::{self, Description};
use kms_client::status::StatusAnswer;
use kms_client::{Client, Cluster, RaftRole, Role};
use kms_proto::cluster::v1::UserName;
use kms_types::{KeyArn, KeyRef, RegionName};
use std::sync::Arc;

/// Everything that the steps of a drill use.
#[derive(Debug)]
pub(super) struct Stage {
    /// Calls with the operator's certificate.
    pub(super) operator: Client,
    /// Calls with the principal's certificate.
    pub(super) principal: Client,
    pub(super) key: DrilledKey,
    /// The running development cluster, if the drill is on one.
    pub(super) development: Option<RuntimeFile>,
    pub(super) journal: Arc<Journal>,
    pub(super) load: Load,
}

/// The key of a drill, as it was at the beginning.
#[derive(Clone, Debug)]
pub(super) struct DrilledKey {
    arn: KeyArn,
    pub(super) primary: RegionName,
    pub(super) holders: Vec<RegionName>,
    /// The material that it encrypts with.
    pub(super) material: String,
}

impl DrilledKey {
    fn of(described: &Description) -> anyhow::Result<Self> {
        let key = &described.key;
        let wrong = |what: &str| Failure::failed(format!("{} {what}", key.key_id));
        if !key.multi_region {
            return Err(wrong("is not a multi-Region key").into());
        }
        if !key.staged_material_id.is_empty() {
            return Err(wrong("is being rotated; wait until that has ended").into());
        }
        let KeyRef::Arn(arn) = KeyRef::parse(&described.arn)? else { return Err(wrong("has no ARN").into()) };
        let region = |name: &String| RegionName::parse(name);
        let mut holders = key.replica_regions.iter().map(region).collect::<Result<Vec<_>, _>>()?;
        let primary = region(&key.primary_region)?;
        holders.push(primary.clone());
        if holders.len() < 2 {
            return Err(wrong("has no replica; create one with ReplicateKey").into());
        }
        Ok(Self { arn, primary, holders, material: key.current_material_id.clone() })
    }

    /// Returns its key ID.
    pub(super) fn id(&self) -> String {
        self.arn.key_id.to_string()
    }

    /// Returns its ARN in a Region.
    pub(super) fn arn_in(&self, region: &RegionName) -> String {
        KeyArn { region: region.clone(), ..self.arn.clone() }.to_string()
    }
}

impl Stage {
    /// Connects to the cluster and finds the key. Changes nothing.
    ///
    /// # Errors
    /// Fails when the cluster is not healthy, or the key is not a multi-Region key.
    pub(super) async fn connect(cluster: &ClusterArgs, settings: &Settings) -> anyhow::Result<Self> {
        let development = if cluster.names_file() { None } else { runtime_file::read(cluster.port())? };
        let operator = cluster.connect()?;
        let found = operator.present_cluster();
        let tls = principal_files(settings.principal.as_deref(), development.as_ref(), &found.tls.ca)?;
        let principal = cluster.connect_to(Cluster { tls, ..found })?;
        let statuses = operator.statuses().await?;
        check_health(&statuses)?;
        let described = keys::describe(&operator, &settings.key).await?;
        let key = DrilledKey::of(&described)?;

        let journal = Arc::new(Journal::new());
        let suffix = uuid::Uuid::new_v4().simple().to_string();
        let suffix = suffix.get(..8).unwrap_or_default();
        let mut targets = Vec::new();
        for (region, status) in &statuses {
            if status.as_ref().is_ok_and(|status| status.role == Role::Witness) {
                continue;
            }
            targets.push(Target {
                region: region.clone(),
                key: key.holders.contains(region).then(|| key.arn_in(region)),
                keys: principal.keys(region)?,
                users: Users::in_region(&operator, region)?,
                user: UserName { account: key.arn.account.to_string(), name: format!("drill-{suffix}-{region}") },
            });
        }
        let load = Load::new(Arc::clone(&journal), targets);
        Ok(Self { operator, principal, key, development, journal, load })
    }

    /// Encrypts once in every Region that holds the key, and creates the users whose policies the drill changes. These
    /// ciphertexts are the oldest of the drill.
    ///
    /// # Errors
    /// Fails when the principal may not use the key, or a Region refuses the user.
    pub(super) async fn set_up(&self) -> anyhow::Result<()> {
        let callers = &self.load.callers;
        for called in &callers.regions {
            let Some(key) = &called.target.key else { continue };
            let call = async { callers.encrypt(&called.target, key).await.map(tonic::Response::new) };
            self.operator.ask(called.name(), call).await?;
        }
        for called in &callers.regions {
            self.operator.change(called.name(), called.target.users.create(&called.target.user)).await?;
        }
        Ok(())
    }

    /// Removes what the drill has created, as far as the cluster allows it. A Region that is down does not matter.
    pub(super) async fn remove_users(&self) {
        let regions = &self.load.callers.regions;
        for called in regions {
            let mut last = None;
            for through in regions {
                let call = through.target.users.delete(&called.target.user);
                match self.operator.change(through.name(), call).await {
                    Ok(_) => last = None,
                    Err(failure) if failure.is_unavailable() => {
                        last = Some(failure);
                        continue;
                    }
                    // It was not created.
                    Err(_refusal) => last = None,
                }
                break;
            }
            if let Some(failure) = last {
                let name = &called.target.user.name;
                output::note(format_args!("meridian: the user {name} of this drill was not deleted: {failure}"));
            }
        }
    }

    /// Checks that the cluster keeps its majority without this Region.
    ///
    /// # Errors
    /// Fails if it would not, or if a Region has left meanwhile.
    pub(super) async fn check_loss_of(&self, region: &RegionName) -> anyhow::Result<()> {
        let mut voters = 0_usize;
        for other in self.operator.regions() {
            let status = fault::status(&self.operator, other).await?;
            let status = status.ok_or_else(|| Failure::unavailable(format!("Region {other} does not answer")))?;
            voters = voters.max(status.peers.iter().filter(|peer| peer.voter).count().saturating_add(1));
        }
        if voters.saturating_sub(1) <= voters / 2 {
            let reason =
                format!("without {region} no majority of {voters} members is left, so no key could be promoted");
            return Err(Failure::failed(reason).into());
        }
        Ok(())
    }
}

/// Checks that every Region answers and takes part, and that one leads. A drill on an impaired cluster could end it.
fn check_health(answers: &[StatusAnswer]) -> Result<(), Failure> {
    let refuse = |reason: String| Err(Failure::unavailable(format!("{reason}; a drill needs a healthy cluster")));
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
    use kms_client::status::{PeerStatus, RegionStatus};
    use kms_client::{ClientError, ErrorKind};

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
}
