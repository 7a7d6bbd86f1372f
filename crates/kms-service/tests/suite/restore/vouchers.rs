//! Sources that share no material version with the key that exists.

use super::*;
use kms_core::control::{RegionRole, RegisterRegion};
use kms_crypto::{SigningKey, generate_data_key_pair};
use kms_service::operations::decrypt::DecryptRequest;
use kms_service::operations::encrypt::{EncryptRequest, Secret};
use kms_service::operations::generate_mac::GenerateMacRequest;
use kms_service::operations::sign::SignRequest;
use kms_service::operations::verify::VerifyRequest;
use kms_service::operations::verify_mac::VerifyMacRequest;
use kms_types::{EncryptionAlgorithm, MacAlgorithm, MessageType, SigningAlgorithm};

/// Registers a signing key for a Region.
fn signer(cluster: &Cluster, at: &str) -> SigningKey {
    let key = SigningKey::generate(cluster.entropy()).unwrap();
    let body = RegisterRegion {
        sealing_public_key: cluster.keyring(at).sealing_public_key().as_bytes().to_vec(),
        role: RegionRole::Full,
        signing_public_key: key.public().as_bytes().to_vec(),
    };
    assert!(cluster.propose(at, ControlBody::RegisterRegion(body)));
    key
}

fn vouched(backup: &SealedKey, signer: &SigningKey) -> SealedKey {
    OfferedKey { key: backup.key.clone().vouched(|bytes| signer.sign(bytes)).unwrap(), ..backup.clone() }
}

async fn obstacle(cluster: &Cluster, at: &str, backup: &SealedKey) -> Option<Obstacle> {
    let report = cluster.at(at).restore_from(terms(cluster)).restore(&AuditDetails::default(), backup).await.unwrap();
    cluster.settle().await;
    report.obstacle
}

/// Returns a cluster with the first version of a key, a backup of `at` with only the second, and a ciphertext under that.
async fn without_common_version(at: &str) -> (Cluster, SealedKey, Vec<u8>) {
    let before = two_regions(0);
    let key_id = before.key_in(&[HERE, THERE]).await;
    let older = back_up(&before).await.remove(0);
    before.advance_days(1);
    before.rotate(HERE, &key_id).await.unwrap();
    before.settle().await;
    let mut newer = back_up_at(&before, at).await.remove(0);
    Arc::make_mut(&mut newer.key.record).materials.remove(0);
    let after = two_regions(2);
    assert_eq!(obstacle(&after, HERE, &older).await, None);
    (after, newer, before.encrypt(HERE, &key_id, "new").await.unwrap())
}

#[tokio::test]
async fn a_version_returns_only_with_its_regions_voucher_for_it() {
    let (cluster, newer, ciphertext) = without_common_version(HERE).await;
    let (own, other) = (signer(&cluster, HERE), signer(&cluster, THERE));
    let of_first = vouched(&back_up(&cluster).await[0], &own).key.vouchers.pop_first().unwrap().1;
    let mut copied = newer.clone();
    copied.key.vouchers.insert(newer.key.record.materials[0].material_id, of_first);
    for made_up in [&newer, &vouched(&newer, &other), &copied] {
        assert_eq!(obstacle(&cluster, HERE, made_up).await, Some(Obstacle::OtherKey));
        cluster.decrypt(HERE, &ciphertext).await.unwrap_err();
    }
    assert_eq!(obstacle(&cluster, HERE, &vouched(&newer, &own)).await, None);
    assert_eq!(cluster.decrypt(HERE, &ciphertext).await.unwrap(), "new");
}

#[tokio::test]
async fn a_regions_own_voucher_does_not_make_it_a_holder() {
    let (cluster, newer, ciphertext) = without_common_version(THERE).await;
    let (key_id, newer) = (newer.key.record.key_id.to_string(), vouched(&newer, &signer(&cluster, THERE)));
    assert_eq!(obstacle(&cluster, THERE, &newer).await, Some(Obstacle::NotHeld));
    cluster.describe(THERE, &key_id).await.unwrap_err();
    cluster.replicate(HERE, &key_id, THERE).await.unwrap();
    cluster.settle().await;
    assert_eq!(obstacle(&cluster, THERE, &newer).await, None);
    assert_eq!(cluster.decrypt(HERE, &ciphertext).await.unwrap(), "new");
}

const MAC: MacAlgorithm = MacAlgorithm::HmacSha256;
const OAEP: Option<EncryptionAlgorithm> = Some(EncryptionAlgorithm::RsaesOaepSha256);
const ECDSA: (MessageType, SigningAlgorithm) = (MessageType::Raw, SigningAlgorithm::EcdsaSha256);

/// Returns a MAC, a ciphertext or a signature.
async fn produce(cluster: &Cluster, spec: KeySpec, key_id: &str) -> Vec<u8> {
    let (service, key_id, message) = (cluster.at(HERE), key_id.to_owned(), Secret(b"text".to_vec().into()));
    let (grant_tokens, dry_run, (message_type, signing_algorithm)) = (Vec::new(), false, ECDSA);
    if spec == KeySpec::Hmac256 {
        let request = GenerateMacRequest { message, key_id, mac_algorithm: MAC, grant_tokens, dry_run };
        service.generate_mac(admin(request)).await.unwrap().mac
    } else if spec == KeySpec::Rsa2048 {
        let request = EncryptRequest {
            key_id,
            plaintext: message,
            encryption_algorithm: OAEP,
            encryption_context: Default::default(),
            grant_tokens,
            dry_run,
        };
        service.encrypt(admin(request)).await.unwrap().ciphertext_blob
    } else {
        let request = SignRequest { key_id, message, message_type, signing_algorithm, grant_tokens, dry_run };
        service.sign(admin(request)).await.unwrap().signature
    }
}

