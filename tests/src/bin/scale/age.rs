//! A cluster with a long history, beside a young one with the same living keys.

use kms_proto::cluster::v1::identity_client::IdentityClient;
use kms_proto::cluster::v1::{CreateUserRequest, UserName};
use meridian_tests::aws::ACCOUNT;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::requests::{Requests, member};
use meridian_tests::{AP, EU, REGIONS, US, eventually_within, http1};
use std::iter::repeat_n;
use std::time::{Duration, Instant};

/// Living multi-Region keys, and as many single-Region keys.
const KEYS: usize = 500;
/// Every tenth multi-Region key of the old cluster is rotated this often.
const ROTATIONS: usize = 24;
/// Grants that exist at one time.
const GRANTS_AT_ONCE: usize = 20_000;
const CONNECTIONS: usize = 64;
const ROUNDS: usize = 3;
const TIMEOUT: Duration = Duration::from_secs(600);
const FIGURES: [&str; 5] = ["start, s", "memory, MiB", "store, MiB", "backup, MiB", "status, s"];

/// Prints the figures of both clusters. The old one has revoked `grants` grants, and has had a tenth as many Encrypts and a
/// thousandth as many deleted keys and users.
pub(crate) async fn compare(grants: usize) {
    let (young, old) = (measure(0).await, measure(grants).await);
    println!("{:12}{:>9}{:>9}{:>7}", "", "young", "old", "ratio");
    for ((name, young), old) in FIGURES.iter().zip(young).zip(old) {
        println!("{name:12}{young:9.2}{old:9.2}{:7.1}", old / young);
    }
}

async fn measure(grants: usize) -> [f64; 5] {
    let (folder, mut cluster) = (BackupFolder::create(), Installed::make(&REGIONS, &[]));
    cluster.serve_http();
    for region in REGIONS {
        cluster.configure(region, &(folder.section() + "[region_kek]\nrotation_days = 3650\n"));
        // Short days until the next start, so that keys are deleted.
        cluster.set_environment(region, &[("MERIDIAN__DAY_LENGTH", "1s")]);
    }
    cluster.start_all().await;
    if grants > 0 {
        delete_keys(&cluster, grants.div_ceil(1_000)).await;
        delete_users(&cluster, grants.div_ceil(1_000)).await;
    }
    for region in REGIONS {
        cluster.stop(region);
        cluster.set_environment(region, &[]);
        cluster.start_again(region).await;
    }
    until_healthy(&cluster).await;
    let shared = create_everywhere(&cluster, KEYS).await;
    send(&cluster, US, "CreateKey", repeat_n("{}".to_owned(), KEYS));
    if grants > 0 {
        rotate(&cluster, &shared[..KEYS / 10]).await;
        use_keys(&cluster, &shared, grants);
    }
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        rounds.push(restart(&mut cluster, &folder).await);
    }
    std::array::from_fn(|figure| {
        rounds.sort_by(|one, other| one[figure].total_cmp(&other[figure]));
        rounds[ROUNDS / 2][figure]
    })
}

/// Restarts the first Region, and returns its [`FIGURES`] once it has written its full backup.
async fn restart(cluster: &mut Installed, folder: &BackupFolder) -> [f64; 5] {
    cluster.stop(US);
    let started = Instant::now();
    cluster.start_again(US).await;
    let start = started.elapsed().as_secs_f64();
    until_healthy(cluster).await;
    let metrics = String::from_utf8(http1::get(&cluster.operations(US), "/metrics").await.body).unwrap();
    let memory = crate::value_in(&metrics, "process_resident_memory_bytes") / f64::from(1 << 20);
    let mut backups = folder.files("backup").into_iter();
    let backup = backups.rfind(|file| file.file_name().unwrap().to_string_lossy().contains(US)).unwrap();
    let backup = backup.metadata().unwrap().len() as f64 / f64::from(1 << 20);
    let asked = Instant::now();
    drop(cluster.cli(&["status"]).await.done());
    let status = asked.elapsed().as_secs_f64();
    [start, memory, crate::churn::mib(&cluster.data_dir(US).join("store")), backup, status]
}

async fn until_healthy(cluster: &Installed) {
    eventually_within(TIMEOUT, "the cluster is healthy, with current folders", || async {
        let status = cluster.cli(&["status", "--output", "json"]).await;
        let is_current = |at: usize| status.json()["regions"][at]["backup_folder"]["state"] == "current";
        (status.code == 0 && (0..REGIONS.len()).all(is_current)).then_some(())
    })
    .await;
}

