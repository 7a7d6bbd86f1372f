//! The command line at a terminal: how it finds the cluster and its members, and how its output fits.

use meridian_tests::cli::{self, Answer};
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, authority, binary, eventually, ports};
use serde_json::json;
use std::path::Path;
use std::process::{Command, Stdio};

const SA: &str = "sa-east-1";

/// Takes the place of a name server that never answers.
const HANGING_LOOKUP: &str = r#"
#include <unistd.h>
int getaddrinfo(void) { if (write(2, "the lookup hangs\n", 17)) for (;;) pause(); return -1; }
"#;

/// Runs at the exit, and says when the process has no other thread. `/proc/self/task` has one link for each thread, and two more.
const AWAITED_THREADS: &str = r#"
#include <sys/stat.h>
#include <unistd.h>
__attribute__((destructor)) static int await_threads(void) {
    struct stat tasks;
    for (int round = 0; round < 1000; round++, usleep(10000))
        if (stat("/proc/self/task", &tasks) == 0 && tasks.st_nlink == 3) return write(2, "one thread is left\n", 19);
    return 0;
}
"#;

/// Compiles a library, and returns a function that runs a command with it.
fn preloading(cluster: &Installed, text: &str) -> impl Fn(&str) -> Answer {
    let directory = cluster.directory();
    let (source, library) = (directory.join("preloaded.c"), directory.join("preloaded.so"));
    std::fs::write(&source, text).unwrap();
    assert!(Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().unwrap().success());
    move |line| {
        let environment =
            [("LD_PRELOAD", library.to_str().unwrap()), ("MERIDIAN_CLUSTER", directory.to_str().unwrap())];
        cli::run_in(&environment, &line.split(' ').collect::<Vec<_>>())
    }
}

/// Runs a command with `MERIDIAN_CLUSTER`.
fn run(cluster: &Path, line: &str) -> Answer {
    cli::run_in(&[("MERIDIAN_CLUSTER", cluster.to_str().unwrap())], &line.split(' ').collect::<Vec<_>>())
}

/// Returns what `meridian status` prints to a terminal.
fn status_at_terminal(cluster: &Path, no_color: &str) -> String {
    let mut command = Command::new("python3");
    command.args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"]).arg(binary::meridian()).arg("status");
    command.env("MERIDIAN_CLUSTER", cluster).env("TERM", "xterm").env("NO_COLOR", no_color).stdin(Stdio::null());
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

/// Returns the width of the table at the beginning of an answer.
fn width(answer: &Answer) -> usize {
    let rows = answer.stdout.lines().take_while(|line| line.contains("  "));
    rows.map(|line| line.chars().count()).max().unwrap_or_else(|| panic!("no table: {answer:?}"))
}

#[tokio::test]
async fn tables_fit_and_only_terminals_get_colour() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let directory = cluster.directory();
    let created = cluster.done(US, "CreateKey", &json!({ "MultiRegion": true })).await;
    let key_id = created["KeyMetadata"]["KeyId"].as_str().unwrap();
    for number in 0..9 {
        let alias = format!("alias/orders-of-department-{number}");
        cluster.done(US, "CreateAlias", &json!({ "AliasName": alias, "TargetKeyId": key_id })).await;
    }
    for line in ["status", "keys list --region us-east-1", "audit tail"] {
        let (usual, wide) = (run(&directory, line), run(&directory, &format!("{line} --wide")));
        assert!(width(&usual) <= 100 && width(&wide) > 100, "{usual:?}\n{wide:?}");
    }
    let keys = run(&directory, "keys list --region us-east-1").stdout;
    assert!(keys.contains(key_id) && keys.contains("+5 more"), "{keys}");
    assert_eq!(run(&directory, "keys list --region us-east-1 --wide").stdout.matches("alias/").count(), 9);
    drop(run(&directory, "explain-access --principal administrator --action kms:ListKeys").done());

    // Options take precedence over the variable.
    let other = run(&directory, &format!("status --port {}", ports::free_base()));
    assert!(other.stderr.contains("no development cluster is running"), "{other:?}");
    let files = format!("audit tail --data-dir {}", cluster.data_dir(US).display());
    assert!(run(Path::new("missing"), &files).done().stdout.contains("CreateAlias"));

    cluster.kill(AP);
    let (coloured, plain) = (status_at_terminal(&directory, ""), status_at_terminal(&directory, "1"));
    assert!(coloured.contains("\x1b[1;31munreachable\x1b[0m"), "{coloured:?}");
    let piped = run(&directory, "status");
    assert!(width(&piped) <= 100, "{piped:?}");
    for text in [plain, piped.stdout + &piped.stderr] {
        assert!(text.contains("unreachable") && !text.contains('\x1b'), "{text:?}");
    }
}

