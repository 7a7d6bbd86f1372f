//! The generations of a backup folder, and the amendments that bring a store to their sum.

use super::imports;
use super::restored::grant;
use super::{Region, account, alias, at, create, create_alias, delete_at, key, material, multi, rotate, update_alias};
use kms_core::backup::KeyBackup;
use kms_core::backup_folder::{Fold, keys_without_backup, missing_in, state_after_restore};
use kms_core::control::{ControlState, InitialProperties};
use kms_core::regional::{
    Adoption, Amend, Amendment, ImportedMaterial, InstallMaterial, KeyRecord, Lifecycle, RegionalBody, RegionalChange,
    RegionalState, RowChange,
};
use kms_types::{DayLength, ImportType, KeyId, KeyState, NameEpoch, RotationType};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A Region whose changes go into a folder.
struct Recorded {
    region: Region,
    fold: Fold,
}

impl Recorded {
    fn new(region: Region) -> Self {
        let mut fold = Fold::default();
        fold.full(region.state.clone());
        Self { region, fold }
    }

    #[track_caller]
    fn does(&mut self, body: RegionalBody) {
        let is_correction = body.is_correction();
        let (outcome, changes) = self.region.apply(body);
        assert_eq!(outcome, Ok(()));
        for change in &changes {
            match change {
                RegionalChange::PutKey(record) if is_correction => self.fold.absorb_correction(record),
                _ => self.fold.absorb(change),
            }
        }
    }

    fn continue_on(&mut self, store: RegionalState) {
        self.fold.next_generation();
        self.fold.full(store.clone());
        self.region.state = store;
    }

    fn amend(&mut self) {
        self.fold.amendments().into_iter().for_each(|amendment| self.does(amend(amendment)));
    }
}

fn amend(amendment: Amendment) -> RegionalBody {
    RegionalBody::Amend(Box::new(Amend {
        amendment,
        now: at(1_000),
        day_length: DayLength::new(Duration::from_secs(1)),
    }))
}

fn policy(key_id: KeyId, text: &str) -> RegionalBody {
    RegionalBody::PutKeyPolicy(key_id, text.to_owned(), NameEpoch::FIRST)
}

fn tag(key_id: KeyId, name: &str) -> RegionalBody {
    RegionalBody::Tag(key_id, BTreeMap::from([(name.to_owned(), String::new())]))
}

#[test]
fn an_older_copy_gets_the_lost_changes_and_keeps_its_own() {
    let mut region = Region::with_keys(3);
    region.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    region.does(create_alias(alias("moved"), key(1)));
    region.does(create_alias(alias("deleted"), key(1)));
    let copy = region.state.clone();
    let mut site = Recorded::new(region);
    site.does(policy(key(1), "strict"));
    site.does(tag(key(1), "lost"));
    site.does(RegionalBody::DisableKey(key(1)));
    site.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: grant(key(1), 1).grant_id });
    site.does(update_alias(alias("moved"), key(2)));
    site.does(RegionalBody::DeleteAlias(account(), alias("deleted")));
    site.does(policy(key(2), "lost"));
    site.does(delete_at(key(3), Some(5_000)));

    site.continue_on(copy);
    site.does(tag(key(1), "later"));
    site.does(policy(key(2), "later"));
    site.amend();

    let region = &site.region;
    assert_eq!((&*region.key(1).policy, region.key(1).lifecycle), ("strict", Lifecycle::Disabled));
    assert_eq!(region.key(1).tags.keys().collect::<Vec<_>>(), ["later", "lost"]);
    assert_eq!(&*region.key(2).policy, "later");
    assert_eq!(region.key(3).lifecycle, Lifecycle::PendingDeletion { deletion_date: at(5_000), window_days: 7 });
    assert_eq!(region.state.grant_count_of(&key(1)), 0);
    assert_eq!(region.state.aliases().map(|it| it.target).collect::<Vec<_>>(), [key(2)]);

    // A repeated restore undoes nothing, also when a property has its outdated value again.
    site.does(RegionalBody::EnableKey(key(1)));
    assert_eq!(site.fold.amendments(), []);
}

