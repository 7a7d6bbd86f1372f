//! Three Regions and their control log: many principals, a long absence, a lost disk, shared changes, and no work.

use crate::{cpu_seconds, metric, region};
use futures::StreamExt as _;
use kms_proto::cluster::v1::identity_client::IdentityClient;
use kms_proto::cluster::v1::{CreateUserRequest, UserName};
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::requests::Requests;
use meridian_tests::{AP, Cluster, ClusterOptions, EU, REGIONS, US, keys};
use std::time::{Duration, Instant};

const APPLIED: &str = "meridian_raft_applied_index";

/// Returns requests that each add an entry to the control log.
fn shared_changes(cluster: &Cluster, region: &str, key_id: &str, count: usize) -> Requests {
    let bodies = (90..2_560).cycle().map(|days| format!(r#"{{"KeyId":"{key_id}","RotationPeriodInDays":{days}}}"#));
    Requests::new(cluster, region, "EnableKeyRotation", bodies.take(count))
}

pub(crate) async fn principals(count: usize) {
    let cluster = Cluster::start();
    let (operator, authority) =
        (Identity::named(&cluster.data_dir(), "operator"), cluster.data_dir().join("ca/ca.pem"));
    let client = IdentityClient::new(connect(&cluster.grpc(US), US, &authority, Some(&operator)).await.unwrap());
    let create = async |number: usize| {
        // An account has at most 5,000 users.
        let user = UserName { account: format!("{:012}", number / 5_000 + 1), name: format!("user{number}") };
        client.clone().create_user(CreateUserRequest { user: Some(user.clone()), ..Default::default() }).await.unwrap();
        client.clone().create_access_key(user).await.unwrap();
    };
    for fifth in 0..5 {
        let (numbers, started) = (count * fifth / 5..count * (fifth + 1) / 5, Instant::now());
        futures::stream::iter(numbers.clone()).for_each_concurrent(16, &create).await;
        println!("users {numbers:?}, each with an access key: created in {:.1?}", started.elapsed());
    }
    region::restart(&cluster).await;
}

/// Measures how long a Region that was disconnected takes to catch up. It decrypts meanwhile.
pub(crate) async fn absence(entries: usize) {
    let cluster = Cluster::start();
    let (us, ap) = (cluster.direct(US), cluster.direct(AP));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &ap, &key_id).await;
    let ciphertext = keys::encrypt(&us, &key_id, b"text").await;
    cluster.chaos(&["isolate", AP]).await;
    let before = metric(&cluster, AP, APPLIED).await;
    while metric(&cluster, US, APPLIED).await < before + entries as f64 {
        shared_changes(&cluster, US, &key_id, 10_000).send(64);
    }
    let last = metric(&cluster, US, APPLIED).await;
    let (started, mut decrypted, mut slowest) = (Instant::now(), 0, Duration::ZERO);
    cluster.chaos(&["heal"]).await;
    while metric(&cluster, AP, APPLIED).await < last {
        let sent = Instant::now();
        assert_eq!(keys::decrypt(&ap, &ciphertext).await, b"text");
        (decrypted, slowest) = (decrypted + 1, slowest.max(sent.elapsed()));
        assert!(started.elapsed() < Duration::from_secs(600), "the Region does not catch up");
    }
    let (missed, time) = (last - before, started.elapsed());
    println!("{missed} entries in {time:.1?}; {decrypted} decryptions meanwhile, the slowest in {slowest:.1?}");
}

/// Measures how long a Region with an empty disk takes to recover keys that were rotated as often as AWS allows.
pub(crate) async fn lost_disk(count: usize) {
    const VERSIONS: usize = 26;
    let cluster = Cluster::start();
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let create = async |_| {
        let key_id = keys::create_primary(&us).await;
        keys::replicate(&us, &eu, &key_id).await;
        keys::replicate(&us, &ap, &key_id).await;
        for _ in 1..VERSIONS {
            keys::rotate(&us, &key_id).await;
        }
        keys::encrypt(&us, &key_id, b"text").await
    };
    let ciphertexts: Vec<_> = futures::stream::iter(0..count).map(create).buffer_unordered(16).collect().await;
    cluster.chaos(&["kill", AP]).await;
    std::fs::remove_dir_all(cluster.region_dir(AP).join("data")).unwrap();
    let started = Instant::now();
    cluster.chaos(&["restart", AP]).await;
    for ciphertext in &ciphertexts {
        assert_eq!(keys::decrypt(&ap, ciphertext).await, b"text");
    }
    println!("{count} keys of {VERSIONS} versions decrypt again after {:.1?}", started.elapsed());
}

/// Measures shared changes at the leader, with a round trip of 100 ms between Regions.
pub(crate) async fn changes() {
    let cluster = Cluster::start_with(ClusterOptions::with(&["--latency", "50"]));
    let leader = cluster.leader().await;
    let key_id = keys::create_primary(&cluster.direct(&leader)).await;
    for clients in [1, 32] {
        let (requests, started) = (shared_changes(&cluster, &leader, &key_id, clients * 100), Instant::now());
        let rate = requests.send(clients).len() as f64 / started.elapsed().as_secs_f64();
        println!("{clients} at a time: {:.0?} for a change, {rate:.0} changes/s", started.elapsed() / 100);
    }
}

pub(crate) async fn idle() {
    const TIME: Duration = Duration::from_secs(30);
    let cluster = Cluster::start();
    // Threads of the start end within this time.
    tokio::time::sleep(TIME / 2).await;
    let leader = cluster.leader().await;
    let measure = async |region| {
        let pid = cluster.pid(region).unwrap();
        let (cpu, waits) = (cpu_seconds(&cluster, region).await, waits_of(pid));
        tokio::time::sleep(TIME).await;
        let wake_ups = (waits_of(pid) - waits) / TIME.as_secs_f64();
        let percent = (cpu_seconds(&cluster, region).await - cpu) * 100.0 / TIME.as_secs_f64();
        let role = if region == leader { "leader" } else { "follower" };
        println!("{role}: {percent:.2} % of a core, {wake_ups:.0} wake-ups/s");
    };
    futures::future::join_all(REGIONS.map(measure)).await;
}

/// Returns how often the present threads of a process have gone to sleep.
fn waits_of(pid: i32) -> f64 {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    let counts = threads.filter_map(|thread| {
        let status = std::fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?.trim().parse::<f64>().ok()
    });
    counts.sum()
}
