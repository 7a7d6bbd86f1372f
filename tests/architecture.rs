//! Checks the dependencies between crates, as `cargo metadata` reports them, and rules for all source files.
//!
//! A new dependency between crates, or a second user of a heavy library, changes the architecture: add it to the tables
//! here, and to ARCHITECTURE.md with its reason.

mod links;
mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Each crate of the workspace with exactly those crates of the workspace that it imports.
const OURS: [(&str, &[&str]); 33] = [
    ("kms-types", &[]),
    ("kms-crypto", &["kms-types"]),
    ("kms-policy", &["kms-types"]),
    ("kms-attestation", &["kms-types"]),
    ("kms-web-identity", &["kms-types"]),
    ("kms-core", &["kms-types"]),
    ("kms-store", &[]),
    ("kms-http", &["kms-tls"]),
    ("kms-files", &["kms-platform"]),
    ("kms-platform", &[]),
    ("kms-tls", &["kms-files", "kms-platform", "kms-types"]),
    ("kms-audit", &["kms-crypto", "kms-files", "kms-platform", "kms-types"]),
    ("kms-figures", &["kms-types"]),
    ("kms-proto", &["kms-core", "kms-types"]),
    ("kms-backup", &["kms-core", "kms-crypto", "kms-files", "kms-proto", "kms-types"]),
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
            "kms-backup",
            "kms-control",
            "kms-core",
            "kms-crypto",
            "kms-figures",
            "kms-files",
            "kms-http",
            "kms-platform",
            "kms-policy",
            "kms-proto",
            "kms-service",
            "kms-store",
            "kms-tls",
            "kms-types",
        ],
    ),
    (
        "kms-client",
        &[
            "kms-audit",
            "kms-backup",
            "kms-core",
            "kms-crypto",
            "kms-failover",
            "kms-files",
            "kms-proto",
            "kms-tls",
            "kms-types",
        ],
    ),
    ("kms-aws-client", &["kms-client", "kms-crypto", "kms-files", "kms-http", "kms-proto", "kms-types"]),
    ("kms-mirror", &["kms-audit", "kms-client", "kms-proto", "kms-types"]),
    ("kms-console", &["kms-audit", "kms-client", "kms-proto", "kms-types"]),
    (
        "meridian",
        &[
            "kms-agent",
            "kms-audit",
            "kms-aws",
            "kms-aws-client",
            "kms-backup",
            "kms-client",
            "kms-console",
            "kms-control",
            "kms-core",
            "kms-crypto",
            "kms-dev",
            "kms-drill",
            "kms-files",
            "kms-http",
            "kms-kubernetes",
            "kms-mirror",
            "kms-node",
            "kms-policy",
            "kms-proto",
            "kms-service",
            "kms-setup",
            "kms-store",
            "kms-tls",
            "kms-types",
        ],
    ),
    ("kms-drill", &["kms-audit", "kms-aws-client", "kms-backup", "kms-client", "kms-files", "kms-proto", "kms-types"]),
    (
        "kms-dev",
        &[
            "kms-agent",
            "kms-aws",
            "kms-aws-client",
            "kms-client",
            "kms-core",
            "kms-crypto",
            "kms-drill",
            "kms-failover",
            "kms-files",
            "kms-http",
            "kms-node",
            "kms-platform",
            "kms-policy",
            "kms-proto",
            "kms-service",
            "kms-tls",
            "kms-types",
        ],
    ),
    (
        "kms-setup",
        &["kms-client", "kms-core", "kms-crypto", "kms-files", "kms-node", "kms-proto", "kms-tls", "kms-types"],
    ),
    ("kms-failover", &[]),
    (
        "kms-agent",
        &["kms-aws", "kms-aws-client", "kms-crypto", "kms-failover", "kms-http", "kms-service", "kms-tls", "kms-types"],
    ),
    ("kms-kubernetes", &["kms-failover", "kms-files", "kms-http", "kms-proto", "kms-tls", "kms-types"]),
    ("kms-sim", &["kms-core", "kms-proto", "kms-types"]),
    ("kms-enclave-sim", &[]),
    ("meridian-tests", &["kms-core", "kms-crypto", "kms-proto", "kms-store", "kms-types"]),
];

