//! Shared code of all listeners: limits on connections, a deadline for connections without a request, and a limit on
//! the bytes of request bodies.
//!
//! A client that sends nothing, or sends slowly, can only lose its own connection. When the limit is reached, a new
//! connection replaces the one that has been without a request for longest.

mod admission;
mod bodies;
mod descriptors;
mod guarded;
mod header_names;
mod places;
mod proxies;
mod server;
mod streams;
mod usage;

pub(crate) use admission::Admission;
pub(crate) use bodies::{Allowance, Bodies, BodyError, Held, discard};
pub(crate) use descriptors::{OPERATIONS_CONNECTIONS_MAX, fit};
pub(crate) use guarded::Guarded;
pub(crate) use header_names::HeaderNames;
pub(crate) use places::{Door, accept, turn_away};
pub(crate) use proxies::Proxies;
pub(crate) use server::{Socket, http_server, plain_http_server, serve_http};
pub(crate) use usage::{Patience, Usage};

#[cfg(test)]
mod tests;
