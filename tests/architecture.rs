//! Checks the dependencies between crates, as `cargo metadata` reports them, and rules for all source files.
//!
//! A new dependency between crates, or a second user of a heavy library, changes the architecture: add it to the tables
//! here, and to ARCHITECTURE.md with its reason.
#![expect(clippy::unwrap_used, reason = "a step that fails is the result of the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Each crate of the workspace with exactly those crates of the workspace that it imports.
const OURS: [(&str, &[&str]); 21] = [
    ("kms-types", &[]),
    ("kms-crypto", &["kms-types"]),
    ("kms-policy", &["kms-types"]),
    ("kms-attestation", &["kms-types"]),
    ("kms-web-identity", &["kms-types"]),
    ("kms-core", &["kms-types"]),
    ("kms-store", &[]),
    ("kms-http", &[]),
    ("kms-files", &[]),
    ("kms-tls", &["kms-files", "kms-types"]),
    ("kms-audit", &["kms-types"]),
    ("kms-figures", &["kms-types"]),
    ("kms-proto", &["kms-core", "kms-types"]),
    (
        "kms-service",
        &["kms-attestation", "kms-audit", "kms-core", "kms-crypto", "kms-policy", "kms-types", "kms-web-identity"],
    ),
    ("kms-aws", &["kms-audit", "kms-figures", "kms-service", "kms-types"]),
    ("kms-control", &["kms-core", "kms-proto", "kms-service", "kms-store", "kms-types"]),
    (
        "kms-node",
        &[
            "kms-audit",
            "kms-aws",
            "kms-control",
            "kms-core",
            "kms-crypto",
            "kms-figures",
            "kms-files",
            "kms-http",
            "kms-policy",
            "kms-proto",
            "kms-service",
            "kms-store",
            "kms-tls",
            "kms-types",
        ],
    ),
    (
        "meridian",
        &[
            "kms-audit",
            "kms-aws",
            "kms-control",
            "kms-core",
            "kms-crypto",
            "kms-files",
            "kms-http",
            "kms-node",
            "kms-policy",
            "kms-proto",
            "kms-service",
            "kms-store",
            "kms-tls",
            "kms-types",
        ],
    ),
    ("kms-sim", &["kms-core", "kms-proto", "kms-types"]),
    ("kms-enclave-sim", &[]),
    (
        "meridian-tests",
        &["kms-audit", "kms-core", "kms-crypto", "kms-enclave-sim", "kms-proto", "kms-store", "kms-types"],
    ),
];

/// Crates of the workspace that only the tests of a crate import.
const OURS_IN_TESTS: [(&str, &[&str]); 5] = [
    ("kms-attestation", &["kms-enclave-sim"]),
    ("kms-aws", &["kms-core", "kms-crypto", "kms-enclave-sim"]),
    ("kms-crypto", &["kms-enclave-sim"]),
    ("kms-service", &["kms-enclave-sim"]),
    ("kms-web-identity", &["kms-enclave-sim"]),
];

/// Libraries that only these crates may import, including their tests.
const OWNERS: [(&str, &[&str]); 19] = [
    ("sled", &["kms-store"]),
    ("openraft", &["kms-control"]),
    ("rustls", &["kms-tls", "kms-node", "meridian", "meridian-tests"]),
    ("tokio-rustls", &["kms-tls", "kms-node", "meridian", "meridian-tests"]),
    ("rcgen", &["kms-enclave-sim", "kms-tls", "meridian"]),
    ("rustls-webpki", &["kms-attestation"]),
    ("jsonwebtoken", &["kms-web-identity"]),
    ("ciborium", &["kms-attestation", "kms-aws", "kms-enclave-sim"]),
    ("hyper", &["kms-http", "kms-node", "meridian", "meridian-tests"]),
    ("clap", &["meridian"]),
    ("prometheus", &["kms-node"]),
    ("opentelemetry", &["kms-node"]),
    ("toml", &["kms-files", "kms-node", "meridian"]),
    ("tonic", &["kms-control", "kms-proto", "kms-tls", "kms-node", "meridian", "meridian-tests"]),
    // JSON occurs in AWS's protocol, policy documents, audit records, keys of identity providers and the output of
    // commands.
    (
        "serde_json",
        &["kms-audit", "kms-aws", "kms-policy", "kms-web-identity", "kms-node", "meridian", "meridian-tests"],
    ),
    ("flate2", &["kms-audit"]),
    ("hpke", &["kms-crypto"]),
    ("argon2", &["kms-crypto"]),
    ("anyhow", &["kms-node", "meridian", "meridian-tests"]),
];

