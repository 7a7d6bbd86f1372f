//! `[attestation]`: authorities of enclaves. AWS's root is built in.

use serde::Deserialize;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawAttestation {
    pub(super) roots: Option<Vec<String>>,
}
