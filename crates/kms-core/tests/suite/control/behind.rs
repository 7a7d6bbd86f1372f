//! A Region that may be behind: after a start, from an older copy of its store, and with an empty disk.

mod around_finish;
mod disable_orders;
mod missing_imports;
mod stale_folders;

use super::*;
use kms_core::control::{FormatLevel, KeptProperties, OfferImportedMaterial, RecoveryBody};
use kms_core::reconcile::{Place, Task};
use kms_core::recovery::backup::{BackupOrigin, KeyBackup};
use kms_core::recovery::behind::Baseline;
use kms_core::recovery::legacy::Generation;
use kms_core::recovery::restore::{Action, Consent, Offer, Present, Restorer, Stamping, Terms};
use kms_core::regional::{CreateKey, ImportMaterial, KeyRecord, Property, Resolution};
use kms_types::{DayLength, ImportType, KeyState, NameEpoch};
use std::assert_matches;

/// A time after every date of these tests.
const LATE: Timestamp = Timestamp::from_millis(1_000);

fn single() -> KeyId {
    KeyId::single_region([1; 16])
}

/// The Region `a()`, which is the primary of `key()`, and the control log.
#[derive(Clone)]
struct Site {
    log: Log,
    state: RegionalState,
    has_sealing_key: bool,
    /// Whether each start follows a run that has caught up, and has ended before its corrections.
    is_interrupted: bool,
    store_since: Timestamp,
    started: Timestamp,
    /// The part of the backup folder that has no stamps.
    generations: Vec<Generation>,
}

/// A copy of the Region's store.
type Copy = (RegionalState, ControlState);

impl Site {
    /// Returns a site whose control log keeps no stamps, and one whose log does.
    fn at_both_levels(origin: Origin) -> [Self; 2] {
        [FormatLevel::COPIES, FormatLevel::LATEST].map(|level| Self::new(origin, level))
    }

    /// Creates `key()` and `single()`, both with material 1.
    fn new(origin: Origin, level: FormatLevel) -> Self {
        let log = Log { state: ControlState::default(), now: 0 };
        let mut site = Self {
            log,
            state: RegionalState::default(),
            has_sealing_key: true,
            is_interrupted: false,
            store_since: at(0),
            started: at(0),
            generations: Vec::new(),
        };
        site.log.does(&a(), ControlBody::RaiseFormat(level));
        for region in [a(), b()] {
            let body =
                RegisterRegion { sealing_public_key: vec![1], role: RegionRole::Full, signing_public_key: Vec::new() };
            site.log.does(&region, ControlBody::RegisterRegion(body));
        }
        let ControlBody::CreateKeySet(body) = create(KeySpec::SymmetricDefault) else { unreachable!() };
        let (account, spec, usage, is_generated) = (body.account, body.spec, body.usage, origin == Origin::AwsKms);
        let first = body.first.clone().filter(|_| is_generated);
        site.log.does(&a(), ControlBody::CreateKeySet(CreateKeySet { origin, first, ..body }));
        site.does(RegionalBody::CreateKey(Box::new(CreateKey {
            key_id: single(),
            account,
            spec,
            usage,
            origin,
            description: String::new(),
            policy: String::new(),
            policy_names: NameEpoch::FIRST,
            tags: BTreeMap::new(),
            material: is_generated.then(wrapped),
        })));
        if !is_generated {
            let offer = OfferImportedMaterial {
                key_id: key(),
                expected_epoch: 1,
                material_id: material(1),
                description: String::new(),
            };
            site.log.does(&a(), ControlBody::OfferImportedMaterial(offer));
            site.settle();
            site.does(import(key(), None));
            site.does(import_as(single(), ImportType::NewKeyMaterial, None));
        }
        site.open_folder();
        site
    }

    fn task(&self, knowledge: Knowledge) -> Option<Task> {
        let (region, control, regional, has_sealing_key) = (&a(), &self.log.state, &self.state, self.has_sealing_key);
        let (day, default_policy) = (DayLength::default(), &|_: &_| "default".to_owned());
        let place =
            Place { region, control, regional, knowledge, has_sealing_key, clocks: [LATE; 2], day, default_policy };
        self.log.next_task(&place)
    }

