//! Generates `src/generated` from `proto/`, without `protoc`. The test rewrites outdated files and then fails.

mod services;

use prost::Message as _;
use prost_build::{Config, Module};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

const FILES: &[&str] = &[
    "kms/v1/kms",
    "cluster/v1/cluster",
    "cluster/v1/copies",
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
    "cluster/v1/backup_folder",
    "cluster/v1/upgrade",
    "cluster/v1/operators",
    "cluster/v1/failover",
    "cluster/v1/inspection",
    "cluster/v1/volumes",
    "peer/v1/peer",
    "peer/v1/forwarding",
    "state/v1/state",
    "state/v1/backup",
    "state/v1/backup_folder",
];
const PACKAGES: [&str; 4] = ["cluster", "kms", "peer", "state"];
/// Compiled apart from the others, so that a node's reflection service does not list the plugin's service.
const KUBERNETES: &str = "kubernetes/v2.proto";
const CRATE: &str = env!("CARGO_MANIFEST_DIR");

#[test]
fn the_generated_code_matches_the_proto_files() {
    let mut rewritten = Vec::new();
    for (name, content) in generate() {
        let path = Path::new(CRATE).join("src/generated").join(&name);
        if std::fs::read(&path).ok().as_ref() != Some(&content) {
            std::fs::write(path, content).unwrap();
            rewritten.push(name);
        }
    }
    assert!(rewritten.is_empty(), "{rewritten:?} in src/generated were outdated and are rewritten; commit them");
}

/// Returns the name and the content of each file.
fn generate() -> Vec<(String, Vec<u8>)> {
    let root = Path::new(CRATE).join("../../proto");
    let descriptors =
        protox::compile(FILES.iter().map(|name| root.join(format!("meridian/{name}.proto"))), [&root]).unwrap();
    let mut files = vec![("descriptors.bin".to_owned(), descriptors.encode_to_vec())];
    let kubernetes = protox::compile([root.join(KUBERNETES)], [&root]).unwrap();
    let sources = descriptors.file.into_iter().chain(kubernetes.file);
    let requests = sources.map(|file| (Module::from_protobuf_package_name(file.package()), file));
    let modules = Config::new()
        .btree_map(["."])
        .bytes([".meridian.peer"])
        .service_generator(Box::new(services::Services))
        .generate(requests.collect())
        .unwrap();
    let own = PACKAGES.map(|it| (format!("meridian.{it}.v1"), format!("meridian/{it}"), format!("{it}/v1.rs")));
    let plugin = ("v2".to_owned(), "kubernetes".to_owned(), "kubernetes/v2.rs".to_owned());
    for (package, source, file) in own.into_iter().chain([plugin]) {
        let code = &modules[&Module::from_protobuf_package_name(&package)];
        let command = "cargo test -p kms-proto --test suite generated_code";
        let head = format!("//! Generated from `proto/{source}` by `{command}`. Do not edit.");
        files.push((file, formatted(&format!("{head}\n\n{code}"))));
    }
    files
}

fn formatted(code: &str) -> Vec<u8> {
    let mut rustfmt = Command::new("rustfmt");
    rustfmt.args(["--edition", "2024"]).current_dir(CRATE).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut rustfmt = rustfmt.spawn().unwrap();
    rustfmt.stdin.take().unwrap().write_all(code.as_bytes()).unwrap();
    let output = rustfmt.wait_with_output().unwrap();
    assert!(output.status.success(), "rustfmt refuses the generated code");
    output.stdout
}
