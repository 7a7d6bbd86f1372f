//! The end-to-end tests of the default run: a development cluster, a chaos verdict, a failover and an installation.
#![expect(clippy::unwrap_used, clippy::panic, reason = "a failed step of a test is its result")]

mod every_pair;
mod findings;
mod installed;
mod metrics;
mod one_command;
mod promotion;
mod ready;
mod verdict;
mod walk;
mod whole_region;
