//! The backup folder of the Regions of a new cluster.

use super::members::Site;
use crate::cli::backup::keygen::{self, IDENTITY, RECIPIENT};
use crate::cli::node_directory::NodeSettings;
use crate::exit::Failure;
use clap::Args;
use kms_crypto::BackupRecipient;
use kms_files::files;
use kms_node::config::{BackupTemplate, read_recipient};
use std::path::{Path, PathBuf};

/// The directory of the key pair that `init` creates.
const KEYS: &str = "backup-keys";
/// The drop-in that lets the systemd service write to another folder than the usual one.
const DROP_IN: &str = "backup-folder.conf";
/// The folder of a service or a container.
const SYSTEM_FOLDER: &str = "/var/backups/meridian";
/// The folder of any other node, beside its `node.toml`.
pub(in crate::cli) const LOCAL_FOLDER: &str = "backups";
/// What `init` prints for `--no-backup`.
pub(super) const DECLINED: &str = "\
Backups           none, as --no-backup asks. A lost disk takes the Region's single-Region keys,
                  aliases, grants and imported key material";

/// The options for backups.
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    /// Encrypt backups to this public key, recipient.pub of `meridian backup keygen` [default: a new key pair in
    /// DIR/backup-keys].
    #[arg(long, value_name = "FILE")]
    backup_recipient: Option<PathBuf>,
    /// The backup folder on each machine; put it on another volume than the data [default: /var/backups/meridian with
    /// --systemd or --containers, otherwise `backups` beside node.toml].
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    backup_directory: Option<String>,
    /// Set up no backups, and accept that a lost disk takes the Region's single-Region keys.
    #[arg(long, conflicts_with_all = ["backup_recipient", "backup_directory", "standby"])]
    no_backup: bool,
}

/// The backups that the options ask for.
#[derive(Debug)]
pub(super) struct BackupPlan {
    directory: String,
    /// `None` if `init` creates the key pair.
    recipient: Option<BackupRecipient>,
    systemd: bool,
}

/// What a Region needs for backups.
#[derive(Debug)]
pub(super) struct Backups {
    pub(super) section: BackupTemplate,
    public_key: String,
    /// The file of the private key, if `init` has created it.
    pub(super) identity: Option<PathBuf>,
    systemd: bool,
}

impl BackupArgs {
    /// Checks the options without writing anything; `None` for `--no-backup`.
    ///
    /// # Errors
    /// Fails when the recipient's file has no public key, or the folder is inside the data directory.
    pub(super) fn plan(&self, settings: &NodeSettings) -> anyhow::Result<Option<BackupPlan>> {
        if self.no_backup {
            return Ok(None);
        }

        let usual = if settings.systemd || settings.containers { SYSTEM_FOLDER } else { LOCAL_FOLDER };
        let usual = if settings.standby { super::standby::BACKUP_FOLDER } else { usual };
        let directory = self.backup_directory.as_deref().unwrap_or(usual).to_owned();
        if Path::new(&directory).starts_with(settings.data_dir()) {
            let message = format!("--backup-directory is inside {} and would be lost with it", settings.data_dir());
            return Err(Failure::usage(message).into());
        }

        let recipient = self.backup_recipient.as_deref().map(read_recipient).transpose()?;
        Ok(Some(BackupPlan { directory, recipient, systemd: settings.systemd }))
    }
}

impl BackupPlan {
    /// Creates the key pair in the cluster's directory, unless the operator has named a recipient.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub(super) fn with_keys(self, out: &Path) -> anyhow::Result<Backups> {
        let keys = out.join(KEYS);
        let (recipient, identity) = match self.recipient {
            Some(recipient) => (recipient, None),
            None => (keygen::write(&keys)?, Some(keys.join(IDENTITY))),
        };

        let allowed = hex::encode(recipient.fingerprint());
        let section = BackupTemplate { directory: self.directory, recipient: RECIPIENT.to_owned(), allowed };
        Ok(Backups { section, public_key: recipient.to_text() + "\n", identity, systemd: self.systemd })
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

    /// Adds the steps for backups to the instructions for a machine with systemd.
    pub(super) fn added_to(&self, installation: &str) -> String {
        let folder = &self.section.directory;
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

    /// Returns where the folder is, and what to mount there.
    pub(super) fn advice(&self, settings: &NodeSettings, site: Site) -> String {
        let folder = self.section.directory.as_str();
        let place = match folder {
            LOCAL_FOLDER => format!("{folder}, in each Region's directory"),
            _ => format!("{folder}; the node does not create it"),
        };

        let mount = if site == Site::OneMachine {
            "It may be on the data's file system, because all addresses are loopback".to_owned()
        } else if settings.standby {
            "It is on the second replicated volume".to_owned()
        } else {
            let point = match folder {
                SYSTEM_FOLDER if settings.systemd => "at /var/backups",
                SYSTEM_FOLDER | LOCAL_FOLDER => "there",
                _ => "there or above",
            };
            format!("Before the first start, mount another volume than the data's {point}")
        };
        format!("Backup folder     {place}\n                  {mount}")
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
