//! The directory of a report. A report is never overwritten: the next one moves it to `earlier-N` in that directory.

use anyhow::Context as _;
use kms_files::files;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Creates the directory and checks that it takes files, so that a run does not fail at its end.
///
/// # Errors
/// Fails when it cannot be created or written.
pub fn check(directory: &Path) -> anyhow::Result<()> {
    let trial = directory.join(format!(".trial-{}", uuid::Uuid::new_v4().simple()));
    let written = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(&trial, "\n"));
    written.and(std::fs::remove_file(&trial)).with_context(|| format!("cannot write to {}", directory.display()))
}

/// Writes files by their names and texts. Returns where the files that had these names are now.
///
/// # Errors
/// Fails when a file cannot be moved or written.
pub fn write(directory: &Path, texts: &[(&str, &str)]) -> anyhow::Result<Option<PathBuf>> {
    replace(directory, &texts.iter().map(|(name, _)| *name).collect::<Vec<_>>(), texts)
}

/// Moves the files with these names away, and writes `texts`, which may be fewer. Returns where those files are now.
///
/// # Errors
/// Fails when a file cannot be moved or written.
pub fn replace(directory: &Path, names: &[&str], texts: &[(&str, &str)]) -> anyhow::Result<Option<PathBuf>> {
    let failed = || format!("cannot write the report to {}", directory.display());
    std::fs::create_dir_all(directory).with_context(failed)?;
    // Two runs can end together. A file system without locks loses only that protection.
    let _lock = File::open(directory).ok().filter(|opened| opened.lock().is_ok());
    let present: Vec<_> = names.iter().filter(|name| directory.join(name).symlink_metadata().is_ok()).collect();
    let earlier = (!present.is_empty()).then(|| new_subdirectory(directory)).transpose().with_context(failed)?;
    if let Some(earlier) = &earlier {
        for name in present {
            std::fs::rename(directory.join(name), earlier.join(name)).with_context(failed)?;
            files::sync_parent(&earlier.join(name)).with_context(failed)?;
        }
    }
    for (name, text) in texts {
        files::replace(&directory.join(name), text.as_bytes(), 0o644).with_context(failed)?;
    }
    Ok(earlier)
}

fn new_subdirectory(directory: &Path) -> std::io::Result<PathBuf> {
    let mut number = 1_u64;
    loop {
        let path = directory.join(format!("earlier-{number}"));
        match std::fs::create_dir(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
            created => return created.map(|()| path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_earlier_report_stays_whole() {
        let work = tempfile::tempdir().unwrap();
        let directory = work.path().join("report");
        check(&directory).unwrap();
        assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0);
        assert_eq!(write(&directory, &[("a", "1"), ("signature", "of 1")]).unwrap(), None);
        replace(&directory, &["a", "signature"], &[("a", "2")]).unwrap();
        assert!(!directory.join("signature").exists(), "a signature stays with its report");
        assert_eq!(write(&directory, &[("a", "3")]).unwrap(), Some(directory.join("earlier-2")));
        let texts = ["earlier-1/a", "earlier-1/signature", "earlier-2/a", "a"];
        let texts = texts.map(|name| std::fs::read_to_string(directory.join(name)).unwrap());
        assert_eq!(texts, ["1", "of 1", "2", "3"]);
        check(&directory.join("a")).unwrap_err();
    }
}
