//! Session token keys.

use super::directory::{c, name, register};
use super::{Log, a, at, b};
use kms_core::control::identity::{CreateRole, IdentityBody, IdentityChange, RecipientBoxes, Switched};
use kms_core::control::{Refusal, RegionRole};
use kms_core::recovery::backup::SharedBackup;
use kms_types::{IamPath, PrincipalId, RegionName, RoleId};
use std::collections::BTreeMap;

const HOUR_MS: u64 = 3_600_000;

fn create(epoch: u64, boxes: RecipientBoxes) -> IdentityBody {
    IdentityBody::CreateSessionKey { epoch, boxes, end_sessions: false }
}

impl Log {
    fn with_session_keys(epochs: u64) -> Self {
        let mut log = Self::with_key(false);
        for epoch in 1..=epochs {
            log.changes(create(epoch, log.boxes(&both())));
        }
        log
    }

    fn epochs(&self) -> Vec<u64> {
        self.state.identities().session_keys().map(|key| key.epoch).collect()
    }
}

fn both() -> [RegionName; 2] {
    [a(), b()]
}

#[test]
fn a_second_proposal_for_an_epoch_is_refused() {
    let mut log = Log::with_key(false);
    let boxes = log.boxes(&both());
    for wrong in [0, 2, u64::MAX] {
        log.declines(create(wrong, boxes.clone()), Refusal::WrongEpoch { current: 0 });
    }
    log.changes(create(1, boxes.clone()));
    log.declines(create(1, boxes.clone()), Refusal::WrongEpoch { current: 1 });
    log.changes(create(2, boxes));
    assert_eq!(log.epochs(), [1, 2]);
}

#[test]
fn a_session_key_is_sealed_to_exactly_the_regions_that_serve_requests() {
    let mut log = Log::with_key(false);
    log.does(&c(), register(b"", RegionRole::Witness));
    let mut stale = log.boxes(&both());
    stale.values_mut().for_each(|sealed| sealed.registered_at = at(0));
    for boxes in [BTreeMap::new(), log.boxes(&[a()]), log.boxes(&[a(), b(), c()]), stale] {
        log.declines(create(1, boxes), Refusal::BoxesMismatch);
    }
    log.changes(create(1, log.boxes(&both())));
}

#[test]
fn at_the_floor_a_key_stays_until_thirteen_hours_after_its_successor() {
    let mut log = Log::with_key_at(kms_core::control::FormatLevel::FLOOR, false);
    (1..=2).for_each(|epoch| log.changes(create(epoch, log.boxes(&both()))));
    // Key 2 was created at the present time of the log.
    let second_at = log.now;
    log.now = second_at + 13 * HOUR_MS - 1;
    log.changes(create(3, log.boxes(&both())));
    assert_eq!(log.epochs(), [1, 2, 3]);
    log.changes(create(4, log.boxes(&both())));
    assert_eq!(log.epochs(), [2, 3, 4]);
    log.now += 14 * HOUR_MS;
    log.changes(create(5, log.boxes(&both())));
    assert_eq!(log.epochs(), [4, 5]);
}

#[test]
fn a_key_outlasts_the_longest_session_of_a_user() {
    let mut log = Log::with_key(false);
    log.changes(create(1, log.boxes(&both())));
    log.changes(create(2, log.boxes(&both())));

    log.now += 37 * HOUR_MS - 1;
    log.changes(create(3, log.boxes(&both())));
    assert_eq!(log.epochs(), [1, 2, 3]);
    log.changes(create(4, log.boxes(&both())));
    assert_eq!(log.epochs(), [2, 3, 4]);
}

#[test]
fn a_key_is_replaced_daily_also_without_a_role() {
    let log = Log::with_session_keys(1);
    assert_eq!(log.state.identities().session_key_due(at(log.now + 24 * HOUR_MS + 1)), Some(2));
}

