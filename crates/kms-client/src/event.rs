//! Progress, as the callback of a client receives it.

use crate::ClientError;
use kms_types::RegionName;
use std::fmt;

/// Something that happens during a call. `Display` gives one line for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// These Regions are slow to answer.
    Waiting(Vec<RegionName>),
    /// The Region that was asked does not know an alias, but another one does.
    AliasResolved {
        /// The Region that has the alias.
        region: RegionName,
        /// The alias as the caller named it.
        alias: String,
        /// The key to which it points there.
        key_id: String,
    },
    /// This many keys have another primary Region now.
    PrimariesMoved(usize),
    /// What a procedure does or waits for.
    Step(String),
    /// A call has failed, and the procedure continues.
    Setback(ClientError),
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waiting(regions) => {
                let regions: Vec<&str> = regions.iter().map(RegionName::as_str).collect();
                write!(f, "Waiting for an answer of {} …", regions.join(", "))
            }
            Self::AliasResolved { region, alias, key_id } => write!(f, "In {region}, {alias} is the key {key_id}."),
            Self::PrimariesMoved(count) => {
                write!(f, "The primary Region of {} has moved.", crate::text::counted(count, "key"))
            }
            Self::Step(text) => write!(f, "{text} …"),
            Self::Setback(error) => error.fmt(f),
        }
    }
}
