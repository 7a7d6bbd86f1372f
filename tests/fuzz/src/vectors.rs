//! Reads the stored samples in `tests/vectors`.

use std::path::{Path, PathBuf};

/// A sample of a stored message.
#[derive(Debug)]
pub(crate) struct Sample {
    /// The key of its row; empty for other messages.
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

fn directory() -> PathBuf {
    // The manifest is in `tests` or in `tests/fuzz`, depending on the workspace.
    let ancestors = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    ancestors.map(|ancestor| ancestor.join("vectors")).find(|path| path.is_dir()).unwrap()
}

pub(crate) fn text(file: &str) -> String {
    std::fs::read_to_string(directory().join(file)).unwrap()
}

/// Returns a value of a file with `name = value` lines.
pub(crate) fn value(file: &str, name: &str) -> String {
    text(file).lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(" = ")).unwrap().to_owned()
}

/// Returns the samples of a folder whose names begin with `prefix`, ordered by name.
pub(crate) fn samples(folder: &str, prefix: &str) -> Vec<Sample> {
    let entries = std::fs::read_dir(directory().join(folder)).unwrap();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| name.starts_with(prefix));
    names.sort();
    assert!(!names.is_empty(), "{folder} has no samples {prefix}*");
    let sample = |name: &String| {
        let text = text(&format!("{folder}/{name}"));
        let (key, value) = text.trim_end().split_once('\n').unwrap_or(("", text.trim_end()));
        Sample { key: hex::decode(key).unwrap(), value: hex::decode(value).unwrap() }
    };
    names.iter().map(sample).collect()
}

/// Joins key and value of a row into one input.
pub(crate) fn join_row(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&[u8::try_from(key.len()).unwrap()], key, value].concat()
}

/// Splits an input into key and value of a row.
pub(crate) fn split_row(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = input.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

/// A random source without randomness, so that an input always has the same effect.
#[derive(Debug)]
pub(crate) struct Constant;

impl kms_crypto::Entropy for Constant {
    fn fill(&self, dest: &mut [u8]) -> Result<(), kms_crypto::EntropyError> {
        dest.fill(7);
        Ok(())
    }
}
