//! An order to disable a key everywhere reaches a Region whatever has happened to it, and only a later request undoes it.

use super::*;
use kms_core::disable::{DisableOrder, Orders};
use kms_core::recovery::merge::Cells;

fn site() -> Site {
    Site::new(Origin::AwsKms, FormatLevel::FLOOR)
}

impl Site {
    fn key_set(&self) -> &kms_core::control::KeySet {
        self.log.state.key_set(&key()).unwrap()
    }

    /// Commits an order through a Region that does not hold the key.
    fn order(&mut self) -> DisableOrder {
        self.log.does(&b(), ControlBody::DisableEverywhere(key()));
        self.key_set().disable_order
    }

    fn is_usable(&self) -> bool {
        let record = self.record(key());
        record.state() == KeyState::Enabled && !Orders::of(&self.state, record, Some(self.key_set())).disable_key()
    }

    fn start_with_empty_disk(&mut self) {
        self.start(&Default::default(), false, Vec::new());
    }
}

#[test]
fn a_region_that_was_down_disables_the_key_and_holds_no_date() {
    let mut site = site();
    site.does(delete(single(), Some(500)));
    let stopped = site.copy();
    let order = site.order();
    assert!(!site.is_usable());

    site.start(&stopped, false, Vec::new());
    assert_eq!(site.states(), [KeyState::PendingDeletion, KeyState::Disabled]);
    assert_eq!(site.state.held_dates(None).count(), 0);
    assert_eq!(site.key_set().holders[&a()].reported_order(), order);
}

#[test]
fn an_earlier_request_with_a_later_stamp_does_not_undo_the_order() {
    let mut site = site();
    let before = site.copy();
    assert!(site.is_done_late(RegionalBody::EnableKey(key())));
    let backup = Cells::of_state(&site.state);
    let Some(Task::Propose(report)) = site.task(Knowledge::Current) else { panic!("no report") };
    site.order();
    assert!(!site.is_usable(), "in the store that has the request");

    site.start(&before, true, Vec::new());
    let mut restored = site.clone();
    restored.edit(backup.into());
    assert!(!restored.is_usable(), "after a restore");

    site.log.does(&a(), report);
    site.settle();
    assert_eq!(site.record(key()).state(), KeyState::Disabled, "after a late report");
}

#[test]
fn the_order_and_a_later_request_survive_an_older_copy_and_a_lost_disk() {
    for is_enabled_again in [false, true] {
        let mut site = site();
        let before = site.copy();
        let order = site.order();
        if is_enabled_again {
            site.settle();
            site.does(RegionalBody::EnableKey(key()));
            site.does(RegionalBody::ApplyDisableOrder(key(), order));
        }

        let mut emptied = site.clone();
        emptied.start_with_empty_disk();
        site.start(&before, true, Vec::new());
        assert_eq!([site.is_usable(), emptied.is_usable()], [is_enabled_again; 2]);
    }
}

#[test]
fn a_second_order_counts_although_its_clock_is_behind() {
    let mut site = site();
    site.log.does(
        &a(),
        ControlBody::Recovery(RecoveryBody::ReturnDisableOrder(key(), DisableOrder::from_bits(LATE.millis()))),
    );
    site.settle();
    site.does(RegionalBody::EnableKey(key()));
    assert!(site.is_usable());
    site.order();
    assert!(!site.is_usable());
}

#[test]
fn a_scheduled_deletion_stays() {
    let mut site = site();
    site.edit(delete(key(), Some(500)));
    let scheduled = site.record(key()).lifecycle;
    site.order();
    site.settle();
    assert_eq!(site.record(key()).lifecycle, scheduled);
    assert_eq!(site.state.held_dates(None).count(), 0);
}

#[test]
fn the_import_that_a_key_was_waiting_for_does_not_enable_it() {
    let mut site = Site::new(Origin::External, FormatLevel::FLOOR);
    site.does(RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: None });
    site.order();
    site.settle();
    site.does(import(key(), None));
    assert_eq!(site.record(key()).state(), KeyState::Disabled);
}

