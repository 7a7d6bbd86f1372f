//! Reads the audit logs. [`Sources`] opens running Regions, data directories, mirrors and archives for the reader of
//! `kms-audit`, and [`Followers`] get new records as the Regions write them.

pub mod evidence;

mod followers;
mod region;
mod remote_volume;
mod sources;

pub use followers::{Followed, Followers, Members, Sink, position_of, resume_after};
pub use remote_volume::Progress;
pub use sources::{Opened, OwnLogs, Sources, read_evidence};

use crate::{Client, ClientError};
use kms_audit::{Filter, Head, RecordHash};
use kms_proto::cluster::v1::{AuditFilter, AuditPosition, TailAuditRequest};
use kms_types::{RegionName, Timestamp};

/// Converts a filter for a request to a Region.
pub fn asked(filter: &Filter) -> AuditFilter {
    AuditFilter {
        key_id: filter.key.as_ref().map(ToString::to_string).unwrap_or_default(),
        principal: filter.principal.clone().unwrap_or_default(),
        operation: filter.operation.clone().unwrap_or_default(),
        from_ms: filter.from.map(Timestamp::millis),
        to_ms: filter.to.map(Timestamp::millis),
        outcome: filter.outcome.as_ref().map(|outcome| outcome.as_str().to_owned()).unwrap_or_default(),
        request_id: filter.request_id.clone().unwrap_or_default(),
        only_failovers: filter.only_failovers,
    }
}

fn head_of(position: &AuditPosition) -> Option<Head> {
    Some(Head { sequence: position.sequence, hash: RecordHash::parse(&position.hash)? })
}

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
