//! The saved clusters of all releases reach the latest format level with everything that they had, also if their nodes are killed
//! at each step. Each Region then loses its disk, and restores itself.

use futures::StreamExt as _;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::random::say;
use meridian_tests::saved::Saved;
use meridian_tests::{EU, REGIONS, US, binary, eventually};
use std::path::Path;
use std::time::{Duration, Instant};

/// Clusters that are migrated at the same time.
const AT_ONCE: usize = 2;
/// The lines that a node logs at the steps of its start.
const STEPS_OF_A_START: [&str; 3] =
    ["node started", "caught up with the control log", "the store was compared with the control log"];
/// Longest wait for a line of a log.
const LINE_DEADLINE: Duration = Duration::from_secs(60);

/// Migrates each saved cluster twice: undisturbed, and with kills.
pub(crate) async fn of_all_saved_clusters() {
    let names = Saved::names();
    assert_eq!(names.len(), 24, "eight releases, each clean, killed and lagging: {names:?}");

    let runs = names.into_iter().flat_map(|name| [(name.clone(), false), (name, true)]);
    let results = futures::stream::iter(runs).map(|(name, kills)| async move {
        let has_failed = tokio::spawn(migrate(name.clone(), kills)).await.is_err();
        has_failed.then_some((name, kills))
    });

    let failed: Vec<_> = results.buffer_unordered(AT_ONCE).filter_map(std::future::ready).collect().await;
    assert!(failed.is_empty(), "these clusters have failed, with or without kills: {failed:?}");
}

async fn migrate(name: String, kills: bool) {
    let mut saved = Saved::unpack(&name);
    saved.accept_missing_mirror();
    let mut folders = Vec::new();
    for region in REGIONS {
        saved.cluster.set_arguments(region, &["--migrate"]);

        // Version 0.1 has no backup folders, and no Region of 0.2 restores itself.
        let file = std::fs::read_to_string(saved.cluster.directory().join(region).join("node.toml")).unwrap();
        if !saved.cluster.directory().join("backup-keys").exists() {
            let folder = BackupFolder::create();
            saved.cluster.configure(region, &folder.section());
            folders.push(folder);
        }
        if !file.contains("self_restore = true") {
            saved.cluster.configure(region, "[backup]\nself_restore = true\n");
        }
    }

    if kills {
        if saved.needs_migration() {
            start_and_kill_at(&mut saved.cluster, &REGIONS, "this data directory is being migrated").await;
        }
        for step in STEPS_OF_A_START {
            start_and_kill_at(&mut saved.cluster, &REGIONS, step).await;
        }
    }
    saved.cluster.start_all().await;
    saved.check_without_pending().await;

    // This version's own directories open without the option.
    for region in REGIONS {
        saved.cluster.set_arguments(region, &[]);
    }
    if kills {
        kill_while_finishing(&mut saved).await;
    }
    saved.finish().await;
    saved.check().await;

    for region in REGIONS {
        saved.cluster.until_settled().await;
        saved.cluster.kill(region);
        std::fs::remove_dir_all(saved.cluster.data_dir(region)).unwrap();
        if kills {
            for step in STEPS_OF_A_START {
                start_and_kill_at(&mut saved.cluster, &[region], step).await;
            }
        }
        saved.cluster.start_again(region).await;
        saved.check_region(region).await;
    }

    saved.cluster.until_settled().await;
    drop(saved.cluster.cli(&["audit", "verify"]).await.done());
    say(&format!("upgrades: {name} is migrated{}", if kills { ", with a kill at each step" } else { "" }));
}

/// Kills all nodes as soon as one has raised the level, and again at their first full backups.
async fn kill_while_finishing(saved: &mut Saved) {
    saved.until_it_can_finish().await;
    let cluster = &saved.cluster;
    let is_raised = || REGIONS.iter().any(|region| cluster.log(region).contains("an operator finished the upgrade"));
    tokio::select! {
        () = until(is_raised) => {}
        answer = cluster.cli(&["upgrade", "finish", "--yes"]) => drop(answer.done()),
    }
    for region in REGIONS {
        saved.cluster.kill(region);
    }

    start_and_kill_at(&mut saved.cluster, &REGIONS, "full backup written").await;
    saved.cluster.start_all().await;
}

/// Starts nodes, and kills them all as soon as one has logged a line.
async fn start_and_kill_at(cluster: &mut Installed, regions: &[&str], line: &str) {
    let count = |cluster: &Installed| regions.iter().map(|it| cluster.log(it).matches(line).count()).sum::<usize>();
    let before = count(cluster);
    for region in regions {
        cluster.start_without_waiting(region);
    }

    until(|| count(cluster) > before).await;
    for region in regions {
        cluster.kill(region);
    }
}

/// Checks every millisecond, so that a kill comes before the next step has ended.
async fn until(holds: impl Fn() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < LINE_DEADLINE, "no node has logged the step");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The previous release has run on the data of the one before, also after this version had opened it.
pub(crate) async fn unfinished_upgrade_is_finished_with(previous: &Path) {
    let mut saved = Saved::unpack("9abc14c-clean");
    saved.cluster.set_arguments(EU, &["--migrate"]);
    start_and_kill_at(&mut saved.cluster, &[EU], "node started").await;
    saved.cluster.set_arguments(EU, &[]);
    for region in REGIONS {
        saved.cluster.set_program(region, previous);
    }
    saved.cluster.start_all().await;

    for region in [US, EU] {
        assert!(saved.cluster.stop(region).success());
        saved.cluster.set_program(region, binary::meridian());
        saved.cluster.start_without_waiting(region);
        assert_eq!(saved.cluster.ended(region).code(), Some(64));
        assert!(saved.cluster.log(region).contains("If the cluster runs version 0.6, start that version again"));
        saved.cluster.start_again_with(region, previous).await;
    }

    let cluster = &saved.cluster;
    eventually("the previous release finishes its upgrade", || async {
        (cluster.cli_with(previous, &["upgrade", "finish", "--yes"]).await.code == 0).then_some(())
    })
    .await;
    for region in REGIONS {
        assert!(saved.cluster.stop(region).success());
        saved.cluster.start_again_with(region, binary::meridian()).await;
    }
    saved.finish().await;
    saved.check().await;
}
