//! Withdrawals that a control log has lost with its end, and their return.

use super::directory::name;
use super::managed::create;
use super::{Log, a, operators};
use kms_core::control::identity::{DirectoryEdit, IdentityBody, IdentityChange, Meant, NameId, PrincipalChange};
use kms_core::control::{ControlBody, ControlChange, FormatLevel, OperatorBody};
use kms_core::recovery::backup::SharedBackup;
use kms_core::recovery::restore::{LostChanges, SharedItem, keep_latest};
use kms_types::{CertificateId, IamPath, Rights};
use std::assert_matches;

fn cluster_at(level: FormatLevel) -> Log {
    let mut log = Log::with_key_at(FormatLevel::FIRST, true);
    log.changes(IdentityBody::Begin(level));
    log.changes(create("ada"));
    log.changes(create("bob"));
    log
}

fn two_histories() -> [Log; 2] {
    [FormatLevel::LATEST; 2].map(cluster_at)
}

fn enable(who: &str, enabled: bool) -> IdentityBody {
    IdentityBody::ChangePrincipal { id: name(who), change: PrincipalChange::Enabled(enabled) }
}

/// Returns the withdrawals of `late` to `leader`. The result has what an operator must repeat.
fn give_back(late: &Log, leader: &mut Log) -> Vec<SharedItem> {
    let lost = LostChanges::find(&a(), &late.state, &leader.state);
    let has_withdrawals =
        |leader: &Log| SharedBackup::of(&leader.state).has_withdrawals_of(&SharedBackup::of(&late.state));
    assert_eq!(has_withdrawals(leader), lost.withdrawals.is_empty());
    assert!(has_withdrawals(leader) || LostChanges::exist(&late.state, &leader.state));
    for body in lost.begin.into_iter().chain(lost.withdrawals.into_iter().map(|(_, body)| body)) {
        leader.does(&a(), body);
    }
    assert!(has_withdrawals(leader));
    assert!(LostChanges::find(&a(), &late.state, &leader.state).withdrawals.is_empty());
    lost.to_repeat
}

#[test]
fn withdrawals_return_and_additions_are_named() {
    let [mut late, mut leader] = two_histories();
    late.changes(enable("ada", false));
    late.changes(IdentityBody::DeletePrincipal { id: name("bob") });
    late.changes(create("eve"));
    assert_eq!(give_back(&late, &mut leader), [SharedItem::Principal(NameId::User(name("eve")))]);
    let users: Vec<_> = leader.state.identities().principals().map(|user| (user.id.clone(), user.enabled)).collect();
    assert_eq!(users, [(name("ada"), false)]);

    leader.changes(enable("ada", true));
    give_back(&late, &mut leader);
    assert!(leader.state.identities().principal(&name("ada")).unwrap().enabled, "the later request wins");
}

#[test]
fn a_lost_rename_deletes_no_user() {
    let [mut late, mut leader] = two_histories();
    let unique_id = late.state.identities().principal(&name("ada")).unwrap().unique_id_after_rename();
    late.edits(DirectoryEdit::Rename {
        user: name("ada"),
        name: name("eve").name,
        path: IamPath::default(),
        unique_id,
    });
    assert_eq!(give_back(&late, &mut leader), [SharedItem::Principal(NameId::User(name("eve")))]);
    assert!(leader.state.identities().principal(&name("ada")).is_some());

    late.changes(IdentityBody::DeletePrincipal { id: name("eve") });
    give_back(&late, &mut leader);
    assert!(leader.state.identities().principal(&name("ada")).is_none());
}

#[test]
fn revoked_certificates_return_to_every_cluster_that_may_trust_their_authority() {
    let [mut late, mut leader] = two_histories();
    late.does(&a(), operators::create("pager", Rights::Failover));
    late.does(&a(), operators::create("second", Rights::Admin));
    late.does(&a(), operators::revoke("pager"));
    late.does(&a(), operators::revoke("operator"));
    late.does(&a(), ControlBody::Operators(OperatorBody::RevokeSerial(CertificateId::parse("7a").unwrap())));
    give_back(&late, &mut leader);
    let list = leader.state.operators();
    let revoked: Vec<_> = list.named.iter().filter_map(|(name, it)| it.revoked_at.map(|_| name.to_string())).collect();
    assert_eq!((revoked.join(" "), list.revoked_serials.len()), ("operator pager".to_owned(), 1));

    let backup = SharedBackup::of(&late.state);
    let mut in_place = cluster_at(FormatLevel::LATEST);
    in_place.restore(&backup, 100);
    assert!(SharedBackup::of(&in_place.state).has_withdrawals_of(&backup));

    let mut reinstalled = cluster_at(FormatLevel::LATEST);
    let mut terms = super::managed::terms(100);
    terms.new_cluster = true;
    terms.has_other_authority = true;
    reinstalled.restore_on(terms, &backup);
    assert_eq!(reinstalled.state.operators(), Default::default());
}