#[test]
fn a_change_between_the_reading_of_the_folder_and_the_amendment_is_kept() {
    let mut site = Recorded::new(Region::with_keys(1));
    let copy = site.region.state.clone();
    site.does(policy(key(1), "lost"));
    site.does(RegionalBody::DisableKey(key(1)));
    site.continue_on(copy);
    let [amendment] = site.fold.amendments().try_into().unwrap();
    site.does(policy(key(1), "later"));
    site.does(amend(amendment));
    assert_eq!((&*site.region.key(1).policy, site.region.key(1).lifecycle), ("later", Lifecycle::Disabled));
}

#[test]
fn the_sum_has_the_keys_and_material_of_every_generation() {
    let mut site = Recorded::new(Region::with_keys(1));
    let copy = site.region.state.clone();
    site.does(rotate(key(1), 7, RotationType::OnDemand, None));
    site.does(create(2));
    site.continue_on(copy);
    site.does(rotate(key(1), 8, RotationType::OnDemand, None));
    site.continue_on(RegionalState::default());
    site.does(create(3));
    let last = site.fold.last();
    assert_eq!(last.keys_after(None).map(|it| it.key_id).collect::<Vec<_>>(), [key(1), key(2), key(3)]);
    let versions: Vec<_> = last.key(&key(1)).unwrap().materials.iter().map(|it| it.material_id).collect();
    assert_eq!(versions, [1, 7, 8].map(|n| material(n).material_id));
}

#[test]
fn a_destroyed_key_of_an_older_copy_is_disabled_and_returns_only_by_name() {
    let mut site = Recorded::new(Region::with_keys(1));
    let copy = site.region.state.clone();
    site.does(delete_at(key(1), Some(1)));
    site.does(RegionalBody::DestroyKey(key(1)));
    site.continue_on(copy);
    site.does(tag(key(1), "later"));
    site.amend();
    assert_eq!(site.region.key(1).lifecycle, Lifecycle::Disabled);
    site.continue_on(RegionalState::default());
    assert!(site.fold.is_disputed(&key(1)));
}

#[test]
fn changes_during_an_outage_of_the_folder_count_with_the_next_full_backup() {
    let mut site = Recorded::new(Region::with_keys(1));
    let copy = site.region.state.clone();
    site.does(policy(key(1), "lost"));
    site.continue_on(copy);
    site.region.does(RegionalBody::DisableKey(key(1)));
    site.fold.full(site.region.state.clone());
    site.amend();
    assert_eq!((&*site.region.key(1).policy, site.region.key(1).lifecycle), ("lost", Lifecycle::Disabled));
}

#[test]
fn a_recovered_replica_gets_the_properties_that_the_control_log_lacked() {
    let recover = |site: &mut Recorded| {
        site.does(super::create_replica(multi()));
        let body = InstallMaterial { key_id: multi(), materials: vec![material(1)], complete: true, disabled: false };
        site.does(RegionalBody::InstallMaterial(body));
    };
    let mut site = Recorded::new(Region::with_keys(0));
    recover(&mut site);
    site.does(policy(multi(), "strict"));
    site.does(RegionalBody::DisableKey(multi()));
    site.continue_on(RegionalState::default());
    recover(&mut site);
    site.amend();
    let replica = site.region.state.key(&multi()).unwrap();
    assert_eq!((&*replica.policy, replica.lifecycle), ("strict", Lifecycle::Disabled));
    assert_eq!(site.fold.amendments(), []);

    // The same for an older copy, which adopts the properties in the control log.
    let (copy, copied) = (site.region.state.clone(), Arc::clone(replica));
    site.does(policy(multi(), "kept"));
    site.does(policy(multi(), "last"));
    site.continue_on(copy);
    let properties = InitialProperties { policy: "kept".to_owned(), ..InitialProperties::default() };
    site.does(RegionalBody::AdoptProperties(Box::new(Adoption { copied, properties, enabled: None })));
    site.amend();
    assert_eq!(&*site.region.state.key(&multi()).unwrap().policy, "last");
}

