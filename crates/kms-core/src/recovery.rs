//! Everything that brings state back after a loss. `OVERVIEW.md` names the disaster that each module exists for.

pub mod backup;
pub mod backup_folder;
pub mod behind;
pub mod copies;
pub mod legacy;
pub(crate) mod lost_versions;
pub mod merge;
pub mod quarantine;
pub mod restore;
pub mod stale;
pub mod survivors;
