//! Guarded changes of the directory, managed policies, the switch of the IAM API, and their restore.

use super::directory::name;
use super::{Log, a, at, b, move_primary};
use kms_core::control::identity::{
    CreatePrincipal, DirectoryEdit, IdentityBody, IdentityChange, ManagedPolicies, Meant, PolicyEntry, PolicyId,
    PolicyVersion, PrincipalChange, PrincipalEntry, ProfileEntry,
};
use kms_core::control::{ControlBody, ControlOutcome, FormatLevel, JOURNAL_MAX, Refusal};
use kms_core::recovery::backup::{BackupOrigin, SharedBackup};
use kms_core::recovery::restore::{Restorer, SharedFate, SharedItem, Stamping, Terms};
use kms_types::{AccessKeyId, IamPath, NameEpoch};
use std::collections::BTreeMap;
use std::sync::Arc;

fn new_cluster() -> Log {
    let mut log = Log::with_key_at(FormatLevel::FIRST, true);
    log.changes(IdentityBody::Begin(FormatLevel::LATEST));
    log
}

fn upgraded_cluster() -> Log {
    Log::with_key(true)
}

pub(super) fn create(who: &str) -> IdentityBody {
    let (id, unique_id) = (name(who), format!("AIDA{who}"));
    let user = CreatePrincipal { id, unique_id, path: IamPath::default(), certificate: None, tags: BTreeMap::new() };
    IdentityBody::CreatePrincipal(Box::new(user))
}

fn policy(called: &str, unique_id: &str) -> PolicyEntry {
    PolicyEntry {
        id: PolicyId { account: name(called).account, name: name(called).name },
        unique_id: unique_id.to_owned(),
        path: IamPath::default(),
        created_at: at(1),
        description: String::new(),
        versions: BTreeMap::from([(1, PolicyVersion { document: "{}".to_owned(), created_at: at(1) })]),
        default_version: 1,
        last_version: 1,
        tags: BTreeMap::new(),
    }
}

fn put(policy: PolicyEntry) -> DirectoryEdit {
    DirectoryEdit::Put(IdentityChange::PutPolicy(Arc::new(policy)))
}

pub(super) fn terms(taken_at: u64) -> Terms {
    Terms::new(BackupOrigin { taken_at: at(taken_at), store_since: at(0) }, Stamping::Missed)
}

impl Log {
    fn guarded(&self, edit: DirectoryEdit) -> IdentityBody {
        IdentityBody::Edit { seen: self.state.journal_end(), edit }
    }

    #[track_caller]
    pub(super) fn edits(&mut self, edit: DirectoryEdit) {
        self.changes(self.guarded(edit));
    }

    #[track_caller]
    fn declines_edit(&mut self, edit: DirectoryEdit, refusal: Refusal) {
        self.declines(self.guarded(edit), refusal);
    }

    fn ada(&self) -> PrincipalEntry {
        PrincipalEntry::clone(self.state.identities().principal(&name("ada")).unwrap())
    }

    fn ada_bounded_by(&self, policy: &PolicyEntry) -> DirectoryEdit {
        let managed = ManagedPolicies { boundary: Some(policy.reference()), ..ManagedPolicies::default() };
        DirectoryEdit::Put(IdentityChange::PutPrincipal(Arc::new(PrincipalEntry { managed, ..self.ada() })))
    }

    /// Restores the shared items of another cluster's backup. Returns their fates, and whether the log accepted each.
    pub(super) fn restore(&mut self, backup: &SharedBackup, taken_at: u64) -> Vec<(SharedItem, SharedFate, bool)> {
        self.restore_on(Terms { new_cluster: true, ..terms(taken_at) }, backup)
    }

