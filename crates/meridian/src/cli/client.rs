//! Calling a cluster's gRPC services as an operator.

use super::cluster::Cluster;
use crate::exit::{Exit, Failure};
use crate::output;
use futures::future::{Either, select};
use kms_proto::cluster::v1::access_client::AccessClient;
use kms_proto::cluster::v1::audit_client::AuditClient;
use kms_proto::cluster::v1::backup_client::BackupClient;
use kms_proto::cluster::v1::backup_folder_client::BackupFolderClient;
use kms_proto::cluster::v1::cluster_client::ClusterClient;
use kms_proto::cluster::v1::copies_client::CopiesClient;
use kms_proto::cluster::v1::drills_client::DrillsClient;
use kms_proto::cluster::v1::identity_client::IdentityClient;
use kms_proto::cluster::v1::members_client::MembersClient;
use kms_proto::cluster::v1::recovery_client::RecoveryClient;
use kms_proto::cluster::v1::region_keys_client::RegionKeysClient;
use kms_proto::cluster::v1::residency_client::ResidencyClient;
use kms_proto::cluster::v1::roles_client::RolesClient;
use kms_proto::cluster::v1::upgrade_client::UpgradeClient;
use kms_proto::cluster::v1::{StatusRequest, StatusResponse};
use kms_proto::kms::v1::kms_client::KmsClient;
use kms_tls::{ClientTls, Credentials, patient_channel};
use kms_types::{ClusterId, RegionName};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// Longest wait for a Region's answer to a question.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for a change that needs a majority, and for the first Region that answers: an election may be in
/// progress, on a machine that has other work.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for a Region to start when nothing listens at any address of the cluster.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// A silent Region is given up after this time, or after a multiple of what the slowest answer took, if that is longer.
const SILENT_TIMEOUT: Duration = Duration::from_secs(3);
const SILENT_MULTIPLE: u32 = 4;
/// After this time a command prints what it waits for.
const NOTICE_AFTER: Duration = Duration::from_millis(1_500);
/// Pause before a Region is asked again that could not be reached.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// One Region's status, or the reason why it did not answer.
pub(super) type StatusAnswer = (RegionName, Result<StatusResponse, Failure>);

/// Connections to the Regions of one cluster.
#[derive(Debug)]
pub(super) struct Client {
    cluster: Cluster,
    tls: Arc<ClientTls>,
    /// The connections, each made on its first use. They belong to the runtime of the command.
    channels: Mutex<BTreeMap<RegionName, Channel>>,
    /// When the command gives up, by `--timeout`.
    deadline: Option<Instant>,
}

impl Client {
    /// Prepares connections; none is made yet.
    ///
    /// # Errors
    /// Fails when the operator's certificate cannot be used.
    pub(super) fn new(cluster: Cluster) -> anyhow::Result<Self> {
        let wrong = |error: kms_tls::TlsError| Failure::configuration(kms_types::with_causes(&error));
        let tls = Credentials::load(&cluster.tls).map_err(wrong)?.client_config().map_err(wrong)?;
        let deadline = cluster.timeout.map(|timeout| Instant::now() + timeout);
        Ok(Self { cluster, tls: Arc::new(ClientTls::new(tls)), channels: Mutex::default(), deadline })
    }

    /// Returns the longest wait for the answer to a query.
    pub(super) fn answer_timeout(&self) -> Duration {
        self.remaining().unwrap_or(ANSWER_TIMEOUT)
    }

    /// Returns the longest wait for a change.
    pub(super) fn change_timeout(&self) -> Duration {
        self.remaining().unwrap_or(CHANGE_TIMEOUT)
    }

