//! Tests of the service through its public functions: one Region, several Regions, and disconnected Regions.

#![expect(clippy::unwrap_used, clippy::panic, reason = "a step that fails is the result of the test")]

mod aliases;
mod authorisation;
mod check_order;
mod condition_keys;
mod cryptography;
mod custom_key_stores;
mod data_key_pairs;
mod data_keys;
mod deletion;
mod directory_limits;
mod faults;
mod grant_decisions;
mod grants;
mod identifiers;
mod imports;
mod key_kinds;
mod key_quota;
mod key_states;
mod key_uses;
mod last_usage;
mod listing;
mod macs;
mod names;
mod overload;
mod policies;
mod policy_decisions;
mod promotion;
mod recipient;
mod replication;
mod residency;
mod restore;
mod rotation;
mod rsa_encryption;
mod session_keys;
mod set_deletion;
mod set_imports;
mod set_rotation;
mod shared_secrets;
mod signatures;
mod state_matrix;
mod support;
mod tags;
mod unresolved;
mod update_primary;
