//! The layout that archives and mirrors share.
//!
//! ```text
//! cluster                                      the cluster's name
//! REGION/0001-9f3a5c7e1b2d4f60/                one unbroken chain
//!     audit-REGION-*                           its segments, their summaries, and the signed notes
//!     witnesses.jsonl                          the public keys
//! REGION.folders/0001-9f3a5c7e1b2d4f60         in a Region's archive: an empty file for each folder with records
//! ```
//!
//! The number orders the folders for people. The random part keeps a new disk or an older copy from using a name again.
//! Folders from before format level 11 have only the number.

use crate::{LogName, Tree, Uuid, Volume};
use kms_types::RegionName;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The file with the cluster's name.
pub(crate) const CLUSTER_FILE: &str = "cluster";
/// Digits of the random part of a name.
const RANDOM_DIGITS: usize = 16;

/// Returns the number in the name of a chain's folder; `None` for any other name.
pub(crate) fn number_of(name: &str) -> Option<u32> {
    let (number, random) = name.split_once('-').unwrap_or((name, ""));
    let has_form = number == name || random.len() == RANDOM_DIGITS && random.bytes().all(|it| it.is_ascii_hexdigit());
    if has_form { number.parse().ok() } else { None }
}

/// Lists the folders of a Region's chains, oldest first.
pub(crate) fn chain_folders(of_region: &dyn Volume) -> io::Result<Vec<(u32, String)>> {
    let names = crate::log_files::unless_missing(of_region.names())?.unwrap_or_default();
    let mut folders: Vec<_> = names.into_iter().filter_map(|name| Some((number_of(&name)?, name))).collect();
    folders.sort();
    Ok(folders)
}

/// Creates the folder of a Region's next chain, and returns it with its name.
pub(crate) fn create_chain_folder(
    root: &dyn Tree,
    region: &RegionName,
    random: Uuid,
) -> io::Result<(String, Arc<dyn Tree>)> {
    let of_region = root.create_folder(region.as_str())?;
    let number = chain_folders(&*of_region)?.pop().map_or(0, |(number, _)| number).saturating_add(1);

    let (high, low) = random.as_u64_pair();
    let name = format!("{number:04}-{:016x}", high ^ low);
    let folder = of_region.create_folder(&name)?;
    Ok((name, folder))
}

/// Lists a folder in its archive. After a lost disk no note names the folder, and nothing else would show its deletion.
pub(super) fn list_folder(root: &dyn Tree, region: &RegionName, name: &str) -> io::Result<()> {
    let list = root.create_folder(&list_name(region))?;
    list.open_or_create(name)?.sync()?;
    list.sync_names()
}

/// Returns the names of the folders that an archive lists for a Region. Versions up to 0.6 listed none.
pub(crate) fn listed_folders(root: &dyn Tree, region: &RegionName) -> io::Result<Vec<(u32, String)>> {
    chain_folders(&*root.folder(&list_name(region)))
}

fn list_name(region: &RegionName) -> String {
    format!("{region}.folders")
}

/// Names the cluster in an archive, unless the archive has that file. Several Regions may do this at the same time.
pub(super) fn name_cluster(root: &dyn Volume, log: &LogName) -> io::Result<()> {
    let has_file = root.names()?.iter().any(|name| name == CLUSTER_FILE);
    // A power cut can leave the file empty. Another user's file cannot be read.
    if has_file && !root.open(CLUSTER_FILE).and_then(|file| file.length()).is_ok_and(|length| length == 0) {
        return Ok(());
    }

    let mut file = root.open_or_create(CLUSTER_FILE)?;
    file.write_at(format!("{}\n", log.cluster()).as_bytes(), 0)?;
    file.sync()?;
    root.sync_names()
}

/// Returns the name of the chain's folder that a note's place ends with; `None` if the place is a whole archive.
pub(crate) fn folder_in_place<'a>(place: &'a str, region: &RegionName) -> Option<&'a str> {
    let path = Path::new(place);
    let name = path.file_name()?.to_str()?;
    let is_chain = number_of(name).is_some() && path.parent()?.ends_with(region.as_str());
    (is_chain || is_former_folder(name, region)).then_some(name)
}

/// Returns whether a name is that of a folder in which version 0.5 has continued a log whose names were taken.
pub(crate) fn is_former_folder(name: &str, region: &RegionName) -> bool {
    name.strip_prefix(region.as_str()).is_some_and(|rest| rest.starts_with("-log-since-"))
}

/// Returns the archive that an operator has named, for a note's place.
pub(super) fn archive_of_place<'a>(place: &'a str, region: &RegionName) -> &'a str {
    let has_random_part =
        folder_in_place(place, region).is_some_and(|name| number_of(name).is_some() && name.contains('-'));
    let archive = Path::new(place).ancestors().nth(2).and_then(Path::to_str);
    if has_random_part { archive.unwrap_or(place) } else { place }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_names_its_folder_and_its_archive_in_each_layout() {
        let region = RegionName::parse("eu-west-1").unwrap();
        for (place, folder, archive) in [
            ("/a/eu-west-1/0002-00ff00ff00ff00ff", Some("0002-00ff00ff00ff00ff"), Some("/a")),
            ("/a/eu-west-1/0002", Some("0002"), None),
            ("/a/eu-west-1-log-since-17", Some("eu-west-1-log-since-17"), None),
            ("/a/2026", None, None),
            ("/a/eu-west-1/2026-11", None, None),
        ] {
            assert_eq!(folder_in_place(place, &region), folder, "{place}");
            assert_eq!(archive_of_place(place, &region), archive.unwrap_or(place));
        }
    }
}
