//! Finds the key of an alias. Each Region has its own aliases, so one name can identify several keys.

use super::describe_in;
use crate::{Client, ClientError, ErrorKind, Result};
use kms_types::RegionName;

/// Asks these Regions for the key to which an alias, or the ARN of one, points now.
///
/// # Errors
/// Fails unless the Regions that answer name exactly one key.
pub async fn resolve(client: &Client, regions: &[RegionName], alias: &str) -> Result<String> {
    let (mut targets, mut failure) = (Vec::new(), None::<ClientError>);
    for (region, answer) in client.statuses().await?.into_iter().filter(|(region, _)| regions.contains(region)) {
        let described = match answer {
            Ok(_) => describe_in(client, &region, alias).await,
            Err(error) => Err(error),
        };
        match described {
            Ok(described) => targets.push((region.to_string(), described.key.key_id)),
            Err(error) if failure.as_ref().is_none_or(|known| !known.is_unavailable()) => failure = Some(error),
            Err(_) => {}
        }
    }
    match failure {
        Some(error) if targets.is_empty() => {
            Err(ClientError::new(error.kind(), format!("no Region that answers has {alias} ({error})")))
        }
        Some(_) | None => only_key(alias, &targets),
    }
}

/// Returns the one key among the targets of an alias, which are pairs of a Region and a key ID.
///
/// # Errors
/// Fails when there is none, or more than one.
pub fn only_key(alias: &str, targets: &[(String, String)]) -> Result<String> {
    let (_, first) =
        targets.first().ok_or_else(|| ClientError::failed(format!("no Region is known to have {alias}")))?;
    if targets.iter().all(|(_, key_id)| key_id == first) {
        return Ok(first.clone());
    }
    let each: Vec<String> = targets.iter().map(|(region, key_id)| format!("{key_id} in {region}")).collect();
    let text = format!("{alias} points to several keys ({}); name one Region or one key ID", each.join(", "));
    Err(ClientError::new(ErrorKind::InvalidArgument, text))
}
