//! The backup folder of the Regions of a new cluster.

use crate::cli::node_directory::NodeSettings;
use crate::exit::Failure;
use clap::Args;
use kms_files::files;
use kms_node::config::{BackupTemplate, read_recipient};
use std::path::{Path, PathBuf};

/// File of the recipient's public key in a Region's directory.
pub(in crate::cli) const RECIPIENT: &str = "recipient.pub";
/// The drop-in that lets the systemd service write to another folder than the usual one.
const DROP_IN: &str = "backup-folder.conf";
/// The folder of a service or a container.
const SYSTEM_FOLDER: &str = "/var/backups/meridian";
/// The folder of any other node, beside its `node.toml`.
const LOCAL_FOLDER: &str = "backups";

/// The options for backups.
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// Give every Region a backup folder, sealed to this public key: recipient.pub of `meridian backup keygen`.
    #[arg(long, value_name = "FILE")]
    backup_recipient: Option<PathBuf>,
    /// The backup folder on each machine; put it on another volume than the data [default: /var/backups/meridian with
    /// --systemd or --containers, otherwise `backups` beside node.toml].
    #[arg(long, value_name = "DIR", requires = "backup_recipient", value_parser = absolute)]
    backup_directory: Option<String>,
}

/// What a Region needs for backups.
#[derive(Debug)]
pub(super) struct Backups {
    pub(super) section: BackupTemplate,
    public_key: String,
    systemd: bool,
}

impl BackupArgs {
    /// Reads the recipient; `None` without one.
    ///
    /// # Errors
    /// Fails when its file has no public key, or the folder is inside the data directory.
    pub(super) fn read(&self, settings: &NodeSettings) -> anyhow::Result<Option<Backups>> {
        let Some(file) = &self.backup_recipient else { return Ok(None) };
        let recipient = read_recipient(file)?;
        let usual = if settings.systemd || settings.containers { SYSTEM_FOLDER } else { LOCAL_FOLDER };
        let usual = if settings.standby { super::standby::BACKUP_FOLDER } else { usual };
        let directory = self.backup_directory.as_deref().unwrap_or(usual).to_owned();
        if Path::new(&directory).starts_with(settings.data_dir()) {
            let message = format!("--backup-directory is inside {} and would be lost with it", settings.data_dir());
            return Err(Failure::usage(message).into());
        }
        let allowed = hex::encode(recipient.fingerprint());
        let section = BackupTemplate { directory, recipient: RECIPIENT.to_owned(), allowed };
        Ok(Some(Backups { section, public_key: recipient.to_text() + "\n", systemd: settings.systemd }))
    }
}

impl Backups {
    /// Adds the files for backups to a Region's directory.
    pub(super) fn write(&self, directory: &Path) -> std::io::Result<()> {
        let folder = &self.section.directory;
        if folder == LOCAL_FOLDER {
            files::create_private_directory(&directory.join(folder))?;
        }
        if self.needs_drop_in() {
            // With the hyphen, the service also starts while the folder's volume is not mounted.
            let drop_in = format!("[Service]\nReadWritePaths=-{folder}\n");
            files::replace(&directory.join(DROP_IN), drop_in.as_bytes(), 0o644)?;
        }
        files::replace(&directory.join(RECIPIENT), self.public_key.as_bytes(), 0o644)
    }

    /// Adds the steps for backups to the instructions for a machine.
    pub(super) fn added_to(&self, installation: &str) -> String {
        let folder = &self.section.directory;
        if !self.systemd && folder == LOCAL_FOLDER {
            return format!("{installation}\nBackup folder     {folder}, in each Region's directory");
        }
        if !self.systemd {
            return format!("{installation}\nBackup folder     {folder}; the node does not create it");
        }
        let mut steps =
            format!("\ninstall -m 0644 {RECIPIENT} /etc/meridian\ninstall -d -m 0700 -o meridian -g meridian {folder}");
        if self.needs_drop_in() {
            steps += &format!(
                "\ninstall -D -m 0644 {DROP_IN} /etc/systemd/system/meridian-node.service.d/{DROP_IN}\n\
                 systemctl daemon-reload"
            );
        }
        installation.replace("\nsystemctl enable", &format!("{steps}\nsystemctl enable"))
    }

    fn needs_drop_in(&self) -> bool {
        self.systemd && ![SYSTEM_FOLDER, super::standby::BACKUP_FOLDER].contains(&self.section.directory.as_str())
    }
}

/// Accepts a path that a shell and a systemd unit read without quotes.
pub(super) fn absolute(path: &str) -> Result<String, String> {
    let is_plain = path.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    if path.starts_with('/') && is_plain {
        return Ok(path.to_owned());
    }
    Err("must be an absolute path of letters, digits, `.`, `_` and `-`".to_owned())
}
