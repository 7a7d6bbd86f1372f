//! A directory of backups: `REGION-TIME.backup`, so that names sort by time.

use kms_backup::{Kind, ReadError, read_header};
use kms_proto::backup_codec::BackupHeader;
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

const SUFFIX: &str = ".backup";
/// Characters of a time such as `20261220T093000Z`.
const TIME_CHARS: usize = 16;

/// Returns the name of a backup that is made now.
pub(super) fn new_name(region: &RegionName) -> String {
    format!("{region}-{}{SUFFIX}", jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ"))
}

/// Returns the header of a Region's newest backup.
pub(super) fn newest(directory: &Path, region: &RegionName) -> io::Result<Option<BackupHeader>> {
    Ok(list(directory, region)?.iter().find_map(|path| read_header(path, Kind::Full).ok()))
}

/// Deletes all but the newest backups of a Region, and returns them. The newest one of each series stays too, and so does its
/// newest one that is not partial: after a loss, later backups lack what was not restored yet.
/// Also deletes what killed jobs have left.
pub(super) fn delete_older(directory: &Path, region: &RegionName, keep: usize) -> io::Result<Vec<PathBuf>> {
    kms_files::files::remove_abandoned(directory, |name| is_backup_of(region, name));

    let mut seen = BTreeSet::new();
    let mut seen_complete = BTreeSet::new();
    let mut deleted = Vec::new();
    for (newer, path) in list(directory, region)?.into_iter().enumerate() {
        let header = match read_header(&path, Kind::Full) {
            Ok(header) => header,
            Err(error @ ReadError::Failed(_)) => return Err(io::Error::other(error)),
            // An operator has to decide about a damaged file.
            Err(ReadError::Damaged(_) | ReadError::Locked(_)) => continue,
        };

        // Files from below format level 11 name only their store.
        let series = (header.origin.store_since, header.series_since);
        let is_newest = seen.insert(series);
        let is_newest_complete = !header.is_partial && seen_complete.insert(series);
        if newer >= keep && !is_newest && !is_newest_complete {
            std::fs::remove_file(&path)?;
            deleted.push(path);
        }
    }
    deleted.reverse();
    Ok(deleted)
}

/// Returns the backups of a Region, newest first.
fn list(directory: &Path, region: &RegionName) -> io::Result<Vec<PathBuf>> {
    let mut backups = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| is_backup_of(region, name)) {
            backups.push(entry.path());
        }
    }
    backups.sort_by(|a, b| b.cmp(a));
    Ok(backups)
}

fn is_backup_of(region: &RegionName, name: &str) -> bool {
    let time = name.strip_prefix(region.as_str()).and_then(|rest| rest.strip_circumfix('-', SUFFIX));
    let is_time = |time: &str| time.starts_with(|c: char| c.is_ascii_digit()) && time.ends_with('Z');
    time.is_some_and(|time| time.len() == TIME_CHARS && is_time(time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_core::recovery::backup::BackupOrigin;
    use kms_crypto::{BackupIdentity, BackupSealer};
    use kms_node::node::system::SystemEntropy;
    use kms_proto::backup_codec::encode_header;
    use kms_types::{ClusterId, Timestamp};

    fn start(region: &RegionName, store_since: u64, is_partial: bool) -> Vec<u8> {
        let recipient = BackupIdentity::generate(&SystemEntropy).unwrap().recipient();
        let at = Timestamp::from_millis(store_since);
        let header = BackupHeader {
            cluster_id: ClusterId::parse("prod").unwrap(),
            region: region.clone(),
            origin: BackupOrigin { taken_at: at, store_since: at },
            applied_index: 0,
            audit_sequence: 0,
            audit_hash: String::new(),
            recipient: recipient.fingerprint(),
            signing_key_id: None,
            region_data_key: Vec::new(),
            is_partial,
            lacking: Vec::new(),
            authorities: Vec::new(),
            follows: 0,
            cluster_keys: Default::default(),
            regions: Default::default(),
            succeeds: 0,
            series_since: None,
            known_batches: Vec::new(),
        };
        BackupSealer::begin(&recipient, &encode_header(&header), &SystemEntropy).unwrap().1
    }

    #[test]
    fn older_backups_are_deleted_except_the_last_one_from_before_a_loss() {
        let directory = tempfile::tempdir().unwrap();
        let region = RegionName::parse("us-east-1").unwrap();
        let path = |day: u64| directory.path().join(format!("us-east-1-2026010{day}T000000Z.backup"));
        for (day, store_since) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 2), (6, 2)] {
            std::fs::write(path(day), start(&region, store_since, false)).unwrap();
        }
        assert!(is_backup_of(&region, &new_name(&region)));
        let others = ["us-east-1-notes.backup", "us-east-10-20260101T000000Z.backup", "us-east-1.backup", "other"];
        let damaged = "us-east-1-20250101T000000Z.backup";
        for name in others.iter().chain([&damaged, &"us-east-1-20250102T000000Z.backup.part-1"]) {
            std::fs::write(directory.path().join(name), name).unwrap();
        }
        assert_eq!(delete_older(directory.path(), &region, 2).unwrap(), [path(1), path(3), path(4)]);
        assert_eq!(delete_older(directory.path(), &region, 2).unwrap(), [""; 0].map(PathBuf::from));
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), others.len() + 4);
    }

    #[test]
    fn partial_backups_do_not_displace_the_last_whole_one() {
        let directory = tempfile::tempdir().unwrap();
        let region = RegionName::parse("us-east-1").unwrap();
        let path = |day: u64| directory.path().join(format!("us-east-1-2026010{day}T000000Z.backup"));
        for day in 1..=5 {
            std::fs::write(path(day), start(&region, 1, day > 2)).unwrap();
        }
        assert_eq!(delete_older(directory.path(), &region, 2).unwrap(), [path(1), path(3)]);
    }
}