    /// Applies a command by the clock of the control log, without telling that log.
    #[track_caller]
    fn edit(&mut self, body: RegionalBody) {
        self.log.now += 1;
        let (now, is_correction) = (at(self.log.now), matches!(body, RegionalBody::Merge(_)));
        let applied = self.state.apply(&RegionalCommand { at: now, body });
        assert_eq!(applied.outcome, RegionalOutcome::Done);
        if let Some(open) = self.generations.last_mut().filter(|_| self.log.state.format_level() < FormatLevel::STAMPS)
        {
            let rows = applied.changes.into_iter().filter(stale_folders::has_no_stamp);
            rows.for_each(|row| open.change(now, &row, is_correction));
        }
    }

    fn settle(&mut self) {
        for round in 0.. {
            assert!(round < 20, "the tasks do not end");
            let Some(task) = self.task(Knowledge::Current) else { break };
            match task {
                Task::Submit(body) | Task::SubmitOnceCertain(body) => self.edit(body),
                Task::Propose(body) => drop(self.log.does(&a(), body)),
                Task::Install(install) => self.edit(install.command(vec![wrapped()]).unwrap()),
                other => unreachable!("{other:?}"),
            }
        }
        self.state.check_invariants().unwrap();
    }

    #[track_caller]
    fn does(&mut self, body: RegionalBody) {
        self.edit(body);
        self.settle();
    }

    fn copy(&self) -> Copy {
        (self.state.clone(), self.log.state.clone())
    }

    /// Starts from a copy, answers requests without a majority, and then catches up.
    fn start(&mut self, (regional, control): &Copy, is_copy: bool, requests: Vec<RegionalBody>) {
        self.log.now += 1;
        self.started = at(self.log.now);
        let baseline = Baseline::take(&a(), (regional, control), self.started, self.is_interrupted);
        self.state = regional.clone();
        if is_copy && control.format_level() < FormatLevel::STAMPS {
            self.open_folder();
        }
        requests.into_iter().for_each(|body| self.edit(body));
        assert_eq!(self.due(Knowledge::MayBeBehind), []);
        assert_matches!(self.task(Knowledge::MayBeBehind), None | Some(Task::Wait));
        // The second round adds the tombstones of what the first has destroyed.
        for _ in 0..2 {
            for body in baseline.corrections(&self.state, &self.log.state, is_copy) {
                self.edit(body);
            }
        }
        assert_eq!(baseline.corrections(&self.state, &self.log.state, is_copy), []);
        self.settle();
    }

    fn due(&self, knowledge: Knowledge) -> Vec<Due> {
        // Nothing is due before the upgrade is finished.
        let mut log = self.log.clone();
        log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
        due(&a(), &self.state, &log.state, knowledge, LATE, 10)
    }

    fn is_done_late(&mut self, body: RegionalBody) -> bool {
        self.state.apply(&RegionalCommand { at: LATE, body }).outcome == RegionalOutcome::Done
    }

    fn resolve(&mut self, resolution: Resolution) {
        self.does(RegionalBody::ResolveSuspensions(self.state.held_dates(None).copied().collect(), resolution));
        assert_eq!(self.state.held_dates(None).count(), 0);
    }

    fn record(&self, key_id: KeyId) -> &KeyRecord {
        self.state.key(&key_id).unwrap()
    }

    fn states(&self) -> [KeyState; 2] {
        [single(), key()].map(|key_id| self.record(key_id).state_at(LATE))
    }

    fn destroy_single(&mut self) {
        self.does(delete(single(), Some(50)));
        assert!(self.is_done_late(RegionalBody::DestroyKey(single())));
        let (report, keys) = self.log.state.report_of_destroyed(&self.state).unwrap();
        self.log.does(&a(), self.log.as_at_level(report));
        self.edit(RegionalBody::ForgetDestroyed(keys));
    }

    /// Takes the first step of `meridian restore --destroyed`, so that the destruction stays on record.
    fn bring_back(&mut self, key: &KeyBackup) {
        let stamping = if key.stamps.is_some() { Stamping::Recorded } else { Stamping::Own };
        let terms = Terms::new(BackupOrigin { taken_at: key.record.created_at, store_since: at(0) }, stamping);
        let (regional, control) = (&self.state, &self.log.state);
        let restorer = Restorer::new(&a(), Terms { brought_back: [single()].into(), ..terms }, control);
        let present = Present {
            is_revoked: &|_| false,
            regional,
            control,
            now: at(self.log.now),
            in_principals_file: &|_| false,
            has_signed: &|_, _| false,
        };
        let plan = restorer.plan(&Offer { key, grants_after: None, consent: Consent::Given }, &present);
        let Ok(Action::Submit(body)) = plan.step.unwrap().action(|_, _| Err(()), |_| Ok(wrapped())) else {
            unreachable!("a single-Region key")
        };
        self.does(body);
    }
}

