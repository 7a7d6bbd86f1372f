//! The gRPC services of a node: data plane, operator's view and peers, over mutual TLS.
//!
//! Each service admits one kind of certificate: principals call the data plane, operators the cluster service, Regions
//! the peer and forwarding services. A certificate that TLS verified but that is of another kind gets `PERMISSION_DENIED`.

mod access;
mod aliases;
mod audit;
mod backup;
mod backup_folder;
mod blocking;
mod cluster;
mod connection_use;
mod copies;
mod data_plane;
mod deadline;
mod drills;
mod failover;
mod forwarding;
mod gate;
mod identity;
mod inspection;
mod members;
mod new_operators;
mod operators;
mod own_entry;
mod pages;
mod principals;
mod recording;
mod recovery;
mod region_keys;
mod residency;
mod rights;
mod routes;
mod sealing_keys;
mod status;
mod upgrade;
mod volumes;

use crate::config::{BackupRecipients, Limits, NodeConfig};
use crate::node::api::Front;
use crate::node::handles::Handles;
use crate::tls::{self, IncomingSettings, Peer, PortRuntimes};
use futures::FutureExt as _;
use kms_proto::cluster::v1 as pb;
use kms_proto::kms::v1::kms_server;
use kms_tls::PeerIdentity;
pub(crate) use new_operators::NewOperators;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server as TonicServer;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server;
use tonic_reflection::pb::v1::server_reflection_server;
use tonic_reflection::pb::v1alpha::server_reflection_server as alpha_reflection_server;

pub(crate) use identity::CallerLookup;
pub use routes::Routes;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest gRPC request; a promotion waits for an election in the worst case.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Streams that one connection may have open.
const STREAMS_MAX: u32 = 256;
/// Time between HTTP/2 pings to clients, so that connections of unreachable peers are closed.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Longest wait for the answer to a ping, which may come over a slow link behind a part of a snapshot.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The gRPC server of a node, ready to serve.
#[derive(Debug)]
pub(crate) struct Server {
    handles: Arc<Handles>,
    api: Arc<Front>,
    callers: Arc<CallerLookup>,
    forwarding: forwarding::ForwardingService,
    settings: IncomingSettings,
    limits: Limits,
    backup_recipients: BackupRecipients,
    runtimes: PortRuntimes,
}

impl Server {
    pub(crate) fn new(config: &NodeConfig, handles: Arc<Handles>, api: Arc<Front>, runtimes: PortRuntimes) -> Self {
        let forwarding = forwarding::ForwardingService::new(
            config,
            Arc::clone(&handles),
            Arc::clone(&api),
            runtimes.callers.clone(),
        );
        let (revocations, clients) = (handles.tls.revocations().clone(), Arc::clone(handles.tls.clients()));
        let settings = IncomingSettings { revocations, clients, ..incoming_settings(config) };
        let callers = Arc::new(CallerLookup::new(config.cluster_id.clone(), Arc::clone(&handles.identity.known)));
        let backup_recipients = config.backup_recipients.clone();
        Self { handles, api, callers, forwarding, settings, limits: config.limits, backup_recipients, runtimes }
    }

    /// Serves until shutdown, then lets calls in progress finish within the grace period.
    pub(crate) async fn serve(self, listener: TcpListener, shutdown: CancellationToken) {
        let operator_services = self.operator_services(&shutdown);
        let certificates = Arc::clone(self.handles.tls.server());
        let (of_cluster, of_callers) =
            tls::incoming_apart(listener, certificates, self.settings, &self.runtimes, shutdown.clone());
        let health = health_service().await;
        let described = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(kms_proto::FILE_DESCRIPTOR_SET)
        };
        // Many tools, such as Python's client, know only `v1alpha`.
        let (reflection, alpha_reflection) = match (described().build_v1(), described().build_v1alpha()) {
            (Ok(service), Ok(alpha)) => (service, alpha),
            (Err(error), _) | (_, Err(error)) => {
                tracing::error!(%error, "the reflection service could not be built");
                return;
            }
        };
        let partitions = Arc::clone(&self.handles.peers.partitions);
        let peers = self.handles.control.peer_server();
        let forwarding = self.forwarding.server();
        let admit_regions = move |request| identity::admit_regions(request, &partitions);
        let data_plane =
            data_plane::DataPlane::new(Arc::clone(&self.handles), Arc::clone(&self.callers), Arc::clone(&self.api));
        let mut routes = Routes::default()
            .with(kms_server::SERVICE_NAME, kms_server::serve(Arc::new(data_plane)))
            .with(forwarding.name(), InterceptedService::new(forwarding, admit_regions.clone()))
            .with(health_server::SERVICE_NAME, health)
            .with(server_reflection_server::SERVICE_NAME, reflection)
            .with(alpha_reflection_server::SERVICE_NAME, alpha_reflection);
        for service in operator_services {
            routes = routes.with(service.name(), InterceptedService::new(service, identity::admit_operators));
        }
        // Raft is needed until the other calls have ended.
        let routes = routes
            .finished_before(&self.handles.requests.stopping)
            .with(peers.name(), InterceptedService::new(peers, admit_regions))
            .behind_gate(&self.handles);

