//! The KMS v2 plugin with which Kubernetes encrypts its Secrets. [`run`] serves it until it is stopped.

mod certificate;
mod choice;
mod failover;
mod key;
mod metrics;
mod operations;
mod plugin;
mod region;
mod socket;
mod state_file;

pub use key::{Key, KeyError};
pub use socket::socket_path;

use certificate::Certificate;
use kms_proto::kubernetes::v2::key_management_service_server;
use kms_tls::{TlsError, TlsFiles};
use kms_types::{ClusterId, RegionName, with_causes};
use plugin::Plugin;
use region::Region;
use socket::SocketFile;
use state_file::StateFile;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::sync::CancellationToken;

/// Longest request. Kubernetes allows 32 kB of annotations, and 1 kB each for ciphertext and `key_id`.
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Calls in progress on one connection. The client queues further ones.
const STREAMS_MAX: u32 = 128;
/// Time between two checks of the certificate's files.
const FILES_PERIOD: Duration = Duration::from_secs(2);

/// The settings of a plugin.
#[derive(Clone, Debug)]
pub struct Config {
    /// The Unix socket for the API server.
    pub socket: PathBuf,
    /// The file that records the newest key material.
    pub state: PathBuf,
    /// The key that encrypts.
    pub key: Key,
    /// Further keys that only decrypt.
    pub decrypt_keys: Vec<Key>,
    /// The cluster in the certificates of both sides.
    pub cluster_id: ClusterId,
    /// The Regions in order of preference, with the `host:port` of their gRPC services.
    pub regions: Vec<(RegionName, String)>,
    /// The principal's certificate.
    pub tls: TlsFiles,
    /// Longest time for a call, failover included.
    pub timeout: Duration,
    /// The address of health checks and metrics.
    pub operations: Option<SocketAddr>,
}

/// Why the plugin did not start, or ended.
#[derive(Debug, thiserror::Error)]
pub enum PluginError {
    /// A certificate or its key cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A file or a setting is wrong. Another start does not help.
    #[error("{0}")]
    Configuration(String),
    /// A listener cannot be opened, or has failed.
    #[error("{0}")]
    Listener(String),
}

/// Serves the API server until `shutdown`, and reads the certificate again for each message of `reloads` and whenever
/// its files change. Starts even if no Region answers.
///
/// # Errors
/// [`PluginError`] names the file or the address that cannot be used. The loss of the socket is an error too, so that a
/// supervisor starts the plugin again.
pub async fn run(config: Config, reloads: mpsc::Receiver<()>, shutdown: CancellationToken) -> Result<(), PluginError> {
    let certificate = Certificate::load(config.tls.clone(), config.cluster_id.clone())?;
    let connect = |(name, address): &(RegionName, String)| Region::new(name, address, certificate.calls());
    let regions = config.regions.iter().map(connect).collect::<Result<_, _>>()?;
    // The socket comes before the state file, so that a second plugin ends before it touches that file.
    let (listener, socket_file) = SocketFile::listen(&config.socket).await?;
    let plugin = Plugin::new(&config, regions, StateFile::open(&config.state, config.key.id())?);
    let operations = operations::listen(config.operations).await?;
    tracing::info!(socket = %config.socket.display(), key = %config.key.id(), "the plugin is listening");

    let stopping = CancellationToken::new();
    let service = key_management_service_server::serve(Arc::new(plugin.clone())).message_bytes_max(MESSAGE_BYTES_MAX);
    let serving = tonic::transport::Server::builder().max_concurrent_streams(STREAMS_MAX).serve_with_incoming_shutdown(
        service,
        UnixListenerStream::new(listener),
        stopping.cancelled(),
    );
    let drained = async {
        if let Some(error) = shutdown.run_until_cancelled(socket_file.lost()).await {
            return Err(error);
        }
        // A successor may create its socket while the last calls finish.
        drop(socket_file);
        stopping.cancel();
        tokio::time::sleep(config.timeout).await;
        Ok(())
    };
    tokio::select! {
        served = Box::pin(serving) => served.map_err(|error| PluginError::Listener(with_causes(&error))),
        outcome = drained => outcome,
        never = plugin.watch() => never,
        never = operations::serve(operations, &plugin, &certificate) => never,
        never = reload(&certificate, &plugin, reloads) => never,
    }
}

async fn reload(certificate: &Certificate, plugin: &Plugin, mut reloads: mpsc::Receiver<()>) -> ! {
    loop {
        let is_due = tokio::select! {
            Some(()) = reloads.recv() => true,
            () = tokio::time::sleep(FILES_PERIOD) => certificate.have_files_changed(),
        };
        if !is_due {
            continue;
        }

        // The replacement of an authority waits until no connection has a former certificate.
        let reconnect = |()| plugin.regions().iter().try_for_each(|region| region.reconnect(certificate.calls()));
        match certificate.reload().and_then(reconnect) {
            Ok(()) => tracing::info!("the certificate was read again; new connections use it"),
            Err(error) => tracing::error!(error = with_causes(&error), "reload failed; the former certificate stays"),
        }
    }
}
