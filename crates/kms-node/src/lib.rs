//! The node of one Region. [`node::run`] builds its parts from a [`config::NodeConfig`] and serves until it is stopped.

pub mod config;
pub mod error;
pub mod grpc;
pub mod hardening;
pub mod listen;
pub mod logging;
pub mod node;
pub mod tls;

mod entropy;
mod metric;
mod signatures;
