//! What a store gives back to a control log that has gone back, and what it takes from the log after a lost disk.

use super::*;
use kms_core::RotationSchedule;
use kms_core::control::{RegionEntry, RestoreMaterial, SetRotation};
use kms_core::reconcile::outdated_boxes;
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::recovery::behind::Baseline;
use kms_core::recovery::restore::{
    self, Action, Batch, Consent, Fate, KeyPlan, Offer, Present, Restorer, Source, Stamping, Terms,
};
use kms_core::regional::{Removal, ScheduleDeletion, Stamp};

impl Site {
    /// Returns a holder of a key with the version 1.
    pub(super) fn holding(region: RegionName, origin: Origin) -> Self {
        let mut site = Self::new(region);
        site.create(origin);
        if site.region == b() {
            site.log.replicate();
        }
        if origin == Origin::External {
            site.offer(1);
            site.import(1);
        }
        site.settle();
        site
    }

    fn rotate(&mut self, n: u8) {
        let stage = self.log.stage(n, RotationType::OnDemand);
        self.log.does(&a(), stage);
        self.log.does(&a(), activate(n, 1));
        self.settle();
    }

    fn set_schedule(&mut self, period_days: Option<u32>) {
        let schedule = period_days.map(|period_days| RotationSchedule { period_days, next_at: at(1_000) });
        self.log.does(&a(), ControlBody::SetRotation(SetRotation { key_id: key(), expected_epoch: 1, schedule }));
    }

    fn period(&self) -> Option<u32> {
        self.log.state.key_set(&key()).unwrap().rotation.map(|schedule| schedule.period_days)
    }

    /// Returns the versions of the key set, and whether each is activated.
    fn versions(&self) -> Vec<(KeyMaterialId, bool)> {
        let set = self.log.state.key_set(&key()).unwrap();
        set.materials.iter().map(|it| (it.material_id, it.activation.is_some())).collect()
    }

    fn has(&self, n: u8) -> bool {
        self.state.key(&key()).unwrap().has_material(&material(n))
    }

    pub(super) fn back_up(&self) -> KeyBackup {
        self.log.back_up(&self.region, &self.state).remove(0)
    }

    pub(super) fn lose_disk(&mut self) {
        self.state = RegionalState::default();
        let baseline = Baseline::take(&self.region, (&self.state, &ControlState::default()), at(self.log.now), false);
        baseline.corrections(&self.state, &self.log.state, false).into_iter().for_each(|it| edit(&mut self.state, it));
        self.settle();
    }

    /// Restores a key, and returns its fate in the plan.
    pub(super) fn restore(&mut self, key: &KeyBackup) -> Fate {
        self.restore_for(key, 20).unwrap_or_else(|| panic!("the restore does not end"))
    }

    /// The same, but interrupted after some steps. `None` if the restore has not ended by then.
    pub(super) fn restore_for(&mut self, key: &KeyBackup, steps: usize) -> Option<Fate> {
        self.restore_with(key, steps, Consent::Given, None)
    }

    /// The same for a caller with this consent. Every plan must have the obstacle.
    pub(super) fn restore_with(
        &mut self,
        key: &KeyBackup,
        steps: usize,
        consent: Consent,
        obstacle: Option<&restore::Obstacle>,
    ) -> Option<Fate> {
        let mut fate = None;
        for _ in 0..steps {
            let KeyPlan { report, step } = self.plan(key, consent);
            assert_eq!(report.obstacle.as_ref(), obstacle);
            let fate = *fate.get_or_insert(report.fate);
            let Some(step) = step else { return Some(fate) };
            let wrap = |id: &KeyMaterialId| Ok::<_, ()>(NewMaterial { material_id: *id, wrapped: vec![1] });
            match step.action(|_, _| Ok(sealed()), wrap).unwrap() {
                Action::Propose(ControlBody::Recovery(RecoveryBody::RestoreMaterial(mut body)))
                    if body.joins.is_some() =>
                {
                    body.on_behalf_of = Some(self.region.clone());
                    self.log.does(&a(), ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)));
                }
                Action::Propose(body) => drop(self.log.does(&self.region, body)),
                Action::Submit(body) => edit(&mut self.state, body),
                Action::Reconcile => drop(self.settle()),
            }
        }
        None
    }

    pub(super) fn plan(&self, key: &KeyBackup, consent: Consent) -> KeyPlan {
        let mut terms = Terms::new(BackupOrigin { taken_at: at(0), store_since: at(0) }, Stamping::Recorded);
        terms.answers.extend(self.answer.map(|answer| (key.record.key_id, answer)));
        let present = Present {
            regional: &self.state,
            control: &self.log.state,
            now: at(self.log.now + 1),
            in_principals_file: &|_| false,
            is_revoked: &|_| false,
            has_signed: &|_, _| false,
        };
        Restorer::new(&self.region, terms, &self.log.state).plan(&Offer { key, grants_after: None, consent }, &present)
    }

    /// Carries out a caller's deletion of the replica in `b()`.
    fn delete_replica(&mut self) {
        let (key_id, deletion_date) = (key(), Some(at(0)));
        edit(
            &mut self.state,
            RegionalBody::ScheduleDeletion(ScheduleDeletion { key_id, window_days: 7, deletion_date }),
        );
        edit(&mut self.state, RegionalBody::BeginDeletion(key_id));
        self.log.does(&b(), ControlBody::RemoveReplica { key_id, added_at: self.log.added_at(&b()) });
        self.settle();
    }
}

