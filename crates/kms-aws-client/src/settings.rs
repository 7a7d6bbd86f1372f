//! Where a command calls the AWS API, and as whom.

use std::collections::BTreeMap;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// How a command calls the Regions' AWS API.
#[derive(Debug)]
pub struct ApiSettings {
    /// URLs that take precedence over those which the Regions report.
    pub endpoints: BTreeMap<String, String>,
    /// Without credentials, a drill only checks that each endpoint answers.
    pub credentials: Option<Credentials>,
    /// PEM files with trusted authorities. Missing files are skipped.
    pub authorities: Vec<PathBuf>,
}

/// AWS credentials.
#[derive(Clone)]
pub struct Credentials {
    /// The access key ID.
    pub access_key: String,
    /// The secret access key.
    pub secret_key: Zeroizing<String>,
    /// The token of a role's session.
    pub session_token: Option<Zeroizing<String>>,
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}
