//! The changes that the command line of 0.2 sends when it restores a folder.

use super::restored::grant;
use super::*;
use kms_core::recovery::legacy::Amendment;
use std::sync::Arc;

impl Region {
    #[track_caller]
    fn amend(&mut self, amendment: &Amendment) {
        self.does(amendment.cells(&self.state, at(self.now)).into());
    }
}

fn change(from: &Region, to: &Region) -> Amendment {
    Amendment::Key(Some(Arc::new(from.key(1).clone())), Arc::new(to.key(1).clone()))
}

#[test]
fn a_change_between_the_reading_of_the_folder_and_the_amendment_is_kept() {
    let (mut lost, mut region) = (Region::with_keys(1), Region::with_keys(1));
    lost.does(policy(key(1), "lost"));
    lost.does(tag(key(1), "lost"));
    lost.does(RegionalBody::DisableKey(key(1)));
    let amendment = change(&region, &lost);
    region.does(policy(key(1), "later"));
    region.amend(&amendment);
    let record = region.key(1);
    assert_eq!((&*record.policy, record.lifecycle, record.tags.len()), ("later", Lifecycle::Disabled, 1));
}

#[test]
fn a_waiting_period_that_has_ended_is_held() {
    let (mut lost, mut region) = (Region::with_keys(1), Region::with_keys(1));
    lost.does(delete_at(key(1), Some(1)));
    region.amend(&Amendment::Key(None, Arc::new(lost.key(1).clone())));
    assert_eq!(region.key(1).lifecycle, lost.key(1).lifecycle);
    region.apply(RegionalBody::DestroyKey(key(1))).0.unwrap_err();
}

#[test]
fn an_amendment_neither_removes_nor_invents_generated_material() {
    let (one_version, mut two_versions) = (Region::with_keys(1), Region::with_keys(1));
    two_versions.does(rotate(key(1), 7, RotationType::OnDemand, None));
    for (from, to) in [(&two_versions, &one_version), (&one_version, &two_versions)] {
        let mut region = from.clone();
        region.amend(&change(from, to));
        assert_eq!(region.key(1).materials, from.key(1).materials);
    }
}

#[test]
fn aliases_are_moved_and_deleted_and_grants_are_revoked() {
    let mut region = Region::with_keys(2);
    region.state.absorb(&RegionalChange::PutGrant(grant(key(1), 1)));
    ["moved", "deleted"].into_iter().for_each(|name| region.does(create_alias(alias(name), key(1))));
    let row = |region: &Region, name| Arc::clone(region.state.alias(&account(), &alias(name)).unwrap());
    let mut lost = region.clone();
    lost.does(update_alias(alias("moved"), key(2)));
    region.amend(&Amendment::Alias(row(&region, "moved"), Some(row(&lost, "moved"))));
    region.amend(&Amendment::Alias(row(&region, "deleted"), None));
    region.amend(&Amendment::Grant(grant(key(1), 1)));
    assert_eq!(region.state.aliases().map(|it| it.target).collect::<Vec<_>>(), [key(2)]);
    assert_eq!(region.state.grant_count_of(&key(1)), 0);
}