#[test]
fn a_holder_returns_the_last_rotation_schedule() {
    for (region, first, last) in [(a(), None, Some(100)), (b(), Some(90), Some(100)), (b(), Some(90), None)] {
        let mut site = Site::holding(region, Origin::AwsKms);
        site.set_schedule(first);
        site.settle();
        let before = site.log.state.clone();
        site.set_schedule(last);
        site.settle();
        assert_eq!(site.state.rotations_due(at(2_000)).count(), 0, "the key set decides when the key rotates");
        site.log.state = before.clone();
        site.settle();
        assert_eq!(site.period(), last);

        // A request after the loss is later still, and a new disk has no schedule to return.
        site.log.state = before;
        site.set_schedule(Some(200));
        site.settle();
        site.lose_disk();
        assert_eq!(site.period(), Some(200));
    }
}

#[test]
fn a_lost_key_returns_with_its_rotation_schedule() {
    for region in [a(), b()] {
        let mut site = Site::new(region.clone());
        let before = site.log.state.clone();
        site.create(Origin::AwsKms);
        site.set_schedule(Some(100));
        site.log.replicate();
        site.settle();
        site.log.state = before;
        assert!(site.settle());
        site.log.does(&region, site.return_command().unwrap());
        site.settle();
        assert_eq!(site.period(), Some(100), "{region}");
    }
}

#[test]
fn a_holder_returns_a_rotation_to_all_holders() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let before = site.log.state.clone();
    site.rotate(2);
    site.log.state = before;
    site.settle();
    assert_eq!(site.versions(), [(material(1), true), (material(2), true)]);
    assert!(site.log.state.key_set(&key()).unwrap().holders.values().all(|holder| holder.unopened.is_empty()));
}

#[test]
fn a_replica_that_is_set_aside_returns_its_versions_through_a_holder() {
    let mut site = Site::new(b());
    site.create(Origin::AwsKms);
    let before = site.log.state.clone();
    site.log.replicate();
    site.rotate(2);
    site.log.state = before;
    assert!(site.settle());
    assert_eq!(site.versions(), [(material(1), true), (material(2), true)]);
}

#[test]
fn a_replica_that_is_set_aside_replaces_boxes_that_do_not_open() {
    let mut site = Site::new(b());
    site.create(Origin::AwsKms);
    let before = site.log.state.clone();
    site.log.replicate();
    site.settle();
    site.log.state = before;
    let (added_at, materials) = (site.log.added_at(&a()), [material(1)].into());
    let report = RecoveryBody::ReportUnopened { key_id: key(), added_at, materials, checksum: None };
    site.log.does(&a(), ControlBody::Recovery(report));
    let unopened = |site: &Site| site.log.state.key_set(&key()).unwrap().holders[&a()].unopened.len();
    assert_eq!(unopened(&site), 1);
    assert!(site.settle());
    assert_eq!(unopened(&site), 0);
}

