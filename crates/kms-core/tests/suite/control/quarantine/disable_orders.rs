//! An order to disable a key returns from whatever has it, after the control log has lost it.

use super::*;
use kms_core::control::KeptProperties;
use kms_core::recovery::restore::Consent;
use kms_core::regional::{KeyStamps, Stamp};

impl Site {
    fn key_state(&self) -> KeyState {
        self.state.key(&key()).unwrap().state()
    }
}

#[test]
fn a_backup_returns_an_order_that_its_store_had_not_applied() {
    for (consent, state) in [(Consent::Given, KeyState::Disabled), (Consent::NotAsked, KeyState::Enabled)] {
        let mut site = Site::holding(a(), Origin::AwsKms);
        let before = site.log.state.clone();
        site.log.does(&b(), ControlBody::DisableEverywhere(key()));
        let backup = site.back_up();

        site.log.state = before;
        assert_eq!(site.plan(&backup, consent).report.replaces, consent == Consent::Given);
        site.restore_with(&backup, 20, consent, None).unwrap();
        site.settle();
        assert_eq!(site.key_state(), state);
    }
}

#[test]
fn a_backup_returns_an_order_whose_key_state_loses_the_merge() {
    let mut site = Site::holding(a(), Origin::AwsKms);
    let (log_before, store_before) = (site.log.state.clone(), site.state.clone());
    site.log.does(&b(), ControlBody::DisableEverywhere(key()));
    site.settle();
    let backup = site.back_up();

    (site.log.state, site.state) = (log_before, store_before);
    edit(&mut site.state, RegionalBody::EnableKey(key()));
    site.settle();
    site.restore(&backup);
    site.settle();
    assert_eq!(site.key_state(), KeyState::Disabled);
}

#[test]
fn a_replica_that_is_set_aside_passes_on_its_order_but_not_its_key_state() {
    for is_ordered in [false, true] {
        let mut site = Site::new(b());
        site.create(Origin::External);
        site.offer(1);
        let without_replica = site.log.state.clone();
        site.replicate_without_boxes();
        site.import(1);
        edit(&mut site.state, RegionalBody::DisableKey(key()));
        if is_ordered {
            site.log.does(&a(), ControlBody::DisableEverywhere(key()));
        }
        site.settle();

        site.log.state = without_replica;
        site.replicate_without_boxes();
        site.settle();
        assert_eq!(site.key_state(), if is_ordered { KeyState::Disabled } else { KeyState::Enabled });
        assert_eq!(site.log.state.key_set(&key()).unwrap().is_disabled_in(&a()), is_ordered);
    }
}

#[test]
fn a_renewed_replica_does_not_count_as_enabled_after_the_order_of_the_former_one() {
    let mut site = Site::replica_with_the_only_import();
    site.log.does(&a(), ControlBody::DisableEverywhere(key()));
    site.settle();

    let (set, began) = (site.log.state.key_set(&key()).unwrap(), at(1_000));
    let stamps = KeyStamps::since(Stamp::at(began));
    let properties = InitialProperties::default();
    let kept = KeptProperties { properties, enabled: true, awaits_deletion: false, stamps: Some(stamps.clone()) };
    let RegionalBody::CreateReplica(new) = kms_core::reconcile::creation(set, began, kept, stamps.listed) else {
        panic!()
    };
    edit(&mut site.state, RegionalBody::RenewReplica { created_at: site.log.added_at(&b()), new });

    let record = site.state.key(&key()).unwrap();
    assert_eq!(site.state.stamps(record).base, stamps.base);
    assert_eq!(set.pending_order(&site.state, record), Some(set.disable_order));
}
