//! Instance profiles. They give no access, because Meridian has no instances. Tools create one with each role.

use super::PolicyId;
use kms_types::{IamPath, Timestamp};
use std::collections::BTreeMap;

/// Most instance profiles in one account (AWS default quota of IAM).
pub const PROFILES_PER_ACCOUNT_MAX: usize = 1_000;

/// Identifies an instance profile. Its name follows the rules for a managed policy's.
pub type ProfileId = PolicyId;

/// An instance profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileEntry {
    /// Account and name.
    pub id: ProfileId,
    /// The unique ID, `AIPA…`.
    pub unique_id: String,
    /// The path.
    pub path: IamPath,
    /// When it was created.
    pub created_at: Timestamp,
    /// The unique ID of its role. The profile is empty if that role was deleted.
    pub role_id: Option<String>,
    /// Tags.
    pub tags: BTreeMap<String, String>,
}
