//! Clusters that released versions have left behind: stopped in good order, killed, or with a lagging Region.
//! `vectors/clusters/README.md` describes them.

mod facts;

pub use facts::{Decryption, Facts, Key, User};

use crate::installed::Installed;
use crate::{REGIONS, cli, eventually};
use facts::Difference;
use kms_core::control::FormatLevel;
use kms_proto::peer::v1::StoreMarker;
use kms_store::{Keyspace, SledStore, Store as _, StoreOptions};
use prost::Message as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Longest wait until all facts hold.
const DEADLINE: Duration = Duration::from_secs(60);
/// Pause between two passes over the facts.
const PAUSE: Duration = Duration::from_millis(200);
/// The row with which a store recognises that it is a copy.
const MARKER: &[u8] = b"raft/marker";

/// A saved cluster, which the binary under test runs.
#[derive(Debug)]
pub struct Saved {
    /// Its files and nodes.
    pub cluster: Installed,
    /// What it must answer.
    pub facts: Facts,
}

impl Saved {
    /// Returns the names of all saved clusters, such as `9a4732b-killed`.
    #[must_use]
    pub fn names() -> Vec<String> {
        let files = std::fs::read_dir(vectors()).expect("the saved clusters can be listed");
        let files = files.map(|file| file.expect("the saved clusters can be listed").file_name());
        let mut names: Vec<String> =
            files.filter_map(|file| file.to_str()?.strip_suffix(".tar.xz").map(str::to_owned)).collect();
        names.sort();
        names
    }

    /// Unpacks a cluster without starting it. Each node takes its store for the original, as in an upgrade in place.
    #[must_use]
    pub fn unpack(name: &str) -> Self {
        let saved = Self::unpack_as_copy(name);
        for region in REGIONS {
            forget_creation_of_marker(&saved.cluster.data_dir(region));
        }
        saved
    }

    /// Unpacks a cluster without starting it. Its stores keep every byte, so the nodes recognise them as copies.
    #[must_use]
    pub fn unpack_as_copy(name: &str) -> Self {
        let facts = std::fs::read(vectors().join(format!("{name}.json"))).expect("the cluster has facts");
        let facts = serde_json::from_slice(&facts).expect("the facts are well-formed");
        let cluster = Installed::unpack(&vectors().join(format!("{name}.tar.xz")), &REGIONS);

        // The saved certificates of nodes and operators expire after five years.
        drop(cli::run(&["certificates", "renew", cluster.directory().to_str().expect("a plain path")]).done());
        Self { cluster, facts }
    }

    /// Lets the cluster be healthy after the upgrade, although its logs are over a day old and have no mirror.
    /// Version 0.6 refuses this setting.
    pub fn accept_missing_mirror(&self) {
        for region in REGIONS {
            self.cluster.configure(region, "[audit]\nmirror_required = false\n");
        }
    }

    /// Returns whether the cluster was saved below the floor.
    #[must_use]
    pub fn needs_migration(&self) -> bool {
        FormatLevel(self.facts.level) < FormatLevel::FLOOR
    }

    /// Waits until the Regions have heard from each other, so that nothing prevents `upgrade finish`.
    pub async fn until_it_can_finish(&self) {
        eventually("the upgrade can be finished", || async {
            let plan = self.cluster.cli(&["upgrade", "status", "--output", "json"]).await.done().json();
            (plan["can_finish"] == true || plan["finished"] == true).then_some(())
        })
        .await;
    }

    /// Runs `upgrade finish`.
    ///
    /// # Panics
    /// Panics unless the latest level is in force afterwards.
    pub async fn finish(&self) {
        self.until_it_can_finish().await;
        let finished = self.cluster.cli(&["upgrade", "finish", "--yes", "--output", "json"]).await.done().json();
        assert_eq!(finished["level"], FormatLevel::LATEST.0, "{finished}");
    }

    /// Waits until all facts hold in all Regions.
    ///
    /// # Panics
    /// Panics if they do not within a minute, and at once if a Region serves a request that it knew to refuse.
    pub async fn check(&self) {
        self.check_where(|_region, _is_pending| true).await;
    }

    /// Checks as [`Self::check`] does, but only this Region.
    pub async fn check_region(&self, region: &str) {
        self.check_where(|asked, _is_pending| asked == region).await;
    }

    /// Checks as [`Self::check`] does, without the facts for which a Region has yet to learn or finish a change.
    pub async fn check_without_pending(&self) {
        self.check_where(|_region, is_pending| !is_pending).await;
    }

    async fn check_where(&self, is_selected: impl Fn(&str, bool) -> bool) {
        let started = Instant::now();
        loop {
            let mut differences: Vec<Difference> = Vec::new();
            for decryption in &self.facts.decryptions {
                if is_selected(&decryption.region, decryption.pending) {
                    differences.extend(decryption.compare(&self.cluster, &self.facts.users).await.err());
                }
            }
            for key in &self.facts.keys {
                if is_selected(&key.region, key.pending) {
                    differences.extend(key.compare(&self.cluster).await.err());
                }
            }

            if differences.is_empty() {
                return;
            }
            assert!(started.elapsed() < DEADLINE, "the saved facts do not hold: {differences:#?}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/clusters")
}

/// Removes the marker file's time of creation from a store, because an archive cannot restore that time.
fn forget_creation_of_marker(data_dir: &Path) {
    let store = SledStore::open(&data_dir.join("store"), StoreOptions::default()).expect("the store opens");
    // The first versions have no marker.
    let Some(row) = store.get(Keyspace::Node, MARKER).expect("the store is readable") else { return };
    let mut marker = StoreMarker::decode(row.as_slice()).expect("the marker is well-formed");
    marker.created_ns = None;
    store.put_durably(Keyspace::Node, MARKER, &marker.encode_to_vec()).expect("the store is writable");
}
