//! The end of a former node's certificates, for the commands that change the members.

use crate::output;
use anyhow::Context as _;
use kms_client::members::{Revocation, revoke_former, unrevoked};
use kms_client::{Client, ClientError};
use kms_setup::new_node::{Directory, certificate_beside};
use kms_types::{CertificateId, ClusterId, RegionName};
use std::collections::BTreeSet;
use std::path::Path;

/// The certificates of a Region's former nodes: those on record in the cluster, and those in the operator's directories. A
/// node that never ran has none on record.
#[derive(Clone, Debug)]
pub(in crate::cli) struct FormerCertificates {
    /// `None` for all Regions.
    region: Option<RegionName>,
    in_directories: BTreeSet<CertificateId>,
}

impl FormerCertificates {
    /// Selects those on record, for one Region or all.
    pub(in crate::cli) fn on_record(region: Option<&RegionName>) -> Self {
        Self { region: region.cloned(), in_directories: BTreeSet::new() }
    }

    /// Also selects those that were found for the directory of a new node.
    pub(in crate::cli) fn before(directory: &Directory) -> Self {
        Self { region: Some(directory.region().clone()), in_directories: directory.former_certificates().clone() }
    }

    /// Also selects the one in the Region's directory beside a cluster file.
    pub(in crate::cli) fn beside(cluster_file: &Path, region: &RegionName, cluster_id: &ClusterId) -> Self {
        let in_directories = certificate_beside(cluster_file, region, cluster_id).into_iter().collect();
        Self { region: Some(region.clone()), in_directories }
    }

    /// Revokes them, or prints when and how the operator can. Returns whether any is known.
    ///
    /// # Errors
    /// Fails when no majority answers, or the cluster refuses a revocation.
    pub(in crate::cli) async fn revoke(&self, client: &Client) -> anyhow::Result<bool> {
        let revocation = revoke_former(client, self.region.as_ref(), &self.in_directories).await;
        match revocation.context("a former node's certificate may still be valid")? {
            Revocation::Unknown => return Ok(false),
            Revocation::Done(serials) => {
                for serial in serials {
                    output::note(format_args!("The certificate {serial} of a former node is revoked."));
                }
            }
            Revocation::AwaitsVote(serials) => warn(&serials, "When that node's vote no longer counts"),
        }
        Ok(true)
    }

    /// Calls [`Self::revoke`] in a command that must continue after a failure, and prints that failure. Returns `false` if
    /// the cluster has answered, and no certificate is known.
    pub(in crate::cli) async fn try_to_revoke(&self, client: &Client) -> bool {
        self.revoke(client).await.unwrap_or_else(|error| {
            output::note(format_args!("meridian: warning: {error:#}"));
            warn(&self.in_directories, "When the cluster accepts changes again");
            true
        })
    }
}

/// Warns that a former node has a certificate which the command cannot name.
pub(in crate::cli) fn warn_of_unknown(region: &RegionName) {
    output::note(format_args!(
        "meridian: warning: the certificate of the former node of {region} is not known here, and stays valid. Revoke its \
         node.pem from offline storage with `meridian certificates revoke FILE`"
    ));
}

/// Warns of the certificates on record that no command has revoked. Only an administrator may read that record.
pub(in crate::cli) async fn warn_of_unrevoked(client: &Client) {
    match unrevoked(client).await {
        Ok(found) => warn(&found.serials, "To end its access"),
        Err(error) => warn_of_failure(&error),
    }
}

/// Warns of the nodes that have left before nodes recorded their certificates.
pub(in crate::cli) async fn warn_of_unrecorded(client: &Client) {
    match unrevoked(client).await {
        Ok(found) => {
            for region in found.unrecorded {
                output::note(format_args!(
                    "meridian: warning: the cluster has no record of the certificate of a former node of {region}. Unless \
                     `meridian operator list` shows it as revoked, it is still valid. Revoke its node.pem with `meridian \
                     certificates revoke FILE`, or else replace the CA."
                ));
            }
        }
        Err(error) => warn_of_failure(&error),
    }
}

fn warn_of_failure(error: &ClientError) {
    output::note(format_args!("meridian: warning: the certificates of former nodes were not checked: {error}"));
}

fn warn(serials: &BTreeSet<CertificateId>, when: &str) {
    for id in serials {
        let argument = super::revocation::argument(id);
        output::note(format_args!(
            "meridian: warning: a former node's certificate is still valid. {when}, run: meridian certificates revoke {argument}"
        ));
    }
}
