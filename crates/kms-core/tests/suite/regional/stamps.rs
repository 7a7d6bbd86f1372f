//! The stamps and tombstones that requests leave, and the stamps of a store from an earlier version.

use super::restored::{back_up, grant, restore};
use super::*;
use kms_core::control::{ControlState, FormatLevel};
use kms_core::recovery::legacy::stamp_store;
use kms_core::recovery::restore::Restorer;
use kms_types::ImportType;

impl Region {
    /// Returns the Region that starts now from a copy of the store.
    fn on_copy(&self, copy: &Self) -> Self {
        Self { state: copy.state.clone(), now: self.now }
    }

    fn merge(&mut self, other: &Self) {
        restore(self, &back_up(other, FormatLevel::STAMPS));
    }

    fn stamps(&self, key_id: KeyId) -> KeyStamps {
        self.state.stamps(self.state.key(&key_id).unwrap()).into_owned()
    }

    /// Drops what 0.2 did not write, and gives the store its stamps as the first start of a later version does.
    fn upgrade(&mut self, since: u64, is_restored: bool) {
        let has_stamp =
            |row: &RegionalChange| matches!(row, RegionalChange::PutStamps(..) | RegionalChange::PutRemoval(..));
        let earlier = std::mem::take(&mut self.state);
        earlier.rows().filter(|row| !has_stamp(row)).for_each(|row| self.state.absorb(&row));
        for row in stamp_store(&self.state, (at(self.now), at(since)), |_| is_restored) {
            self.state.absorb(&row);
        }
    }
}

#[test]
fn a_new_key_needs_no_row_for_its_stamps() {
    let mut region = Region::with_keys(0);
    let (_, rows) = region.apply(create(1));
    assert!(!rows.iter().any(|row| matches!(row, RegionalChange::PutStamps(..))), "{rows:?}");
    assert_eq!(region.stamps(key(1)), KeyStamps::since(Stamp::at(at(1))));
}

#[test]
fn a_request_that_changes_no_value_outweighs_a_change_that_the_store_has_missed() {
    let mut lost = Region::with_keys(1);
    lost.does(RegionalBody::DisableKey(key(1)));
    let copy = lost.clone();
    lost.does(RegionalBody::EnableKey(key(1)));
    lost.does(policy(key(1), "open"));
    lost.does(tag(key(1), "team"));
    let mut region = lost.on_copy(&copy);
    region.does(RegionalBody::DisableKey(key(1)));
    region.does(policy(key(1), "p"));
    region.does(RegionalBody::Untag(key(1), BTreeSet::from(["team".to_owned()])));
    region.merge(&lost);
    assert_eq!(region.key(1), copy.key(1));
}

#[test]
fn a_deletion_of_material_that_the_store_lacks_outweighs_its_import() {
    let mut lost = imports::symmetric();
    lost.does(imports::import(1, ImportType::NewKeyMaterial));
    lost.does(imports::delete(None));
    let copy = lost.clone();
    lost.does(imports::import(1, ImportType::ExistingKeyMaterial));
    for (request, state) in [(None, KeyState::Enabled), (Some(imports::delete(None)), KeyState::PendingImport)] {
        let mut region = lost.on_copy(&copy);
        request.into_iter().for_each(|body| region.does(body));
        region.merge(&lost);
        assert_eq!(region.key(1).state(), state);
    }
}

#[test]
fn a_later_request_has_the_later_stamp_although_the_clock_has_gone_back() {
    let mut region = Region::with_keys(2);
    region.now = 500;
    region.does(policy(key(1), "first"));
    region.does(create_alias(alias("moved"), key(1)));
    region.does(create_alias(alias("deleted"), key(1)));
    let mut copy = region.clone();
    region.now = 10;
    region.does(policy(key(1), "a second one"));
    region.does(update_alias(alias("moved"), key(2)));
    region.does(RegionalBody::DeleteAlias(account(), alias("deleted")));
    copy.merge(&region);
    assert_eq!(&*copy.key(1).policy, "a second one");
    assert_eq!(copy.state.aliases().map(|it| it.target).collect::<Vec<_>>(), [key(2)]);
}

#[test]
fn an_expiry_loses_against_an_import_that_the_store_has_missed() {
    let mut lost = imports::symmetric();
    lost.does(imports::import_of(key(1), 1, ImportType::NewKeyMaterial, Some(50)));
    let mut region = lost.clone();
    lost.does(imports::import(1, ImportType::ExistingKeyMaterial));
    region.now = 100;
    region.does(RegionalBody::ExpireMaterial { key_id: key(1), material_id: material(1).material_id });
    region.merge(&lost);
    assert_eq!(region.key(1), lost.key(1));
}

