//! Fixed sequences of events that random runs reach only rarely. The usual checks judge them.
//!
//! Each function returns the check that fails.
#![expect(clippy::missing_errors_doc, reason = "the module says it once")]

use super::requests::WINDOW_DAYS;
use super::{Damage, Kind, Request, World};
use crate::cast;
use kms_core::recovery::copies::Departure;
use kms_core::regional::{RegionalBody, Removal, SetAlias};
use kms_types::AliasName;
use std::sync::Arc;

/// A caller replicates a restored key with a new policy. Then an earlier backup of that Region is restored.
pub fn replica_with_a_new_policy_before_its_backup() -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    world.ask(0, Request::Replicate(1), 0);
    world.back_up(0);
    world.back_up(1);
    world.lose_cluster()?;
    world.restore_backup(0)?;
    world.ask(0, Request::Replicate(1), 0);
    world.restore_backup(1)?;
    world.converge()
}

/// A Region leaves with the last copy of imported material, and returns with a backup that has a grant.
pub fn replica_that_rejoins_with_a_grant() -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegionImported);
    let import = Request::Import { expires: false };
    for (at, request) in [(0, Request::ImportNew), (0, import), (0, Request::Replicate(1)), (1, import)] {
        world.ask(at, request, 0);
    }
    world.ask(1, Request::ChangeGrant, 0);
    world.back_up(1);
    world.lose_disk(0, Damage::Disk);
    world.settle()?;
    world.remove_and_add(1)?;
    world.restore_backup(0)?;
    world.converge()
}

/// An alias moves to a replica that no restore returns, and an earlier backup has it on its former key. With
/// `loses_disk`, a new store sets the alias without knowing of the former key.
pub fn alias_on_a_key_that_does_not_return(loses_disk: bool) -> Result<(), String> {
    let mut world = World::with_key(Kind::SingleRegion);
    world.ask(1, Request::Create(Kind::MultiRegion), 0);
    world.ask(1, Request::Replicate(0), 1);
    let (account, name) = (cast::account(), AliasName::parse("alias/moved").unwrap());
    let second = if loses_disk { RegionalBody::CreateAlias } else { RegionalBody::UpdateAlias };
    for (key, command) in [RegionalBody::CreateAlias, second].into_iter().enumerate() {
        if loses_disk && key == 1 {
            world.lose_disk(0, Damage::Disk);
            world.settle()?;
        }
        let target = world.keys[key];
        assert!(world.acknowledge(
            0,
            target,
            command(SetAlias { account, name: name.clone(), target, alias_limit: 1 })
        ));
        world.back_up(0);
    }
    world.remove_and_add(0)?;
    world.restore_backup(0)?;
    world.restore_backup(1)?;
    world.converge()
}

/// A key returns to a new cluster with only its newest version. An earlier backup has only the first one.
pub fn backups_that_share_no_version() -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    world.back_up(0);
    world.lose_disk(0, Damage::RootKey);
    world.settle()?;
    for request in [Request::Delete, Request::CancelDeletion, Request::Enable, Request::Rotate] {
        world.ask(0, request, 0);
    }
    world.back_up(0);
    world.lose_cluster()?;
    world.restore_backup(1)?;
    world.restore_backup(0)?;
    world.converge()
}

/// The control log loses the first import of a key with its majority. The owner imports other material before the restore.
pub fn import_that_the_survivor_never_saw() -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegionImported);
    let requests = [Request::ImportNew, Request::Import { expires: false }];
    world.sites[2].is_dead = true;
    requests.into_iter().for_each(|request| world.ask(0, request, 0));
    world.back_up(0);
    (0..2).for_each(|at| world.lose_disk(at, Damage::Machine));
    world.sites[2].is_dead = false;
    assert!(world.recover()?.is_some());
    (0..2).try_for_each(|at| world.depart(at, Departure::Disk))?;
    requests.into_iter().for_each(|request| world.ask(0, request, 0));
    world.restore_backup(0)?;
    world.converge()
}

/// A grant is revoked and its key destroyed. Before the control log knows, an older copy starts, and a caller enables the
/// key there.
pub fn revoked_grant_of_a_key_that_an_older_copy_keeps() -> Result<(), String> {
    let mut world = World::with_key(Kind::SingleRegion);
    let key_id = world.keys[0];
    world.configure_folders(true);
    world.ask(0, Request::ChangeGrant, 0);
    world.copy_disk(0);
    world.ask(0, Request::ChangeGrant, 0);
    world.ask(0, Request::Delete, 0);
    world.now = world.now.plus(World::day().days(WINDOW_DAYS));
    assert!(world.do_due(0, None) && world.put_copy_back(0));
    world.ask(0, Request::Enable, 0);
    assert!(world.encrypts_with(0, &key_id).is_some() && !world.lacks_files(0));
    world.converge()
}

