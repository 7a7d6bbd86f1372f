//! The generations of a backup folder, with stamps and without, and the restore of their merge.

use super::restored::{Backup, LEVELS, grant, restore_with, rows};
use super::{
    Region, account, alias, at, create, create_alias, create_replica, delete_at, imports, install, key, material,
    multi, policy, rotate, tag, update_alias,
};
use kms_core::control::{ControlState, FormatLevel, KeptProperties};
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::recovery::backup_folder::keys_without_backup;
use kms_core::recovery::legacy::Generation;
use kms_core::recovery::merge::Cells;
use kms_core::recovery::restore::{Consent, FolderMerge, KeyReport, Replay, Stamping, Terms};
use kms_core::regional::{
    CreateReplica, ExpectMaterial, KeyRecord, KeyStamps, Lifecycle, NewGrant, RegionalBody, RegionalChange,
    RegionalState, Stamp,
};
use kms_types::{ImportType, KeyId, KeyState, Origin, RotationType};

/// A Region whose changes go into a folder.
struct Recorded {
    region: Region,
    folder: Folder,
}

struct Folder {
    /// The files that are complete.
    merge: FolderMerge,
    open: Open,
}

/// The files that the Region still writes to.
enum Open {
    Stamped(Replay),
    Unstamped(Generation),
}

impl Folder {
    fn write(&mut self, region: &Region, changes: &[RegionalChange], is_correction: bool) {
        let has_no_stamp = |row: &&RegionalChange| {
            !matches!(
                row,
                RegionalChange::PutStamps(..) | RegionalChange::DeleteStamps(_) | RegionalChange::PutRemoval(..)
            )
        };
        match &mut self.open {
            Open::Stamped(replay) => {
                for row in changes {
                    replay.absorb(row);
                    // A file has every key with its stamps, also those for which the store needs no row.
                    if let RegionalChange::PutKey(record) = row {
                        let stamps = region.state.stamps(record).into_owned();
                        replay.absorb(&RegionalChange::PutStamps(record.key_id, stamps.into()));
                    }
                }
            }
            Open::Unstamped(generation) => {
                changes
                    .iter()
                    .filter(has_no_stamp)
                    .for_each(|row| generation.change(at(region.now), row, is_correction));
            }
        }
    }

    fn full(&mut self, region: &Region) {
        match &mut self.open {
            Open::Stamped(replay) => {
                self.merge.add(std::mem::take(replay).cells(true));
                region.state.rows().for_each(|row| replay.absorb(&row));
            }
            Open::Unstamped(generation) => {
                let (keys, mut full) = (
                    KeyBackup::all(&crate::control::a(), &region.state, &ControlState::default()),
                    RegionalState::default(),
                );
                keys.iter().flat_map(KeyBackup::rows).for_each(|row| full.absorb(&row));
                generation.full(at(region.now), &full);
            }
        }
    }
}

impl Recorded {
    fn new(region: Region, level: FormatLevel) -> Self {
        let open = match level {
            FormatLevel::STAMPS => Open::Stamped(Replay::default()),
            _ => Open::Unstamped(Generation::new(at(0), true)),
        };
        let mut folder = Folder { merge: FolderMerge::default(), open };
        folder.full(&region);
        Self { region, folder }
    }

    fn in_both_formats(region: &Region) -> [Self; 2] {
        LEVELS.map(|level| Self::new(region.clone(), level))
    }

    #[track_caller]
    fn does(&mut self, body: RegionalBody) {
        let is_correction = matches!(body, RegionalBody::Merge(_));
        let (outcome, changes) = self.region.apply(body);
        assert_eq!(outcome, Ok(()));
        self.folder.write(&self.region, &changes, is_correction);
    }

    /// Starts the Region from an older copy, or with an empty disk.
    fn continue_on(&mut self, store: RegionalState) {
        self.region.now += 1;
        if let Open::Unstamped(generation) = &mut self.folder.open {
            let since = if store.key_count() == 0 { self.region.now } else { 0 };
            self.folder.merge.add(std::mem::replace(generation, Generation::new(at(since), false)).cells());
        }
        self.region.state = store;
        self.folder.full(&self.region);
    }

