//! The warning about a volume that is nearly full.

use crate::small_disk::SmallDisk;
use meridian_tests::{Cluster, US, eventually, http1, keys};

#[tokio::test]
async fn a_nearly_full_volume_is_a_warning_while_the_region_serves() {
    let mut cluster = Cluster::start();
    assert!(cluster.stop().success());
    let directory = cluster.region_dir(US).join("data/audit");
    let Some(_disk) = SmallDisk::over(&directory, "128m") else { return };
    cluster.start_again();

    let volume = rustix::fs::statvfs(&directory).unwrap();
    let free = usize::try_from(volume.f_bavail * volume.f_frsize).unwrap();
    std::fs::write(directory.join("filler"), vec![0; free - (8 << 20)]).unwrap();

    let warning = format!("The audit volume of {US} is nearly full");
    eventually("status warns, and exits with code 0", || async {
        let status = cluster.cli_async(&["status"]).await;
        (status.code == 0 && status.stdout.contains(&warning)).then_some(())
    })
    .await;
    drop(keys::create(&cluster.direct(US)).await);

    let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
    assert!(metrics.contains("meridian_volume_size_bytes{volume=\"audit\"} 134217728\n"), "{metrics}");
    assert!(metrics.contains("meridian_volume_full_in_seconds{volume=\"audit\"} -1\n"), "{metrics}");
}
