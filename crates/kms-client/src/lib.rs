//! A typed client for the operators of a cluster. It never prints, prompts or exits.
//!
//! A [`Client`] holds the connections. The modules [`status`], [`members`], [`keys`] and [`copies`] read. The modules
//! [`promote`], [`rotation`], [`add`], [`replace`], [`remove`], [`trust`], [`recover`], [`restore`] and [`upgrade`] each have a
//! `plan`, which changes nothing, and an `apply`, which carries out that plan. OVERVIEW.md has the rules.

pub mod access;
pub mod add;
pub mod advice;
pub mod attention;
pub mod audit;
pub mod cluster;
pub mod copies;
pub mod disable;
pub mod failover;
pub mod fault_tolerance;
pub mod impact;
pub mod keys;
pub mod members;
pub mod operators;
pub mod paging;
pub mod promote;
pub mod readiness;
pub mod recover;
pub mod remove;
pub mod replace;
pub mod restore;
pub mod rotation;
pub mod status;
pub mod text;
pub mod trust;
pub mod upgrade;
pub mod watch;

mod client;
mod error;
mod event;
mod majority;
#[cfg(test)]
mod send_check;
mod serialise;
mod states;

pub use client::{Answer, Client};
pub use cluster::Cluster;
pub use error::{ClientError, ErrorKind, Result};
pub use event::Event;
pub use majority::Majority;
pub use states::{Doubt, FolderState, HolderState, RaftRole, Role, Standing};
