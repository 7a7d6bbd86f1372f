//! `[tls]`: mutual TLS of the gRPC services.

use super::Checker;
use kms_tls::TlsFiles;
use serde::Deserialize;

/// All three are required.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawTls {
    pub(super) ca: Option<String>,
    pub(super) cert: Option<String>,
    pub(super) key: Option<String>,
}

impl Checker {
    pub(super) fn tls(&mut self, raw: Option<RawTls>) -> Option<TlsFiles> {
        let raw = self.required("tls", raw)?;
        let ca = self.path("tls.ca", raw.ca);
        let cert = self.path("tls.cert", raw.cert);
        let key = self.path("tls.key", raw.key);
        Some(TlsFiles { ca: ca?, cert: cert?, key: key? })
    }
}
