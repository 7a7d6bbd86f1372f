//! Samples and random values for the recovery of a Region that lost its disk.

use crate::state_formats::samples::{at, initial, ireland, material, multi, sealed, single, virginia};
use crate::state_formats::strategies;
use kms_core::control::{
    ClusterKeys, ClusterRestore, ControlBody, ControlChange, FileKind, Fingerprints, Holder, HolderStatus,
    KeptProperties, LossRecord, LostItems, Position, Positions, RecoveryBody, RegionEntry, RegionRecovery, RegionRole,
    ReportPositions, ResealMaterial, SecretId, Secrets, SecretsInUse, ShortKeyId, UnconfirmedKeys,
};
use proptest::collection::{btree_map, btree_set};
use proptest::option;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) fn bodies() -> Vec<(&'static str, ControlBody)> {
    let (key_id, added_at) = (multi(), at(2));
    let boxes = BTreeMap::from([(material(1), sealed(1)), (material(2), sealed(2))]);
    let kept = KeptProperties { properties: initial(), enabled: true, awaits_deletion: false, stamps: None };
    let materials = BTreeSet::from([material(1), material(2)]);
    let unopened = |checksum| RecoveryBody::ReportUnopened { key_id, added_at, materials: materials.clone(), checksum };
    let bodies = vec![
        ("keep-sealing-key", keep(false)),
        ("keep-keys-after-loss", keep(true)),
        ("trust-sealing-key", trust(Vec::new())),
        ("trust-signing-key", trust(vec![9; 4])),
        ("report-unopened", unopened(None)),
        ("report-unopened-boxes", unopened(Some(7))),
        (
            "reseal-material",
            RecoveryBody::ResealMaterial(ResealMaterial { key_id, region: ireland(), registered_at: at(3), boxes }),
        ),
        ("withdraw-destruction", RecoveryBody::WithdrawDestruction { key_id: single(), reported_at: at(3) }),
        (
            "report-fingerprints",
            RecoveryBody::ReportFingerprints(
                [(FileKind::RootKey, "file:01".into()), (FileKind::Recipient, String::new())].into(),
            ),
        ),
        (
            "report-positions",
            RecoveryBody::ReportPositions(ReportPositions { reached: vec![position()], retired: [7].into() }),
        ),
        ("keep-properties", RecoveryBody::KeepProperties { key_id, added_at, kept }),
        ("report-restore", RecoveryBody::ReportRestore(restored_cluster())),
        ("report-mirror", RecoveryBody::ReportMirror(true)),
        ("report-secrets", RecoveryBody::ReportSecrets(used_secrets())),
        ("accept-secrets", RecoveryBody::AcceptSecrets),
        ("report-losses", RecoveryBody::ReportLosses(Box::new(loss_record()))),
        ("accept-lost-items", RecoveryBody::AcceptLostItems),
    ];
    bodies.into_iter().map(|(name, body)| (name, ControlBody::Recovery(body))).collect()
}

pub(crate) fn loss_record() -> LossRecord {
    LossRecord {
        lost_items: LostItems { names: ["residency rules".to_owned()].into(), accepted_at: Some(at(4)) },
        files: Fingerprints([(FileKind::Principals, vec!["0a".into(), "0b".into()])].into()),
        withdrawn_secrets: [SecretId(1)].into(),
        files_accepted_at: Some(at(5)),
    }
}

fn used_secrets() -> SecretsInUse {
    SecretsInUse { principals: [SecretId(1), SecretId(u64::MAX)].into(), recipient: Some(SecretId(0)) }
}

fn restored_cluster() -> ClusterRestore {
    let source = ClusterKeys([ShortKeyId(0xab), ShortKeyId(u64::MAX)].into());
    ClusterRestore { source, regions: [ireland(), virginia()].into(), is_done: true }
}

fn position() -> Position {
    Position { generation: 0xabc, batch: 5, began: at(2), at: at(3) }
}

fn keep(store_lost: bool) -> RecoveryBody {
    RecoveryBody::KeepKeys { sealing_public_key: vec![7; 5], wrapped: vec![8; 6], store_lost }
}

fn trust(signing_public_key: Vec<u8>) -> RecoveryBody {
    RecoveryBody::TrustKeys { region: ireland(), sealing_public_key: vec![7; 5], signing_public_key }
}

