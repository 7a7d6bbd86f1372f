//! The certificate with which the plugin calls the Regions.

use crate::PluginError;
use kms_tls::pki::chain::Validity;
use kms_tls::{ClientTls, Credentials, FileVersions, PeerCalls, PeerIdentity, Revocations, TlsFiles};
use kms_types::ClusterId;
use parking_lot::Mutex;
use std::sync::Arc;

/// Names the plugin in audit records.
const USER_AGENT: &str = concat!("meridian-kubernetes-plugin/", env!("CARGO_PKG_VERSION"));

/// A principal's certificate, which can be replaced while the plugin runs.
#[derive(Debug)]
pub(crate) struct Certificate {
    files: TlsFiles,
    calls: PeerCalls,
    validity: Mutex<Option<Validity>>,
    /// The versions of the files that are in use.
    versions: Mutex<FileVersions>,
}

impl Certificate {
    pub(crate) fn load(files: TlsFiles, cluster_id: ClusterId) -> Result<Self, PluginError> {
        let versions = Mutex::new(files.versions());
        let credentials = of_principal(&files, &cluster_id)?;
        let tls = Arc::new(ClientTls::new(credentials.client_config()?));
        let calls = PeerCalls {
            cluster_id,
            tls,
            revocations: Revocations::default(),
            user_agent: USER_AGENT.into(),
            connect_timeout: kms_tls::CONNECT_TIMEOUT,
        };
        Ok(Self { files, calls, validity: Mutex::new(credentials.validity()), versions })
    }

    pub(crate) fn have_files_changed(&self) -> bool {
        self.files.versions() != *self.versions.lock()
    }

    /// Reads the files again. An error changes nothing.
    pub(crate) fn reload(&self) -> Result<(), PluginError> {
        let versions = self.files.versions();
        let credentials = of_principal(&self.files, &self.calls.cluster_id)?;
        self.calls.tls.store(credentials.client_config()?);
        *self.validity.lock() = credentials.validity();
        *self.versions.lock() = versions;
        Ok(())
    }

    pub(crate) const fn calls(&self) -> &PeerCalls {
        &self.calls
    }

    /// Returns the end of the certificate's validity, in seconds since 1970.
    pub(crate) fn expires_at(&self) -> Option<i64> {
        self.validity.lock().map(|validity| validity.until)
    }
}

fn of_principal(files: &TlsFiles, cluster_id: &ClusterId) -> Result<Credentials, PluginError> {
    let credentials = Credentials::load(files)?;
    credentials.verify(None)?;
    match PeerIdentity::from_chain(Some(&credentials.chain), cluster_id) {
        Ok(PeerIdentity::Principal(_)) => Ok(credentials),
        Ok(_) | Err(_) => Err(PluginError::Configuration(format!(
            "the certificate in {} is not that of a principal of the cluster {cluster_id}; `meridian certificates \
             principal` issues one",
            files.cert.display()
        ))),
    }
}
