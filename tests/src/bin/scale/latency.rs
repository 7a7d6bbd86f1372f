//! One connection to one Region, compared with the disk on which the Region stores its audit records.

use crate::region::encrypt;
use meridian_tests::requests::Requests;
use meridian_tests::{Cluster, US, keys};
use std::fs::File;
use std::iter::repeat_n;
use std::os::unix::fs::FileExt as _;
use std::time::{Duration, Instant};

const ROUNDS: usize = 20;
/// Requests and syncs in each round.
const COUNT: usize = 500;
/// Length of the audit record of Encrypt.
const RECORD_BYTES: usize = 1400;

/// Alternates between requests and syncs of a record, and prints the median time of each.
pub(crate) async fn compare() {
    let cluster = Cluster::start();
    let body = encrypt(&keys::create(&cluster.direct(US)).await);
    let requests = Requests::new(&cluster, US, "Encrypt", repeat_n(body, COUNT));
    let file = File::create(cluster.region_dir(US).join("synced")).unwrap();
    // Like the journal of the audit log, the file has its blocks before the syncs are measured.
    sync_records(&file);
    let (mut answers, mut syncs) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        answers.extend(requests.times());
        syncs.extend(sync_records(&file));
    }
    let [answer, sync] = [answers, syncs].map(|mut times| *times.select_nth_unstable(ROUNDS * COUNT / 2).1);
    println!("Encrypt: {answer:.0?}, sync: {sync:.0?}, difference: {:.0?}", answer.saturating_sub(sync));
}

fn sync_records(file: &File) -> Vec<Duration> {
    let offsets = (0..).step_by(RECORD_BYTES).take(COUNT);
    let sync = |offset| {
        let started = Instant::now();
        file.write_all_at(&[b'x'; RECORD_BYTES], offset).unwrap();
        file.sync_data().unwrap();
        started.elapsed()
    };
    offsets.map(sync).collect()
}
