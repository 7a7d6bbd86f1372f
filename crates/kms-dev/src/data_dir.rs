//! The directory of a development cluster: marker, certificates, root keys, principals; kept and reused, or temporary.

use super::marker::{self, MARKER, Marker};
use crate::partition::partition_for;
use crate::principals::Principals;
use crate::temporary::{self, Temporary};
use anyhow::Context as _;
use kms_core::control::RegionRole;
use kms_files::files;
use kms_node::config::{self, NodeTemplate};
use kms_node::node::removal::MARKER as REMOVED;
use kms_tls::pki::{self, Authority, Issued, PkiError};
use kms_types::{ClusterId, Partition, RegionName};
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// Regions of a new cluster when none are named.
pub const DEFAULT_REGIONS: [&str; 3] = ["us-east-1", "eu-west-1", "ap-southeast-1"];
/// The names by which a container reaches its host, or the service of the examples.
const CONTAINER_HOSTS: [&str; 3] = ["host.docker.internal", "host.containers.internal", "meridian"];
const PRINCIPALS: &str = "principals.toml";
/// File of a Region's root key.
const ROOT_KEY: &str = "root.key";
/// Logs larger than this are set aside when a node starts.
const LOG_BYTES_MAX: u64 = 16 << 20;

/// An open directory, locked against other clusters; removed at the end if it is a temporary one.
#[derive(Debug)]
pub(crate) struct DataDir {
    root: PathBuf,
    temporary: Option<Temporary>,
    cluster_id: ClusterId,
    partition: Partition,
    members: Vec<DevMember>,
    marker: Marker,
    /// The marker file, locked.
    lock: File,
}

/// A Region of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DevMember {
    pub(crate) region: RegionName,
    /// Number of its node.
    pub(crate) node_id: u64,
    /// Position of its ports, from 0.
    pub(crate) slot: usize,
    pub(crate) role: RegionRole,
    /// It has not been ready yet since it was added. The others start without it.
    pub(crate) joins: bool,
}

impl DataDir {
    /// Opens `path` for a cluster of these Regions, or makes a temporary directory; fills in what is missing. Without
    /// Regions, an existing cluster keeps its own, and a new one gets the default.
    ///
    /// # Errors
    /// Fails with a sentence for people when the directory belongs to something else, to other Regions, or is in use.
    pub(crate) fn open(path: Option<&Path>, wanted: Option<&[RegionName]>) -> anyhow::Result<Self> {
        // Checked before anything is created. An existing cluster has its partition.
        let default = || DEFAULT_REGIONS.iter().filter_map(|region| RegionName::parse(region).ok()).collect();
        let regions = wanted.map_or_else(default, <[RegionName]>::to_vec);
        let exists = path.is_some_and(|path| path.join(MARKER).exists());
        let partition = if exists { Partition::default() } else { partition_for(&regions)? };

        let (root, temporary) = match path {
            Some(path) => (std::path::absolute(path)?, None),
            None => Temporary::create(&std::env::temp_dir()).map(|new| (new.path().to_owned(), Some(new)))?,
        };
        files::create_private_directory(&root).with_context(|| format!("cannot create {}", root.display()))?;
        let (lock, marker) = marker::open(&root, &regions, partition)?;
        if temporary.is_none() {
            temporary::keep(&root)?;
        }

        marker.check_regions(&root, wanted)?;
        let partition = match marker.partition.as_deref() {
            Some(name) => Partition::parse(name).with_context(|| format!("{} names no partition of AWS", MARKER))?,
            None => Partition::default(),
        };
        let cluster_id = ClusterId::parse(&marker.cluster_id)?;
        let members = marker.members()?;
        let mut opened = Self { root, temporary, cluster_id, partition, members, marker, lock };
        for region in opened.regions_that_left() {
            opened.forget(&region)?;
        }
        opened.write_secrets()?;
        Ok(opened)
    }

    /// Returns the Regions whose nodes have ended because they are no longer members.
    fn regions_that_left(&self) -> Vec<RegionName> {
        let regions = self.members.iter().map(|member| &member.region);
        regions.filter(|region| self.region_file(region, "data").join(REMOVED).exists()).cloned().collect()
    }

