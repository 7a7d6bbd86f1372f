//! Neither a stale folder nor an older copy of a released version may undo a request while `status` ends with 0.

use aws_sdk_kms::types::KeyState;
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, binary, cli, eventually, keys};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Tries both with the previous release.
pub(crate) async fn undoes_no_request(released: &Path) {
    stale_folder(Scene::new(released).await).await;
    copy_started_before_the_upgrade(Scene::new(released).await, released).await;
    copy_started_after_the_upgrade(Scene::new(released).await, released).await;
    copy_started_and_discarded(Scene::new(released).await, released).await;
}

async fn stale_folder(mut scene: Scene) {
    scene.upgrade().await;
    scene.disable_keys().await;
    // A clean stop reports how far the Region's changes go.
    assert!(scene.cluster.stop(US).success());
    std::fs::remove_dir_all(scene.cluster.data_dir(US)).unwrap();
    put_back(&scene.folder.path);
    scene.cluster.start_again(US).await;

    let restored = scene.restore(&[]).await;
    assert!(restored.code == 1 && restored.stderr.contains("still incomplete"), "{restored:?}");
    let status = scene.cluster.cli(&["status"]).await;
    assert!(status.code == 69 && status.stdout.contains("lacks changes"), "{status:?}");
    drop(scene.cluster.cli(&["region", "stop-waiting", US, "--yes"]).await.done());
    // The control log does not have the state of the single-Region key.
    scene.restore_leaves_disabled(&scene.keys[..1]).await;
}

/// Only the folder shows that the store is a copy.
async fn copy_started_before_the_upgrade(mut scene: Scene, released: &Path) {
    scene.cluster.kms(US).update_key_description().key_id(&scene.keys[1]).description("missed").send().await.unwrap();
    scene.disable_keys().await;
    scene.cluster.kill(US);
    put_back(&scene.cluster.data_dir(US));
    scene.cluster.start_again_with(US, released).await;
    keys::state_becomes(&scene.cluster.kms(US), &scene.keys[0], &KeyState::Disabled).await;
    let kms = scene.cluster.kms(US);
    kms.update_key_description().key_id(&scene.keys[1]).description("in the copy").send().await.unwrap();
    assert!(scene.cluster.stop(US).success());
    scene.cluster.start_maybe_stale(US).await;
    scene.upgrade_regions(&[EU, AP]).await;
    scene.finish().await;
    scene.restore_leaves_disabled(&scene.keys).await;
    let described = kms.describe_key().key_id(&scene.keys[1]).send().await.unwrap();
    assert_eq!(described.key_metadata.unwrap().description.unwrap(), "in the copy");
}

/// A machine's snapshot has the released version, and its folder is stale at first.
async fn copy_started_after_the_upgrade(mut scene: Scene, released: &Path) {
    scene.upgrade().await;
    scene.finish().await;
    scene.disable_keys().await;
    scene.cluster.kill(US);
    let latest = scene.folder.path.with_extension("latest");
    copy(&scene.folder.path, &latest);
    put_back(&scene.folder.path);
    put_back(&scene.cluster.data_dir(US));
    scene.start_in_vain(released).await;
    scene.cluster.start_maybe_stale(US).await;
    scene.folder.path = latest;
    scene.restore_leaves_disabled(&scene.keys).await;
}

/// The copy leaves outdated files in the folder. They are restored last, after a full backup covers all others.
async fn copy_started_and_discarded(mut scene: Scene, released: &Path) {
    scene.upgrade().await;
    scene.finish().await;
    scene.disable_keys().await;
    scene.cluster.kill(US);
    let mut earlier = scene.folder.clone();
    earlier.path.set_extension("earlier");
    copy(&scene.folder.path, &earlier.path);
    put_back(&scene.cluster.data_dir(US));
    scene.start_in_vain(released).await;
    std::fs::remove_dir_all(scene.cluster.data_dir(US)).unwrap();
    scene.cluster.start_again(US).await;
    let restored = earlier.restore(&scene.cluster, &["--to", US, "--yes"]).await;
    assert!(restored.code == 1 && restored.stderr.contains("still incomplete"), "{restored:?}");
    scene.cluster.kill(US);
    scene.cluster.start_maybe_stale(US).await;
    scene.restore_leaves_disabled(&scene.keys).await;
}

/// A cluster of a released version, with copies of one Region's data directory and folder.
struct Scene {
    cluster: Installed,
    folder: BackupFolder,
    /// A multi-Region key and a single-Region key, which the copies have as enabled.
    keys: [String; 2],
}

impl Scene {
    async fn new(released: &Path) -> Self {
        let (mut cluster, folder) = (Installed::make_with(released, &REGIONS, &[]), BackupFolder::create());
        cluster.serve_http();
        cluster.configure(US, &folder.section());
        cluster.start_all().await;
        cluster.until_settled().await;
        let keys = [keys::create_primary(&cluster.kms(US)).await, keys::create(&cluster.kms(US)).await];
        assert!(cluster.stop(US).success());
        for path in [&cluster.data_dir(US), &folder.path] {
            copy(path, &copy_of(path));
        }
        cluster.start_again_with(US, released).await;
        Self { cluster, folder, keys }
    }

    async fn upgrade(&mut self) {
        self.upgrade_regions(&REGIONS).await;
    }

    async fn upgrade_regions(&mut self, regions: &[&str]) {
        for region in regions {
            assert!(self.cluster.stop(region).success());
            self.cluster.start_again_with(region, binary::meridian()).await;
        }
    }

    async fn finish(&self) {
        drop(self.cluster.cli(&["upgrade", "finish", "--yes"]).await.done());
    }

    /// Runs the released version until it stops at the format level.
    async fn start_in_vain(&self, released: &Path) {
        let (config, released) = (self.cluster.directory().join(US).join("node.toml"), released.to_owned());
        let run = move || cli::run_with(&released, &["node", "--config", config.to_str().unwrap()]);
        assert_eq!(tokio::task::spawn_blocking(run).await.unwrap().code, 64);
    }

    async fn disable_keys(&self) {
        self.cluster.until_settled().await;
        for key_id in &self.keys {
            self.cluster.kms(US).disable_key().key_id(key_id).send().await.unwrap();
        }
        eventually("the control log has the key state", || async {
            let status = self.cluster.cli(&["status", "--output", "json"]).await.json();
            status["regions"].as_array()?.iter().all(|region| region["pending_steps"] == 0).then_some(())
        })
        .await;
    }

    async fn restore(&self, more: &[&str]) -> cli::Answer {
        self.folder.restore(&self.cluster, &[&["--to", US, "--yes"], more].concat()).await
    }

    async fn restore_leaves_disabled(&self, key_ids: &[String]) {
        drop(self.restore(&[]).await.done());
        self.cluster.until_settled().await;
        for key_id in key_ids {
            assert_eq!(keys::state(&self.cluster.kms(US), key_id).await, Some(KeyState::Disabled), "{key_id}");
        }
    }
}

fn copy_of(path: &Path) -> PathBuf {
    path.with_extension("copy")
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn put_back(path: &Path) {
    std::fs::remove_dir_all(path).unwrap();
    std::fs::rename(copy_of(path), path).unwrap();
}