#[test]
fn a_later_directory_of_a_folder_replaces_an_earlier_one_only_with_its_withdrawals() {
    let kept = |logs: [&Log; 2]| {
        let mut all = Vec::new();
        logs.iter().for_each(|log| keep_latest(&mut all, SharedBackup::of(&log.state), |state| state));
        all.len()
    };
    let [mut lost, mut image] = two_histories();
    lost.changes(enable("ada", false));
    image.changes(create("eve"));
    image.changes(create("joe"));
    assert_eq!(kept([&lost, &image]), 2);
    image.changes(enable("ada", false));
    assert_eq!(kept([&lost, &image]), 1);
}

/// Returns a log with a new user, and a snapshot from before it that has got another user since.
fn lost_and_continued(level: FormatLevel) -> [Log; 2] {
    let [mut lost, mut image] = [level; 2].map(cluster_at);
    lost.changes(create("eve"));
    image.now += 1_000;
    image.changes(create("joe"));
    [lost, image]
}

#[test]
fn a_later_change_hides_no_lost_one_from_a_late_region_or_in_a_folder() {
    let [lost, mut image] = lost_and_continued(FormatLevel::LATEST);
    let eve = [SharedItem::Principal(NameId::User(name("eve")))];

    let mut kept = Vec::new();
    for log in [&lost, &image] {
        keep_latest(&mut kept, SharedBackup::of(&log.state), |state| state);
    }
    assert_eq!(LostChanges::in_folder(&a(), &kept[0], &kept[1]).to_repeat, eve);

    assert!(LostChanges::exist(&lost.state, &image.state));
    assert_eq!(give_back(&lost, &mut image), eve);
}

#[test]
fn pauses_are_bounded_and_no_earlier_state_of_the_same_log_lies_inside_one() {
    let mut log = cluster_at(FormatLevel::LATEST);
    let mut earlier = Vec::new();
    for round in 0..300 {
        earlier.push(log.state.clone());
        log.now += 1_000;
        log.changes(enable("ada", round % 2 == 1));
    }
    assert_eq!(pauses(&log), 256);
    assert!(earlier.iter().all(|state| !LostChanges::exist(state, &log.state)));

    let mut lost = log.clone();
    lost.changes(create("eve"));
    for who in ["joe", "kim"] {
        log.now += 1_000;
        log.changes(create(who));
    }
    assert!(LostChanges::exist(&lost.state, &log.state), "new pauses replace the oldest");
}

#[test]
fn entries_of_version_0_5_record_no_pauses() {
    let [_, image] = lost_and_continued(FormatLevel::APPLICATIONS);
    assert_eq!(pauses(&image), 0);
}

fn pauses(log: &Log) -> usize {
    let is_pause = |row: &ControlChange| matches!(row, ControlChange::Identity(IdentityChange::PutPause(_)));
    SharedBackup::of(&log.state).rows().filter(is_pause).count()
}

#[test]
fn a_text_from_the_lost_end_gives_nothing_to_a_later_user_of_its_name() {
    const BOB: &str = "arn:aws:iam::111122223333:user/bob";
    let [mut late, mut leader] = two_histories();
    for _ in 0..5 {
        late.changes(IdentityBody::DeletePrincipal { id: name("ada") });
        late.changes(create("ada"));
    }
    late.changes(IdentityBody::DeletePrincipal { id: name("bob") });
    let written = late.state.identities().epoch_of([BOB]);
    leader.does(&a(), leader.state.identities().revision().unwrap().end_epoch());
    leader.changes(IdentityBody::DeletePrincipal { id: name("bob") });
    leader.changes(create("bob"));
    assert_matches!(leader.state.identities().meant(BOB, written), Meant::Gone { .. });
}
