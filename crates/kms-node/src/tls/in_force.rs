//! The certificates that a running node uses. Each kind can be read again and replaced. Open connections keep theirs, and
//! end when its authority is dropped.

use super::ServerTls;
use super::clients::Clients;
use super::review::Review;
use crate::config::{ApiTls, NodeConfig, XksConfig};
use arc_swap::ArcSwap;
use kms_core::control::Operators;
use kms_proto::cluster::v1::DescribeCertificatesResponse;
use kms_tls::TlsFiles;
use kms_tls::pki::{chain, server_name};
use kms_tls::{
    ClientTls, Credentials, NamedClients, Presented, Revocations, TlsError, api_server_config, certificates,
};
use kms_types::{CertificateId, ClusterId, RegionName};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The node that its certificate has to name.
#[derive(Clone, Debug)]
pub(crate) struct NodeName {
    pub(crate) cluster_id: ClusterId,
    pub(crate) region: RegionName,
}

/// The end of a certificate in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CertificateEnd {
    /// `api`: of the AWS KMS API; `xks`: of the external key store; `cluster`: the node's own, for the gRPC listener and for peers; `authority`: the one
    /// that has issued the node's own.
    pub(crate) certificate: &'static str,
    /// Seconds since the Unix epoch.
    pub(crate) ends_at: i64,
    /// How long it is valid in all, in seconds; `None` for the authority.
    pub(crate) lifetime: Option<i64>,
}

#[derive(Debug)]
pub(crate) struct NodeTls {
    name: NodeName,
    revocations: Revocations,
    clients: Arc<Clients>,
    /// How often the cluster's certificates have changed since the start.
    generation: Arc<AtomicU64>,
    server: Arc<ServerTls>,
    client: Arc<ClientTls>,
    review: ArcSwap<Review>,
    api: Option<ApiCertificate>,
    xks: Option<ApiCertificate>,
    /// The name that the certificate of the AWS KMS API needs, if it is known.
    api_host: Option<String>,
    lacks_api_host: AtomicBool,
}

/// The certificate of the AWS KMS API, or of the external key store.
#[derive(Debug)]
struct ApiCertificate {
    server: Arc<ServerTls>,
    review: ArcSwap<Review>,
}

impl ApiCertificate {
    fn load(files: &ApiTls, clients: Option<&NamedClients>) -> Result<Self, TlsError> {
        let (server, review) = load_api(files, clients)?;
        Ok(Self { server: Arc::new(ServerTls::new(server)), review: ArcSwap::from_pointee(review) })
    }

    fn reload(&self, files: &ApiTls, clients: Option<&NamedClients>) -> Result<(), TlsError> {
        let (server, review) = load_api(files, clients)?;
        self.server.store(server);
        self.review.store(logged(review));
        Ok(())
    }
}

impl NodeTls {
    /// Reads the certificates of all listeners.
    ///
    /// # Errors
    /// A [`TlsError`] for each file that cannot be used.
    pub(crate) fn of(config: &NodeConfig) -> Result<Self, Vec<TlsError>> {
        let name = NodeName { cluster_id: config.cluster_id.clone(), region: config.region.clone() };
        let xks =
            config.xks.as_ref().and_then(|xks| Some(ApiCertificate::load(xks.tls.as_ref()?, xks.clients.as_ref())));
        match (Self::load(&config.tls, config.api_tls.as_ref(), name), xks.transpose()) {
            (Ok(tls), Ok(xks)) => {
                let tls = Self { xks, api_host: config.direct_api_host(), ..tls };
                tls.review_api_host();
                Ok(tls)
            }
            (tls, xks) => Err(tls.err().into_iter().flatten().chain(xks.err()).collect()),
        }
    }

