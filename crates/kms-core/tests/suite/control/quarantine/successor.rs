//! An older copy still has a deleted replica, and acknowledges requests after the key was replicated again.

mod in_doubt;

use super::*;
use kms_core::recovery::backup::KeyBackup;
use kms_core::recovery::merge::Cells;
use kms_core::recovery::restore::{Consent, FolderMerge, Obstacle};
use kms_core::regional::{KeyStamps, Stamp};

/// What a source shows of the beginning of its replica.
#[derive(Clone, Copy, Debug)]
enum Past {
    /// The resource is the one that a caller has created.
    Original,
    /// A restore below level 9 has given it this creation time, and no lineage.
    RestoredAt(u64),
    /// A caller has created it in a Region whose backup was still to return, so it has no base.
    Awaited,
    /// 0.3 has recovered it without stamps after its restore, or has created it as awaited. It has no base and no mark.
    Ageless,
    /// A version without stamps has written the source at this time.
    Unstamped(u64),
}

/// The former replica begins at 6 and its successor at 15. The former one gives access from 200 on.
const PASTS: [Past; 4] = [Past::Original, Past::RestoredAt(10), Past::RestoredAt(250), Past::Awaited];

/// Returns each past of the former replica, with a successor that has returned from a backup and with one that has not.
fn cases() -> impl Iterator<Item = (bool, Past)> {
    PASTS.into_iter().flat_map(|past| [(false, past), (true, past)])
}

impl Past {
    fn of(self, backup: KeyBackup) -> KeyBackup {
        match self {
            Self::Original => backup,
            Self::RestoredAt(time) => KeyBackup {
                record: KeyRecord { created_at: at(time), ..KeyRecord::clone(&backup.record) }.into(),
                ..backup
            },
            Self::Unstamped(time) => KeyBackup { stamps: Some(KeyStamps::since(Stamp::at(at(time)))), ..backup },
            Self::Awaited => {
                let mut backup = Self::Ageless.of(backup);
                backup.stamps.as_mut().unwrap().mark_awaited();
                backup
            }
            Self::Ageless => {
                let stamps = backup.stamps.map(|it| KeyStamps { base: Stamp::UNKNOWN, listed: Stamp::UNKNOWN, ..it });
                KeyBackup { stamps, ..backup }
            }
        }
    }
}

impl Site {
    /// Applies a caller's request after every entry of the control log.
    fn acknowledge(&mut self, body: RegionalBody) {
        self.log.now += 1;
        let outcome = self.state.apply(&RegionalCommand { at: at(self.log.now), body }).outcome;
        assert!(!matches!(outcome, RegionalOutcome::Refused(_)), "{outcome:?}");
    }

    fn add_grant_and_alias(&mut self, n: u16) {
        let (account, name) = (self.state.key(&key()).unwrap().account, alias(n));
        self.acknowledge(RegionalBody::CreateAlias(SetAlias { account, name, target: key(), alias_limit: 9 }));
        self.acknowledge(grants::grant(NewGrant { key_id: key(), ..grants::new_grant(n) }));
    }

    /// Returns a store whose replica has a policy, a tag, the grant 1 and the alias 1. The control log has its successor.
    fn with_former_replica(origin: Origin) -> Self {
        let mut site = Self::holding(b(), origin);
        site.acknowledge(RegionalBody::PutKeyPolicy(key(), "former".to_owned(), Default::default()));
        site.acknowledge(RegionalBody::Tag(key(), [("former".to_owned(), String::new())].into()));
        site.add_grant_and_alias(1);
        site.log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: site.log.added_at(&b()) });
        match origin {
            Origin::External => site.replicate_without_boxes(),
            _ => site.log.replicate(),
        }
        site
    }

    fn give_access(&mut self) {
        self.acknowledge(RegionalBody::PutKeyPolicy(key(), "later".to_owned(), Default::default()));
        self.acknowledge(RegionalBody::Tag(key(), [("later".to_owned(), String::new())].into()));
        self.acknowledge(RegionalBody::EnableKey(key()));
        self.add_grant_and_alias(2);
    }

    fn import_again(&mut self) {
        let (material, import_type) =
            (NewMaterial { material_id: material(1), wrapped: vec![1] }, ImportType::ExistingKeyMaterial);
        let body = ImportMaterial { key_id: key(), material, import_type, expires_at: None, description: None };
        self.acknowledge(RegionalBody::ImportMaterial(Box::new(body)));
    }

    fn policy(&self) -> &str {
        &self.state.key(&key()).unwrap().policy
    }
}

fn alias(n: u16) -> AliasName {
    AliasName::parse(&format!("alias/{n}")).unwrap()
}