/// Libraries that a crate must not import, not even through a feature: those that log, serialise, wait or read a clock.
const NEVER: [(&str, &[&str]); 11] = [
    ("kms-types", &["tokio", "tracing", "rand", "serde"]),
    ("kms-crypto", &["serde", "serde_json", "tracing", "log", "tokio", "rand"]),
    ("kms-attestation", &["tokio", "tracing", "rand", "rand_core", "getrandom", "jiff"]),
    ("kms-web-identity", &["tokio", "tracing", "rand", "rand_core", "getrandom", "jiff"]),
    ("kms-policy", &["tokio", "tracing", "jiff"]),
    ("kms-core", &["tokio", "tracing", "rand", "rand_core", "getrandom", "jiff", "serde", "prost"]),
    ("kms-store", &["tokio", "serde", "prost"]),
    ("kms-audit", &["tokio", "rand", "rand_core", "getrandom", "prost", "tonic", "hyper"]),
    ("kms-figures", &["tokio", "tracing", "rand", "rand_core", "getrandom", "jiff", "serde"]),
    ("kms-proto", &["tokio", "tracing", "serde", "serde_json"]),
    ("kms-service", &["tokio", "tonic", "hyper", "serde", "serde_json"]),
];

struct Edge {
    from: String,
    to: String,
    /// `normal`, `dev` or `build`.
    kind: String,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn edges() -> Vec<Edge> {
    let arguments = ["metadata", "--no-deps", "--offline", "--format-version", "1"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let text = |value: &serde_json::Value| value.as_str().unwrap_or("normal").to_owned();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let edges = packages.flat_map(|package| {
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        dependencies.map(|d| Edge { from: text(&package["name"]), to: text(&d["name"]), kind: text(&d["kind"]) })
    });
    edges.collect()
}

fn table<'a>(rows: &'a [(&'a str, &'a [&'a str])]) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    rows.iter().map(|(name, others)| (*name, others.iter().copied().collect())).collect()
}

fn found<'a>(edges: &'a [Edge], ours: &BTreeSet<&str>, dev: bool) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut found: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for edge in edges.iter().filter(|e| ours.contains(e.to.as_str()) && (e.kind == "dev") == dev) {
        found.entry(&edge.from).or_default().insert(&edge.to);
    }
    found
}

#[test]
fn crates_import_exactly_the_crates_of_the_table() {
    let edges = edges();
    let ours: BTreeSet<&str> = OURS.iter().map(|(name, _)| *name).collect();
    let members: BTreeSet<&str> = edges.iter().map(|e| e.from.as_str()).collect();
    assert_eq!(members, ours, "crates of the workspace");
    let mut expected = table(&OURS);
    expected.retain(|_, others| !others.is_empty());
    assert_eq!(found(&edges, &ours, false), expected);
    assert_eq!(found(&edges, &ours, true), table(&OURS_IN_TESTS), "in tests");
}

#[test]
fn only_the_listed_crates_use_a_heavy_library() {
    let edges = edges();
    for (library, owners) in table(&OWNERS) {
        let users: BTreeSet<&str> = edges.iter().filter(|e| e.to == library).map(|e| e.from.as_str()).collect();
        assert!(!users.is_empty(), "no crate uses {library}: remove it from OWNERS");
        assert!(users.is_subset(&owners), "only {owners:?} may use {library}, but {users:?} do");
    }
}

#[test]
fn no_crate_imports_a_forbidden_library() {
    let edges = edges();
    for (name, forbidden) in table(&NEVER) {
        let broken = |e: &&Edge| e.from == name && e.kind != "dev" && forbidden.contains(e.to.as_str());
        let broken: Vec<&str> = edges.iter().filter(broken).map(|e| e.to.as_str()).collect();
        assert!(broken.is_empty(), "{name} must not import {broken:?}");
    }
}

fn sources() -> Vec<(PathBuf, String)> {
    let mut folders = vec![root().join("crates"), root().join("tests")];
    let mut files = Vec::new();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let text = std::fs::read_to_string(&path).unwrap();
                files.push((path, text));
            }
        }
    }
    assert!(files.len() > 100, "the source files were not found");
    files
}

