//! The laws of the merge, on random histories of one Region whose store is copied, lost and restored.

use super::grants::{grant, grant_id, new_grant};
use super::restored::{Backup, back_up, restore_all, rows};
use super::*;
use kms_core::control::{FormatLevel, KeptProperties};
use kms_core::recovery::backup::KeyBackup;
use kms_core::recovery::merge::Cells;
use kms_core::recovery::restore::Consent;
use kms_core::regional::{NewGrant, Resolution};
use kms_types::ImportType;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

/// Keys with generated and with imported material, and a replica.
fn keys() -> [KeyId; 3] {
    [key(2), key(1), multi()]
}

/// What happens to the Region. The number of a request chooses among a few values.
#[derive(Clone, Copy, Debug)]
enum Event {
    Request(Request, usize, u8),
    /// The Region starts from a copy of an earlier store.
    OlderCopy(Index),
    /// The Region starts with an empty disk, and recovers its replica as the control log has it at an earlier time.
    LostDisk(Index),
    /// The backup of an earlier store is restored.
    Restore(Index),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Enable,
    Disable,
    Schedule,
    Cancel,
    Policy,
    Describe,
    SetRotation,
    Rotate,
    Tag,
    Untag,
    /// Removes as many tags as the stamps of a key have room for.
    UntagMany,
    SetAlias,
    DeleteAlias,
    Grant,
    Revoke,
    Import,
    DeleteImport,
    Expire,
    Release,
    Destroy,
}

fn events(destroys: bool) -> impl Strategy<Value = Vec<Event>> {
    use Request::*;
    let mut all = vec![Enable, Disable, Schedule, Cancel, Policy, Describe, SetRotation, Rotate, Tag, Untag, SetAlias];
    all.extend([DeleteAlias, Grant, Revoke, Import, Import, DeleteImport, Expire, Release, UntagMany]);
    all.extend([Destroy, Destroy].into_iter().filter(|_| destroys));
    let event = prop_oneof![
        20 => (select(all), 0..keys().len(), 0_u8..3).prop_map(|(request, key, n)| Event::Request(request, key, n)),
        3 => any::<Index>().prop_map(Event::OlderCopy),
        1 => any::<Index>().prop_map(Event::LostDisk),
        2 => any::<Index>().prop_map(Event::Restore),
    ];
    vec(event, 0..60)
}

/// Every state that the store has had, each with the positions of those from which it has descended.
struct History(Vec<(Region, BTreeSet<usize>)>);

