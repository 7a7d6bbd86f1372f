//! Faults that several tests inject.

use crate::history::CutOff;
use meridian_tests::random::Random;
use meridian_tests::{Cluster, REGIONS, eventually};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// One-way latency of undisturbed links.
pub(crate) const LATENCY_MS: &str = "5";

/// Lets a fault last for a random time, shorter or longer than an election.
pub(crate) async fn last(random: &mut Random) {
    tokio::time::sleep(Duration::from_millis(500 + random.below(4_000))).await;
}

/// Leaves some time between two faults, in which changes can be committed.
pub(crate) async fn calm(random: &mut Random) {
    tokio::time::sleep(Duration::from_millis(500 + random.below(1_500))).await;
}

/// Cuts links of a Region for a while, in both directions or in one, or delays them. Returns the period if the
/// Region was disconnected from all others.
pub(crate) async fn disturb_links(cluster: &Cluster, region: &'static str, random: &mut Random) -> Option<CutOff> {
    let others: Vec<&str> = REGIONS.into_iter().filter(|other| *other != region).collect();
    let kind = random.below(9);
    match kind {
        0 | 1 => cluster.chaos(&["isolate", region]).await,
        2 => cluster.chaos(&["partition", &format!("{region}|{}", others.join(","))]).await,
        3 => cluster.chaos(&["partition", &format!("{region}|{}", others[0])]).await,
        4 => cluster.chaos(&["block", region]).await,
        5 => cluster.chaos(&["block", region, "--from", others[0]]).await,
        6 => {
            for other in &others {
                cluster.chaos(&["block", other, "--from", region]).await;
            }
        }
        7 => block_any_links(cluster, random).await,
        _ => cluster.chaos(&["latency", &random.below(60).to_string(), "--between", region, others[1]]).await,
    }
    let from = Instant::now();
    last(random).await;
    let cut = (kind <= 2).then(|| CutOff { region, from, until: Instant::now() });
    cluster.chaos(&["heal"]).await;
    cluster.chaos(&["latency", LATENCY_MS]).await;
    cut
}

/// Blocks each direction between two Regions with a chance of one in two.
async fn block_any_links(cluster: &Cluster, random: &mut Random) {
    for from in REGIONS {
        for to in REGIONS {
            if from != to && random.below(2) == 0 {
                cluster.chaos(&["block", to, "--from", from]).await;
            }
        }
    }
}

/// Waits until the control log has a Region's wrapped sealing key. From then on the Region can lose its disk.
pub(crate) async fn sealing_key_is_kept(cluster: &Cluster, region: &str) {
    eventually("the sealing key is kept", || async {
        let answer = cluster.cli_async(&["region", "sealing-key", region, "--output", "json"]).await;
        (answer.code == 0 && answer.json()["kept"] == true).then_some(())
    })
    .await;
}

/// Copies a directory as a backup program does.
pub(crate) fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// The wall clock of a process, set from outside. Monotonic clocks are not affected. Needs Debian's package `faketime`.
pub(crate) struct WallClock {
    library: PathBuf,
    offset: PathBuf,
}

impl WallClock {
    /// Creates a clock with the right time, which keeps its offset in a directory.
    pub(crate) fn new(directory: &Path) -> Self {
        let folders = std::fs::read_dir("/usr/lib").unwrap().map(|entry| entry.unwrap().path());
        let found = folders.map(|folder| folder.join("faketime/libfaketime.so.1")).find(|library| library.exists());
        let clock = Self { library: found.expect("apt-get install faketime"), offset: directory.join("offset") };
        clock.set("+0");
        clock
    }

    /// Returns the environment that gives a process this clock.
    pub(crate) fn environment(&self) -> [(&str, &str); 4] {
        [
            ("LD_PRELOAD", self.library.to_str().unwrap()),
            ("FAKETIME_TIMESTAMP_FILE", self.offset.to_str().unwrap()),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ]
    }

    /// Sets the difference from the right time, such as `+8d`.
    pub(crate) fn set(&self, offset: &str) {
        let new = self.offset.with_extension("new");
        std::fs::write(&new, offset).unwrap();
        std::fs::rename(&new, &self.offset).unwrap();
    }
}
