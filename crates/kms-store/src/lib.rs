//! Durable key-value storage: five keyspaces, atomic batches, and a barrier that survives a power cut.
//!
//! The Raft log, the control state, the regional state and the node's own rows are stored here as bytes, whose meaning
//! this crate does not know. No other crate names sled, so that it can be replaced.
//!
//! Invariants:
//! - A write counts as durable only after sled has flushed its log **and** the kernel has synced the file.
//! - After one failed flush or sync every later write and barrier fails (fail-stop); only a restart clears it.
//! - No value ever spills into sled's blob files, which the barrier would not cover.
//! - There is no async code here. Callers run slow calls on threads that may block.
//!
//! `OVERVIEW.md` beside this crate has the contract, the write flow, recovery and the failures.

mod committer;
mod error;
mod layout;
mod memory_store;
mod rows;
mod sled_store;
mod store;
mod unsynced;

pub use error::{Corruption, StoreError};
pub use memory_store::MemoryStore;
pub use sled_store::{SledStore, StoreOptions};
pub use store::{DurableCallback, Keyspace, Row, Store, WriteBatch, scan_prefix, scan_range};