#[test]
fn a_waiting_period_that_has_ended_starts_again() {
    let mut lost = Region::with_keys(1);
    lost.does(delete_at(key(1), Some(999)));
    let mut region = Region::with_keys(1);
    region.does(amend(state_after_restore(lost.state.key(&key(1)).unwrap(), false).unwrap()));
    assert_eq!(region.key(1).lifecycle, Lifecycle::PendingDeletion { deletion_date: at(8_000), window_days: 7 });
}

#[test]
fn a_key_that_a_restore_only_completes_is_disabled_and_not_deleted_again() {
    let mut lost = Region::with_keys(1);
    lost.does(delete_at(key(1), Some(5_000)));
    let mut region = Region::with_keys(1);
    region.does(amend(state_after_restore(lost.state.key(&key(1)).unwrap(), true).unwrap()));
    assert_eq!(region.key(1).lifecycle, Lifecycle::Disabled);
}

#[test]
fn an_older_copy_does_not_return_a_key_that_was_destroyed_while_the_folder_was_away() {
    let mut site = Recorded::new(Region::with_keys(1));
    let copy = site.region.state.clone();
    site.fold.full(RegionalState::default());
    site.continue_on(copy);
    site.continue_on(RegionalState::default());
    assert!(site.fold.is_disputed(&key(1)));
}

#[test]
fn a_destruction_on_record_removes_a_key_that_only_an_older_copy_has_brought_into_the_folder() {
    for keys_before in [0, 1] {
        let mut site = Recorded::new(Region::with_keys(keys_before));
        site.continue_on(Region::with_keys(1).state);
        site.does(RegionalBody::DestroyRecorded(key(1)));
        // An earlier generation has the key only if an operator has brought it back.
        assert_eq!(site.fold.last().key_count(), usize::from(keys_before));
    }
}

#[test]
fn a_key_that_an_older_copy_has_destroyed_is_disputed_in_every_later_generation() {
    let mut site = Recorded::new(Region::with_keys(2));
    site.does(delete_at(key(1), Some(100)));
    let copy = site.region.state.clone();
    site.does(RegionalBody::CancelDeletion(key(1)));
    site.continue_on(copy);
    assert!(!site.fold.is_disputed(&key(1)));
    site.region.now = 100;
    site.does(RegionalBody::DestroyKey(key(1)));
    site.continue_on(RegionalState::default());
    assert_eq!([1, 2].map(|n| site.fold.is_disputed(&key(n))), [true, false]);
}

#[test]
fn a_destroyed_replica_that_the_control_log_creates_again_is_disabled_with_its_last_policy() {
    let recover = |site: &mut Recorded| {
        site.does(super::create_replica(multi()));
        let body = InstallMaterial { key_id: multi(), materials: vec![material(1)], complete: true, disabled: false };
        site.does(RegionalBody::InstallMaterial(body));
    };
    let mut site = Recorded::new(Region::with_keys(0));
    recover(&mut site);
    site.does(policy(multi(), "strict"));
    site.does(delete_at(multi(), Some(1)));
    let created_at = site.region.state.key(&multi()).unwrap().created_at;
    site.does(RegionalBody::DestroyReplica { key_id: multi(), created_at });
    site.continue_on(RegionalState::default());
    recover(&mut site);
    site.amend();
    let replica = site.region.state.key(&multi()).unwrap();
    assert_eq!((&*replica.policy, replica.lifecycle), ("strict", Lifecycle::Disabled));
}

#[test]
fn a_replica_that_waits_for_its_material_gets_its_last_policy() {
    let mut site = Recorded::new(Region::with_keys(0));
    site.does(super::create_replica(multi()));
    site.does(policy(multi(), "strict"));
    site.continue_on(RegionalState::default());
    site.does(super::create_replica(multi()));
    site.amend();
    let replica = site.region.state.key(&multi()).unwrap();
    assert_eq!((&*replica.policy, replica.lifecycle), ("strict", Lifecycle::Creating));
}

