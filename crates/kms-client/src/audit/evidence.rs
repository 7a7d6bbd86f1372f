//! Asks the running Regions for the public keys and checkpoints with which a command checks signatures itself.

use crate::{Client, ClientError};
use futures::future::join_all;
use kms_audit::CheckpointCopy;
use kms_proto::cluster::v1::{AuditFilePart, ReadAuditEvidenceRequest};
use kms_types::RegionName;
use tonic::{Response, Status, Streaming};

/// What the Regions have reported.
#[derive(Debug)]
pub struct Reported {
    /// What most of them agree on.
    pub copy: CheckpointCopy,
    /// The Regions that have answered.
    pub answered: Vec<RegionName>,
    /// The members that have not, with the reason.
    pub unanswered: Vec<(RegionName, ClientError)>,
    /// Sentences for the operator, among them those reasons.
    pub remarks: Vec<String>,
}

/// Asks every Region.
///
/// # Errors
/// Fails when none answers.
pub async fn ask(client: &Client) -> Result<Reported, ClientError> {
    // Former Regions too, because one Region could report the others as removed to hide their checkpoints.
    let regions: Vec<&RegionName> = client.regions().chain(client.former_regions()).collect();
    let answers = join_all(regions.iter().map(|region| copy_of(client, region))).await;
    let (mut copies, mut answered, mut unanswered) = (Vec::new(), Vec::new(), Vec::new());
    let mut remarks = Vec::new();
    for (region, answer) in regions.into_iter().zip(answers) {
        match answer {
            Ok(copy) => {
                copies.push(copy);
                answered.push(region.clone());
            }
            Err(_) if client.former_regions().any(|former| former == region) => {
                remarks.push(format!("{region} is in the cluster file, but is reported as removed."));
            }
            Err(failure) => unanswered.push((region.clone(), failure)),
        }
    }
    remarks.extend(unanswered.iter().map(|(_, failure)| failure.to_string()));

    if copies.is_empty() {
        let Some((_, last)) = unanswered.pop() else {
            return Err(ClientError::unavailable("no Region of the cluster answers"));
        };
        return Err(ClientError::new(last.kind(), remarks.join("\n")));
    }
    Ok(Reported {
        copy: CheckpointCopy::of_majority(client.cluster_id().clone(), &copies),
        answered,
        unanswered,
        remarks,
    })
}

/// Reads a Region's copy of all checkpoints.
pub(crate) async fn copy_of(client: &Client, region: &RegionName) -> Result<CheckpointCopy, ClientError> {
    let mut audit = client.audit(region)?;
    let mut parts = client.ask(region, audit.read_audit_evidence(ReadAuditEvidenceRequest {})).await?;
    let wrong = |reason: &str| ClientError::failed(format!("Region {region} sent invalid checkpoints: {reason}"));
    let (length, mut bytes) = (next_part(client, region, &mut parts).await?.map(|first| first.length), Vec::new());
    let length = length
        .filter(|length| *length <= CheckpointCopy::BYTES_MAX)
        .ok_or_else(|| wrong("they are missing or too long"))?;
    while (bytes.len() as u64) < length {
        let part = next_part(client, region, &mut parts).await?.filter(|part| !part.content.is_empty());
        bytes.extend(
            part.ok_or_else(|| ClientError::unavailable(format!("Region {region} has ended the stream")))?.content,
        );
    }
    let copy = CheckpointCopy::parse(&String::from_utf8_lossy(&bytes)).map_err(|error| wrong(&error.to_string()))?;
    if copy.cluster_id == *client.cluster_id() { Ok(copy) } else { Err(wrong("they are of another cluster")) }
}

/// Waits for the next part of a file; `None` at the end of the stream.
///
/// # Errors
/// Fails when the Region reports an error or does not answer in time.
pub(super) async fn next_part(
    client: &Client,
    region: &RegionName,
    parts: &mut Streaming<AuditFilePart>,
) -> Result<Option<AuditFilePart>, ClientError> {
    // Tonic gives a connection that breaks the code of a defect. Only a status from this machine has a source.
    let explained = |status: Status| match std::error::Error::source(&status) {
        Some(cause) => Status::unavailable(kms_types::with_causes(cause)),
        None => status,
    };
    client.ask(region, async { parts.message().await.map(Response::new).map_err(explained) }).await
}
