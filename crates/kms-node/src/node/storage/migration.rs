//! Refuses a data directory from below the floor, unless the operator has asked for its migration.
//!
//! This version writes only its own formats, so the earlier one cannot open the directory once a node has run on it.

use crate::config::NodeConfig;
use crate::error::NodeError;
use kms_core::control::FormatLevel;
use kms_store::Store;

/// Checks that a node may start on the store. Writes nothing.
///
/// # Errors
/// Names the steps of the migration. Also fails when the store does.
pub(crate) fn check(config: &NodeConfig, store: &dyn Store) -> anyhow::Result<()> {
    let Some(FormatLevel(level)) = kms_control::level_to_migrate(store)? else { return Ok(()) };
    if config.migrates {
        tracing::warn!(level, "this data directory is being migrated; `meridian upgrade finish` ends that");
        return Ok(());
    }

    let (directory, floor) = (config.data_dir.display(), FormatLevel::FLOOR.0);
    Err(NodeError::configuration(format!(
        "{directory} has format level {level}, and this version runs at level {floor} or later. No data was changed.

If the cluster runs version 0.6, start that version again, and run its `meridian upgrade finish` first.
Otherwise migrate the cluster (docs/upgrades.md#migrate-a-cluster):
  1. Stop all Regions. Before that, resolve what the former version's `meridian status` reports.
  2. Copy their data directories and backup folders. A rollback needs these copies.
  3. Start each Region once with `meridian node --migrate`, or with MERIDIAN_MIGRATE=true.
  4. Run `meridian upgrade finish`.
If the other Regions are at level {floor} or later already, leave them running, and take steps 2 and 3 for this Region alone."
    ))
    .into())
}