    fn read(&self) -> Backup {
        let (cells, level, stamping) = match &self.folder.open {
            Open::Stamped(replay) => (replay.cells(true), FormatLevel::STAMPS, Stamping::Recorded),
            Open::Unstamped(generation) => (generation.cells(), FormatLevel::COPIES, Stamping::Folder),
        };
        let mut merge = self.folder.merge.clone();
        merge.add(cells);
        let terms = Terms::new(BackupOrigin { taken_at: at(self.region.now), store_since: at(0) }, stamping);
        Backup { level, terms: Terms { is_certain: false, ..terms }, source: merge.finish() }
    }

    fn restore_from(&mut self, backup: &Backup) -> Vec<KeyReport> {
        restore_with(Consent::Given, &mut self.region, backup, |region, rows| self.folder.write(region, rows, true))
    }

    fn restore(&mut self) -> Vec<KeyReport> {
        self.restore_from(&self.read())
    }

    #[track_caller]
    fn assert_restore_changes_nothing(&mut self) {
        let before = rows(&self.region);
        self.restore();
        assert_eq!(rows(&self.region), before);
    }

    fn recover_replica(&mut self) {
        self.does(create_replica(multi()));
        self.does(install());
    }

    /// Gives a key an alias and a grant that stay, and one of each that a caller removes.
    fn add_and_remove(&mut self, key_id: KeyId) {
        for (n, name) in [(1, "kept"), (2, "deleted")] {
            self.does(create_alias(alias(name), key_id));
            self.does(super::grants::grant(NewGrant { key_id, ..super::grants::new_grant(n) }));
        }
        self.does(RegionalBody::DeleteAlias(account(), alias("deleted")));
        self.does(RegionalBody::DeleteGrant { key_id, grant_id: super::grants::new_grant(2).grant_id });
    }

    #[track_caller]
    fn assert_has_what_stayed(&self, key_id: KeyId) {
        let state = &self.region.state;
        assert_eq!(state.aliases_of(&key_id).collect::<Vec<_>>(), [&alias("kept")]);
        let grants: Vec<_> = state.grants_of(&key_id, None).map(|it| it.grant_id).collect();
        assert_eq!(grants, [super::grants::new_grant(1).grant_id]);
    }

    fn destroy_replica(&mut self) {
        self.does(delete_at(multi(), Some(1)));
        self.does(RegionalBody::BeginDeletion(multi()));
        self.does(RegionalBody::DestroyReplica { key_id: multi(), created_at: self.replica().created_at });
    }

    fn replica(&self) -> &KeyRecord {
        self.region.state.key(&multi()).unwrap()
    }

    fn is_held(&self, record: &KeyRecord) -> bool {
        record.deletion().is_some_and(|date| self.region.state.is_held(&date))
    }
}

#[test]
fn an_older_copy_gets_the_lost_changes_and_keeps_its_own() {
    let mut copy = Region::with_keys(3);
    copy.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    copy.does(create_alias(alias("moved"), key(1)));
    copy.does(create_alias(alias("deleted"), key(1)));
    for mut site in Recorded::in_both_formats(&copy) {
        site.does(policy(key(1), "strict"));
        site.does(tag(key(1), "lost"));
        site.does(RegionalBody::DisableKey(key(1)));
        site.does(RegionalBody::DeleteGrant { key_id: key(1), grant_id: grant(key(1), 1).grant_id });
        site.does(update_alias(alias("moved"), key(2)));
        site.does(RegionalBody::DeleteAlias(account(), alias("deleted")));
        site.does(policy(key(2), "lost"));
        site.does(delete_at(key(3), Some(5_000)));

        site.continue_on(copy.state.clone());
        site.does(tag(key(1), "later"));
        site.does(policy(key(2), "later"));
        site.restore();

        let region = &site.region;
        assert_eq!((&*region.key(1).policy, region.key(1).lifecycle), ("strict", Lifecycle::Disabled));
        assert_eq!(region.key(1).tags.keys().collect::<Vec<_>>(), ["later", "lost"]);
        assert_eq!(&*region.key(2).policy, "later");
        assert_eq!(region.key(3).lifecycle, Lifecycle::PendingDeletion { deletion_date: at(5_000), window_days: 7 });
        assert!(site.is_held(region.key(3)));
        assert_eq!(region.state.grant_count_of(&key(1)), 0);
        assert_eq!(region.state.aliases().map(|it| it.target).collect::<Vec<_>>(), [key(2)]);

        // A repeated restore undoes nothing, also when a property has its outdated value again.
        site.does(RegionalBody::EnableKey(key(1)));
        site.assert_restore_changes_nothing();
    }
}

