//! Below format level 8, the control log shows that a Region lacks an import, but not whether a caller has deleted it.

use super::*;
use kms_core::recovery::legacy::presumed_expiries;
use kms_core::recovery::restore::Obstacle;
use kms_core::regional::{KeyStamps, RegionalChange, Stamp};

/// A key in a source, and the terms of its restore.
type Source = (KeyBackup, Terms);

/// Two ways to lose an import that the last recorded loss of the disk does not explain.
const LOSSES: [fn(&mut Site); 2] =
    [|site| (0..2).for_each(|_| site.lose_disk()), |site| site.start(&Copy::default(), true, Vec::new())];

impl Site {
    fn without_stamps() -> Self {
        Self::new(Origin::External, FormatLevel::COPIES)
    }

    pub(super) fn lose_disk(&mut self) {
        self.store_since = at(self.log.now + 1);
        let loss = RecoveryBody::KeepKeys { sealing_public_key: vec![1], wrapped: vec![1], store_lost: true };
        self.log.does(&a(), ControlBody::Recovery(loss));
        self.start(&Copy::default(), true, Vec::new());
    }

    pub(super) fn delete_import(&mut self) {
        self.does(RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: Some(material(1)) });
    }

    pub(super) fn presumed_expiries(&self) -> Vec<KeyId> {
        presumed_expiries(&a(), &self.state, &self.log.state).into_iter().collect()
    }

    pub(super) fn file(&self) -> Source {
        let saved = self.log.back_up(&a(), &self.state).into_iter().find(|it| it.record.key_id == key());
        let origin = BackupOrigin { taken_at: at(self.log.now), store_since: self.store_since };
        (saved.unwrap(), Terms::new(origin, Stamping::Missed))
    }

    /// Restores a source. Returns its obstacle, and whether the key is usable afterwards.
    pub(super) fn restore(&mut self, (saved, terms): &Source) -> (Option<Obstacle>, bool) {
        for _ in 0..5 {
            let present = Present {
                regional: &self.state,
                control: &self.log.state,
                now: at(self.log.now),
                in_principals_file: &|_| false,
                has_signed: &|_, _| false,
                is_revoked: &|_| false,
            };
            let offer = Offer { key: saved, grants_after: None, consent: Consent::Given };
            let plan = Restorer::new(&a(), terms.clone(), &self.log.state).plan(&offer, &present);
            match plan.step.map(|step| step.action(|_, _| Err(()), |_| Ok(wrapped()))) {
                None => return (plan.report.obstacle, self.record(key()).state_at(LATE) == KeyState::Enabled),
                Some(Ok(Action::Submit(body))) => self.does(body),
                other => unreachable!("{other:?}"),
            }
        }
        panic!("the restore does not end")
    }
}

fn held() -> (Option<Obstacle>, bool) {
    (Some(Obstacle::PresumedExpiry(material(1))), false)
}

fn question() -> (Option<Obstacle>, bool) {
    (Some(Obstacle::UnexplainedImport(material(1))), false)
}

#[test]
fn a_file_asks_about_a_lost_import_and_the_folder_or_the_operator_returns_it() {
    for (lose, has_folder) in LOSSES.into_iter().flat_map(|lose| [(lose, true), (lose, false)]) {
        let mut site = Site::without_stamps();
        let file = site.file();
        lose(&mut site);
        let (before, folder) = (site.state.clone(), site.folder());
        assert_eq!(site.restore(&file), question());
        assert_eq!(site.state, before);
        let named = (file.0.clone(), Terms { brought_back: [key()].into(), ..file.1.clone() });
        assert_eq!(site.restore(if has_folder { &folder } else { &named }), (None, true));
        assert_eq!(site.restore(&file), (None, true));
    }
}

#[test]
fn a_file_asks_about_a_deleted_import_until_the_folder_or_a_caller_confirms_the_deletion() {
    for has_folder in [true, false] {
        let mut site = Site::without_stamps();
        let (file, stale) = (site.file(), site.folder());
        site.delete_import();
        let folder = site.folder();
        site.lose_disk();
        assert_eq!(site.restore(&file), question());
        if has_folder {
            assert_eq!(site.restore(&folder), (None, false));
        } else {
            site.delete_import();
        }
        assert_eq!([site.restore(&file), site.restore(&stale)], [(None, false), (None, false)]);
    }
}

#[test]
fn one_lost_disk_and_an_expiry_need_no_answer() {
    let mut site = Site::without_stamps();
    let file = site.file();
    site.lose_disk();
    assert_eq!(site.restore(&file), (None, true));

    site.does(import(key(), Some(100)));
    let file = site.file();
    site.log.now = 100;
    site.does(RegionalBody::ExpireMaterial { key_id: key(), material_id: material(1) });
    site.lose_disk();
    assert_eq!(site.restore(&file), (None, false));
    assert!(!site.record(key()).has_material(&material(1)));
}