#[test]
fn a_store_returns_the_order_to_a_control_log_that_has_gone_back() {
    let mut site = site();
    let earlier = site.log.state.clone();
    let order = site.order();
    site.settle();

    site.log.state = earlier;
    site.settle();
    assert_eq!((site.key_set().disable_order, site.is_usable()), (order, false));
}

#[test]
fn a_new_replica_is_bound_unless_the_primary_key_was_enabled_again() {
    for is_enabled_again in [false, true] {
        let mut site = site();
        site.order();
        site.settle();
        if is_enabled_again {
            site.does(RegionalBody::EnableKey(key()));
        }
        site.log.replicate();
        assert_eq!(site.key_set().is_disabled_in(&b()), !is_enabled_again);
        site.log.report_ready(&b());
        assert_eq!(site.key_set().is_disabled_in(&b()), !is_enabled_again);
    }
}

#[test]
fn orders_for_unknown_keys_and_from_the_wrong_regions_are_refused() {
    let mut log = site().log;
    let order = ControlBody::DisableEverywhere(key());
    let returned = ControlBody::Recovery(RecoveryBody::ReturnDisableOrder(key(), DisableOrder::from_bits(1)));
    assert_eq!([order.level(), returned.level()], [FormatLevel::FLOOR; 2]);
    log.refuses(&a(), ControlBody::DisableEverywhere(single()), Refusal::KeyNotFound);
    log.refuses(&b(), returned, Refusal::NoReplica);

    let witness = RegionName::parse("sa-east-1").unwrap();
    let body =
        RegisterRegion { sealing_public_key: Vec::new(), role: RegionRole::Witness, signing_public_key: Vec::new() };
    log.does(&witness, ControlBody::RegisterRegion(body));
    log.refuses(&witness, order, Refusal::Witness);
}

#[test]
fn an_order_holds_from_format_level_12_on() {
    let mut site = site();
    assert!(!site.order().holds());

    site.log.does(&a(), ControlBody::RaiseFormat(FormatLevel::SAFE_DEFAULTS));
    assert!(!site.key_set().disable_order.holds());
    let order = site.order();
    assert!(order.holds());

    let returned = ControlBody::Recovery(RecoveryBody::ReturnDisableOrder(key(), order));
    let end = ControlBody::EndDisableOrder(key(), order);
    assert_eq!([returned.level(), end.level()], [FormatLevel::SAFE_DEFAULTS; 2]);
}

#[test]
fn the_end_of_an_order_is_permanent_and_spares_a_later_order() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::SAFE_DEFAULTS);
    let first = site.order();
    site.log.does(&b(), ControlBody::EndDisableOrder(key(), first));
    site.log.does(&a(), ControlBody::Recovery(RecoveryBody::ReturnDisableOrder(key(), first)));
    assert_eq!((site.key_set().disable_order, site.is_usable()), (first.ended(), false));

    let second = site.order();
    site.log.does(&b(), ControlBody::EndDisableOrder(key(), first));
    assert_eq!(site.key_set().disable_order, second);
}

#[test]
fn a_single_region_key_keeps_its_order_against_a_later_request_in_an_older_copy() {
    let mut stopped = Site::new(Origin::AwsKms, FormatLevel::SAFE_DEFAULTS);
    let mut older = Site::new(Origin::AwsKms, FormatLevel::SAFE_DEFAULTS);
    let order = DisableOrder::NONE.next(LATE, FormatLevel::SAFE_DEFAULTS);
    stopped.does(RegionalBody::ApplyDisableOrder(single(), order));
    older.does(RegionalBody::EnableKey(single()));

    let with_order = Cells::of_state(&stopped.state);
    let with_request = Cells::of_state(&older.state);
    for (site, other) in [(&mut stopped, with_request), (&mut older, with_order)] {
        site.does(other.into());
        let record = site.record(single());
        assert_eq!((record.state(), site.state.stamps(record).disable_order), (KeyState::Disabled, order));
    }
}