/// The entry of a Region with new keys that await confirmation.
fn line(signing_public_key: Vec<u8>, fingerprints: Fingerprints) -> ControlChange {
    let unconfirmed = UnconfirmedKeys { sealing_public_key: vec![6; 5], signing_public_key, since: at(4) };
    ControlChange::PutRegion(Arc::new(RegionEntry {
        region: virginia(),
        sealing_public_key: vec![7; 5],
        role: RegionRole::Full,
        registered_at: at(1),
        signing_public_key: vec![9; 4],
        former_signing_keys: Vec::new(),
        recovery: RegionRecovery {
            wrapped_keys: vec![8; 6],
            former_wrapped_keys: Vec::new(),
            unconfirmed: Some(unconfirmed),
            store_lost_at: Some(at(4)),
            fingerprints,
            positions: Positions::default(),
            ..RegionRecovery::default()
        },
        left_at: None,
    }))
}

pub(crate) fn rows() -> Vec<(&'static str, ControlChange)> {
    let mut set = crate::state_formats::samples::key_set();
    let kept = Some(KeptProperties { properties: initial(), enabled: false, awaits_deletion: false, stamps: None });
    let unopened = BTreeSet::from([material(1), material(2)]);
    set.holders.insert(
        ireland(),
        Holder { added_at: at(2), added_after: Default::default(), status: HolderStatus::Ready, unopened, kept },
    );
    let ControlChange::PutRegion(mut with_position) = line(Vec::new(), Fingerprints::default()) else { unreachable!() };
    Arc::make_mut(&mut with_position).recovery.positions = Positions(vec![position()]);

    let mut restored = RegionEntry::clone(&with_position);
    restored.recovery.cluster_restore = restored_cluster();
    restored.recovery.is_mirrored = true;

    let mut with_secrets = restored.clone();
    with_secrets.recovery.secrets =
        Secrets { in_use: used_secrets(), withdrawn: [SecretId(1)].into(), accepted_at: Some(at(5)) };

    let mut with_lost_items = restored.clone();
    with_lost_items.recovery.lost_items = loss_record().lost_items;

    vec![
        ("region-lost-items", ControlChange::PutRegion(Arc::new(with_lost_items))),
        ("region-secrets", ControlChange::PutRegion(Arc::new(with_secrets))),
        ("region-restored-and-mirrored", ControlChange::PutRegion(Arc::new(restored))),
        ("region-positions", ControlChange::PutRegion(with_position)),
        ("region-recovery", line(Vec::new(), Fingerprints::default())),
        ("region-unconfirmed-keys", line(vec![5; 4], Fingerprints::default())),
        (
            "region-fingerprints",
            line(Vec::new(), Fingerprints([(FileKind::Principals, vec!["0a".into(), "0b".into()])].into())),
        ),
        ("key-set-recovery", ControlChange::PutKeySet(Arc::new(set))),
    ]
}

pub(crate) fn body() -> impl Strategy<Value = ControlBody> {
    let keep = (strategies::bytes(), strategies::bytes(), any::<bool>()).prop_map(
        |(sealing_public_key, wrapped, store_lost)| RecoveryBody::KeepKeys { sealing_public_key, wrapped, store_lost },
    );
    let trust = (strategies::region(), strategies::bytes(), strategies::bytes()).prop_map(
        |(region, sealing_public_key, signing_public_key)| RecoveryBody::TrustKeys {
            region,
            sealing_public_key,
            signing_public_key,
        },
    );
    let report = (strategies::key(), strategies::time(), btree_set(strategies::material(), 0..4), any::<Option<u64>>())
        .prop_map(|(key_id, added_at, materials, checksum)| RecoveryBody::ReportUnopened {
            key_id,
            added_at,
            materials,
            checksum,
        });
    let boxes = btree_map(strategies::material(), strategies::sealed(), 0..4);
    let reseal = (strategies::key(), strategies::region(), strategies::time(), boxes).prop_map(
        |(key_id, region, registered_at, boxes)| {
            RecoveryBody::ResealMaterial(ResealMaterial { key_id, region, registered_at, boxes })
        },
    );
    let properties = (strategies::key(), strategies::time(), kept())
        .prop_map(|(key_id, added_at, kept)| RecoveryBody::KeepProperties { key_id, added_at, kept });
    let files = btree_map(file_kind(), "[a-f0-9]{0,8}", 0..3).prop_map(RecoveryBody::ReportFingerprints);
    let destructions =
        btree_map(strategies::key(), strategies::time(), 0..4).prop_map(RecoveryBody::ReportDestructions);
    let reached = (positions(), btree_set(any::<u64>(), 0..3))
        .prop_map(|(reached, retired)| RecoveryBody::ReportPositions(ReportPositions { reached, retired }));
    let restore = cluster_restore().prop_map(RecoveryBody::ReportRestore);
    let mirror = any::<bool>().prop_map(RecoveryBody::ReportMirror);
    let secrets = secrets().prop_map(|secrets| RecoveryBody::ReportSecrets(secrets.in_use));
    prop_oneof![keep, trust, report, reseal, properties, files, destructions, reached, restore, mirror, secrets]
        .prop_map(ControlBody::Recovery)
}

