//! What a command of `keys sync` would do in one Region: who gains and loses access, and whether anyone may run it.

use super::KeyUseForecast;
use super::callers::account_of;
use super::session_policies::Tested;
use crate::Client;
use crate::keys::sync::{self, Plan, Request, Step};
use crate::keys::who_can;
use futures::FutureExt as _;
use kms_failover::caller_name;
use kms_proto::cluster::v1::ListKeyAccessRequest;
use std::collections::{BTreeMap, BTreeSet};

/// Most principals that a sentence names.
const NAMED_MAX: usize = 3;

/// A plan for one key and Region, indexed because thousands of uses may share it.
#[derive(Default)]
pub(super) struct Prospect {
    /// Why the command would fail.
    pub(super) obstacle: Option<String>,
    /// Why it would fail with anyone's credentials.
    pub(super) refusal: Option<String>,
    /// The number of things that it would not copy, such as a revoked grant or the alias of another key.
    pub(super) left_out: usize,
    /// Whether it revokes a grant, even one whose grantee keeps its access in another way.
    pub(super) revokes: bool,
    pub(super) new_aliases: BTreeSet<String>,
    /// The tags whose value it replaces.
    pub(super) replaced_tags: BTreeSet<String>,
    /// The changed properties that the policy of a session can test.
    pub(super) changed: BTreeSet<Tested>,
    /// The callers with a new permission, each with its operation.
    gains: BTreeSet<(Caller, String)>,
    pub(super) losers: BTreeSet<Caller>,
}

/// A user or a role. A grant to an account has the name `root`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Caller {
    name: String,
    account: String,
}

impl Caller {
    pub(super) fn of(principal: &str) -> Self {
        Self { name: caller_name(principal), account: account_of(principal).to_owned() }
    }

    fn root(&self) -> Self {
        Self { name: "root".to_owned(), account: self.account.clone() }
    }
}

impl Prospect {
    /// Plans a request. Returns `None` if a Region could not make the plan.
    pub(super) async fn plan(client: &Client, request: &Request) -> Option<Self> {
        let plan = sync::plan(client, request).boxed().await.ok().filter(|plan| plan.silent_regions.is_empty())?;
        Some(Self { refusal: refusal(client, &plan).boxed().await, ..Self::of(&plan) })
    }

    fn of(plan: &Plan) -> Self {
        let failure = plan.left_out.iter().find(|left_out| left_out.whole_key || left_out.is_failure);
        let obstacle = failure.map(|failure| failure.reason.clone());
        let mut prospect = Self { obstacle, left_out: plan.left_out.len(), ..Self::default() };

        for change in &plan.changes {
            prospect.replaced_tags.extend(change.replaced_tags.iter().cloned());
            prospect.losers.extend(change.effect.losses.iter().map(|loss| Caller::of(&loss.principal)));
            for gain in &change.effect.gains {
                prospect.add_gain(&gain.principal, &gain.operations);
            }
            for step in &change.steps {
                match step {
                    Step::CreateAlias(alias) => {
                        prospect.new_aliases.insert(alias.clone());
                        prospect.changed.insert(Tested::Aliases);
                    }
                    Step::TagResource(_) => drop(prospect.changed.insert(Tested::Tags)),
                    // The effect of a plan leaves grants out if there are very many.
                    Step::CreateGrant(grant) => prospect.add_gain(&grant.grantee_principal, &grant.operations),
                    Step::RevokeGrant(_) | Step::RepeatRevocation { .. } => prospect.revokes = true,
                    _ => {}
                }
            }
        }
        prospect
    }

    fn add_gain(&mut self, principal: &str, actions: &[String]) {
        for action in actions {
            let operation = if action.starts_with("ReEncrypt") { "ReEncrypt" } else { action };
            self.gains.insert((Caller::of(principal), operation.to_owned()));
        }
    }

    /// Returns the callers with a new permission, except the one through which a use gains its own.
    pub(super) fn gainers_beside(&self, usage: &KeyUseForecast) -> BTreeSet<Caller> {
        let own = Caller::of(&usage.principal);
        let mut gainers: BTreeSet<Caller> = self.gains.iter().map(|(caller, _)| caller.clone()).collect();
        if !gainers.remove(&own) {
            gainers.remove(&own.root());
        }
        gainers
    }

    /// Returns whether the plan allows a use's operation to its caller, or to the caller's account.
    pub(super) fn allows(&self, usage: &KeyUseForecast) -> bool {
        let own = Caller::of(&usage.principal);
        [own.root(), own].into_iter().any(|caller| self.gains.contains(&(caller, usage.operation.to_owned())))
    }
}

/// Returns a sentence if the policies let no principal make the calls of a plan.
async fn refusal(client: &Client, plan: &Plan) -> Option<String> {
    let change = plan.changes.first()?;
    let (region, needed) = change.needed_permissions();
    let request = ListKeyAccessRequest { key_id: change.key_id.clone(), without_grants: true, ..Default::default() };
    let Ok(found) = who_can::read(client, region, request).await else {
        return Some(format!("{region} has not said who may change the key."));
    };

    let mut permitted = BTreeMap::<&str, BTreeSet<&str>>::new();
    for access in found.access.iter().filter(|access| account_of(&access.principal) == change.account) {
        permitted.entry(&access.principal).or_default().extend(access.operations.iter().map(String::as_str));
    }
    if permitted.values().any(|operations| operations.is_superset(&needed)) {
        return None;
    }
    Some(format!("No principal may call {} for the key in {region}.", Vec::from_iter(needed).join(" and ")))
}

/// Names the first callers, with their account if it is not that of the use.
pub(super) fn some_of(callers: &BTreeSet<Caller>, usage: &KeyUseForecast) -> String {
    let name = |Caller { name, account }: &Caller| {
        if account == account_of(&usage.principal) { name.clone() } else { format!("{name} of account {account}") }
    };
    let named = Vec::from_iter(callers.iter().take(NAMED_MAX).map(name)).join(", ");
    match callers.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