    /// Prepares a node with an empty disk. A node that the Region had before must have ended; only its root key stays.
    ///
    /// # Errors
    /// Fails when a file cannot be written or removed.
    pub(crate) fn place(&mut self, member: DevMember) -> anyhow::Result<()> {
        let directory = self.root.join(member.region.as_str());
        files::create_private_directory(&directory)?;
        for entry in std::fs::read_dir(&directory)? {
            let path = entry?.path();
            if path.file_name().is_some_and(|name| name != ROOT_KEY) {
                remove(&path)?;
            }
        }
        self.members.retain(|known| known.region != member.region);
        self.members.push(member);
        self.members.sort_by_key(|member| member.slot);
        self.keep_members()?;
        self.write_secrets()
    }

    /// Records that a Region has been ready.
    ///
    /// # Errors
    /// Fails when the marker cannot be written.
    pub(crate) fn note_ready(&mut self, region: &RegionName) -> anyhow::Result<()> {
        self.members.iter_mut().filter(|member| member.region == *region).for_each(|member| member.joins = false);
        self.keep_members()
    }

    /// Removes a Region with its files. Its node must have ended.
    ///
    /// # Errors
    /// Fails when a file cannot be written or removed.
    pub(crate) fn forget(&mut self, region: &RegionName) -> anyhow::Result<()> {
        self.members.retain(|member| member.region != *region);
        self.keep_members()?;
        remove(&self.root.join(region.as_str()))
    }

    fn keep_members(&mut self) -> anyhow::Result<()> {
        self.marker.set_members(&self.members)?;
        self.lock = self.marker.replace(&self.root)?;
        Ok(())
    }

    #[must_use]
    pub(crate) fn path(&self) -> &Path {
        &self.root
    }

    /// Returns the name of this cluster.
    #[must_use]
    pub(crate) fn cluster_id(&self) -> &ClusterId {
        &self.cluster_id
    }

    /// Returns the partition that the cluster's ARNs name.
    #[must_use]
    pub(crate) fn partition(&self) -> Partition {
        self.partition
    }

    /// Returns the Regions in the order of their ports.
    #[must_use]
    pub(crate) fn members(&self) -> &[DevMember] {
        &self.members
    }

    /// Returns the Region with this name.
    #[must_use]
    pub(crate) fn member(&self, region: &str) -> Option<&DevMember> {
        self.members.iter().find(|member| member.region.as_str() == region)
    }

    /// Returns whether a Region was added and has not been ready yet.
    #[must_use]
    pub(crate) fn is_joining(&self, region: &RegionName) -> bool {
        self.member(region.as_str()).is_some_and(|member| member.joins)
    }

    /// Returns the path of the CA certificate.
    #[must_use]
    pub(crate) fn authority(&self) -> PathBuf {
        self.root.join("ca").join(pki::CA_CERTIFICATE)
    }

    /// Returns the path of a file at the top of the directory.
    #[must_use]
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Returns the path of a file of one Region.
    #[must_use]
    pub(crate) fn region_file(&self, region: &RegionName, name: &str) -> PathBuf {
        self.root.join(region.as_str()).join(name)
    }

    /// Writes a Region's `node.toml`.
    ///
    /// # Errors
    /// Fails when the file cannot be written.
    pub(crate) fn write_node_config(&self, template: &NodeTemplate<'_>) -> anyhow::Result<PathBuf> {
        let path = self.region_file(template.region, "node.toml");
        files::replace(&path, template.render().as_bytes(), 0o600)
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }

    /// Opens a Region's log for appending; a large one is set aside first.
    ///
    /// # Errors
    /// Fails when the file cannot be opened.
    pub(crate) fn open_log(&self, region: &RegionName) -> anyhow::Result<File> {
        let path = self.region_file(region, "node.log");
        if std::fs::metadata(&path).is_ok_and(|log| log.len() > LOG_BYTES_MAX) {
            std::fs::rename(&path, self.region_file(region, "node.log.1"))?;
        }
        let opened = File::options().create(true).append(true).open(&path);
        opened.with_context(|| format!("cannot open {}", path.display()))
    }

