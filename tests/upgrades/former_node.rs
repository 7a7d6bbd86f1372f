//! A node that is replaced in the middle of an upgrade loses its certificate, and still learns of its end.

use meridian_tests::installed::Installed;
use meridian_tests::{AP, EU, REGIONS, US, binary};
use std::path::Path;

/// Replaces a node of a released version while only one Region runs the version under test.
pub(crate) async fn loses_its_certificate(released: &Path) {
    let mut cluster = Installed::make_with(released, &REGIONS, &[]);
    cluster.start_all().await;
    cluster.until_settled().await;
    assert!(cluster.stop(US).success());
    cluster.start_again_with(US, binary::meridian()).await;
    cluster.until_settled().await;
    cluster.kill(EU);

    let out = cluster.directory().join("new");
    let replace = ["region", "replace", EU, "--yes", "--no-wait", "--out", out.to_str().unwrap()];
    let replaced = cluster.cli_with(binary::meridian(), &replace).await.done();
    assert!(replaced.stderr.contains("of a former node is revoked"), "{replaced:?}");
    cluster.start_without_waiting(EU);
    assert_eq!(cluster.ended(EU).code(), Some(64), "{}", cluster.log(EU));

    assert!(cluster.stop(AP).success());
    cluster.start_again_with(AP, binary::meridian()).await;
    let finish = ["upgrade", "finish", "--yes", "--without", EU];
    let finished = cluster.cli_with(binary::meridian(), &finish).await.done();
    let warns = finished.stderr.contains(&format!("the certificate of a former node of {EU}"));
    assert!(!warns, "{finished:?}");
}
