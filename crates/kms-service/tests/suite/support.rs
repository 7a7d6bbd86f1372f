//! Simulated ports of the service: a control log shared by several Regions of one process, a regional log per Region,
//! and a clock that the test sets. They apply the real state machines; nothing of the service itself is replaced.

mod authentication;
mod cluster;
mod control_log;
mod importing;
pub(crate) mod management;
pub(crate) mod principals;
mod regional_log;
mod sources;
pub(crate) mod uses;

pub(crate) use authentication::authenticate;
pub(crate) use cluster::{ACCOUNT, Cluster, OTHER_ACCOUNT, admin, admin_of, region, unprivileged, user};
pub(crate) use control_log::Link;
pub(crate) use importing::wrap;
pub(crate) use sources::{Dry, TestClock};