/// Two stores of one Region create a grant with the same ID, and their files are merged. The first store `revokes` it, or
/// keeps it.
pub fn one_grant_id_in_two_stores(revokes: bool, has_folders: bool) -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    let key_id = world.keys[0];
    world.configure_folders(has_folders);
    world.ask(0, Request::Replicate(1), 0);
    world.copy_disk(1);
    assert!(world.copy_grant(1, key_id));
    if revokes {
        world.ask(1, Request::ChangeGrant, 0);
        assert!(!world.copy_grant(1, key_id));
    }
    world.back_up(1);

    world.now = world.now.plus(World::day().days(1));
    assert!(world.put_copy_back(1) && world.copy_grant(1, key_id));
    if revokes {
        // The first store's revocation wins against the later request.
        world.forget_additions(1, key_id);
    }
    world.settle()?;
    world.restore_backup(0)?;
    assert_eq!(world.sites[1].disk.regional.grant_count_of(&key_id), usize::from(!revokes));
    world.converge()
}

/// A replica with a grant is destroyed. The only Regions that know of that are lost, so the replica returns.
pub fn grant_of_a_destroyed_replica_that_returns() -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    let key_id = world.keys[0];
    world.configure_folders(true);
    world.ask(0, Request::Replicate(1), 0);
    world.ask(1, Request::ChangeGrant, 0);
    world.sites[2].is_dead = true;
    world.ask(1, Request::Delete, 0);
    world.now = world.now.plus(World::day().days(WINDOW_DAYS));
    assert!(world.do_due(1, None));
    world.settle()?;
    assert!(world.sites[1].disk.regional.key(&key_id).is_none());
    (0..2).for_each(|at| world.lose_disk(at, Damage::Machine));
    world.sites[2].is_dead = false;
    assert!(world.recover()?.is_some());
    (0..2).try_for_each(|at| world.depart(at, Departure::Disk))?;
    world.converge()
}

/// An older copy has a deleted replica, and acknowledges a policy and a grant after the key was replicated again. They arrive
/// at the new replica with the copy's store, or only with its folder and its backup if it `loses_disk`.
pub fn requests_to_a_former_replica(loses_disk: bool) -> Result<(), String> {
    let mut world = World::with_former_replica()?;
    let key_id = world.keys[0];
    world.back_up(1);
    if loses_disk {
        world.lose_disk(1, Damage::Disk);
    }
    world.settle()?;
    world.restore_backup(1)?;
    assert!(world.restore_to_end(world.read_folder(1).unwrap())?);
    let store = &world.sites[1].disk.regional;
    assert_eq!(store.aliases_of(&key_id).count(), 0);
    // `keys sync` would repeat a tombstone with the stamp of a request in other Regions.
    assert!(!store.removals().any(|(removal, stamp)| matches!(removal, Removal::Grant(..)) && stamp.is_of_request()));
    world.converge()
}

/// The same requests are in a backup file. A new cluster gets it and that of the new replica, in this `order`.
pub fn backups_of_two_replicas(order: [usize; 2]) -> Result<(), String> {
    let mut world = World::with_former_replica()?;
    let key_id = world.keys[0];
    world.back_up(1);
    world.lose_cluster()?;
    order.into_iter().chain(order).try_for_each(|number| world.restore_backup(number))?;
    let store = &world.sites[1].disk.regional;
    assert_eq!(store.key(&key_id).unwrap().policy, world.backups[0].parts[0].source.keys[0].record.policy);
    assert_eq!((store.aliases_of(&key_id).count(), store.grants_of(&key_id, None).count()), (0, 0));
    world.converge()
}

