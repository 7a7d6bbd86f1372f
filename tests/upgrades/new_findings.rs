//! A cluster without backups passes `status` throughout its upgrade, and gets its finding when the upgrade is finished.

use meridian_tests::installed::Installed;
use meridian_tests::{REGIONS, US, binary, eventually};
use std::path::Path;

/// Upgrades a cluster from the plain `init` of a released version, and rolls one Region back on the way.
pub(crate) async fn begin_when_the_upgrade_is_finished(released: &Path) {
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.start_all().await;
    for region in REGIONS {
        upgrade(&mut cluster, region).await;
    }

    assert!(cluster.stop(US).success());
    cluster.set_environment(US, &[]);
    cluster.start_again_with(US, released).await;
    cluster.until_settled().await;
    upgrade(&mut cluster, US).await;

    let plan = cluster.cli(&["upgrade", "status"]).await.done();
    assert_eq!(plan.stdout.matches("#not-backed-up").count(), REGIONS.len(), "{plan:?}");
    let finished = cluster.cli(&["upgrade", "finish", "--yes"]).await.done();
    assert!(finished.stderr.contains("#not-backed-up"), "{finished:?}");
    eventually("every Region has the finding", || async {
        let status = cluster.cli(&["status"]).await;
        (status.code == 69 && status.stdout.matches("#not-backed-up").count() == REGIONS.len()).then_some(())
    })
    .await;

    for region in REGIONS {
        assert!(cluster.stop(region).success());
        cluster.set_environment(region, &[]);
        cluster.configure(region, "[backup]\nrequired = false\n");
        cluster.start_again(region).await;
    }
    cluster.until_settled().await;
}

/// Replaces a Region's program and leaves the default, which the harness would otherwise change.
async fn upgrade(cluster: &mut Installed, region: &str) {
    assert!(cluster.stop(region).success());
    cluster.set_environment(region, &[("MERIDIAN__BACKUP__REQUIRED", "true")]);
    cluster.start_again_with(region, binary::meridian()).await;
    cluster.until_settled().await;
}
