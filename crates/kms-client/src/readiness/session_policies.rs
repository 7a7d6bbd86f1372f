//! Finds the sessions that a new tag or alias of a key could stop.
//!
//! A plan of `keys sync` evaluates each role without a session policy, because no Region stores one. Only the audit log has it.

use super::logs::Logs;
use super::prospect::Caller;
use super::sessions::Sessions;
use crate::Client;
use futures::FutureExt as _;
use kms_audit::{CallOutcome, ReadLine};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::OnceCell;

/// Roles, by the ID of a key and a condition key that their sessions' policies may test.
type Roles = BTreeMap<(String, Tested), BTreeSet<Caller>>;

/// A property of a key that a policy can test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tested {
    Tags,
    Aliases,
}

/// Reads a Region's log once, when the first repair needs it.
pub(super) struct SessionPolicies<'a> {
    logs: Logs<'a>,
    from_ms: u64,
    /// The IDs of the keys that need a repair.
    key_ids: BTreeSet<String>,
    by_region: BTreeMap<RegionName, OnceCell<Option<Roles>>>,
}

impl<'a> SessionPolicies<'a> {
    pub(super) fn new(client: &'a Client, from_ms: u64, key_ids: BTreeSet<String>) -> Self {
        let mut logs = Logs::new(client, None);
        logs.regions.extend(client.regions().cloned());
        let by_region = logs.regions.iter().map(|region| (region.clone(), OnceCell::new())).collect();
        Self { logs, from_ms, key_ids, by_region }
    }

    /// Returns the roles whose sessions use a key in a Region, and may depend on a property. Returns `None` if the period's
    /// records could not all be read.
    pub(super) async fn testing(&self, region: &str, key_id: &str, tested: Tested) -> Option<BTreeSet<Caller>> {
        let region = self.logs.client.known(region).ok()?;
        let roles = self.by_region.get(&region)?.get_or_init(|| self.read(&region).boxed()).await.as_ref()?;
        Some(roles.get(&(key_id.to_owned(), tested)).cloned().unwrap_or_default())
    }

    async fn read(&self, region: &RegionName) -> Option<Roles> {
        let mut log = self.logs.open(region, self.from_ms..u64::MAX, Some(BTreeSet::new())).await.ok()?;
        let mut sessions = Sessions::default();
        let mut roles = Roles::new();

        while let Some(page) = log.next().await.ok()? {
            for line in page {
                let call = match line.read {
                    ReadLine::KeyUse(call)
                        if call.session_began().is_some() && call.outcome() == CallOutcome::Served =>
                    {
                        call
                    }
                    ReadLine::Session(start) => {
                        sessions.add(&start);
                        continue;
                    }
                    _ => continue,
                };

                for key in call.keys().unwrap_or_default() {
                    let key_id = key.arn.key_id.to_string();
                    if !self.key_ids.contains(&key_id) {
                        continue;
                    }
                    for tested in tested_by(&sessions.start_of(&call, &self.logs).await) {
                        roles.entry((key_id.clone(), tested)).or_default().insert(Caller::of(call.principal()));
                    }
                }
            }
        }
        log.take_gaps().is_empty().then_some(roles)
    }
}

/// Returns what the policies in the record of a session's start may test. A policy whose text is not on record may test anything.
fn tested_by(record: &str) -> Vec<Tested> {
    let anything = vec![Tested::Tags, Tested::Aliases];
    let (ReadLine::Session(call), _) = ReadLine::parse(record) else { return anything };
    let start = call.session_start();
    if call.is_cut() || !start.policy_arns.is_empty() {
        return anything;
    }

    let policy = start.policy.unwrap_or_default().to_lowercase();
    let condition_keys = [(Tested::Tags, "aws:resourcetag"), (Tested::Aliases, "kms:resourcealiases")];
    condition_keys.into_iter().filter(|(_, name)| policy.contains(name)).map(|(tested, _)| tested).collect()
}
