//! The gRPC services of a node: data plane, operator's view and peers, over mutual TLS.
//!
//! Each service admits one kind of certificate: principals call the data plane, operators the cluster service, Regions
//! the peer service. A certificate that TLS verified but that is of another kind gets `PERMISSION_DENIED`.

mod access;
mod audit;
mod backup;
mod cluster;
mod connection_use;
mod data_plane;
mod deadline;
mod drills;
mod identity;
mod members;
mod pages;
mod principals;
mod recording;
mod recovery;
mod region_keys;
mod residency;
mod sealing_keys;
mod status;
mod upgrade;

use crate::config::{BackupRecipients, Limits, NodeConfig};
use crate::node::handles::Handles;
use crate::tls::{self, IncomingSettings, Peer, PeerIdentity};
use kms_proto::cluster::v1::access_server::AccessServer;
use kms_proto::cluster::v1::audit_server::AuditServer;
use kms_proto::cluster::v1::backup_server::BackupServer;
use kms_proto::cluster::v1::cluster_server::ClusterServer;
use kms_proto::cluster::v1::drills_server::DrillsServer;
use kms_proto::cluster::v1::identity_server::IdentityServer;
use kms_proto::cluster::v1::members_server::MembersServer;
use kms_proto::cluster::v1::recovery_server::RecoveryServer;
use kms_proto::cluster::v1::region_keys_server::RegionKeysServer;
use kms_proto::cluster::v1::residency_server::ResidencyServer;
use kms_proto::cluster::v1::roles_server::RolesServer;
use kms_proto::cluster::v1::upgrade_server::UpgradeServer;
use kms_proto::kms::v1::kms_server::KmsServer;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server as TonicServer;

pub(crate) use identity::CallerLookup;

/// Longest TLS handshake.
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
    callers: Arc<CallerLookup>,
    settings: IncomingSettings,
    limits: Limits,
    backup_recipients: BackupRecipients,
}

impl Server {
    /// Prepares the server.
    pub(crate) fn new(config: &NodeConfig, handles: Arc<Handles>) -> Self {
        let settings = incoming_settings(config);
        let callers = Arc::new(CallerLookup::new(config.cluster_id.clone(), Arc::clone(&handles.identity)));
        let backup_recipients = config.backup_recipients.clone();
        Self { handles, callers, settings, limits: config.limits, backup_recipients }
    }

    /// Serves until shutdown, then lets calls in progress finish within the grace period.
    pub(crate) async fn serve(self, listener: TcpListener, shutdown: CancellationToken) {
        let incoming = tls::incoming(listener, Arc::clone(self.handles.tls.server()), self.settings, shutdown.clone());
        let health = health_service().await;
        let reflection = tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(kms_proto::FILE_DESCRIPTOR_SET)
            .build_v1();
        let reflection = match reflection {
            Ok(service) => service,
            Err(error) => {
                tracing::error!(%error, "the reflection service could not be built");
                return;
            }
        };
        let partitions = Arc::clone(&self.handles.partitions);
        let peers =
            tonic::service::interceptor::InterceptedService::new(self.handles.control.peer_server(), move |request| {
                identity::admit_regions(request, &partitions)
            });
        let operator = cluster::ClusterService::new(Arc::clone(&self.handles));
        let residency = residency::ResidencyService::new(Arc::clone(&self.handles));
        let access = access::AccessService::new(Arc::clone(&self.handles), Arc::clone(&self.callers));
        let identity = principals::IdentityService::new(Arc::clone(&self.handles));
        let roles = principals::RolesService::new(Arc::clone(&self.handles));
        let audit = audit::AuditService::new(Arc::clone(&self.handles), shutdown.clone());
        let members = members::MembersService::new(Arc::clone(&self.handles));
        let backup = backup::BackupService::new(Arc::clone(&self.handles), self.backup_recipients, shutdown.clone());
        let recovery = recovery::RecoveryService::new(Arc::clone(&self.handles));
        let region_keys = region_keys::RegionKeysService::new(Arc::clone(&self.handles));
        let drills = drills::DrillsService::new(Arc::clone(&self.handles));
        let upgrade = upgrade::UpgradeService::new(Arc::clone(&self.handles));
        let data_plane = data_plane::DataPlane::new(Arc::clone(&self.handles), Arc::clone(&self.callers));
        let routes = Routes::new(KmsServer::new(data_plane))
            .add_service(ClusterServer::with_interceptor(operator, identity::admit_operators))
            .add_service(ResidencyServer::with_interceptor(residency, identity::admit_operators))
            .add_service(AccessServer::with_interceptor(access, identity::admit_operators))
            .add_service(IdentityServer::with_interceptor(identity, identity::admit_operators))
            .add_service(RolesServer::with_interceptor(roles, identity::admit_operators))
            .add_service(AuditServer::with_interceptor(audit, identity::admit_operators))
            .add_service(MembersServer::with_interceptor(members, identity::admit_operators))
            .add_service(BackupServer::with_interceptor(backup, identity::admit_operators))
            .add_service(RecoveryServer::with_interceptor(recovery, identity::admit_operators))
            .add_service(RegionKeysServer::with_interceptor(region_keys, identity::admit_operators))
            .add_service(DrillsServer::with_interceptor(drills, identity::admit_operators))
            .add_service(UpgradeServer::with_interceptor(upgrade, identity::admit_operators))
            .add_service(peers)
            .add_service(health)
            .add_service(reflection);
        let serving = serve_routes(routes, incoming, shutdown.clone());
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
}

/// Serves these services until shutdown, and then until the calls in progress have ended.
pub(crate) async fn serve_routes(
    routes: Routes,
    incoming: tls::Incoming,
    shutdown: CancellationToken,
) -> Result<(), tonic::transport::Error> {
    let router = TonicServer::builder()
        .layer(tower::layer::layer_fn(|inner| deadline::Deadline::new(inner, REQUEST_TIMEOUT)))
        .max_concurrent_streams(STREAMS_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .tcp_nodelay(true)
        .layer(tower::layer::layer_fn(connection_use::CountUse))
        .add_routes(routes);
    router.serve_with_incoming_shutdown(incoming, shutdown.cancelled_owned()).await
}

/// Returns how a node accepts gRPC connections.
pub(crate) fn incoming_settings(config: &NodeConfig) -> IncomingSettings {
    IncomingSettings {
        cluster_id: config.cluster_id.clone(),
        handshakes_max: config.limits.grpc_handshakes_max,
        connections_max: config.limits.grpc_connections_max,
        handshake_timeout: HANDSHAKE_TIMEOUT,
        idle_timeout: config.limits.grpc_idle_timeout,
    }
}

/// Creates the service `grpc.health.v1`. It reports SERVING as long as the process runs; for readiness use `/readyz`.
async fn health_service() -> tonic_health::pb::health_server::HealthServer<impl tonic_health::pb::health_server::Health>
{
    let (reporter, service) = tonic_health::server::health_reporter();
    reporter.set_serving::<KmsServer<data_plane::DataPlane>>().await;
    service
}

/// Returns the identity that TLS verified. Every connection has one.
fn identity_of<T>(request: &tonic::Request<T>) -> Result<&PeerIdentity, tonic::Status> {
    let peer = request.extensions().get::<Peer>();
    peer.map(|peer| &peer.identity).ok_or_else(|| tonic::Status::unauthenticated("no client certificate"))
}
