//! What a Region brings back after it has left the cluster and was added again.

use super::*;
use kms_core::recovery::restore::{self, Consent};

impl Site {
    /// Returns a replica in `b()` that has imported the version 1, which the primary Region lacks.
    pub(super) fn replica_with_the_only_import() -> Self {
        let mut site = Self::new(b());
        site.create(Origin::External);
        site.offer(1);
        site.replicate_without_boxes();
        site.import(1);
        site
    }

    /// Removes `b()`, and adds it again as the node 3. The leader's clock is `ahead` by these seconds during the removal.
    fn leave_and_join(&mut self, ahead: u64) {
        let begin = MembershipBody::BeginRemoval { node_id: 2, relies_on: BTreeSet::new() };
        self.log.does(&a(), ControlBody::Membership(begin));
        let release = MembershipBody::ReleaseReplicas { node_id: 2, keys: [key()].into() };
        self.log.does_at(at(self.log.now + 1 + ahead), ControlBody::Membership(release));

        let added = NewMember { node_id: 3, region: b(), address: "host:1".to_owned(), witness: false };
        for change in [MembershipBody::FinishRemoval { node_id: 2 }, MembershipBody::Add(added)] {
            self.log.does(&a(), ControlBody::Membership(change));
        }
        self.log.does(&b(), directory::register(&[2], RegionRole::Full));
    }
}

#[test]
fn a_replica_that_is_set_aside_with_the_last_import_returns_with_its_grant() {
    let mut site = Site::replica_with_the_only_import();
    edit(&mut site.state, grants::grant(NewGrant { key_id: key(), ..grants::new_grant(1) }));
    site.leave_and_join(0);
    assert!(site.settle());

    let Ok(ControlBody::Recovery(RecoveryBody::RestoreMaterial(mut body))) = site.return_command() else { panic!() };
    body.on_behalf_of = Some(b());
    site.log.does(&a(), ControlBody::Recovery(RecoveryBody::RestoreMaterial(body)));
    assert!(!site.settle() && site.has_material());
    assert_eq!(site.state.grant_count_of(&key()), 1);
}

#[test]
fn a_backup_is_still_needed_while_the_only_holder_is_lost() {
    let mut site = Site::holding(b(), Origin::AwsKms);
    site.log.report_ready(&a());
    let backup = site.back_up();
    site.leave_and_join(0);
    site.lose_disk();
    assert_eq!(site.plan(&backup, Consent::Given).report.obstacle, None);

    let lost = MembershipBody::DeclareLost { nodes: BTreeSet::from([1]), expected_epoch: 0 };
    site.log.does(&b(), ControlBody::Membership(lost));
    assert_eq!(site.plan(&backup, Consent::Given).report.obstacle, Some(restore::Obstacle::NotHeld));
}

#[test]
fn a_backup_returns_the_last_import_although_the_leader_had_a_fast_clock() {
    let mut site = Site::replica_with_the_only_import();
    let backup = site.back_up();
    site.leave_and_join(1_000_000);
    site.lose_disk();

    site.restore(&backup);
    assert!(site.has_material());
}
