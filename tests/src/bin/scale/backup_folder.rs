//! The cost of the backup folder: the same requests to a Region with one and a Region without, in alternating rounds.

use crate::region::encrypt;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::requests::{Requests, member};
use meridian_tests::{US, keys};
use std::iter::repeat_n;
use std::time::Instant;

const ROUNDS: usize = 9;
const CLIENTS: usize = 32;

/// Prints the median throughput of each operation in both Regions, and the median of the rounds' ratios. `count` is the
/// number of keys that a round creates.
pub(crate) async fn compare(count: usize) {
    let folder = BackupFolder::create();
    let mut regions = Vec::new();
    for section in [String::new(), folder.section()] {
        let mut cluster = Installed::make(&[US], &[]);
        cluster.serve_http();
        cluster.configure(US, &section);
        cluster.start_all().await;
        let key_id = keys::create(&cluster.kms(US)).await;
        regions.push((cluster, key_id));
    }
    let written = || folder.files("changes").iter().map(|file| file.metadata().unwrap().len()).sum::<u64>();
    for operation in ["Encrypt", "Decrypt", "CreateKey"] {
        let requests = |(cluster, key_id): &(Installed, String)| {
            let of = |operation, body: String, count| {
                Requests::to(cluster.api(US), &cluster.administrator(US), operation, repeat_n(body, count))
            };
            match operation {
                "Encrypt" => of(operation, encrypt(key_id), count * 5),
                "Decrypt" => {
                    let blob = member(&of("Encrypt", encrypt(key_id), 1).send(1)[0], "CiphertextBlob").unwrap();
                    of(operation, format!(r#"{{"CiphertextBlob":"{blob}"}}"#), count * 5)
                }
                _ => of(operation, "{}".to_owned(), count),
            }
        };
        let (requests, before): (Vec<_>, _) = (regions.iter().map(requests).collect(), written());
        let rounds: Vec<[f64; 2]> = (0..ROUNDS).map(|_| [0, 1].map(|region| rate(&requests[region]))).collect();
        let [without, with] = [0, 1].map(|region| median(rounds.iter().map(|round| round[region])));
        let ratio = median(rounds.iter().map(|[without, with]| with / without));
        println!(
            "{operation}, {CLIENTS} clients: {without:.0}/s without the folder, {with:.0}/s with it, ratio {ratio:.2}; \
             {} bytes written to it",
            written().saturating_sub(before)
        );
    }
}

fn rate(requests: &Requests) -> f64 {
    let started = Instant::now();
    requests.send(CLIENTS).len() as f64 / started.elapsed().as_secs_f64()
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
