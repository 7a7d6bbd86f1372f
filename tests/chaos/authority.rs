//! Replacements of the authority under load: with `kill -9` of the command and of a node in each step, with a lost disk,
//! over a relayed link, and without a Region.

use crate::alone;
use meridian_tests::authority::{Applications, advance, arguments, deliver, replace, use_copies};
use meridian_tests::installed::Installed;
use meridian_tests::random::say;
use meridian_tests::{AP, EU, REGIONS, US, binary, eventually};
use serde_json::json;
use std::process::{Command, Stdio};

/// Runs the command, and kills it as soon as it has recorded its next step, while it writes the files of that step.
fn interrupt(cluster: &Installed, options: &str) {
    let file = cluster.directory().join("ca/next/step");
    let step = || std::fs::read(&file).ok();
    let (before, mut command) = (step(), Command::new(binary::meridian()));
    let mut child = command.args(arguments(cluster, options)).stdout(Stdio::null()).spawn().unwrap();
    while step() == before && child.try_wait().unwrap().is_none() {
        std::thread::yield_now();
    }
    child.kill().unwrap();
    say(&format!("authority: the command has ended with {}", child.wait().unwrap()));
    assert_ne!(step(), before);
}

async fn is_healthy(cluster: &Installed) {
    cluster.until_settled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_while_the_command_and_a_node_are_killed_in_each_step() {
    let _alone = alone().await;
    let mut cluster = Installed::make(&REGIONS, &[]);
    use_copies(&cluster);
    cluster.start_all().await;
    let applications = Applications::start(&cluster).await;
    for (step, victim) in (1..).zip([US, EU, AP, US]) {
        interrupt(&cluster, "--begin --yes --wait 40s");
        applications.avoid(Some(victim)).await;
        cluster.kill(victim);
        let held = replace(&cluster, "--yes").await;
        let names_both = held.stdout.contains(&format!("Step {step} of 4")) && held.stderr.contains(victim);
        assert!(held.code == 1 && names_both, "{held:?}");
        for region in REGIONS.into_iter().filter(|region| *region != victim) {
            deliver(&cluster, &[region]);
            applications.keep_working().await;
        }
        applications.update_bundle(&cluster).await;
        if step == 3 {
            std::fs::remove_dir_all(cluster.data_dir(victim)).unwrap();
        }
        // It returns with the files of the step before.
        cluster.start_again(victim).await;
        is_healthy(&cluster).await;
        applications.avoid(None).await;
        applications.keep_working().await;
        deliver(&cluster, &[victim]);
        applications.keep_working().await;
    }
    interrupt(&cluster, "--wait 40s");
    advance(&cluster, "", "No replacement").await;
    cluster.add("sa-east-1").await;
    say(&format!("authority: {} rounds of four requests, none failed", applications.end().await));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relayed_link_continues_and_a_region_that_is_left_out_is_cut_off_until_it_has_its_files() {
    let _alone = alone().await;
    let mut cluster = Installed::make(&REGIONS, &[]);
    use_copies(&cluster);
    cluster.start_all().await;
    is_healthy(&cluster).await;
    // The link breaks when the first step renews the connections: the port for metrics speaks no TLS.
    for (from, to) in [(US, EU), (EU, US)] {
        let file = cluster.directory().join(from).join("node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::write(file, text.replace(&cluster.grpc(to), &cluster.operations(to))).unwrap();
    }
    let applications = Applications::start(&cluster).await;
    for expected in ["Step 1", "Step 2", "Step 3", "Step 4", "is replaced"] {
        advance(&cluster, "--begin --yes", expected).await;
        applications.update_bundle(&cluster).await;
        deliver(&cluster, &REGIONS);
        let is_relayed = || async { cluster.log(US).contains("calls to a peer are relayed").then_some(()) };
        eventually("the link is relayed", is_relayed).await;
        applications.keep_working().await;
    }
    // A rotation needs the replica's report, which only the relay can carry.
    let key = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await["KeyMetadata"]["KeyId"].clone();
    cluster.done(US, "ReplicateKey", &json!({ "KeyId": key, "ReplicaRegion": EU })).await;
    let material = async || {
        cluster.done(US, "DescribeKey", &json!({ "KeyId": key })).await["KeyMetadata"]["CurrentKeyMaterialId"].clone()
    };
    let before = material().await;
    cluster.done(US, "RotateKeyOnDemand", &json!({ "KeyId": key })).await;
    eventually("the key rotates", || async { (material().await != before).then_some(()) }).await;

    applications.avoid(Some(EU)).await;
    assert_eq!(replace(&cluster, &format!("--begin --without {EU} --without {US}")).await.code, 1);
    for expected in ["Step 1", "Step 2", "Step 3", "Step 4", "is replaced"] {
        advance(&cluster, &format!("--begin --yes --without {EU}"), expected).await;
        applications.update_bundle(&cluster).await;
        deliver(&cluster, &[US, AP]);
        applications.keep_working().await;
    }
    eventually("the others do not reach the Region", || async {
        let members = cluster.cli(&["region", "list", "--output", "json"]).await.json();
        let mut members = members["members"].as_array()?.iter();
        members.any(|member| member["region"] == EU && member["reachable"] == false).then_some(())
    })
    .await;
    deliver(&cluster, &[EU]);
    eventually("the Region has its files", || async {
        (cluster.cli(&["region", "sealing-key", EU]).await.code == 0).then_some(())
    })
    .await;
    applications.avoid(None).await;
    applications.end().await;
}
