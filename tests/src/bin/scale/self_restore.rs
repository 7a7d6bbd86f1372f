//! How long a Region needs to restore itself after the loss of its disk, and what the setting adds to a normal start.

use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::requests::Requests;
use meridian_tests::{REGIONS, US, eventually_within};
use std::iter::repeat_n;
use std::time::{Duration, Instant};

const STARTS: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(600);

/// Prints the times from the start of the node until it is ready, with `count` single-Region keys.
pub(crate) async fn measure(count: usize) {
    let (folder, mut cluster) = (BackupFolder::create(), Installed::make(&REGIONS, &[]));
    cluster.serve_http();
    cluster.configure(US, &(folder.section() + "self_restore = true\n[quotas]\nkeys_per_account = 10000000\n"));
    cluster.start_all().await;
    drop(
        Requests::to(cluster.api(US), &cluster.administrator(US), "CreateKey", repeat_n("{}".to_owned(), count))
            .send(32),
    );
    for name in ["from files of changes", "from a full backup"] {
        let took = start(&mut cluster, true, "true", count).await;
        println!("{count} keys are back {name} after {:.1} s", took.as_secs_f64());
    }
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..STARTS {
        for (times, setting) in times.iter_mut().zip(["false", "true"]) {
            times.push(start(&mut cluster, false, setting, count).await);
        }
    }
    let [without, with] = times.map(|mut times| {
        times.sort();
        times[STARTS / 2].as_secs_f64()
    });
    println!(
        "a normal start: {without:.2} s without backup.self_restore, {with:.2} s with it, ratio {:.2}",
        with / without
    );
}

/// Kills the node and starts it again. Returns the time until it is ready, after its folder is current again.
async fn start(cluster: &mut Installed, loses_disk: bool, setting: &str, count: usize) -> Duration {
    cluster.kill(US);
    if loses_disk {
        std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
    }
    let started = Instant::now();
    cluster.start_again_in(US, &[("MERIDIAN__BACKUP__SELF_RESTORE", setting)]).await;
    let took = started.elapsed();
    let status = async || cluster.cli(&["status", "--output", "json"]).await.json()["regions"][0].clone();
    assert_eq!(status().await["single_region_key_count"], count);
    let is_current = || async { (status().await["backup_folder"]["state"] == "current").then_some(()) };
    eventually_within(TIMEOUT, "the folder is current", is_current).await;
    took
}
