//! What a node needs in a container: environment variables, a health check, mounted Secrets, and the files of `init`.

use meridian_tests::cli::{run, run_in};
use meridian_tests::installed::Installed;
use meridian_tests::mutual_tls::{certificate, shown_certificate};
use meridian_tests::{EU, US, eventually};
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Copies a Region's certificate into a new version of a volume, and replaces `..data` as the kubelet does.
fn publish(region: &Path, volume: &Path, version: &str) {
    fs::create_dir_all(volume.join(version)).unwrap();
    for name in ["node.pem", "node-key.pem"] {
        fs::copy(region.join(name), volume.join(version).join(name)).unwrap();
        if !volume.join(name).is_symlink() {
            symlink(Path::new("..data").join(name), volume.join(name)).unwrap();
        }
    }
    symlink(version, volume.join("..data_tmp")).unwrap();
    fs::rename(volume.join("..data_tmp"), volume.join("..data")).unwrap();
}

#[tokio::test]
async fn a_node_reads_a_mounted_secret_that_variables_name_when_it_changes() {
    let mut cluster = Installed::make(&[US], &[]);
    let (directory, authority) = (cluster.directory().join(US), cluster.authority());
    let volume = directory.join("secret");
    publish(&directory, &volume, "..1");
    let environment = [
        ("MERIDIAN__API__CERT", "secret/node.pem"),
        ("MERIDIAN__API__KEY", "secret/node-key.pem"),
        ("MERIDIAN_PORT", "tcp://10.96.0.7:8710"),
    ];
    cluster.start_again_in(US, &environment).await;
    assert!(cluster.log(US).contains("\"MERIDIAN__API__CERT, MERIDIAN__API__KEY\""), "{}", cluster.log(US));

    for version in ["..2", "..3"] {
        drop(run(&["certificates", "renew", text(&cluster.directory()), US]).done());
        publish(&directory, &volume, version);
        let renewed = certificate(&directory.join("node.pem"));
        // The variables outlast the reload, so the API does not return to the file that node.toml names.
        drop(run(&["certificates", "renew", text(&cluster.directory()), US]).done());
        eventually("the new certificate is in force", || async {
            (shown_certificate(&cluster.api(US), &authority, None).await == renewed).then_some(())
        })
        .await;
    }
}

#[test]
fn variables_can_be_the_whole_configuration() {
    let cluster = Installed::make(&[US], &[]);
    let file = |name: &str| text(&cluster.directory().join(US).join(name)).to_owned();
    let tls =
        format!("{{ ca = '{}', cert = '{}', key = '{}' }}", file("ca.pem"), file("node.pem"), file("node-key.pem"));
    let (data, principals, root_key) = (file("data"), file("principals.toml"), file("root.key"));
    let mut environment = vec![
        ("MERIDIAN__REGION", US),
        ("MERIDIAN__CLUSTER_ID", "installed"),
        ("MERIDIAN__NODE_ID", "1"),
        ("MERIDIAN__DATA_DIR", &data),
        ("MERIDIAN__PRINCIPALS_FILE", &principals),
        ("MERIDIAN__ROOT_KEY__FILE", &root_key),
        ("MERIDIAN__TLS", &tls),
        ("MERIDIAN__BACKUP__REQUIRED", "false"),
        ("MERIDIAN__API__LISTEN", "127.0.0.1:1"),
        ("MERIDIAN__GRPC__LISTEN", "127.0.0.1:2"),
        ("MERIDIAN__OPS__LISTEN", "127.0.0.1:3"),
        ("MERIDIAN__PEER", "[{ region = 'us-east-1', node_id = 1, address = '127.0.0.1:2' }]"),
    ];
    let checked = run_in(&environment, &["node", "--check"]).done();
    assert!(checked.stdout.contains("is correct") && checked.stderr.contains("MERIDIAN__PEER"), "{checked:?}");
    environment.push(("MERIDIAN__IDENTITY__LEASE", "soon"));
    let refused = run_in(&environment, &["node", "--check"]);
    assert!(refused.code == 64 && refused.stderr.contains("(from MERIDIAN__IDENTITY__LEASE)"), "{refused:?}");
    assert_eq!(run_in(&[("MERIDIAN_PORT", "1")], &["node"]).code, 2);
}