#[test]
fn a_clock_that_was_set_back_does_not_end_a_key_early() {
    let mut log = Log::with_key(false);
    log.now = 40 * HOUR_MS;
    log.changes(create(1, log.boxes(&both())));
    log.changes(create(2, log.boxes(&both())));
    log.now = 10 * HOUR_MS;
    log.changes(create(3, log.boxes(&both())));
    log.now = 41 * HOUR_MS;
    log.changes(create(4, log.boxes(&both())));
    assert_eq!(log.epochs(), [1, 2, 3, 4]);
}

#[test]
fn ending_sessions_drops_every_older_key_at_once() {
    let mut log = Log::with_session_keys(3);
    let boxes = log.boxes(&both());
    log.changes(IdentityBody::CreateSessionKey { epoch: 4, boxes, end_sessions: true });
    assert_eq!(log.epochs(), [4]);
}

#[test]
fn the_end_of_all_sessions_returns_to_a_control_log_that_has_gone_back() {
    let earlier = || Log::with_session_keys(1);
    let mut lost = earlier();
    lost.now += HOUR_MS;
    lost.changes(IdentityBody::CreateSessionKey { epoch: 2, boxes: lost.boxes(&both()), end_sessions: true });
    assert_eq!(lost.state.identities().session_key_due(at(lost.now)), None);
    let end = SharedBackup::of(&lost.state).directory.switch(&Switched::Sessions).unwrap().clone();

    let mut log = earlier();
    log.changes(IdentityBody::Restore(IdentityChange::PutSwitch(end)));
    assert_eq!(log.state.identities().session_key_due(at(log.now)), Some(2));
    // The next key counts although this clock is behind.
    log.changes(create(2, log.boxes(&both())));
    assert_eq!(log.state.identities().session_key_due(at(log.now)), None);
}

#[test]
fn the_limit_of_session_keys_does_not_prevent_ending_sessions() {
    let mut log = Log::with_session_keys(32);
    let boxes = log.boxes(&both());
    log.declines(create(33, boxes.clone()), Refusal::IdentityLimit);
    log.changes(IdentityBody::CreateSessionKey { epoch: 33, boxes, end_sessions: true });
    assert_eq!(log.epochs(), [33]);
}

#[test]
fn a_region_that_joined_later_gets_one_box_for_every_key() {
    let mut log = Log::with_session_keys(2);
    let reseal = |epoch, boxes| IdentityBody::ResealSessionKey { epoch, boxes };
    log.declines(reseal(1, log.boxes(&[b()])), Refusal::BoxesMismatch);
    log.does(&c(), register(b"c", RegionRole::Full));
    for epoch in [1, 2] {
        log.changes(reseal(epoch, log.boxes(&[c()])));
        log.declines(reseal(epoch, log.boxes(&[c()])), Refusal::BoxesMismatch);
    }
    log.declines(reseal(3, log.boxes(&[c()])), Refusal::WrongEpoch { current: 2 });
    assert!(log.state.identities().session_keys().all(|key| key.boxes.len() == 3));
}

#[test]
fn a_key_is_due_when_a_role_exists_and_the_newest_key_is_a_day_old() {
    let mut log = Log::with_key(false);
    assert_eq!(log.state.identities().session_key_due(at(0)), None);
    let PrincipalId { account, name } = name("ops");
    let role = CreateRole {
        id: RoleId { account, name },
        unique_id: "AROAIOSFODNN7EXAMPLE".to_owned(),
        path: IamPath::default(),
        trust: "{}".to_owned(),
        max_session_seconds: 3_600,
        tags: BTreeMap::new(),
    };
    log.changes(IdentityBody::CreateRole(Box::new(role)));
    assert_eq!(log.state.identities().session_key_due(at(0)), Some(1));
    log.changes(create(1, log.boxes(&both())));
    let created = log.now;
    // No key is due either while the clock is behind.
    for now in [0, created, created + 24 * HOUR_MS] {
        assert_eq!(log.state.identities().session_key_due(at(now)), None, "{now}");
    }
    assert_eq!(log.state.identities().session_key_due(at(created + 24 * HOUR_MS + 1)), Some(2));
}
