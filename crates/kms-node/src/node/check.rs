//! `meridian node --check`: finds what would stop a start, or make others refuse the node. It writes nothing but
//! the record of a refused PIN, because a node may be running with the same files.

use super::audit;
use super::backups::placement::Placement;
use super::configured_files::ConfiguredFiles;
use super::identity::issuers;
use super::key_hierarchy::region_keys::{self, RootKeyCheck};
use super::membership::removal;
use crate::config::{NodeConfig, OldSegments, Principal, RootKeyError, RootKeyProvider};
use crate::error::NodeError;
use crate::tls::NodeTls;
use kms_core::verdict::{self, Condition};
use kms_types::with_causes;
use rustix::fs::{Access, access};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

/// The result of a check that has found no mistake.
#[derive(Debug)]
pub struct Checked {
    /// What does not stop a start, but needs attention.
    pub warnings: Vec<String>,
    /// What could not be checked, and why.
    pub unchecked: Option<&'static str>,
    /// Why the Region would not be backed up, and what to mount where.
    pub backup_fault: Option<String>,
}

/// Checks everything that a start reads, as the user who runs the check.
///
/// # Errors
/// Names each mistake.
pub fn check(config: &NodeConfig) -> Result<Checked, NodeError> {
    let (mut checked, mut mistakes) =
        (Checked { warnings: Vec::new(), unchecked: None, backup_fault: backup_fault(config) }, Vec::new());
    mistakes.extend(ConfiguredFiles::read(config).err().into_iter().flatten());
    if let Ok(tls) = NodeTls::of(config) {
        mistakes.extend(tls.faults());
        checked.warnings.extend(tls.warning().map(str::to_owned));
    }
    let principals = config.principals();
    checked.warnings.extend(principals.iter().flatten().flat_map(Principal::warnings));
    checked.warnings.extend(super::cautions::of(config, principals.as_deref().unwrap_or_default()));
    mistakes.extend(root_key_mistakes(config, &mut checked));
    let of_issuers = config.oidc_issuers.iter().flat_map(issuers::mistakes);
    mistakes.extend(of_issuers.chain(removal::check_member(config).err()).map(|error| with_causes(error.as_ref())));
    mistakes.extend(unwritable(&config.data_dir));
    checked.warnings.extend(unreadable_backup(config));
    checked.warnings.extend(missing_archive(config));
    mistakes.extend(unusable_addresses(config));
    // Several checks read the same file.
    let mut seen = BTreeSet::new();
    mistakes.retain(|mistake| seen.insert(mistake.clone()));
    if mistakes.is_empty() { Ok(checked) } else { Err(NodeError::configuration(mistakes.join("\n"))) }
}

/// Opens each configured root key, also one that a start could do without, and compares them with the data.
fn root_key_mistakes(config: &NodeConfig, checked: &mut Checked) -> Vec<String> {
    let providers = [&config.root_key].into_iter().chain(&config.previous_root_key);
    let errors: Vec<_> = providers.flat_map(RootKeyProvider::mistakes).collect();
    let mut mistakes: Vec<_> = errors.iter().map(|error| with_causes(error)).collect();
    // The comparison would repeat the failed login, or the wait for the token.
    if errors.iter().any(|error| matches!(error, RootKeyError::Token { .. })) {
        return mistakes;
    }
    if config.previous_root_key.iter().chain([&config.root_key]).any(|it| *it == RootKeyProvider::Withheld) {
        checked.unchecked = Some(
            "the root key was not compared with the store: systemd passes it to the service, and only root can read it \
             unless it is encrypted",
        );
        return mistakes;
    }
    match region_keys::check_root_key(config) {
        Ok(RootKeyCheck::Fits) => {}
        Ok(RootKeyCheck::SaltUnknown) => {
            checked.unchecked =
                Some("the passphrase was not compared with the store: that needs one start of this version");
        }
        Err(error) => mistakes.push(with_causes(error.as_ref())),
    }
    mistakes
}

