//! Two of three Regions are lost permanently. The third one serves its keys throughout, and forms a new group.

use meridian_tests::{AP, Cluster, EU, US, eventually, keys};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_region_of_three_forms_a_new_group_while_it_encrypts() {
    let cluster = Cluster::start();
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    keys::replicate(&us, &ap, &key_id).await;
    let without_survivor = keys::create_primary(&us).await;
    keys::replicate(&us, &ap, &without_survivor).await;
    let before = keys::encrypt(&us, &key_id, b"before").await;

    let healthy = cluster.cli_async(&["recover", "plan"]).await.done();
    assert!(healthy.stdout.contains("There is nothing to recover"), "{healthy:?}");
    let needless = cluster.cli_async(&["recover", "apply", "--plan", "6d1f0c2ab3e49587", "--yes"]).await;
    assert!(needless.code == 1 && needless.stderr.contains("there is nothing to recover"), "{needless:?}");

    let ends = Arc::new(AtomicBool::new(false));
    let using = tokio::spawn({
        let (eu, key_id, ends) = (eu.clone(), key_id.clone(), Arc::clone(&ends));
        async move {
            let mut rounds = 0_u32;
            while !ends.load(Ordering::Relaxed) {
                let ciphertext = keys::encrypt(&eu, &key_id, b"meanwhile").await;
                assert_eq!(keys::decrypt(&eu, &ciphertext).await, b"meanwhile");
                rounds += 1;
            }
            rounds
        }
    });
    cluster.chaos(&["kill", US]).await;
    cluster.chaos(&["kill", AP]).await;

    let plan = cluster.cli_async(&["recover", "plan", "--output", "json"]).await.done().json();
    assert_eq!((&plan["survivors"][0]["region"], &plan["survivors"][0]["leads"]), (&json!(EU), &json!(true)));
    let lost = plan["lost"].as_array().unwrap().iter().map(|member| member["region"].as_str().unwrap());
    assert_eq!(lost.collect::<Vec<_>>(), [US, AP]);
    let promote_to = |key_id: &str| {
        let keys = plan["keys"].as_array().unwrap();
        keys.iter().find(|key| key["key_id"] == key_id).unwrap()["promote_to"].clone()
    };
    assert_eq!((promote_to(&key_id), promote_to(&without_survivor)), (json!(EU), Value::Null));
    let hash = plan["plan"].as_str().unwrap();
    let apply = async |hash: &str, yes: &[&str]| {
        let arguments = [&["recover", "apply", "--output", "json", "--plan", hash], yes].concat();
        cluster.cli_async(&arguments).await
    };
    assert_eq!(apply(hash, &[]).await.code, 2, "there is no terminal to confirm on");
    assert_eq!(apply("0000000000000000", &["--yes"]).await.code, 1, "another plan");
    let applied = apply(hash, &["--yes"]).await.done().json();
    assert_eq!((&applied["result"]["group_epoch"], &applied["result"]["leader_region"]), (&json!(1), &json!(EU)));

    drop(cluster.cli_async(&["promote", &key_id, "--to", EU, "--yes"]).await.done());
    let old = keys::material(&eu, &key_id).await;
    eu.rotate_key_on_demand().key_id(&key_id).send().await.unwrap();
    let activate = ["rotation", "activate", &key_id, "--without", US, "--without", AP, "--yes"];
    eventually("the rotation continues", || async { (cluster.cli_async(&activate).await.code == 0).then_some(()) })
        .await;
    keys::material_changes(&eu, &key_id, &old).await;
    assert_eq!(keys::decrypt(&eu, &before).await, b"before");
    ends.store(true, Ordering::Relaxed);
    assert!(using.await.unwrap() > 0);

    let search = ["audit", "search", "--region", EU, "--operation", "GiveUpMembers", "--output", "json"];
    let records = cluster.cli_async(&search).await.done().json();
    assert_eq!(records.as_array().unwrap().len(), 1, "{records}");
    assert!(records.to_string().contains(US) && records.to_string().contains(AP), "{records}");

    lost_regions_are_replaced_and_removed(&cluster).await;
}

async fn lost_regions_are_replaced_and_removed(cluster: &Cluster) {
    assert_eq!(cluster.cli_async(&["chaos", "restart", US]).await.code, 1, "a lost node with its old data is refused");
    let replaced = cluster.cli_async(&["region", "replace", US, "--yes"]).await.done();
    assert!(replaced.stderr.contains("0 now, 0 during this change, 0 afterwards"), "two voters: {replaced:?}");
    drop(cluster.cli_async(&["region", "remove", AP, "--yes", "--lose-keys"]).await.done());
    let reconciled = eventually("the remaining audit logs reconcile", || async {
        Some(cluster.cli_async(&["audit", "reconcile", "--output", "json"]).await).filter(|answer| answer.code == 0)
    });
    assert_eq!(reconciled.await.json()["removed_without_log"], json!([AP]));
}
