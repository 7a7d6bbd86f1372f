//! The backup folder of an installed cluster, and the key pair of its recipient.

use crate::cli::{self, Answer};
use crate::installed::Installed;
use std::path::PathBuf;

/// A folder that some Regions share.
#[derive(Clone, Debug)]
pub struct BackupFolder {
    /// The folder.
    pub path: PathBuf,
    /// The recipient's private key.
    pub identity: PathBuf,
    /// Its public key.
    pub recipient: PathBuf,
    _work: std::sync::Arc<tempfile::TempDir>,
}

impl BackupFolder {
    /// Creates an empty folder and a key pair.
    ///
    /// # Panics
    /// Panics if a step fails.
    #[must_use]
    pub fn create() -> Self {
        let work = tempfile::tempdir().expect("a directory can be made");
        let (path, keys) = (work.path().join("folder"), work.path().join("keys"));
        std::fs::create_dir(&path).expect("a directory can be made");
        drop(cli::run(&["backup", "keygen", "--out", keys.to_str().expect("a plain path")]).done());
        Self { path, identity: keys.join("identity.key"), recipient: keys.join("recipient.pub"), _work: work.into() }
    }

    /// Returns the section of `node.toml` that names the folder.
    #[must_use]
    pub fn section(&self) -> String {
        format!("\n[backup]\ndirectory = {:?}\nrecipient = {:?}\n", self.path, self.recipient)
    }

    /// Returns the files with an extension, oldest first.
    ///
    /// # Panics
    /// Panics if the folder cannot be read.
    #[must_use]
    pub fn files(&self, extension: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(&self.path).expect("the folder can be read");
        let paths = entries.map(|entry| entry.expect("the folder can be read").path());
        let mut files: Vec<_> = paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect();
        files.sort();
        files
    }

    /// Runs `meridian backup`. Returns a source with the new file in place of the folder.
    ///
    /// # Panics
    /// Panics if the command fails.
    pub async fn back_up(&self, cluster: &Installed, region: &str, name: &str) -> Self {
        let file = Self { path: self.path.with_file_name(name), ..self.clone() };
        let [path, recipient] = [&file.path, &self.recipient].map(|path| path.to_str().expect("a plain path"));
        drop(cluster.cli(&["backup", region, "--to", path, "--recipient", recipient]).await.done());
        file
    }

    /// Runs `meridian restore` on the folder, with further arguments.
    ///
    /// # Panics
    /// Panics if a path is not UTF-8.
    pub async fn restore(&self, cluster: &Installed, more: &[&str]) -> Answer {
        let [path, identity] = [&self.path, &self.identity].map(|path| path.to_str().expect("a plain path"));
        cluster.cli(&[&["restore", path, "--identity", identity], more].concat()).await
    }
}
