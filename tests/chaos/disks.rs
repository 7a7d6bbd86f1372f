//! Regions whose disk is lost, or put back from an older copy, one after the other, while clients change shared
//! properties: what was acknowledged is there afterwards, in every Region.

use crate::alone;
use crate::faults::{copy, sealing_key_is_kept};
use crate::register::{Outcome, Register};
use meridian_tests::{AP, Cluster, EU, Kms, REGIONS, US, eventually, keys};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::task::JoinSet;

/// Changes that a client of each other Region sees acknowledged between two faults.
const CHANGES: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Lost,
    OlderCopy,
}

/// The client of one Region, which changes the rotation period of a key whose primary is there.
struct Writer {
    kms: Kms,
    key_id: String,
    ciphertext: Vec<u8>,
    period: Register,
}

impl Writer {
    async fn start(cluster: &Cluster, home: &str) -> Self {
        let kms = cluster.direct(home);
        let key_id = keys::create_primary(&kms).await;
        for region in REGIONS.into_iter().filter(|region| *region != home) {
            keys::replicate(&kms, &cluster.direct(region), &key_id).await;
        }
        let ciphertext = keys::encrypt(&kms, &key_id, home.as_bytes()).await;
        Self { kms, key_id, ciphertext, period: Register::new("0") }
    }

    async fn write_until(mut self, stop: &AtomicBool, acknowledged: &AtomicU64) -> Self {
        for period in (90..2_560).cycle() {
            if stop.load(Ordering::Relaxed) {
                break;
            }
            let change = self.kms.enable_key_rotation().key_id(&self.key_id).rotation_period_in_days(period);
            let outcome = Outcome::of(&change.send().await);
            self.period.wrote(period.to_string(), outcome);
            acknowledged.fetch_add(u64::from(outcome == Outcome::Done), Ordering::Relaxed);
        }
        self
    }

    async fn check(mut self, cluster: &Cluster) {
        let period = |kms: Kms, key_id: String| async move {
            let status = kms.get_key_rotation_status().key_id(key_id).send().await.ok()?;
            status.rotation_period_in_days
        };
        let here = period(self.kms.clone(), self.key_id.clone()).await.unwrap();
        self.period.read(&here.to_string()).unwrap_or_else(|lost| panic!("rotation period of {}: {lost}", self.key_id));
        for region in REGIONS {
            let kms = cluster.direct(region);
            eventually(&format!("{region} has the same period"), || async {
                (period(kms.clone(), self.key_id.clone()).await == Some(here)).then_some(())
            })
            .await;
            eventually(&format!("{region} decrypts"), || async {
                let ciphertext = meridian_tests::blob(&self.ciphertext);
                kms.decrypt().ciphertext_blob(ciphertext).send().await.ok()
            })
            .await;
        }
    }
}

/// Waits until the clients of these Regions have seen more changes acknowledged.
async fn more_changes(counts: &[(&str, Arc<AtomicU64>)], in_regions: impl Fn(&str) -> bool) {
    for (region, count) in counts.iter().filter(|(region, _)| in_regions(region)) {
        let enough = count.load(Ordering::Relaxed) + CHANGES;
        eventually(&format!("changes in {region}"), || async {
            (count.load(Ordering::Relaxed) >= enough).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_disks_and_older_copies_undo_nothing_that_was_acknowledged() {
    let _alone = alone().await;
    let cluster = Cluster::start();
    let stop = Arc::new(AtomicBool::new(false));
    let (mut writers, mut counts) = (JoinSet::new(), Vec::new());
    for region in REGIONS {
        let writer = Writer::start(&cluster, region).await;
        let (stop, count) = (Arc::clone(&stop), Arc::new(AtomicU64::new(0)));
        counts.push((region, Arc::clone(&count)));
        writers.spawn(async move { writer.write_until(&stop, &count).await });
        sealing_key_is_kept(&cluster, region).await;
    }
    for (victim, fault) in [(EU, Fault::Lost), (AP, Fault::OlderCopy), (US, Fault::OlderCopy)] {
        let (data, older) = (cluster.region_dir(victim).join("data"), cluster.region_dir(victim).join("older"));
        if fault == Fault::OlderCopy {
            cluster.chaos(&["kill", victim]).await;
            copy(&data, &older);
            cluster.chaos(&["restart", victim]).await;
            more_changes(&counts, |_| true).await;
        }
        cluster.chaos(&["kill", victim]).await;
        std::fs::remove_dir_all(&data).unwrap();
        if fault == Fault::OlderCopy {
            copy(&older, &data);
        }
        more_changes(&counts, |region| region != victim).await;
        cluster.chaos(&["restart", victim]).await;
        more_changes(&counts, |region| region == victim).await;
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers.join_all().await {
        writer.check(&cluster).await;
    }
}