async fn accepts(cluster: &Cluster, spec: KeySpec, key_id: &str, made: Vec<u8>) -> bool {
    let (service, key_id, message) = (cluster.at(HERE), key_id.to_owned(), Secret(b"text".to_vec().into()));
    let (grant_tokens, dry_run, (message_type, signing_algorithm)) = (Vec::new(), false, ECDSA);
    if spec == KeySpec::Hmac256 {
        let request = VerifyMacRequest { message, key_id, mac_algorithm: MAC, mac: made, grant_tokens, dry_run };
        service.verify_mac(admin(request)).await.is_ok()
    } else if spec == KeySpec::Rsa2048 {
        let (key_id, ciphertext_blob) = (Some(key_id), Some(made));
        let request = DecryptRequest { key_id, ciphertext_blob, encryption_algorithm: OAEP, ..Default::default() };
        service.decrypt(admin(request)).await.is_ok()
    } else {
        let request =
            VerifyRequest { key_id, message, message_type, signature: made, signing_algorithm, grant_tokens, dry_run };
        service.verify(admin(request)).await.is_ok()
    }
}

/// Returns two stores that have imported other material into one key, the earlier one first, and the key.
async fn with_two_imports(spec: KeySpec, is_multi_region: bool) -> ([Cluster; 2], String) {
    let stores = [two_regions(0), two_regions(1)];
    let first = &stores[0];
    let key_id =
        if is_multi_region { first.external_key_set(HERE, spec).await } else { first.external_key(HERE, spec).await };
    assert_eq!(obstacle(&stores[1], HERE, &back_up(first).await[0]).await, None);
    for (byte, store) in (1..).zip(&stores) {
        let pair = spec.is_asymmetric().then(|| generate_data_key_pair(spec, first.entropy()).unwrap());
        let material = pair.map_or(vec![byte; 32], |pair| pair.private_key_der.to_vec());
        store.advance_days(2);
        store.importer(HERE, &key_id).await.import(&material).await.unwrap();
        store.settle().await;
    }
    (stores, key_id)
}

#[tokio::test]
async fn two_first_imports_both_stay_and_the_later_one_is_current() {
    use KeySpec::{EccNistP256, Hmac256, Rsa2048};
    for case @ (spec, is_multi_region) in [(Hmac256, false), (Hmac256, true), (Rsa2048, false), (EccNistP256, true)] {
        let (stores, key_id) = with_two_imports(spec, is_multi_region).await;
        let (id, [earlier, later]) = (KeyId::parse(&key_id).unwrap(), &stores);
        let current = |store: &Cluster| store.at(HERE).published().key(&id).unwrap().current();
        let made = [produce(earlier, spec, &key_id).await, produce(later, spec, &key_id).await];
        let (expected, others) = (current(later), [back_up(later).await, back_up(earlier).await]);
        assert!(!accepts(later, spec, &key_id, made[0].clone()).await, "{case:?}");
        for (store, other) in stores.iter().zip(others) {
            store.advance_days(2);
            let other = vouched(&other[0], &signer(store, HERE));
            assert_eq!((obstacle(store, HERE, &other).await, current(store)), (None, expected), "{case:?}");
            for made in &made {
                assert!(accepts(store, spec, &key_id, made.clone()).await, "{case:?}");
            }
            store.delete_import(HERE, &key_id, None).await.unwrap();
            assert_eq!(obstacle(store, HERE, &other).await, None, "{case:?}");
            assert_eq!(store.regional(HERE).stored_versions(&id), 0, "{case:?}");
        }
    }
}

#[tokio::test]
async fn a_second_import_without_a_voucher_is_refused_and_its_revocations_apply() {
    for is_multi_region in [false, true] {
        let ([earlier, later], key_id) = with_two_imports(KeySpec::Hmac256, is_multi_region).await;
        later.at(HERE).disable_key(admin(DisableKeyRequest { key_id: key_id.clone() })).await.unwrap();
        earlier.advance_days(2);
        assert_eq!(obstacle(&earlier, HERE, &back_up(&later).await[0]).await, Some(Obstacle::OtherKey));
        assert_eq!(earlier.describe(HERE, &key_id).await.unwrap().key_state, KeyState::Disabled);
        assert_eq!(earlier.regional(HERE).stored_versions(&KeyId::parse(&key_id).unwrap()), 1);
    }
}

#[tokio::test]
async fn a_deletion_without_an_id_takes_the_current_version_after_an_older_one_has_returned() {
    for is_multi_region in [false, true] {
        let ([earlier, later], key_id) = with_two_imports(KeySpec::SymmetricDefault, is_multi_region).await;
        let current = later.describe(HERE, &key_id).await.unwrap().current_key_material_id.unwrap();
        assert_eq!(obstacle(&later, HERE, &back_up(&earlier).await[0]).await, None);
        assert_eq!(later.versions(HERE, &key_id).await.len(), 2);
        assert_eq!(later.delete_import(HERE, &key_id, None).await.unwrap(), Some(current.to_string()));
    }
}

#[tokio::test]
async fn a_source_with_both_imports_needs_no_voucher() {
    for is_multi_region in [false, true] {
        let ([earlier, later], key_id) = with_two_imports(KeySpec::Hmac256, is_multi_region).await;
        let first = vouched(&back_up(&earlier).await[0], &signer(&later, HERE));
        assert_eq!(obstacle(&later, HERE, &first).await, None);
        earlier.advance_days(2);
        assert_eq!(obstacle(&earlier, HERE, &back_up(&later).await[0]).await, None);
        assert!(accepts(&earlier, KeySpec::Hmac256, &key_id, produce(&later, KeySpec::Hmac256, &key_id).await).await);
    }
}