    pub(super) fn restore_on(&mut self, terms: Terms, backup: &SharedBackup) -> Vec<(SharedItem, SharedFate, bool)> {
        let restorer = Restorer::new(&a(), terms, &self.state);
        let mut fates = Vec::new();
        for part in backup.stages().into_iter().flatten() {
            for plan in restorer.plan_shared(&part, &self.state) {
                let is_done = plan.body.is_none_or(|body| self.apply(&a(), body).0 == ControlOutcome::Done);
                fates.push((plan.item, plan.fate, is_done));
            }
        }
        restorer.finish_shared(&self.state).into_iter().for_each(|body| drop(self.does(&a(), body)));
        fates
    }
}

#[test]
fn only_a_new_cluster_begins_with_the_iam_api() {
    let new = new_cluster();
    assert_eq!((new.state.format_level(), new.state.identities().serves_iam()), (FormatLevel::LATEST, true));
    let mut upgraded = upgraded_cluster();
    upgraded.changes(IdentityBody::Begin(FormatLevel::LATEST));
    assert!(!upgraded.state.identities().serves_iam());
    let switch = upgraded.guarded(DirectoryEdit::Put(IdentityChange::PutIamApi(true)));
    upgraded.changes(switch);
    assert!(upgraded.state.identities().serves_iam());
    Log::with_key_at(FormatLevel::FIRST, false).declines(IdentityBody::Begin(FormatLevel::MEMBERS), Refusal::Malformed);
}

#[test]
fn an_edit_is_refused_after_any_change_of_the_directory_and_after_no_other() {
    let mut log = new_cluster();
    log.changes(create("ada"));
    let stale = log.guarded(DirectoryEdit::DeleteUser(name("ada")));
    log.changes(IdentityBody::ChangePrincipal {
        id: name("ada"),
        change: PrincipalChange::Boundary(Some("{}".into())),
    });
    log.declines(stale, Refusal::DirectoryChanged);
    let current = log.guarded(DirectoryEdit::DeleteUser(name("ada")));
    log.does(&b(), move_primary(a(), b(), 1));
    log.changes(current);
}

#[test]
fn an_edit_is_refused_if_the_journal_has_dropped_what_followed_its_state() {
    let mut log = new_cluster();
    let stale = log.guarded(put(policy("limit", "ANPA1")));
    log.changes(create("ada"));
    for epoch in (1..).take(JOURNAL_MAX) {
        let (from, to) = if epoch % 2 == 1 { (a(), b()) } else { (b(), a()) };
        log.does(&a(), move_primary(from, to, epoch));
    }
    log.declines(stale, Refusal::DirectoryChanged);
    log.edits(put(policy("limit", "ANPA1")));
}

#[test]
fn new_names_differ_by_more_than_letter_case_once_the_upgrade_is_finished() {
    let mut log = Log::with_key_at(FormatLevel::MEMBERS, false);
    log.changes(create("ada"));
    log.changes(create("ADA"));
    log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
    log.declines(create("Ada"), Refusal::PrincipalExists);
    let namesake = PrincipalEntry { id: name("Ada"), unique_id: "AIDA2".to_owned(), ..log.ada() };
    log.declines_edit(DirectoryEdit::Put(IdentityChange::PutPrincipal(Arc::new(namesake))), Refusal::PrincipalExists);
    log.edits(put(policy("limit", "ANPA1")));
    log.declines_edit(put(policy("LIMIT", "ANPA2")), Refusal::PrincipalExists);
    log.declines_edit(put(policy("limit", "ANPA2")), Refusal::PrincipalExists);
    // The older namesakes can still be changed.
    log.edits(log.ada_bounded_by(&policy("limit", "ANPA1")));
}

