//! A restore before the upgrade is finished. The released version must read what that restore has stored.

use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, eventually, keys};
use std::path::Path;

/// In the order of their restores. The primary Region is last, so that its restore moves the key.
const HOLDERS: [&str; 2] = [EU, US];
const TEXT: &[u8] = b"of a lost cluster";

/// A multi-Region key that has returned from the folders of a lost cluster.
pub(crate) struct Restored {
    key_id: String,
    /// One for each version of the key.
    ciphertexts: [Vec<u8>; 2],
}

impl Restored {
    /// Loses another cluster of the released version, and restores its key.
    pub(crate) async fn from_a_lost_cluster(cluster: &Installed, released: &Path) -> Self {
        let folders = HOLDERS.map(|region| (region, BackupFolder::create()));
        let restored = Self::lose(released, &folders).await;
        for (region, folder) in &folders {
            // The cluster is in use, and older than the lost one.
            drop(folder.restore(cluster, &["--to", region, "--yes", "--new-cluster", "--second-cluster"]).await.done());
        }

        // The third Region has no backup, so it waits until an operator gives its part up.
        eventually("the third Region has applied the restore's entries", || async {
            let status = cluster.cli(&["status", "--output", "json"]).await.json();
            let own = status["regions"].as_array()?.iter().find(|region| region["region"] == AP)?;
            own["findings"].as_array()?.iter().any(|finding| finding["name"] == "incomplete").then_some(())
        })
        .await;
        let given_up = cluster.cli(&["region", "stop-waiting", AP, "--yes", "--output", "json"]).await.done().json();
        assert_eq!(given_up["waited"], true);
        restored
    }

    async fn lose(released: &Path, folders: &[(&str, BackupFolder)]) -> Self {
        let mut lost = Installed::make_with(released, &REGIONS, &[]);
        lost.serve_http();
        for (region, folder) in folders {
            lost.configure(region, &folder.section());
        }
        lost.start_all().await;
        let us = lost.kms(US);
        let key_id = keys::create_primary(&us).await;
        keys::replicate(&us, &lost.kms(EU), &key_id).await;
        let first = keys::encrypt(&us, &key_id, TEXT).await;
        let material = keys::rotate(&us, &key_id).await;
        keys::material_becomes(&lost.kms(EU), &key_id, &material).await;
        let ciphertexts = [first, keys::encrypt(&us, &key_id, TEXT).await];
        // A clean stop completes the folder.
        for region in HOLDERS {
            assert!(lost.stop(region).success(), "{region} ends in good order");
        }
        Self { key_id, ciphertexts }
    }

    /// Checks that both Regions have every version, and the primary Region of the lost cluster.
    pub(crate) async fn check(&self, cluster: &Installed) {
        for region in HOLDERS {
            let kms = cluster.kms(region);
            for ciphertext in &self.ciphertexts {
                assert_eq!(keys::decrypt(&kms, ciphertext).await, TEXT, "{region}");
            }
            eventually("the restored key has its primary Region", || async {
                let described = kms.describe_key().key_id(&self.key_id).send().await.unwrap().key_metadata?;
                (described.multi_region_configuration?.primary_key?.region? == US).then_some(())
            })
            .await;
        }
    }
}
