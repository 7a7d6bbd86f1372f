//! What happens to the old audit records of a new cluster's Regions.

use crate::node_directory::NodeSettings;
use crate::usage_error;
use kms_client::ClientError;
use kms_files::files;
use kms_node::config::RetentionTemplate;
use std::path::Path;

/// The drop-in that lets the systemd service write to the archive.
const DROP_IN: &str = "audit-archive.conf";

/// What happens to old audit records. By default they stay.
#[derive(Clone, Debug, Default)]
pub struct Retention {
    /// The folder on each machine to which they move.
    pub archive_to: Option<String>,
    /// Whether they are deleted.
    pub expire: bool,
    /// The size of the log beyond which records are old.
    pub keep_bytes: Option<u64>,
    /// The days after which records are old.
    pub keep_days: Option<u64>,
}

impl Retention {
    /// Returns the keys for `node.toml`; `None` if old records stay.
    ///
    /// # Errors
    /// Fails when the archive is inside the data directory.
    pub(super) fn template(&self, settings: &NodeSettings) -> Result<Option<RetentionTemplate>, ClientError> {
        let data_dir = settings.data_dir();
        if self.archive_to.as_ref().is_some_and(|folder| Path::new(folder).starts_with(data_dir)) {
            return Err(usage_error(format!("--audit-archive-to is inside {data_dir} and would free no space")));
        }
        if self.archive_to.is_none() && !self.expire {
            return Ok(None);
        }

        Ok(Some(RetentionTemplate {
            archive_to: self.archive_to.clone(),
            keep_bytes: self.keep_bytes,
            keep_days: self.keep_days,
        }))
    }

    /// Adds the drop-in for the archive to a Region's directory, if its service needs one.
    pub(super) fn write(&self, directory: &Path, settings: &NodeSettings) -> std::io::Result<()> {
        let Some(folder) = self.archive_to.as_ref().filter(|_| settings.systemd) else { return Ok(()) };
        // With the hyphen, the service also starts while the folder's volume is not mounted.
        let drop_in = format!("[Service]\nReadWritePaths=-{folder}\n");
        files::replace(&directory.join(DROP_IN), drop_in.as_bytes(), 0o644)
    }

    /// Returns what the operator has to do or to know about old records.
    pub(super) fn advice(&self, settings: &NodeSettings) -> String {
        match &self.archive_to {
            Some(folder) if settings.systemd => format!(
                "Audit archive     before the first start, on each machine:\n\
                 install -d -m 0700 -o meridian -g meridian {folder}\n\
                 install -D -m 0644 {DROP_IN} /etc/systemd/system/meridian-node.service.d/{DROP_IN}\n\
                 systemctl daemon-reload"
            ),
            Some(folder) => format!("Audit archive     {folder}; the node does not create it"),
            None if self.expire => "Audit log         old records are deleted".to_owned(),
            None => "Audit log         grows until its volume is full. To bound it, use --audit-archive-to DIR or\n\
                     \x20                 --audit-expire, or see the comment in each node.toml"
                .to_owned(),
        }
    }
}