#[test]
fn a_rotation_that_a_returning_version_has_overtaken_does_not_make_older_material_current() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    site.log.does(&a(), site.log.stage(2, RotationType::OnDemand));
    let before = site.log.state.clone();
    site.log.does(&a(), activate(2, 1));
    site.rotate(3);
    let mut returning = site.log.state.key_set(&key()).unwrap().materials.clone();
    returning.retain(|version| version.material_id == material(3));
    site.log.state = before;
    let body = RestoreMaterial {
        key_id: key(),
        versions: returning,
        on_demand_rotations: 2,
        joins: None,
        primary_epoch: None,
        rotation: None,
        on_behalf_of: None,
    };
    site.log.does(&b(), ControlBody::Recovery(RecoveryBody::RestoreMaterial(Box::new(body))));
    assert_eq!(site.versions(), [1, 2, 3].map(|n| (material(n), true)));
}

#[test]
fn a_source_without_the_key_set_is_not_merged_while_the_region_lacks_the_key() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let backup = KeyBackup { set: None, ..site.back_up() };
    assert_eq!(site.restore(&backup), Fate::Exists);
    site.state = RegionalState::default();
    assert_eq!(site.restore(&backup), Fate::NoMaterial);
}

#[test]
fn a_region_that_is_being_removed_sets_aside_the_versions_that_it_can_no_longer_return() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let before = site.log.state.clone();
    site.rotate(2);
    site.log.state = before;
    let begin = MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() };
    for body in [begin, MembershipBody::ReleaseReplicas { node_id: 2, keys: [key()].into() }] {
        site.log.does(&a(), ControlBody::Membership(body));
    }
    assert!(site.settle() && site.has(2));
    assert_eq!(site.versions(), [(material(1), true)]);
}

#[test]
fn a_lost_key_that_waits_for_an_import_returns_and_takes_it() {
    for was_imported in [true, false] {
        let mut site = Site::new(a());
        let before = site.log.state.clone();
        site.create(Origin::External);
        if was_imported {
            site.offer(1);
            site.import(1);
            edit(&mut site.state, RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: None });
        }
        site.settle();
        let store = site.state.clone();
        site.log.state = before;
        assert!(site.settle());
        site.log.does(&a(), site.return_command().unwrap());
        assert!(!site.settle());
        assert_eq!(site.state, store);
        if !was_imported {
            site.offer(1);
        }
        site.import(1);
        assert!(site.has(1));
    }
}

#[test]
fn a_backup_returns_a_version_that_its_key_set_lacks() {
    let mut site = Site::holding(a(), Origin::AwsKms);
    let before = site.log.state.clone();
    site.rotate(2);
    site.log.state = before;
    let backup = site.back_up();
    site.lose_disk();
    assert_eq!((site.has(2), site.restore(&backup), site.has(2)), (false, Fate::Completes, true));
}

#[test]
fn an_import_that_waits_for_its_rotation_returns_from_a_store_and_from_a_backup() {
    for loses_disk in [false, true] {
        let mut site = Site::holding(a(), Origin::External);
        let before = site.log.state.clone();
        site.offer(2);
        site.import(2);
        let backup = site.back_up();
        site.log.state = before;
        if loses_disk {
            site.lose_disk();
            site.restore(&backup);
        }
        site.settle();
        assert_eq!((site.versions(), site.has(2)), (vec![(material(1), true), (material(2), false)], true));
    }
}

#[test]
fn a_withdrawn_import_never_returns_although_no_region_has_reported_it() {
    let mut site = Site::holding(a(), Origin::External);
    let before = site.log.state.clone();
    site.offer(2);
    let unreported = site.log.state.clone();
    site.import(2);
    let backup = site.back_up();
    site.log.state = unreported;
    site.log.does(
        &a(),
        ControlBody::WithdrawImportedMaterial { key_id: key(), expected_epoch: 1, material_id: material(2) },
    );
    site.settle();
    // Afterwards only the store knows of the withdrawal.
    for control in [site.log.state.clone(), before] {
        site.log.state = control;
        site.restore(&backup);
        assert_eq!((site.versions(), site.has(2)), (vec![(material(1), true)], false));
    }
}

#[test]
fn the_deletion_of_an_import_outlasts_its_version() {
    let mut site = Site::new(a());
    site.create(Origin::External);
    let before = site.log.state.clone();
    site.offer(1);
    site.import(1);
    let backup = site.back_up();
    edit(&mut site.state, RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: Some(material(1)) });
    site.log.state = before;
    site.settle();
    site.restore(&backup);
    assert!(!site.has(1));
}