fn secrets() -> impl Strategy<Value = Secrets> {
    let id = || any::<u64>().prop_map(SecretId);
    let in_use = (btree_set(id(), 0..3), option::of(id()))
        .prop_map(|(principals, recipient)| SecretsInUse { principals, recipient });
    (in_use, btree_set(id(), 0..3), option::of(strategies::time()))
        .prop_map(|(in_use, withdrawn, accepted_at)| Secrets { in_use, withdrawn, accepted_at })
}

fn lost_items() -> impl Strategy<Value = LostItems> {
    (btree_set("[a-z /]{0,8}", 0..3), option::of(strategies::time()))
        .prop_map(|(names, accepted_at)| LostItems { names, accepted_at })
}

fn cluster_restore() -> impl Strategy<Value = ClusterRestore> {
    let source = btree_set(any::<u64>().prop_map(ShortKeyId), 0..3).prop_map(ClusterKeys);
    (source, btree_set(strategies::region(), 0..3), any::<bool>())
        .prop_map(|(source, regions, is_done)| ClusterRestore { source, regions, is_done })
}

pub(crate) fn of_region() -> impl Strategy<Value = RegionRecovery> {
    let unconfirmed = (strategies::bytes(), strategies::bytes(), strategies::time()).prop_map(
        |(sealing_public_key, signing_public_key, since)| UnconfirmedKeys {
            sealing_public_key,
            signing_public_key,
            since,
        },
    );
    (
        strategies::bytes(),
        proptest::collection::vec(strategies::bytes(), 0..3),
        option::of(unconfirmed),
        option::of(strategies::time()),
        btree_map(file_kind(), proptest::collection::vec("[a-f0-9]{0,8}", 1..3), 0..3).prop_map(Fingerprints),
        positions().prop_map(Positions),
        (cluster_restore(), any::<bool>(), secrets(), lost_items()),
    )
        .prop_map(
            |(wrapped_keys, former_wrapped_keys, unconfirmed, store_lost_at, fingerprints, positions, reported)| {
                let (cluster_restore, is_mirrored, secrets, lost_items) = reported;
                RegionRecovery {
                    wrapped_keys,
                    former_wrapped_keys,
                    unconfirmed,
                    store_lost_at,
                    fingerprints,
                    positions,
                    cluster_restore,
                    is_mirrored,
                    secrets,
                    lost_items,
                }
            },
        )
}

fn positions() -> impl Strategy<Value = Vec<Position>> {
    let one = (any::<[u64; 2]>(), strategies::time(), strategies::time());
    proptest::collection::vec(
        one.prop_map(|([generation, batch], began, at)| Position { generation, batch, began, at }),
        0..3,
    )
}

fn file_kind() -> impl Strategy<Value = FileKind> {
    prop_oneof![
        Just(FileKind::RootKey),
        Just(FileKind::Principals),
        Just(FileKind::Recipient),
        Just(FileKind::Certificate)
    ]
}

pub(crate) fn kept() -> impl Strategy<Value = KeptProperties> {
    (strategies::initial(), any::<[bool; 2]>(), option::of(crate::state_formats::stamps::of_key())).prop_map(
        |(properties, [enabled, awaits_deletion], stamps)| KeptProperties {
            properties,
            enabled,
            awaits_deletion,
            stamps,
        },
    )
}
