//! Follows the audit log of a Region.

use crate::{Client, ClientError};
use kms_proto::cluster::v1::{AuditFilter, TailAuditRequest};
use kms_types::RegionName;

/// Passes the last `count` matching records to `take`, and then each new one. The Region records the call once.
///
/// Returns why the stream has ended. It has no deadline: there may be no record for long, and keep-alive detects a
/// Region that fails.
pub async fn follow(
    client: &Client,
    region: &RegionName,
    filter: AuditFilter,
    count: u32,
    mut take: impl FnMut(Vec<String>),
) -> ClientError {
    let request = TailAuditRequest { filter: Some(filter), count, follow: true, ..TailAuditRequest::default() };
    let opened = async { client.ask(region, client.audit(region)?.tail_audit(request)).await };
    let mut pages = match opened.await {
        Ok(pages) => pages,
        Err(error) => return error,
    };
    loop {
        match pages.message().await {
            Ok(Some(page)) => take(page.records),
            Ok(None) => return ClientError::unavailable(format!("Region {region} has ended the stream")),
            Err(status) => return ClientError::from_status(region, &status),
        }
    }
}