#[test]
fn a_new_replica_gets_only_the_later_requests_that_give_no_access() {
    for origin in [Origin::AwsKms, Origin::External] {
        let mut site = Site::with_former_replica(origin);
        site.give_access();
        site.acknowledge(RegionalBody::DisableKey(key()));
        assert!(!site.settle());

        let record = site.state.key(&key()).unwrap();
        assert_eq!((record.created_at, site.policy(), record.tags.len()), (site.log.added_at(&b()), "", 0));
        assert_eq!((site.state.aliases_of(&key()).count(), site.state.grants_of(&key(), None).count()), (0, 0));
        let expected = if origin == Origin::External { KeyState::PendingImport } else { KeyState::Disabled };
        assert_eq!((record.state(), site.has_material()), (expected, origin == Origin::AwsKms));
    }
}

#[test]
fn a_backup_of_the_older_copy_changes_nothing_once_the_region_has_caught_up() {
    for gives_access in [true, false] {
        let mut site = Site::with_former_replica(Origin::AwsKms);
        if gives_access {
            site.give_access();
        }
        let backup = site.back_up();
        site.settle();
        assert_eq!(site.policy(), "");
        let store = site.state.clone();
        site.restore(&backup);
        assert_eq!(site.state, store);
    }
}

/// Returns a former replica that has given access, and its successor. The control log has lost their key, and the primary
/// Region has returned it. With `was_restored`, the successor had returned from a backup before that access was given.
fn both_set_aside(was_restored: bool) -> [Site; 2] {
    let mut former = Site::with_former_replica(Origin::External);
    let [mut primary, mut successor] = [a(), b()].map(|region| {
        let mut site = Site { log: Log { state: former.log.state.clone(), ..former.log }, ..Site::new(region) };
        site.settle();
        site
    });
    let mut lose_key = |site: &mut Site, now| {
        primary.log = Log { now, ..Site::new(a()).log };
        primary.log.does(&a(), primary.return_command().unwrap());
        primary.settle();
        site.log = Log { state: primary.log.state.clone(), ..primary.log };
    };
    if was_restored {
        let backup = successor.back_up();
        lose_key(&mut successor, 100);
        successor.state = RegionalState::default();
        successor.restore(&backup);
    }
    former.log.now = 200;
    former.give_access();
    [former, successor].map(|mut site| {
        lose_key(&mut site, 300);
        assert!(site.settle());
        site
    })
}

impl Site {
    /// Returns a backup of a replica that is set aside, as if the key set still named it.
    fn back_up_as_holder(&self) -> KeyBackup {
        KeyBackup { set: self.log.state.key_set(&key()).cloned(), ..self.back_up() }
    }

    /// Lets a source join, and checks the replica before and after the rest of its restore.
    #[track_caller]
    fn gets_no_access_with(&mut self, backup: &KeyBackup, case: impl std::fmt::Debug) {
        for steps in [1, 20] {
            self.restore_for(backup, steps);
            assert!(!self.settle());
            let tags = self.state.key(&key()).unwrap().tags.len();
            let lists = (self.state.aliases_of(&key()).count(), self.state.grants_of(&key(), None).count());
            assert_eq!((self.policy(), tags, lists), ("", 0, (0, 0)), "{case:?}, after {steps} steps");
        }
    }
}

#[test]
fn a_deleted_replica_that_is_set_aside_gives_no_access_to_a_successor_that_joins() {
    for was_restored in [false, true] {
        let [mut former, successor] = both_set_aside(was_restored);
        former.gets_no_access_with(&successor.back_up_as_holder(), was_restored);
    }
}

#[test]
fn a_deleted_replica_that_joins_gives_no_access_to_a_successor_that_is_set_aside() {
    for case @ (was_restored, past) in cases() {
        let [former, mut successor] = both_set_aside(was_restored);
        successor.gets_no_access_with(&past.of(former.back_up_as_holder()), case);
    }
}

#[test]
fn a_deleted_replica_that_has_joined_gives_no_access_to_an_older_copy_with_its_successor() {
    for case @ (was_restored, past) in cases() {
        let [mut former, successor] = both_set_aside(was_restored);
        let backup = past.of(former.back_up_as_holder());
        former.state = RegionalState::default();
        former.restore(&backup);
        former.state = successor.state;
        former.gets_no_access_with(&backup, case);
    }
}

#[test]
fn a_deleted_replica_that_has_joined_loses_its_access_to_a_backup_of_its_successor() {
    for case @ (was_restored, past) in cases() {
        let [mut former, successor] = both_set_aside(was_restored);
        let backup = past.of(former.back_up_as_holder());
        former.state = RegionalState::default();
        former.restore(&backup);
        assert_eq!(former.policy(), "later");
        former.gets_no_access_with(&successor.back_up_as_holder(), case);
        former.gets_no_access_with(&backup, case);
    }
}

