//! Runs the fixed sequences of `kms_sim::world::scenarios`.

use kms_sim::world::scenarios;

#[test]
fn a_backup_does_not_replace_the_policy_of_a_later_replica() -> Result<(), String> {
    scenarios::replica_with_a_new_policy_before_its_backup()
}

#[test]
fn a_replica_that_rejoins_gets_its_grants() -> Result<(), String> {
    scenarios::replica_that_rejoins_with_a_grant()
}

#[test]
fn a_moved_alias_does_not_return_to_its_former_key() -> Result<(), String> {
    scenarios::alias_on_a_key_that_does_not_return(false)?;
    scenarios::alias_on_a_key_that_does_not_return(true)
}

#[test]
fn an_earlier_backup_adds_the_versions_that_a_later_one_lacked() -> Result<(), String> {
    scenarios::backups_that_share_no_version()
}

#[test]
fn a_grant_stays_revoked_when_a_destruction_becomes_void() -> Result<(), String> {
    scenarios::revoked_grant_of_a_key_that_an_older_copy_keeps()
}

#[test]
fn two_stores_with_one_grant_id_merge_and_a_revocation_wins() -> Result<(), String> {
    for revokes in [false, true] {
        scenarios::one_grant_id_in_two_stores(revokes, false)?;
        scenarios::one_grant_id_in_two_stores(revokes, true)?;
    }
    Ok(())
}

#[test]
fn a_destroyed_replica_returns_with_its_grant() -> Result<(), String> {
    scenarios::grant_of_a_destroyed_replica_that_returns()
}

#[test]
fn an_import_returns_although_the_control_log_has_lost_it() -> Result<(), String> {
    scenarios::import_that_the_survivor_never_saw()
}

#[test]
fn a_deleted_replica_gives_no_access_to_its_successor() -> Result<(), String> {
    scenarios::requests_to_a_former_replica(false)?;
    scenarios::requests_to_a_former_replica(true)
}

#[test]
fn a_deleted_replica_gives_no_access_to_its_successor_in_a_new_cluster() -> Result<(), String> {
    scenarios::backups_of_two_replicas([0, 1])?;
    scenarios::backups_of_two_replicas([1, 0])
}

#[test]
fn a_key_that_was_being_destroyed_does_not_return_usable() -> Result<(), String> {
    scenarios::backup_during_a_destruction([0, 1])?;
    scenarios::backup_during_a_destruction([1, 0])
}

#[test]
fn a_departed_replica_does_not_stay_usable_because_the_leader_had_a_slow_clock() -> Result<(), String> {
    scenarios::departure_with_a_slow_clock()
}

#[test]
fn a_deleted_replica_of_a_restored_key_does_not_return_usable() -> Result<(), String> {
    scenarios::deleted_replica_of_a_restored_key([1, 2])?;
    scenarios::deleted_replica_of_a_restored_key([2, 1])
}
