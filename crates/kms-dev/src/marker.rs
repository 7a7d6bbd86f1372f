//! The file by which a directory is known as that of a development cluster. It names the cluster and its Regions, and its
//! lock keeps two `meridian dev` from running there.

use super::data_dir::DevMember;
use anyhow::{Context as _, bail};
use kms_core::control::RegionRole;
use kms_files::files;
use kms_node::config::{ConfigError, Problem};
use kms_types::{Partition, RegionName};
use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Name of the file.
pub(crate) const MARKER: &str = "meridian-dev.toml";
/// Format of a cluster that has the Regions of its creation. Every version reads it.
const FORMAT: u32 = 1;
/// Format of a cluster whose Regions have changed.
const CHANGED_FORMAT: u32 = 2;

/// The contents of the file.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Marker {
    format: u32,
    pub(crate) cluster_id: String,
    /// Absent for the default, also in clusters of earlier versions, whatever their Regions are called.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) partition: Option<String>,
    /// The Regions with which the cluster was created.
    regions: Vec<String>,
    /// The present Regions; absent while they are those of the creation.
    #[serde(default, rename = "member", skip_serializing_if = "Vec::is_empty")]
    members: Vec<MarkedMember>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct MarkedMember {
    region: String,
    node_id: u64,
    slot: usize,
    #[serde(default)]
    witness: bool,
    #[serde(default)]
    joins: bool,
}

/// Opens and locks the marker. In a fresh directory, makes one for a cluster of these Regions.
///
/// # Errors
/// Fails with a sentence for people when the directory belongs to something else, or is in use.
pub(crate) fn open(root: &Path, regions: &[RegionName], partition: Partition) -> anyhow::Result<(File, Marker)> {
    let path = root.join(MARKER);
    if !path.exists() {
        if !is_fresh(root)? {
            let root = root.display();
            bail!("{root} is not empty and is not a development cluster's directory; choose another --data-dir");
        }
        let id = uuid::Uuid::new_v4().simple().to_string();
        let marker = Marker {
            format: FORMAT,
            cluster_id: format!("dev-{}", id.get(..12).unwrap_or(&id)),
            partition: (partition != Partition::default()).then(|| partition.to_string()),
            regions: regions.iter().map(RegionName::to_string).collect(),
            members: Vec::new(),
        };
        files::replace(&path, toml::to_string(&marker)?.as_bytes(), 0o600)?;
    }
    let file = File::options().read(true).write(true).open(&path)?;
    if rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        bail!("{} is in use by another `meridian dev`", root.display());
    }
    let text = std::fs::read_to_string(&path)?;
    let marker: Marker = toml::from_str(&text).map_err(|error| invalid(&path, error.message()))?;
    if !matches!(marker.format, FORMAT | CHANGED_FORMAT) {
        return Err(invalid(&path, "is of a format that this version does not know").into());
    }
    Ok((file, marker))
}

/// Returns whether a directory has only what a new volume or a placeholder brings: `lost+found`, and hidden entries such as `.gitkeep`.
fn is_fresh(root: &Path) -> std::io::Result<bool> {
    for entry in std::fs::read_dir(root)? {
        let name = entry?.file_name();
        if name != "lost+found" && !name.as_encoded_bytes().starts_with(b".") {
            return Ok(false);
        }
    }
    Ok(true)
}

fn invalid(path: &Path, message: &str) -> ConfigError {
    ConfigError::one(path, Problem::new("file", message))
}

impl Marker {
    /// Compares with the Regions that the caller named: the present ones, or those of the creation, with which scripts
    /// start a cluster again.
    ///
    /// # Errors
    /// Names the cluster's Regions.
    pub(crate) fn check_regions(&self, root: &Path, wanted: Option<&[RegionName]>) -> anyhow::Result<()> {
        let Some(wanted) = wanted else { return Ok(()) };
        let sorted = |mut names: Vec<String>| {
            names.sort_unstable();
            names
        };
        let present = self.members()?.iter().map(|member| member.region.to_string()).collect::<Vec<_>>();
        let named = sorted(wanted.iter().map(RegionName::to_string).collect());
        if named == sorted(present.clone()) || named == sorted(self.regions.clone()) {
            return Ok(());
        }
        bail!(
            "{} holds a cluster of the Regions {}, not {}; use --regions {} or another --data-dir",
            root.display(),
            sorted(present.clone()).join(", "),
            named.join(", "),
            present.join(","),
        )
    }

    /// Returns the present Regions.
    ///
    /// # Errors
    /// Fails for a name that is none of a Region.
    pub(crate) fn members(&self) -> anyhow::Result<Vec<DevMember>> {
        if self.members.is_empty() {
            return founders(&self.regions);
        }
        let member = |marked: &MarkedMember| {
            let role = if marked.witness { RegionRole::Witness } else { RegionRole::Full };
            let &MarkedMember { node_id, slot, joins, .. } = marked;
            Ok(DevMember { region: RegionName::parse(&marked.region)?, node_id, slot, role, joins })
        };
        self.members.iter().map(member).collect()
    }

    /// Changes the present Regions.
    ///
    /// # Errors
    /// As [`Marker::members`].
    pub(crate) fn set_members(&mut self, members: &[DevMember]) -> anyhow::Result<()> {
        let is_as_created = founders(&self.regions)? == members;
        let marked = members.iter().filter(|_| !is_as_created).map(|member| MarkedMember {
            region: member.region.to_string(),
            node_id: member.node_id,
            slot: member.slot,
            witness: member.role == RegionRole::Witness,
            joins: member.joins,
        });
        self.members = marked.collect();
        self.format = if is_as_created { FORMAT } else { CHANGED_FORMAT };
        Ok(())
    }

    /// Replaces the file. Returns the new one, which is locked before it has its name, so that the directory is never
    /// unlocked.
    ///
    /// # Errors
    /// Fails when the file cannot be written.
    pub(crate) fn replace(&self, root: &Path) -> anyhow::Result<File> {
        let (path, new) = (root.join(MARKER), root.join(format!("{MARKER}.new")));
        let written = || -> std::io::Result<File> {
            let mut options = File::options();
            let mut file = options.read(true).write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            file.write_all(toml::to_string(self).map_err(std::io::Error::other)?.as_bytes())?;
            file.sync_all()?;
            std::fs::rename(&new, &path)?;
            File::open(root)?.sync_all()?;
            Ok(file)
        };
        written().with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Returns the members of a cluster as it was created: their order determines node numbers and ports.
fn founders(regions: &[String]) -> anyhow::Result<Vec<DevMember>> {
    let founder = |((node_id, slot), region): ((u64, usize), &String)| {
        Ok(DevMember { region: RegionName::parse(region)?, node_id, slot, role: RegionRole::Full, joins: false })
    };
    (1..).zip(0..).zip(regions).map(founder).collect()
}