#[test]
fn a_policy_in_use_stays_and_a_reference_needs_its_policy() {
    let (mut log, limit) = (new_cluster(), policy("limit", "ANPA1"));
    log.changes(create("ada"));
    log.declines_edit(log.ada_bounded_by(&limit), Refusal::PolicyNotFound);
    log.declines_edit(put(PolicyEntry { default_version: 2, ..limit.clone() }), Refusal::Malformed);
    let versions = (1..=6).map(|number| (number, limit.versions[&1].clone())).collect();
    log.declines_edit(put(PolicyEntry { versions, last_version: 6, ..limit.clone() }), Refusal::IdentityLimit);
    log.edits(put(limit.clone()));
    log.edits(log.ada_bounded_by(&limit));
    log.declines_edit(DirectoryEdit::DeletePolicy(limit.id.clone()), Refusal::PolicyInUse);
    log.changes(IdentityBody::ChangePrincipal {
        id: name("ada"),
        change: PrincipalChange::Boundary(Some("{}".into())),
    });
    assert_eq!(log.ada().managed.boundary, None, "a document replaces the managed boundary");
    log.declines_edit(log.ada_bounded_by(&limit), Refusal::Malformed);
    log.edits(DirectoryEdit::DeletePolicy(limit.id.clone()));
    log.declines_edit(DirectoryEdit::DeletePolicy(limit.id), Refusal::PolicyNotFound);
}

#[test]
fn a_user_that_version_0_2_has_renamed_keeps_its_access_keys_and_leaves_its_name_to_no_one() {
    let (mut log, key) = (new_cluster(), AccessKeyId::parse("AKIA0000000000000001").unwrap());
    log.changes(create("ada"));
    log.changes(create("bob"));
    log.changes(IdentityBody::CreateAccessKey { id: key.clone(), user: name("ada"), boxes: log.boxes(&[a(), b()]) });
    let rename = |to: &str| DirectoryEdit::Rename {
        user: name("ada"),
        name: name(to).name,
        path: IamPath::default(),
        unique_id: "AIDA2".to_owned(),
    };
    log.declines_edit(rename("BOB"), Refusal::PrincipalExists);
    log.edits(rename("eve"));
    log.changes(create("ada"));
    let directory = log.state.identities();
    directory.check_invariants().unwrap();
    let keys_of = |who| directory.access_keys_of(&name(who)).map(|it| it.id.clone()).collect::<Vec<_>>();
    assert_eq!((keys_of("eve"), keys_of("ada")), (vec![key], Vec::new()));
    let meant = directory.meant("arn:aws:iam::111122223333:user/ada", NameEpoch::FIRST);
    assert_eq!(meant, Meant::Gone { unique_id: "AIDAada".to_owned() });
}

#[test]
fn a_former_name_means_the_renamed_user_in_texts_of_its_time_also_after_a_restore() {
    const ADA: &str = "arn:aws:iam::111122223333:user/ada";
    let mut log = new_cluster();
    let rename = |log: &mut Log, from: &str, to: &str| {
        let unique_id = log.state.identities().principal(&name(from)).unwrap().unique_id_after_rename();
        log.edits(DirectoryEdit::Rename { user: name(from), name: name(to).name, path: IamPath::default(), unique_id });
    };
    log.changes(create("ada"));
    rename(&mut log, "ada", "eve");
    log.changes(create("bob"));
    rename(&mut log, "bob", "ada");
    rename(&mut log, "ada", "bob");
    let mut restored = new_cluster();
    assert!(restored.restore(&SharedBackup::of(&log.state), 100).iter().all(|(.., is_done)| *is_done));
    for mut log in [log, restored] {
        let directory = log.state.identities().clone();
        let [eve, bob] = ["eve", "bob"].map(|who| Arc::clone(directory.principal(&name(who)).unwrap()));
        assert_eq!((eve.user_id(), bob.user_id()), ("AIDAada", "AIDAbob"));
        let epochs: Vec<_> = directory.former_principals().map(|former| former.deleted).collect();
        let names_of = |user| directory.former_names(user).into_iter().map(|(_, epochs)| epochs).collect::<Vec<_>>();
        assert_eq!(names_of(&eve).as_slice(), std::slice::from_ref(&(NameEpoch::FIRST..epochs[0])));
        assert_eq!(names_of(&bob), [NameEpoch::FIRST..epochs[1], epochs[0]..epochs[2]]);
        let meant = [NameEpoch::FIRST, epochs[0], epochs[2]].map(|epoch| directory.meant(ADA, epoch));
        assert_eq!(meant, [Meant::Renamed(eve), Meant::Renamed(bob), Meant::Unknown]);
        log.changes(IdentityBody::DeletePrincipal { id: name("bob") });
        assert_eq!(log.state.identities().meant(ADA, epochs[0]), Meant::Gone { unique_id: "AIDAbob".to_owned() });
    }
}

