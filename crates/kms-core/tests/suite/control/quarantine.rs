//! Only a caller's deletion destroys a replica at once.

mod departed;
mod disable_orders;
mod gone_back;
mod imported;
mod successor;

use super::*;
use crate::regional::grants;
use kms_core::control::{FormatLevel, MembershipBody, NewMember, OfferImportedMaterial, RecoveryBody, ResealMaterial};
use kms_core::reconcile::{Place, Task};
use kms_core::recovery::quarantine::{Obstacle, return_command, returns_automatically};
use kms_core::recovery::restore::Answer;
use kms_core::regional::{ImportMaterial, KeyRecord, NewGrant, ScheduleDeletion, SetAlias};
use kms_types::{AliasName, DayLength, ImportType, KeyState};

/// One Region, and the control log.
struct Site {
    region: RegionName,
    log: Log,
    state: RegionalState,
    clocks: [Timestamp; 2],
    /// What the operator says in every restore.
    answer: Option<Answer>,
}

impl Log {
    /// Commits a command of `a()`, whose clock shows another time than the others.
    fn does_at(&mut self, at: Timestamp, body: ControlBody) {
        self.now += 1;
        let command = ControlCommand { proposal_id: ProposalId([9; 16]), region: a(), at, body };
        let applied = self.state.apply(LogPosition { term: 1, index: self.now }, &command);
        assert_eq!(applied.outcome, ControlOutcome::Done);
    }
}

impl Site {
    /// Returns the member `region` in a cluster without keys.
    fn new(region: RegionName) -> Self {
        let mut log = Log { state: ControlState::default(), now: 0 };
        log.does(&a(), ControlBody::RaiseFormat(FormatLevel::LATEST));
        let node = |node_id, region| NewMember { node_id, region, address: "host:1".to_owned(), witness: false };
        log.does(&a(), ControlBody::Membership(MembershipBody::Record(vec![node(1, a()), node(2, b())])));
        for region in [a(), b()] {
            log.does(&region, directory::register(&[1], RegionRole::Full));
        }
        Self { region, log, state: RegionalState::default(), clocks: [at(0); 2], answer: None }
    }

    /// Takes steps until the key is in line or set aside. Returns whether it is set aside.
    fn settle(&mut self) -> bool {
        loop {
            let (region, control, regional) = (&self.region, &self.log.state, &self.state);
            let (knowledge, day, default_policy) = (Knowledge::Current, DayLength::default(), &|_: &_| String::new());
            let place = Place {
                region,
                control,
                regional,
                knowledge,
                has_sealing_key: true,
                clocks: self.clocks,
                day,
                default_policy,
            };
            match self.log.next_task(&place) {
                None => return false,
                Some(Task::Quarantine(_)) => return true,
                Some(Task::Wait) => return false,
                Some(Task::Submit(body) | Task::SubmitOnceCertain(body)) => edit(&mut self.state, body),
                Some(Task::Propose(body)) => drop(self.log.does(&self.region, body)),
                Some(Task::Install(install)) => {
                    let opened = install.materials.iter().map(|id| NewMaterial { material_id: *id, wrapped: vec![1] });
                    edit(&mut self.state, install.command(opened.collect()).unwrap());
                }
                Some(Task::ReturnVersions(body)) => {
                    let confirmed = control.confirmation(&a(), region, *body.clone(), |_, _, _| true);
                    let set = control.key_set(&key()).unwrap();
                    let needs_holder = !set.is_held_by(region) && body.extends(set);
                    let (proposer, body) =
                        if needs_holder { (a(), confirmed.unwrap().into()) } else { (region.clone(), body) };
                    self.log.does(&proposer, ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)));
                }
                Some(Task::Reseal { to, materials }) => {
                    let (region, boxes) = (to.region.clone(), materials.iter().map(|id| (*id, sealed())).collect());
                    let body = ResealMaterial { key_id: key(), region, registered_at: to.registered_at, boxes };
                    self.log.does(&self.region, ControlBody::Recovery(RecoveryBody::ResealMaterial(body)));
                }
                Some(other) => unreachable!("{other:?}"),
            }
        }
    }

    fn create(&mut self, origin: Origin) {
        let ControlBody::CreateKeySet(body) = create(KeySpec::SymmetricDefault) else { unreachable!() };
        let first = body.first.clone().filter(|_| origin == Origin::AwsKms);
        self.log.does(&a(), ControlBody::CreateKeySet(CreateKeySet { origin, first, ..body }));
    }

    fn offer(&mut self, n: u8) {
        let (key_id, material_id) = (key(), material(n));
        let offer = OfferImportedMaterial { key_id, expected_epoch: 1, material_id, description: String::new() };
        self.log.does(&a(), ControlBody::OfferImportedMaterial(offer));
    }

    fn import(&mut self, n: u8) {
        self.settle();
        let (material, import_type) =
            (NewMaterial { material_id: material(n), wrapped: vec![1] }, ImportType::ExistingKeyMaterial);
        let body = ImportMaterial { key_id: key(), material, import_type, expires_at: None, description: None };
        edit(&mut self.state, RegionalBody::ImportMaterial(Box::new(body)));
        self.settle();
    }

    fn replicate(&mut self, origin: Origin) {
        match origin {
            Origin::External => self.replicate_without_boxes(),
            _ => self.log.replicate(),
        }
    }

    fn replicate_without_boxes(&mut self) {
        let (boxes, initial, primary_tags) = (BTreeMap::new(), InitialProperties::default(), BTreeMap::new());
        let body = AddReplica { key_id: key(), expected_epoch: 1, replica: b(), boxes, initial, primary_tags };
        self.log.does(&a(), ControlBody::AddReplica(body));
    }

    fn return_command(&self) -> Result<ControlBody, Obstacle> {
        let boxes = BTreeMap::from([(material(1), BTreeMap::from([(self.region.clone(), sealed())]))]);
        return_command(&self.region, &self.log.state, self.state.key(&key()).unwrap(), &boxes)
    }

    fn has_material(&self) -> bool {
        self.state.key(&key()).is_some_and(|record| record.has_material(&material(1)))
    }
}

