//! Partitions, isolation, one-way faults and latency while clients change and read shared properties. The history is
//! linearisable: there is one primary at a time, and no acknowledged change is lost. A minority commits nothing, and
//! cryptography is not affected: what was encrypted in one Region decrypts in every Region that holds the key, and in no
//! other.

use crate::history::CutOff;
use crate::workload::{Pace, Workload};
use crate::{alone, faults};
use meridian_tests::random::{Random, rounds};
use meridian_tests::{Cluster, ClusterOptions, REGIONS};
use std::sync::Arc;
use std::time::Duration;

/// Number of faults. Each takes about 4 s.
const FAULTS: u32 = 24;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_cause_no_split_brain_and_lose_no_change() {
    let _alone = alone().await;
    let mut random = Random::for_test("chaos", "partitions_cause_no_split_brain_and_lose_no_change");
    let cluster = Arc::new(Cluster::start_with(ClusterOptions::with(&["--latency", faults::LATENCY_MS])));
    let workload = Workload::start(&cluster, Pace { pause: Duration::ZERO, ciphertexts: 100 }, &mut random).await;
    let mut cuts: Vec<CutOff> = Vec::new();
    for _ in 0..rounds(FAULTS) {
        cuts.extend(faults::disturb_links(&cluster, random.pick::<&str>(&REGIONS), &mut random).await);
        faults::calm(&mut random).await;
    }
    workload.judge(&cuts).await;
}
