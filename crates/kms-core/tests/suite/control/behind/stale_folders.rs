//! Below format level 9 no position shows that a folder is stale, but the control log may still contradict it.

use super::*;
use kms_core::control::{Position, ReportPositions};
use kms_core::recovery::backup_folder::lacks_import;
use kms_core::recovery::restore::{FolderMerge, Obstacle, Preference};
use kms_core::regional::RegionalChange;

pub(super) fn has_no_stamp(row: &RegionalChange) -> bool {
    !matches!(
        row,
        RegionalChange::PutStamps(..) | RegionalChange::PutUnstampedUntil(_) | RegionalChange::PutRemoval(..)
    )
}

impl Site {
    /// Lets the store write a new generation without stamps.
    pub(super) fn open_folder(&mut self) {
        let (mut generation, mut full) =
            (Generation::new(self.store_since, self.generations.is_empty()), RegionalState::default());
        self.state.rows().filter(has_no_stamp).for_each(|row| full.absorb(&row));
        generation.full(at(self.log.now), &full);
        self.generations.push(generation);
    }

    pub(super) fn folder(&self) -> (KeyBackup, Terms) {
        self.folder_since(self)
    }

    /// Returns the folder of an `earlier` time, to which a later store has added its generation.
    pub(super) fn folder_since(&self, earlier: &Self) -> (KeyBackup, Terms) {
        let (mut merge, (file, terms)) = (FolderMerge::default(), self.file());
        let later = self.generations[earlier.generations.len()..].last();
        earlier.generations.iter().chain(later).for_each(|it| merge.add_generation(it));
        merge.add_key_set(file.set.unwrap());
        let source = merge.finish();
        let saved = source.keys.into_iter().find(|it| it.record.key_id == key()).unwrap();
        (saved, Terms { stamping: Stamping::Folder, is_folder: true, lost_imports: source.lost_imports, ..terms })
    }

    fn report_position(&mut self) {
        let reached = vec![Position { generation: 1, batch: 1, began: at(self.log.now), at: at(self.log.now) }];
        let report = ReportPositions { reached, ..Default::default() };
        self.log.does(&a(), ControlBody::Recovery(RecoveryBody::ReportPositions(report)));
    }

    pub(super) fn lacks_import(&self) -> bool {
        lacks_import(&a(), (&self.state, &self.log.state), self.started)
    }

    pub(super) fn prefer(&mut self, side: Preference, (saved, terms): &(KeyBackup, Terms)) -> (Option<Obstacle>, bool) {
        self.restore(&(saved.clone(), Terms { preference: Some(side), ..terms.clone() }))
    }
}

#[test]
fn the_operator_decides_once_between_a_stale_folder_and_a_request_without_a_majority() {
    let requests = [
        RegionalBody::DisableKey(key()),
        delete(key(), Some(500)),
        policy("other"),
        RegionalBody::SetDescription(key(), "other".into()),
        RegionalBody::Tag(key(), [("new".into(), String::new())].into()),
        RegionalBody::Untag(key(), ["old".into()].into()),
    ];
    for request in requests {
        let mut site = Site::new(Origin::AwsKms, FormatLevel::COPIES);
        site.does(RegionalBody::Tag(key(), [("old".into(), String::new())].into()));
        site.edit(request);
        let (in_folder, (saved, terms)) = (site.record(key()).clone(), site.folder());
        site.lose_disk();
        let (in_log, folder) = (site.record(key()).clone(), site.folder());
        assert_eq!(site.restore(&folder), (Some(Obstacle::Dispute), true));
        let elsewhere = (saved, Terms { stamping: Stamping::Missed, ..terms });
        assert_eq!(site.restore(&elsewhere), (Some(Obstacle::Dispute), true));
        assert_eq!(site.record(key()), &in_log);

        for (side, wanted) in [(Preference::Backup, in_folder), (Preference::Region, in_log)] {
            let mut site = site.clone();
            assert_eq!([site.prefer(side, &folder).0, site.restore(&folder).0], [None, None]);
            assert_eq!(KeyRecord { materials: wanted.materials.clone(), ..site.record(key()).clone() }, wanted);
        }
    }
}

#[test]
fn a_deletion_that_the_control_log_keeps_as_disabled_returns_without_a_question() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::COPIES);
    site.does(delete(key(), Some(500)));
    site.lose_disk();
    assert_eq!(site.restore(&site.folder()), (None, false));
    assert_eq!(site.record(key()).state(), KeyState::PendingDeletion);
}

#[test]
fn a_stale_folder_does_not_destroy_material_that_was_imported_again() {
    for stamping in [Stamping::Folder, Stamping::Missed] {
        let mut site = Site::new(Origin::External, FormatLevel::COPIES);
        let copy = site.copy();
        site.delete_import();
        let (saved, terms) = site.folder();
        site.does(import(key(), None));
        site.start(&copy, true, Vec::new());
        let stale = (saved, Terms { stamping, ..terms });
        assert_eq!(site.restore(&stale), (Some(Obstacle::Dispute), true));
        assert_eq!([site.prefer(Preference::Region, &stale), site.restore(&stale)], [(None, true), (None, true)]);
    }
}

#[test]
fn a_file_of_a_copy_that_never_caught_up_does_not_revive_a_deleted_import() {
    let mut site = Site::new(Origin::External, FormatLevel::COPIES);
    let (copy, _) = site.copy();
    site.delete_import();
    (site.state, site.log.now) = (copy, site.log.now + 10);
    let file = site.file();
    site.lose_disk();
    assert_eq!(site.restore(&file), (Some(Obstacle::UnexplainedImport(material(1))), false));
}

#[test]
fn a_store_lacks_a_lost_import_but_not_a_deleted_or_expired_one() {
    let expire: fn(&mut Site) = |site| {
        site.does(import(key(), Some(100)));
        site.log.now = 100;
        site.does(RegionalBody::ExpireMaterial { key_id: key(), material_id: material(1) });
    };
    for end in [Site::delete_import, expire] {
        for mut site in Site::at_both_levels(Origin::External) {
            let mut lost = site.clone();
            lost.lose_disk();
            end(&mut site);
            site.lose_disk();
            site.restore(&site.folder());
            assert_eq!([lost.lacks_import(), site.lacks_import()], [true, false]);
        }
    }
}

#[test]
fn positions_replace_the_evidence_of_imports() {
    let mut site = Site::new(Origin::External, FormatLevel::LATEST);
    site.report_position();
    site.lose_disk();
    assert!(!site.lacks_import());
}

#[test]
fn what_an_older_copy_writes_after_the_upgrade_undoes_no_request() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::LATEST);
    let copied = KeyBackup::of_resource(site.state.key(&single()).unwrap(), None, None);
    site.report_position();
    site.does(RegionalBody::DisableKey(single()));
    site.log.now += 10;
    site.restore(&(copied, site.file().1));
    assert_eq!(site.record(single()).state(), KeyState::Disabled);
}