#[test]
fn a_change_between_the_reading_of_the_folder_and_its_restore_is_kept() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(1)) {
        let copy = site.region.state.clone();
        site.does(policy(key(1), "lost"));
        site.does(RegionalBody::DisableKey(key(1)));
        site.continue_on(copy);
        let read = site.read();
        site.does(policy(key(1), "later"));
        site.restore_from(&read);
        assert_eq!((&*site.region.key(1).policy, site.region.key(1).lifecycle), ("later", Lifecycle::Disabled));
    }
}

#[test]
fn the_merge_has_the_keys_and_material_of_every_generation() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(1)) {
        let copy = site.region.state.clone();
        site.does(rotate(key(1), 7, RotationType::OnDemand, None));
        site.does(create(2));
        site.continue_on(copy);
        site.does(rotate(key(1), 8, RotationType::OnDemand, None));
        site.continue_on(RegionalState::default());
        site.does(create(3));
        let keys = site.read().source.keys;
        assert_eq!(keys.iter().map(|it| it.record.key_id).collect::<Vec<_>>(), [key(1), key(2), key(3)]);
        let versions: Vec<_> = keys[0].record.materials.iter().map(|it| it.material_id).collect();
        assert_eq!(versions, [1, 7, 8].map(|n| material(n).material_id));
    }
}

#[test]
fn a_destroyed_key_of_an_older_copy_gets_a_held_date_and_returns_only_by_name() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(1)) {
        let copy = site.region.state.clone();
        site.does(delete_at(key(1), Some(1)));
        site.does(RegionalBody::DestroyKey(key(1)));
        site.continue_on(copy);
        site.does(tag(key(1), "later"));
        site.restore();
        assert_eq!(site.region.key(1).state(), KeyState::PendingDeletion);
        assert!(site.is_held(site.region.key(1)));

        site.continue_on(RegionalState::default());
        site.restore();
        assert_eq!(site.region.state.key_count(), 0);
        let mut named = site.read();
        named.terms.brought_back.insert(key(1));
        site.restore_from(&named);
        assert_eq!(site.region.key(1).lifecycle, Lifecycle::Disabled);
        site.assert_restore_changes_nothing();
    }
}

#[test]
fn a_key_that_an_operator_has_brought_back_returns_after_a_lost_disk() {
    // Without stamps, the files of a later store do not show that a key was destroyed before it returned.
    for (level, is_later_store) in
        [(FormatLevel::COPIES, false), (FormatLevel::STAMPS, false), (FormatLevel::STAMPS, true)]
    {
        let mut site = Recorded::new(Region::with_keys(1), level);
        site.does(delete_at(key(1), Some(1)));
        site.does(RegionalBody::DestroyKey(key(1)));
        if is_later_store {
            site.continue_on(RegionalState::default());
        }
        let mut named = site.read();
        named.terms.brought_back.insert(key(1));
        site.restore_from(&named);
        site.continue_on(RegionalState::default());
        site.restore();
        assert_eq!(site.region.key(1).lifecycle, Lifecycle::Disabled);
    }
}

#[test]
fn changes_during_an_outage_of_the_folder_count_with_the_next_full_backup() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(1)) {
        let copy = site.region.state.clone();
        site.does(policy(key(1), "lost"));
        site.continue_on(copy);
        site.region.does(RegionalBody::DisableKey(key(1)));
        site.folder.full(&site.region);
        site.continue_on(RegionalState::default());
        site.restore();
        assert_eq!((&*site.region.key(1).policy, site.region.key(1).lifecycle), ("lost", Lifecycle::Disabled));
    }
}

