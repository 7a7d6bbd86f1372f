//! The `meridian` binary: runs Regions, development clusters, and the commands with which people operate them.

mod cli;
mod dev;
mod exit;
mod output;
mod partition;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main()
}
