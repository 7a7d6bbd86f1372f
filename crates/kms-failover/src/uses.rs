//! What an application does with a key, and why that can stop with a Region although the key's material survives.

use std::fmt;

/// One caller doing one operation with one key, named in one way.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Use {
    /// The user or role, such as `role/billing`.
    pub caller: String,
    /// The alias or the key ID. `ReEncrypt` has two keys, and some operations have none.
    pub keys: Vec<String>,
    /// The name of the operation.
    pub operation: &'static str,
}

/// Why no other Region serves a use. `Display` gives the sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Only one Region has the key.
    NoReplica {
        /// The key as the caller names it.
        key: String,
        /// That Region.
        home: String,
        /// Whether the key can be replicated.
        is_multi_region: bool,
    },
    /// The key has a replica, but the alias is missing there or names another key.
    AliasDiffers {
        /// The alias.
        alias: String,
        /// The Region of the replica.
        region: String,
    },
    /// A Region refuses the call.
    Refused {
        /// That Region.
        region: String,
        /// AWS's error code.
        code: String,
    },
}

impl Cause {
    /// Returns what removes the cause, as a sentence.
    #[must_use]
    pub fn repair(&self) -> String {
        match self {
            Self::NoReplica { is_multi_region: true, .. } => {
                "Replicate the key to another Region, and give the replica the same alias and permissions.".to_owned()
            }
            Self::NoReplica { is_multi_region: false, .. } => {
                "Use a multi-Region key with a replica, and re-encrypt the data with it.".to_owned()
            }
            Self::AliasDiffers { alias, region } => format!("Point {alias} to the replica in {region}."),
            Self::Refused { region, code } => match code.as_str() {
                "AccessDeniedException" => {
                    format!("Allow the call in {region} too. Each replica has its own ARN, key policy and grants.")
                }
                "NotFoundException" => format!("Name a key that {region} has. An ARN is valid only in its own Region."),
                "DisabledException" | "KMSInvalidStateException" => format!("Enable the key in {region}."),
                _ => format!("Compare this call and its key in {region} with those that succeed."),
            },
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoReplica { key, home, .. } => write!(f, "{key} has no replica outside {home}."),
            Self::AliasDiffers { alias, region } => write!(f, "{alias} does not name the key's replica in {region}."),
            Self::Refused { region, code } => write!(f, "{region} refuses the call with {code}."),
        }
    }
}
