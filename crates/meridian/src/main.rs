//! The `meridian` binary: runs Regions, development clusters, and the commands with which people operate them.

// `json!` recurses for each member, and the status of a Region has many.
#![recursion_limit = "256"]

mod checkpoint_copy;
mod cli;
mod config;
mod dev;
mod error;
mod exit;
mod grpc;
mod hardening;
mod listen;
mod logging;
mod metric;
mod node;
mod output;
mod partition;
mod signatures;
mod tls;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main()
}
