//! The rules for data from below format level 9: stores, backups, folders and kept properties of 0.1, 0.2 and 0.3.
//!
//! This module is the border of recovery. Other modules call it where such data can arrive, and deal only with stamps and
//! lineages themselves. A node supplies the facts in `storage/legacy_store.rs` and `backup_folder/legacy_copy.rs`.
//!
//! **These rules are frozen.** Their tests must keep passing, and they get no further cases.
//! CHANGELOG.md#data-of-earlier-versions lists their known limits.
//!
//! | module | the data lacks | rule |
//! | --- | --- | --- |
//! | `unstamped`, `generation`, `store_history` | stamps | it gets the time of its last write |
//! | `stamping` | stamps and tombstones | how far a restore trusts such a source |
//! | `imports` | the reason why an import is missing | a restore asks, and an older copy holds the material as expired |
//! | `dispute` | stamps in the control log | a restore asks which side wins |
//! | `kinship`, `answer` | the beginning of a replica | a restore asks whether two states are of one replica |

mod answer;
mod dispute;
mod generation;
mod imports;
mod kinship;
mod stamping;
mod store_history;
mod unstamped;

pub use answer::{Answer, ReplicaName};
pub use dispute::Preference;
pub use generation::Generation;
pub(crate) use generation::LostImports;
pub(super) use kinship::{Kinship, obstacle_to_succession};
pub use stamping::Stamping;
pub use store_history::StoreHistory;
pub(crate) use unstamped::{OlderCopy, is_from_replay, migrated_expiries};
pub use unstamped::{lacks_stamps, presumed_expiries, stamp_store, stamps};
