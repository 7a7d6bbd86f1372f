//! The certificates that a running node uses. Each kind can be read again and replaced; open connections keep theirs.

use super::expiry::{CertificateEnd, first_end};
use super::{ClientTls, Credentials, ServerTls, TlsError, api_server_config, certificates};
use crate::config::{ApiTls, TlsFiles};
use arc_swap::ArcSwap;
use kms_types::{ClusterId, RegionName};
use rustls::pki_types::UnixTime;
use rustls::{ClientConfig, ServerConfig};
use std::sync::Arc;

/// The node that its certificate has to name.
#[derive(Clone, Debug)]
pub(crate) struct NodeName {
    pub(crate) cluster_id: ClusterId,
    pub(crate) region: RegionName,
}

#[derive(Debug)]
pub(crate) struct NodeTls {
    name: NodeName,
    server: Arc<ServerTls>,
    client: Arc<ClientTls>,
    /// Ends of the node's own certificate and of the authority's.
    cluster_ends: ArcSwap<[Option<i64>; 2]>,
    api: Option<ApiCertificate>,
}

/// The certificate of the AWS KMS API.
#[derive(Debug)]
struct ApiCertificate {
    server: Arc<ServerTls>,
    end: ArcSwap<Option<i64>>,
}

impl NodeTls {
    /// Reads the files of the cluster's certificates, and those of the AWS KMS API's when it serves with TLS.
    ///
    /// # Errors
    /// A [`TlsError`] for each file that cannot be used.
    pub(crate) fn load(files: &TlsFiles, api: Option<&ApiTls>, name: NodeName) -> Result<Self, Vec<TlsError>> {
        match (load_cluster(files, &name), api.map(load_api).transpose()) {
            (Ok((credentials, server, client)), Ok(api)) => Ok(Self {
                name,
                server: Arc::new(ServerTls::new(server)),
                client: Arc::new(ClientTls::new(client)),
                cluster_ends: ArcSwap::from_pointee(credentials.ends()),
                api: api.map(|(server, end)| ApiCertificate {
                    server: Arc::new(ServerTls::new(server)),
                    end: ArcSwap::from_pointee(end),
                }),
            }),
            (cluster, api) => Err(cluster.err().into_iter().chain(api.err()).collect()),
        }
    }

    /// Reads the cluster's certificates again, for later connections in both directions.
    ///
    /// # Errors
    /// [`TlsError`] names the file that cannot be used; the former certificates stay in force.
    pub(crate) fn reload_cluster(&self, files: &TlsFiles) -> Result<(), TlsError> {
        let (credentials, server, client) = load_cluster(files, &self.name)?;
        self.server.store(server);
        self.client.store(client);
        self.cluster_ends.store(Arc::new(credentials.ends()));
        Ok(())
    }

    /// Reads the certificate of the AWS KMS API again, for later connections.
    ///
    /// # Errors
    /// [`TlsError`] names the file that cannot be used; the former certificate stays in force.
    pub(crate) fn reload_api(&self, files: &ApiTls) -> Result<(), TlsError> {
        if let Some(api) = &self.api {
            let (server, end) = load_api(files)?;
            api.server.store(server);
            api.end.store(Arc::new(end));
        }
        Ok(())
    }

    /// Returns the configuration of the gRPC listener.
    pub(crate) const fn server(&self) -> &Arc<ServerTls> {
        &self.server
    }

    /// Returns the configuration for calls to other Regions.
    pub(crate) const fn client(&self) -> &Arc<ClientTls> {
        &self.client
    }

    /// Returns the configuration of the AWS KMS API's listener; `None` if it serves without TLS.
    pub(crate) fn api(&self) -> Option<Arc<ServerTls>> {
        self.api.as_ref().map(|api| Arc::clone(&api.server))
    }

    /// Warns about each certificate in force that has expired.
    pub(crate) fn expired(&self) -> Vec<String> {
        let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
        let ended = self.certificate_ends().into_iter().filter(|end| end.ends_at < now);
        ended.map(|end| consequence(end.certificate).to_owned()).collect()
    }

    /// Returns when each kind of certificate in force expires. Omits one that cannot be parsed; TLS refuses it.
    pub(crate) fn certificate_ends(&self) -> Vec<CertificateEnd> {
        let [cluster, authority] = **self.cluster_ends.load();
        let api = self.api.as_ref().and_then(|api| **api.end.load());
        let ends = [("api", api), ("cluster", cluster), ("authority", authority)];
        ends.into_iter().filter_map(|(certificate, end)| Some(CertificateEnd { certificate, ends_at: end? })).collect()
    }
}

/// Returns the consequence of an expired certificate for the node.
fn consequence(certificate: &str) -> &'static str {
    match certificate {
        "api" => "the certificate of the AWS KMS API has expired: clients refuse the connection",
        "cluster" => "the certificate of this node has expired: other Regions and operators refuse it",
        _ => "the certificate of the cluster's authority has expired: the Regions refuse each other",
    }
}

type ClusterTls = (Credentials, Arc<ServerConfig>, Arc<ClientConfig>);

fn load_cluster(files: &TlsFiles, name: &NodeName) -> Result<ClusterTls, TlsError> {
    let credentials = Credentials::load(files)?;
    credentials.check_region(&name.cluster_id, &name.region)?;
    let (server, client) = (credentials.server_config()?, credentials.client_config()?);
    Ok((credentials, server, client))
}

fn load_api(files: &ApiTls) -> Result<(Arc<ServerConfig>, Option<i64>), TlsError> {
    Ok((api_server_config(files)?, first_end(&certificates(&files.cert)?)))
}