#[tokio::test]
async fn health_distinguishes_a_ready_node_a_waiting_one_and_none() {
    let mut cluster = Installed::make(&[US, EU], &[]);
    let (address, file) = (cluster.operations(US), cluster.directory().join(US).join("node.toml"));
    assert_eq!(run(&["health", "--address", &address]).code, 69);

    cluster.start_without_waiting(US);
    let live = ["health", "--live", "--config", text(&file)];
    eventually("the node answers", || async { (run(&live).code == 0).then_some(()) }).await;
    let waiting = run(&["health", "--config", text(&file)]);
    assert!(waiting.code == 1 && waiting.stderr.contains("not ready: us-east-1"), "{waiting:?}");

    cluster.start_again(EU).await;
    let environment = [("MERIDIAN__OPS__LISTEN", address.as_str())];
    eventually("the node is ready", || async { (run_in(&environment, &["health"]).code == 0).then_some(()) }).await;
}

#[tokio::test]
async fn a_region_reports_the_version_and_commit_of_its_program() {
    let printed = run(&["--version"]).done().stdout;
    let version = printed.trim_end().strip_prefix("meridian ").unwrap();
    // Sources without Git's files have no commit.
    let commit = version.split_once(" (").map(|(_, commit)| commit.trim_end_matches(')'));
    assert!(commit.is_some() || !Path::new(env!("CARGO_MANIFEST_DIR")).join("../.git").exists(), "{version}");
    let cluster = Installed::start(&[US], &[]).await;
    for command in [&["status", "--wide"][..], &["upgrade", "status"]] {
        let table = cluster.cli(command).await.done().stdout;
        assert!(table.contains(version), "{table}");
        let json = cluster.cli(&[command, &["--output", "json"]].concat()).await.json();
        assert_eq!(json["regions"][0]["commit"].as_str(), commit, "{json}");
    }
}

#[test]
fn init_writes_for_containers_with_backups_and_profiles() {
    let work = tempfile::tempdir().unwrap();
    let keys = run(&["backup", "keygen", "--out", text(&work.path().join("keys"))]).done().stdout;
    let fingerprint = keys.split_whitespace().last().unwrap();
    let init = |name: &str, more: &str| {
        let line = format!(
            "init --out {0}/{name} --cluster-id prod --account 111122223333 --backup-recipient {0}/keys/recipient.pub \
             --region {US}=127.0.0.2:9720 --region {EU}=127.0.0.3 --api-name {EU}=kms.example.net {more}",
            text(work.path())
        );
        run(&line.split_whitespace().collect::<Vec<_>>())
    };
    let read = |name: &str| fs::read_to_string(work.path().join(name)).unwrap();

    assert!(init("a", "--containers").done().stderr.contains("Add a witness"));
    let node = read("a/us-east-1/node.toml");
    for expected in ["/var/lib/meridian/data", "0.0.0.0:9720", "0.0.0.0:8730", "/var/backups/meridian", fingerprint] {
        assert!(node.contains(&format!("\"{expected}\"")), "{expected}: {node}");
    }
    let profiles = read("a/aws.config");
    assert!(profiles.contains("[default]\nregion = us-east-1\nendpoint_url = https://127.0.0.2:8710\n"));
    assert!(
        profiles.contains("[profile eu-west-1]\nregion = eu-west-1\nendpoint_url = https://kms.example.net:8710\n")
    );
    assert_eq!(fs::metadata(work.path().join("a/aws.config")).unwrap().permissions().mode() & 0o777, 0o600);

    drop(init("b", "--ops-address 127.0.0.3").done());
    assert!(
        read("b/eu-west-1/node.toml").contains("127.0.0.3:8730") && work.path().join("b/eu-west-1/backups").is_dir()
    );
    drop(run(&["node", "--check", "--config", text(&work.path().join("b/eu-west-1/node.toml"))]).done());

    let steps = init("c", "--systemd --backup-directory /mnt/kms").done().stdout;
    assert!(steps.contains("-g meridian /mnt/kms\n") && read("c/eu-west-1/backup-folder.conf").contains("=-/mnt/kms"));
    assert_eq!(init("d", "--systemd --backup-directory /var/lib/meridian/backups").code, 2);
    assert!(!work.path().join("d").exists());
}
