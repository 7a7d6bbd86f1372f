//! Promotion while the primary Region is down, through any running Region, and the refusals.

use aws_sdk_kms::types::MultiRegionKeyType;
use kms_proto::kms::v1::PromoteRequest;
use kms_proto::kms::v1::kms_client::KmsClient;
use meridian_tests::mutual_tls::{Identity, connect};
use meridian_tests::{AP, Cluster, EU, REGIONS, US, eventually, keys, refused};
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_takes_over_from_a_dead_primary_which_returns_as_a_replica() {
    let cluster = Cluster::start();
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    keys::replicate(&us, &ap, &key_id).await;
    let alias = "alias/promoted";
    for kms in [&us, &eu, &ap] {
        kms.create_alias().alias_name(alias).target_key_id(&key_id).send().await.unwrap();
    }
    let before = keys::encrypt(&us, &key_id, b"before").await;

    cluster.chaos(&["kill", US]).await;
    assert_eq!(keys::decrypt(&eu, &before).await, b"before");
    let answer = cluster.cli_async(&["promote", alias, "--to", EU, "--yes", "--output", "json"]).await.done();
    let answer = answer.json();
    assert_eq!(answer["plan"]["unreachable_regions"], serde_json::json!([US]));
    assert_eq!(answer["plan"]["would_be_lost"], serde_json::json!([]));
    assert_eq!(answer["result"]["epoch"], 2);
    assert!(answer["result"]["duration_ms"].as_u64().is_some());
    // The rotation waits for the dead Region, which an operator can exclude.
    eu.rotate_key_on_demand().key_id(&key_id).send().await.unwrap();
    let old = keys::material(&eu, &key_id).await;
    let activate = ["rotation", "activate", &key_id, "--without", US, "--yes"];
    eventually("the rotation continues", || async { (cluster.cli_async(&activate).await.code == 0).then_some(()) })
        .await;
    let new = keys::material_changes(&eu, &key_id, &old).await;
    let after = keys::encrypt(&eu, &key_id, b"after").await;
    assert_eq!(keys::decrypt(&ap, &after).await, b"after");

    cluster.chaos(&["restart", US]).await;
    eventually("the old primary is a replica", || async {
        let described = us.describe_key().key_id(&key_id).send().await.ok()?.key_metadata?;
        let config = described.multi_region_configuration?;
        let is_replica = config.multi_region_key_type == Some(MultiRegionKeyType::Replica);
        (is_replica && config.primary_key?.region.as_deref() == Some(EU)).then_some(())
    })
    .await;
    keys::material_becomes(&us, &key_id, &new).await;
    for ciphertext in [&before, &after] {
        keys::decrypt(&us, ciphertext).await;
    }
    refused(us.rotate_key_on_demand().key_id(&key_id).send().await).is_code("UnsupportedOperationException");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_promotions_are_refused_with_the_reason() {
    let cluster = Cluster::start();
    let [us, eu] = [US, EU].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    let single = keys::create(&us).await;
    let promote = async |key: &str, to: &str| cluster.cli_async(&["promote", key, "--to", to, "--yes"]).await;

    let cases = [
        (key_id.as_str(), AP, "holds no replica"),
        (key_id.as_str(), US, "is the primary Region already"),
        (key_id.as_str(), "sa-east-1", "sa-east-1"),
        (single.as_str(), EU, single.as_str()),
        ("mrk-00000000000000000000000000000000", EU, "mrk-00000000000000000000000000000000"),
    ];
    for (key, to, reason) in cases {
        let answer = promote(key, to).await;
        assert_ne!(answer.code, 0, "{answer:?}");
        assert!(answer.stderr.contains(reason), "{reason}: {answer:?}");
    }
    let repeated = promote(&key_id, US).await.stdout;
    assert!(repeated.contains("Primary now") && !repeated.contains("Primary then"), "{repeated}");
    let unasked = cluster.cli(&["promote", &key_id, "--to", EU]);
    assert_eq!(unasked.code, 2, "there is no terminal to confirm on: {unasked:?}");

    cluster.chaos(&["kill", US]).await;
    cluster.chaos(&["kill", AP]).await;
    let answer = promote(&key_id, EU).await;
    assert_ne!(answer.code, 0, "{answer:?}");
    assert!(answer.stderr.contains("majority"), "{answer:?}");
    // The refused promotions changed nothing.
    cluster.chaos(&["restart", US]).await;
    cluster.chaos(&["restart", AP]).await;
    cluster.leader().await;
    let described = cluster.cli(&["keys", "describe", &key_id, "--output", "json"]).done().json().to_string();
    assert!(described.contains(r#""primary_region":"us-east-1""#), "{described}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_is_promoted_only_after_it_has_caught_up() {
    let cluster = Cluster::start();
    let leader = cluster.leader().await;
    let mut others = REGIONS.into_iter().filter(|region| *region != leader);
    let (target, asked) = (others.next().unwrap(), others.next().unwrap());
    let (primary, replica) = (cluster.direct(&leader), cluster.direct(target));
    let key_id = keys::create_primary(&primary).await;
    keys::replicate(&primary, &replica, &key_id).await;
    stay_a_follower(&cluster, target).await;
    assert_eq!(cluster.leader().await, leader);
    // The target receives each entry this much later than the other two have committed it.
    cluster.chaos(&["latency", "1500", "--between", &leader, target]).await;

    let authority = cluster.data_dir().join("ca/ca.pem");
    let operator = Identity::named(&cluster.data_dir(), "operator");
    let channel = connect(&cluster.grpc(asked), asked, &authority, Some(&operator)).await.unwrap();
    let grpc = KmsClient::new(channel);
    let promote = |plan_hash: String| {
        let (mut grpc, key_id, to_region) = (grpc.clone(), key_id.clone(), target.to_owned());
        let request = PromoteRequest { key_id, to_region, plan_hash, unreviewed: false };
        async move { grpc.promote(request).await.map(tonic::Response::into_inner) }
    };
    let refusal = eventually("a change is committed that the target has not applied", || async {
        primary.enable_key_rotation().key_id(&key_id).send().await.unwrap();
        let plan = promote(String::new()).await.ok()?.plan?;
        let behind = plan.obstacles.iter().any(|obstacle| obstacle.contains("is behind"));
        if behind { promote(plan.plan_hash).await.err() } else { None }
    })
    .await;
    assert_eq!(refusal.code(), Code::FailedPrecondition, "{refusal:?}");
    let reason = format!("{target} is behind: it has applied the control log up to");
    assert!(refusal.message().contains(&reason), "{refusal:?}");
    let described = primary.describe_key().key_id(&key_id).send().await.unwrap().key_metadata.unwrap();
    let kind = described.multi_region_configuration.unwrap().multi_region_key_type;
    assert_eq!(kind, Some(MultiRegionKeyType::Primary), "nothing was changed");

    cluster.chaos(&["latency", "0", "--between", &leader, target]).await;
    let promoted = eventually("the target has caught up and is promoted", || async {
        let plan = promote(String::new()).await.ok()?.plan?;
        promote(plan.plan_hash).await.ok()?.result
    })
    .await;
    assert_eq!(promoted.epoch, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rpc_and_the_command_find_the_same_alias_of_another_region() {
    let cluster = Cluster::start();
    let [us, eu, ap] = [US, EU, AP].map(|region| cluster.direct(region));
    let key_id = keys::create_primary(&us).await;
    keys::replicate(&us, &eu, &key_id).await;
    let (single, other) = (keys::create(&us).await, keys::create_primary(&ap).await);
    for (kms, name, target) in [
        (&us, "one", &key_id),
        (&eu, "near", &key_id),
        (&us, "cache", &single),
        (&us, "two", &key_id),
        (&ap, "two", &other),
    ] {
        kms.create_alias().alias_name(format!("alias/{name}")).target_key_id(target).send().await.unwrap();
    }
    let operator = Identity::named(&cluster.data_dir(), "operator");
    let channel = connect(&cluster.grpc(EU), EU, &cluster.data_dir().join("ca/ca.pem"), Some(&operator)).await.unwrap();
    let plan = async |key: &str| {
        let request = PromoteRequest { key_id: key.to_owned(), to_region: EU.to_owned(), ..Default::default() };
        KmsClient::new(channel.clone()).promote(request).await.map(|answer| answer.into_inner().plan.unwrap())
    };
    let found = eventually("the alias is found", || async { plan("alias/one").await.ok() }).await;
    assert!(
        found.key_id.ends_with(&key_id) && found.alias_region == US && found.cluster_id.starts_with("dev-"),
        "{found:?}"
    );
    assert!(found.aliases == ["alias/near"] && found.stays_behind.contains(US), "{found:?}");
    for (key, reason) in [
        ("alias/cache", "is not a multi-Region key"),
        (single.as_str(), "is not a multi-Region key"),
        ("alias/two", "points to several keys"),
        ("alias/none", "No alias alias/none"),
    ] {
        let refusal = plan(key).await.unwrap_err();
        let answer = cluster.cli_async(&["promote", key, "--to", EU, "--yes"]).await;
        assert!(refusal.message().contains(reason) && answer.stderr.contains(reason), "{refusal:?} {answer:?}");
    }
}

/// Restarts a Region with an election timeout that is longer than any delay in this test.
async fn stay_a_follower(cluster: &Cluster, region: &str) {
    let path = cluster.region_dir(region).join("node.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    let timeout = |line: &str| match line.split_once(" = ") {
        Some((name @ "election_timeout_min_ms", _)) => format!("{name} = 50000\n"),
        Some((name @ "election_timeout_max_ms", _)) => format!("{name} = 60000\n"),
        _ => format!("{line}\n"),
    };
    std::fs::write(&path, text.lines().map(timeout).collect::<String>()).unwrap();
    cluster.chaos(&["kill", region]).await;
    cluster.chaos(&["restart", region]).await;
    cluster.leader().await;
}
