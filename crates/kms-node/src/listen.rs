//! Shared code of all listeners: limits on connections and requests, and a deadline for connections without a request.
//!
//! A client that sends nothing, or sends slowly, can only lose its own connection. When the limit is reached, a new
//! connection replaces the one that has been without a request for longest.

mod admission;
mod descriptors;
mod guarded;
mod places;
mod proxies;
mod stopping;
mod usage;

pub(crate) use admission::Admission;
pub(crate) use descriptors::OPERATIONS_CONNECTIONS_MAX;
pub use descriptors::fit;
pub use guarded::Guarded;
pub(crate) use places::turn_away;
pub use places::{Connections, Door, accept};
pub(crate) use proxies::Proxies;
pub(crate) use stopping::Stopping;
pub use usage::{InUse, Patience, Usage};

#[cfg(test)]
mod tests;
