//! The disk of a Region while multi-Region keys are created, replicated and deleted.

use kms_store::{Keyspace, SledStore, StoreOptions, scan_prefix};
use meridian_tests::requests::{Requests, member};
use meridian_tests::{AP, Cluster, ClusterOptions, EU, REGIONS, US, eventually_within, search};
use std::iter::{once, repeat_n};
use std::path::Path;
use std::time::Duration;

/// Keys that exist at one time. They fit on one page of ListKeys.
const KEYS_AT_ONCE: usize = 500;
const CONNECTIONS: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(600);

/// Prints the sizes of store and audit log after each tenth of the keys, and then what the store's rows take.
pub(crate) async fn measure(count: usize) {
    let mut cluster = Cluster::start_with(ClusterOptions::with(&["--day-length", "10ms"]));
    let data = cluster.region_dir(US).join("data");
    let report = |label: &str| {
        let (store, audit) = (mib(&data.join("store")), mib(&data.join("audit")));
        println!("{label}: store {store:.0} MiB, audit log {audit:.0} MiB");
    };
    let rounds = count.div_ceil(KEYS_AT_ONCE);
    for round in 1..=rounds {
        create_and_delete(&cluster).await;
        if round % rounds.div_ceil(10) == 0 {
            report(&format!("{} keys", round * KEYS_AT_ONCE));
        }
    }
    assert!(cluster.stop().success());
    cluster.start_again();
    report(&format!("after a restart of {} ms", cluster.ready_ms()));
    assert!(cluster.stop().success());
    let store = SledStore::open(&data.join("store"), StoreOptions::default()).unwrap();
    for keyspace in Keyspace::ALL {
        let rows = scan_prefix(&store, keyspace, b"").map(Result::unwrap);
        let bytes: usize = rows.map(|(key, value)| key.len() + value.len()).sum();
        println!("rows of {keyspace:?}: {:.1} MiB", bytes as f64 / f64::from(1 << 20));
    }
}

async fn create_and_delete(cluster: &Cluster) {
    let bodies = repeat_n(r#"{"MultiRegion":true}"#.to_owned(), KEYS_AT_ONCE);
    let created = Requests::new(cluster, US, "CreateKey", bodies).send(CONNECTIONS);
    let for_each_key = |region: &str, operation: &str, members: &str| {
        let bodies = created.iter().map(|key| format!(r#"{{"KeyId":"{}"{members}}}"#, member(key, "KeyId").unwrap()));
        Requests::new(cluster, region, operation, bodies).send(CONNECTIONS)
    };
    for region in [EU, AP] {
        for_each_key(US, "ReplicateKey", &format!(r#","ReplicaRegion":"{region}""#));
    }
    for region in [EU, AP, US] {
        let is_enabled = |key: &String| member(key, "KeyState").unwrap() == "Enabled";
        eventually_within(TIMEOUT, "the replicas are enabled", || async {
            (keys(cluster, region) == KEYS_AT_ONCE && for_each_key(region, "DescribeKey", "").iter().all(is_enabled))
                .then_some(())
        })
        .await;
        for_each_key(region, "ScheduleKeyDeletion", r#","PendingWindowInDays":7"#);
    }
    let are_deleted = || async { REGIONS.iter().all(|region| keys(cluster, region) == 0).then_some(()) };
    eventually_within(TIMEOUT, "the keys are deleted", are_deleted).await;
}

fn keys(cluster: &Cluster, region: &str) -> usize {
    let page = Requests::new(cluster, region, "ListKeys", once(r#"{"Limit":1000}"#.to_owned())).send(1).remove(0);
    page.matches("KeyArn").count()
}

pub(crate) fn mib(directory: &Path) -> f64 {
    let bytes: u64 = search::files(directory).iter().filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    bytes as f64 / f64::from(1 << 20)
}
