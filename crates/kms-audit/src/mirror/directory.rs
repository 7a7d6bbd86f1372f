//! The folders of a mirror.

use super::{Mirror, MirrorError};
use crate::archive::Keeper;
use crate::archive::layout::{CLUSTER_FILE, chain_folders, create_chain_folder};
use crate::compression::write_durably;
use crate::log_files::unless_missing;
use crate::{DiskVolume, LogFiles, LogName, Retention, Uuid, Volume as _, VolumeFile};
use kms_types::{ClusterId, RegionName};
use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Most copies of one Region. Only a faulty Region breaks its chain so often.
const FOLDERS_MAX: u32 = 9_999;

/// The directory of a mirror, locked by this process.
#[derive(Debug)]
pub struct MirrorDirectory {
    root: PathBuf,
    cluster: ClusterId,
    _lock: Box<dyn VolumeFile>,
}

/// One unbroken chain in a mirror.
#[derive(Clone, Debug)]
pub struct MirroredLog {
    /// Its folder.
    pub folder: PathBuf,
    /// Its files.
    pub files: LogFiles,
}

impl MirrorDirectory {
    /// Opens a mirror for writing. Creates its directory, but no parent: that may be a volume which is not mounted.
    ///
    /// # Errors
    /// When another process has it open, it belongs to another cluster, or the file system fails.
    pub fn open(root: &Path, cluster: &ClusterId) -> Result<Self, MirrorError> {
        create_folder(root)?;
        let volume = DiskVolume::for_group(root.to_owned());
        let mut lock = volume.open_or_create(CLUSTER_FILE)?;
        if !lock.try_lock()? {
            return Err(MirrorError::InUse);
        }
        match std::fs::read_to_string(root.join(CLUSTER_FILE))?.trim_end() {
            "" => {
                lock.write_at(format!("{cluster}\n").as_bytes(), 0)?;
                lock.sync()?;
                volume.sync_names()?;
            }
            other if other != cluster.as_str() => return Err(MirrorError::OtherCluster(other.to_owned())),
            _ => {}
        }
        Ok(Self { root: root.to_owned(), cluster: cluster.clone(), _lock: lock })
    }

    /// Opens the copies of a Region's logs. Their segments get a length that suits `retention`, and `draw` gives the
    /// random part of a new folder's name.
    ///
    /// # Errors
    /// When the end of the newest copy is damaged, or the file system fails.
    pub fn region(&self, region: &RegionName, retention: Retention, draw: fn() -> Uuid) -> Result<Mirror, MirrorError> {
        Mirror::open(self.root.clone(), LogName::new(self.cluster.clone(), region.clone()), retention, draw)
    }

    /// Lists the logs in the directory of a mirror, which may be running: by Region, and then oldest first.
    ///
    /// # Errors
    /// When it is no such directory, or cannot be read.
    pub fn logs(root: &Path) -> io::Result<Vec<MirroredLog>> {
        let name = std::fs::read_to_string(root.join(CLUSTER_FILE))?;
        let cluster = ClusterId::parse(name.trim_end()).map_err(io::Error::other)?;
        let names = DiskVolume::new(root.to_owned()).names()?;
        let mut regions: Vec<RegionName> = names.iter().filter_map(|name| RegionName::parse(name).ok()).collect();
        regions.sort();
        let of_region = |region: RegionName| logs_in(root, &LogName::new(cluster.clone(), region));
        Ok(regions.into_iter().map(of_region).collect::<io::Result<Vec<_>>>()?.concat())
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the free space of the mirror's volume, in bytes.
    pub(super) fn free(&self) -> io::Result<u64> {
        DiskVolume::new(self.root.clone()).free()
    }

    /// Names the cluster in an existing directory that gets this mirror's old segments.
    pub(super) fn mark_archive(&self, archive: &Path) -> io::Result<()> {
        let expected = format!("{}\n", self.cluster);
        match unless_missing(std::fs::read_to_string(archive.join(CLUSTER_FILE)))? {
            Some(found) if found == expected => Ok(()),
            // A power cut can leave the file empty.
            Some(found) if !found.is_empty() => {
                Err(io::Error::other(MirrorError::OtherCluster(found.trim_end().to_owned())))
            }
            Some(_) | None => write_durably(&DiskVolume::for_group(archive.to_owned()), CLUSTER_FILE, |_, file| {
                file.write_at(expected.as_bytes(), 0)?;
                file.sync()
            }),
        }
    }
}

/// Lists the copies of a log in the directory of a mirror, oldest first.
pub(super) fn logs_in(root: &Path, log: &LogName) -> io::Result<Vec<MirroredLog>> {
    let directory = root.join(log.region().as_str());
    let listed = chain_folders(&DiskVolume::new(directory.clone()))?.into_iter().map(|(_, name)| {
        let folder = directory.join(name);
        let files = LogFiles::of(Arc::new(DiskVolume::for_group(folder.clone())), log.clone())?;
        Ok(MirroredLog { files: files.kept_by(Keeper::Mirror), folder })
    });
    listed.collect()
}

pub(super) fn create_next_folder(root: &Path, region: &RegionName, random: Uuid) -> io::Result<()> {
    let last = chain_folders(&DiskVolume::new(root.join(region.as_str())))?.pop().map_or(0, |(number, _)| number);
    if last >= FOLDERS_MAX {
        return Err(io::Error::other(format!("the Region has begun {FOLDERS_MAX} logs, which is the limit")));
    }
    create_chain_folder(&DiskVolume::for_group(root.to_owned()), region, random).map(drop)
}

/// Creates a durable folder that its group can read, unless it exists.
fn create_folder(folder: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o750).create(folder) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| File::open(folder.join(".."))?.sync_all()),
    }
}
