//! The end-to-end tests of the default run: a development cluster, a chaos verdict, a failover and an installation.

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
