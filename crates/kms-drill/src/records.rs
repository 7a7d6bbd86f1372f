//! Reads a Region's audit log for a drill.

use crate::unavailable;
use kms_audit::Event;
use kms_client::{Client, ClientError, Result};
use kms_proto::cluster::v1::{AuditFilter, SearchAuditRequest};
use kms_types::RegionName;
use serde::Deserialize;
use std::ops::ControlFlow;
use std::time::Duration;

/// Longest time for one search. A busy Region writes millions of records in an hour.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Most records of one call.
const PAGE: u32 = 10_000;

/// A record with its user agent.
pub(crate) struct Record {
    pub(crate) event: Event,
    pub(crate) agent: String,
    /// The Region from which the agent has failed the call over.
    pub(crate) failover_from: Option<String>,
    pub(crate) line: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Origin {
    user_agent: String,
    additional_event_data: Option<Additional>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Additional {
    failover_from: Option<String>,
}

/// Passes the matching records to `take`, oldest first, until it breaks.
///
/// # Errors
/// Fails when the Region does not answer, or the search takes too long. `take` has then got a part of the records.
pub(crate) async fn search(
    client: &Client,
    region: &RegionName,
    filter: AuditFilter,
    mut take: impl FnMut(Record) -> ControlFlow<()>,
) -> Result<()> {
    let search = async {
        let (mut audit, mut after) = (client.audit(region)?, None);
        let failed = |status| ClientError::from_status(region, &status);
        loop {
            let request = SearchAuditRequest {
                filter: Some(filter.clone()),
                limit: PAGE,
                after: after.take(),
                ..Default::default()
            };
            let mut pages = audit.search_audit(request).await.map_err(failed)?.into_inner();
            while let Some(page) = pages.message().await.map_err(failed)? {
                if page.records.iter().filter_map(|line| parse(line)).try_for_each(&mut take).is_break() {
                    return Ok(());
                }
                after = page.next;
            }
            if after.is_none() {
                return Ok(());
            }
        }
    };
    let late = |_elapsed| unavailable(format!("the search in {region} took longer than {SEARCH_TIMEOUT:?}"));
    tokio::time::timeout(SEARCH_TIMEOUT, search).await.map_err(late)?
}

/// Returns the number of audit records on a Region's disk.
///
/// # Errors
/// Fails when the Region does not answer.
pub(crate) async fn count(client: &Client, region: &RegionName) -> Result<u64> {
    // The first one is not number 1 after days were archived, or after an earlier loss.
    let mut first = None;
    let take = |record: Record| {
        first = Some(record.event.head.sequence);
        ControlFlow::Break(())
    };
    search(client, region, AuditFilter::default(), take).await?;
    let last = client.status_of(region).await?.audit.head.sequence;
    Ok(first.map_or(0, |first| last.saturating_add(1).saturating_sub(first)))
}

fn parse(line: &str) -> Option<Record> {
    let origin = serde_json::from_str::<Origin>(line).unwrap_or_default();
    let failover_from = origin.additional_event_data.and_then(|additional| additional.failover_from);
    Some(Record { line: line.to_owned(), event: Event::parse(line)?, agent: origin.user_agent, failover_from })
}
