//! The key that the agent last saw under each alias. No I/O and no clock.

use kms_types::{AccountId, AliasName, KeyArn, KeyId, RegionName};
use std::collections::BTreeMap;

/// Aliases in memory. None is forgotten for a further one, because it could then fail over to another key.
const ALIASES_MAX: usize = 4096;

/// An alias as a request names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Alias {
    /// The Region that the request is signed for.
    pub(crate) home: RegionName,
    pub(crate) name: AliasName,
    /// Absent for the caller's own account, which a request does not name.
    pub(crate) account: Option<AccountId>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    /// Absent if only a change of the alias was seen. The entry then counts for every account.
    account: Option<AccountId>,
    key: KeyId,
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
        let seen = self.seen.get(&(alias.home.clone(), alias.name.clone())).into_iter().flatten();
        seen.filter(|seen| seen.may_be_of(alias.account)).map(|seen| seen.key).collect()
    }

    /// Records the key of an alias. Its own Region always has the last word.
    pub(crate) fn record(&mut self, alias: &Alias, account: Option<AccountId>, key: KeyId) {
        let name = (alias.home.clone(), alias.name.clone());
        if self.seen.len() >= ALIASES_MAX && !self.seen.contains_key(&name) {
            self.has_overflowed = true;
            return;
        }
        let seen = self.seen.entry(name).or_default();
        seen.retain(|seen| !seen.may_be_of(account));
        seen.push(Seen { account, key });
    }

    /// Checks the key that another Region has used for an alias, and records it. The error is for the program.
    pub(crate) fn admit(&mut self, alias: &Alias, used: &KeyArn) -> Result<(), String> {
        let (name, key) = (&alias.name, used.key_id);
        match self.keys(&Alias { account: Some(used.account), ..alias.clone() }).first() {
            Some(seen) if *seen != key => Err(format!("{name} is the key {key} there, but was last seen as {seen}")),
            _ if !key.is_multi_region() => Err(format!("{name} is a single-Region key there")),
            None if self.has_overflowed => {
                Err(format!("the agent has seen over {ALIASES_MAX} aliases, and not {name}"))
            }
            _ => {
                self.record(alias, Some(used.account), key);
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_types::Partition;

    fn alias(name: &str) -> Alias {
        let name = AliasName::parse(&format!("alias/{name}")).unwrap();
        Alias { home: RegionName::parse("us-east-1").unwrap(), name, account: None }
    }

    fn arn(account: &str, key_id: KeyId) -> KeyArn {
        let (region, account) = (RegionName::parse("eu-west-1").unwrap(), AccountId::parse(account).unwrap());
        KeyArn { partition: Partition::Aws, region, account, key_id }
    }

    #[test]
    fn another_region_must_use_the_multi_region_key_that_was_last_seen_in_that_account() {
        let [one, two] = [1, 2].map(|id| arn("111122223333", KeyId::multi_region([id; 16])));
        let (mut aliases, app) = (Aliases::default(), alias("app"));
        let single = arn("111122223333", KeyId::single_region([3; 16]));
        assert!(aliases.admit(&app, &single).unwrap_err().contains("single-Region"));
        assert_eq!(aliases.admit(&app, &one), Ok(()));
        assert!(aliases.admit(&app, &two).unwrap_err().contains("last seen as"));
        assert_eq!(aliases.admit(&app, &arn("444455556666", two.key_id)), Ok(()));
        assert_eq!(aliases.admit(&app, &one), Ok(()));
        aliases.record(&app, None, two.key_id);
        assert!(aliases.admit(&app, &one).unwrap_err().contains("last seen as"));
        assert_eq!(aliases.admit(&app, &two), Ok(()));
    }

    #[test]
    fn an_alias_that_found_no_room_does_not_fail_over() {
        let (mut aliases, key) = (Aliases::default(), arn("111122223333", KeyId::multi_region([1; 16])));
        (0..=ALIASES_MAX).for_each(|name| aliases.record(&alias(&name.to_string()), None, key.key_id));
        assert_eq!(aliases.seen.len(), ALIASES_MAX);
        assert_eq!(aliases.admit(&alias("0"), &key), Ok(()));
        assert!(aliases.admit(&alias(&ALIASES_MAX.to_string()), &key).unwrap_err().contains("4096 aliases"));
    }
}
