//! Founds a cluster again whose nodes have all lost their stores, and kept their backup folders.

use crate::members::{Progress, Supervision};
use crate::status::answered;
use crate::{Client, FolderState, Result};
use kms_core::verdict::Finding;
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;

/// Returns the Regions that found no cluster, because their folders have files of this installation.
///
/// # Errors
/// Fails for an address that cannot be dialled.
pub async fn unfounded(client: &Client) -> Result<Vec<RegionName>> {
    let answers = client.statuses().await?;
    let unfounded = answered(&answers).filter(|(_, status)| status.has_finding(Finding::NOT_FOUNDED));
    Ok(unfounded.map(|(region, _)| region.clone()).collect())
}

/// Lets these Regions found a cluster, and waits until each has read its folder. They then lack the changes of the lost one.
///
/// # Errors
/// Fails when a Region cannot be reached, or no cluster is founded within a minute.
pub async fn found_again(client: &Client, regions: &[RegionName]) -> Result<()> {
    for region in regions {
        let request = pb::ConfirmRestoreRequest { allows_founding: true, ..Default::default() };
        client.change(region, client.backup_folder(region)?.confirm_restore(request)).await?;
    }
    let mut progress = Progress::new(Supervision::Automatic);
    for region in regions {
        loop {
            let status = client.status_of(region).await?;
            let is_read = status.backup_folder.as_ref().is_none_or(|folder| folder.state != FolderState::Opening);
            if is_read && status.format_level == status.readable_format_level {
                break;
            }
            progress.wait(client, format!("{region} waits for the new cluster, which needs all its nodes")).await?;
        }
    }
    Ok(())
}
