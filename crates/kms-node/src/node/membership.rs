//! This node as a member of its cluster: it registers its keys, catches up after a start, and ends after a removal.

pub(crate) mod catch_up;
pub(crate) mod fingerprints;
pub(crate) mod registrar;
pub(crate) mod registration;
pub mod removal;
pub(crate) mod review;
pub(crate) mod write_fence;

use super::identity::identities::KnownPrincipals;
use crate::config::NodeConfig;
use crate::signatures::RegionSigner;
use crate::tls::NodeTls;
use fingerprints::OwnFingerprints;
use kms_crypto::BackupRecipient;
use kms_types::ClusterId;
use registration::Registration;
use removal::Destruction;
use review::Review;
use std::sync::Arc;

/// Who this node is in its cluster.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) cluster_id: ClusterId,
    pub(crate) node_id: u64,
    /// This Region's entry in the list of Regions.
    pub(crate) registration: Registration,
    /// Signs in the name of this Region.
    pub(crate) signer: Arc<RegionSigner>,
    /// The fingerprints of this node's files.
    pub(crate) fingerprints: Arc<OwnFingerprints>,
    /// Compares the store with the control log.
    pub(crate) review: Arc<Review>,
    pub(crate) destruction: Destruction,
}

impl Membership {
    pub(super) fn new(
        config: &NodeConfig,
        registration: Registration,
        principals: &Arc<KnownPrincipals>,
        tls: &Arc<NodeTls>,
        recipient: Option<&BackupRecipient>,
        review: Arc<Review>,
    ) -> Self {
        Self {
            cluster_id: config.cluster_id.clone(),
            node_id: config.node_id,
            signer: Arc::clone(&registration.signer),
            fingerprints: Arc::new(OwnFingerprints::new(config, registration.role, principals, tls, recipient)),
            registration,
            review,
            destruction: Destruction::default(),
        }
    }
}
