//! The regional state, which belongs to a single Region.

mod amendment;
mod apply;
mod command;
mod deadlines;
mod grant;
mod grants;
mod held;
mod last_use;
mod outcome;
mod record;
mod restore;
mod state;

pub use amendment::{Amend, Amendment, RowChange};
pub use command::{
    CreateKey, CreateReplica, ExpectMaterial, ImportMaterial, InstallMaterial, NewMaterial, RegionalBody,
    RegionalCommand, RotateMaterial, ScheduleDeletion, SetAlias,
};
pub use grant::{GrantConstraints, GrantPrincipal, GrantRecord, NewGrant};
pub use held::{Adoption, KeyDate, Resolution};
pub use last_use::LastUse;
pub use outcome::{RegionalApplied, RegionalChange, RegionalOutcome, RegionalRefusal};
pub use record::{AliasRecord, ImportedMaterial, KeyRecord, Lifecycle, LocalMaterial};
pub use restore::{Restoration, RestoreKey};
pub use state::{RegionalLoader, RegionalState};