    fn remaining(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns whether the time of `--timeout` is over.
    pub(super) fn is_out_of_time(&self) -> bool {
        self.remaining().is_some_and(|left| left.is_zero())
    }

    /// Returns the Regions in order.
    pub(super) fn regions(&self) -> impl Iterator<Item = &RegionName> {
        self.cluster.endpoints.iter().map(|(region, _)| region)
    }

    /// Returns the cluster's name.
    pub(super) fn cluster_id(&self) -> &ClusterId {
        &self.cluster.cluster_id
    }

    /// Returns the Region with this name.
    ///
    /// # Errors
    /// Fails when the cluster has no such Region.
    pub(super) fn known(&self, region: &str) -> Result<RegionName, Failure> {
        self.regions().find(|known| known.as_str() == region).cloned().ok_or_else(|| {
            let known: Vec<&str> = self.regions().map(RegionName::as_str).collect();
            Failure::failed(format!("there is no Region {region}; the cluster has {}", known.join(", ")))
        })
    }

    /// Returns the operator's service of one Region.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn operator(&self, region: &RegionName) -> anyhow::Result<ClusterClient> {
        Ok(ClusterClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region that explains decisions.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn access(&self, region: &RegionName) -> anyhow::Result<AccessClient> {
        Ok(AccessClient::new(self.channel(region)?))
    }

    /// Returns the service that reads the audit log of one Region.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn audit(&self, region: &RegionName) -> anyhow::Result<AuditClient> {
        Ok(AuditClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region for backups.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn backup(&self, region: &RegionName) -> anyhow::Result<BackupClient> {
        Ok(BackupClient::new(self.channel(region)?))
    }

    /// Returns a client for the backup folder of a Region.
    pub(super) fn backup_folder(&self, region: &RegionName) -> anyhow::Result<BackupFolderClient> {
        Ok(BackupFolderClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region for users and access keys.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn identity(&self, region: &RegionName) -> anyhow::Result<IdentityClient> {
        Ok(IdentityClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region for roles.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn roles(&self, region: &RegionName) -> anyhow::Result<RolesClient> {
        Ok(RolesClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region for the members of the cluster.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn members(&self, region: &RegionName) -> anyhow::Result<MembersClient> {
        Ok(MembersClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region that finds the usable copies of keys.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn copies(&self, region: &RegionName) -> anyhow::Result<CopiesClient> {
        Ok(CopiesClient::new(self.channel(region)?))
    }

    /// Returns the `host:port` of a Region's gRPC services.
    pub(super) fn address_of(&self, region: &RegionName) -> Option<&str> {
        self.cluster.endpoints.iter().find(|(known, _)| known == region).map(|(_, address)| address.as_str())
    }

    /// Returns the service of one Region that forms a new group after the loss of a majority.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn recovery(&self, region: &RegionName) -> anyhow::Result<RecoveryClient> {
        Ok(RecoveryClient::new(self.channel(region)?))
    }

    /// Returns the service for the key hierarchy of one Region.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn region_keys(&self, region: &RegionName) -> anyhow::Result<RegionKeysClient> {
        Ok(RegionKeysClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region that finishes upgrades.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn upgrade(&self, region: &RegionName) -> anyhow::Result<UpgradeClient> {
        Ok(UpgradeClient::new(self.channel(region)?))
    }

    /// Returns the residency service of one Region.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn residency(&self, region: &RegionName) -> anyhow::Result<ResidencyClient> {
        Ok(ResidencyClient::new(self.channel(region)?))
    }

    /// Returns the service of one Region that signs reports of drills.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn drills(&self, region: &RegionName) -> anyhow::Result<DrillsClient> {
        Ok(DrillsClient::new(self.channel(region)?))
    }

    /// Returns the key service of one Region.
    ///
    /// # Errors
    /// Fails for an unknown Region or an address that cannot be dialled.
    pub(super) fn keys(&self, region: &RegionName) -> anyhow::Result<KmsClient> {
        Ok(KmsClient::new(self.channel(region)?))
    }

    /// Returns the Region `preferred` if it answers, or another one that does.
    ///
    /// # Errors
    /// Fails when no Region answers within the time that an election may take.
    pub(super) async fn living(&self, preferred: &RegionName) -> anyhow::Result<RegionName> {
        let answers = self.statuses_once_started(|region| region == preferred).await?;
        let answered = answers.iter().filter_map(|(region, answer)| Some((region, answer.as_ref().ok()?)));
        // A witness answers too, but knows no keys.
        let best = answered.min_by_key(|(region, status)| (*region != preferred, status.role == "witness"));
        Ok(best.map_or(preferred, |(region, _)| region).clone())
    }

    /// Returns [`Self::statuses`] as soon as at least one Region answers.
    ///
    /// # Errors
    /// Fails when no Region answers within the time that a start may take.
    pub(super) async fn statuses_once_started(
        &self,
        enough: impl Fn(&RegionName) -> bool,
    ) -> anyhow::Result<Vec<StatusAnswer>> {
        let began = Instant::now();
        let (patience, start) = (self.change_timeout(), self.remaining().unwrap_or(START_TIMEOUT));
        loop {
            let answers = self.statuses(&enough).await?;
            if answers.iter().any(|(_, answer)| answer.is_ok()) {
                return Ok(answers);
            }
            let reason = answers.into_iter().filter_map(|(_, answer)| answer.err()).reduce(Failure::or_more_telling);
            let reason = reason.unwrap_or_else(|| Failure::unavailable("the cluster has no Region"));
            if !reason.is_unavailable() {
                return Err(reason.into());
            }
            if began.elapsed() >= patience.min(start) {
                return Err(Failure::unavailable(format!("no Region of the cluster answers: {reason}")).into());
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks every Region at once for its status, until one answers that is `enough`. Regions that take much longer than
    /// the others are given up. The answers are in the cluster's order.
    ///
    /// # Errors
    /// Fails for an address that cannot be dialled.
    pub(super) async fn statuses(&self, enough: impl Fn(&RegionName) -> bool) -> anyhow::Result<Vec<StatusAnswer>> {
        let began = Instant::now();
        let patience = self.change_timeout();
        let mut asking = JoinSet::new();
        for region in self.regions() {
            let (region, operator) = (region.clone(), self.operator(region)?);
            asking.spawn(async move {
                let answer = ask_status(&region, operator).await;
                (region, answer)
            });
        }
        let (mut answers, mut give_up, mut notice) = (Vec::new(), began + patience, Some(began + NOTICE_AFTER));
        while !asking.is_empty() {
            let wake = notice.map_or(give_up, |notice| notice.min(give_up));
            match tokio::time::timeout_at(wake, asking.join_next()).await {
                Ok(Some(answer)) => {
                    let (region, answer): StatusAnswer = answer?;
                    let (is_ok, is_enough) = (answer.is_ok(), answer.is_ok() && enough(&region));
                    answers.push((region, answer));
                    if is_enough {
                        break;
                    }
                    if is_ok {
                        let others = (began.elapsed() * SILENT_MULTIPLE).max(SILENT_TIMEOUT).min(patience);
                        give_up = began + others;
                    }
                }
                Ok(None) => break,
                Err(_elapsed) if Instant::now() >= give_up => break,
                Err(_elapsed) => {
                    notice = None;
                    let silent = self.regions().filter(|region| !answers.iter().any(|(known, _)| known == *region));
                    let silent: Vec<&str> = silent.map(RegionName::as_str).collect();
                    output::note(format_args!("Waiting for an answer of {} …", silent.join(", ")));
                }
            }
        }
        Ok(self.in_order(answers))
    }

    /// Returns an answer for each Region of the cluster, in its order.
    fn in_order(&self, mut answers: Vec<StatusAnswer>) -> Vec<StatusAnswer> {
        let one = |region: &RegionName| {
            let found = answers.iter().position(|(known, _)| known == region);
            found.map_or_else(|| (region.clone(), Err(silence(region))), |index| answers.swap_remove(index))
        };
        self.regions().map(one).collect()
    }

    /// Returns the connection to a Region. A lost one is made again by the next call.
    fn channel(&self, region: &RegionName) -> anyhow::Result<Channel> {
        if let Some(channel) = self.channels.lock().get(region) {
            return Ok(channel.clone());
        }
        let found = self.cluster.endpoints.iter().find(|(known, _)| known == region);
        let (_, address) = found.ok_or_else(|| Failure::failed(format!("there is no Region {region}")))?;
        let channel = patient_channel(address, region, &self.cluster.cluster_id, &self.tls)?;
        self.channels.lock().insert(region.clone(), channel.clone());
        Ok(channel)
    }
}

/// Asks a Region for its status again and again while it is too busy to take the connection.
async fn ask_status(region: &RegionName, mut operator: ClusterClient) -> Result<StatusResponse, Failure> {
    loop {
        match operator.status(StatusRequest {}).await {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) if is_passing(&status) => tokio::time::sleep(RETRY_PAUSE).await,
            Err(status) => return Err(failure(region, &status)),
        }
    }
}

/// Returns whether a call failed because a connection took too long or broke, as opposed to a refusal by the Region or
/// its machine.
fn is_passing(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<std::io::Error>() {
            use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof};
            return matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | TimedOut | UnexpectedEof);
        }
        cause = error.source();
    }
    false
}

fn silence(region: &RegionName) -> Failure {
    Failure::unavailable(format!("Region {region} did not answer in time"))
}

/// Waits for an answer, at most `deadline`, and prints after a while what it waits for.
///
/// # Errors
/// A [`Failure`] with the Region's name and answer.
pub(super) async fn within<T>(
    region: &RegionName,
    deadline: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    match select(pin!(call), pin!(wait_for_answer(region, deadline))).await {
        Either::Left((Ok(response), _)) => Ok(response.into_inner()),
        Either::Left((Err(status), _)) => Err(failure(region, &status)),
        Either::Right(_) => Err(silence(region)),
    }
}

/// Returns after `deadline`, and prints a notice if that takes long.
async fn wait_for_answer(region: &RegionName, deadline: Duration) {
    let end = tokio::time::sleep(deadline);
    if deadline > NOTICE_AFTER {
        tokio::time::sleep(NOTICE_AFTER).await;
        output::note(format_args!("Waiting for an answer of {region} …"));
    }
    end.await;
}

/// Converts a gRPC status into an exit code and a message.
pub(super) fn failure(region: &RegionName, status: &Status) -> Failure {
    let exit = match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::ResourceExhausted | Code::Aborted => {
            Exit::Unavailable
        }
        Code::Internal | Code::DataLoss | Code::Unknown => Exit::Internal,
        Code::Ok
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => Exit::Failed,
    };
    let code = status.metadata().get("x-meridian-error").and_then(|value| value.to_str().ok());
    let reason = describe_status(status);
    let code = code.map(|code| format!("{code}: ")).unwrap_or_default();
    let message = format!("Region {region}: {code}{reason}");
    // HTTP/2 passes on only the text of rustls's error.
    let is_tls = ["invalid peer certificate", "received fatal alert"].iter().any(|text| reason.contains(text));
    if is_tls { Failure::handshake(exit, message) } else { Failure::new(exit, message) }
}

/// Describes a status. One that was created on this machine has its reason in its sources.
fn describe_status(status: &Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => kms_types::with_causes(source),
        None => status.message().to_owned(),
    }
}
