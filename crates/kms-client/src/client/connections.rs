//! The channels of a client, and the certificates with which they connect.

use super::Endpoint;
use crate::{ClientError, Cluster, Result};
use kms_tls::{ClientTls, Credentials, FileVersions, TlsError, TlsFiles, patient_channel};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::transport::Channel;

pub(super) struct Connections {
    tls: Arc<ClientTls>,
    /// The versions of the files in `tls`.
    versions: FileVersions,
    /// How often the files were read again.
    pub(super) reloads: u64,
    /// Each connection is made on its first use, and belongs to the tokio runtime of that call.
    channels: BTreeMap<Endpoint, Channel>,
}

impl Connections {
    pub(super) fn load(files: &TlsFiles) -> std::result::Result<(Self, Credentials), TlsError> {
        let versions = files.versions();
        let credentials = Credentials::load(files)?;
        let tls = Arc::new(ClientTls::new(credentials.client_config()?));
        Ok((Self { tls, versions, reloads: 0, channels: BTreeMap::new() }, credentials))
    }

    /// Reads the files again if they have changed. Later calls then get new connections, and calls in progress keep theirs.
    pub(super) fn follow_files(&mut self, files: &TlsFiles) {
        if files.versions() == self.versions {
            return;
        }
        // An unusable file may be half written, or newer than its key. The next call tries again.
        if let Ok((renewed, _)) = Self::load(files) {
            *self = Self { reloads: self.reloads + 1, ..renewed };
        }
    }

    pub(super) fn channel(&mut self, endpoint: Endpoint, cluster: &Cluster) -> Result<Channel> {
        self.follow_files(&cluster.tls);
        if let Some(channel) = self.channels.get(&endpoint) {
            return Ok(channel.clone());
        }

        let (region, address) = &endpoint;
        let channel =
            patient_channel(address, region, &cluster.cluster_id, &self.tls).map_err(ClientError::caused_by)?;
        self.channels.insert(endpoint, channel.clone());
        Ok(channel)
    }
}
