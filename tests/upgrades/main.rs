//! Upgrades from the previous release under load: every Region is replaced by the version under test, then by the released
//! one, then again by the version under test, and the upgrade is finished. Then the cluster uses what is new. The saved clusters of
//! all releases are migrated.
//!
//! This suite has no libtest harness, which would count a suite that cannot run as passed.

mod departure;
mod former_node;
mod later_use;
mod load;
mod migration;
mod new_findings;
mod outdated;
#[path = "../chaos/register.rs"]
#[expect(unused_imports, reason = "its unit tests run with the suite `chaos`")]
mod register;
mod restored;
mod successor;
mod traces;

use load::Load;
use meridian_tests::installed::Installed;
use meridian_tests::random::say;
use meridian_tests::{EU, Kms, REGIONS, US, binary, cli, keys, released};
use restored::Restored;
use serde_json::Value;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use traces::Traces;

/// Time under load between two steps.
const BETWEEN: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let previous = match released::previous() {
        Ok(binary) => binary,
        Err(reason) => {
            say(&format!("upgrades: FAILED, the previous release cannot be built: {reason}"));
            return ExitCode::FAILURE;
        }
    };

    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("a runtime").block_on(async {
        all_from(&previous).await;
        migration::of_all_saved_clusters().await;
    });
    ExitCode::SUCCESS
}

async fn all_from(previous: &Path) {
    upgrade_from(previous).await;
    successor::gets_no_access(previous).await;
    say("upgrades: a deleted replica in the released data gives no access to its successor");
    outdated::undoes_no_request(previous).await;
    say("upgrades: a stale folder and an older copy undo no request that the cluster knows of");
    former_node::loses_its_certificate(previous).await;
    say("upgrades: a node that is replaced during the upgrade loses its certificate");
    departure::is_recorded(previous).await;
    say("upgrades: a replica that left with its Region does not return in a new cluster");
    new_findings::begin_when_the_upgrade_is_finished(previous).await;
    say("upgrades: new findings begin with `upgrade finish`, which names them first");
    migration::unfinished_upgrade_is_finished_with(previous).await;
    say("upgrades: a cluster whose upgrade to the previous release is unfinished is told to finish that");
}

async fn upgrade_from(released: &Path) {
    let present = binary::meridian();
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let clients: Vec<(&'static str, Kms)> = REGIONS.map(|region| (region, cluster.kms(region))).to_vec();
    let key_id = shared_key(&clients).await;
    let mut load = Load::start(&clients, &key_id).await;
    let mut traces = vec![Traces::leave(&clients, "released").await];
    let mut restored = None;

    for (round, program) in [("forward", present), ("back", released), ("forward again", present)] {
        for region in REGIONS {
            load.replaces(region, true);
            let status = cluster.stop(region);
            assert!(status.success(), "{region} ends in good order: {status}");
            the_audit_log_verifies(&cluster, region, program);
            cluster.start_again_with(region, program).await;
            load.replaces(region, false);
            tokio::time::sleep(BETWEEN).await;
            if (round, region) == ("forward", US) {
                finishing_is_refused(&cluster).await;
            }
        }
        keys::rotate(&clients[0].1, &key_id).await;
        load.check(&clients).await;
        for left in &traces {
            left.check(&clients).await;
        }
        traces.push(Traces::leave(&clients, round).await);
        if round == "forward" {
            restored = Some(Restored::from_a_lost_cluster(&cluster, released).await);
        }
        if let Some(restored) = &restored {
            restored.check(&cluster).await;
        }
        if program == present {
            // A second epoch of the Region KEK, and material that is wrapped under it.
            drop(cluster.cli(&["region", "rotate-kek", EU, "--yes"]).await.done());
        }
        say(&format!("upgrades: {round}: {} acknowledged requests, none lost", load.acknowledged()));
    }

    finish(&cluster).await;
    an_earlier_version_stops(&mut cluster, &mut load, released, present).await;
    say("upgrades: the new format is in force, and the released version stops at it");
    later_use::all(&cluster, &key_id).await;
    load.replaces(EU, true);
    cluster.kill(EU);
    cluster.start_again(EU).await;
    load.replaces(EU, false);
    say("upgrades: an operator, a failover, a new root key and a new authority work with the released files");
    load.check(&clients).await;
    load.end(&clients).await;
    for left in &traces {
        left.check(&clients).await;
    }
    if let Some(restored) = &restored {
        restored.check(&cluster).await;
        say("upgrades: a key that was restored before the rollback has kept all versions");
    }
}

/// Creates a key in all Regions.
async fn shared_key(clients: &[(&'static str, Kms)]) -> String {
    let primary = &clients[0].1;
    let key_id = keys::create_primary(primary).await;
    for (_, replica) in &clients[1..] {
        keys::replicate(primary, replica, &key_id).await;
    }
    key_id
}

/// While Regions run the released version, their format stays in force.
async fn finishing_is_refused(cluster: &Installed) {
    let refused = cluster.cli(&["upgrade", "finish", "--yes"]).await;
    assert_eq!(refused.code, 1, "{refused:?}");
    assert!(refused.stderr.contains(&format!("{EU} runs a version that reads format level")), "{refused:?}");
}

async fn finish(cluster: &Installed) {
    let status = async || cluster.cli(&["upgrade", "status", "--output", "json"]).await.done().json();
    let before = status().await;
    assert_eq!((&before["finished"], &before["can_finish"]), (&Value::Bool(false), &Value::Bool(true)), "{before}");
    let latest = before["next_levels"].as_array().unwrap().last().unwrap()["level"].clone();
    for raised in [true, false] {
        let finished = cluster.cli(&["upgrade", "finish", "--yes", "--output", "json"]).await.done().json();
        assert_eq!((&finished["level"], &finished["raised"]), (&latest, &Value::Bool(raised)), "{finished}");
    }
    let after = status().await;
    assert_eq!(after["finished"], true, "{after}");
    let regions = after["regions"].as_array().unwrap();
    assert!(regions.iter().all(|region| region["level"] == latest), "{after}");
    let records = cluster.cli(&["audit", "search", "--operation", "FinishUpgrade", "--output", "json"]).await.done();
    assert_eq!(records.json().as_array().unwrap().len(), 1, "{}", records.stdout);
}

/// After the upgrade is finished, the released version stops at the data, and the present one continues.
async fn an_earlier_version_stops(cluster: &mut Installed, load: &mut Load, released: &Path, present: &Path) {
    load.replaces(EU, true);
    let status = cluster.stop(EU);
    assert!(status.success(), "{EU} ends in good order: {status}");
    let config = cluster.directory().join(EU).join("node.toml");
    let config = config.to_str().expect("a plain path").to_owned();
    let released = released.to_owned();
    let started = tokio::task::spawn_blocking(move || cli::run_with(&released, &["node", "--config", &config]));
    let stopped = started.await.unwrap();
    assert_eq!(stopped.code, 64, "{stopped:?}");
    cluster.start_again_with(EU, present).await;
    load.replaces(EU, false);
}

/// The version that takes over a Region must read the audit log that the other one has left.
fn the_audit_log_verifies(cluster: &Installed, region: &str, program: &Path) {
    let directory = cluster.data_dir(region);
    let verified = cli::run_with(program, &["audit", "verify", "--data-dir", directory.to_str().unwrap()]);
    assert_eq!(verified.code, 0, "{region}: {verified:?}");
}
