//! What the agent has learned about keys from the Regions' answers. No I/O and no clock.

use crate::aliases::Aliases;
use crate::call::{Call, Named};
use crate::refusals::{Refusals, Scopes};
use crate::rehearsal::Rehearsal;
use crate::work::Work;
use kms_failover::{Cause, KeyUse};
use kms_service::KeyRegions;
use kms_types::{KeyId, RegionName};
use std::collections::BTreeMap;

/// Keys whose Regions are in memory. A further one replaces another.
const KEYS_MAX: usize = 2048;

/// A call with its caller.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject<'a> {
    local: usize,
    local_name: &'a RegionName,
    access_key: &'a str,
    usage: &'a KeyUse,
    call: &'a Call,
}

impl<'a> From<&'a Work> for Subject<'a> {
    fn from(work: &'a Work) -> Self {
        let Work { local, local_name, usage, call, .. } = work;
        Self { local: *local, local_name, access_key: work.access_key(), usage, call }
    }
}

impl<'a> From<&'a Rehearsal> for Subject<'a> {
    fn from(Rehearsal { local, local_name, access_key, usage, call, .. }: &'a Rehearsal) -> Self {
        Self { local: *local, local_name, access_key, usage, call }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Knowledge {
    pub(crate) aliases: Aliases,
    pub(crate) refusals: Refusals,
    keys: BTreeMap<KeyId, KeyRegions>,
}

impl Knowledge {
    pub(crate) fn record_key(&mut self, key: KeyRegions) {
        if self.keys.len() >= KEYS_MAX && !self.keys.contains_key(&key.arn.key_id) {
            self.keys.pop_first();
        }
        self.keys.insert(key.arn.key_id, key);
    }

    pub(crate) fn key(&self, key_id: &KeyId) -> Option<&KeyRegions> {
        self.keys.get(key_id)
    }

    pub(crate) fn scopes(&self, Subject { local, local_name, access_key, usage, call }: Subject<'_>) -> Scopes {
        let name = |named: &Named| {
            named.key_id(local_name, &self.aliases).or(named.of_blob).map_or_else(|| named.name(), |id| id.to_string())
        };
        let keys: Vec<String> = call.keys.iter().map(name).chain(call.role.clone()).collect();
        Scopes::new(local, access_key, usage, &keys, call.variant)
    }

    /// Returns why a call stays in the local Region, whatever the other Regions would answer.
    pub(crate) fn obstacle(&self, subject: Subject<'_>) -> Option<Cause> {
        subject.call.bound_by_key(subject.local_name, &self.aliases).or_else(|| {
            let code = self.refusals.find(&self.scopes(subject))?;
            Some(Cause::RefusedLocally { local: subject.local_name.to_string(), code: code.to_owned() })
        })
    }

    /// Returns the cause if a Region is known to lack a key of a call.
    pub(crate) fn lack(&self, Subject { local_name, call, .. }: Subject<'_>, region: &RegionName) -> Option<Cause> {
        call.keys.iter().find_map(|named| {
            let holders = &self.keys.get(&named.key_id(local_name, &self.aliases)?)?.regions;
            if holders.contains(region) {
                None
            } else if holders.iter().eq([local_name]) {
                Some(Cause::NoReplica { key: named.name(), local: local_name.to_string(), is_multi_region: true })
            } else {
                Some(Cause::NotInRegion { key: named.name(), region: region.to_string() })
            }
        })
    }
}
