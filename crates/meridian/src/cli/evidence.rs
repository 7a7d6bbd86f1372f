//! Asks the running Regions for the public keys and checkpoints with which the command checks signatures itself.

use crate::exit::Failure;
use crate::output;
use futures::future::join_all;
use kms_client::{Client, ClientError};
use kms_node::checkpoint_copy::{BYTES_MAX, CheckpointCopy};
use kms_proto::cluster::v1::{AuditFilePart, ReadAuditEvidenceRequest};
use kms_types::RegionName;
use tonic::{Code, Response, Status, Streaming};

/// What the Regions have reported.
#[derive(Debug)]
pub(super) struct Reported {
    /// What most of them agree on.
    pub(super) copy: CheckpointCopy,
    /// The Regions that have answered.
    pub(super) answered: Vec<RegionName>,
    /// The members that have not, with the reason.
    pub(super) unanswered: Vec<(RegionName, Failure)>,
}

/// Asks every Region, and prints why some have not answered.
///
/// # Errors
/// Fails when none answers.
pub(super) async fn ask(client: &Client) -> Result<Reported, Failure> {
    // Former Regions too, because one Region could report the others as removed to hide their checkpoints.
    let regions: Vec<&RegionName> = client.regions().chain(client.former_regions()).collect();
    let answers = join_all(regions.iter().map(|region| copy_of(client, region))).await;
    let (mut copies, mut answered, mut unanswered) = (Vec::new(), Vec::new(), Vec::new());
    for (region, answer) in regions.into_iter().zip(answers) {
        match answer {
            Ok(copy) => {
                copies.push(copy);
                answered.push(region.clone());
            }
            Err(_) if client.former_regions().any(|former| former == region) => {
                output::note(format_args!("{region} is in the cluster file, but is reported as removed."));
            }
            Err(failure) => unanswered.push((region.clone(), failure)),
        }
    }
    let last = unanswered.pop_if(|_| copies.is_empty());
    unanswered.iter().for_each(|(_, failure)| output::note(failure));
    if let Some((_, failure)) = last {
        return Err(failure);
    }
    if copies.is_empty() {
        return Err(Failure::unavailable("no Region of the cluster answers"));
    }
    Ok(Reported { copy: CheckpointCopy::of_majority(client.cluster_id().clone(), &copies), answered, unanswered })
}

async fn copy_of(client: &Client, region: &RegionName) -> Result<CheckpointCopy, Failure> {
    let mut audit = client.audit(region)?;
    let call = async {
        audit.read_audit_evidence(ReadAuditEvidenceRequest {}).await.map_err(|status| match status.code() {
            Code::Unimplemented => {
                Status::unimplemented("its version cannot send its log; upgrade it, or use --data-dir")
            }
            _ => status,
        })
    };
    let mut parts = client.ask(region, call).await?;
    let wrong = |reason: &str| Failure::failed(format!("Region {region} sent invalid checkpoints: {reason}"));
    let (length, mut bytes) = (next_part(client, region, &mut parts).await?.map(|first| first.length), Vec::new());
    let length = length.filter(|length| *length <= BYTES_MAX).ok_or_else(|| wrong("they are missing or too long"))?;
    while (bytes.len() as u64) < length {
        let part = next_part(client, region, &mut parts).await?.filter(|part| !part.content.is_empty());
        bytes
            .extend(part.ok_or_else(|| Failure::unavailable(format!("Region {region} has ended the stream")))?.content);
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
