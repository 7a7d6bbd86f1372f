//! An operator's command finds the majority, whatever has happened to the first Region of the cluster.

use futures::future::join_all;
use kms_client::{Client, ClientError, ErrorKind, Majority};
use kms_proto::cluster::v1::{CreateUserRequest, EnableUserRequest, UserName};
use meridian_tests::installed::Installed;
use meridian_tests::{AP, Cluster, EU, REGIONS, US, cli, keys};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Commands that must succeed. Those of one list depend on each other. A word in capitals is replaced, see [`Values`].
const CHANGES: &[&[&str]] = &[
    &[
        "identity user create ann",
        "identity user disable ann",
        "identity user enable ann",
        "identity user rename ann --to anna",
        "identity user delete anna --yes",
    ],
    &[
        "identity access-key create bob",
        "identity access-key disable ACCESS_KEY",
        "identity access-key enable ACCESS_KEY",
        "identity access-key delete ACCESS_KEY",
    ],
    &["identity policy put bob own --document POLICY", "identity policy delete bob own"],
    &["identity boundary put bob --document POLICY", "identity boundary delete bob"],
    &["identity tag put bob team=a", "identity tag delete bob team"],
    &[
        "identity role create reader --trust TRUST",
        "identity role disable reader",
        "identity role enable reader",
        "identity role trust reader --document TRUST",
        "identity role max-session reader 2h",
        "identity role description reader reads",
        "identity role delete reader --yes",
    ],
    &[
        "identity managed-policy create shared --document POLICY",
        "identity managed-policy update shared --document POLICY",
        "identity managed-policy set-default shared v1",
        "identity managed-policy attach shared bob",
        "identity managed-policy detach shared bob",
        "identity managed-policy delete shared --version-id v2",
    ],
    &["identity iam-api enable --yes", "identity iam-api disable", "identity session-key rotate"],
    &["operator create pager --permission failover --out OPERATOR", "operator revoke pager --yes"],
    &["certificates revoke 0badc0de@any --yes"],
    &["residency put RULES --accept-existing --yes"],
    &["keys disable COMPROMISED --everywhere --yes"],
    &["upgrade finish --without us-east-1 --yes"],
];

/// Commands that move keys or change the members, which would disturb other commands.
const MOVES: &[&str] = &[
    "rotation activate ROTATED --without us-east-1 --yes",
    "rotation activate --all --without us-east-1 --yes",
    "promote MOVED --to eu-west-1 --yes",
    "promote --from eu-west-1 --yes",
    "promote --back-to eu-west-1 --yes",
    "promote --from us-east-1 --yes",
    "region replace ap-southeast-1 --plan",
    "region add sa-east-1",
    "region remove sa-east-1 --yes",
];

/// The last words of the commands of `meridian identity` that change nothing.
const QUESTIONS: [&str; 5] = ["list", "describe", "get", "status", "show"];

