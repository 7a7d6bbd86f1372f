//! The root key, the principals file and the recipient of a new node.
//!
//! The files beside the cluster file may be as old as `meridian init`, and withdrawn since. They are compared with the
//! fingerprints that the Regions report.

use super::node_file::NodeFile;
use crate::node_directory::{PRINCIPALS, ROOT_KEY};
use crate::{Note, configuration_error};
use anyhow::Context as _;
use kms_core::control::{ClusterFingerprints, FileKind};
use kms_files::text_file;
use kms_node::config::{NO_PRINCIPALS, parse_principals, principals_fingerprint, root_key_file_fingerprint};
use kms_types::{ClusterId, RegionName};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// How the root key of a new node relates to its Region's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RootKey {
    Same,
    /// Its file is not here, so a new one would be made.
    Missing,
    /// It is another one, for this reason.
    New(String),
    /// They cannot be compared, for this reason.
    Unknown(&'static str),
}

impl RootKey {
    /// Compares the root key that a node.toml names with the Region's. `local` is the `root.key` for the new node.
    ///
    /// # Errors
    /// Fails when that file cannot be read, or the Region has replaced it.
    pub(super) fn of(
        file: &NodeFile,
        local: Option<&Path>,
        (cluster_id, region): (&ClusterId, &RegionName),
        known: &ClusterFingerprints,
    ) -> anyhow::Result<Self> {
        let known = known.regions.get(region).cloned().unwrap_or_default();
        let present = known.present(FileKind::RootKey);
        let provider = present.and_then(|present| present.split(':').next());
        let own = match local {
            _ if !file.names_root_key_file() => None,
            Some(local) => Some((local, root_key_file_fingerprint(local, cluster_id, region)?)),
            None => return Ok(Self::Missing),
        };
        let Some(provider) = provider else { return Ok(Self::Unknown("the Region has not reported its root key")) };
        Ok(match own {
            Some((_, own)) if present == Some(&own) => Self::Same,
            Some((local, own)) if known.has_withdrawn(FileKind::RootKey, &own) => {
                let remedy = match provider {
                    "file" => "Put the present one in its place".to_owned(),
                    _ => format!("Copy the present [root_key] ({provider}) into the node.toml beside it"),
                };
                return Err(configuration_error(format!(
                    "{} is a root key that {region} has replaced. {remedy}, or remove the file and add \
                     --new-root-key; nothing was changed",
                    local.display()
                ))
                .into());
            }
            Some(_) => Self::New(format!("the {ROOT_KEY} here is not the Region's")),
            None if file.root_key_provider() == provider => Self::Unknown("node.toml names one on the node's machine"),
            None => {
                Self::New(format!("node.toml names a {}, and the Region has a {provider}", file.root_key_provider()))
            }
        })
    }

    /// Returns the text for a plan.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Same => "as before".to_owned(),
            Self::Missing => format!("new; the former {ROOT_KEY} is not here"),
            Self::New(reason) => format!("new; {reason}"),
            Self::Unknown(reason) => format!("not compared: {reason}. The plan assumes the present one"),
        }
    }
}

/// Returns the first principals file in these directories that the cluster uses now. The first is the new node's.
///
/// # Errors
/// Fails when none is, or one cannot be read.
pub(super) fn principals(
    directories: &[PathBuf],
    known: &ClusterFingerprints,
    note: Note,
) -> anyhow::Result<Zeroizing<String>> {
    let (current, mut outdated) = (known.current(FileKind::Principals), Vec::new());
    for path in directories.iter().map(|directory| directory.join(PRINCIPALS)).filter(|path| path.exists()) {
        let text = Zeroizing::new(text_file::read(&path).with_context(|| format!("cannot read {}", path.display()))?);
        if *text == NO_PRINCIPALS {
            continue;
        }
        let own = parse_principals(&text, &path, None).map(|all| principals_fingerprint(&all)).unwrap_or_default();
        if current.is_empty() {
            note(format!("No Region reports its principals file. Check that {} is up to date.", path.display()));
        } else if !current.contains(own.as_str()) {
            outdated.push(path);
            continue;
        } else if !outdated.is_empty() || known.in_use(FileKind::Principals).any(|(_, other)| other != own) {
            let users = known.in_use(FileKind::Principals).filter(|(_, other)| *other == own);
            let users: Vec<&str> = users.map(|(region, _)| region.as_str()).collect();
            note(format!("The new node gets {}, the principals file of {}.", path.display(), users.join(", ")));
        }
        return Ok(text);
    }
    let place = directories.first().map(|own| own.join(PRINCIPALS)).unwrap_or_default();
    let fault = match outdated.first() {
        Some(path) => format!("{} is not the principals file that the Regions use now", path.display()),
        None => format!("no Region's directory beside the cluster file has a {PRINCIPALS}"),
    };
    let source = known.in_use(FileKind::Principals).find(|(_, it)| current.contains(it));
    let source = source.map_or("a running Region", |(region, _)| region.as_str());
    Err(configuration_error(format!(
        "{fault}; copy the one of {source} to {} (mode 0600) and repeat the command",
        place.display()
    ))
    .into())
}

/// Checks the recipient of a new node's backup folder, as far as its file is here.
///
/// # Errors
/// Fails when the node's `backup.recipients` omits it, so that the node would not start.
pub(super) fn check_recipient(file: &NodeFile, known: &ClusterFingerprints, note: Note) -> anyhow::Result<()> {
    let Some(own) = file.recipient() else { return Ok(()) };
    if file.omits_recipient(&own) {
        return Err(configuration_error(format!(
            "the new node's backup.recipient has the fingerprint {own}, which is not in backup.recipients; correct it in \
             the running Regions and in the former node.toml, and repeat the command"
        ))
        .into());
    }
    let current = known.current(FileKind::Recipient);
    if !current.is_empty() && !current.contains(own.as_str()) {
        note(format!("The new node's backup recipient {own} is not the Regions' latest one; check it."));
    }
    Ok(())
}
