//! Finds the commit of the sources, for `meridian --version`.
//!
//! It reads Git's files itself: `cargo install --git` needs no `git`, and a Docker build has only the references.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Names the commit of sources without `.git`.
const VARIABLE: &str = "MERIDIAN_COMMIT";
/// Digits of the commit that are shown.
const DIGITS: usize = 12;

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let given = std::env::var_os(VARIABLE).map(|text| text.to_string_lossy().into_owned());
    let commit = match given.filter(|text| !text.is_empty()) {
        Some(text) => abbreviated(&text).or_else(|| {
            println!("cargo::error={VARIABLE} must be a commit of 7 or more hexadecimal digits");
            None
        }),
        // Cargo starts this script in the package's directory.
        None => head(Path::new("../..")),
    };
    let suffix = commit.as_ref().map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo::rustc-env=BUILT_COMMIT={}", commit.unwrap_or_default());
    println!("cargo::rustc-env=BUILT_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

/// Returns the commit that is checked out in `root`, and asks Cargo to watch the files that name it.
fn head(root: &Path) -> Option<String> {
    // In a worktree `.git` is a file that names its directory, and the branches are in a common one.
    let dot_git = root.join(".git");
    let own = read(&dot_git).and_then(|text| Some(root.join(text.strip_prefix("gitdir: ")?))).unwrap_or(dot_git);
    let common = read(&own.join("commondir")).map_or_else(|| own.clone(), |path| own.join(path));
    if common.join("reftable").is_dir() {
        watch(own.join("reftable"));
        watch(common.join("reftable"));
        let answer = Command::new("git").arg("--git-dir").arg(&own).args(["rev-parse", "HEAD"]).output().ok()?;
        return abbreviated(String::from_utf8_lossy(&answer.stdout).trim());
    }
    let head = read(&own.join("HEAD"))?;
    watch(own.join("HEAD"));
    let Some(branch) = head.strip_prefix("ref: ") else { return abbreviated(&head) };
    let file = common.join(branch);
    // Cargo always runs a script that watches a missing file. The next commit on a packed branch creates the file.
    watch(file.ancestors().find(|path| path.exists())?.to_owned());
    let packed = || {
        watch(common.join("packed-refs"));
        let references = read(&common.join("packed-refs"))?;
        references.lines().find_map(|line| Some(line.strip_suffix(branch)?.strip_suffix(' ')?.to_owned()))
    };
    abbreviated(&read(&file).or_else(packed)?)
}

fn watch(path: PathBuf) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}

fn read(path: &Path) -> Option<String> {
    Some(std::fs::read_to_string(path).ok()?.trim().to_owned())
}

fn abbreviated(commit: &str) -> Option<String> {
    let is_commit = commit.len() >= 7 && commit.chars().all(|digit| digit.is_ascii_hexdigit());
    is_commit.then(|| commit.chars().take(DIGITS).collect())
}
