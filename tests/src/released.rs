//! The binary of the previous release, built once from the repository's history.

use crate::binary;
use crate::random::say;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The previous release, 0.6. This version runs beside it, and can return to it until an upgrade is finished.
const PREVIOUS: &str = "9a4732b";

/// Returns the binary of the previous release. `MERIDIAN_RELEASED_BINARY` selects another one.
///
/// # Errors
/// Says why there is none.
pub fn previous() -> Result<PathBuf, String> {
    std::env::var_os("MERIDIAN_RELEASED_BINARY").map_or_else(|| built(PREVIOUS), |path| Ok(path.into()))
}

/// Returns the binary of a commit, which an earlier run may have built.
fn built(commit: &str) -> Result<PathBuf, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let profile = binary::profile_directory();
    let target = profile.parent().expect("the profile's directory has a parent");
    let directory = target.join("released").join(commit);
    let kept = directory.join("meridian");
    if kept.exists() {
        return Ok(kept);
    }
    let known = git(&root).args(["cat-file", "-e", &format!("{commit}^{{commit}}")]).output();
    if !known.is_ok_and(|known| known.status.success()) {
        return Err(format!("the history of this repository has no commit {commit}"));
    }
    say(&format!("building the released version {commit}, once"));
    std::fs::create_dir_all(&directory).expect("a directory can be made");
    let source = directory.join("source");
    run(git(&root).args(["worktree", "add", "--force", "--detach"]).arg(&source).arg(commit));
    build(&source, target, commit, &kept);
    run(git(&root).args(["worktree", "remove", "--force"]).arg(&source));
    Ok(kept)
}

/// Builds a checkout with the libraries that this test's target directory already has.
fn build(source: &Path, target: &Path, commit: &str, kept: &Path) {
    // Cargo distinguishes the crates of two checkouts by their versions alone.
    let manifest = source.join("Cargo.toml");
    let text = std::fs::read_to_string(&manifest).expect("the manifest can be read");
    let line =
        text.lines().find(|line| line.starts_with("version = ")).expect("the manifest has the version of all crates");
    let marked = text.replacen(line, &format!("{}+{commit}\"", line.trim_end_matches('"')), 1);
    std::fs::write(&manifest, marked).expect("the manifest can be written");
    // Cargo puts every version's binary in the same place, where other tests expect the present one.
    let (present, aside) = (target.join("debug/meridian"), target.join("debug/meridian.present"));
    let was_there = std::fs::rename(&present, &aside).is_ok();
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--workspace", "--bin", "meridian", "--manifest-path"]).arg(&manifest);
    run(command.arg("--target-dir").arg(target));
    let new = kept.with_extension("new");
    std::fs::copy(&present, &new).expect("cargo built the binary");
    std::fs::rename(&new, kept).expect("the binary can be kept");
    std::fs::remove_file(&present).expect("the binary can be removed");
    if was_there {
        std::fs::rename(&aside, &present).expect("the present binary can be put back");
    }
}

fn git(root: &Path) -> Command {
    let mut command = Command::new("git");
    command.arg("-C").arg(root);
    command
}

fn run(command: &mut Command) {
    let status = command.status().expect("the command can be run");
    assert!(status.success(), "{command:?}: {status}");
}