fn wrapped() -> NewMaterial {
    NewMaterial { material_id: material(1), wrapped: vec![1] }
}

fn import(key_id: KeyId, expiry: Option<u64>) -> RegionalBody {
    import_as(key_id, ImportType::ExistingKeyMaterial, expiry)
}

fn import_as(key_id: KeyId, import_type: ImportType, expiry: Option<u64>) -> RegionalBody {
    let body =
        ImportMaterial { key_id, material: wrapped(), import_type, expires_at: expiry.map(at), description: None };
    RegionalBody::ImportMaterial(Box::new(body))
}

fn delete(key_id: KeyId, date: Option<u64>) -> RegionalBody {
    RegionalBody::ScheduleDeletion(ScheduleDeletion { key_id, window_days: 7, deletion_date: date.map(at) })
}

fn policy(text: &str) -> RegionalBody {
    RegionalBody::PutKeyPolicy(key(), text.to_owned(), NameEpoch::FIRST)
}

#[test]
fn the_deletion_dates_of_a_copy_destroy_nothing_until_owner_or_operator_decides() {
    for mut site in Site::at_both_levels(Origin::AwsKms) {
        [single(), key()].into_iter().for_each(|key_id| site.does(delete(key_id, Some(50))));
        let (copy, both) = (site.copy(), [Due::DestroyKey(single()), Due::DeleteKeySet(key())]);
        site.start(&copy, false, Vec::new());
        assert_eq!(site.due(Knowledge::Current), both, "a restart changes nothing");

        site.start(&copy, true, Vec::new());
        site.start(&site.copy(), false, Vec::new());
        assert_eq!((site.due(Knowledge::Current), site.states()), (Vec::new(), [KeyState::PendingDeletion; 2]));
        assert!(
            !site.is_done_late(RegionalBody::DestroyKey(single()))
                && !site.is_done_late(RegionalBody::BeginDeletion(key()))
        );
        assert!(site.is_done_late(RegionalBody::CancelDeletion(single())));
        site.does(delete(single(), Some(50)));
        assert_eq!(site.due(Knowledge::Current), both[..1], "the owner has decided again");
        site.resolve(Resolution::Apply);
        assert_eq!(site.due(Knowledge::Current), both);

        site.start(&copy, true, Vec::new());
        site.resolve(Resolution::Discard);
        assert_eq!(site.states(), [KeyState::Disabled; 2]);
    }
}

#[test]
fn a_primary_in_a_copy_starts_no_waiting_period_when_its_replicas_are_gone() {
    for mut site in Site::at_both_levels(Origin::AwsKms) {
        site.log.replicate();
        site.does(delete(key(), None));
        let copy = site.copy();
        // Cancelled without a majority.
        site.edit(RegionalBody::CancelDeletion(key()));
        site.log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: site.log.added_at(&b()) });
        site.start(&copy, true, Vec::new());
        assert_eq!(site.record(key()).state(), KeyState::PendingReplicaDeletion);
        site.resolve(Resolution::Apply);
        assert_eq!(site.record(key()).state(), KeyState::PendingDeletion);
    }
}

#[test]
fn a_copy_takes_a_cancellation_from_a_control_log_with_stamps() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::LATEST);
    site.does(delete(key(), Some(50)));
    let copy = site.copy();
    site.does(RegionalBody::CancelDeletion(key()));
    site.start(&copy, false, Vec::new());
    assert_eq!((site.record(key()).state(), site.state.held_dates(None).count()), (KeyState::Disabled, 0));
}

#[test]
fn material_that_has_expired_by_the_date_of_a_copy_is_kept_but_unusable() {
    for mut site in Site::at_both_levels(Origin::External) {
        [single(), key()].into_iter().for_each(|key_id| site.does(import(key_id, Some(50))));
        site.start(&site.copy(), true, Vec::new());
        assert_eq!((site.due(Knowledge::Current), site.states()), (Vec::new(), [KeyState::PendingImport; 2]));
        assert!(!site.is_done_late(RegionalBody::ExpireMaterial { key_id: single(), material_id: material(1) }));
        site.does(import(single(), Some(60)));
        assert_eq!(site.due(Knowledge::Current), [Due::ExpireMaterial { key_id: single(), material_id: material(1) }]);
        site.resolve(Resolution::Discard);
        assert_eq!(site.states(), [KeyState::PendingImport, KeyState::Enabled]);
    }
}

