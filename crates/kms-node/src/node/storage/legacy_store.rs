//! Gives stamps to a store that a version without them has written last; see `kms_core::recovery::legacy`. **This is frozen.**
//!
//! Versions 0.3 to 0.6 let such a version open the store again until `upgrade finish`. It ignores the rows of stamps, so they are
//! void afterwards. The sequence number of the regional log shows whether it has written.

use super::regional_rows;
use super::regional_writer::{SEQUENCE_KEY, STAMPED_SEQUENCE_KEY};
use crate::config::NodeConfig;
use crate::node::audit;
use crate::node::backups::backup_folder::BackupFolder;
use crate::node::backups::history;
use crate::node::keys::last_uses;
use crate::node::membership::review;
use kms_audit::{DiskVolume, Filter, LogFiles, LogName, TAIL_RECORDS_MAX};
use kms_core::recovery::legacy::stamp_store;
use kms_proto::regional_codec::{REMOVAL_PREFIX, STAMPS_PREFIX, UNSTAMPED_PREFIX, change_to_row, restoration_key};
use kms_service::Clock;
use kms_store::{Keyspace, Store, WriteBatch, scan_prefix};
use kms_types::Timestamp;
use std::sync::Arc;
use std::time::Duration;

/// Rows in one write.
const ROWS_AT_ONCE: usize = 1_000;

/// Stamps the store, unless this version has written it last. After a crash it begins again.
///
/// # Errors
/// Fails when the store does, or is damaged.
pub(crate) fn migrate(
    config: &NodeConfig,
    store: &dyn Store,
    folder: Option<&Arc<BackupFolder>>,
    clock: &dyn Clock,
) -> anyhow::Result<()> {
    let Some(sequence) = store.get(Keyspace::Regional, SEQUENCE_KEY)? else { return Ok(()) };
    if store.get(Keyspace::Regional, STAMPED_SEQUENCE_KEY)?.as_ref() == Some(&sequence) {
        return Ok(());
    }
    for prefix in [STAMPS_PREFIX, REMOVAL_PREFIX, UNSTAMPED_PREFIX] {
        let void = scan_prefix(store, Keyspace::Regional, &[prefix]).map(|row| Ok((row?.0, None)));
        write(store, &void.collect::<anyhow::Result<Vec<_>>>()?)?;
    }
    let since = last_uses::tracked_since(store, clock)?;
    let written = settle_age(config, store, folder, since)?.plus(Duration::from_millis(1));
    let is_restored =
        |key_id: &_| store.get(Keyspace::Regional, &restoration_key(key_id)).is_ok_and(|row| row.is_some());
    let rows = stamp_store(&regional_rows::load(store)?, (written, since), is_restored);
    let rows = rows.iter().map(change_to_row).map(|row| (row.key, row.value));
    write(store, &rows.chain([(STAMPED_SEQUENCE_KEY.to_vec(), Some(sequence))]).collect::<Vec<_>>())
}

/// Returns the time up to which the store has all changes of its Region. The earlier version may have started an older copy,
/// as after a machine's snapshot. Those runs do not count, because the copy would outrank every request that it has missed.
/// Also marks such a copy as lacking changes.
fn settle_age(
    config: &NodeConfig,
    store: &dyn Store,
    folder: Option<&Arc<BackupFolder>>,
    since: Timestamp,
) -> anyhow::Result<Timestamp> {
    let (history, requested) = (history::load(store, since)?, last_request(config));
    let copy = folder.and_then(|folder| folder.copy_evidence(&config.cluster_id, since));
    let doubt = copy.iter().map(|it| it.missed_at).chain(review::unreviewed_after(store)?).min();
    let Some((before, started)) = doubt.and_then(|time| history.as_ref()?.gap_after(time)) else {
        return Ok(requested.max(history.map(|it| it.last_backup)).unwrap_or(since));
    };
    if let Some((folder, copy)) = folder.zip(copy) {
        folder.record_started_copy(&copy, started, requested > Some(started))?;
    }
    Ok(before)
}

/// Returns the time of the last request in the audit log. The node's own events do not count: an older copy records its start
/// even if it ends at once.
fn last_request(config: &NodeConfig) -> Option<Timestamp> {
    let volume = Arc::new(DiskVolume::new(audit::directory(&config.data_dir)));
    let files = LogFiles::of(volume, LogName::new(config.cluster_id.clone(), config.region.clone())).ok()?;
    let records = kms_audit::tail(&files, &Filter::default(), TAIL_RECORDS_MAX).ok()?;
    let request = records.iter().rfind(|it| !it.event.source_address.ends_with(" Internal"));
    Some(request.or(records.first())?.event.time)
}

fn write(store: &dyn Store, rows: &[(Vec<u8>, Option<Vec<u8>>)]) -> anyhow::Result<()> {
    for rows in rows.chunks(ROWS_AT_ONCE) {
        let mut batch = WriteBatch::new();
        for (key, value) in rows.iter().cloned() {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.remove(key),
            }
        }
        store.write_durably(Keyspace::Regional, batch)?;
    }
    Ok(())
}