/// Returns the names that follow `crate::` or `module::` in an import: one, or those of a list in braces.
fn names(after: &str) -> Vec<&str> {
    let Some(list) = after.strip_prefix('{') else { return vec![after] };
    let (mut depth, mut start, mut names) = (0_usize, 0, Vec::new());
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            ',' | '}' if depth == 0 => {
                names.push(list[start..at].trim());
                start = at + 1;
                if c == '}' {
                    break;
                }
            }
            _ => {}
        }
    }
    names
}

/// Returns the parts of the node that a source file names. `node.rs` assembles a node from the files in `node/` and
/// from `grpc`, which work with each other's parts but not with the whole; so it is a part of its own.
fn parts_named_in(text: &str, source: &Path) -> BTreeSet<String> {
    let identifier = |name: &str| name.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>();
    let mut parts = BTreeSet::new();
    for name in text.split("crate::").skip(1).flat_map(names) {
        let part = identifier(name);
        match name.strip_prefix("node::") {
            Some(inner) => parts.extend(names(inner).into_iter().map(|inner| {
                let file = format!("node/{}.rs", identifier(inner));
                if source.join(file).is_file() { "node/".to_owned() } else { "node.rs".to_owned() }
            })),
            None => drop(parts.insert(part)),
        }
    }
    parts.remove("");
    parts
}

#[test]
fn the_parts_of_the_node_form_no_circle() {
    let source = root().join("crates/kms-node/src");
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (path, text) in sources() {
        let Ok(path) = path.strip_prefix(&source) else { continue };
        let part = match path.to_str().unwrap() {
            "node.rs" => "node.rs",
            path if path.starts_with("node/") => "node/",
            path => path.split(['/', '.']).next().unwrap(),
        };
        let code: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        let named = parts_named_in(&code.join("\n"), &source);
        imports.entry(part.to_owned()).or_default().extend(named.into_iter().filter(|other| other != part));
    }
    assert!(imports["node.rs"].contains("grpc") && imports["grpc"].contains("node/"), "{imports:?}");
    // Takes away what imports nothing that is left, until only circles are.
    loop {
        let left: BTreeSet<String> = imports.keys().cloned().collect();
        imports.retain(|_, others| others.iter().any(|other| left.contains(other)));
        if imports.len() == left.len() {
            break;
        }
    }
    assert_eq!(imports, BTreeMap::new(), "these parts import each other, or what does");
}

fn offenders(is_tidy: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    sources().into_iter().filter(|(_, text)| !is_tidy(text)).map(|(path, _)| path).collect()
}

#[test]
fn every_file_begins_with_a_module_comment() {
    assert_eq!(offenders(|text| text.starts_with("//! ")), Vec::<PathBuf>::new());
}

#[test]
fn no_source_file_has_an_ignored_test_or_a_marker_for_later_work() {
    // Written in two halves, so that this file passes the test.
    let marks =
        [concat!("#[ign", "ore"), concat!("to", "do!"), concat!("FIX", "ME"), concat!("XX", "X"), concat!("HA", "CK")];
    assert_eq!(offenders(|text| !marks.iter().any(|mark| text.contains(mark))), Vec::<PathBuf>::new());
}

#[test]
fn no_module_has_a_catch_all_name() {
    let banned = ["mod.rs", "utils.rs", "common.rs", "helpers.rs", "manager.rs", "misc.rs"];
    let name = |path: &Path| path.file_name().is_some_and(|n| banned.iter().any(|b| n == *b));
    let found: Vec<_> = sources().into_iter().filter(|(path, _)| name(path)).map(|(path, _)| path).collect();
    assert_eq!(found, Vec::<PathBuf>::new());
}
