//! The regional state, which belongs to a single Region.

mod apply;
mod command;
mod deadlines;
mod grant;
mod grant_origin;
mod grants;
mod last_use;
mod outcome;
mod record;
mod stamps;
mod state;
mod suspended;

pub use command::{
    CreateKey, CreateReplica, ExpectMaterial, GrantRange, ImportMaterial, InstallMaterial, Merge, NewMaterial,
    RegionalBody, RegionalCommand, RotateMaterial, ScheduleDeletion, SetAlias,
};
pub use grant::{GrantConstraints, GrantPrincipal, GrantRecord, NewGrant};
pub use grant_origin::grant_id_in;
pub use last_use::LastUse;
pub use outcome::{RegionalApplied, RegionalChange, RegionalOutcome, RegionalRefusal};
pub use record::{AliasRecord, Expiry, ImportedMaterial, KeyRecord, Lifecycle, LocalMaterial};
pub use stamps::{KeyStamps, Lineage, Mark, Property, Removal, Stamp, TOMBSTONES_KEPT_FOR};
pub use state::{RegionalLoader, RegionalState};
pub use suspended::{Resolution, ScheduledDestruction};
