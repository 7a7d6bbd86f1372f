//! Upgrades from released versions under load: every Region is replaced by the version under test, then by the released
//! one, then again by the version under test, and the upgrade is finished. Then the cluster uses what is new.
//!
//! This suite has no libtest harness, which would count a suite that cannot run as passed.
#![expect(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a failed step of a test is its result")]

mod departure;
mod former_node;
mod later_use;
mod load;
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
use meridian_tests::{EU, Kms, REGIONS, US, binary, cli, keys, released, skip};
use restored::Restored;
use serde_json::Value;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use traces::Traces;

/// Time under load between two steps.
const BETWEEN: Duration = Duration::from_secs(2);
/// The oldest format level with which changes of the members are tried.
const MEMBERS_TRIED_FROM: u64 = 9;

fn main() -> ExitCode {
    let mut tested = 0;
    for version in released::versions() {
        match &version.binary {
            Ok(binary) => {
                say(&format!("upgrades: from and back to {}", version.name));
                let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
                let runtime = runtime.expect("a runtime");
                let level = runtime.block_on(upgrade_from(binary));
                if level >= restored::FOLDERS_FROM {
                    runtime.block_on(successor::gets_no_access(binary, level));
                    say("upgrades: a deleted replica in the released data gives no access to its successor");
                    runtime.block_on(outdated::undoes_no_request(binary, level));
                    say("upgrades: a stale folder and an older copy undo no request that the cluster knows of");
                }
                if level >= MEMBERS_TRIED_FROM {
                    runtime.block_on(former_node::loses_its_certificate(binary, level));
                    say("upgrades: a node that is replaced during the upgrade loses its certificate");
                    runtime.block_on(departure::is_recorded_when_the_upgrade_is_finished(binary, level));
                    say("upgrades: a replica that left with its Region does not return in a new cluster");
                }
                if level < new_findings::FINDING_FROM {
                    runtime.block_on(new_findings::begin_when_the_upgrade_is_finished(binary));
                    say("upgrades: new findings begin with `upgrade finish`, which names them first");
                }
                say(&format!("upgrades: {} passed", version.name));
                tested += 1;
            }
            Err(reason) => skip(&format!("upgrades from {}: {reason}", version.name)),
        }
    }
    if tested == 0 {
        say("upgrades: FAILED, no released version was tested");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

/// Returns the format level of the released version.
async fn upgrade_from(released: &Path) -> u64 {
    let present = binary::meridian();
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.serve_http();
    cluster.start_all().await;
    let clients: Vec<(&'static str, Kms)> = REGIONS.map(|region| (region, cluster.kms(region))).to_vec();
    let key_id = shared_key(&clients).await;
    let mut load = Load::start(&clients, &key_id).await;
    let mut traces = vec![Traces::leave(&clients, "released").await];
    let mut has_new_format = true;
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
                has_new_format = !all_read_the_same_format(&cluster).await;
                if has_new_format {
                    finishing_is_refused(&cluster).await;
                }
            }
        }
        keys::rotate(&clients[0].1, &key_id).await;
        load.check(&clients).await;
        for left in &traces {
            left.check(&clients).await;
        }
        traces.push(Traces::leave(&clients, round).await);
        if round == "forward" {
            restored = Restored::from_a_lost_cluster(&cluster, released).await;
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

    let level = restored::level(&cluster).await;
    if has_new_format {
        finish(&cluster).await;
        an_earlier_version_stops(&mut cluster, &mut load, released, present).await;
        say("upgrades: the new format is in force, and the released version stops at it");
    }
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
    level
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

/// Returns whether every Region reports the same latest format level. An upgrade then has nothing to finish.
async fn all_read_the_same_format(cluster: &Installed) -> bool {
    let status = cluster.cli(&["upgrade", "status", "--output", "json"]).await.json();
    let levels: Vec<_> =
        status["regions"].as_array().unwrap().iter().map(|region| region["readable_level"].as_u64()).collect();
    levels.len() == REGIONS.len() && levels.iter().all(|level| level.is_some() && *level == levels[0])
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
    // The first release ends with 1 for every fault of its data.
    assert!([1, 64].contains(&stopped.code), "{stopped:?}");
    cluster.start_again_with(EU, present).await;
    load.replaces(EU, false);
}

/// The version that takes over a Region must read the audit log that the other one has left.
fn the_audit_log_verifies(cluster: &Installed, region: &str, program: &Path) {
    let directory = cluster.data_dir(region);
    let verified = cli::run_with(program, &["audit", "verify", "--data-dir", directory.to_str().unwrap()]);
    assert_eq!(verified.code, 0, "{region}: {verified:?}");
}