fn send(cluster: &Installed, region: &str, operation: &str, bodies: impl Iterator<Item = String>) -> Vec<String> {
    Requests::to(cluster.api(region), &cluster.administrator(region), operation, bodies).send(CONNECTIONS)
}

fn for_keys(cluster: &Installed, region: &str, operation: &str, keys: &[String], members: &str) -> Vec<String> {
    send(cluster, region, operation, keys.iter().map(|key_id| format!(r#"{{"KeyId":"{key_id}"{members}}}"#)))
}

fn key_count(cluster: &Installed, region: &str) -> usize {
    send(cluster, region, "ListKeys", repeat_n(r#"{"Limit":1000}"#.to_owned(), 1))[0].matches("KeyArn").count()
}

/// Creates keys in all Regions of a cluster that has no others.
async fn create_everywhere(cluster: &Installed, count: usize) -> Vec<String> {
    let created = send(cluster, US, "CreateKey", repeat_n(r#"{"MultiRegion":true}"#.to_owned(), count));
    let keys: Vec<_> = created.iter().map(|key| member(key, "KeyId").unwrap()).collect();
    for region in [EU, AP] {
        for_keys(cluster, US, "ReplicateKey", &keys, &format!(r#","ReplicaRegion":"{region}""#));
        let is_enabled = |key: &String| member(key, "KeyState").unwrap() == "Enabled";
        let are_enabled = || for_keys(cluster, region, "DescribeKey", &keys, "").iter().all(is_enabled);
        let are_ready = || async { (key_count(cluster, region) == count && are_enabled()).then_some(()) };
        eventually_within(TIMEOUT, "the replicas are enabled", are_ready).await;
    }
    keys
}

async fn delete_keys(cluster: &Installed, count: usize) {
    for done in (0..count).step_by(KEYS) {
        let keys = create_everywhere(cluster, KEYS.min(count - done)).await;
        for region in [EU, AP, US] {
            for_keys(cluster, region, "ScheduleKeyDeletion", &keys, r#","PendingWindowInDays":7"#);
        }
        let are_deleted = || async { REGIONS.iter().all(|region| key_count(cluster, region) == 0).then_some(()) };
        eventually_within(TIMEOUT, "the keys are deleted", are_deleted).await;
    }
}

async fn delete_users(cluster: &Installed, count: usize) {
    let operator = Identity::named(&cluster.directory(), "operator");
    let channel = connect(&cluster.grpc(US), US, &cluster.authority(), Some(&operator)).await.unwrap();
    let mut client = IdentityClient::new(channel);
    for number in 0..count {
        let user = UserName { account: ACCOUNT.to_owned(), name: format!("user{number}") };
        client.create_user(CreateUserRequest { user: Some(user.clone()), ..Default::default() }).await.unwrap();
        client.delete_user(user).await.unwrap();
    }
}

async fn rotate(cluster: &Installed, keys: &[String]) {
    let materials = || for_keys(cluster, US, "DescribeKey", keys, "").into_iter();
    let materials = || Vec::from_iter(materials().map(|key| member(&key, "CurrentKeyMaterialId")));
    for _ in 0..ROTATIONS {
        let before = materials();
        for_keys(cluster, US, "RotateKeyOnDemand", keys, "");
        let have_changed = || async { materials().iter().zip(&before).all(|(new, old)| new != old).then_some(()) };
        eventually_within(TIMEOUT, "the keys have rotated", have_changed).await;
    }
}

fn use_keys(cluster: &Installed, keys: &[String], grants: usize) {
    let grant = format!(r#","GranteePrincipal":"arn:aws:iam::{ACCOUNT}:root","Operations":["Encrypt"]"#);
    for done in (0..grants).step_by(GRANTS_AT_ONCE) {
        let keys = Vec::from_iter(keys.iter().cycle().take(GRANTS_AT_ONCE.min(grants - done)).cloned());
        let created = for_keys(cluster, US, "CreateGrant", &keys, &grant);
        let revocations = keys.iter().zip(&created).map(|(key_id, answer)| {
            format!(r#"{{"KeyId":"{key_id}","GrantId":"{}"}}"#, member(answer, "GrantId").unwrap())
        });
        send(cluster, US, "RevokeGrant", revocations);
        for_keys(cluster, US, "Encrypt", &keys[..keys.len().div_ceil(10)], r#","Plaintext":"AA==""#);
    }
}
