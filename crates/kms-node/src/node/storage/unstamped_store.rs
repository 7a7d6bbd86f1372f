//! Gives stamps to a store that a version without them has written last; see `kms_core::recovery::unstamped`.
//!
//! Until `upgrade finish`, that version can open the store again. It ignores the rows of stamps, so they are void
//! afterwards. The sequence number of the regional log shows whether it has written.

use super::regional_rows;
use super::regional_writer::{SEQUENCE_KEY, STAMPED_SEQUENCE_KEY};
use crate::config::NodeConfig;
use crate::node::audit;
use crate::node::backups::history;
use crate::node::keys::last_uses;
use kms_audit::{DiskVolume, Filter, LogFiles, LogName};
use kms_core::recovery::unstamped::stamp_store;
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
pub(crate) fn migrate(config: &NodeConfig, store: &dyn Store, clock: &dyn Clock) -> anyhow::Result<()> {
    let Some(sequence) = store.get(Keyspace::Regional, SEQUENCE_KEY)? else { return Ok(()) };
    if store.get(Keyspace::Regional, STAMPED_SEQUENCE_KEY)?.as_ref() == Some(&sequence) {
        return Ok(());
    }
    for prefix in [STAMPS_PREFIX, REMOVAL_PREFIX, UNSTAMPED_PREFIX] {
        let void = scan_prefix(store, Keyspace::Regional, &[prefix]).map(|row| Ok((row?.0, None)));
        write(store, &void.collect::<anyhow::Result<Vec<_>>>()?)?;
    }
    let since = last_uses::tracked_since(store, clock)?;
    let written = last_record(config).max(history::last_made(store)?).unwrap_or(since).plus(Duration::from_millis(1));
    let is_restored =
        |key_id: &_| store.get(Keyspace::Regional, &restoration_key(key_id)).is_ok_and(|row| row.is_some());
    let rows = stamp_store(&regional_rows::load(store)?, (written, since), is_restored);
    let rows = rows.iter().map(change_to_row).map(|row| (row.key, row.value));
    write(store, &rows.chain([(STAMPED_SEQUENCE_KEY.to_vec(), Some(sequence))]).collect::<Vec<_>>())
}

/// Returns the time of the last audit record, which follows every request that has changed the store.
fn last_record(config: &NodeConfig) -> Option<Timestamp> {
    let volume = Arc::new(DiskVolume::new(audit::directory(&config.data_dir)));
    let files = LogFiles::of(volume, LogName::new(config.cluster_id.clone(), config.region.clone())).ok()?;
    Some(kms_audit::tail(&files, &Filter::default(), 1).ok()?.pop()?.event.time)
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