#[test]
fn a_source_that_is_older_than_the_dropped_tombstones_returns_keys_only() {
    let mut region = Region::with_keys(1);
    region.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    region.does(create_alias(alias("deleted"), key(1)));
    let mut other = region.clone();
    other.does(create(2));
    let old = back_up(&other, FormatLevel::STAMPS);
    region.now = 10;
    region.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: grant(key(1), 1).grant_id });
    region.does(RegionalBody::DeleteAlias(account(), alias("deleted")));
    assert!(!restore(&mut region.clone(), &old).is_outdated);

    region.does(RegionalBody::DropTombstones(at(11), Vec::new()));
    assert_eq!(region.state.removals().count(), 2, "none is old enough");
    region.does(RegionalBody::DropTombstones(at(13), Vec::new()));
    assert_eq!(region.state.removals().collect::<Vec<_>>(), [(&Removal::Tombstones, Stamp::at(at(12)))]);
    assert!(restore(&mut region, &old).is_outdated);
    let state = &region.state;
    assert_eq!((state.key_count(), state.aliases().count(), state.grants().count()), (2, 0, 0));
}

#[test]
fn the_tombstone_of_a_key_stays_until_the_control_log_has_its_destruction() {
    let mut region = Region::with_keys(1);
    region.does(delete_at(key(1), Some(0)));
    region.does(RegionalBody::DestroyKey(key(1)));
    region.does(RegionalBody::DropTombstones(at(100), Vec::new()));
    assert!(region.state.removal(&Removal::Key(key(1))).is_some());
    region.does(RegionalBody::ForgetDestroyed(BTreeSet::from([key(1)])));
    region.does(RegionalBody::DropTombstones(at(100), Vec::new()));
    assert_eq!(region.state.removal(&Removal::Key(key(1))), None);
}

/// Removes more tags than the stamps of a key have room for.
fn untag_many(region: &mut Region) {
    (0..210).for_each(|n| region.does(RegionalBody::Untag(key(1), BTreeSet::from([n.to_string()]))));
}

/// Returns a Region with a tag and a pending import, and the same Region after it has removed them and many more tags.
fn before_and_after_many_removals() -> (Region, Region) {
    let mut region = imports::symmetric();
    [1, 2].into_iter().for_each(|n| region.does(imports::import(n, ImportType::NewKeyMaterial)));
    ["kept", "removed"].into_iter().for_each(|name| region.does(tag(key(1), name)));
    let before = region.clone();
    region.does(RegionalBody::Untag(key(1), BTreeSet::from(["removed".to_owned()])));
    region.does(imports::delete(Some(2)));
    untag_many(&mut region);
    assert_eq!((region.key(1).tags.len(), region.key(1).materials.len()), (1, 1));
    (before, region)
}

#[test]
fn the_stamps_of_a_key_do_not_grow_with_its_removals() {
    let (_, region) = before_and_after_many_removals();
    assert_eq!(region.stamps(key(1)).own.len(), 203, "an import, a tag, 200 tombstones and the mark of older ones");
    assert_eq!(region.state.removals().count(), 12);
}

#[test]
fn a_request_with_very_many_names_writes_a_bounded_batch_and_records_every_tag_that_it_removes() {
    let mut region = Region::with_keys(1);
    region.does(tag(key(1), "9999"));
    let before = region.clone();
    let (outcome, rows) = region.apply(RegionalBody::Untag(key(1), (0..10_000).map(|n| n.to_string()).collect()));
    assert_eq!((outcome, rows.len()), (Ok(()), 803));
    region.merge(&before);
    assert_eq!(region.key(1).tags.len(), 0);
}

#[test]
fn a_removed_tag_or_import_stays_removed_however_many_removals_follow() {
    let (before, after) = before_and_after_many_removals();
    for (mut store, sources) in [
        (after.clone(), vec![&before]),
        (after.on_copy(&before), vec![&after]),
        (Region::with_keys(0), vec![&before, &after]),
        (Region::with_keys(0), vec![&after, &before]),
    ] {
        sources.into_iter().for_each(|source| store.merge(source));
        assert_eq!(store.key(1), after.key(1));
    }
}

#[test]
fn a_tag_that_a_copy_has_missed_returns_however_many_others_the_copy_has_removed() {
    let mut lost = Region::with_keys(1);
    let copy = lost.clone();
    lost.does(tag(key(1), "missed"));
    let mut region = lost.on_copy(&copy);
    untag_many(&mut region);
    region.merge(&lost);
    assert_eq!(region.key(1), lost.key(1));
}

#[test]
fn a_tag_that_is_set_again_outlasts_its_tombstone_also_if_the_clock_has_gone_back() {
    let (before, mut region) = before_and_after_many_removals();
    let removed = region.clone();
    region.now = 0;
    region.does(tag(key(1), "removed"));
    region.merge(&removed);
    assert_eq!(region.key(1).tags, before.key(1).tags);
}