#[test]
fn a_key_that_is_given_up_or_lost_is_set_aside_and_returns_as_it_was() {
    for (origin, is_given_up) in [Origin::AwsKms, Origin::External].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let mut site = Site::new(a());
        let before = site.log.state.clone();
        site.create(origin);
        if origin == Origin::External {
            site.offer(1);
            site.import(1);
        }
        site.settle();
        edit(&mut site.state, RegionalBody::DisableKey(key()));
        let store = site.state.clone();
        if is_given_up {
            site.log
                .does(&b(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: [key()].into() }));
        } else {
            site.log.state = before;
        }
        assert!(site.settle() && site.has_material());
        assert_eq!(returns_automatically(&site.log.state, store.key(&key()).unwrap()), !is_given_up);
        site.log.does(&a(), site.return_command().unwrap());
        assert!(!site.settle());
        assert_eq!(site.state, store);
        assert!(site.log.state.key_set(&key()).unwrap().is_not_enabled_in_primary());
    }
}

#[test]
fn a_primary_that_returns_without_its_replicas_starts_no_waiting_period() {
    let mut site = Site::new(a());
    let before = site.log.state.clone();
    site.create(Origin::AwsKms);
    site.replicate(Origin::AwsKms);
    site.settle();
    let waiting = ScheduleDeletion { key_id: key(), window_days: 7, deletion_date: None };
    edit(&mut site.state, RegionalBody::ScheduleDeletion(waiting));
    site.settle();
    site.log.state = before;
    assert!(site.settle());
    site.log.does(&a(), site.return_command().unwrap());
    assert!(!site.settle());
    let record = site.state.key(&key()).unwrap();
    assert_eq!((record.state(), site.state.is_deletion_held(record)), (KeyState::PendingReplicaDeletion, true));
}

#[test]
fn a_replica_keeps_everything_if_another_region_has_returned_its_key_first() {
    [Origin::AwsKms, Origin::External].into_iter().for_each(returns_after_another_region);
}

/// The late Region has deleted the material of an EXTERNAL key.
fn returns_after_another_region(origin: Origin) {
    let (mut first, mut late) = (Site::new(a()), Site::new(b()));
    let before = first.log.state.clone();
    first.create(origin);
    if origin == Origin::External {
        first.offer(1);
    }
    first.settle();
    first.replicate(origin);
    late.log = Log { state: first.log.state.clone(), now: first.log.now };
    late.settle();
    if origin == Origin::External {
        late.import(1);
    }
    let (account, name) = (late.state.key(&key()).unwrap().account, AliasName::parse("alias/a").unwrap());
    edit(&mut late.state, RegionalBody::CreateAlias(SetAlias { account, name, target: key(), alias_limit: 1 }));
    edit(&mut late.state, grants::grant(NewGrant { key_id: key(), ..grants::new_grant(1) }));
    edit(&mut late.state, RegionalBody::DisableKey(key()));
    if origin == Origin::External {
        late.delete_import();
    }
    let store = late.state.clone();

    first.log = Log { state: before, now: late.log.now };
    first.log.does(&a(), first.return_command().unwrap());
    first.settle();
    late.log = first.log;
    assert!(late.settle());
    let Ok(ControlBody::Recovery(RecoveryBody::RestoreMaterial(mut body))) = late.return_command() else { panic!() };
    body.on_behalf_of = Some(b());
    late.log.does(&a(), ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)));
    assert!(!late.settle());

    let (former, record) = (store.key(&key()).unwrap(), late.state.key(&key()).unwrap());
    assert_eq!(**record, KeyRecord { created_at: late.log.added_at(&b()), ..KeyRecord::clone(former) });
    let [began, returned] = [former, record].map(|it| kms_core::regional::Stamp::at(it.created_at));
    let lineage = Some(kms_core::regional::Lineage { began, returned, is_estimate: false });
    assert_eq!(
        *late.state.stamps(record),
        kms_core::regional::KeyStamps { lineage, ..store.stamps(former).into_owned() }
    );
    assert_eq!((late.state.aliases_of(&key()).count(), late.state.grant_count_of(&key())), (1, 1));
}

