//! The clusters whose files are in a folder, and the choice of one. A restore never mixes two by itself.

use crate::text::{counted, time};
use crate::{ClientError, Result};
use kms_backup::{Backup, Folder, Signed};
use kms_core::control::{ClusterKeys, ShortKeyId};
use kms_types::{RegionName, Timestamp};
use std::collections::BTreeSet;

/// The files that one cluster has written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundCluster {
    /// Its signing keys.
    pub keys: ClusterKeys,
    /// The generations of its files.
    pub generations: BTreeSet<String>,
    /// See [`Folder::is_partial`] and [`Folder::lacks_known_changes`].
    pub is_partial: bool,
    /// When the oldest store in these files began.
    began_at: Option<Timestamp>,
    written_at: Timestamp,
    key_count: usize,
    principal_count: usize,
}

impl FoundCluster {
    /// Returns whether it has written a file.
    #[must_use]
    pub fn has(&self, signed: &Signed) -> bool {
        self.keys.0.contains(&ShortKeyId::of(&signed.end.signing_key_id))
    }

    fn add_backup(&mut self, backup: &Backup) {
        let alive = backup.source.keys.iter().filter(|key| !backup.source.has_destroyed(key));
        let key_ids: BTreeSet<_> = alive.map(|key| key.record.key_id).collect();
        let directory = backup.shared.last().map(|shared| &shared.directory);

        self.written_at = self.written_at.max(backup.signed.header.origin.taken_at);
        self.key_count = self.key_count.max(key_ids.len());
        self.principal_count =
            directory.map_or(0, |directory| directory.principals().count() + directory.roles().count());
    }
}

impl std::fmt::Display for FoundCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.keys.name().unwrap_or(ShortKeyId(0));
        let began = time(self.began_at.unwrap_or_default().millis());
        let written = time(self.written_at.millis());
        let keys = counted(self.key_count as u64, "key");
        let generations = self.generations.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        let partial = if self.is_partial { " (partial: changes are missing)" } else { "" };
        write!(
            f,
            "{name}: began {began}, last written {written}; {keys}{partial}; users and roles: {}; generation {generations}",
            self.principal_count
        )
    }
}

/// Returns the clusters of the files that are `wanted`, oldest first.
pub fn clusters_in(folder: &Folder, is_wanted: impl Fn(&Signed) -> bool) -> Vec<FoundCluster> {
    let mut clusters: Vec<FoundCluster> = Vec::new();
    for (file, signed) in folder.signatures.iter().filter(|(_, signed)| is_wanted(signed)) {
        let mut joined = FoundCluster {
            keys: signed.header.cluster(&signed.end.signing_key_id),
            generations: [file.generation.to_string()].into(),
            began_at: Some(signed.header.origin.store_since),
            ..FoundCluster::default()
        };

        // A file can show that two groups so far are one cluster, as after the loss of a root key.
        let keys = joined.keys.clone();
        for same in clusters.extract_if(.., |cluster| cluster.keys.is_same_cluster(&keys)) {
            joined.keys.add(&same.keys);
            joined.generations.extend(same.generations);
            joined.began_at = joined.began_at.min(same.began_at);
        }
        clusters.push(joined);
    }

    for backup in &folder.backups {
        if let Some(cluster) = clusters.iter_mut().find(|cluster| cluster.has(&backup.signed)) {
            cluster.add_backup(backup);
        }
    }
    for cluster in &mut clusters {
        let is_its_file = |signed: &Signed| cluster.has(signed);
        cluster.is_partial = folder.is_partial(is_its_file) || folder.lacks_known_changes(is_its_file);
    }
    clusters.sort_by_key(|cluster| cluster.began_at);
    clusters
}

/// What is known about the cluster to restore.
#[derive(Clone, Copy, Debug)]
pub struct Choice<'a> {
    /// The operator's word.
    pub named: Option<ShortKeyId>,
    /// The cluster that other Regions have restored already.
    pub restored_from: &'a ClusterKeys,
    /// Generations that began after the Region's present cluster. They are no lost past, so they must be named.
    pub later_generations: &'a [String],
}

impl Choice<'_> {
    /// Chooses one of the clusters; `None` if there is none.
    ///
    /// # Errors
    /// Lists the clusters if an operator must choose, or has named none of them.
    pub fn among(self, clusters: &[FoundCluster]) -> Result<Option<&FoundCluster>> {
        let ask = |reason: &str| {
            let list: String = clusters.iter().map(|cluster| format!("\n  {cluster}")).collect();
            ClientError::failed(format!("{reason}. Name the one to restore with --source-cluster ID:{list}"))
        };

        if let Some(named) = self.named {
            let found = clusters.iter().find(|cluster| cluster.keys.0.contains(&named));
            return found.map(Some).ok_or_else(|| ask(&format!("the source has no files of the cluster {named}")));
        }
        if let Some(known) = clusters.iter().find(|cluster| cluster.keys.is_same_cluster(self.restored_from)) {
            return Ok(Some(known));
        }
        match clusters {
            [] => Ok(None),
            [only] if self.later_generations.iter().any(|later| only.generations.contains(later)) => {
                Err(ask("the other cluster in this folder began after the present one, as a restore test does"))
            }
            [only] => Ok(Some(only)),
            _ => Err(ask("the folder has files of several clusters of this name, such as a restore test or a trial")),
        }
    }
}

/// Returns the Regions that had keys in the cluster of a backup. Below format level 10, only its multi-Region keys name others.
pub(super) fn regions_of(backup: &Backup) -> BTreeSet<RegionName> {
    let header = &backup.signed.header;
    let mut regions = header.regions.clone();
    if regions.is_empty() {
        let alive = backup.source.keys.iter().filter(|key| !backup.source.has_destroyed(key));
        regions.extend(alive.filter_map(|key| key.set.as_ref()).flat_map(|set| set.holders.keys().cloned()));
    }
    regions.insert(header.region.clone());
    regions
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(keys: &[u64], generation: &str) -> FoundCluster {
        let keys = ClusterKeys(keys.iter().copied().map(ShortKeyId).collect());
        FoundCluster { keys, generations: [generation.to_owned()].into(), ..FoundCluster::default() }
    }

    #[test]
    fn only_a_name_or_an_earlier_restore_chooses_among_several_clusters() {
        let clusters = [cluster(&[1, 2], "first"), cluster(&[3], "second")];
        let open = Choice { named: None, restored_from: &ClusterKeys::default(), later_generations: &[] };

        let question = open.among(&clusters).unwrap_err().to_string();
        assert!(question.contains("0000000000000001") && question.contains("0000000000000003"), "{question}");
        assert_eq!(open.among(&clusters[..1]), Ok(Some(&clusters[0])));
        assert_eq!(Choice { named: Some(ShortKeyId(2)), ..open }.among(&clusters), Ok(Some(&clusters[0])));
        assert_eq!(Choice { restored_from: &clusters[1].keys, ..open }.among(&clusters), Ok(Some(&clusters[1])));
        Choice { named: Some(ShortKeyId(4)), ..open }.among(&clusters).unwrap_err();
    }

    #[test]
    fn a_cluster_that_began_after_the_present_one_must_be_named() {
        let clusters = [cluster(&[3], "test")];
        let later = ["test".to_owned()];
        let choice = Choice { named: None, restored_from: &ClusterKeys::default(), later_generations: &later };

        choice.among(&clusters).unwrap_err();
        assert_eq!(Choice { named: Some(ShortKeyId(3)), ..choice }.among(&clusters), Ok(Some(&clusters[0])));
    }
}
