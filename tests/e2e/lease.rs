//! The lease on the directory of principals in a Region that is restarted without a majority.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, US, aws, cli, eventually, http1};
use std::process::Command;

const LIST_KEYS: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:ListKeys","Resource":"*"}]}"#;

async fn user(cluster: &Installed) -> aws::Kms {
    let document = cluster.directory().join("policy.json");
    std::fs::write(&document, LIST_KEYS).unwrap();
    drop(cluster.cli(&["identity", "user", "create", "orders"]).await.done());
    let put = ["identity", "policy", "put", "orders", "list", "--document", document.to_str().unwrap()];
    drop(cluster.cli(&put).await.done());
    let key = cluster.cli(&["identity", "access-key", "create", "orders", "--output", "json"]).await.done().json();
    let text = |member: &str| key[member].as_str().unwrap();
    aws::client_as(&format!("http://{}", cluster.api(EU)), EU, text("access_key_id"), text("secret_access_key"))
}

async fn restart(cluster: &mut Installed) {
    cluster.kill(EU);
    cluster.start_again(EU).await;
}

async fn is_refused(cluster: &Installed, user: &aws::Kms) {
    assert_eq!(aws::refused(user.list_keys().send().await).code, "ServiceUnavailableException");
    let ready = http1::get(&cluster.operations(EU), "/readyz").await;
    assert_eq!(ready.status, 200, "the principals of the file are served");
    assert!(String::from_utf8(ready.body).unwrap().contains("the lease has expired"));
    for query in ["lease", "xks"] {
        assert_eq!(http1::get(&cluster.operations(EU), &format!("/readyz?{query}")).await.status, 503);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lease_and_its_extension_survive_a_restart_but_not_a_copy() {
    let mut cluster = Installed::make(&[US, EU, AP], &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let user = user(&cluster).await;
    eventually("the access key is known", || async { user.list_keys().send().await.ok() }).await;
    cluster.kill(US);
    cluster.kill(AP);
    restart(&mut cluster).await;
    user.list_keys().send().await.unwrap();

    cluster.configure(EU, "\n[identity]\nlease = \"1s\"\n");
    restart(&mut cluster).await;
    eventually("the lease is over", || async { user.list_keys().send().await.err() }).await;
    is_refused(&cluster, &user).await;
    assert_eq!(cluster.cli(&["region", "extend-lease", EU, "--for", "8d"]).await.code, 2);
    drop(cluster.cli(&["region", "extend-lease", EU, "--for", "2h"]).await.done());
    restart(&mut cluster).await;
    user.list_keys().send().await.unwrap();
    assert_eq!(http1::get(&cluster.operations(EU), "/readyz?lease").await.status, 200);
    let data = cluster.data_dir(EU);
    let search =
        ["audit", "search", "--output", "json", "--operation", "ExtendLease", "--data-dir", data.to_str().unwrap()];
    let records = cli::run(&search).done().json();
    assert_eq!(records.as_array().unwrap().len(), 1);
    assert!(records.to_string().contains(r#""durationSeconds":7200"#), "{records}");

    cluster.kill(EU);
    let original = data.with_extension("original");
    std::fs::rename(&data, &original).unwrap();
    assert!(Command::new("cp").arg("-a").args([&original, &data]).status().unwrap().success());
    cluster.start_again(EU).await;
    assert_eq!(cluster.cli(&["region", "extend-lease", EU, "--for", "2h"]).await.code, 1);
    is_refused(&cluster, &user).await;
}