#[test]
fn a_released_replica_is_set_aside_and_one_that_its_owner_deleted_is_destroyed() {
    for (origin, is_request) in [Origin::AwsKms, Origin::External].into_iter().flat_map(|it| [(it, true), (it, false)])
    {
        let mut site = Site::new(b());
        site.create(origin);
        site.replicate(origin);
        site.settle();
        if is_request {
            // The store is an older copy, which does not have the scheduled deletion.
            site.log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: site.log.added_at(&b()) });
        } else {
            let begin = MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() };
            for body in [begin, MembershipBody::ReleaseReplicas { node_id: 2, keys: [key()].into() }] {
                site.log.does(&a(), ControlBody::Membership(body));
            }
        }
        assert_eq!((site.settle(), site.state.key(&key()).is_some()), (!is_request, !is_request));
    }
}

#[test]
fn a_replica_that_a_leader_with_a_fast_clock_has_released_is_set_aside() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    let begin = MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() };
    site.log.does(&a(), ControlBody::Membership(begin));
    let release = MembershipBody::ReleaseReplicas { node_id: 2, keys: [key()].into() };
    site.log.does_at(at(1_000_000), ControlBody::Membership(release));
    site.log.does(&a(), ControlBody::Membership(MembershipBody::FinishRemoval { node_id: 2 }));
    assert!(site.settle() && site.has_material());
}

#[test]
fn a_deletion_by_a_clock_that_was_ahead_does_not_cover_a_later_replica() {
    let mut site = Site::new(b());
    site.create(Origin::AwsKms);
    site.log.replicate();
    let body = ControlBody::RemoveReplica { key_id: key(), added_at: site.log.added_at(&b()) };
    let removal = ControlCommand { proposal_id: ProposalId([9; 16]), region: b(), at: at(1_000_000), body };
    site.log.now += 1;
    site.log.state.apply(LogPosition { term: 1, index: site.log.now }, &removal);

    let before_the_new_replica = site.log.state.clone();
    site.log.replicate();
    site.settle();
    site.log.state = before_the_new_replica;
    assert!(site.settle() && site.has_material());
}

#[test]
fn a_deletion_that_has_left_the_journal_does_not_let_a_region_join_a_restored_key() {
    let mut site = Site::holding(a(), Origin::AwsKms);
    site.log.replicate();
    site.log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: site.log.added_at(&b()) });
    for _ in 0..kms_core::control::JOURNAL_MAX {
        site.log.does(&a(), ControlBody::SetRotation(SetRotation { key_id: key(), expected_epoch: 1, schedule: None }));
    }
    let backup = site.back_up();
    site.log.does(&b(), ControlBody::Membership(MembershipBody::GiveUpKeys { node_id: 1, keys: [key()].into() }));
    site.state = RegionalState::default();
    site.restore(&backup);
    let mut entry = kms_core::control::RegionEntry::clone(site.log.state.region(&b()).unwrap());
    entry.registered_at = at(site.log.now);
    site.log.state.absorb(&kms_core::control::ControlChange::PutRegion(entry.into()));
    assert!(site.log.state.key_set(&key()).is_some() && !site.log.state.may_join(&key(), &b()));
}

#[test]
fn imported_material_outlasts_a_control_state_that_lacks_the_replica_or_the_version() {
    let mut site = Site::new(b());
    site.create(Origin::External);
    let without_replica = site.log.state.clone();
    site.replicate_without_boxes();
    let without_version = site.log.state.clone();
    site.offer(1);
    site.import(1);
    edit(&mut site.state, grants::grant(NewGrant { key_id: key(), ..grants::new_grant(1) }));
    site.log.state = without_version;
    assert!(!site.settle() && site.has_material());
    site.log.state = without_replica;
    assert!(site.settle());
    assert_eq!(site.return_command(), Err(Obstacle::NotHeld));
    site.offer(1);
    site.replicate_without_boxes();
    assert!(!site.settle());
    let record = site.state.key(&key()).unwrap();
    assert_eq!((record.state(), record.created_at), (KeyState::Enabled, site.log.added_at(&b())));
    assert_eq!(site.state.grant_count_of(&key()), 0, "a new replica has no grant of a former one");
}

#[test]
fn a_copy_keeps_its_import_if_the_renewed_replica_has_lost_it_with_a_disk() {
    for is_deleted in [false, true] {
        let mut site = Site::new(b());
        site.create(Origin::External);
        site.offer(1);
        let without_replica = site.log.state.clone();
        site.replicate_without_boxes();
        site.import(1);
        let copy = site.state.clone();
        site.log.state = without_replica;
        site.replicate_without_boxes();
        site.settle();
        if is_deleted {
            edit(
                &mut site.state,
                RegionalBody::DeleteImportedMaterial { key_id: key(), material_id: Some(material(1)) },
            );
        } else {
            site.state = RegionalState::default();
        }
        site.settle();
        site.state = copy;
        site.settle();
        assert_eq!(site.has_material(), !is_deleted);
    }
}
