//! A start on damaged data ends with exit code 64, with which the systemd unit does not repeat it, and changes nothing.

use meridian_tests::installed::Installed;
use meridian_tests::{US, avoid_midnight, cli, search};
use serde_json::json;

#[tokio::test]
async fn a_start_with_damaged_data_fails_and_is_not_repeated() {
    avoid_midnight().await;
    let mut cluster = Installed::start(&[US], &[]).await;
    drop(cluster.done(US, "CreateKey", &json!({})).await);
    assert!(cluster.stop(US).success());
    let config = cluster.directory().join(US).join("node.toml");
    let files = search::files(&cluster.data_dir(US));
    let named = |part: &str| files.iter().find(|file| file.to_str().unwrap().contains(part)).unwrap();
    let log = named(&format!("audit/audit-{US}-"));
    for (file, expected) in [(log, "the audit log is damaged"), (named("sled/db"), "the store is damaged")] {
        let good = std::fs::read(file).unwrap();
        std::fs::write(file, vec![0xA5; good.len()]).unwrap();
        let started = cli::run(&["node", "--config", config.to_str().unwrap()]);
        assert_eq!(started.code, 64, "{started:?}");
        assert!(started.stderr.contains(expected), "{started:?}");
        assert_eq!(std::fs::read(file).unwrap(), vec![0xA5; good.len()], "the evidence stays");
        std::fs::write(file, good).unwrap();
    }
    cluster.start_again(US).await;
}