#[test]
fn a_replica_that_was_still_being_created_returns_disabled() {
    let mut lost = Region::with_keys(0);
    lost.does(super::create_replica(multi()));
    let body = InstallMaterial { key_id: multi(), materials: vec![material(1)], complete: false, disabled: false };
    lost.does(RegionalBody::InstallMaterial(body));
    let key = KeyBackup::all(&lost.state, &ControlState::default()).remove(0);
    assert_eq!(missing_in(&RegionalState::default(), key).unwrap().record.lifecycle, Lifecycle::Disabled);
}

#[test]
fn a_rotation_in_an_older_copy_does_not_delete_material_that_was_imported_since() {
    let record = |present, pending| {
        let mut record = Region::with_keys(1).key(1).clone();
        record.key_id = multi();
        record.materials[0].import =
            Some(Box::new(ImportedMaterial { present, pending, expires_at: None, description: String::new() }));
        record
    };
    assert_eq!(record(true, true).merged(&record(false, true), &record(false, false)), record(true, false));
    assert_eq!(record(true, false).merged(&record(true, true), &record(false, false)), record(false, false));
    let base = KeyRecord { materials: Vec::new(), ..record(false, false) };
    assert_eq!(record(false, false).merged(&base, &record(true, false)), record(true, false), "imported meanwhile");
}

#[test]
fn an_amendment_neither_removes_nor_invents_generated_material() {
    let mut region = Region::with_keys(1);
    let one_version = Arc::new(region.key(1).clone());
    region.does(rotate(key(1), 7, RotationType::OnDemand, None));
    let two_versions = Arc::new(region.key(1).clone());
    let change = |from: &Arc<_>, to: &Arc<_>| {
        amend(Amendment::Key(RowChange { from: Some(Arc::clone(from)), to: Some(Arc::clone(to)) }))
    };
    region.does(change(&two_versions, &one_version));
    assert_eq!(region.key(1).materials, two_versions.materials);
    let mut region = Region::with_keys(1);
    region.does(change(&one_version, &two_versions));
    assert_eq!(region.key(1).materials, one_version.materials);
}

#[test]
fn imported_material_that_was_deleted_is_deleted_from_an_older_copy_too() {
    let mut site = Recorded::new(imports::symmetric());
    site.does(imports::import(1, ImportType::NewKeyMaterial));
    site.does(imports::import(2, ImportType::NewKeyMaterial));
    let copy = site.region.state.clone();
    site.does(imports::delete(Some(2)));
    site.does(imports::delete(Some(1)));
    site.continue_on(copy);
    let [amendment] = site.fold.amendments().try_into().unwrap();
    let (_, changes) = site.region.apply(amend(amendment));
    assert_eq!(changes[..2], [1, 2].map(|n| RegionalChange::DeleteMaterial(key(1), material(n).material_id)));
    assert_eq!((site.region.key(1).state(), site.region.key(1).materials.len()), (KeyState::PendingImport, 1));
}

#[test]
fn a_restore_gets_only_what_the_store_lacks() {
    let mut region = Region::with_keys(2);
    region.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    let store = region.state.clone();
    region.state.absorb(&RegionalChange::PutGrant(grant(key(1), 2)));
    let all = KeyBackup::all(&region.state, &ControlState::default());
    let missing: Vec<_> = all.into_iter().filter_map(|key| missing_in(&store, key)).map(|key| key.grants).collect();
    assert_eq!(missing, [[grant(key(1), 2)]]);
}

#[test]
fn a_key_is_without_backup_until_one_has_all_its_material() {
    let mut region = Region::with_keys(2);
    let count = |region: &Region, backed_up| keys_without_backup(&region.state, &ControlState::default(), backed_up);
    assert_eq!((count(&region, None), count(&region, Some(at(3)))), (2, 0));
    region.does(rotate(key(1), 7, RotationType::OnDemand, None));
    assert_eq!(count(&region, Some(at(3))), 1);
}
