//! Plans and `status` count usable copies, and a node loses no more than the operator agreed to.

use kms_proto::cluster::v1::copies_client::CopiesClient;
use kms_proto::cluster::v1::members_client::MembersClient;
use kms_proto::cluster::v1::{AwaitDestructionRequest, PlanLossRequest, RemoveMemberRequest};
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{self, Identity};
use meridian_tests::{AP, Cluster, EU, REGIONS, US, eventually, keys};
use serde_json::{Value, json};
use tonic::Code;
use tonic::transport::Channel;

async fn started() -> Installed {
    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    cluster
}

/// Returns the hash of what the removal of `AP` would lose.
async fn loss_hash(channel: &Channel) -> String {
    let request = PlanLossRequest { region: AP.to_owned(), ..PlanLossRequest::default() };
    let mut parts = CopiesClient::new(channel.clone()).plan_loss(request).await.unwrap().into_inner();
    loop {
        if let Some(summary) = parts.message().await.unwrap().unwrap().summary {
            return summary.loss_hash;
        }
    }
}

async fn status(cluster: &Installed) -> Value {
    cluster.cli(&["status", "--output", "json"]).await.json()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_refuses_a_removal_that_loses_more_than_its_plan() {
    let mut cluster = started().await;
    let [us, _, ap] = REGIONS.map(|region| cluster.kms(region));
    let operator = Identity::named(&cluster.directory(), "operator");
    let channel = mutual_tls::connect(&cluster.grpc(US), US, &cluster.authority(), Some(&operator)).await.unwrap();
    let remove = async |lose_keys, loss_hash: &str| {
        let request = RemoveMemberRequest { node_id: 3, lose_keys, loss_hash: loss_hash.to_owned() };
        MembersClient::new(channel.clone()).remove_member(request).await.map(drop).map_err(|status| status.code())
    };

    // The other Region of this key deletes its copy.
    let shared = keys::create_primary(&us).await;
    keys::replicate(&us, &ap, &shared).await;
    eventually("both copies count", || async {
        (status(&cluster).await["can_lose_before_cryptography_stops"] == 1).then_some(())
    })
    .await;
    us.schedule_key_deletion().key_id(&shared).send().await.unwrap();
    assert_eq!(status(&cluster).await["can_lose_before_cryptography_stops"], 0);
    let refused = cluster.cli(&["region", "remove", AP, "--yes", "--timeout", "6s"]).await;
    assert!(refused.code == 1 && refused.stdout.contains(&format!("Would be lost  1: {shared}")), "{refused:?}");
    assert_eq!(remove(false, "").await, Err(Code::FailedPrecondition));

    // A refused removal opens the Region for new keys again.
    let agreed = loss_hash(&channel).await;
    let later = keys::create(&ap).await;
    assert_eq!(remove(true, &agreed).await, Err(Code::FailedPrecondition));
    keys::encrypt(&ap, &later, b"still there").await;

    // As `region remove` does: without an operator's call, a removed node runs on and keeps its keys for seven days.
    let leaving = mutual_tls::connect(&cluster.grpc(AP), AP, &cluster.authority(), Some(&operator)).await.unwrap();
    drop(CopiesClient::new(leaving).await_destruction(AwaitDestructionRequest {}).await.unwrap());

    // Of the keys that a client creates meanwhile, none is acknowledged after the plan that the node accepts.
    let agreed = loss_hash(&channel).await;
    let create = async { ap.create_key().send().await.is_ok() };
    let (removed, is_created) = tokio::join!(remove(true, &agreed), create);
    assert_ne!(removed.is_ok(), is_created, "{removed:?}");
    if is_created {
        remove(true, &loss_hash(&channel).await).await.unwrap();
    }
    ap.create_key().send().await.unwrap_err();
    assert_eq!(cluster.ended(AP).code(), Some(64));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_regions_hold_no_copy_and_can_be_removed() {
    let mut cluster = started().await;
    let [us, eu, ap] = REGIONS.map(|region| cluster.kms(region));
    let mut ids = Vec::new();
    for (primary, replica) in [(&us, &eu), (&eu, &us), (&us, &ap)] {
        ids.push(keys::create_primary(primary).await);
        keys::replicate(primary, replica, ids.last().unwrap()).await;
    }
    let ciphertext = keys::encrypt(&us, &ids[2], b"text").await;
    // The last replica is on record once its Region can take over.
    eventually("the survivor can be the primary Region", || async {
        (cluster.cli(&["promote", &ids[2], "--to", AP, "--yes"]).await.code == 0).then_some(())
    })
    .await;
    cluster.kill(US);
    cluster.kill(EU);
    let silent = status(&cluster).await;
    assert_eq!((&silent["keys_with_unknown_copies"], &silent["keys_without_usable_copy"]), (&json!(2), &json!(0)));

    let plan = cluster.cli(&["recover", "plan", "--output", "json"]).await.done().json();
    assert!(plan["lost"][0]["cause"].as_str().unwrap().contains("refused"), "{plan}");
    drop(cluster.cli(&["recover", "apply", "--plan", plan["plan"].as_str().unwrap(), "--yes"]).await.done());
    assert_eq!(status(&cluster).await["keys_without_usable_copy"], 2);
    for region in [US, EU] {
        let removed = cluster.cli(&["region", "remove", region, "--lose-keys", "--yes"]).await.done();
        assert!(removed.stdout.contains("Would be lost  2: ") && removed.stdout.contains("is unknown"), "{removed:?}");
    }
    assert_eq!(keys::decrypt(&ap, &ciphertext).await, b"text");
    drop(cluster.cli(&["status"]).await.done());

    cluster.kill(AP);
    let unknown = cluster.cli(&["status"]).await;
    assert!(unknown.code == 69 && unknown.stdout.contains("Cryptography: unknown"), "{unknown:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_calls_no_key_lost_while_it_is_created() {
    let cluster = started().await;
    let us = cluster.kms(US);
    let create = async || {
        for _ in 0..10 {
            keys::create_primary(&us).await;
        }
    };
    let watch = async {
        loop {
            let status = status(&cluster).await;
            assert_eq!(status["keys_without_usable_copy"], 0, "{}", status["outlook"]);
        }
    };

    tokio::select! {
        _ = futures::future::join_all((0..16).map(|_| create())) => {}
        () = watch => {}
    }
    assert_eq!(status(&cluster).await["keys_without_usable_copy"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_does_not_count_a_region_that_has_just_stopped() {
    let mut cluster = started().await;
    cluster.until_settled().await;

    cluster.kill(US);
    let after_one = status(&cluster).await;
    assert_eq!(after_one["can_lose_before_control_changes_stop"], 0, "{}", after_one["outlook"]);

    eventually("two Regions have a leader", || async {
        (status(&cluster).await["control_changes_work"] == true).then_some(())
    })
    .await;
    cluster.kill(EU);
    let after_two = status(&cluster).await;
    assert_eq!(after_two["control_changes_work"], false, "{}", after_two["outlook"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_read_a_key_where_it_is_newest() {
    let cluster = Cluster::start();
    let [us, eu, ap] = REGIONS.map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    ap.create_alias().alias_name("alias/none").target_key_id(keys::create(&ap).await).send().await.unwrap();
    us.create_alias().alias_name("alias/orders").target_key_id(&key_id).send().await.unwrap();
    cluster.chaos(&["isolate", US]).await;
    // Only the Region that is cut off has the alias.
    eventually("the key is promoted", || async {
        (cluster.cli_async(&["promote", "alias/orders", "--to", EU, "--yes"]).await.code == 0).then_some(())
    })
    .await;
    eu.rotate_key_on_demand().key_id(&key_id).send().await.unwrap();
    let described = cluster.cli_async(&["keys", "describe", "alias/orders", "--output", "json"]).await.done().json();
    assert_eq!(described["key"]["primary_region"], EU, "{described}");
    eventually("the rotation is activated", || async {
        let answer = cluster.cli_async(&["rotation", "activate", &key_id, "--without", US, "--yes"]).await;
        assert!(!answer.stderr.contains("no rotation"), "{answer:?}");
        (answer.code == 0).then_some(())
    })
    .await;

    cluster.chaos(&["kill", AP]).await;
    let unknown = cluster.cli_async(&["keys", "describe", "alias/none"]).await;
    assert!(unknown.code == 69 && unknown.stderr.contains("is unknown (Region ap-southeast-1"), "{unknown:?}");
}
