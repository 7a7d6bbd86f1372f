//! The gRPC services of a Region, for calls that this crate has no function for.

use crate::{Client, Result};
use kms_proto::cluster::v1 as cluster;
use kms_proto::kms::v1 as kms;
use kms_types::RegionName;

macro_rules! services {
    ($($(#[$doc:meta])* $name:ident: $service:ty,)+) => {
        impl Client {
            $(
                $(#[$doc])*
                ///
                /// # Errors
                /// Fails for an unknown Region or an address that cannot be dialled.
                pub fn $name(&self, region: &RegionName) -> Result<$service> {
                    self.channel(region).map(<$service>::new)
                }
            )+
        }
    };
}

services! {
    /// Returns a Region's service that explains decisions about access.
    access: cluster::access_client::AccessClient,
    /// Returns a Region's service that reads its audit log.
    audit: cluster::audit_client::AuditClient,
    /// Returns a Region's service for backups.
    backup: cluster::backup_client::BackupClient,
    /// Returns a Region's service for its backup folder.
    backup_folder: cluster::backup_folder_client::BackupFolderClient,
    /// Returns a Region's service that finds the usable copies of keys.
    copies: cluster::copies_client::CopiesClient,
    /// Returns a Region's service that signs reports of drills.
    drills: cluster::drills_client::DrillsClient,
    /// Returns a Region's service that makes it the primary Region of many keys.
    failover: cluster::failover_client::FailoverClient,
    /// Returns a Region's service for operators and revocations.
    operators: cluster::operators_client::OperatorsClient,
    /// Returns a Region's service for users and access keys.
    identity: cluster::identity_client::IdentityClient,
    /// Returns a Region's service for programs that watch it.
    inspection: cluster::inspection_client::InspectionClient,
    /// Returns a Region's key service.
    keys: kms::kms_client::KmsClient,
    /// Returns a Region's service for the members of the cluster.
    members: cluster::members_client::MembersClient,
    /// Returns a Region's service for its status and the operator's view of keys.
    operator: cluster::cluster_client::ClusterClient,
    /// Returns a Region's service that forms a new group after the loss of a majority.
    recovery: cluster::recovery_client::RecoveryClient,
    /// Returns a Region's service for its key hierarchy.
    region_keys: cluster::region_keys_client::RegionKeysClient,
    /// Returns a Region's service for residency rules.
    residency: cluster::residency_client::ResidencyClient,
    /// Returns a Region's service for roles.
    roles: cluster::roles_client::RolesClient,
    /// Returns a Region's service that finishes upgrades.
    upgrade: cluster::upgrade_client::UpgradeClient,
}
