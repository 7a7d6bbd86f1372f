//! The key that the agent last saw under each alias. No I/O and no clock.

use kms_types::{AccountId, AliasName, KeyArn, KeyId, RegionName};
use std::collections::BTreeMap;

/// Aliases in memory. None is forgotten for a further one, because it could then fail over to another key.
pub(crate) const ALIASES_MAX: usize = 4096;

/// An alias as a request names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Alias {
    /// The Region that the request is signed for.
    pub(crate) local: RegionName,
    pub(crate) name: AliasName,
    /// Absent for the caller's own account, which a request does not name.
    pub(crate) account: Option<AccountId>,
}

/// Another Region's use of an alias.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting<'a> {
    /// The key that it has used.
    pub(crate) used: &'a KeyArn,
    /// Whether the local Region holds that key, if that is known.
    pub(crate) is_held_locally: Option<bool>,
    /// Whether the local Region is failing, so that it cannot confirm its own alias.
    pub(crate) is_local_away: bool,
}

/// Why a [`Sighting`] does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    OtherKey,
    /// It would count if the local Region held the key.
    Unverified,
    /// The agent may have seen the alias, and had no room for it.
    NoRoom,
}

#[derive(Clone, Debug)]
struct Seen {
    /// Absent if only a change of the alias was seen. The entry then counts for every account.
    account: Option<AccountId>,
    key: KeyId,
    /// The Regions whose alias has agreed with the local Region's, each with its present key.
    followers: BTreeMap<RegionName, KeyId>,
}

