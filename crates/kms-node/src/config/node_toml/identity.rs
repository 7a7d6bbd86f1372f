//! `[identity]`: the directory of principals.

use super::{Checker, parse_duration};
use serde::Deserialize;
use std::time::Duration;

/// Lease on the directory of principals when the file names none.
const IDENTITY_LEASE_DEFAULT: Duration = Duration::from_secs(3_600);
/// Shortest lease: a confirmation takes a few round trips between Regions.
pub const IDENTITY_LEASE_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawIdentity {
    pub(super) lease: Option<String>,
}

impl Checker {
    pub(super) fn identity_lease(&mut self, value: Option<String>) -> Option<Duration> {
        let Some(value) = value else { return Some(IDENTITY_LEASE_DEFAULT) };
        match parse_duration(&value) {
            Some(lease) if lease >= IDENTITY_LEASE_MIN => Some(lease),
            Some(_) => {
                self.problem("identity.lease", "must be 1s or more");
                None
            }
            None => {
                self.problem("identity.lease", format!("`{value}` is not a length of time such as 1h, 90s or 24h"));
                None
            }
        }
    }
}
