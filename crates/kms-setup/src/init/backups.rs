//! The backup folder of the Regions of a new cluster.

use super::members::Site;
use crate::backup_keys::{self, IDENTITY, RECIPIENT};
use crate::node_directory::NodeSettings;
use crate::{standby, usage_error};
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
pub(crate) const LOCAL_FOLDER: &str = "backups";
/// What `init` prints for `--no-backup`.
pub(super) const DECLINED: &str = "\
Backups           none, as --no-backup asks. A lost disk takes the Region's single-Region keys,
                  aliases, grants and imported key material";

/// How the Regions of a new cluster make backups.
#[derive(Clone, Debug, Default)]
pub struct BackupOptions {
    /// The file of the public key; `None` for a new key pair.
    pub recipient: Option<PathBuf>,
    /// The backup folder on each machine; `None` for the usual one.
    pub directory: Option<String>,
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

impl BackupOptions {
    /// Checks the options without writing anything.
    ///
    /// # Errors
    /// Fails when the recipient's file has no public key, or the folder is inside the data directory.
    pub(super) fn plan(&self, settings: &NodeSettings) -> anyhow::Result<BackupPlan> {
        let usual = if settings.systemd || settings.containers { SYSTEM_FOLDER } else { LOCAL_FOLDER };
        let usual = if settings.standby { standby::BACKUP_FOLDER } else { usual };
        let directory = self.directory.as_deref().unwrap_or(usual).to_owned();
        if Path::new(&directory).starts_with(settings.data_dir()) {
            let message = format!("--backup-directory is inside {} and would be lost with it", settings.data_dir());
            return Err(usage_error(message).into());
        }

        let recipient = self.recipient.as_deref().map(read_recipient).transpose()?;
        Ok(BackupPlan { directory, recipient, systemd: settings.systemd })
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
            None => (backup_keys::write(&keys)?, Some(keys.join(IDENTITY))),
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
        self.systemd && ![SYSTEM_FOLDER, standby::BACKUP_FOLDER].contains(&self.section.directory.as_str())
    }
}