#[test]
fn the_alias_of_a_replica_that_a_source_has_as_destroyed_leaves_its_earlier_key() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let (account, name) = (site.state.key(&key()).unwrap().account, AliasName::parse("alias/a").unwrap());
    let alias = SetAlias { account, name: name.clone(), target: key(), alias_limit: 1 };
    edit(&mut site.state, RegionalBody::CreateAlias(alias));
    let source = Source {
        lost_imports: BTreeMap::new(),
        keys: vec![site.back_up()],
        removals: [(Removal::Key(key()), Stamp::at(at(99)))].into(),
    };
    let Some(Batch::Removals(removals)) = source.batches([], false, &BTreeSet::new()).next() else { panic!() };
    assert!(removals.iter().any(|(removal, _)| *removal == Removal::Alias(account, name.clone())));
}

#[test]
fn a_holder_returns_the_rotation_to_an_import() {
    let mut site = Site::holding(a(), Origin::External);
    site.offer(2);
    site.import(2);
    let before = site.log.state.clone();
    site.log.does(&a(), activate(2, 1));
    site.settle();
    site.log.state = before;
    site.settle();
    assert_eq!(site.versions(), [(material(1), true), (material(2), true)]);
}

#[test]
fn a_deleted_replica_that_the_control_log_names_again_is_not_usable() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let before = site.log.state.clone();
    site.delete_replica();
    site.log.state = before;
    site.settle();
    let record = site.state.key(&key()).unwrap();
    assert_eq!((record.state(), site.state.is_held(&record.deletion().unwrap())), (KeyState::PendingDeletion, true));
}

#[test]
fn an_empty_store_takes_the_deletion_of_its_replica_from_the_control_log() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let backup = site.back_up();
    site.delete_replica();
    site.lose_disk();
    assert!(site.state.removal(&Removal::Key(key())).is_some());
    site.log.does(&b(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: [key()].into() }));
    assert_eq!(site.restore(&backup), Fate::Destroyed);
}

#[test]
fn a_backup_of_a_key_that_is_set_aside_returns_it() {
    let mut site = Site::holding(a(), Origin::AwsKms);
    site.log.does(&b(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: [key()].into() }));
    let backup = site.back_up();
    site.lose_disk();
    assert_eq!((site.restore(&backup), site.has(1)), (Fate::Returns, true));
}

#[test]
fn a_region_replaces_its_boxes_for_a_former_sealing_key() {
    let mut site = Site::holding(a(), Origin::AwsKms);
    let report = |site: &Site, registered_at, opens| {
        let entry = RegionEntry { registered_at, ..RegionEntry::clone(site.log.state.region(&a()).unwrap()) };
        outdated_boxes(&entry, (site.log.state.key_set(&key()).unwrap(), site.state.key(&key()).unwrap()), |_, _| opens)
    };
    assert_eq!((report(&site, at(0), false), report(&site, at(u64::MAX), true)), (None, None));
    site.log.does(&a(), report(&site, at(u64::MAX), false).unwrap());
    site.settle();
    assert!(site.log.state.key_set(&key()).unwrap().holders[&a()].unopened.is_empty());
}

#[test]
fn a_waiting_period_begins_only_when_both_clocks_agree() {
    let mut site = Site::holding(a(), Origin::AwsKms);
    let body = ScheduleDeletion { key_id: key(), window_days: 7, deletion_date: None };
    edit(&mut site.state, RegionalBody::ScheduleDeletion(body));
    for (earliest, state) in [(0, KeyState::PendingReplicaDeletion), (4_500, KeyState::PendingDeletion)] {
        site.clocks = [at(earliest), at(5_000)];
        site.settle();
        assert_eq!(site.state.key(&key()).unwrap().state(), state);
    }
}

#[test]
fn a_restored_primary_key_stops_its_clock_when_it_has_replicas() {
    let mut site = Site::new(a());
    let before = site.log.state.clone();
    site.create(Origin::AwsKms);
    site.settle();
    site.log.state = before;
    site.log.does(&a(), site.return_command().unwrap());
    site.settle();

    let scheduled = ScheduleDeletion { key_id: key(), window_days: 7, deletion_date: Some(at(1_000_000)) };
    edit(&mut site.state, RegionalBody::ScheduleDeletion(scheduled));
    site.settle();
    assert_eq!(site.state.key(&key()).unwrap().state(), KeyState::PendingDeletion);
    site.log.replicate();
    site.settle();
    assert_eq!(site.state.key(&key()).unwrap().state(), KeyState::PendingReplicaDeletion);
}
