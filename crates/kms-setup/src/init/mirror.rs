//! The audit mirror of a new cluster.

use super::members::Site;
use crate::node_directory::NodeSettings;
use crate::operator;
use kms_client::Cluster;
use kms_client::advice::quoted;
use kms_types::{OperatorName, Rights};
use std::path::{Path, PathBuf};

/// The mirror's operator. The cluster lists it at its first call.
const OPERATOR: &str = "audit-mirror";
/// The directory with that operator's certificate and cluster file.
const OPERATOR_DIRECTORY: &str = "mirror-operator";
/// The records of the systemd service.
const SYSTEM_DIRECTORY: &str = "/var/lib/meridian-mirror";
/// The records of any other mirror, beside the cluster file.
const LOCAL_DIRECTORY: &str = "audit-mirror";

/// Returns the directory of the mirror's records, as the cluster file names it.
pub(super) fn records(settings: &NodeSettings) -> PathBuf {
    PathBuf::from(if settings.systemd { SYSTEM_DIRECTORY } else { LOCAL_DIRECTORY })
}

/// Writes the directory of the mirror's operator. `out` must have the cluster file and the authority.
///
/// # Errors
/// Fails when a file cannot be read or written.
pub(super) fn write(out: &Path, settings: &NodeSettings) -> anyhow::Result<()> {
    let cluster = Cluster::from_file(out)?;
    let name = OperatorName::parse(OPERATOR)?;
    // An absolute path replaces the first part.
    let records = Path::new("..").join(records(settings));
    operator::write(&cluster, &name, Rights::Read, &out.join(OPERATOR_DIRECTORY), None, Some(records))?;
    Ok(())
}

/// Returns how to start the mirror.
pub(super) fn advice(out: &Path, settings: &NodeSettings, site: Site) -> String {
    let files = out.join(OPERATOR_DIRECTORY);
    let files = quoted(&files.to_string_lossy());
    let need = match site {
        Site::OneMachine => "optional, because all addresses are loopback. To start it",
        Site::Machines => "without it, a lost disk takes the Region's audit log.\n                  Start it here",
    };

    if settings.systemd {
        return format!(
            "\nAudit mirror      {need}, as root, with the package installed:\n\
             install -m 0600 -o meridian-mirror {files}/* /etc/meridian-mirror\n\
             systemctl enable --now meridian-audit-mirror"
        );
    }
    format!("Audit mirror      {need}:\n                  meridian audit mirror --cluster {files}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_file_names_the_directory_of_the_unit() {
        let unit = include_str!("../../../../deploy/meridian-audit-mirror.service");
        assert!(unit.contains(&format!(" {SYSTEM_DIRECTORY} ")));
    }
}