    /// Removes the directory if it is a temporary one.
    pub(crate) fn close(self) -> anyhow::Result<()> {
        self.temporary.map_or(Ok(()), Temporary::remove)
    }

    /// Creates what is not there yet. A crash in between leaves a directory that the next start completes.
    fn write_secrets(&self) -> anyhow::Result<()> {
        let directory = self.root.join("ca");
        files::create_private_directory(&directory)?;
        let authority = if self.authority().exists() {
            Authority::open(&self.cluster_id, &directory)?
        } else {
            // A key without a certificate was never used.
            remove_if_present(&directory.join(pki::CA_KEY))?;
            Authority::create(&self.cluster_id, &directory)?
        };
        for region in self.members.iter().map(|member| &member.region) {
            let directory = self.root.join(region.as_str());
            files::create_private_directory(&directory)?;
            issue_missing(&directory, "node", || authority.issue_region(region, &[]))?;
            let root_key = directory.join(ROOT_KEY);
            if !root_key.exists() {
                config::create_root_key(&root_key)?;
            }
        }
        issue_missing(&self.root, "operator", || authority.issue_operator())?;
        issue_missing(&self.root, "principal-meridian", || authority.issue_principal("meridian"))?;
        if !self.file(PRINCIPALS).exists() {
            self.write_principals(&Principals::default())?;
        }
        Ok(())
    }

    /// Replaces the cluster's own principals file.
    ///
    /// # Errors
    /// Fails when the file cannot be written.
    pub(crate) fn write_principals(&self, principals: &Principals) -> anyhow::Result<()> {
        let text = principals.render(&self.cluster_id, self.partition)?;
        Ok(files::replace(&self.file(PRINCIPALS), text.as_bytes(), 0o600)?)
    }

    /// Issues the certificate with which proxies and nodes serve the AWS API. Returns its file and that of its key.
    ///
    /// # Errors
    /// Fails when a file cannot be read or written.
    pub(crate) fn issue_api_certificate(&self, listen: Option<IpAddr>) -> anyhow::Result<[PathBuf; 2]> {
        let mut hosts = Vec::from(CONTAINER_HOSTS.map(str::to_owned));
        hosts.extend(listen.filter(|address| !address.is_unspecified()).map(|address| address.to_string()));
        let region = &self.members.first().context("the cluster has no Region")?.region;

        let authority = Authority::open(&self.cluster_id, &self.root.join("ca"))?;
        authority.issue_region(region, &hosts)?.replace(&self.root, "api")?;
        Ok([self.file("api.pem"), self.file("api-key.pem")])
    }

    /// Keeps every Region from being ready, or lets it be.
    ///
    /// # Errors
    /// Fails when a file cannot be written or removed.
    pub(crate) fn set_awaits_seed(&self, awaits_seed: bool) -> io::Result<()> {
        self.seed_markers()
            .try_for_each(|marker| if awaits_seed { std::fs::write(marker, "") } else { remove_if_present(&marker) })
    }

    /// Returns the files that keep the Regions from being ready.
    pub(crate) fn seed_markers(&self) -> impl Iterator<Item = PathBuf> {
        self.members.iter().map(|member| self.region_file(&member.region, kms_node::node::SEED_MARKER))
    }
}

fn issue_missing(directory: &Path, name: &str, issue: impl FnOnce() -> Result<Issued, PkiError>) -> anyhow::Result<()> {
    if !directory.join(format!("{name}.pem")).exists() {
        // The key is written first, so a key without a certificate was never used.
        remove_if_present(&directory.join(format!("{name}-key.pem")))?;
        issue()?.write(directory, name)?;
    }
    Ok(())
}

pub(crate) fn remove_if_present(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Removes a file, or a directory with everything in it.
fn remove(path: &Path) -> anyhow::Result<()> {
    let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { remove_if_present(path) };
    removed.with_context(|| format!("cannot remove {}", path.display()))
}