/// The words in capitals, each with what replaces it.
struct Values(Vec<(&'static str, String)>);

impl Values {
    async fn prepare(cluster: &Cluster, directory: &Path) -> Self {
        let path = |name: &str| directory.join(name).to_str().unwrap().to_owned();
        let file = |name: &str, text: String| {
            std::fs::write(path(name), text).unwrap();
            path(name)
        };
        let policy = |statement: Value| json!({ "Version": "2012-10-17", "Statement": statement }).to_string();
        let root = json!({ "AWS": "arn:aws:iam::111122223333:root" });

        drop(cluster.cli_async(&["identity", "user", "create", "bob"]).await.done());
        let access_key = ["identity", "access-key", "create", "bob", "--output", "json"];
        let access_key = cluster.cli_async(&access_key).await.done().json();

        Self(vec![
            ("ACCESS_KEY", access_key["access_key_id"].as_str().unwrap().to_owned()),
            ("POLICY", file("policy", policy(json!({ "Effect": "Allow", "Action": "kms:*", "Resource": "*" })))),
            ("TRUST", file("trust", policy(json!({ "Effect": "Allow", "Action": "sts:*", "Principal": root })))),
            ("RULES", file("rules", format!("[[rule]]\nname = 'all'\nallow = {REGIONS:?}\n"))),
            ("OPERATOR", path("pager")),
            ("COMPROMISED", key_in(cluster, EU, &[AP]).await),
            ("MOVED", key_in(cluster, US, &[EU, AP]).await),
            ("LEFT", key_in(cluster, US, &[EU, AP]).await),
            ("ROTATED", key_in(cluster, EU, &[US, AP]).await),
            ("ALSO_ROTATED", key_in(cluster, EU, &[US, AP]).await),
        ])
    }

    fn of<'a>(&'a self, word: &'a str) -> &'a str {
        self.0.iter().find(|(name, _)| *name == word).map_or(word, |(_, value)| value)
    }

    async fn run(&self, cluster: &Cluster, line: &str) -> cli::Answer {
        let words: Vec<&str> = line.split(' ').map(|word| self.of(word)).collect();
        cluster.cli_async(&words).await
    }

    async fn run_all(&self, cluster: &Cluster, lines: &[&str]) {
        for line in lines {
            let answer = self.run(cluster, line).await;
            assert_eq!(answer.code, 0, "{line}: {answer:?}");
        }
    }
}

async fn key_in(cluster: &Cluster, primary: &str, replicas: &[&str]) -> String {
    let key_id = keys::create_primary(&cluster.direct(primary)).await;
    for replica in replicas {
        keys::replicate(&cluster.direct(primary), &cluster.direct(replica), &key_id).await;
    }
    key_id
}

async fn every_shared_change_succeeds_after(fault: &str) {
    let cluster = Cluster::start();
    let directory = tempfile::tempdir().unwrap();
    let values = Values::prepare(&cluster, directory.path()).await;
    cluster.chaos(&[fault, US]).await;

    join_all(CHANGES.iter().map(|lines| values.run_all(&cluster, lines))).await;
    for key in ["ROTATED", "ALSO_ROTATED"] {
        cluster.direct(EU).rotate_key_on_demand().key_id(values.of(key)).send().await.unwrap();
    }
    values.run_all(&cluster, MOVES).await;

    // Questions show the changes too, and each change has taken effect once.
    let questions = [
        "identity access-key list bob --output json",
        "residency describe --output json",
        "keys describe LEFT --output json",
        "keys describe ALSO_ROTATED --output json",
    ];
    let answers = join_all(questions.map(|line| values.run(&cluster, line))).await;
    let answers: Vec<Value> = answers.into_iter().map(|answer| answer.done().json()).collect();
    assert_eq!(answers[0].as_array().unwrap().len(), 1, "{}", answers[0]);
    assert!(!answers[0].to_string().contains(values.of("ACCESS_KEY")), "{}", answers[0]);
    assert_eq!(answers[1]["version"], 1);
    assert_eq!(answers[2]["key"]["primary_region"], EU);
    assert_eq!(answers[3]["materials"][1]["state"], "CURRENT", "{}", answers[3]);

    // These have nothing to do, which only a Region with a majority can know.
    for (line, reason) in [
        ("region trust ap-southeast-1", "no new keys"),
        ("rotation activate MOVED --without us-east-1 --yes", "no rotation"),
    ] {
        let answer = values.run(&cluster, line).await;
        assert!(answer.code == 1 && answer.stderr.contains(reason), "{line}: {answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_succeed_while_the_first_region_is_cut_off_from_its_peers() {
    every_shared_change_succeeds_after("isolate").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_succeed_while_the_first_region_is_dead() {
    every_shared_change_succeeds_after("kill").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_succeed_while_the_first_region_is_frozen() {
    every_shared_change_succeeds_after("pause").await;
}

#[test]
fn the_table_has_every_change_of_identities() {
    let mut checked = 0;
    for line in include_str!("../interfaces/commands.txt").lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let ["meridian", "identity", group, command] = words[..] else { continue };
        if !command.starts_with(['-', '<']) && !QUESTIONS.contains(&command) {
            let start = format!("identity {group} {command}");
            assert!(CHANGES.concat().iter().any(|change| change.starts_with(&start)), "{start}");
            checked += 1;
        }
    }
    assert!(checked > 20, "{checked}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_no_change_is_sent_and_questions_are_answered() {
    let cluster = Cluster::start();
    cluster.chaos(&["partition", &REGIONS.join("|")]).await;
    let refused = cluster.cli_async(&["identity", "user", "create", "ann", "--timeout", "5s"]).await;
    assert!(refused.code == 69 && refused.stderr.contains("nothing was changed"), "{refused:?}");
    drop(cluster.cli_async(&["identity", "user", "list"]).await.done());

    cluster.chaos(&["reset"]).await;
    drop(cluster.cli_async(&["identity", "user", "create", "ann"]).await.done());
}

/// Each first call takes effect, and then its answer is replaced by the error of a broken connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_whose_answer_is_lost_takes_effect_once_and_is_not_reported_as_refused() {
    let cluster = Installed::start(&REGIONS, &[]).await;
    let file = cluster.directory().join("cluster.toml");
    let client = &Client::new(kms_client::Cluster::from_file(&file).unwrap()).unwrap();
    let account = client.status_of(&client.known(US).unwrap()).await.unwrap().accounts.remove(0);
    let user = &UserName { account, name: "ann".to_owned() };

    let calls = &AtomicUsize::new(0);
    let lose_first = |answer: kms_client::Result<()>| match calls.fetch_add(1, Ordering::Relaxed) {
        0 => answer.and(Err(ClientError::new(ErrorKind::Unavailable, "the connection has broken"))),
        _ => answer,
    };

    let create = |region| async move {
        let request = CreateUserRequest { user: Some(user.clone()), ..CreateUserRequest::default() };
        lose_first(client.change(&region, client.identity(&region)?.create_user(request)).await.map(drop))
    };
    let unknown = Majority::find(client).await.unwrap().change(create).await.unwrap_err();
    assert!(unknown.is_unavailable() && unknown.to_string().contains("may have taken effect"), "{unknown}");
    assert_eq!(calls.swap(0, Ordering::Relaxed), 2);

    let disable = |region| async move {
        let request = EnableUserRequest { user: Some(user.clone()), enabled: false };
        lose_first(client.change(&region, client.identity(&region)?.enable_user(request)).await.map(drop))
    };
    Majority::find(client).await.unwrap().change(disable).await.unwrap();
    assert_eq!(calls.swap(0, Ordering::Relaxed), 2);

    let add_key = |region| async move {
        lose_first(client.change(&region, client.identity(&region)?.create_access_key(user.clone())).await.map(drop))
    };
    let unknown = Majority::find(client).await.unwrap().change_once(add_key).await.unwrap_err();
    assert!(unknown.is_unavailable(), "{unknown}");
    let listed = cluster.cli(&["identity", "access-key", "list", "ann", "--output", "json"]).await.done();
    assert_eq!(listed.json().as_array().unwrap().len(), 1);
}