        // A server runs its connections on the runtime that polls it.
        let for_callers = serve_routes(routes.clone(), of_callers, shutdown.clone()).boxed();
        let for_callers = AbortOnDropHandle::new(self.runtimes.callers.spawn(for_callers));
        let serving = futures::future::try_join(
            async { anyhow::Ok(serve_routes(routes, of_cluster, shutdown.clone()).await?) },
            async { anyhow::Ok(for_callers.await??) },
        );
        let deadline = async {
            shutdown.cancelled().await;
            tokio::time::sleep(self.limits.shutdown_grace).await;
        };
        tokio::select! {
            served = serving => {
                if let Err(error) = served {
                    tracing::error!(%error, "the gRPC server ended");
                }
            }
            () = deadline => tracing::warn!("gRPC calls in progress were cut off at shutdown"),
        }
    }

    fn operator_services(&self, shutdown: &CancellationToken) -> Vec<kms_proto::rpc::Service> {
        let node = || Arc::clone(&self.handles);
        let backup = backup::BackupService::new(node(), self.backup_recipients.clone(), shutdown.clone());
        vec![
            pb::access_server::serve(Arc::new(access::AccessService::new(node(), Arc::clone(&self.callers)))),
            pb::audit_server::serve(Arc::new(audit::AuditService::new(node(), shutdown.clone()))),
            pb::backup_server::serve(Arc::new(backup)),
            pb::backup_folder_server::serve(Arc::new(backup_folder::BackupFolderService::new(node()))),
            pb::cluster_server::serve(Arc::new(cluster::ClusterService::new(node()))),
            pb::copies_server::serve(Arc::new(copies::CopiesService::new(node(), shutdown.clone()))),
            pb::drills_server::serve(Arc::new(drills::DrillsService::new(node()))),
            pb::failover_server::serve(Arc::new(failover::FailoverService::new(node()))),
            pb::operators_server::serve(Arc::new(operators::OperatorsService::new(node()))),
            pb::identity_server::serve(Arc::new(principals::IdentityService::new(node()))),
            pb::inspection_server::serve(Arc::new(inspection::InspectionService::new(
                node(),
                Arc::clone(&self.api),
                Arc::clone(&self.callers),
            ))),
            pb::members_server::serve(Arc::new(members::MembersService::new(node()))),
            pb::recovery_server::serve(Arc::new(recovery::RecoveryService::new(node()))),
            pb::region_keys_server::serve(Arc::new(region_keys::RegionKeysService::new(node()))),
            pb::residency_server::serve(Arc::new(residency::ResidencyService::new(node()))),
            pb::roles_server::serve(Arc::new(principals::RolesService::new(node()))),
            pb::upgrade_server::serve(Arc::new(upgrade::UpgradeService::new(node()))),
        ]
    }
}

/// Serves these services until shutdown, and then until the calls in progress have ended.
pub async fn serve_routes(
    routes: Routes,
    incoming: tls::Incoming,
    shutdown: CancellationToken,
) -> Result<(), tonic::transport::Error> {
    let service = deadline::Deadline::new(connection_use::CountUse(routes), REQUEST_TIMEOUT);
    TonicServer::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .tcp_nodelay(true)
        .serve_with_incoming_shutdown(service, incoming, shutdown.cancelled_owned())
        .await
}

/// Returns how a node accepts gRPC connections.
pub fn incoming_settings(config: &NodeConfig) -> IncomingSettings {
    IncomingSettings {
        cluster_id: config.cluster_id.clone(),
        revocations: Default::default(),
        clients: Arc::default(),
        handshakes_max: config.limits.grpc_handshakes_max,
        connections_max: config.limits.grpc_connections_max,
        handshake_timeout: HANDSHAKE_TIMEOUT,
        idle_timeout: config.limits.grpc_idle_timeout,
    }
}

/// Creates the service `grpc.health.v1`. It reports SERVING as long as the process runs; for readiness use `/readyz`.
async fn health_service() -> health_server::HealthServer<impl health_server::Health> {
    let (reporter, service) = tonic_health::server::health_reporter();
    reporter.set_service_status(kms_server::SERVICE_NAME, ServingStatus::Serving).await;
    service
}

/// Returns the identity that TLS verified. Every connection has one.
fn identity_of<T>(request: &tonic::Request<T>) -> Result<&PeerIdentity, tonic::Status> {
    let peer = request.extensions().get::<Peer>();
    peer.map(|peer| &peer.certificate.identity).ok_or_else(|| tonic::Status::unauthenticated("no client certificate"))
}
