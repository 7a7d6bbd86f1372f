//! The regional state in the store: it is loaded at the start, and one thread writes all changes to it.

pub(crate) mod legacy_store;
pub(super) mod migration;
pub(crate) mod regional_rows;
pub(crate) mod regional_writer;
mod revoked_grants;
pub(crate) mod start_reserve;
