//! Bootstraps a cluster again whose nodes have all lost their stores, and kept their backup folders.

use crate::members::{Progress, Supervision};
use crate::status::answered;
use crate::{Client, ClientError, FolderState, Result, Role};
use kms_core::verdict::Finding;
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;

/// Returns the Regions that found no cluster, because their folders have files of this installation.
///
/// # Errors
/// Fails for an address that cannot be dialled.
pub async fn unbootstrapped(client: &Client) -> Result<Vec<RegionName>> {
    let answers = client.statuses().await?;
    let unbootstrapped = answered(&answers).filter(|(_, status)| status.has_finding(Finding::NOT_FOUNDED));
    Ok(unbootstrapped.map(|(region, _)| region.clone()).collect())
}

/// Bootstraps a cluster of all Regions in the cluster file, and waits until each of the `unbootstrapped` ones has read
/// its folder. They then lack the changes of the lost cluster.
///
/// # Errors
/// Fails when a Region cannot be reached, or no cluster is bootstrapped within a minute.
pub async fn found_again(client: &Client, unbootstrapped: &[RegionName]) -> Result<()> {
    let mut founders = Vec::new();
    let mut others = Vec::new();
    for (region, answer) in client.statuses().await? {
        let status = answer.map_err(|error| {
            let step = "start it, or remove it from the cluster file if it is no longer a member";
            ClientError::new(error.kind(), format!("the new cluster needs {region}; {step}: {error}"))
        })?;
        founders.push(pb::Founder {
            node_id: status.node_id,
            region: region.to_string(),
            address: client.address_of(&region).unwrap_or_default().to_owned(),
            witness: status.role == Role::Witness,
        });
        if !unbootstrapped.contains(&region) {
            others.push(region);
        }
    }

    // The Regions without a cluster come last, because they prevent the bootstrap until every node has the same members.
    for region in others.iter().chain(unbootstrapped) {
        let request =
            pb::ConfirmRestoreRequest { allows_founding: true, founders: founders.clone(), ..Default::default() };
        client.change(region, client.backup_folder(region)?.confirm_restore(request)).await?;
    }

    let mut progress = Progress::new(Supervision::Automatic);
    for region in unbootstrapped {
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
