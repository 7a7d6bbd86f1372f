//! EXTERNAL keys, whose resources count also without material.

use super::*;
use kms_core::recovery::restore::Fate;
use kms_core::regional::ExpectMaterial;

impl Site {
    fn give_up(&mut self) {
        self.log.does(&b(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: [key()].into() }));
    }

    pub(super) fn delete_import(&mut self) {
        edit(&mut self.state, RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: None });
        self.settle();
    }

    /// Returns a replica with a grant and without material, of a key that has returned after it was given up.
    fn empty_replica_of_a_returned_key() -> Self {
        let mut first = Self::new(a());
        first.create(Origin::External);
        first.offer(1);
        first.settle();
        first.give_up();
        first.log.does(&a(), first.return_command().unwrap());
        first.settle();
        let mut site = Self { log: first.log, ..Self::new(b()) };
        site.replicate_without_boxes();
        site.import(1);
        edit(&mut site.state, grants::grant(NewGrant { key_id: key(), ..grants::new_grant(1) }));
        site.delete_import();
        site
    }

    /// Deletes the replica in `b()` in the control log only, so that the store is an older copy.
    fn miss_deletion(&mut self) {
        self.log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: self.log.added_at(&b()) });
    }
}

#[test]
fn a_key_that_is_given_up_is_set_aside_after_its_material_was_deleted() {
    for is_imported_again in [false, true] {
        let mut site = Site::holding(a(), Origin::External);
        site.delete_import();
        if is_imported_again {
            site.import(1);
        }
        site.give_up();
        assert!(site.settle());
        site.log.does(&a(), site.return_command().unwrap());
        assert_eq!((site.settle(), site.has_material()), (false, is_imported_again));
    }
}

#[test]
fn an_older_copy_keeps_no_import_that_a_caller_has_deleted() {
    let mut site = Site::holding(a(), Origin::External);
    let copy = site.state.clone();
    site.delete_import();
    site.give_up();
    site.state = copy;
    assert_eq!((site.settle(), site.has_material()), (false, false));
}

#[test]
fn a_deleted_replica_without_material_returns_from_no_backup() {
    let mut site = Site::empty_replica_of_a_returned_key();
    let backup = site.back_up();
    site.miss_deletion();
    site.lose_disk();
    assert_eq!((site.restore(&backup), site.state.key(&key())), (Fate::Left, None));
}

#[test]
fn a_deleted_replica_without_material_gives_no_grant_to_a_new_one() {
    let mut site = Site::empty_replica_of_a_returned_key();
    site.miss_deletion();
    site.replicate_without_boxes();
    assert!(!site.settle());
    assert_eq!((site.state.key(&key()).is_some(), site.state.grant_count_of(&key())), (true, 0));
}

#[test]
fn a_disabled_key_stays_disabled_if_the_log_loses_the_version_that_it_waits_for() {
    let mut site = Site::holding(b(), Origin::External);
    edit(&mut site.state, RegionalBody::DisableKey(key()));
    site.settle();
    let expected = ExpectMaterial {
        key_id: key(),
        material_id: material(2),
        created_at: at(site.log.now),
        description: String::new(),
        pending: false,
    };
    edit(&mut site.state, RegionalBody::ExpectMaterial(Box::new(expected)));
    assert_eq!(site.state.key(&key()).unwrap().state(), KeyState::PendingImport);
    site.settle();
    assert_eq!(site.state.key(&key()).unwrap().state(), KeyState::Disabled);
}

#[test]
fn an_import_is_later_than_the_version_before_it_although_its_clock_is_behind() {
    let mut site = Site::holding(a(), Origin::External);
    let (key_id, material_id) = (key(), material(2));
    let offer = OfferImportedMaterial { key_id, expected_epoch: 1, material_id, description: String::new() };
    site.log.does_at(at(0), ControlBody::OfferImportedMaterial(offer));

    let versions = &site.log.state.key_set(&key()).unwrap().materials;
    assert!(versions[0].created_at < versions[1].created_at);
}
