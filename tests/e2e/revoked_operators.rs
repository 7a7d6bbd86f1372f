//! Revocations outlast the loss of the whole cluster, for as long as their authority is trusted.

use crate::backup_folder::start;
use crate::operators::{does, is_refused, run};
use meridian_tests::backup_folder::BackupFolder;
use meridian_tests::installed::Installed;
use meridian_tests::{US, eventually, keys};

/// The directories of the revoked administrators: the first one, and one whose certificate alone is revoked.
const REVOKED: [&str; 2] = [".", "robbed"];

/// Starts a cluster in which only `heir` is left. Returns it with the commands that restore its folder and a backup file.
async fn with_revocations(folder: &BackupFolder) -> (Installed, [String; 2]) {
    let cluster = start(&[US], folder, "recipients = [\"any\"]\n").await;
    for name in ["heir", "robbed"] {
        does(&cluster, ".", &format!("operator create {name} --rights admin --out {name}"));
    }
    does(&cluster, "heir", "certificates revoke robbed/operator.pem --yes");
    does(&cluster, "heir", "operator revoke operator --yes");
    keys::create(&cluster.kms(US)).await;

    let file = folder.path.with_file_name("daily.backup");
    does(&cluster, "heir", &format!("backup {US} --recipient {} --to {}", folder.recipient.display(), file.display()));

    let identity = folder.identity.display();
    let commands = [&folder.path, &file]
        .map(|source| format!("restore {} --identity {identity} --to {US} --new-cluster --yes", source.display()));
    (cluster, commands)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_restored_in_place_refuses_the_revoked_certificates() {
    let folder = BackupFolder::create();
    let (mut cluster, [of_folder, of_file]) = with_revocations(&folder).await;

    for restore in [&of_folder, &of_file, &format!("{of_file} --keys-only")] {
        cluster.kill(US);
        std::fs::remove_dir_all(cluster.data_dir(US)).unwrap();
        cluster.start_without_waiting(US);
        eventually("the node has seen its folder", || async {
            cluster.cli(&["status"]).await.stdout.contains("--new-cluster").then_some(())
        })
        .await;

        for operator in REVOKED {
            is_refused(&cluster, operator, restore, "Restore as another administrator");
        }
        // After a file, the Region still waits for the lost cluster's folder.
        let (is_done, text) = run(&cluster, "heir", restore);
        assert!(if *restore == of_file { text.contains("the backup is restored, but") } else { is_done }, "{text}");

        for _before_and_after_a_restart in 0..2 {
            for operator in REVOKED {
                is_refused(&cluster, operator, "identity user create again", "revoked");
            }
            cluster.kill(US);
            cluster.start_maybe_stale(US).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_with_a_new_authority_keeps_its_own_first_administrator() {
    let folder = BackupFolder::create();
    let (lost, restores) = with_revocations(&folder).await;
    drop(lost);

    let cluster = Installed::start(&[US], &[]).await;
    for restore in restores {
        does(&cluster, ".", &restore);
        assert!(!does(&cluster, ".", "operator list").contains("heir"));
    }
}