#[test]
fn a_source_that_is_older_than_the_dropped_tombstones_adds_no_tag_and_no_pending_import() {
    let (before, mut region) = before_and_after_many_removals();
    region.does(RegionalBody::DropTombstones(at(region.now), Vec::new()));
    let expected = region.clone();
    assert!(restore(&mut region, &back_up(&before, FormatLevel::STAMPS)).is_outdated);
    assert_eq!(region.key(1), expected.key(1));
}

/// Returns two stores that have each accepted another import for the next rotation, the earlier one first.
fn two_pending_imports() -> [Region; 2] {
    let mut copy = imports::symmetric();
    copy.does(imports::import(1, ImportType::NewKeyMaterial));
    [2, 3].map(|n| {
        let mut region = Region { now: 10 * u64::from(n), ..copy.clone() };
        region.does(imports::import(n, ImportType::NewKeyMaterial));
        region
    })
}

/// Returns the number of each version, and whether it is pending.
fn versions(region: &Region) -> Vec<(u8, bool)> {
    region.key(1).materials.iter().map(|it| (it.material_id.as_bytes()[0], it.is_pending())).collect()
}

#[test]
fn two_pending_imports_both_stay_and_the_later_one_is_rotated_first() {
    let [earlier, later] = two_pending_imports();
    let rotation = || RegionalBody::RotateToImported { key_id: key(1), on_demand_limit: 25 };
    for (mut store, source) in [(earlier.clone(), &later), (later.clone(), &earlier)] {
        store.merge(source);
        assert_eq!(versions(&store), [(1, false), (2, true), (3, true)]);
        store.does(rotation());
        assert_eq!(versions(&store), [(1, false), (3, false), (2, true)]);
        store.does(rotation());
        store.merge(source);
        assert_eq!(versions(&store), [(1, false), (3, false), (2, false)]);
    }
}

#[test]
fn the_plan_shows_the_rotation_to_a_pending_import_and_its_withdrawal() {
    let (mut store, withdrawn) = before_and_after_many_removals();
    let source = back_up(&withdrawn, FormatLevel::STAMPS);
    let is_import = |(removal, _): &(Removal, Stamp)| matches!(removal, Removal::Import(..));
    let removals: Vec<_> = source.source.removals.into_iter().filter(is_import).collect();
    let restorer = Restorer::new(&crate::control::a(), source.terms, &ControlState::default());
    let (reports, _) = restorer.plan_removals(&removals, &store.state);
    assert_eq!(reports.iter().map(|it| it.replaces).collect::<Vec<_>>(), [true]);

    let mut rotated = store.clone();
    rotated.does(RegionalBody::RotateToImported { key_id: key(1), on_demand_limit: 25 });
    assert!(restore(&mut store, &back_up(&rotated, FormatLevel::STAMPS)).replaces);
}

#[test]
fn a_key_with_more_tags_than_the_limit_after_a_merge_accepts_new_values_but_no_new_names() {
    let mut lost = Region::with_keys(1);
    let copy = lost.clone();
    lost.does(RegionalBody::Tag(key(1), tags(0..50)));
    let mut region = lost.on_copy(&copy);
    region.does(RegionalBody::Tag(key(1), tags(50..100)));
    region.merge(&lost);
    region.does(tag(key(1), "k0"));
    assert_eq!(region.apply(tag(key(1), "new")).0, Err(kms_core::regional::RegionalRefusal::TooManyTags));
}

#[test]
fn the_store_that_an_earlier_version_has_written_last_decides_whichever_is_upgraded_first() {
    let mut later = Region::with_keys(1);
    later.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    later.does(create_alias(alias("deleted"), key(1)));
    later.does(tag(key(1), "removed"));
    let mut copy = later.clone();
    later.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: grant(key(1), 1).grant_id });
    later.does(RegionalBody::DeleteAlias(account(), alias("deleted")));
    later.does(RegionalBody::Untag(key(1), BTreeSet::from(["removed".to_owned()])));
    later.does(policy(key(1), "a strict one"));
    later.upgrade(0, false);
    copy.upgrade(0, false);
    let expected = restored::rows(&later);
    for (mut store, source) in [(copy.clone(), &later), (later.clone(), &copy)] {
        store.merge(source);
        assert_eq!(restored::rows(&store), expected);
    }
    later.does(create(2));
    assert_eq!(later.stamps(key(2)), KeyStamps::since(Stamp::at(at(later.now))));
}

#[test]
fn a_replica_that_an_earlier_version_has_recovered_gets_its_aliases_unless_it_was_restored() {
    let mut lost = in_state(Lifecycle::Enabled);
    let recovered = lost.clone();
    lost.does(create_alias(alias("lost"), multi()));
    for (is_restored, aliases) in [(false, 1), (true, 0)] {
        let mut region = Region { now: 100, ..recovered.clone() };
        region.upgrade(50, is_restored);
        region.merge(&lost);
        assert_eq!(region.state.aliases().count(), aliases);
    }
}