#[test]
fn instance_profiles_return_from_a_backup() {
    let PolicyEntry { id, unique_id, path, created_at, tags, .. } = policy("web", "AIPA1");
    let profile = Arc::new(ProfileEntry { id, unique_id, path, created_at, role_id: Some("AROA1".to_owned()), tags });
    let put = DirectoryEdit::Put(IdentityChange::PutProfile(Arc::clone(&profile)));
    let [mut log, mut restored] = [new_cluster(), new_cluster()];
    log.edits(put);
    restored.restore(&SharedBackup::of(&log.state), 100);
    assert_eq!(restored.state.identities().profile(&profile.id), Some(&profile));
    log.edits(DirectoryEdit::DeleteProfile(profile.id.clone()));
    log.declines_edit(DirectoryEdit::DeleteProfile(profile.id.clone()), Refusal::PrincipalNotFound);
}

fn with_bounded_user(mut log: Log, limit: &PolicyEntry) -> SharedBackup {
    log.changes(create("ada"));
    log.edits(put(limit.clone()));
    log.edits(log.ada_bounded_by(limit));
    SharedBackup::of(&log.state)
}

#[test]
fn a_restore_gives_no_right_that_the_backup_lacks() {
    let limit = policy("limit", "ANPA1");
    let backup = with_bounded_user(upgraded_cluster(), &limit);
    let mut log = new_cluster();
    assert!(log.restore(&backup, 100).contains(&(SharedItem::IamApi(false), SharedFate::Replaced, true)));
    assert!(!log.state.identities().serves_iam());
    assert_eq!(log.ada().managed.boundary, Some(limit.reference()));
    assert!(log.restore(&backup, 100).iter().all(|(_, fate, _)| *fate == SharedFate::Unchanged));

    let mut other = new_cluster();
    other.edits(put(PolicyEntry { created_at: at(200), ..policy("limit", "ANPA2") }));
    assert!(other.restore(&backup, 100).contains(&(SharedItem::Policy(limit.id), SharedFate::Taken, true)));
    assert!(other.state.identities().principal(&name("ada")).is_none(), "it would have another boundary");
}

#[test]
fn the_newest_backup_decides_about_a_policy_that_was_created_again() {
    let newer = policy("limit", "ANPA2");
    let backups = [
        (with_bounded_user(upgraded_cluster(), &policy("limit", "ANPA1")), 100),
        (with_bounded_user(new_cluster(), &newer), 200),
    ];
    for order in [[0, 1], [1, 0]] {
        let mut log = new_cluster();
        for (backup, taken_at) in order.map(|place| &backups[place]) {
            assert!(log.restore(backup, *taken_at).iter().all(|(.., is_done)| *is_done));
        }
        assert_eq!(log.ada().managed.boundary, Some(newer.reference()), "{order:?}");
        assert_eq!(**log.state.identities().policy(&newer.id).unwrap(), newer);
        assert!(log.state.identities().serves_iam());
    }
}

#[test]
fn a_deleted_user_does_not_return_from_a_backup_of_an_earlier_cluster() {
    let mut earlier = new_cluster();
    earlier.changes(create("ada"));
    let with_ada = SharedBackup::of(&earlier.state);
    let mut lost_end = new_cluster();
    lost_end.restore(&with_ada, 100);
    lost_end.changes(IdentityBody::DeletePrincipal { id: name("ada") });

    let mut gone_back = new_cluster();
    gone_back.restore_on(terms(200), &SharedBackup::of(&lost_end.state));
    gone_back.restore(&with_ada, 100);
    assert!(gone_back.state.identities().principal(&name("ada")).is_none());
}
