//! The `meridian` binary: runs Regions, development clusters, and the commands with which people operate them.

mod cli;
mod exit;
mod output;

// Cargo.toml says why the binary depends on this crate without calling it.
use heck as _;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main()
}
