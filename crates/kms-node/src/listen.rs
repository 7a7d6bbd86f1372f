//! Shared code of all listeners: limits on connections, and a deadline for connections without a request.
//!
//! A client that sends nothing, or sends slowly, can only lose its own connection. When the limit is reached, a new
//! connection replaces the one that has been without a request for longest.

mod connections;
mod descriptors;
mod guarded;
mod proxies;
mod stopping;
mod usage;

pub(crate) use connections::turn_away;
pub use connections::{Connections, ListenerLimits, accept};
pub(crate) use descriptors::OPERATIONS_CONNECTIONS_MAX;
pub use descriptors::fit;
pub use guarded::Guarded;
pub(crate) use proxies::Proxies;
pub(crate) use stopping::Stopping;
pub use usage::{InUse, Timeouts, Usage};

#[cfg(test)]
mod tests;
