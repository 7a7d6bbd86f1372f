//! No change is in force without an audit record, also if the node is killed before it answers.

use meridian_tests::{Cluster, EU, Kms, US, eventually, keys};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

const KILLS: usize = 5;
const GRANTEE: &str = "arn:aws:iam::111122223333:user/app";

/// Creates grants, single-Region keys or multi-Region keys, and counts the answers.
async fn change(kms: Kms, key_id: String, kind: usize, answers: Arc<AtomicUsize>) {
    loop {
        let is_answered = if kind == 0 {
            let grant = kms.create_grant().key_id(&key_id).grantee_principal(GRANTEE).operations("Decrypt".into());
            grant.send().await.is_ok()
        } else {
            kms.create_key().multi_region(kind == 2).send().await.is_ok()
        };

        if is_answered {
            answers.fetch_add(1, Ordering::Relaxed);
        } else {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Creates keys with a replica in eu-west-1, and collects the IDs of those whose `ReplicateKey` has succeeded.
async fn replicate(kms: Kms, replicated: Arc<Mutex<Vec<String>>>) {
    loop {
        let create = || async { kms.create_key().multi_region(true).send().await.ok() };
        let created = eventually("a key is created", create).await;

        let key_id = created.key_metadata().unwrap().key_id();
        if kms.replicate_key().key_id(key_id).replica_region(EU).send().await.is_ok() {
            replicated.lock().unwrap().push(key_id.to_owned());
        }
    }
}

async fn records(cluster: &Cluster, region: &str, operation: &str) -> Vec<Value> {
    let arguments =
        ["audit", "search", "--output", "json", "--limit", "100000", "--region", region, "--operation", operation];
    cluster.cli_async(&arguments).await.done().json().as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_grant_and_key_has_one_record_with_its_caller_after_kills() {
    let cluster = Cluster::start();
    let kms = cluster.direct(US);
    let key_id = keys::create(&kms).await;
    let answers = Arc::new(AtomicUsize::new(0));
    let mut callers = JoinSet::new();
    for number in 0..12 {
        callers.spawn(change(kms.clone(), key_id.clone(), number % 3, Arc::clone(&answers)));
    }

    for kill in 1..=KILLS {
        let next = answers.load(Ordering::Relaxed) + 30;
        eventually("changes are answered", || async { (answers.load(Ordering::Relaxed) >= next).then_some(()) }).await;
        cluster.chaos(&["kill", US]).await;
        if kill == KILLS {
            callers.shutdown().await;
        }
        cluster.chaos(&["restart", US]).await;
    }
    // The records of the interrupted requests precede this one's.
    let kms = cluster.direct(US);
    keys::create_primary(&kms).await;

    let grants = kms.list_grants().key_id(&key_id).into_paginator().items().send().try_collect().await.unwrap();
    let keys = kms.list_keys().into_paginator().items().send().try_collect().await.unwrap();
    let all = [records(&cluster, US, "CreateGrant").await, records(&cluster, US, "CreateKey").await].concat();
    let texts: Vec<String> = all.iter().map(Value::to_string).collect();
    let grant_ids = grants.iter().map(|grant| grant.grant_id().unwrap());
    for id in grant_ids.chain(keys.iter().map(|key| key.key_id().unwrap())).filter(|id| *id != key_id) {
        assert_eq!(texts.iter().filter(|text| text.contains(id)).count(), 1, "records of {id}");
    }

    let request_ids: BTreeSet<&str> = all.iter().map(|record| record["requestID"].as_str().unwrap()).collect();
    assert_eq!(request_ids.len(), all.len(), "a request has two records");
    let interrupted: Vec<&Value> = all.iter().filter(|record| record["errorCode"] == "Interrupted").collect();
    assert!(!interrupted.is_empty(), "no kill has interrupted a change");
    for record in interrupted {
        assert_eq!(record["userIdentity"], all[0]["userIdentity"]);
    }
    drop(cluster.cli_async(&["audit", "verify"]).await.done());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_replica_has_one_record_in_its_region_after_kills_of_both_regions() {
    let cluster = Cluster::start();
    let replicated = Arc::new(Mutex::new(Vec::new()));
    let mut callers = JoinSet::new();
    for _ in 0..8 {
        callers.spawn(replicate(cluster.direct(US), Arc::clone(&replicated)));
    }

    let count = || replicated.lock().unwrap().len();
    for region in [US, EU, US, EU] {
        let next = count() + 12;
        eventually("keys are replicated", || async { (count() >= next).then_some(()) }).await;
        cluster.chaos(&["kill", region]).await;
        cluster.chaos(&["restart", region]).await;
    }
    callers.shutdown().await;

    // Once this replica exists, so does that of every interrupted call that takes effect.
    let last = keys::create_primary(&cluster.direct(US)).await;
    cluster.direct(US).replicate_key().key_id(&last).replica_region(EU).send().await.unwrap();
    let replicas = eventually("the last replica exists", || async {
        let keys = cluster.direct(EU).list_keys().into_paginator().items().send().try_collect().await.ok()?;
        let key_ids: BTreeSet<String> = keys.iter().map(|key| key.key_id().unwrap().to_owned()).collect();
        key_ids.contains(&last).then_some(key_ids)
    })
    .await;

    let of_replicas: Vec<Vec<Value>> = eventually("every replica has a record", || async {
        let records = records(&cluster, EU, "CreateKey").await;
        let of_key = |key_id: &String| {
            let is_of_key = |record: &&Value| record["resources"][0]["ARN"].as_str().unwrap().ends_with(key_id);
            Some(records.iter().filter(is_of_key).cloned().collect::<Vec<_>>()).filter(|found| !found.is_empty())
        };
        replicas.iter().map(of_key).collect()
    })
    .await;

    let confirmed = replicated.lock().unwrap().clone();
    assert!(confirmed.iter().all(|key_id| replicas.contains(key_id)));
    for (key_id, records) in replicas.iter().zip(&of_replicas) {
        let [record] = records.as_slice() else { panic!("{key_id} has several records: {records:?}") };
        let is_interrupted = record["errorCode"] == "Interrupted" && !confirmed.contains(key_id);
        assert!(record["errorCode"].is_null() || is_interrupted, "{record}");
    }
}