#[test]
fn a_recovered_replica_gets_the_properties_that_the_control_log_lacked() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(0)) {
        site.recover_replica();
        site.does(policy(multi(), "strict"));
        site.does(RegionalBody::DisableKey(multi()));
        site.continue_on(RegionalState::default());
        site.recover_replica();
        site.restore();
        assert_eq!((&*site.replica().policy, site.replica().lifecycle), ("strict", Lifecycle::Disabled));
        site.assert_restore_changes_nothing();

        // The same for an older copy, which takes the properties in the control log.
        let copy = site.region.state.clone();
        site.does(policy(multi(), "kept"));
        let stamps = site.region.state.stamps(site.replica()).into_owned();
        let kept = KeptProperties::of(site.replica(), &stamps, FormatLevel::STAMPS).unwrap();
        site.does(policy(multi(), "last"));
        site.continue_on(copy);
        site.does(Cells::of_kept(site.replica(), &kept, &stamps).into());
        assert_eq!(&*site.replica().policy, "kept");
        site.restore();
        assert_eq!(&*site.replica().policy, "last");
    }
}

#[test]
fn an_older_copy_does_not_return_a_key_that_was_destroyed_while_the_folder_was_away() {
    let mut site = Recorded::new(Region::with_keys(1), FormatLevel::STAMPS);
    let copy = site.region.state.clone();
    site.region.does(delete_at(key(1), Some(1)));
    site.region.does(RegionalBody::DestroyKey(key(1)));
    site.folder.full(&site.region);
    site.continue_on(copy);
    site.continue_on(RegionalState::default());
    site.restore();
    assert_eq!(site.region.state.key_count(), 0);
}

#[test]
fn a_destruction_on_record_removes_a_key_unless_the_folder_has_a_later_key_state() {
    for was_brought_back in [false, true] {
        let mut site = Recorded::new(Region::with_keys(1), FormatLevel::STAMPS);
        let copy = site.region.state.clone();
        if was_brought_back {
            site.does(RegionalBody::DisableKey(key(1)));
        }
        site.continue_on(copy);
        site.does(RegionalBody::DestroyRecorded(key(1)));
        site.restore();
        assert_eq!(site.region.state.key_count(), usize::from(was_brought_back));
    }
}

#[test]
fn a_cancellation_outweighs_the_destruction_by_an_older_copy_that_has_missed_it() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(1)) {
        site.does(delete_at(key(1), Some(100)));
        let copy = site.region.state.clone();
        site.does(RegionalBody::CancelDeletion(key(1)));
        site.continue_on(copy);
        site.region.now = 100;
        site.does(RegionalBody::DestroyKey(key(1)));
        site.restore();
        assert_eq!(site.region.key(1).lifecycle, Lifecycle::Disabled);
        site.continue_on(RegionalState::default());
        site.restore();
        assert_eq!(site.region.key(1).lifecycle, Lifecycle::Disabled);
    }
}

#[test]
fn a_destroyed_replica_that_the_control_log_creates_again_is_unusable() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(0)) {
        site.recover_replica();
        site.destroy_replica();
        site.continue_on(RegionalState::default());
        site.recover_replica();
        site.restore();
        assert_eq!(site.replica().state(), KeyState::PendingDeletion);
        assert!(site.is_held(site.replica()));
    }
}

#[test]
fn a_destroyed_replica_that_the_control_log_creates_again_has_its_aliases_and_grants() {
    let mut site = Recorded::new(Region::with_keys(0), FormatLevel::STAMPS);
    site.recover_replica();
    site.add_and_remove(multi());
    site.destroy_replica();
    site.continue_on(RegionalState::default());
    site.recover_replica();
    site.restore();
    site.assert_has_what_stayed(multi());
    site.assert_restore_changes_nothing();
}

