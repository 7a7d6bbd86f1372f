//! Gauges of the backup folder, and of keys that are in no backup.

use super::super::handles::Handles;
use super::gauge::gauge;

/// Sets the gauges. Those of the folder are 0 without one.
pub(super) fn observe(node: &Handles) {
    let folder = node.backups.folder.as_ref();
    let status = folder.map(|folder| folder.status()).unwrap_or_default();
    gauge(
        "meridian_backup_folder_failed",
        "1 while the backup folder cannot be written and new key material is refused",
        !status.refusal.is_empty(),
    );
    gauge(
        "meridian_backup_folder_behind",
        "1 while the backup folder may lack acknowledged changes, or a full backup cannot be written to it",
        folder.is_some_and(|folder| !folder.is_current()) || !status.full_backup_fault.is_empty(),
    );
    gauge(
        "meridian_backup_folder_unrestored_generations",
        "Generations in the backup folder with changes that this store has not merged",
        status.unrestored_generations.len(),
    );

    let is_counted = node.backups.placement.is_required();
    gauge(
        "meridian_keys_without_backup",
        "Keys with material that is on this Region's disk only, and in no backup; 0 with backup.required = false",
        if is_counted { node.backups.keys_without_backup(node.service.published()) } else { 0 },
    );
}
