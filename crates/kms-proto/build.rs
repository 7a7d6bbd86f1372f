//! Generates the RPC and storage code from `proto/`. Written in Rust only, so that building needs no `protoc`.

#[path = "build/services.rs"]
mod services;

use std::error::Error;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    // Read when the script runs: a compiled script may be shared by several working trees.
    let root = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").ok_or("cargo sets CARGO_MANIFEST_DIR")?);
    let root = root.join("../../proto");
    println!("cargo::rerun-if-changed={}", root.display());
    let files = [
        "kms/v1/kms",
        "cluster/v1/cluster",
        "cluster/v1/drills",
        "cluster/v1/identity",
        "cluster/v1/recovery",
        "cluster/v1/region_keys",
        "cluster/v1/roles",
        "cluster/v1/residency",
        "cluster/v1/access",
        "cluster/v1/audit",
        "cluster/v1/members",
        "cluster/v1/backup",
        "cluster/v1/upgrade",
        "peer/v1/peer",
        "state/v1/state",
        "state/v1/backup",
    ]
    .map(|name| root.join(format!("meridian/{name}.proto")));
    let descriptors = protox::compile(files, [&root])?;
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo sets OUT_DIR")?);
    std::fs::write(out.join("meridian_descriptor.bin"), protox::prost::Message::encode_to_vec(&descriptors))?;
    prost_build::Config::new()
        .btree_map(["."])
        .bytes([".meridian.peer"])
        .service_generator(Box::new(services::Services))
        .compile_fds(descriptors)?;
    Ok(())
}
