//! Decides whether a call in another Region is the failover of a program that used the lost one.
//!
//! Many programs can share a principal. So a call proves a failover only for its own instance: the user or session, at one address.

use kms_audit::RecordedCall;
use kms_client::readiness::{UseForecast, key_names};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// One running copy of a program, as far as records tell them apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Instance {
    /// The ARN of the user or session. Behind the agent it is that of the role, because the agent treats all sessions alike.
    caller: String,
    address: Option<IpAddr>,
    is_behind_agent: bool,
}

impl Instance {
    fn direct(call: &RecordedCall) -> Self {
        Self { caller: call.caller().0.to_owned(), address: call.source_ip(), is_behind_agent: false }
    }

    fn behind_agent(call: &RecordedCall) -> Self {
        Self { caller: call.principal().to_owned(), address: call.source_ip(), is_behind_agent: true }
    }
}

/// The instances that have called, before and during an outage.
#[derive(Debug, Default)]
pub(crate) struct Instances {
    /// Those that the lost Region has served, by principal, operation and name of the key.
    of_use: BTreeMap<(String, &'static str, String), BTreeSet<Instance>>,
    /// The same, each with the IDs of its keys.
    at_home: BTreeSet<(Instance, Vec<String>)>,
    /// The addresses of those that another Region has served before the outage, by that Region and the caller.
    residents: BTreeMap<(String, String), BTreeSet<Option<IpAddr>>>,
    /// Those that have failed over, each with the IDs of the keys.
    moved: BTreeSet<(Instance, Vec<String>)>,
}

/// What a served call during the outage shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    Failover,
    /// Its instance called that Region before the outage too.
    AsBefore,
    /// No record shows that its instance has come from the lost Region.
    OtherInstance,
}

impl Instances {
    /// Adds a call that the lost Region has served before the outage.
    pub(crate) fn add_at_home(&mut self, call: &RecordedCall) {
        let Some(operation) = call.operation() else { return };
        let instance = if call.is_via_agent() { Instance::behind_agent(call) } else { Instance::direct(call) };
        let name = key_names(&call.keys().unwrap_or_default()).join(" to ");
        self.at_home.insert((instance.clone(), key_ids(call)));
        self.of_use.entry((call.principal().to_owned(), operation.name(), name)).or_default().insert(instance);
    }

    /// Adds a call that another Region has served before the outage.
    pub(crate) fn add_resident(&mut self, call: &RecordedCall) {
        let Instance { caller, address, .. } = Instance::direct(call);
        self.residents.entry((call.region().to_owned(), caller)).or_default().insert(address);
    }

    /// Returns whether a Region has served a user or session before the outage, at any address.
    pub(crate) fn is_resident(&self, region: &str, caller: &str) -> bool {
        self.residents.contains_key(&(region.to_owned(), caller.to_owned()))
    }

    /// Adds a call that the agent has failed over from the lost Region.
    pub(crate) fn add_relayed(&mut self, call: &RecordedCall) -> Evidence {
        self.moved.insert((Instance::behind_agent(call), key_ids(call)));
        Evidence::Failover
    }

    /// Adds any other call that was served during the outage.
    pub(crate) fn add_direct(&mut self, call: &RecordedCall) -> Evidence {
        let instance = Instance::direct(call);
        let addresses = self.residents.get(&(call.region().to_owned(), instance.caller.clone()));
        if addresses.is_some_and(|addresses| addresses.contains(&instance.address)) {
            return Evidence::AsBefore;
        }

        let with_keys = (instance, key_ids(call));
        if call.is_via_agent() || !self.at_home.contains(&with_keys) {
            return Evidence::OtherInstance;
        }
        self.moved.insert(with_keys);
        Evidence::Failover
    }

    /// Returns whether each instance of a use has failed over with its keys. It need not make each kind of call during a
    /// short outage.
    pub(crate) fn have_all_moved(&self, usage: &UseForecast) -> bool {
        let has_moved = |instance: &Instance| self.moved.contains(&(instance.clone(), usage.key_ids.clone()));
        self.of(usage).is_some_and(|instances| instances.iter().all(has_moved))
    }

    /// Returns whether the lost Region has served a use. For some uses it only issues the sessions.
    pub(crate) fn was_at_home(&self, usage: &UseForecast) -> bool {
        self.of(usage).is_some()
    }

    fn of(&self, usage: &UseForecast) -> Option<&BTreeSet<Instance>> {
        self.of_use.get(&(usage.principal.clone(), usage.operation, usage.key.clone()))
    }
}

pub(crate) fn key_ids(call: &RecordedCall) -> Vec<String> {
    call.keys().iter().flatten().map(|key| key.arn.key_id.to_string()).collect()
}