/// A backup is made after the control log has deleted a key, and before the store has destroyed it. A new cluster gets it
/// and an earlier one, in this `order`.
pub fn backup_during_a_destruction(order: [usize; 2]) -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    let key_id = world.keys[0];
    world.back_up(0);
    world.ask(0, Request::Delete, 0);
    world.now = world.now.plus(World::day().days(WINDOW_DAYS));
    assert!(world.do_due(0, None));
    // The Region proposes the deletion, and gets no further turn before the backup.
    assert!(world.step(0, &key_id) || !world.in_flight.is_empty());
    for sent in std::mem::take(&mut world.in_flight) {
        world.commit(&sent)?;
    }
    world.follow(0, &world.latest.clone());
    assert!(world.latest.state.key_set(&key_id).is_none() && world.sites[0].disk.regional.key(&key_id).is_some());
    world.back_up(0);

    world.lose_cluster()?;
    order.into_iter().try_for_each(|number| world.restore_backup(number))?;
    assert!(world.encrypts_with(0, &key_id).is_none());
    world.converge()
}

/// A caller replicates a restored key, and later deletes that replica. No request had set its key state before. A new cluster
/// gets the backups from before and after the deletion, in this `order`.
pub fn deleted_replica_of_a_restored_key(order: [usize; 2]) -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    let key_id = world.keys[0];
    world.back_up(0);
    world.lose_cluster()?;
    world.restore_backup(0)?;
    world.ask(0, Request::Replicate(1), 0);
    world.back_up(1);
    world.ask(1, Request::Delete, 0);
    world.now = world.now.plus(World::day().days(WINDOW_DAYS));
    world.settle()?;
    world.back_up(1);

    world.lose_cluster()?;
    order.into_iter().try_for_each(|number| world.restore_backup(number))?;
    assert!(world.encrypts_with(1, &key_id).is_none());
    Ok(())
}

/// A Region leaves while the leader's clock is behind the replica's last change. A new cluster gets the backups from before and
/// after that, and then the first one again.
pub fn departure_with_a_slow_clock() -> Result<(), String> {
    let mut world = World::with_key(Kind::MultiRegion);
    let key_id = world.keys[0];
    world.ask(0, Request::Replicate(1), 0);
    let before = world.now.plus(World::day().days(1));
    world.now = before.plus(World::day().days(1));
    world.ask(1, Request::Enable, 0);
    world.back_up(1);

    let after = std::mem::replace(&mut world.now, before);
    world.remove_and_add(1)?;
    world.now = world.now.max(after).plus(World::day().days(1));
    world.back_up(1);
    world.lose_cluster()?;
    [0, 1, 0].into_iter().try_for_each(|number| world.restore_backup(number))?;
    assert!(world.encrypts_with(1, &key_id).is_none());
    Ok(())
}

impl World {
    /// Returns a cluster in which the second Region has made a backup of a new replica. It has then started from a copy with
    /// the former one, and has acknowledged requests.
    fn with_former_replica() -> Result<Self, String> {
        let mut world = Self::with_key(Kind::MultiRegion);
        let key_id = world.keys[0];
        world.configure_folders(true);
        world.ask(0, Request::Replicate(1), 0);
        world.copy_disk(1);
        world.ask(1, Request::Delete, 0);
        world.now = world.now.plus(Self::day().days(WINDOW_DAYS));
        world.settle()?;
        world.ask(0, Request::Replicate(1), 0);
        world.back_up(1);
        assert!(world.put_copy_back(1));
        for request in [Request::PutPolicy, Request::ChangeGrant, Request::ChangeAlias] {
            assert!(world.request(1, request, Some(&key_id)));
        }
        assert!(!world.ledger.of_former.is_empty());
        Ok(world)
    }

    fn with_key(kind: Kind) -> Self {
        let mut world = Self::found(3, 3, false);
        world.ask(0, Request::Create(kind), 0);
        world
    }

    fn lose_cluster(&mut self) -> Result<(), String> {
        (0..self.sites.len()).for_each(|at| self.lose_disk(at, Damage::Machine));
        assert!(self.recover()?.is_some());
        self.settle()
    }

    fn depart(&mut self, at: usize, departure: Departure) -> Result<(), String> {
        let mut command = self.departing(at, departure, true);
        while self.advance(&mut command) {
            self.settle()?;
        }
        Ok(())
    }

    fn remove_and_add(&mut self, at: usize) -> Result<(), String> {
        self.depart(at, Departure::Region)?;
        self.ask(at, Request::Join, 0);
        Ok(())
    }

    fn restore_backup(&mut self, number: usize) -> Result<(), String> {
        let is_complete = self.restore_to_end(Arc::clone(&self.backups[number]))?;
        is_complete.ok_or_else(|| format!("way back: backup {number} is refused"))
    }
}
