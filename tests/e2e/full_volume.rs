//! A node starts on a full data volume, far enough for an operator to free it.

use crate::small_disk::SmallDisk;
use meridian_tests::installed::Installed;
use meridian_tests::{EU, REGIONS, US, eventually};
use serde_json::json;
use std::io::Write as _;
use std::path::Path;

/// Lets a file take all space that is left.
fn fill(filler: &Path) {
    let mut file = std::fs::File::options().create(true).append(true).open(filler).unwrap();
    assert_eq!(file.write_all(&vec![0; 64 << 20]).unwrap_err().kind(), std::io::ErrorKind::StorageFull);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_and_archives_again_and_again_while_another_program_fills_its_volume() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    let data = cluster.data_dir(EU);
    std::fs::create_dir_all(&data).unwrap();
    let Some(_disk) = SmallDisk::over(&data, "64m") else { return };
    cluster.start_all().await;
    cluster.until_settled().await;
    let key_id = cluster.done(EU, "CreateKey", &json!({})).await["KeyMetadata"]["KeyId"].clone();
    let archive = cluster.directory().join("archive");
    std::fs::create_dir(&archive).unwrap();

    let filler = data.join("filler");
    for _ in 0..3 {
        cluster.kill(EU);
        fill(&filler);
        // More than the reserve leaves room for, if the node were to catch up.
        let large = json!({"MultiRegion": true, "Description": "x".repeat(8_000)});
        for _ in 0..60 {
            eventually("the others make changes", || async {
                (cluster.call(US, "CreateKey", &large).await.0 == 200).then_some(())
            })
            .await;
        }

        cluster.start_without_waiting(EU);
        let arguments = ["audit", "archive", "--out", archive.to_str().unwrap(), "--keep-days", "0", "--region", EU];
        let archive_now = || async { Some(cluster.cli(&arguments).await).filter(|answer| answer.code == 0) };
        let archived = eventually("the node archives", archive_now).await;
        assert!(archived.stdout.contains("moved to"), "{archived:?}");
        let status = cluster.cli(&["status"]).await;
        assert!(status.code == 69 && status.stdout.contains("full data volume"), "{status:?}");
    }

    std::fs::remove_file(&filler).unwrap();
    cluster.until_settled().await;
    cluster.done(EU, "Encrypt", &json!({"KeyId": key_id, "Plaintext": "AA=="})).await;
    assert_eq!(data.join("store/start.reserve").metadata().unwrap().len(), 8 << 20);
    drop(cluster.cli(&["audit", "verify", "--archive", archive.to_str().unwrap()]).await.done());
}
