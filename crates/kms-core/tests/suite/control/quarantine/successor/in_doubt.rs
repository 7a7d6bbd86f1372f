//! Data from below format level 9 does not show whether two resources are one replica.

use super::*;
use crate::control::earlier_versions::kept_at;
use Past::{Ageless, Awaited, RestoredAt, Unstamped};
use kms_core::control::{ControlChange, KeySet};
use kms_core::recovery::behind::Baseline;
use kms_core::recovery::restore::Batch;
use kms_core::regional::{Lifecycle, RegionalChange};
use std::sync::Arc;

/// What has happened to the replica that gives access from 200 on.
const GIVERS: [&[Past]; 8] = [
    &[],
    &[RestoredAt(10)],
    &[RestoredAt(250)],
    &[Awaited],
    &[Awaited, RestoredAt(250)],
    &[Ageless],
    &[Ageless, RestoredAt(250)],
    &[Unstamped(220)],
];
/// What has happened to a successor that has begun at 15.
const SUCCESSORS: [&[Past]; 6] = [
    &[],
    &[RestoredAt(100)],
    &[RestoredAt(260)],
    &[Unstamped(50)],
    &[Unstamped(50), RestoredAt(100)],
    &[RestoredAt(100), Unstamped(150)],
];
const LEVELS: [FormatLevel; 2] = [FormatLevel::STAMPS, FormatLevel::LATEST];

/// The policy, and the numbers of tags, aliases and grants.
type Access<'a> = (&'a str, usize, usize, usize);
const OF_SUCCESSOR: Access<'_> = ("own", 0, 1, 1);
const OF_GIVER: Access<'_> = ("later", 2, 2, 2);

/// Which replica a source has, as the operator knows.
#[derive(Clone, Copy, Debug)]
pub(super) enum Has {
    Same,
    Deleted,
    Successor,
}

impl Site {
    /// Restores a key as an operator who answers only if asked. Returns whether the restore has asked.
    pub(super) fn restore_answering(&mut self, backup: &KeyBackup, source: Has) -> bool {
        let has_ended = (0..20).any(|_| {
            let plan = self.plan(backup, Consent::Given);
            if let Some(Obstacle::Kinship { stored, offered }) = plan.report.obstacle {
                assert!(plan.step.is_none(), "an open question changes nothing");
                assert!(self.answer.is_none(), "one answer is enough");
                self.answer = Some(match source {
                    Has::Same => Answer::SameReplica,
                    Has::Deleted => Answer::NewReplica(stored.seen_at),
                    Has::Successor => Answer::NewReplica(offered.seen_at),
                });
            }
            self.restore_for(backup, 1).is_some()
        });
        assert!(has_ended && !self.settle());
        self.answer.take().is_some()
    }

    /// Returns an empty Region in a cluster that has the key, and awaits the Region's backup.
    fn awaited() -> Self {
        let [mut site, _] = both_set_aside(false);
        site.state = RegionalState::default();
        site
    }

    /// Returns such a Region after the version of a level has restored a backup, and the upgrade is finished.
    fn restored_at(level: FormatLevel, backup: &KeyBackup) -> Self {
        let mut site = Self::awaited();
        site.restore(backup);
        site.drop_what_is_later_than(level);
        site
    }

    fn drop_what_is_later_than(&mut self, level: FormatLevel) {
        if level >= FormatLevel::EVIDENCE {
            return;
        }
        let stamps = self.state.stamps(self.state.key(&key()).unwrap()).into_owned();
        self.state.absorb(&RegionalChange::PutStamps(key(), KeyStamps { lineage: None, ..stamps }.into()));

        let mut set = KeySet::clone(self.log.state.key_set(&key()).unwrap());
        let holder = set.holders.get_mut(&self.region).unwrap();
        holder.kept = holder.kept.take().map(|kept| kept_at(level, kept));
        self.log.state.absorb(&ControlChange::PutKeySet(set.into()));
    }

    fn set_level(&mut self, level: FormatLevel) {
        self.log.state.absorb(&ControlChange::PutFormatLevel(level));
    }

    /// Replaces the store with the one that has made a backup.
    fn put_back(&mut self, backup: &KeyBackup) {
        self.state = RegionalState::default();
        backup.clone().rows().for_each(|row| self.state.absorb(&row));
    }

