//! Changes of the root key on an installed cluster: under load, with `kill -9`, with a lost disk, and into a token.

use crate::alone;
use meridian_tests::installed::Installed;
use meridian_tests::{REGIONS, US, cli, eventually, keys};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const SOFTHSM: &str = "/usr/lib/softhsm/libsofthsm2.so";

async fn start() -> Installed {
    let mut cluster = Installed::make(&REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    cluster
}

fn write_secret(cluster: &Installed, name: &str, text: &str) -> PathBuf {
    let path = cluster.directory().join(US).join(name);
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    path
}

/// Replaces the sections of the root keys.
fn configure(cluster: &Installed, key: &str, previous: Option<&str>) {
    let file = cluster.directory().join(US).join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let others: Vec<_> =
        text.split("\n[").filter(|part| !part.lines().next().unwrap().ends_with("root_key]")).collect();
    let previous = previous.map(|keys| format!("\n[previous_root_key]\n{keys}\n")).unwrap_or_default();
    std::fs::write(file, format!("{}\n[root_key]\n{key}\n{previous}", others.join("\n["))).unwrap();
}

async fn stage_becomes(cluster: &Installed, stage: Option<&str>) {
    eventually(&format!("the change of the root key is {stage:?}"), || async {
        let status = cluster.cli(&["status", "--output", "json"]).await.json();
        let region = &status["regions"][0];
        (region["reachable"] == true && region["root_key_change"]["stage"].as_str() == stage).then_some(())
    })
    .await;
}

fn refusal(cluster: &mut Installed, code: i32, text: &str) {
    cluster.start_without_waiting(US);
    let (ended, log) = (cluster.ended(US), cluster.log(US));
    assert!(ended.code() == Some(code) && log.lines().last().unwrap().contains(text), "{ended}: {log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_changes_its_root_key_while_it_serves_and_while_it_is_killed() {
    let _alone = alone().await;
    let mut cluster = start().await;
    let kms = cluster.kms(US);
    let (single, shared) = (keys::create(&kms).await, keys::create_primary(&kms).await);
    let (local, kept) = (keys::encrypt(&kms, &single, b"local").await, keys::encrypt(&kms, &shared, b"kept").await);

    // A new key without the previous one changes nothing.
    write_secret(&cluster, "phrase", "correct horse battery\n");
    let mut previous = "passphrase_file = 'phrase'".to_owned();
    configure(&cluster, &previous, None);
    cluster.reload(US);
    let is_refused = || async { cluster.cli(&["status"]).await.stdout.contains("Nothing was changed").then_some(()) };
    eventually("status reports the reload", is_refused).await;

    configure(&cluster, &previous, Some("file = 'root.key'"));
    cluster.reload(US);
    let serving = async {
        loop {
            assert_eq!(keys::decrypt(&kms, &local).await, b"local");
        }
    };
    tokio::select! {
        () = stage_becomes(&cluster, Some("done")) => {}
        () = serving => {}
    }
    assert_eq!(
        cluster.cli(&["audit", "search", "--operation", "ChangeRootKey"]).await.stdout.matches("ChangeRootKey").count(),
        1
    );

    for (round, pause) in [0, 2, 5, 10, 20, 50, 300].into_iter().enumerate() {
        write_secret(&cluster, &format!("{round}.key"), &format!("{round}").repeat(64));
        let key = format!("file = '{round}.key'");
        configure(&cluster, &key, Some(&previous));
        cluster.reload(US);
        tokio::time::sleep(Duration::from_millis(pause)).await;
        cluster.kill(US);
        cluster.start_again(US).await;
        stage_becomes(&cluster, Some("done")).await;
        assert_eq!(keys::decrypt(&cluster.kms(US), &local).await, b"local");
        previous = key;
    }

    cluster.kill(US);
    configure(&cluster, "file = 'root.key'", None);
    refusal(&mut cluster, 64, "is not the one that opens the store");
    std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
    configure(&cluster, &previous, None);
    cluster.start_again(US).await;
    stage_becomes(&cluster, None).await;
    recovers(&cluster, &kept).await;
}

async fn recovers(cluster: &Installed, ciphertext: &[u8]) {
    let kms = cluster.kms(US);
    let decrypt = || async { kms.decrypt().ciphertext_blob(ciphertext.to_vec().into()).send().await.ok() };
    assert_eq!(eventually("the Region has its key again", decrypt).await.plaintext.unwrap().as_ref(), b"kept");
}

/// The token `meridian` with the key `root`, in the directory `tokens` of a cluster.
struct SoftHsm {
    settings: PathBuf,
}

impl SoftHsm {
    fn create(cluster: &Installed) -> Self {
        let tokens = cluster.directory().join("tokens");
        std::fs::create_dir(&tokens).unwrap();
        let settings =
            write_secret(cluster, "softhsm2.conf", &format!("directories.tokendir = {}\n", tokens.display()));
        let hsm = Self { settings };
        hsm.run("softhsm2-util --init-token --free --label meridian --pin 123456 --so-pin 654321");
        hsm.logged_in("--keygen --key-type GENERIC:32 --label root --usage-sign --sensitive --private");
        hsm
    }

    fn environment(&self) -> [(&str, &str); 1] {
        [("SOFTHSM2_CONF", self.settings.to_str().unwrap())]
    }

    fn logged_in(&self, options: &str) {
        self.run(&format!("pkcs11-tool --module {SOFTHSM} --token-label meridian --login --pin 123456 {options}"));
    }

    fn run(&self, line: &str) {
        let mut words = line.split(' ');
        let done = Command::new(words.next().unwrap()).args(words).envs(self.environment()).output();
        let done = done.expect("softhsm2 and opensc");
        assert!(done.status.success(), "{line}: {done:?}");
    }
}

fn token_section() -> String {
    format!("pkcs11_module = '{SOFTHSM}'\npkcs11_token = 'meridian'\npkcs11_key = 'root'\npkcs11_pin_file = 'pin'")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_opens_the_token_and_lists_all_mistakes() {
    let _alone = alone().await;
    let mut cluster = Installed::make(&[US], &[]);
    let (hsm, token, files) = (SoftHsm::create(&cluster), token_section(), cluster.directory().join(US));
    hsm.logged_in("--keygen --key-type AES:32 --label aes --sensitive --private");
    cluster.set_environment(US, &hsm.environment());
    let check = |texts: &[&str]| {
        let file = files.join("node.toml");
        let answer = cli::run_in(&hsm.environment(), &["node", "--check", "--config", file.to_str().unwrap()]);
        assert_eq!(answer.code, if texts.is_empty() { 0 } else { 64 }, "{answer:?}");
        assert!(texts.iter().all(|text| answer.stderr.matches(text).count() == 1), "{texts:?}: {answer:?}");
    };
    let faults = [
        (SOFTHSM, "/nonexistent.so", "cannot be loaded"),
        ("'meridian'", "'other'", "has no token with this label"),
        ("'root'", "'other'", "0 secret keys"),
        ("'root'", "'aes'", "does not sign"),
    ];

    std::fs::rename(files.join("principals.toml"), files.join("away")).unwrap();
    configure(&cluster, &token.replace(SOFTHSM, "/nonexistent.so"), Some("file = 'former.key'"));
    check(&["principals.toml", "/pin:", "cannot be loaded", "former.key"]);
    std::fs::rename(files.join("away"), files.join("principals.toml")).unwrap();
    configure(&cluster, &token, None);
    write_secret(&cluster, "pin", "111111\n");
    check(&["has refused the PIN"]);
    write_secret(&cluster, "pin", "123456\n");
    check(&[]);
    for (right, wrong, text) in faults {
        configure(&cluster, &token.replace(right, wrong), None);
        check(&[text]);
    }
    refusal(&mut cluster, 64, "does not sign");

    // Before a change of the root key, although the previous key would start the node.
    configure(&cluster, "file = 'root.key'", None);
    cluster.start_again(US).await;
    for (right, wrong, text) in faults {
        configure(&cluster, &token.replace(right, wrong), Some("file = 'root.key'"));
        check(&[text]);
    }
    configure(&cluster, &token, Some("file = 'root.key'"));
    check(&[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_needed_at_the_start_and_a_wrong_pin_is_tried_once() {
    let _alone = alone().await;
    let mut cluster = start().await;
    let kms = cluster.kms(US);
    let kept = keys::encrypt(&kms, &keys::create_primary(&kms).await, b"kept").await;
    let (tokens, away) = (cluster.directory().join("tokens"), cluster.directory().join("away"));
    let hsm = SoftHsm::create(&cluster);
    write_secret(&cluster, "pin", "\u{feff}123456\r\n");
    let token = token_section();
    cluster.kill(US);
    cluster.set_environment(US, &hsm.environment());
    configure(&cluster, &token, Some("file = 'root.key'"));
    cluster.start_again(US).await;
    stage_becomes(&cluster, Some("done")).await;

    std::fs::rename(&tokens, &away).unwrap();
    std::fs::create_dir(&tokens).unwrap();
    recovers(&cluster, &kept).await;
    keys::create(&cluster.kms(US)).await;
    cluster.kill(US);
    refusal(&mut cluster, 69, "has no token with this label");

    std::fs::rename(&away, &tokens).unwrap();
    configure(&cluster, &token, None);
    write_secret(&cluster, "pin", "111111\n");
    refusal(&mut cluster, 64, "has refused the PIN");
    // Without a module, a start that tried again would fail for that reason.
    configure(&cluster, &token.replace(SOFTHSM, "/nonexistent.so"), None);
    refusal(&mut cluster, 64, "has refused the PIN");

    configure(&cluster, &token, None);
    write_secret(&cluster, "pin", "123456\n");
    std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
    cluster.start_again(US).await;
    recovers(&cluster, &kept).await;

    // The documented derivation, by another program.
    let (text, derived) =
        (write_secret(&cluster, "text", "meridian/v1/root-key/pkcs11"), cluster.directory().join("mac"));
    hsm.logged_in(&format!(
        "--sign --mechanism SHA256-HMAC --label root -i {} -o {}",
        text.display(),
        derived.display()
    ));
    write_secret(&cluster, "derived.key", &hex::encode(std::fs::read(derived).unwrap()));
    cluster.kill(US);
    configure(&cluster, "file = 'derived.key'", None);
    cluster.start_again(US).await;
}