/// Names the first part of the data directory that this user cannot write, such as after a start as root.
fn unwritable(data_dir: &Path) -> Option<String> {
    let refusal = |path: &Path, needed: Access| {
        let error = std::io::Error::from(access(path, needed).err()?);
        Some(format!("data_dir: this user cannot write to {}: {error}", path.display()))
    };
    let of_directory = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
    // A start creates what is missing.
    let absolute = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let existing = absolute.ancestors().find(|path| path.symlink_metadata().is_ok())?;
    if !existing.is_dir() {
        return Some(format!("data_dir: {} is not a directory", existing.display()));
    }
    if existing != absolute {
        return refusal(existing, Access::WRITE_OK | Access::EXEC_OK);
    }
    let entries = |directory: &Path| std::fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
    let (store, audit) = (audit::store_trouble::store_directory(data_dir), audit::directory(data_dir));
    // Closed segments of the audit log are only read.
    let is_segment =
        |path: &PathBuf| path.file_name().and_then(|name| kms_audit::Segment::of_file(name.to_str()?)).is_some();
    let is_open = |path: &PathBuf| !is_segment(path);
    let last_segment = entries(&audit).filter(|path| path.extension().is_some_and(|kind| kind == "jsonl")).max();
    let files: Vec<_> = entries(&store).chain(entries(&audit).filter(is_open)).chain(last_segment).collect();
    let directories = [data_dir.to_owned(), store, audit, region_keys::directory(data_dir)];
    let of_directories = directories.iter().filter(|path| path.exists()).find_map(|path| refusal(path, of_directory));
    let of_file = |path: &PathBuf| refusal(path, Access::READ_OK | Access::WRITE_OK).filter(|_| path.exists());
    of_directories.or_else(|| files.iter().find_map(of_file))
}

/// Names an archive folder that does not exist. A running node finds that out only when a segment is old.
fn missing_archive(config: &NodeConfig) -> Option<String> {
    let OldSegments::MoveTo(folder) = &config.audit.old_segments else { return None };
    if folder.is_dir() {
        return None;
    }
    Some(format!("audit.archive_to: the folder {} is missing, so old segments would fill the volume", folder.display()))
}

/// Says why the Region would not be backed up, and what to do about it.
fn backup_fault(config: &NodeConfig) -> Option<String> {
    if let Some(folder) = &config.backup_folder
        && !config.is_witness()
        && !folder.directory.is_dir()
    {
        return Some(format!(
            "the backup folder {} is missing, so the Region would refuse new keys. Mount another volume than the data's \
             there or above, and create the folder for the node's user.",
            folder.directory.display()
        ));
    }

    let placement = Placement::of(config);
    placement.compare();
    let condition =
        Condition { region: config.region.to_string(), backup_gap: placement.gap(), ..Condition::default() };
    let finding = verdict::findings(&condition).pop()?;
    Some(format!("{} {}", finding.cause, finding.next_step))
}

/// Names the first file of the Region in its backup folder that this user cannot read, such as after a copy by root.
fn unreadable_backup(config: &NodeConfig) -> Option<String> {
    let directory = config.backup_folder.as_ref()?.directory.clone();
    let files =
        kms_backup::RegionFiles { directory, cluster_id: config.cluster_id.clone(), region: config.region.clone() };
    files.list().ok()?.into_iter().map(|file| files.path(file)).find_map(|path| {
        let error = std::io::Error::from(access(&path, Access::READ_OK).err()?);
        Some(format!("backup.directory: this user cannot read {}: {error}", path.display()))
    })
}

/// Names listeners whose address this machine does not have, or that share a port. A running node may hold the ports.
fn unusable_addresses(config: &NodeConfig) -> Vec<String> {
    let listeners =
        [("api.listen", config.api_listen), ("grpc.listen", config.grpc_listen), ("ops.listen", config.ops_listen)];
    let listeners = listeners.into_iter().chain(config.xks.as_ref().map(|xks| ("xks.listen", xks.listen)));
    let mut mistakes = Vec::new();
    for (place, (key, address)) in listeners.clone().enumerate() {
        let mut any_port = address;
        any_port.set_port(0);
        if let Err(error) = TcpListener::bind(any_port)
            && error.kind() != ErrorKind::AddrInUse
        {
            mistakes.push(format!("{key} {address} cannot be listened on: {error}"));
        }
        let covers =
            |a: SocketAddr, b: SocketAddr| a.ip() == b.ip() || a.ip().is_unspecified() && (a.is_ipv6() || b.is_ipv4());
        let overlaps = |other| address.port() != 0 && (covers(address, other) || covers(other, address));
        let mut earlier = listeners.clone().take(place).filter(|(_, other)| other.port() == address.port());
        if let Some((other, _)) = earlier.find(|(_, other)| overlaps(*other)) {
            mistakes.push(format!("{key} {address} has the port of {other}"));
        }
    }
    mistakes
}
