//! An older copy still has a deleted replica, and acknowledges requests after the key was replicated again.

use super::*;

impl Site {
    /// Applies a caller's request after every entry of the control log.
    fn acknowledge(&mut self, body: RegionalBody) {
        self.log.now += 1;
        let outcome = self.state.apply(&RegionalCommand { at: at(self.log.now), body }).outcome;
        assert!(!matches!(outcome, RegionalOutcome::Refused(_)), "{outcome:?}");
    }

    fn add_grant_and_alias(&mut self, n: u16) {
        let (account, name) = (self.state.key(&key()).unwrap().account, alias(n));
        self.acknowledge(RegionalBody::CreateAlias(SetAlias { account, name, target: key(), alias_limit: 9 }));
        self.acknowledge(grants::grant(NewGrant { key_id: key(), ..grants::new_grant(n) }));
    }

    /// Returns a store whose replica has a policy, a tag, the grant 1 and the alias 1. The control log has its successor.
    fn with_former_replica(origin: Origin) -> Self {
        let mut site = Self::holding(b(), origin);
        site.acknowledge(RegionalBody::PutKeyPolicy(key(), "former".to_owned(), Default::default()));
        site.acknowledge(RegionalBody::Tag(key(), [("former".to_owned(), String::new())].into()));
        site.add_grant_and_alias(1);
        site.log.does(&b(), ControlBody::RemoveReplica { key_id: key(), added_at: site.log.added_at(&b()) });
        match origin {
            Origin::External => site.replicate_without_boxes(),
            _ => site.log.replicate(),
        }
        site
    }

    fn give_access(&mut self) {
        self.acknowledge(RegionalBody::PutKeyPolicy(key(), "later".to_owned(), Default::default()));
        self.acknowledge(RegionalBody::Tag(key(), [("later".to_owned(), String::new())].into()));
        self.acknowledge(RegionalBody::EnableKey(key()));
        self.add_grant_and_alias(2);
    }

    fn policy(&self) -> &str {
        &self.state.key(&key()).unwrap().policy
    }
}

fn alias(n: u16) -> AliasName {
    AliasName::parse(&format!("alias/{n}")).unwrap()
}

#[test]
fn a_new_replica_gets_only_the_later_requests_that_give_no_access() {
    for origin in [Origin::AwsKms, Origin::External] {
        let mut site = Site::with_former_replica(origin);
        site.give_access();
        site.acknowledge(RegionalBody::DisableKey(key()));
        assert!(!site.settle());

        let record = site.state.key(&key()).unwrap();
        assert_eq!((record.created_at, site.policy(), record.tags.len()), (site.log.added_at(&b()), "", 0));
        assert_eq!((site.state.aliases_of(&key()).count(), site.state.grants_of(&key(), None).count()), (0, 0));
        let expected = if origin == Origin::External { KeyState::PendingImport } else { KeyState::Disabled };
        assert_eq!((record.state(), site.has_material()), (expected, origin == Origin::AwsKms));
    }
}

#[test]
fn a_backup_of_the_older_copy_changes_nothing_once_the_region_has_caught_up() {
    for gives_access in [true, false] {
        let mut site = Site::with_former_replica(Origin::AwsKms);
        if gives_access {
            site.give_access();
        }
        let backup = site.back_up();
        site.settle();
        assert_eq!(site.policy(), "");
        let store = site.state.clone();
        site.restore(&backup);
        assert_eq!(site.state, store);
    }
}

#[test]
fn a_deleted_replica_gives_no_access_if_one_of_the_two_is_set_aside_and_the_other_joins_from_a_backup() {
    for stores_former in [true, false] {
        let mut former = Site::with_former_replica(Origin::External);
        let [mut primary, mut successor] = [a(), b()].map(|region| {
            let mut site = Site { log: Log { state: former.log.state.clone(), ..former.log }, ..Site::new(region) };
            site.settle();
            site
        });
        successor.log.now += 10;
        former.log.now = successor.log.now;
        former.give_access();
        let backup = if stores_former { successor.back_up() } else { former.back_up() };

        // The control log loses the key, and the primary Region returns it.
        primary.log = Log { now: former.log.now, ..Site::new(a()).log };
        primary.log.does(&a(), primary.return_command().unwrap());
        primary.settle();
        let mut site = Site { log: primary.log, ..if stores_former { former } else { successor } };
        assert!(site.settle());
        site.restore(&backup);
        assert!(!site.settle());
        let tags = site.state.key(&key()).unwrap().tags.len();
        let lists = (site.state.aliases_of(&key()).count(), site.state.grants_of(&key(), None).count());
        assert_eq!((site.policy(), tags, lists), ("", 0, (0, 0)), "{stores_former}");
    }
}

#[test]
fn material_that_the_older_copy_imports_again_stays() {
    let mut site = Site::with_former_replica(Origin::External);
    let (material, import_type) =
        (NewMaterial { material_id: material(1), wrapped: vec![1] }, ImportType::ExistingKeyMaterial);
    let body = ImportMaterial { key_id: key(), material, import_type, expires_at: None, description: None };
    site.acknowledge(RegionalBody::ImportMaterial(Box::new(body)));
    assert!(!site.settle());
    assert_eq!((site.state.key(&key()).unwrap().state(), site.policy()), (KeyState::Enabled, ""));
}