#[test]
fn a_copy_deletes_imported_material_that_a_caller_has_deleted_since() {
    for mut site in Site::at_both_levels(Origin::External) {
        let copy = site.copy();
        site.does(RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: None });
        site.start(&copy, true, Vec::new());
        assert_eq!(site.record(key()).state_at(LATE), KeyState::PendingImport);
        if site.log.state.format_level() < FormatLevel::STAMPS {
            // The control log has no tombstone, so an operator decides.
            site.resolve(Resolution::Apply);
            assert!(site.is_done_late(RegionalBody::ExpireMaterial { key_id: key(), material_id: material(1) }));
        }
        assert!(!site.record(key()).has_material(&material(1)));
    }
}

#[test]
fn a_copy_drops_destroyed_keys_but_none_that_an_operator_has_brought_back() {
    for mut site in Site::at_both_levels(Origin::AwsKms) {
        let (copy, backup) = (site.copy(), site.log.back_up(&a(), &site.state));
        site.destroy_single();
        site.log.does(&a(), ControlBody::DeleteKeySet { key_id: key() });
        site.start(&copy, false, Vec::new());
        assert_eq!(site.state.key_count(), 0, "the record is evidence enough");

        site.bring_back(backup.iter().find(|key| key.record.key_id == single()).unwrap());
        let brought_back = site.copy();
        site.start(&brought_back, true, Vec::new());
        assert_eq!(site.state.key_count(), 1);
        site.destroy_single();
        site.start(&brought_back, true, Vec::new());
        assert_eq!(site.state.key_count(), 0);
    }
}

#[test]
fn a_copy_takes_later_properties_from_the_control_log_and_keeps_its_own_later_ones() {
    for mut site in [Origin::AwsKms, Origin::External].into_iter().flat_map(Site::at_both_levels) {
        // Changed without a majority.
        site.edit(policy("unkept"));
        let copy = site.copy();
        site.start(&copy, true, Vec::new());
        assert_eq!(&*site.record(key()).policy, "unkept");

        site.does(policy("strict"));
        site.does(RegionalBody::SetDescription(key(), "earlier".to_owned()));
        site.does(RegionalBody::DisableKey(key()));
        site.start(&copy, true, vec![RegionalBody::SetDescription(key(), "later".to_owned())]);
        let record = site.record(key());
        assert_eq!(
            (&*record.policy, record.description.as_str(), record.state()),
            ("strict", "later", KeyState::Disabled)
        );
    }
}

#[test]
fn a_caller_who_sets_what_a_copy_has_already_is_not_overruled_by_the_control_log() {
    for mut site in Site::at_both_levels(Origin::AwsKms) {
        let withdrawal = vec![policy("strict"), RegionalBody::DisableKey(key())];
        withdrawal.iter().for_each(|body| site.does(body.clone()));
        let copy = site.copy();
        site.does(policy("open"));
        site.does(RegionalBody::EnableKey(key()));
        site.start(&copy, true, withdrawal);
        assert_eq!((&*site.record(key()).policy, site.record(key()).state()), ("strict", KeyState::Disabled));
    }
}

#[test]
fn a_key_has_its_last_policy_and_state_after_any_number_of_lost_disks() {
    for mut site in [Origin::AwsKms, Origin::External].into_iter().flat_map(Site::at_both_levels) {
        site.does(policy("strict"));
        site.does(RegionalBody::DisableKey(key()));
        for _loss in 0..3 {
            site.start(&Copy::default(), true, Vec::new());
        }
        if site.record(key()).origin == Origin::External {
            assert_eq!(site.record(key()).state(), KeyState::PendingImport);
            site.does(import(key(), None));
        }
        assert_eq!((&*site.record(key()).policy, site.record(key()).state()), ("strict", KeyState::Disabled));
    }
}

#[test]
fn a_copy_loses_a_tag_whose_tombstone_has_left_the_control_log() {
    let tag = |name: &str| RegionalBody::Tag(key(), BTreeMap::from([(name.to_owned(), String::new())]));
    let mut site = Site::new(Origin::AwsKms, FormatLevel::LATEST);
    ["kept", "removed", "set again"].into_iter().for_each(|name| site.does(tag(name)));
    let copy = site.copy();
    site.does(RegionalBody::Untag(key(), ["removed".to_owned(), "set again".to_owned()].into()));
    site.does(RegionalBody::Untag(key(), (0..200).map(|n| n.to_string()).collect()));
    site.does(tag("0"));
    site.start(&copy, true, vec![tag("set again")]);
    assert_eq!(site.record(key()).tags.keys().collect::<Vec<_>>(), ["0", "kept", "set again"]);
}