/// Crates of the workspace that only the tests of a crate import.
const OURS_IN_TESTS: [(&str, &[&str]); 6] = [
    ("kms-attestation", &["kms-enclave-sim"]),
    ("kms-aws", &["kms-core", "kms-crypto", "kms-enclave-sim"]),
    ("kms-crypto", &["kms-enclave-sim"]),
    ("kms-service", &["kms-enclave-sim"]),
    ("kms-web-identity", &["kms-enclave-sim"]),
    (
        "meridian-tests",
        &[
            "kms-audit",
            "kms-aws",
            "kms-aws-client",
            "kms-client",
            "kms-enclave-sim",
            "kms-http",
            "kms-policy",
            "kms-service",
        ],
    ),
];

/// Libraries that only these crates may import, including their tests.
const OWNERS: [(&str, &[&str]); 24] = [
    ("sled", &["kms-store"]),
    ("openraft", &["kms-control"]),
    ("rustls", &["kms-aws-client", "kms-tls", "kms-node", "meridian", "meridian-tests"]),
    ("tokio-rustls", &["kms-agent", "kms-dev", "kms-http", "kms-tls", "kms-node", "meridian", "meridian-tests"]),
    ("rcgen", &["kms-enclave-sim", "kms-tls", "meridian"]),
    ("rustls-webpki", &["kms-attestation"]),
    ("jsonwebtoken", &["kms-web-identity"]),
    ("ciborium", &["kms-attestation", "kms-aws", "kms-enclave-sim"]),
    ("hyper", &["kms-dev", "kms-agent", "kms-http", "kms-node", "meridian", "meridian-tests"]),
    ("axum", &["kms-console"]),
    ("askama", &["kms-console", "kms-drill"]),
    ("clap", &["meridian"]),
    ("prometheus", &["kms-agent", "kms-kubernetes", "kms-node"]),
    ("opentelemetry", &["kms-node"]),
    ("toml", &["kms-client", "kms-dev", "kms-files", "kms-node", "kms-setup", "meridian"]),
    (
        "tonic",
        &[
            "kms-client",
            "kms-control",
            "kms-dev",
            "kms-drill",
            "kms-kubernetes",
            "kms-proto",
            "kms-tls",
            "kms-node",
            "meridian",
            "meridian-tests",
        ],
    ),
    // JSON occurs in AWS's protocol, policy documents, audit records, keys of identity providers and the output of
    // commands.
    (
        "serde_json",
        &[
            "kms-agent",
            "kms-audit",
            "kms-aws",
            "kms-aws-client",
            "kms-client",
            "kms-console",
            "kms-dev",
            "kms-drill",
            "kms-policy",
            "kms-web-identity",
            "kms-node",
            "meridian",
            "meridian-tests",
        ],
    ),
    ("serde-saphyr", &["kms-dev"]),
    ("nix", &["kms-dev", "meridian"]),
    ("flate2", &["kms-audit"]),
    ("hpke", &["kms-crypto"]),
    ("argon2", &["kms-crypto"]),
    ("cryptoki", &["kms-node"]),
    ("anyhow", &["kms-aws-client", "kms-dev", "kms-drill", "kms-node", "kms-setup", "meridian", "meridian-tests"]),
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
fn only_one_crate_asks_for_the_operating_system() {
    let condition = ["target", "os"].join("_");
    let asks =
        |(path, text): &(PathBuf, String)| text.contains(&condition) && !path.ends_with("kms-platform/src/lib.rs");
    let askers: Vec<PathBuf> = sources().into_iter().filter(asks).map(|(path, _)| path).collect();
    assert!(askers.is_empty(), "{askers:?} must use kms-platform");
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
            // `cargo fuzz` builds below `tests/fuzz` by default.
            if path.is_dir() && !path.ends_with("fuzz/target") {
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

#[test]
fn the_client_needs_nothing_of_a_node_not_even_through_another_crate() {
    let edges = edges();
    let mut reached = BTreeSet::from(["kms-client"]);
    while let Some(edge) =
        edges.iter().find(|e| e.kind != "dev" && reached.contains(e.from.as_str()) && !reached.contains(e.to.as_str()))
    {
        reached.insert(&edge.to);
    }
    assert!(reached.contains("prost"), "the dependencies of kms-proto were not followed: {reached:?}");
    let forbidden = BTreeSet::from(["kms-node", "kms-service", "kms-control", "kms-store", "clap", "anyhow"]);
    assert_eq!(&reached & &forbidden, BTreeSet::new());
}

#[test]
fn the_client_the_drills_and_the_setup_leave_the_terminal_and_the_process_to_their_caller() {
    // Clippy bans the macros that print, but not these.
    let banned = ["stdin", "stdout", "stderr", "std::process", "std::env"];
    let folders =
        ["crates/kms-client/src", "crates/kms-drill/src", "crates/kms-setup/src"].map(|folder| root().join(folder));
    let files: Vec<_> =
        sources().into_iter().filter(|(path, _)| folders.iter().any(|it| path.starts_with(it))).collect();
    assert!(!files.is_empty(), "the client's files were not found");
    let found = files.into_iter().filter(|(_, text)| banned.iter().any(|word| text.contains(word)));
    assert_eq!(found.map(|(path, _)| path).collect::<Vec<_>>(), Vec::<PathBuf>::new());
}

#[test]
fn no_room_of_the_node_reaches_all_its_parts() {
    let node = root().join("crates/kms-node/src/node");
    let files = sources();
    for room in ["audit", "backups", "identity", "key_hierarchy", "keys", "membership", "peers", "process", "storage"] {
        let room = node.join(room);
        let files: Vec<_> = files.iter().filter(|(path, _)| path.with_extension("").starts_with(&room)).collect();
        assert!(files.len() > 1, "{} was not found", room.display());
        let found: Vec<_> = files.iter().filter(|(_, text)| text.contains("Handles")).map(|(path, _)| path).collect();
        assert!(found.is_empty(), "{found:?} must get only the parts that they use, in node/background.rs");
    }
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

#[test]
fn the_build_context_of_the_image_has_every_file_of_deploy_that_the_source_includes() {
    let ignore = std::fs::read_to_string(root().join(".dockerignore")).unwrap();
    let kept: Vec<_> = ignore.lines().filter_map(|line| line.strip_prefix("!deploy/")).collect();
    let matches = |file: &str, pattern: &str| match pattern.strip_prefix('*') {
        Some(end) => file.ends_with(end) && !file.contains('/'),
        None => Path::new(file).starts_with(pattern),
    };
    let mut checked = 0;
    for (path, text) in sources() {
        let shipped = text.split("#[cfg(test)]").next().unwrap();
        let included = shipped.split("include_str!(").skip(1).filter_map(|rest| rest.split('"').nth(1));
        for (_, file) in included.filter_map(|name| name.split_once("/deploy/")) {
            assert!(kept.iter().any(|pattern| matches(file, pattern)), "{file} of {}", path.display());
            checked += 1;
        }
    }
    assert!(checked > 0, "the search finds no included file");
}

#[test]
fn only_the_legacy_module_decides_by_the_age_of_a_source() {
    let kinds = ["Folder", "Missed", "Own"].map(|kind| format!("Stamping::{kind}"));
    let is_in_core = |path: &Path| path.starts_with(root().join("crates/kms-core/src"));
    let is_legacy = |path: &Path| path.starts_with(root().join("crates/kms-core/src/recovery/legacy"));

    let deciding = sources().into_iter().filter(|(_, text)| kinds.iter().any(|kind| text.contains(kind)));
    let deciding: Vec<PathBuf> = deciding.map(|(path, _)| path).filter(|path| is_in_core(path)).collect();
    assert!(!deciding.is_empty() && deciding.iter().all(|path| is_legacy(path)), "{deciding:?}");
}

#[test]
fn only_legacy_modules_name_a_format_level_below_the_floor() {
    let rules = std::fs::read_to_string(root().join("crates/kms-core/src/control/legacy_rules.rs")).unwrap();
    let constants = rules.lines().filter_map(|line| line.trim().strip_prefix("pub const ")?.split_once(": Self"));
    let mut old: Vec<String> = constants.map(|(name, _)| format!("FormatLevel::{name}")).collect();
    assert_eq!(old.len(), 11, "{old:?}");
    old.extend((0..=9).map(|digit| format!("FormatLevel({digit}")));

    for (path, text) in sources() {
        let path = path.strip_prefix(root()).unwrap().to_str().unwrap().to_owned();
        if !path.starts_with("crates/") || !path.contains("/src/") || path.contains("legacy") || path.contains("tests")
        {
            continue;
        }
        let shipped = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        assert_eq!(old.iter().find(|name| shipped.contains(*name)), None, "{path}");
        let applies_entries = path.starts_with("crates/kms-core/src/control");
        assert!(applies_entries || !shipped.contains(".follows(Rule::"), "{path} decides by the rules of old entries");
    }
}
