//! The replacement of the authority on an installed cluster, while applications use every Region.

use crate::audit_mirror::{Running, create, mirrored};
use crate::operators::{call_as_principal, does, is_refused, principal_channel, with_principal};
use meridian_tests::authority::{Applications, advance, deliver, replace, use_copies};
use meridian_tests::installed::Installed;
use meridian_tests::kubernetes_plugin::Plugin;
use meridian_tests::{AP, EU, REGIONS, US, eventually};

/// Runs the command until exactly these obstacles remain.
async fn is_held_back(cluster: &Installed, options: &str, obstacles: &[&str]) {
    eventually(&format!("the step waits for {obstacles:?}"), || async {
        let answer = replace(cluster, options).await;
        assert_eq!(answer.code, 1, "{answer:?}");
        let named = answer.stderr.lines().filter_map(|line| line.strip_prefix("  "));
        named.eq(obstacles.iter().copied()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_authority_is_replaced_without_a_failed_request_and_nobody_is_locked_out_unasked() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    use_copies(&cluster);
    with_principal(&cluster);
    cluster.start_all().await;
    for name in ["viewer", "retired"] {
        does(&cluster, ".", &format!("operator create {name} --rights read --out {name}"));
    }
    does(&cluster, ".", "operator revoke retired --yes");
    let former = principal_channel(&cluster, EU).await;
    let applications = Applications::start(&cluster).await;

    advance(&cluster, "", "No replacement").await;
    advance(&cluster, "--begin", "Step 1 of 4").await;
    deliver(&cluster, &[US, EU]);
    is_held_back(&cluster, "--begin", &["Region ap-southeast-1 does not trust the new CA (ca.pem)"]).await;
    let status = cluster.cli(&["status"]).await;
    assert!(status.stdout.contains("The setting tls.ca differs between Regions"), "{status:?}");
    deliver(&cluster, &[AP]);
    advance(&cluster, "", "Step 2 of 4").await;

    let connected = "the principal app is connected with a former certificate";
    is_held_back(&cluster, "--yes", &["the operator viewer has not called with a new certificate", connected]).await;
    does(&cluster, ".", "operator create viewer --rights read --out renewed");
    does(&cluster, "renewed", "operator list");
    let renewed = principal_channel(&cluster, EU).await;
    is_held_back(&cluster, "--yes", &[connected]).await;
    assert_eq!(replace(&cluster, "--lock-out").await.code, 2, "only a person knows what applications trust");
    applications.update_bundle(&cluster).await;
    advance(&cluster, "--lock-out --yes", "Step 3 of 4").await;
    let next = cluster.directory().join("ca/next");
    let offline_copy = ["ca.pem", "step"].map(|name| (next.join(name), std::fs::read(next.join(name)).unwrap()));
    let both_authorities = std::fs::read_to_string(cluster.authority()).unwrap();

    for region in [US, EU] {
        deliver(&cluster, &[region]);
        applications.keep_working().await;
    }
    is_held_back(&cluster, "", &["Region ap-southeast-1 has its former certificate (node.pem)", connected]).await;
    deliver(&cluster, &[AP]);
    advance(&cluster, "--lock-out", "Step 4 of 4").await;

    call_as_principal(&former).await.unwrap();
    for region in [US, EU] {
        deliver(&cluster, &[region]);
        applications.keep_working().await;
    }
    is_held_back(&cluster, "", &["Region ap-southeast-1 still trusts the former CA (ca.pem)"]).await;
    call_as_principal(&former).await.unwrap_err();
    call_as_principal(&renewed).await.unwrap();
    deliver(&cluster, &[AP]);
    advance(&cluster, "", "The CA is replaced").await;
    advance(&cluster, "", "No replacement").await;
    applications.update_bundle(&cluster).await;
    applications.end().await;

    // With the new bundle, only the Regions can refuse the former certificate.
    std::fs::copy(cluster.authority(), cluster.directory().join("viewer/ca.pem")).unwrap();
    is_refused(&cluster, "viewer", "operator list --timeout 3s", "Region ");
    does(&cluster, "renewed", "operator list");
    is_refused(&cluster, ".", "operator create retired --rights read --out again", "is revoked");

    // A copy from during the replacement gives a new node neither the retired authority nor a certificate of it.
    let (retired, _) = both_authorities.split_once("-----END").unwrap();
    let (key, present) = (cluster.directory().join("ca/ca-key.pem"), std::fs::read(cluster.authority()).unwrap());
    let present_key = std::fs::read(&key).unwrap();
    std::fs::write(cluster.authority(), &both_authorities).unwrap();
    std::fs::copy(cluster.directory().join("ca/former-ca-key.pem"), &key).unwrap();
    let add = ["region", "add", "sa-east-1=127.0.0.20", "--no-wait"];
    let refused = cluster.cli(&add).await;
    assert!(refused.code != 0 && refused.stderr.contains("no Region trusts the CA of the key"), "{refused:?}");
    assert!(!cluster.cli(&["region", "list"]).await.done().stdout.contains("sa-east-1"));
    std::fs::write(&key, present_key).unwrap();
    drop(cluster.cli(&add).await.done());
    assert_eq!(std::fs::read(cluster.directory().join("sa-east-1/ca.pem")).unwrap(), present);
    drop(cluster.cli(&["region", "remove", "sa-east-1", "--yes", "--lose-keys"]).await.done());
    std::fs::write(cluster.authority(), present).unwrap();

    // A directory from offline storage must not continue the replacement that has ended.
    std::fs::create_dir(&next).unwrap();
    for (file, contents) in &offline_copy {
        std::fs::write(file, contents).unwrap();
    }
    advance(&cluster, "--begin --lock-out", "Step 1 of 4").await;
    assert_ne!(std::fs::read(next.join("ca.pem")).unwrap(), offline_copy[0].1);

    // Nor must it give the retired authority back to the Regions.
    std::fs::remove_dir_all(&next).unwrap();
    std::fs::write(cluster.authority(), &both_authorities).unwrap();
    advance(&cluster, "--begin", "Step 1 of 4").await;
    let written = std::fs::read_to_string(cluster.directory().join(EU).join("ca.pem")).unwrap();
    assert!(!written.contains(retired) && written.matches("-----END").count() == 2, "{written}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_mirror_and_the_plugin_take_new_certificates_without_a_signal() {
    let mut cluster = Installed::make(&REGIONS, &[]);
    use_copies(&cluster);
    with_principal(&cluster);
    cluster.start_all().await;
    let at = |name: &str| cluster.directory().join(name).display().to_string();
    let (file, principal, mirror) = (at("cluster.toml"), at("principal-app.pem"), at("copies"));

    let key = create(&cluster, US).await;
    let plugin = Plugin::start(&["--cluster", &file, "--principal", &principal, "--region", US, "--key", &key]).await;
    let _running = Running::start(&cluster, &["audit", "mirror", "--to", &mirror]).await;
    mirrored(&mirror, &key).await;
    let encrypts = || async { plugin.encrypt(b"seed").await.ok() };
    eventually("the plugin encrypts", encrypts).await;

    advance(&cluster, "--begin", "Step 1 of 4").await;
    deliver(&cluster, &REGIONS);
    advance(&cluster, "", "Step 2 of 4").await;
    does(&cluster, ".", "operator create reader --rights read --out renewed");
    for name in ["ca.pem", "operator.pem", "operator-key.pem"] {
        std::fs::copy(at(&format!("renewed/{name}")), at(&format!("reader/{name}"))).unwrap();
    }
    eventually("the plugin encrypts with its new certificate", || async {
        encrypts().await?;
        (!replace(&cluster, "").await.stderr.contains("the principal app")).then_some(())
    })
    .await;

    advance(&cluster, "--yes", "Step 3 of 4").await;
    for next in ["Step 4 of 4", "The CA is replaced"] {
        deliver(&cluster, &REGIONS);
        advance(&cluster, "", next).await;
    }

    // No connection from before the change is left.
    cluster.kill(US);
    cluster.start_again(US).await;
    eventually("the plugin encrypts again", encrypts).await;
    mirrored(&mirror, &create(&cluster, US).await).await;
}