#[test]
fn a_policy_without_a_stamp_does_not_get_the_time_at_which_its_replica_joins() {
    let [mut former, successor] = both_set_aside(false);
    let backup = KeyBackup {
        stamps: Some(KeyStamps::default()),
        aliases: Vec::new(),
        grants: Vec::new(),
        ..former.back_up_as_holder()
    };
    former.state = RegionalState::default();
    former.restore(&backup);
    assert_eq!(former.policy(), "later");
    former.gets_no_access_with(&successor.back_up_as_holder(), ());
}

#[test]
fn a_folder_keeps_a_successor_apart_from_a_deleted_replica_that_was_restored_later() {
    let [former, successor] = both_set_aside(false).map(|site| site.back_up_as_holder());
    let files = [Past::RestoredAt(250).of(former.clone()), former, successor];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut folder = FolderMerge::default();
        for file in order.map(|at| &files[at]) {
            folder.add(Cells::of_key(file, file.stamps.as_ref().unwrap()));
        }
        let key = folder.finish().keys.remove(0);
        assert_eq!((&*key.record.policy, key.aliases.len(), key.grants.len()), ("", 0, 0), "{order:?}");
    }
}

#[test]
fn a_source_without_stamps_is_no_successor_because_it_was_restored_once() {
    let [mut site, _] = both_set_aside(false);
    let earlier = Past::RestoredAt(100).of(Site::with_former_replica(Origin::External).back_up_as_holder());
    let earlier =
        KeyBackup { stamps: Some(KeyStamps::since(Stamp::at(at(150)))), set: site.back_up_as_holder().set, ..earlier };
    let later = Past::RestoredAt(250).of(site.back_up_as_holder());
    site.state = RegionalState::default();
    site.restore(&later);
    assert!(site.restore_answering(&earlier, in_doubt::Has::Same));
    assert_eq!((site.policy(), site.state.grants_of(&key(), None).count()), ("later", 2));
}

#[test]
fn a_restore_that_only_adds_does_not_cost_a_successor_its_own_grants() {
    let [mut former, mut successor] = both_set_aside(false);
    successor.log.now = 250;
    successor.import_again();
    successor.add_grant_and_alias(3);
    let [backup, later] = [&former, &successor].map(Site::back_up_as_holder);
    former.state = RegionalState::default();
    former.restore(&backup);

    assert!(former.restore_with(&later, 20, Consent::NotAsked, Some(&Obstacle::Changed)).is_some());
    assert_eq!(former.policy(), "later");
    former.restore(&later);
    assert_eq!(former.state.aliases_of(&key()).collect::<Vec<_>>(), [&alias(3)]);
    assert!(former.state.grants_of(&key(), None).eq(successor.state.grants_of(&key(), None)));
}

#[test]
fn a_successor_replaces_a_restored_deleted_replica() {
    let [mut former, successor] = both_set_aside(false);
    let [backup, later] = [&former, &successor].map(Site::back_up_as_holder);
    former.state = RegionalState::default();
    former.restore(&backup);

    former.gets_no_access_with(&later, ());
}

#[test]
fn a_replica_is_no_successor_of_itself_whatever_its_sources_show() {
    for (first, second) in PASTS.into_iter().flat_map(|first| PASTS.map(|second| (first, second))) {
        let [mut site, _] = both_set_aside(false);
        let earlier = first.of(site.back_up_as_holder());
        let now = std::mem::replace(&mut site.log.now, 260);
        site.acknowledge(RegionalBody::PutKeyPolicy(key(), "last".to_owned(), Default::default()));
        site.add_grant_and_alias(3);
        site.log.now = now;
        let later = second.of(site.back_up_as_holder());
        for order in [[&earlier, &later], [&later, &earlier]] {
            let mut site = Site { log: Log { state: site.log.state.clone(), ..site.log }, ..Site::new(b()) };
            for backup in order {
                site.restore(backup);
            }
            let grants = site.state.grants_of(&key(), None).count();
            assert_eq!((site.policy(), grants), ("last", 3), "{first:?}, {second:?}");
        }
    }
}

#[test]
fn material_that_the_older_copy_imports_again_stays() {
    let mut site = Site::with_former_replica(Origin::External);
    site.import_again();
    assert!(!site.settle());
    assert_eq!((site.state.key(&key()).unwrap().state(), site.policy()), (KeyState::Enabled, ""));
}