    /// Reads the files of the cluster's certificates, and those of the AWS KMS API's when it serves with TLS.
    ///
    /// # Errors
    /// A [`TlsError`] for each file that cannot be used.
    pub(crate) fn load(files: &TlsFiles, api: Option<&ApiTls>, name: NodeName) -> Result<Self, Vec<TlsError>> {
        match (load_cluster(files, &name), api.map(|files| ApiCertificate::load(files, None)).transpose()) {
            (Ok((credentials, server, client)), Ok(api)) => Ok(Self {
                server: Arc::new(ServerTls::new(server)),
                client: Arc::new(ClientTls::new(client)),
                review: ArcSwap::from_pointee(Review::of_node(&credentials, &name.region)),
                name,
                revocations: Revocations::trusting(credentials.authority_chain),
                clients: Arc::default(),
                generation: Arc::default(),
                api,
                xks: None,
                api_host: None,
                lacks_api_host: AtomicBool::new(false),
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
        // A start accepts a certificate without the name or usage of a server, but it must not replace one that works.
        credentials.verify(Some(&server_name(&self.name.region)))?;
        // First, so that a connection under an added authority is not checked against the former ones.
        let trusts_others = self.revocations.trust(&credentials.authority_chain);
        self.server.store(server);
        self.client.store(client);
        let former = self.review.swap(logged(Review::of_node(&credentials, &self.name.region)));
        if trusts_others || former.chain != credentials.chain {
            self.generation.fetch_add(1, Ordering::Release);
            let authorities = credentials.authority_chain.len();
            tracing::info!(authorities, "the cluster's certificates have changed; other Regions get new connections");
        }
        Ok(())
    }

    /// Reads the certificate of the AWS KMS API again, for later connections.
    ///
    /// # Errors
    /// [`TlsError`] names the file that cannot be used; the former certificate stays in force.
    pub(crate) fn reload_api(&self, files: &ApiTls) -> Result<(), TlsError> {
        self.api.as_ref().map_or(Ok(()), |api| api.reload(files, None))?;
        self.review_api_host();
        Ok(())
    }

    fn review_api_host(&self) {
        if let (Some(api), Some(host)) = (&self.api, &self.api_host) {
            self.lacks_api_host.store(!chain::has_name(&api.review.load().chain, host), Ordering::Relaxed);
        }
    }

    /// Returns the name that the certificate of the AWS KMS API needs and lacks.
    pub(crate) fn uncertified_api_host(&self) -> Option<&str> {
        if self.lacks_api_host.load(Ordering::Relaxed) { self.api_host.as_deref() } else { None }
    }

    /// Returns the ID of the node's own certificate in force.
    pub(crate) fn certificate_id(&self) -> Option<CertificateId> {
        let own = Presented::from_chain(Some(&self.review.load().chain), &self.name.cluster_id);
        own.ok().map(|own| own.id)
    }

    /// Reads the certificate of the external key store and the authorities of its clients again, for later connections.
    ///
    /// # Errors
    /// [`TlsError`] names the file that cannot be used; the former ones stay in force.
    pub(crate) fn reload_xks(&self, config: &XksConfig) -> Result<(), TlsError> {
        let both = self.xks.as_ref().zip(config.tls.as_ref());
        both.map_or(Ok(()), |(xks, files)| xks.reload(files, config.clients.as_ref()))
    }

    /// Returns the revocations in force.
    pub(crate) const fn revocations(&self) -> &Revocations {
        &self.revocations
    }

    /// Puts the revocations of the control log in force, for open connections too.
    pub(crate) fn revoke(&self, operators: &Operators) {
        let revoked = operators.named.iter().filter(|(_, entry)| entry.revoked_at.is_some());
        let serials = operators.revoked_serials.keys().cloned().collect();
        self.revocations.replace(&revoked.map(|(name, _)| name.clone()).collect(), &serials);
    }

    /// Returns the table in which the gRPC listener records its clients.
    pub(crate) const fn clients(&self) -> &Arc<Clients> {
        &self.clients
    }

    /// Returns the counter of changes of the cluster's certificates.
    pub(crate) const fn generation(&self) -> &Arc<AtomicU64> {
        &self.generation
    }

    /// Returns the certificates in force, and the clients that they admit.
    pub(crate) fn describe(&self) -> DescribeCertificatesResponse {
        let bytes =
            |certificates: &[CertificateDer<'_>]| certificates.iter().map(|der| der.to_vec()).collect::<Vec<_>>();
        DescribeCertificatesResponse {
            authorities: bytes(&self.revocations.authorities()),
            chain: bytes(&self.review.load().chain),
            api_chain: self.api.as_ref().map(|api| bytes(&api.review.load().chain)).unwrap_or_default(),
            clients: self.clients.admitted(&self.revocations),
        }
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

    /// Returns the configuration of the external key store's listener; `None` if it serves without TLS.
    pub(crate) fn xks(&self) -> Option<Arc<ServerTls>> {
        self.xks.as_ref().map(|xks| Arc::clone(&xks.server))
    }

    /// Returns why others refuse the certificates in force or can steal their keys, as found when they were read.
    pub(crate) fn faults(&self) -> Vec<String> {
        let mut faults = self.review.load().faults.clone();
        for fault in self.api.iter().chain(&self.xks).flat_map(|api| api.review.load().faults.clone()) {
            // The listeners may use the same key.
            if !faults.contains(&fault) {
                faults.push(fault);
            }
        }
        faults
    }

    /// Warns if the authority in use has expired. To rustls, an authority has no dates.
    pub(crate) fn warning(&self) -> Option<&'static str> {
        let has_expired = self.review.load().authority_ends_at? < jiff::Timestamp::now().as_second();
        has_expired.then_some(
            "the certificate of the cluster's CA has expired: Regions and operators still accept each other, but \
             clients that check its dates, such as the AWS CLI, refuse the certificates that it has issued",
        )
    }

    /// Returns when each kind of certificate in force expires. Omits one that cannot be parsed; TLS refuses it.
    pub(crate) fn certificate_ends(&self) -> Vec<CertificateEnd> {
        let of = |review: &ArcSwap<Review>| {
            let review = review.load();
            Some((review.ends_at?, review.lifetime))
        };
        let [api, xks] = [&self.api, &self.xks].map(|listener| of(&listener.as_ref()?.review));
        let authority = self.review.load().authority_ends_at.map(|end| (end, None));
        let ends = [("api", api), ("xks", xks), ("cluster", of(&self.review)), ("authority", authority)].into_iter();
        ends.filter_map(|(certificate, end)| {
            end.map(|(ends_at, lifetime)| CertificateEnd { certificate, ends_at, lifetime })
        })
        .collect()
    }
}

/// Logs the faults of a certificate that has been read again.
fn logged(review: Review) -> Arc<Review> {
    review.faults.iter().for_each(|fault| tracing::warn!("{fault}"));
    Arc::new(review)
}

type ClusterTls = (Credentials, Arc<ServerConfig>, Arc<ClientConfig>);

fn load_cluster(files: &TlsFiles, name: &NodeName) -> Result<ClusterTls, TlsError> {
    let credentials = Credentials::load(files)?;
    credentials.check_region(&name.cluster_id, &name.region)?;
    let (server, client) = (credentials.server_config()?, credentials.client_config()?);
    Ok((credentials, server, client))
}

fn load_api(files: &ApiTls, clients: Option<&NamedClients>) -> Result<(Arc<ServerConfig>, Review), TlsError> {
    Ok((api_server_config(&files.cert, &files.key, clients)?, Review::of_api(files, &certificates(&files.cert)?)))
}
