//! The files that node.toml names, read and compared with it.

use super::identity::issuers::Issuers;
use super::reload::in_one_line;
use crate::config::{NodeConfig, Principal, load_attestation_roots, read_recipient};
use crate::error::NodeError;
use crate::tls::NodeTls;
use kms_crypto::BackupRecipient;
use kms_service::TrustRoots;
use kms_types::with_causes;
use std::sync::Arc;

/// What the files hold without which a node cannot start, except for the root key: a node reads that when it needs it.
#[derive(Debug)]
pub(crate) struct ConfiguredFiles {
    pub(crate) tls: NodeTls,
    pub(crate) principals: Vec<Principal>,
    pub(crate) attestation_roots: TrustRoots,
    pub(crate) backup_recipient: Option<BackupRecipient>,
}

impl ConfiguredFiles {
    /// Reads every file, and logs the warnings about certificates and settings.
    ///
    /// # Errors
    /// Names each file that cannot be used.
    pub(crate) fn read_for_start(config: &NodeConfig) -> anyhow::Result<Self> {
        let files = Self::read(config).map_err(|wrong| NodeError::configuration(wrong.join("\n")))?;
        let cautions = super::cautions::of(config, &files.principals);
        for warning in files.tls.faults().iter().chain(&cautions).map(String::as_str).chain(files.tls.warning()) {
            tracing::warn!("{warning}");
        }
        Ok(files)
    }

    /// Reads every file.
    ///
    /// # Errors
    /// A text for each file that cannot be used.
    pub(super) fn read(config: &NodeConfig) -> Result<Self, Vec<String>> {
        let tls = NodeTls::of(config);
        let principals = config.principals();
        let attestation_roots = load_attestation_roots(&config.attestation_roots);
        // While a root key is changed, either key may be the one that opens the store.
        let previous = config.previous_root_key.as_ref();
        let root_key = config.root_key.check().or_else(|error| previous.and_then(|key| key.check().ok()).ok_or(error));
        let recipient = folder_recipient(config);
        match (tls, principals, attestation_roots, root_key, recipient) {
            (Ok(tls), Ok(principals), Ok(attestation_roots), Ok(()), Ok(backup_recipient)) => {
                Ok(Self { tls, principals, attestation_roots, backup_recipient })
            }
            (tls, principals, attestation_roots, root_key, recipient) => {
                let tls = tls.err().into_iter().flatten().map(anyhow::Error::from);
                let others = [
                    principals.err().map(anyhow::Error::from),
                    attestation_roots.err().map(anyhow::Error::from),
                    root_key.err().map(anyhow::Error::from),
                    recipient.err(),
                ];
                let mut wrong: Vec<String> =
                    tls.chain(others.into_iter().flatten()).map(|e| with_causes(e.as_ref())).collect();
                // The API and the cluster may use the same certificate.
                wrong.dedup();
                Err(wrong)
            }
        }
    }
}

/// Reads the recipient of the backup folder. One that was withdrawn from `backup.recipients` must get no further key.
fn folder_recipient(config: &NodeConfig) -> anyhow::Result<Option<BackupRecipient>> {
    let Some(folder) = &config.backup_folder else { return Ok(None) };
    let recipient = read_recipient(&folder.recipient)?;
    anyhow::ensure!(
        !config.backup_recipients.omit(&recipient.fingerprint()),
        "backup.recipient: {} has the fingerprint {}, which is not in backup.recipients; correct the file or the list",
        folder.recipient.display(),
        hex::encode(recipient.fingerprint()),
    );
    Ok(Some(recipient))
}

/// Puts the identity providers in force. Returns them with the files that cannot be used, which stop no start.
pub(super) fn start_issuers(config: &NodeConfig, principals: &Arc<kms_aws::Principals>) -> (Arc<Issuers>, Vec<String>) {
    let issuers = Issuers::new(principals, &config.data_dir, config.limits.requests_max);
    let faults = issuers.configure(&config.oidc_issuers);
    let faults: Vec<String> = faults.iter().map(|error| in_one_line(&with_causes(error.as_ref()))).collect();
    for fault in &faults {
        tracing::error!(fault, "a file of an identity provider cannot be used; without keys, its tokens are refused");
    }
    (issuers, faults)
}
