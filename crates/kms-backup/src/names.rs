//! The names of the files in a backup folder.
//!
//! A name is `CLUSTER.REGION.GENERATION.NUMBER.KIND`, such as `prod.eu-west-1.0002-5f0c93d2a1b47e68.000014.changes`. So
//! Regions and clusters can share a folder. Files with other names are never read or removed.

use kms_types::{ClusterId, RegionName};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// The files of one run of a node. Without stamps, those of one store that has lost no change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation {
    /// Position in the folder, from 1.
    pub number: u32,
    /// Random. The store keeps its position in the generation under this value.
    pub id: u64,
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:016x}", self.number, self.id)
    }
}

/// The kinds of file, in the order in which a restore reads those of one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// An empty file of 0.2: the generation's store has everything that earlier generations have.
    Restored,
    /// A full backup, in the format of `meridian backup`.
    Full,
    /// The changes after the full backup of the same number, which may be missing.
    Changes,
}

impl Kind {
    const fn extension(self) -> &'static str {
        match self {
            Self::Restored => "restored",
            Self::Full => "backup",
            Self::Changes => "changes",
        }
    }
}

/// A file of one Region. Files sort from the oldest to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FolderFile {
    /// The generation to which it belongs.
    pub generation: Generation,
    /// Its position in the generation.
    pub number: u64,
    /// What it holds.
    pub kind: Kind,
}

/// The part of a folder that belongs to one Region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionFiles {
    /// The backup folder.
    pub directory: PathBuf,
    /// The Region's cluster.
    pub cluster_id: ClusterId,
    /// The Region that writes the files.
    pub region: RegionName,
}

impl RegionFiles {
    /// Returns the Regions that have files in a folder.
    pub fn all(directory: &Path) -> io::Result<Vec<Self>> {
        let mut all = Vec::new();
        for (cluster_id, region, _) in names(directory)?.iter().filter_map(|name| parse(name)) {
            let files = Self { directory: directory.to_owned(), cluster_id, region };
            if !all.contains(&files) {
                all.push(files);
            }
        }
        Ok(all)
    }

    /// Returns the Region's files, oldest first.
    pub fn list(&self) -> io::Result<Vec<FolderFile>> {
        let mut files: Vec<_> = names(&self.directory)?.iter().filter_map(|name| self.own(name)).collect();
        files.sort();
        Ok(files)
    }

    /// Returns the name of a file.
    pub fn name(&self, file: FolderFile) -> String {
        let FolderFile { generation, number, kind } = file;
        format!("{}.{}.{generation}.{number:06}.{}", self.cluster_id, self.region, kind.extension())
    }

    /// Returns the path of a file.
    pub fn path(&self, file: FolderFile) -> PathBuf {
        self.directory.join(self.name(file))
    }

    /// Removes the files that a node was writing when it ended.
    pub fn remove_unfinished(&self) -> io::Result<()> {
        let is_unfinished =
            |name: &&String| name.split_once(".part-").is_some_and(|(name, _)| self.own(name).is_some());
        let names = names(&self.directory)?;
        names.iter().filter(is_unfinished).try_for_each(|name| std::fs::remove_file(self.directory.join(name)))
    }

    /// Returns the file with a name, if it is one of this Region.
    pub fn own(&self, name: &str) -> Option<FolderFile> {
        let (_, _, file) = parse(name)?;
        (self.name(file) == name).then_some(file)
    }
}

fn names(directory: &Path) -> io::Result<Vec<String>> {
    let names = std::fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().into_string().ok()));
    let mut names: Vec<String> = names.filter_map(Result::transpose).collect::<io::Result<_>>()?;
    names.sort();
    Ok(names)
}

fn parse(name: &str) -> Option<(ClusterId, RegionName, FolderFile)> {
    let [cluster_id, region, generation, number, extension] = *name.split('.').collect::<Vec<_>>() else { return None };
    let (position, id) = generation.split_once('-')?;
    let generation = Generation { number: position.parse().ok()?, id: u64::from_str_radix(id, 16).ok()? };
    let kind = [Kind::Restored, Kind::Full, Kind::Changes].into_iter().find(|kind| kind.extension() == extension)?;
    let file = FolderFile { generation, number: number.parse().ok()?, kind };
    Some((ClusterId::parse(cluster_id).ok()?, RegionName::parse(region).ok()?, file))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(generation: u32, number: u64, kind: Kind) -> FolderFile {
        FolderFile { generation: Generation { number: generation, id: 0xabc }, number, kind }
    }

    #[test]
    fn a_region_sees_only_its_own_files() {
        let directory = tempfile::tempdir().unwrap();
        let own = "prod.eu-west-1.0002-0000000000000abc.000014.changes";
        let others = [
            "prod.eu-west-2.0002-0000000000000abc.000014.changes",
            "prod.eu-west-2.0002-0000000000000abc.000015.backup.part-7",
            "prod.eu-west-1.2-abc.14.changes",
            "eu-west-1-20260101T000000Z.backup",
        ];
        for name in others.iter().chain(&[own, "prod.eu-west-1.0002-0000000000000abc.000015.backup.part-7"]) {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        let [files, _] = RegionFiles::all(directory.path()).unwrap().try_into().unwrap();
        assert_eq!(files.list().unwrap(), [file(2, 14, Kind::Changes)]);
        files.remove_unfinished().unwrap();
        assert_eq!(names(directory.path()).unwrap().len(), others.len() + 1);
    }
}