#[test]
fn a_destroyed_key_has_its_aliases_and_grants_when_an_operator_or_an_older_copy_keeps_it() {
    for is_named in [true, false] {
        let mut site = Recorded::new(Region::with_keys(1), FormatLevel::STAMPS);
        let copy = site.region.state.clone();
        site.add_and_remove(key(1));
        site.does(delete_at(key(1), Some(1)));
        site.does(RegionalBody::DestroyKey(key(1)));
        site.assert_restore_changes_nothing();
        if !is_named {
            site.continue_on(copy);
            site.does(RegionalBody::EnableKey(key(1)));
        }
        let mut read = site.read();
        read.terms.brought_back.extend(is_named.then_some(key(1)));
        site.restore_from(&read);
        site.assert_has_what_stayed(key(1));
    }
}

#[test]
fn a_destroyed_key_that_returns_takes_no_alias_from_a_later_key() {
    let mut site = Recorded::new(Region::with_keys(2), FormatLevel::STAMPS);
    site.add_and_remove(key(1));
    site.does(delete_at(key(1), Some(1)));
    site.does(RegionalBody::DestroyKey(key(1)));
    site.does(create_alias(alias("kept"), key(2)));
    site.continue_on(RegionalState::default());
    let mut named = site.read();
    named.terms.brought_back.insert(key(1));
    site.restore_from(&named);
    assert_eq!(site.region.state.aliases().map(|it| it.target).collect::<Vec<_>>(), [key(2)]);
}

#[test]
fn a_new_replica_gets_no_alias_or_grant_of_the_destroyed_one() {
    let mut site = Recorded::new(Region::with_keys(0), FormatLevel::STAMPS);
    site.recover_replica();
    site.add_and_remove(multi());
    site.destroy_replica();
    let RegionalBody::CreateReplica(body) = create_replica(multi()) else { unreachable!() };
    let created_at = at(site.region.now + 1);
    let stamps = KeyStamps::since(Stamp::at(created_at));
    site.does(RegionalBody::CreateReplica(Box::new(CreateReplica { created_at, stamps, ..*body })));
    let Open::Stamped(replay) = &site.folder.open else { unreachable!() };
    for has_full in [true, false] {
        let (keys, _) = replay.cells(has_full).into_rows(&ControlState::default());
        assert_eq!((keys[0].record.created_at, keys[0].aliases.len(), keys[0].grants.len()), (created_at, 0, 0));
    }
}

#[test]
fn a_replica_that_waits_for_its_material_gets_its_last_policy() {
    for mut site in Recorded::in_both_formats(&Region::with_keys(0)) {
        site.does(create_replica(multi()));
        site.does(policy(multi(), "strict"));
        site.continue_on(RegionalState::default());
        site.does(create_replica(multi()));
        site.restore();
        assert_eq!((&*site.replica().policy, site.replica().lifecycle), ("strict", Lifecycle::Creating));
    }
}

#[test]
fn a_replica_that_waits_for_its_material_gets_its_deletion_unless_that_was_cancelled() {
    for is_cancelled in [false, true] {
        let mut site = Recorded::new(Region::with_keys(0), FormatLevel::STAMPS);
        site.does(create_replica(multi()));
        site.does(delete_at(multi(), Some(5_000)));
        let read = site.read();
        if is_cancelled {
            site.does(RegionalBody::CancelDeletion(multi()));
        }
        // The control log has the stamp of the key state, and not its date.
        let stamps = site.region.state.stamps(site.replica()).into_owned();
        let RegionalBody::CreateReplica(body) = create_replica(multi()) else { unreachable!() };
        site.continue_on(RegionalState::default());
        site.does(RegionalBody::CreateReplica(Box::new(CreateReplica { stamps, ..*body })));
        site.restore_from(&read);
        let state = if is_cancelled { KeyState::Creating } else { KeyState::PendingDeletion };
        assert_eq!((site.replica().state(), site.is_held(site.replica())), (state, !is_cancelled));
    }
}