impl Seen {
    fn may_be_of(&self, account: Option<AccountId>) -> bool {
        self.account.zip(account).is_none_or(|(one, other)| one == other)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Aliases {
    seen: BTreeMap<(RegionName, AliasName), Vec<Seen>>,
    /// Whether an alias was seen and found no room.
    has_overflowed: bool,
}

impl Aliases {
    /// Returns the keys that an alias may mean: one for each account in which it was seen.
    pub(crate) fn keys(&self, alias: &Alias) -> Vec<KeyId> {
        let seen = self.seen.get(&(alias.local.clone(), alias.name.clone())).into_iter().flatten();
        seen.filter(|seen| seen.may_be_of(alias.account)).map(|seen| seen.key).collect()
    }

    /// Returns the key of an alias, if it was seen in the very account that `alias` names.
    pub(crate) fn key_in_account(&self, alias: &Alias) -> Option<KeyId> {
        let account = alias.account?;
        let all = self.seen.get(&(alias.local.clone(), alias.name.clone()))?;
        Some(all.iter().find(|seen| seen.account == Some(account))?.key)
    }

    /// Records the key of an alias in the local Region. Returns whether it was another one before.
    pub(crate) fn record(&mut self, alias: &Alias, account: Option<AccountId>, key: KeyId) -> bool {
        let name = (alias.local.clone(), alias.name.clone());
        if self.seen.len() >= ALIASES_MAX && !self.seen.contains_key(&name) {
            self.has_overflowed = true;
            return false;
        }

        let all = self.seen.entry(name).or_default();
        let former = all.extract_if(.., |seen| seen.may_be_of(account)).last();
        let has_moved = former.as_ref().is_some_and(|former| former.key != key);
        let mut followers = former.map(|former| former.followers).unwrap_or_default();
        followers.retain(|_, theirs| *theirs == key);
        all.push(Seen { account, key, followers });
        has_moved
    }

    /// Checks the key that another Region has used for an alias, and records it.
    ///
    /// The key that the local Region has last used counts. Another key must be held by the local Region. It counts if
    /// the alias is new to the agent, or if the alias has moved there in every Region that agreed with the local
    /// Region.
    pub(crate) fn admit(&mut self, alias: &Alias, sighting: Sighting<'_>) -> Result<(), Mismatch> {
        let KeyArn { region, account, key_id, .. } = sighting.used;
        let held_locally = match sighting.is_held_locally {
            _ if !key_id.is_multi_region() => Err(Mismatch::OtherKey),
            Some(true) => Ok(()),
            Some(false) => Err(Mismatch::OtherKey),
            None => Err(Mismatch::Unverified),
        };

        let mut all = self.seen.get_mut(&(alias.local.clone(), alias.name.clone())).into_iter().flatten();
        let Some(seen) = all.find(|seen| seen.may_be_of(Some(*account))) else {
            if self.has_overflowed {
                return Err(Mismatch::NoRoom);
            }
            held_locally?;
            self.record(alias, Some(*account), *key_id);
            return Ok(());
        };
        if seen.key != *key_id && !seen.followers.contains_key(region) {
            return Err(Mismatch::OtherKey);
        }

        seen.followers.insert(region.clone(), *key_id);
        if seen.key == *key_id && sighting.is_held_locally != Some(false) {
            return Ok(());
        }
        let has_moved_everywhere = sighting.is_local_away && seen.followers.values().all(|theirs| theirs == key_id);
        if has_moved_everywhere { held_locally } else { Err(Mismatch::OtherKey) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::Partition;

    const EU: &str = "eu-west-1";
    const AP: &str = "ap-southeast-1";

    fn alias(name: &str) -> Alias {
        let name = AliasName::parse(&format!("alias/{name}")).unwrap();
        Alias { local: RegionName::parse("us-east-1").unwrap(), name, account: None }
    }

    fn key(region: &str, number: u8) -> KeyArn {
        KeyArn {
            partition: Partition::Aws,
            region: RegionName::parse(region).unwrap(),
            account: AccountId::parse("111122223333").unwrap(),
            key_id: KeyId::multi_region([number; 16]),
        }
    }

    fn during_outage(used: &KeyArn) -> Sighting<'_> {
        Sighting { used, is_held_locally: Some(true), is_local_away: true }
    }

    #[test]
    fn a_new_alias_needs_a_key_that_the_local_region_holds_and_then_keeps_it() {
        let mut aliases = Aliases::default();
        let mut admit = |used: KeyArn, is_held_locally| {
            aliases.admit(&alias("app"), Sighting { is_held_locally, ..during_outage(&used) })
        };

        assert_eq!(
            admit(KeyArn { key_id: KeyId::single_region([3; 16]), ..key(EU, 1) }, None),
            Err(Mismatch::OtherKey)
        );
        assert_eq!(admit(key(EU, 1), Some(false)), Err(Mismatch::OtherKey));
        assert_eq!(admit(key(EU, 1), None), Err(Mismatch::Unverified));
        assert_eq!(admit(key(EU, 1), Some(true)), Ok(()));
        assert_eq!(admit(key(AP, 2), Some(true)), Err(Mismatch::OtherKey));
        assert_eq!(
            admit(KeyArn { account: AccountId::parse("444455556666").unwrap(), ..key(AP, 2) }, Some(true)),
            Ok(())
        );
        assert_eq!(admit(key(AP, 1), None), Ok(()));
    }

    #[test]
    fn an_alias_that_has_moved_in_every_region_fails_over_until_the_local_region_contradicts() {
        let mut aliases = Aliases::default();
        let app = alias("app");
        aliases.record(&app, None, key(EU, 1).key_id);
        for region in [EU, AP] {
            assert_eq!(aliases.admit(&app, during_outage(&key(region, 1))), Ok(()));
        }

        let moved = key(EU, 2);
        assert_eq!(aliases.admit(&app, during_outage(&moved)), Err(Mismatch::OtherKey));
        assert_eq!(aliases.admit(&app, during_outage(&key(AP, 2))), Ok(()));
        assert_eq!(aliases.admit(&app, during_outage(&moved)), Ok(()));
        assert_eq!(
            aliases.admit(&app, Sighting { is_local_away: false, ..during_outage(&moved) }),
            Err(Mismatch::OtherKey)
        );
        assert_eq!(
            aliases.admit(&app, Sighting { is_held_locally: Some(false), ..during_outage(&moved) }),
            Err(Mismatch::OtherKey)
        );

        aliases.record(&app, None, key(EU, 1).key_id);
        assert_eq!(aliases.admit(&app, during_outage(&moved)), Err(Mismatch::OtherKey));
    }

    #[test]
    fn an_alias_that_found_no_room_does_not_fail_over() {
        let mut aliases = Aliases::default();
        let used = key(EU, 1);
        for name in 0..=ALIASES_MAX {
            aliases.record(&alias(&name.to_string()), None, used.key_id);
        }

        assert_eq!(aliases.seen.len(), ALIASES_MAX);
        assert_eq!(aliases.admit(&alias("0"), during_outage(&used)), Ok(()));
        assert_eq!(aliases.admit(&alias(&ALIASES_MAX.to_string()), during_outage(&used)), Err(Mismatch::NoRoom));
    }
}