    fn access(&self) -> Access<'_> {
        let (store, tags) = (&self.state, self.state.key(&key()).unwrap().tags.len());
        (self.policy(), tags, store.aliases_of(&key()).count(), store.grants_of(&key(), None).count())
    }
}

fn after(pasts: &[Past], backup: KeyBackup) -> KeyBackup {
    pasts.iter().fold(backup, |backup, past| past.of(backup))
}

fn giver(pasts: &[Past]) -> KeyBackup {
    after(pasts, both_set_aside(false)[0].back_up_as_holder())
}

/// Returns a backup of the giver from before 200.
fn earlier(pasts: &[Past]) -> KeyBackup {
    after(pasts, KeyBackup { set: giver(&[]).set, ..Site::with_former_replica(Origin::External).back_up() })
}

fn successor(pasts: &[Past]) -> KeyBackup {
    let [_, mut site] = both_set_aside(false);
    site.log.now = 30;
    site.acknowledge(RegionalBody::PutKeyPolicy(key(), "own".to_owned(), Default::default()));
    site.import_again();
    site.add_grant_and_alias(3);
    after(pasts, site.back_up_as_holder())
}

/// Checks each pair of pasts at each level, and names all cases that fail.
fn for_all(others: &[&[Past]], check: impl Fn(&[Past], &[Past], FormatLevel) + std::panic::RefUnwindSafe) {
    let pairs = GIVERS.into_iter().flat_map(|one| others.iter().map(move |other| (one, *other)));
    let cases = pairs.flat_map(|(one, other)| LEVELS.map(|level| (one, other, level)));
    let failed: Vec<_> = cases.filter(|it| std::panic::catch_unwind(|| check(it.0, it.1, it.2)).is_err()).collect();
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn a_restored_successor_gets_no_access_from_any_backup_of_the_deleted_replica() {
    for_all(&SUCCESSORS, |former, later, level| {
        let mut site = Site::restored_at(level, &successor(later));
        site.restore_answering(&earlier(&[]), Has::Deleted);
        site.restore_answering(&giver(former), Has::Deleted);
        assert_eq!(site.access(), OF_SUCCESSOR);
        site.lose_disk();
        site.restore_answering(&giver(former), Has::Deleted);
        assert_eq!(site.access(), ("own", 0, 0, 0));
        site.restore_answering(&successor(later), Has::Same);
        assert_eq!(site.access(), OF_SUCCESSOR);
    });
}

#[test]
fn a_restored_deleted_replica_loses_its_access_to_a_backup_of_its_successor() {
    for_all(&SUCCESSORS, |former, later, level| {
        let mut site = Site::restored_at(level, &giver(former));
        for (backup, has) in [(successor(later), Has::Successor), (giver(former), Has::Deleted)] {
            site.restore_answering(&backup, has);
            assert_eq!((site.access(), site.has_material()), (OF_SUCCESSOR, true));
        }
    });
}

#[test]
fn an_older_copy_with_the_deleted_replica_gives_no_access_to_a_restored_successor() {
    for_all(&SUCCESSORS, |former, later, level| {
        let mut site = Site::restored_at(level, &successor(later));
        site.settle();
        let folder = site.back_up();
        site.put_back(&giver(former));
        assert!(!site.settle());
        assert_eq!(site.access(), ("own", 0, 0, 0));
        site.restore(&folder);
        site.restore_answering(&giver(former), Has::Deleted);
        assert_eq!(site.access(), OF_SUCCESSOR);
    });
}

#[test]
fn a_successor_gets_no_access_if_either_replica_is_set_aside() {
    for_all(&SUCCESSORS, |former, later, _| {
        let (former, later) = (giver(former), successor(later));
        for (stored, restored) in [(&former, &later), (&later, &former)] {
            let mut site = Site::awaited();
            site.put_back(stored);
            for backup in [restored, &former] {
                site.restore_answering(backup, if *backup == later { Has::Successor } else { Has::Deleted });
                assert_eq!(site.access(), OF_SUCCESSOR);
            }
        }
    });
}

/// Returns the keys of a folder with these files, in the order of their restore.
fn folder(files: [&KeyBackup; 2]) -> Vec<KeyBackup> {
    let mut folder = FolderMerge::default();
    for file in files {
        folder.add(Cells::of_key(file, file.stamps.as_ref().unwrap()));
        folder.add_key_set(file.set.clone().unwrap());
    }
    let source = folder.finish();
    let key = |batch| {
        let Batch::Keys(keys) = batch else { return None };
        let [(key, _)] = <[_; 1]>::try_from(keys).unwrap();
        Some(key)
    };
    source.batches([], true, &Default::default()).filter_map(key).collect()
}

#[test]
fn a_folder_with_both_replicas_never_gives_the_access_of_the_deleted_one() {
    for_all(&SUCCESSORS, |former, later, _| {
        let (former, later) = (giver(former), successor(later));
        for files in [[&former, &later], [&later, &former]] {
            let mut site = Site::awaited();
            for key in folder(files) {
                site.restore_answering(&key, Has::Deleted);
                assert_eq!(site.access(), OF_SUCCESSOR);
            }
        }
    });
}

#[test]
fn one_replica_keeps_its_later_requests_in_any_order() {
    let pasts: [&[Past]; 4] = [&[], &[RestoredAt(100)], &[Unstamped(50)], &[Unstamped(50), RestoredAt(100)]];
    for_all(&pasts, |later, first, _| {
        let (first, later) = (earlier(first), giver(later));
        for order in [[&first, &later], [&later, &first]] {
            let [mut files, mut merged, mut set_aside] = [(); 3].map(|()| Site::awaited());
            for backup in order {
                files.restore_answering(backup, Has::Same);
            }
            for backup in folder(order) {
                merged.restore_answering(&backup, Has::Same);
            }
            set_aside.put_back(order[0]);
            set_aside.restore_answering(order[1], Has::Same);
            for (name, mut site) in [("files", files), ("folder", merged), ("set aside", set_aside)] {
                assert_eq!(site.access(), OF_GIVER, "{name}");
                for backup in order {
                    assert!(!site.restore_answering(backup, Has::Same), "{name}");
                }
                assert_eq!(site.access(), OF_GIVER, "{name}");
            }
        }
    });
}

#[test]
fn a_successor_that_lists_nothing_after_a_lost_disk_replaces_a_restored_deleted_replica() {
    for_all(&[&[], &[RestoredAt(100)]], |former, later, level| {
        let mut lost = Site::restored_at(level, &successor(later));
        lost.lose_disk();
        let mut site = Site::awaited();
        site.log.now = 400;
        site.restore(&giver(former));
        site.restore_answering(&lost.back_up(), Has::Successor);
        assert_eq!(site.access(), ("own", 0, 0, 0));
    });
}

#[test]
fn the_first_part_of_such_a_successor_revokes_all_grants_of_the_deleted_replica() {
    let [mut lost, mut site] = [Site::awaited(), Site::awaited()];
    lost.restore(&successor(&[]));
    lost.lose_disk();
    lost.import_again();
    lost.add_grant_and_alias(0);
    site.log.now = 400;
    site.restore(&giver(&[]));
    site.restore(&KeyBackup { more: true, ..lost.back_up() });
    assert_eq!(site.access(), OF_SUCCESSOR);
}

#[test]
fn a_restore_that_stops_after_the_first_part_of_a_successor_leaves_no_grant_of_the_deleted_replica() {
    for_all(&SUCCESSORS, |former, later, level| {
        let mut first = KeyBackup { more: true, ..successor(later) };
        Arc::make_mut(&mut first.grants[0]).grant_id = kms_types::GrantId::from_bytes([0; 32]);
        let second = KeyBackup { part: 1, ..successor(later) };
        let (restored, mut set_aside) = (Site::restored_at(level, &giver(former)), Site::awaited());
        set_aside.put_back(&giver(former));
        for mut site in [restored, set_aside] {
            for (part, grants) in [(&first, 1), (&first, 1), (&second, 2), (&first, 2)] {
                site.restore_answering(part, Has::Successor);
                assert_eq!(site.access(), ("own", 0, 1, grants));
            }
        }
    });
}

#[test]
fn an_older_copy_that_counts_as_deleted_stays_disabled_and_revokes_no_grant_of_the_restored_replica() {
    let mut site = Site::restored_at(FormatLevel::STAMPS, &earlier(&[Unstamped(50)]));
    let (folder, mut copy) = (site.back_up(), earlier(&[Unstamped(100)]));
    Arc::make_mut(&mut copy.record).lifecycle = Lifecycle::Disabled;
    site.put_back(&copy);
    assert!(!site.settle());
    site.restore(&folder);
    assert_eq!((site.access(), site.state.key(&key()).unwrap().state()), (("former", 1, 1, 1), KeyState::Disabled));
}

#[test]
fn a_later_source_that_looks_like_the_store_still_keeps_a_revoked_grant_out() {
    let mut site = Site::restored_at(FormatLevel::STAMPS, &earlier(&[Unstamped(50)]));
    for backup in [earlier(&[Unstamped(240)]), giver(&[Unstamped(220)])] {
        site.restore_answering(&backup, Has::Same);
    }
    assert_eq!(site.access(), ("former", 1, 1, 1));
}

#[test]
fn a_backup_of_a_successor_that_was_recovered_without_stamps_outranks_the_deleted_replica() {
    let later = successor(&[]);
    let stamps = Some(KeyStamps { listed: Stamp::at(later.record.created_at), ..KeyStamps::default() });
    let recovered = KeyBackup { stamps, ..later };
    for_all(&[&[], &[RestoredAt(100)]], |former, later, _| {
        let both = [giver(former), after(later, recovered.clone())];
        for order in [[0, 1], [1, 0]] {
            let mut site = Site::awaited();
            for at in order {
                site.restore_answering(&both[at], [Has::Deleted, Has::Successor][at]);
            }
            assert_eq!(site.access(), OF_SUCCESSOR, "{order:?}");
        }
    });
}

#[test]
fn a_restored_replica_that_is_recovered_without_stamps_keeps_its_policy_and_asks_about_earlier_grants() {
    for (has, lists) in [(Has::Deleted, 0), (Has::Same, 2)] {
        let mut site = Site::restored_at(FormatLevel::COPIES, &successor(&[Unstamped(50)]));
        site.lose_disk();
        assert!(site.restore_answering(&giver(&[Unstamped(220)]), has));
        assert_eq!(site.access(), ("own", 0, lists, lists));
    }
}

#[test]
fn no_answer_overrules_what_the_stamps_show() {
    let deleted = Answer::NewReplica(giver(&[]).record.created_at);
    for (first, answer, access) in [
        (successor(&[]), Answer::SameReplica, OF_SUCCESSOR),
        (successor(&[]), deleted, OF_SUCCESSOR),
        (earlier(&[]), deleted, OF_GIVER),
    ] {
        let mut site = Site { answer: Some(answer), ..Site::awaited() };
        site.restore(&first);
        site.restore(&giver(&[]));
        assert_eq!(site.access(), access);
    }
}

#[test]
fn a_successor_that_is_recovered_without_stamps_takes_only_its_own_backups() {
    for is_of_earlier_version in [false, true] {
        let mut site = Site::with_former_replica(Origin::AwsKms);
        let before = site.back_up_as_holder();
        site.give_access();
        let deleted = [before, site.back_up_as_holder()];
        site.set_level(FormatLevel::COPIES);
        site.settle();
        site.acknowledge(RegionalBody::PutKeyPolicy(key(), "own".to_owned(), Default::default()));
        site.add_grant_and_alias(3);
        let own = Unstamped(site.log.now).of(site.back_up());
        site.lose_disk();
        if is_of_earlier_version {
            let stamps = KeyStamps { listed: Stamp::at(site.log.added_at(&b())), ..KeyStamps::default() };
            site.state.absorb(&RegionalChange::PutStamps(key(), stamps.into()));
            let baseline = Baseline::take(&b(), (&site.state, &site.log.state), at(site.log.now), false);
            for body in baseline.corrections(&site.state, &site.log.state, false) {
                edit(&mut site.state, body);
            }
            assert!(baseline.corrections(&site.state, &site.log.state, false).is_empty());
        }
        site.set_level(FormatLevel::LATEST);
        for backup in deleted {
            site.restore(&backup);
            assert_eq!(site.access(), ("", 0, 0, 0), "{is_of_earlier_version}");
        }
        site.restore(&own);
        assert_eq!(site.access(), OF_SUCCESSOR);
    }
}

/// Returns the deleted replica as 0.2 and 0.3 have restored it from a source without stamps. It looks newer than its successor.
fn restored_givers() -> [KeyBackup; 3] {
    let pasts: [&[Past]; 3] = [
        &[Unstamped(220), RestoredAt(270)],
        &[RestoredAt(270), Unstamped(280)],
        &[Unstamped(220), Ageless, RestoredAt(270)],
    ];
    pasts.map(giver)
}

/// Returns a restored successor that 0.3 has recovered without stamps. It looks older than any other replica.
fn ageless_successor() -> KeyBackup {
    successor(&[Unstamped(50), Ageless, RestoredAt(260)])
}

#[test]
fn the_operator_decides_which_replica_is_the_new_one_if_the_deleted_one_looks_newer() {
    let mut pairs: Vec<_> =
        GIVERS.map(giver).into_iter().chain(restored_givers()).map(|it| (it, ageless_successor())).collect();
    pairs.extend(SUCCESSORS.into_iter().flat_map(|later| restored_givers().map(|it| (it, successor(later)))));
    let check = |[first, second]: [(&KeyBackup, Has); 2], level: Option<FormatLevel>| {
        let mut site = Site::awaited();
        match level {
            // The sources of that level have no stamps.
            Some(level @ FormatLevel::COPIES) => site = Site::restored_at(level, &Unstamped(290).of(first.0.clone())),
            Some(level) => site = Site::restored_at(level, first.0),
            None => site.put_back(first.0),
        }
        for (backup, has) in [second, first, second] {
            site.restore_answering(backup, has);
            assert_eq!((site.access(), site.has_material()), (OF_SUCCESSOR, true));
        }
        let own = site.back_up();
        site.lose_disk();
        assert_eq!(site.access(), ("own", 0, 0, 0));
        assert!(!site.restore_answering(&own, Has::Same));
        assert_eq!(site.access(), OF_SUCCESSOR);
    };
    let mut failed = Vec::new();
    for (n, (former, later)) in pairs.iter().enumerate() {
        let (former, later) = ((former, Has::Deleted), (later, Has::Successor));
        for level in [None, Some(FormatLevel::COPIES), Some(FormatLevel::STAMPS), Some(FormatLevel::LATEST)] {
            let orders = [[former, later], [later, former]].into_iter();
            let fails = orders.filter(|order| std::panic::catch_unwind(|| check(*order, level)).is_err());
            failed.extend(fails.map(|[first, _]| (n, level, first.1)));
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn a_replacement_outlasts_earlier_backups_and_undoes_no_later_request() {
    let mut site = Site::restored_at(FormatLevel::COPIES, &giver(&[Unstamped(220)]));
    let later = successor(&[Unstamped(50)]);
    site.answer = Some(Answer::NewReplica(later.record.created_at));
    site.log.now += 100;
    let before = Unstamped(site.log.now).of(site.back_up());
    site.acknowledge(RegionalBody::DisableKey(key()));
    for backup in [&later, &before] {
        site.restore(backup);
        assert_eq!((site.access(), site.state.key(&key()).unwrap().state()), (OF_SUCCESSOR, KeyState::Disabled));
    }
    site.log.now += 100;
    site.acknowledge(RegionalBody::PutKeyPolicy(key(), "strict".to_owned(), Default::default()));
    site.restore(&later);
    assert_eq!(site.access(), ("strict", 0, 1, 1));
}

#[test]
fn an_answer_that_names_neither_replica_leaves_the_question_open() {
    let mut site = Site { answer: Some(Answer::NewReplica(at(1))), ..Site::awaited() };
    site.restore(&ageless_successor());
    let Some(Obstacle::Kinship { stored, .. }) = site.plan(&giver(&[]), Consent::Given).report.obstacle else {
        panic!("the restore asks")
    };
    assert_eq!(stored.to_string().parse(), Ok(stored));
}