#[test]
fn a_rotation_in_an_older_copy_does_not_delete_material_that_was_imported_since() {
    let RegionalBody::CreateReplica(body) = create_replica(multi()) else { unreachable!() };
    let id = |n| material(n).material_id;
    let import = |n| imports::import_of(multi(), n, ImportType::ExistingKeyMaterial, None);
    let mut copy = Region::with_keys(0);
    copy.does(RegionalBody::CreateReplica(Box::new(CreateReplica { origin: Origin::External, ..*body })));
    for (n, pending) in [(1, false), (2, true)] {
        let (material_id, description) = (id(n), String::new());
        let body = ExpectMaterial { key_id: multi(), material_id, created_at: at(n.into()), description, pending };
        copy.does(RegionalBody::ExpectMaterial(Box::new(body)));
    }
    copy.does(import(1));
    for mut site in Recorded::in_both_formats(&copy) {
        site.does(import(2));
        site.continue_on(copy.state.clone());
        site.does(RegionalBody::SettleMaterial { key_id: multi(), material_id: id(2) });
        site.restore();
        let current = site.replica().current_material().unwrap();
        assert_eq!((site.replica().state(), current.material_id), (KeyState::Enabled, id(2)));
    }
}

#[test]
fn imported_material_that_was_deleted_is_deleted_from_an_older_copy_too() {
    for mut site in Recorded::in_both_formats(&imports::symmetric()) {
        site.does(imports::import(1, ImportType::NewKeyMaterial));
        site.does(imports::import(2, ImportType::NewKeyMaterial));
        let copy = site.region.state.clone();
        site.does(imports::delete(Some(2)));
        site.does(imports::delete(Some(1)));
        site.continue_on(copy);
        let (read, mut rows) = (site.read(), Vec::new());
        restore_with(Consent::Given, &mut site.region, &read, |_, changes| rows.extend_from_slice(changes));
        assert_eq!(rows[..2], [1, 2].map(|n| RegionalChange::DeleteMaterial(key(1), material(n).material_id)));
        assert_eq!((site.region.key(1).state(), site.region.key(1).materials.len()), (KeyState::PendingImport, 1));
    }
}

#[test]
fn a_restore_gets_only_what_the_store_lacks() {
    let mut region = Region::with_keys(2);
    region.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    for mut site in Recorded::in_both_formats(&region) {
        let body = super::grants::new_grant(2);
        site.does(super::grants::grant(body.clone()));
        site.continue_on(region.state.clone());
        let returning: Vec<_> = site.restore().into_iter().flat_map(|report| report.grants).collect();
        assert_eq!(returning, [body.grant_id]);
    }
}

#[test]
fn changes_without_their_full_backup_remove_no_alias_that_they_do_not_list() {
    let mut region = Region::with_keys(1);
    region.does(create_alias(alias("kept"), key(1)));
    let (mut copy, mut replay) = (region.clone(), Replay::default());
    region.state.absorb(&RegionalChange::PutUnstampedUntil(Stamp::at(at(5))));
    region.apply(policy(key(1), "strict")).1.iter().for_each(|row| replay.absorb(row));
    copy.does(replay.cells(false).into());
    assert_eq!((&*copy.key(1).policy, copy.state.aliases().count()), ("strict", 1));
}

#[test]
fn a_file_keeps_the_properties_of_a_deleted_key_that_returns_with_older_ones() {
    let mut region = Region::with_keys(1);
    let (mut copy, mut replay) = (region.clone(), Replay::default());
    region.does(policy(key(1), "strict"));
    region.state.rows().chain([RegionalChange::DeleteKey(key(1))]).for_each(|row| replay.absorb(&row));
    let stamps = RegionalChange::PutStamps(key(1), copy.state.stamps(copy.key(1)).into_owned().into());
    copy.state.rows().chain([stamps]).for_each(|row| replay.absorb(&row));
    copy.does(replay.cells(true).into());
    assert_eq!(&*copy.key(1).policy, "strict");
}

#[test]
fn a_key_is_without_backup_until_one_has_all_its_material() {
    let mut region = Region::with_keys(2);
    let count = |region: &Region, backed_up| keys_without_backup(&region.state, &ControlState::default(), backed_up);
    assert_eq!((count(&region, None), count(&region, Some(at(3)))), (2, 0));
    region.does(rotate(key(1), 7, RotationType::OnDemand, None));
    assert_eq!(count(&region, Some(at(3))), 1);
}
