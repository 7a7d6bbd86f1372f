//! The harness for tests with real processes: clusters of the real binary, real clients, fault injection, and
//! inspection of the data on disk. Used by `e2e`, `chaos` and the measurements; never shipped.
//!
//! Only `offline` and `saved`, which open the store of a stopped Region, know anything about the product's internals.
#![expect(clippy::missing_panics_doc, reason = "a failed step of a test is its result")]

pub mod authority;
pub mod aws;
pub mod backup_folder;
pub mod binary;
pub mod cli;
pub mod cluster;
pub mod collector;
pub mod deleted_replica;
pub mod http1;
pub mod installed;
pub mod keys;
pub mod kubernetes_plugin;
pub mod linearise;
pub mod mutual_tls;
pub mod offline;
pub mod panics;
pub mod ports;
pub mod random;
pub mod recording;
pub mod released;
pub mod requests;
pub mod saved;
pub mod search;
pub mod sigv4;
pub mod skipping;
pub mod waiting;

// Only `power_cut` needs this crate, but a dev-dependency cannot be optional.
#[cfg(feature = "slow")]
use fuser as _;

pub use aws::{Kms, Refusal, blob, refused};
pub use cluster::{AP, Cluster, ClusterOptions, EU, REGIONS, Shared, US};
pub use skipping::skip;
pub use waiting::{avoid_midnight, eventually, eventually_within};
