//! Every kind of fault in random order on one cluster, so that each meets what the earlier ones have left.
//!
//! Each round has new keys and a history of its own, which keeps the search for a linearisation short.

use crate::alone;
use crate::faults::{self, WallClock};
use crate::history::CutOff;
use crate::workload::{Pace, Workload, check_ciphertexts};
use meridian_tests::random::{Random, least_time, rounds, say};
use meridian_tests::{Cluster, ClusterOptions, REGIONS, binary, eventually, http1};
use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::process::Command;

/// Slow enough to decrypt every acknowledged ciphertext in every Region.
const PACE: Pace = Pace { pause: Duration::from_millis(150), ciphertexts: usize::MAX };
/// One in so many ciphertexts is decrypted again after the last round.
const SAMPLE: usize = 20;
const WITNESS: &str = "eu-north-1";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Links,
    Crash,
    Pause,
    LostDisk,
    OlderCopy,
    ClockLeap,
    /// A witness joins and leaves while a Region crashes.
    Members,
}

/// The faults of each round.
const FAULTS: [Fault; 10] = [
    Fault::Links,
    Fault::Links,
    Fault::Links,
    Fault::Crash,
    Fault::Crash,
    Fault::Pause,
    Fault::LostDisk,
    Fault::OlderCopy,
    Fault::ClockLeap,
    Fault::Members,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mixed_faults_lose_no_change_and_fail_no_decryption() {
    let _alone = alone().await;
    let mut random = Random::for_test("chaos", "mixed_faults_lose_no_change_and_fail_no_decryption");
    let cluster = Arc::new(Cluster::start_with(ClusterOptions::with(&["--latency", faults::LATENCY_MS])));
    for region in REGIONS {
        faults::sealing_key_is_kept(&cluster, region).await;
    }
    let (started, mut sample) = (Instant::now(), Vec::new());
    for round in (1..).take_while(|round| *round <= rounds(2) || started.elapsed() < least_time()) {
        let workload = Workload::start(&cluster, PACE, &mut random).await;
        let (mut faults, mut cuts) = (FAULTS, Vec::new());
        faults.sort_by_cached_key(|_| random.number());
        for fault in faults {
            let region = *random.pick(&REGIONS);
            say(&format!("{:.0?}, round {round}: {fault:?} in {region}", started.elapsed()));
            let mut victim = Victim { cluster: &cluster, region, random: random.split() };
            cuts.extend(Box::pin(victim.inject(fault, &workload)).await);
            healthy(&cluster).await;
            faults::calm(&mut random).await;
        }
        sample.extend(workload.judge(&cuts).await.into_iter().step_by(SAMPLE));
    }
    check_ciphertexts(&cluster, &sample).await;
}

/// Waits until `meridian status` reports no problem. From then on the cluster must survive the loss of any Region.
async fn healthy(cluster: &Cluster) {
    eventually("the cluster is healthy", || async { (cluster.cli_async(&["status"]).await.code == 0).then_some(()) })
        .await;
}

/// The Region that a fault affects.
struct Victim<'a> {
    cluster: &'a Cluster,
    region: &'static str,
    random: Random,
}

impl Victim<'_> {
    async fn inject(&mut self, fault: Fault, workload: &Workload) -> Option<CutOff> {
        let region = self.region;
        match fault {
            Fault::Links => return faults::disturb_links(self.cluster, region, &mut self.random).await,
            Fault::Crash => workload.outage(region, self.crash(|| ())).await,
            Fault::Pause => workload.outage(region, self.pause()).await,
            Fault::LostDisk => workload.outage(region, self.lose_disk()).await,
            Fault::OlderCopy => workload.outage(region, self.restore_older_copy()).await,
            Fault::ClockLeap => workload.outage(region, self.leap()).await,
            Fault::Members => workload.outage(region, self.change_members()).await,
        }
        None
    }

    async fn crash(&mut self, while_down: impl FnOnce()) {
        self.cluster.chaos(&["kill", self.region]).await;
        while_down();
        faults::last(&mut self.random).await;
        self.cluster.chaos(&["restart", self.region]).await;
    }

    async fn pause(&mut self) {
        self.cluster.chaos(&["pause", self.region]).await;
        faults::last(&mut self.random).await;
        self.cluster.chaos(&["resume", self.region]).await;
    }

    async fn lose_disk(&mut self) {
        let data = self.cluster.region_dir(self.region).join("data");
        self.crash(|| std::fs::remove_dir_all(data).unwrap()).await;
        healthy(self.cluster).await;
    }

    async fn restore_older_copy(&mut self) {
        let [data, older] = ["data", "older"].map(|name| self.cluster.region_dir(self.region).join(name));
        self.crash(|| faults::copy(&data, &older)).await;
        healthy(self.cluster).await;
        faults::calm(&mut self.random).await;
        self.crash(|| {
            std::fs::remove_dir_all(&data).unwrap();
            std::fs::rename(&older, &data).unwrap();
        })
        .await;
        healthy(self.cluster).await;
    }

    /// Moves the Region's clock by days and back. The test runs this node, because the cluster gives all of its nodes
    /// the same environment.
    async fn leap(&mut self) {
        let directory = self.cluster.region_dir(self.region);
        let clock = WallClock::new(&directory);
        self.cluster.chaos(&["kill", self.region]).await;
        let log = File::options().append(true).open(directory.join("node.log")).unwrap();
        let mut command = Command::new(binary::meridian());
        command.args(["node", "--parent-pid", &std::process::id().to_string(), "--config"]);
        command.arg(directory.join("node.toml")).envs(clock.environment()).kill_on_drop(true);
        let mut node = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        healthy(self.cluster).await;
        clock.set(self.random.pick::<&str>(&["+8d", "-8d"]));
        faults::last(&mut self.random).await;
        clock.set("+0");
        let operations = self.cluster.operations(self.region);
        let ready = || async { (http1::get(&operations, "/readyz").await.status == 200).then_some(()) };
        eventually("the Region is ready with the right time", ready).await;
        node.kill().await.unwrap();
        self.cluster.chaos(&["restart", self.region]).await;
    }

    /// Begins each change, crashes the Region at a random step of it, and repeats the command.
    async fn change_members(&mut self) {
        for command in [["region", "add", WITNESS, "--witness"], ["region", "remove", WITNESS, "--yes"]] {
            drop(self.cluster.cli_async(&[&command[..], &["--no-wait"]].concat()).await.done());
            tokio::time::sleep(Duration::from_millis(self.random.below(500))).await;
            self.crash(|| ()).await;
            drop(self.cluster.cli_async(&command).await.done());
            healthy(self.cluster).await;
        }
    }
}
