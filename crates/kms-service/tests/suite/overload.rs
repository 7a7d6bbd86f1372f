//! Slots, and the work that leaves the threads that serve requests.

use super::support::uses::{sign, verify};
use super::support::{Cluster, admin, admin_of};
use futures::FutureExt as _;
use kms_service::operations::decrypt::DecryptRequest;
use kms_service::operations::sign::SignRequest;
use kms_service::operations::verify::VerifyRequest;
use kms_service::{Authenticated, Caller, KmsError, Lane, Service, ThrottleCause};
use kms_types::{EncryptionAlgorithm, KeySpec, KeyUsage};
use std::time::Duration;

const HERE: &str = "us-east-1";
const OTHER_ACCOUNT: &str = "777788889999";

/// Takes slots for the administrator until the next request would wait. Each caller keeps its slot.
fn take_all_slots(service: &Service, lane: Lane) -> Vec<Caller> {
    let callers = std::iter::repeat_with(|| admin(()).caller);
    callers.take_while(|caller| service.take_slot(caller, lane).now_or_never() == Some(Ok(()))).collect()
}

#[test]
fn changes_that_wait_leave_the_slots_for_cryptography_and_those_of_other_accounts() {
    let cluster = Cluster::with_config(&[HERE], |config| config.requests_max = 64);
    let service = cluster.at(HERE);
    let changes = take_all_slots(service, Lane::Slow);
    let reads = take_all_slots(service, Lane::Immediate);
    assert_eq!((changes.len(), reads.len()), (64 + 4, 8 + 1));

    for lane in [Lane::Slow, Lane::Immediate] {
        assert_eq!(service.take_slot(&admin_of(OTHER_ACCOUNT, ()).caller, lane).now_or_never(), Some(Ok(())));
    }
}

#[tokio::test]
async fn a_slot_that_comes_too_late_throttles_its_request() {
    let cluster = Cluster::with_config(&[HERE], |config| config.slot_deadline = Duration::ZERO);
    let service = cluster.at(HERE);
    let holders = take_all_slots(service, Lane::Slow);
    assert_eq!(holders.len(), 64, "only a free shared slot takes no time");

    let caller = admin(()).caller;
    assert_eq!(service.take_slot(&caller, Lane::Slow).await, Err(KmsError::Throttled));
    assert_eq!(caller.details().collected().throttled, Some(ThrottleCause::Overload));
}

#[tokio::test]
async fn a_request_that_goes_to_a_worker_passes_its_slot_on() {
    let cluster = Cluster::new(&[HERE]);
    let service = cluster.at(HERE);
    let key_id = cluster.key_of(HERE, KeySpec::EccNistP521, KeyUsage::SignVerify).await;
    let holders = take_all_slots(service, Lane::Immediate);

    let signing_algorithm = KeySpec::EccNistP521.signing_algorithms()[0];
    let request = SignRequest { signing_algorithm, ..sign(&key_id, false) };
    service.sign(Authenticated { caller: holders[0].clone(), request }).await.unwrap();
    assert_eq!(take_all_slots(service, Lane::Immediate).len(), 1);
}

#[tokio::test]
async fn only_slow_uses_of_key_pairs_need_a_worker() {
    let cluster = Cluster::new(&[HERE]);
    let service = cluster.at(HERE);
    for (spec, expected) in [
        (KeySpec::Rsa2048, [true, false]),
        (KeySpec::EccNistP521, [true, true]),
        (KeySpec::MlDsa44, [true, true]),
        (KeySpec::EccNistP256, [false, false]),
    ] {
        let key_id = cluster.key_of(HERE, spec, KeyUsage::SignVerify).await;
        let signing_algorithm = spec.signing_algorithms()[0];

        cluster.set_workers_busy(true);
        let signed = service.sign(admin(SignRequest { signing_algorithm, ..sign(&key_id, false) })).await;
        let verified = service.verify(admin(VerifyRequest { signing_algorithm, ..verify(&key_id, b"x", false) })).await;
        cluster.set_workers_busy(false);
        assert_eq!([signed.err(), verified.err()].map(|error| error == Some(KmsError::Throttled)), expected, "{spec}");
    }

    let key_id = Some(cluster.key_of(HERE, KeySpec::Rsa2048, KeyUsage::EncryptDecrypt).await);
    let encryption_algorithm = Some(EncryptionAlgorithm::RsaesOaepSha256);
    let request = admin(DecryptRequest {
        key_id,
        encryption_algorithm,
        ciphertext_blob: Some(vec![1; 256]),
        ..Default::default()
    });
    let caller = request.caller.clone();
    cluster.set_workers_busy(true);
    assert_eq!(service.decrypt(request).await.unwrap_err(), KmsError::Throttled);
    assert_eq!(caller.details().collected().throttled, Some(ThrottleCause::Workers));
}
