//! Reads records from an audit mirror on this machine, which also has those of lost disks and dead Regions.

use kms_audit::{Filter, MirrorDirectory, WantedOutcome, tail_while};
use kms_proto::cluster::v1::AuditFilter;
use kms_types::{KeyId, RegionName, Timestamp};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// Longest search, as in a Region.
const DEADLINE: Duration = Duration::from_secs(20);

/// Returns a Region's last `count` matching records, without those of its `skipped` newest copies. Blocks.
pub(crate) fn last(
    mirror: &Path,
    region: &RegionName,
    skipped: usize,
    asked: &AuditFilter,
    count: usize,
) -> io::Result<Vec<String>> {
    let text = |value: &String| (!value.is_empty()).then(|| value.clone());
    let filter = Filter {
        key: text(&asked.key_id).map(|id| KeyId::parse(&id)).transpose().map_err(io::Error::other)?,
        principal: text(&asked.principal),
        operation: text(&asked.operation),
        from: asked.from_ms.map(Timestamp::from_millis),
        to: asked.to_ms.map(Timestamp::from_millis),
        outcome: text(&asked.outcome).as_deref().map(WantedOutcome::parse),
        request_id: text(&asked.request_id),
        only_failovers: asked.only_failovers,
    };
    let (mut lines, deadline) = (Vec::new(), Instant::now() + DEADLINE);
    for log in
        MirrorDirectory::logs(mirror)?.iter().rev().filter(|log| log.files.log().region() == region).skip(skipped)
    {
        let found = tail_while(&log.files, &filter, count - lines.len(), &|| Instant::now() < deadline)?;
        lines.extend(found.into_iter().map(|found| found.text));
    }
    Ok(lines)
}