#[test]
fn a_disk_that_was_away_keeps_the_import_that_other_stores_have_lacked() {
    for lose in LOSSES {
        let mut site = Site::without_stamps();
        let (disk, folder) = (site.copy(), site.folder());
        lose(&mut site);
        site.start(&disk, true, Vec::new());
        assert_eq!(site.restore(&folder), held());
        site.resolve(Resolution::Discard);
        site.start(&site.copy(), true, Vec::new());
        assert_eq!(site.restore(&folder), (None, true));
    }
}

#[test]
fn no_file_revives_a_deleted_import_in_an_older_copy_and_the_folder_destroys_it() {
    let mut site = Site::without_stamps();
    let (copy, file) = (site.copy(), site.file());
    site.delete_import();
    let folder = site.folder();
    site.start(&copy, true, Vec::new());
    assert_eq!([site.restore(&file), site.restore(&folder)], [held(), (None, false)]);
    assert_eq!((site.record(key()).has_material(&material(1)), site.state.held_dates(None).count()), (false, 0));
}

#[test]
fn the_verdict_has_a_presumed_expiry_until_an_operator_or_the_owner_decides() {
    let decisions: [fn(&mut Site); 4] = [
        |site| {
            site.resolve(Resolution::Apply);
            site.does(RegionalBody::ExpireMaterial { key_id: key(), material_id: material(1) });
        },
        |site| site.resolve(Resolution::Discard),
        |site| site.does(import(key(), None)),
        Site::delete_import,
    ];
    for decide in decisions {
        let mut site = Site::without_stamps();
        let copy = site.copy();
        site.delete_import();
        site.start(&copy, true, Vec::new());
        site.start(&site.copy(), false, Vec::new());
        assert_eq!(site.presumed_expiries(), [key()]);
        assert_eq!(site.record(key()).state_at(at(0)), KeyState::PendingImport, "also on a clock that is behind");
        decide(&mut site);
        site.start(&site.copy(), true, Vec::new());
        assert_eq!(site.presumed_expiries(), []);
    }
}

#[test]
fn a_file_with_a_presumed_expiry_still_asks_after_further_losses() {
    let mut site = Site::without_stamps();
    let disk = site.copy();
    LOSSES[0](&mut site);
    site.start(&disk, true, Vec::new());
    let file = site.file();
    site.lose_disk();
    assert_eq!(site.restore(&file), question());
    assert_eq!(site.restore(&(file.0.clone(), Terms { brought_back: [key()].into(), ..file.1.clone() })), held());
    site.resolve(Resolution::Discard);
    LOSSES[0](&mut site);
    assert_eq!(site.restore(&file), question());
}

#[test]
fn an_older_copy_does_not_hide_the_deletion_from_the_next_copy_or_restore() {
    let mut site = Site::without_stamps();
    let (copy, file) = (site.copy(), site.file());
    site.delete_import();
    for _ in 0..2 {
        site.start(&copy, true, Vec::new());
        assert_eq!(site.presumed_expiries(), [key()]);
    }
    site.lose_disk();
    assert_eq!(site.restore(&file), question());
}

#[test]
fn the_owners_expiry_is_held_but_not_presumed() {
    let mut site = Site::without_stamps();
    site.does(import(key(), Some(100)));
    let copy = site.copy();
    site.log.now = 100;
    site.does(RegionalBody::ExpireMaterial { key_id: key(), material_id: material(1) });
    site.start(&copy, true, Vec::new());
    assert_eq!((site.state.held_dates(None).count(), site.presumed_expiries()), (1, Vec::new()));
}

#[test]
fn a_missing_import_reveals_a_copy_that_nothing_else_does() {
    let mut site = Site::without_stamps();
    let image = site.copy();
    site.delete_import();
    site.start(&image, false, Vec::new());
    assert_eq!(site.presumed_expiries(), [key()]);
}

#[test]
fn an_expiry_that_0_2_has_presumed_holds_on_every_clock_and_for_the_next_copy() {
    let mut site = Site::without_stamps();
    let (copy, copied_at) = (site.copy(), at(site.log.now));
    site.delete_import();
    let (mark, _) = site.log.state.history(&key()).unwrap().ends_in(&a()).next().unwrap();
    // 0.2 gives the copy the time of the report as its expiry, and reports the material as present.
    site.state = copy.0.clone();
    site.settle();
    let mut record = site.record(key()).clone();
    record.materials[0].import.as_mut().unwrap().expiry = Some(kms_core::regional::Expiry::At(mark.at));
    for row in [
        RegionalChange::PutKey(record.clone().into()),
        RegionalChange::PutSuspension(record.dates().next().unwrap()),
        RegionalChange::PutStamps(key(), KeyStamps::since(Stamp::at(copied_at)).into()),
    ] {
        site.state.absorb(&row);
    }
    for (store, is_copy) in [(site.copy(), false), (copy, true)] {
        site.start(&store, is_copy, Vec::new());
        assert_eq!(site.presumed_expiries(), [key()]);
        assert_eq!(site.record(key()).state_at(at(0)), KeyState::PendingImport);
    }
}
