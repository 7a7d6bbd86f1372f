//! Every operation with the AWS SDK: results, errors, and the effect of key states.

mod access;
mod aliases;
mod cryptography;
mod key_states;
mod keys;
mod multi_region;
mod policies;
mod rotation;
mod tags;

use meridian_tests::{Cluster, Shared};
use std::sync::{Mutex, Weak};

/// Returns the cluster that all these tests share. Each test uses its own keys.
pub(crate) fn cluster() -> Shared {
    static CLUSTER: Mutex<Weak<Cluster>> = Mutex::new(Weak::new());
    Shared::get_or_start(&CLUSTER)
}

/// Returns the ARN of a key in the development account.
pub(crate) fn arn(region: &str, key_id: &str) -> String {
    format!("arn:aws:kms:{region}:111122223333:key/{key_id}")
}

/// Returns the ARN of an alias in the development account.
pub(crate) fn alias_arn(region: &str, name: &str) -> String {
    format!("arn:aws:kms:{region}:111122223333:{name}")
}

/// A valid key ID that no key has.
pub(crate) const NO_KEY: &str = "00000000-0000-4000-8000-000000000000";