#[test]
fn a_lost_disk_does_not_count_as_a_deletion_of_imported_material() {
    let mut site = Site::new(Origin::External, FormatLevel::LATEST);
    let (copy, import) = (site.copy(), Property::Import(material(1)));
    let is_deleted = |site: &Site| {
        let kept = site.log.state.key_set(&key()).unwrap().holders[&a()].kept.clone().unwrap();
        kept.stamps.unwrap().own.contains_key(&import)
    };
    for _loss in 0..2 {
        site.start(&Copy::default(), true, Vec::new());
        assert_eq!((site.record(key()).state(), is_deleted(&site)), (KeyState::PendingImport, false));
    }
    site.start(&copy, true, Vec::new());
    assert_eq!(site.record(key()).state(), KeyState::Enabled);

    site.start(&Copy::default(), true, Vec::new());
    site.does(RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: None });
    assert!(is_deleted(&site), "a caller's request counts although the store lacks the material");
    site.start(&copy, true, Vec::new());
    assert!(!site.record(key()).has_material(&material(1)));
}

#[test]
fn an_empty_store_reports_a_missing_import_only_after_its_loss() {
    for mut site in Site::at_both_levels(Origin::External) {
        let is_imported = |site: &Site| site.log.state.key_set(&key()).unwrap().materials[0].imported_by.contains(&a());
        let copy = site.copy();
        site.has_sealing_key = false;
        site.start(&Copy::default(), true, Vec::new());
        assert!(is_imported(&site));

        let loss = RecoveryBody::KeepKeys { sealing_public_key: vec![1], wrapped: vec![1], store_lost: true };
        site.log.does(&a(), ControlBody::Recovery(loss));
        site.has_sealing_key = true;
        site.settle();
        assert!(!is_imported(&site));

        site.start(&copy, true, Vec::new());
        assert_eq!(site.record(key()).state(), KeyState::Enabled);
    }
}

#[test]
fn a_new_disk_takes_a_late_policy_of_the_lost_one_before_the_key_is_usable() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::LATEST);
    site.settle();
    site.edit(RegionalBody::PutKeyPolicy(key(), "strict".into(), NameEpoch::FIRST));
    let Some(Task::Propose(in_flight)) = site.task(Knowledge::Current) else { panic!("the policy is not kept") };
    site.state = RegionalState::default();
    let Some(Task::Submit(creation)) = site.task(Knowledge::Current) else { panic!("the key is not created") };
    site.edit(creation);
    site.log.does(&a(), in_flight);
    let Some(Task::Submit(merge)) = site.task(Knowledge::Current) else { panic!("the material comes first") };
    site.edit(merge);
    assert_eq!(&*site.state.key(&key()).unwrap().policy, "strict");
    assert_matches!(site.task(Knowledge::Current), Some(Task::Install(_)));
}

#[test]
fn a_log_that_goes_back_during_the_creation_of_a_disabled_key_does_not_enable_it() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::LATEST);
    let earlier = site.log.state.clone();
    site.does(RegionalBody::DisableKey(key()));
    site.state = RegionalState::default();
    let Some(Task::Submit(creation)) = site.task(Knowledge::Current) else { panic!("the key is not created") };
    site.edit(creation);
    site.log.state = earlier;
    site.settle();
    assert_eq!(site.record(key()).state(), KeyState::Disabled);
}

#[test]
fn properties_without_stamps_undo_nothing_in_a_copy_that_has_stamps() {
    let mut site = Site::new(Origin::AwsKms, FormatLevel::STAMPS);
    let kept = KeptProperties::of(site.record(key()), &Default::default(), FormatLevel::LATEST).unwrap();
    let kept = crate::control::earlier_versions::kept_at(FormatLevel::COPIES, kept);
    let body = RecoveryBody::KeepProperties { key_id: key(), added_at: site.log.added_at(&a()), kept };
    site.log.does(&a(), ControlBody::Recovery(body));
    site.edit(RegionalBody::DisableKey(key()));
    site.start(&site.copy(), true, Vec::new());
    assert_eq!(site.record(key()).state(), KeyState::Disabled);
}