impl History {
    fn of(events: &[Event]) -> Self {
        let mut first = Region::with_keys(0);
        let external = imports::external(KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
        let imported = imports::import(1, ImportType::NewKeyMaterial);
        [create_replica(multi()), install(), create(2), external, imported].into_iter().for_each(|it| first.does(it));
        let mut history = Self(vec![(first, BTreeSet::from([0]))]);
        for event in events {
            let (mut region, mut ancestors) = history.0.last().unwrap().clone();
            match *event {
                Event::Request(request, key, n) => {
                    // A refusal is as good as no request.
                    for body in commands(request, keys()[key], n, &region) {
                        let _outcome = region.apply(body);
                    }
                }
                Event::OlderCopy(copy) => {
                    let (copy, of_copy) = copy.get(&history.0);
                    (region.state, ancestors) = (copy.state.clone(), of_copy.clone());
                }
                Event::LostDisk(kept) => {
                    (region.state, ancestors) = Default::default();
                    region.does(create_replica(multi()));
                    region.does(install());
                    region.does(kept_cells(history.at(kept)).into());
                }
                Event::Restore(source) => {
                    restore_all(Consent::Given, &mut region, &history.file(source));
                    ancestors.insert(source.index(history.0.len()));
                }
            }
            ancestors.insert(history.0.len());
            history.0.push((region, ancestors));
        }
        history
    }

    fn at(&self, index: Index) -> &Region {
        &index.get(&self.0).0
    }

    fn file(&self, index: Index) -> Backup {
        back_up(self.at(index), FormatLevel::STAMPS)
    }

    /// Returns the cells of a store, of its backup file with or without stamps, or of its kept properties.
    fn cells(&self, (index, kind): (Index, u8)) -> Cells {
        let region = self.at(index);
        let of_file = |level| {
            let source = back_up(region, level).source;
            let of_key = |key: &KeyBackup| {
                let unstamped = || kms_core::recovery::legacy::stamps(&key.record, at(region.now), at(0));
                Cells::of_key(key, &key.stamps.clone().unwrap_or_else(unstamped))
            };
            source.keys.iter().map(of_key).fold(Cells::of_removals(source.removals.clone()), merged)
        };
        match kind {
            0 => Cells::of_state(&region.state),
            1 => of_file(FormatLevel::STAMPS),
            2 => of_file(FormatLevel::COPIES),
            _ => kept_cells(region),
        }
    }
}

fn commands(request: Request, key_id: KeyId, n: u8, region: &Region) -> Vec<RegionalBody> {
    use RegionalBody as Body;
    let (text, unique) = (n.to_string(), u8::try_from(region.now % 200).unwrap() + 10);
    let versions = region.state.key(&key(1)).map(|record| record.materials.as_slice()).unwrap_or_default();
    let version = versions.get(usize::from(n)).map(|version| version.material_id.as_bytes()[0]);
    vec![match request {
        Request::Enable => Body::EnableKey(key_id),
        Request::Disable => Body::DisableKey(key_id),
        Request::Schedule => delete_at(key_id, Some(region.now + u64::from(n))),
        Request::Cancel => Body::CancelDeletion(key_id),
        Request::Policy => policy(key_id, &text),
        Request::Describe => Body::SetDescription(key_id, text),
        Request::SetRotation => Body::SetRotation(key_id, every_day(n.into()).filter(|_| n > 0)),
        Request::Rotate if key_id == key(1) => Body::RotateToImported { key_id, on_demand_limit: 25 },
        Request::Rotate if n == 0 => rotate(key_id, unique, RotationType::Automatic, Some(region.now + 5)),
        Request::Rotate => rotate(key_id, unique, RotationType::OnDemand, None),
        Request::Tag => tag(key_id, &text),
        Request::Untag => Body::Untag(key_id, BTreeSet::from([text])),
        Request::UntagMany => Body::Untag(key_id, (0..200).map(|other| format!("{n} {other}")).collect()),
        Request::SetAlias => return vec![update_alias(alias(&text), key_id), create_alias(alias(&text), key_id)],
        Request::DeleteAlias => Body::DeleteAlias(account(), alias(&text)),
        Request::Grant => grant(NewGrant { key_id, ..new_grant(unique.into()) }),
        Request::Revoke => {
            let known = region.state.grants_of(&key_id, None).next().map(|grant| grant.grant_id);
            Body::DeleteGrant { key_id, grant_id: known.unwrap_or(grant_id(0)) }
        }
        Request::Import => {
            let kind = if version.is_some() { ImportType::ExistingKeyMaterial } else { ImportType::NewKeyMaterial };
            imports::import_of(key(1), version.unwrap_or(unique), kind, (key_id == key(1)).then_some(region.now))
        }
        Request::DeleteImport => imports::delete(version),
        Request::Expire => {
            Body::ExpireMaterial { key_id: key(1), material_id: material(version.unwrap_or(1)).material_id }
        }
        Request::Release => {
            Body::ResolveSuspensions(region.state.dates(), if n == 0 { Resolution::Discard } else { Resolution::Apply })
        }
        Request::Destroy => return vec![delete_at(key_id, Some(0)), Body::DestroyKey(key_id)],
    }]
}

fn kept_cells(region: &Region) -> Cells {
    let record = region.state.key(&multi()).unwrap();
    let kept = KeptProperties::of(record, &region.state.stamps(record), FormatLevel::STAMPS).unwrap();
    Cells::of_kept(record, &kept, kept.stamps.as_ref().unwrap())
}

fn merged(mut cells: Cells, other: Cells) -> Cells {
    cells.merge(other);
    cells
}

/// Restores files in an order. [`Region::apply`] checks the invariants after each step.
fn restored(store: &Region, files: &[&Backup]) -> Region {
    let mut region = store.clone();
    for file in files {
        let reports = restore_all(Consent::Given, &mut region, file);
        assert!(reports.iter().all(|report| report.obstacle.is_none()), "{reports:?}");
    }
    region
}

/// Returns the keys that no tombstone covers. Any other one must be unusable: a merge destroys nothing.
fn living(region: &Region) -> Vec<KeyBackup> {
    let is_living = |key: &KeyBackup| {
        let destroyed = region.state.removal(&Removal::Key(key.record.key_id));
        let is_destroyed = region.state.stamps(&key.record).is_destroyed(&key.record, destroyed);
        assert!(!is_destroyed || key.record.state().is_pending_deletion(), "{key:?}");
        !is_destroyed
    };
    let comparable = |mut key: KeyBackup| {
        // An alias of a destroyed key does not return, so it cannot replace another one of its name.
        key.aliases.clear();
        if key.record.is_multi_region() {
            // Each store has installed the material of a replica at its own time.
            std::sync::Arc::make_mut(&mut key.record).materials[0].created_at = at(0);
        }
        key
    };
    rows(region).into_iter().filter(is_living).map(comparable).collect()
}

fn source() -> impl Strategy<Value = (Index, u8)> {
    (any::<Index>(), 0_u8..4)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_merge_is_commutative_associative_and_idempotent(events in events(true), sources in [source(), source(), source()]) {
        let history = History::of(&events);
        let [a, b, c] = sources.map(|source| history.cells(source));
        let both = merged(a.clone(), b.clone());
        prop_assert_eq!(&merged(b.clone(), a.clone()), &both);
        prop_assert_eq!(merged(both.clone(), c.clone()), merged(a.clone(), merged(b, c)));
        prop_assert_eq!(&merged(a.clone(), a.clone()), &a);
        prop_assert_eq!(&merged(both.clone(), a), &both);
    }

    #[test]
    fn a_repeated_restore_changes_no_row(events in events(true), store: Index, file: Index) {
        let history = History::of(&events);
        let file = history.file(file);
        let once = restored(history.at(store), &[&file]);
        prop_assert_eq!(restored(&once, &[&file]).state, once.state);
    }

    #[test]
    fn files_give_the_same_region_in_any_order(events in events(false), store: Index, files: [Index; 3]) {
        let history = History::of(&events);
        let ([a, b, c], store) = (files.map(|index| history.file(index)), history.at(store));
        let expected = rows(&restored(store, &[&a, &b, &c]));
        for order in [[&c, &b, &a], [&b, &c, &a], [&a, &c, &b]] {
            prop_assert_eq!(&rows(&restored(store, &order)), &expected);
        }
    }

    #[test]
    fn two_stores_with_destructions_agree_once_each_has_merged_the_other(events in events(true), one: Index, other: Index) {
        let history = History::of(&events);
        let one_way = restored(history.at(one), &[&history.file(other)]);
        let other_way = restored(history.at(other), &[&history.file(one)]);
        prop_assert_eq!(living(&one_way), living(&other_way));
    }

    #[test]
    fn a_source_that_the_store_descends_from_undoes_nothing(events in events(true)) {
        let history = History::of(&events);
        let (store, ancestors) = history.0.last().unwrap();
        for ancestor in ancestors {
            let file = back_up(&history.0[*ancestor].0, FormatLevel::STAMPS);
            prop_assert_eq!(rows(&restored(store, &[&file])), rows(store), "state {}", ancestor);
        }
    }

    #[test]
    fn a_merge_removes_no_key_and_no_version_that_has_encrypted(events in events(true), store: Index, file: Index) {
        let history = History::of(&events);
        let (before, after) = (history.at(store), restored(history.at(store), &[&history.file(file)]));
        for record in before.state.keys_after(None) {
            let later = after.state.key(&record.key_id).unwrap();
            let mut used = record.materials.iter().filter(|version| !version.is_pending());
            prop_assert!(used.all(|version| later.material(&version.material_id).is_some()));
        }
        for date in after.state.dates().difference(&before.state.dates()) {
            prop_assert!(after.state.is_held(date), "{:?}", date);
        }
    }
}
