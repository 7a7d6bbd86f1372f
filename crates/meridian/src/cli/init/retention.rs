//! What happens to the old audit records of a new cluster's Regions.

use super::backups::absolute;
use crate::cli::node_directory::NodeSettings;
use crate::cli::time;
use crate::exit::Failure;
use clap::{ArgGroup, Args, value_parser};
use kms_files::files;
use kms_node::config::{KEEP_BYTES, KEEP_DAYS, RetentionTemplate};
use std::path::Path;

/// The drop-in that lets the systemd service write to the archive.
const DROP_IN: &str = "audit-archive.conf";

/// The options for old audit records.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("old_audit_records").args(["audit_archive_to", "audit_expire"])))]
pub(super) struct RetentionArgs {
    /// Move old audit records to this folder on each machine. Put it on another volume than the data. Without this option
    /// or --audit-expire, the log grows until its volume is full.
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    audit_archive_to: Option<String>,
    /// Delete old audit records.
    #[arg(long)]
    audit_expire: bool,
    /// Audit records are old beyond this size of the log [default: half of its volume, unless --audit-keep-days is given].
    #[arg(long, value_name = "BYTES", requires = "old_audit_records", value_parser = value_parser!(u64).range(KEEP_BYTES))]
    audit_keep_bytes: Option<u64>,
    /// Audit records are old after this many whole days, such as 400 or 400d.
    #[arg(long, value_name = "DURATION", requires = "old_audit_records", value_parser = time::whole(time::DAYS, KEEP_DAYS))]
    audit_keep_days: Option<u64>,
}

impl RetentionArgs {
    /// Returns the keys for `node.toml`; `None` if old records stay.
    ///
    /// # Errors
    /// Fails when the archive is inside the data directory.
    pub(super) fn template(&self, settings: &NodeSettings) -> Result<Option<RetentionTemplate>, Failure> {
        let data_dir = settings.data_dir();
        if self.audit_archive_to.as_ref().is_some_and(|folder| Path::new(folder).starts_with(data_dir)) {
            return Err(Failure::usage(format!("--audit-archive-to is inside {data_dir} and would free no space")));
        }
        if self.audit_archive_to.is_none() && !self.audit_expire {
            return Ok(None);
        }

        Ok(Some(RetentionTemplate {
            archive_to: self.audit_archive_to.clone(),
            keep_bytes: self.audit_keep_bytes,
            keep_days: self.audit_keep_days,
        }))
    }

    /// Adds the drop-in for the archive to a Region's directory, if its service needs one.
    pub(super) fn write(&self, directory: &Path, settings: &NodeSettings) -> std::io::Result<()> {
        let Some(folder) = self.audit_archive_to.as_ref().filter(|_| settings.systemd) else { return Ok(()) };
        // With the hyphen, the service also starts while the folder's volume is not mounted.
        let drop_in = format!("[Service]\nReadWritePaths=-{folder}\n");
        files::replace(&directory.join(DROP_IN), drop_in.as_bytes(), 0o644)
    }

    /// Returns what the operator has to do or to know about old records.
    pub(super) fn advice(&self, settings: &NodeSettings) -> String {
        match &self.audit_archive_to {
            Some(folder) if settings.systemd => format!(
                "Audit archive     before the first start, on each machine:\n\
                 install -d -m 0700 -o meridian -g meridian {folder}\n\
                 install -D -m 0644 {DROP_IN} /etc/systemd/system/meridian-node.service.d/{DROP_IN}\n\
                 systemctl daemon-reload"
            ),
            Some(folder) => format!("Audit archive     {folder}; the node does not create it"),
            None if self.audit_expire => "Audit log         old records are deleted".to_owned(),
            None => "Audit log         grows until its volume is full. To bound it, use --audit-archive-to DIR or\n\
                     \x20                 --audit-expire, or see the comment in each node.toml"
                .to_owned(),
        }
    }
}
