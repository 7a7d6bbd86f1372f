//! One Region with many keys, material versions or grants.

use crate::{cpu_seconds, memory_mib};
use meridian_tests::random::Random;
use meridian_tests::requests::{Requests, member};
use meridian_tests::{Cluster, ClusterOptions, US, eventually_within, keys};
use std::iter::{once, repeat_n, repeat_with};
use std::time::{Duration, Instant};

/// Requests of one measurement, and most requests that are signed at once.
const REQUESTS: usize = 50_000;
/// A node counts requests and saves last uses within this time.
const DEFERRED_WORK: Duration = Duration::from_secs(6);

fn one_region(quota: &str) -> Cluster {
    Cluster::start_with(ClusterOptions { regions: vec![US.to_owned()], ..ClusterOptions::with(&["--quota", quota]) })
}

pub(crate) fn encrypt(key_id: &str) -> String {
    format!(r#"{{"KeyId":"{key_id}","Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}}"#)
}

/// Prints and returns the CPU time of the node for each of these requests, in microseconds.
async fn cost(cluster: &Cluster, operation: &str, label: &str, bodies: impl Iterator<Item = String>) -> f64 {
    let requests = Requests::new(cluster, US, operation, bodies);
    let before = cpu_seconds(cluster, US).await;
    let count = requests.send(16).len();
    tokio::time::sleep(DEFERRED_WORK).await;
    let micros = (cpu_seconds(cluster, US).await - before) * 1e6 / count as f64;
    println!("{operation}, {label}: {micros:.1} µs");
    micros
}

/// Waits until the node has finished the work that earlier requests or its start have left.
async fn settle(cluster: &Cluster) {
    eventually_within(Duration::from_secs(600), "the node is idle", || async {
        let before = cpu_seconds(cluster, US).await;
        tokio::time::sleep(DEFERRED_WORK).await;
        (cpu_seconds(cluster, US).await - before < 0.1).then_some(())
    })
    .await;
}

/// Kills and starts the node, and prints its time until it is ready and its memory.
pub(crate) async fn restart(cluster: &Cluster) {
    cluster.chaos(&["kill", US]).await;
    let started = Instant::now();
    cluster.chaos(&["restart", US]).await;
    let ready = started.elapsed();
    settle(cluster).await;
    println!("after kill -9: ready in {ready:.1?}, {:.0} MiB", memory_mib(cluster, US).await);
}

pub(crate) async fn keys(count: usize) {
    let cluster = one_region("keys_per_account=10000000");
    println!("no keys: {:.0} MiB", memory_mib(&cluster, US).await);
    let (started, mut key_ids) = (Instant::now(), Vec::new());
    while key_ids.len() < count {
        let bodies = repeat_n("{}".to_owned(), REQUESTS.min(count - key_ids.len()));
        let answers = Requests::new(&cluster, US, "CreateKey", bodies).send(128);
        key_ids.extend(answers.iter().map(|answer| member(answer, "KeyId").unwrap()));
    }
    println!("{count} keys: created in {:.0?}, {:.0} MiB", started.elapsed(), memory_mib(&cluster, US).await);
    settle(&cluster).await;
    restart(&cluster).await;
    let file = cluster.region_dir(US).join("node.toml");
    let limits = format!("\n[limits]\nmaterial_cache_entries = {count}\n");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + &limits).unwrap();
    restart(&cluster).await;
    list_keys(&cluster);

    let mut random = Random::from_seed(1);
    let mut any_key = repeat_with(|| encrypt(random.pick::<String>(&key_ids)));
    cost(&cluster, "Encrypt", "first use of random keys", any_key.by_ref().take(REQUESTS)).await;
    for some in key_ids.chunks(REQUESTS) {
        Requests::new(&cluster, US, "Encrypt", some.iter().map(|key_id| encrypt(key_id))).send(64);
    }
    settle(&cluster).await;
    let (mut one, mut many) = (0.0, 0.0);
    for _ in 0..8 {
        one += cost(&cluster, "Encrypt", "one key", repeat_n(encrypt(&key_ids[0]), REQUESTS)).await;
        many += cost(&cluster, "Encrypt", "random keys in the cache", any_key.by_ref().take(REQUESTS)).await;
    }
    println!("random keys take {:.2} times as long as one", many / one);
    println!("all keys used and in the cache: {:.0} MiB", memory_mib(&cluster, US).await);
    restart(&cluster).await;
}

/// Lists all keys, and prints the median time of the first and the last tenth of the pages.
fn list_keys(cluster: &Cluster) {
    let (mut times, mut next) = (Vec::new(), Some(r#"{"Limit":1000}"#.to_owned()));
    while let Some(body) = next {
        let (request, started) = (Requests::new(cluster, US, "ListKeys", once(body)), Instant::now());
        let page = request.send(1).remove(0);
        times.push(started.elapsed());
        next = member(&page, "NextMarker").map(|marker| format!(r#"{{"Limit":1000,"Marker":"{marker}"}}"#));
    }
    let (pages, tenth) = (times.len(), times.len().div_ceil(10));
    let [first, last] = [0..tenth, pages - tenth..pages].map(|part| *times[part].select_nth_unstable(tenth / 2).1);
    println!("ListKeys, {pages} pages: {first:.1?} at the start, {last:.1?} at the end");
}

pub(crate) async fn versions(count: usize) {
    let cluster = one_region("on_demand_rotations_per_key=10000");
    let (plain, rotated) = (keys::create(&cluster.direct(US)).await, keys::create(&cluster.direct(US)).await);
    let decrypt = |key_id: &str| {
        let answer = Requests::new(&cluster, US, "Encrypt", once(encrypt(key_id))).send(1).remove(0);
        format!(r#"{{"CiphertextBlob":"{}"}}"#, member(&answer, "CiphertextBlob").unwrap())
    };
    let (oldest, started) = (decrypt(&rotated), Instant::now());
    for some in vec![format!(r#"{{"KeyId":"{rotated}"}}"#); count - 1].chunks(1_000) {
        Requests::new(&cluster, US, "RotateKeyOnDemand", some.iter().cloned()).send(4);
    }
    println!("{count} versions: created in {:.0?}", started.elapsed());
    restart(&cluster).await;
    for (label, body) in [("one version", decrypt(&plain)), ("oldest version", oldest), ("newest", decrypt(&rotated))] {
        cost(&cluster, "Decrypt", label, repeat_n(body, REQUESTS)).await;
    }
    compare_encrypt(&cluster, &plain, &rotated).await;
}

pub(crate) async fn grants(count: usize) {
    let cluster = one_region("grants_per_key=1000000");
    let (plain, granted) = (keys::create(&cluster.direct(US)).await, keys::create(&cluster.direct(US)).await);
    let grants = (0..count).map(|number| {
        let grantee = format!("arn:aws:iam::111122223333:user/user{}", number % 10_000);
        format!(r#"{{"KeyId":"{granted}","GranteePrincipal":"{grantee}","Operations":["Encrypt"]}}"#)
    });
    cost(&cluster, "CreateGrant", &format!("{count} on one key"), grants).await;
    restart(&cluster).await;
    compare_encrypt(&cluster, &plain, &granted).await;
}

async fn compare_encrypt(cluster: &Cluster, plain: &str, large: &str) {
    for (label, key_id) in [("plain key", plain), ("large key", large)] {
        cost(cluster, "Encrypt", label, repeat_n(encrypt(key_id), REQUESTS)).await;
    }
}
