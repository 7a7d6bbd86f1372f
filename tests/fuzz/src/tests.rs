//! Runs every target on its seeds, so that the targets keep working between two runs of the fuzzer.

use super::*;
use std::path::Path;

struct Target {
    name: &'static str,
    check: fn(&[u8]) -> bool,
    seeds: fn() -> Vec<Vec<u8>>,
}

macro_rules! targets {
    ($($name:ident),*) => {
        [$(Target { name: stringify!($name), check: $name::check, seeds: $name::seeds }),*]
    };
}

const TARGETS: &[Target] = &targets![
    audit_line,
    audit_record,
    aws_profiles,
    backup_file,
    ciphertext_blob,
    control_log,
    policy,
    proxy_header,
    regional_log,
    sigv4_header,
    sigv4_query,
    xks_request
];

/// Also writes the seeds for libFuzzer, into a directory for each target below `MERIDIAN_FUZZ_CORPUS`.
#[test]
fn every_seed_is_accepted() {
    let corpus = std::env::var_os("MERIDIAN_FUZZ_CORPUS");
    for Target { name, check, seeds } in TARGETS {
        let seeds = seeds();
        assert!(!seeds.is_empty(), "{name} has no seeds");
        for (number, seed) in seeds.iter().enumerate() {
            assert!(check(seed), "{name} refuses its seed {number}: {}", seed.escape_ascii());
            if let Some(corpus) = &corpus {
                let directory = Path::new(corpus).join(name);
                std::fs::create_dir_all(&directory).unwrap();
                std::fs::write(directory.join(format!("seed-{number}")), seed).unwrap();
            }
        }
    }
}

#[test]
fn truncated_and_altered_seeds_pass_the_checks() {
    const PLACES: usize = 8;
    for Target { check, seeds, .. } in TARGETS {
        for mut seed in seeds() {
            for place in (0..PLACES).map(|part| part * seed.len() / PLACES).collect::<Vec<_>>() {
                check(&seed[..place]);
                seed[place] ^= 1;
                check(&seed);
                seed[place] ^= 1;
            }
        }
    }
}

#[test]
fn cargo_fuzz_has_exactly_these_targets() {
    let manifest = include_str!("../Cargo.toml");
    assert_eq!(manifest.matches("[[bin]]").count(), TARGETS.len());
    for Target { name, .. } in TARGETS {
        let file = format!("fuzz_targets/{name}.rs");
        assert!(manifest.contains(&format!("name = \"{name}\"\npath = \"{file}\"")), "{name}");
        let source = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz").join(file)).unwrap();
        assert!(source.contains(&format!("meridian_fuzz::{name}::check(input)")), "{name}");
    }
}
