//! Refuses nodes that are older than the previous release. No other module has a case for them.
//!
//! Every status is checked as it arrives, so most commands need no further call. The others check after a node has
//! refused a call that it does not know, or before a call whose options an old node would ignore.

use crate::status::RegionStatus;
use crate::{Client, ClientError, Result};
use kms_core::control::FormatLevel;
use kms_proto::cluster::v1::{StatusRequest, StatusResponse};
use kms_types::RegionName;

/// Converts the status of a node, unless its version is too old.
///
/// The level in force does not count: it is lower while a supported version migrates old data.
pub(crate) fn checked(region: &RegionName, status: StatusResponse) -> Result<RegionStatus> {
    if status.readable_format_level >= Some(FormatLevel::FLOOR.0) {
        return Ok(status.into());
    }
    Err(ClientError::failed(format!(
        "{region} runs Meridian {}, and this command needs 0.6 or later: upgrade that Region \
         (docs/upgrades.md#migrate-a-cluster), or use the command of its version",
        status.version
    )))
}

impl Client {
    /// Fails unless the Region answers and runs a supported version.
    pub(crate) async fn check_version(&self, region: &RegionName) -> Result<()> {
        self.status_of(region).await.map(drop)
    }

    /// Returns the error of the version check; `None` if the Region passes it, or does not report its status.
    pub(super) async fn version_error(&self, region: &RegionName) -> Option<ClientError> {
        let mut operator = self.operator(region).ok()?;
        let answer = tokio::time::timeout(self.answer_timeout(), operator.status(StatusRequest {})).await;
        checked(region, answer.ok()?.ok()?.into_inner()).err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(version: &str, readable_format_level: Option<u32>, format_level: Option<u32>) -> Result<RegionStatus> {
        let status =
            StatusResponse { version: version.to_owned(), readable_format_level, format_level, ..Default::default() };
        checked(&RegionName::parse("eu-west-1").unwrap(), status)
    }

    #[test]
    fn a_node_before_the_previous_release_is_refused_with_what_to_upgrade() {
        for (version, level) in [("0.1.0", None), ("0.5.0", Some(10))] {
            let error = check(version, level, level).unwrap_err();
            let expected = format!("eu-west-1 runs Meridian {version}, and this command needs 0.6 or later: upgrade");
            assert!(error.is_refusal() && error.to_string().starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn the_previous_release_and_a_node_that_migrates_old_data_are_accepted() {
        check("0.6.0", Some(11), Some(11)).unwrap();
        let migrating = check("1.0.0", Some(FormatLevel::LATEST.0), Some(3)).unwrap();
        assert_eq!(migrating.format_level, Some(3));
    }
}