#[tokio::test]
async fn an_outdated_cluster_file_reaches_the_present_members() {
    let mut cluster = Installed::start(&REGIONS, &[]).await;
    let outdated = cluster.directory().join("outdated.toml");
    std::fs::copy(cluster.directory().join("cluster.toml"), &outdated).unwrap();
    let is_healthy_with = async |expected: &[&str]| {
        eventually("the outdated file leads to the present members", || async {
            let answer = run(&outdated, "status --output json");
            let status = answer.json();
            let regions = status["regions"].as_array()?.iter().map(|it| it["region"].as_str().unwrap());
            (answer.code == 0 && regions.eq(expected.iter().copied())).then_some(())
        })
        .await;
    };
    cluster.add(SA).await;
    is_healthy_with(&[US, EU, AP, SA]).await;
    drop(cluster.cli(&["region", "remove", AP, "--yes"]).await.done());
    is_healthy_with(&[US, EU, SA]).await;

    cluster.kill(EU);
    cluster.move_to_new_address(EU).await;
    is_healthy_with(&[US, EU, SA]).await;
    // The new node has declared the loss of its log, and the others have recorded the removal.
    eventually("the logs are reconciled", || async { (run(&outdated, "audit reconcile").code == 0).then_some(()) })
        .await;

    // The authority's key may come back from offline storage with the directory as `init` wrote it.
    std::fs::copy(&outdated, cluster.directory().join("cluster.toml")).unwrap();
    authority::advance(&cluster, "--begin", "Step 1 of 4").await;
    [US, EU, SA].into_iter().for_each(|region| cluster.reload(region));
    authority::advance(&cluster, "", "Step 2 of 4").await;
}

#[tokio::test]
async fn a_command_answers_and_ends_although_a_name_lookup_hangs() {
    let cluster = Installed::start(&[US], &[]).await;
    let (run, file) = (preloading(&cluster, HANGING_LOOKUP), cluster.directory().join("cluster.toml"));
    let text = std::fs::read_to_string(&file).unwrap();
    let hanging = |line: &str| {
        let answer = run(line);
        assert!(answer.stderr.contains("the lookup hangs"), "{answer:?}");
        answer.code
    };
    // A command that waited for the lookup, or for its whole timeout, would exceed the deadline of the test.
    std::fs::write(&file, format!("{text}\n[[endpoint]]\nregion = \"{EU}\"\ngrpc = \"localhost:1\"\n")).unwrap();
    assert_eq!(hanging("keys list --region us-east-1 --timeout 10m"), 0);
    std::fs::write(&file, text.replace("127.0.0.2", "localhost")).unwrap();
    assert_eq!(hanging("status --timeout 2s"), 69);
}

/// A thread that begins a TLS handshake during the exit makes AWS-LC abort the process.
#[tokio::test]
async fn a_command_ends_its_threads_before_it_exits() {
    let cluster = Installed::start(&[US], &[]).await;
    let run = preloading(&cluster, AWAITED_THREADS);
    for (line, succeeds) in [("region list", true), ("keys describe alias/unknown", false)] {
        let answer = run(line);
        assert!((answer.code == 0) == succeeds && answer.stderr.ends_with("one thread is left\n"), "{answer:?}");
    }
}
