//! Plans the changes of one key in all Regions of a request.

use super::grant_planner::GrantPlanner;
use super::known_grants::{KnownGrants, unshared_ids};
use super::planner::{Draft, Planner};
use super::{Basis, Change, LeftOut, Options, Plan, Request, Step, effect, revoked_equals, step};
use crate::keys::comparison::Property;
use crate::keys::survey::{Replica, Replicas, Silent, alias_target};
use crate::{Client, Result};
use kms_types::RegionName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One key, with everything that was read for its plan.
struct KeyPlanner<'a> {
    client: &'a Client,
    request: &'a Request,
    replicas: &'a Replicas,
    grants: GrantPlanner<'a>,
    /// The Regions that are neither source nor target of a copy, because they could not be read.
    unread: Silent,
    plan: Plan,
}

/// The kinds of [`LeftOut`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Omission {
    Part,
    Failure,
    WholeKey,
    /// A Region holds the key, and has not installed it yet.
    NotInstalled,
}

/// Returns the part of a plan for one key. `silent` has the holders that were not read.
pub(super) async fn plan(client: &Client, request: &Request, replicas: &Replicas, silent: Silent) -> Result<Plan> {
    let options = &request.options;
    let holders = replicas.holders();
    let mut sources: BTreeSet<&str> = match &request.from {
        Some(_) => request.sources().map(RegionName::as_str).collect(),
        None if replicas.key.multi_region => BTreeSet::from([replicas.key.primary_region.as_str()]),
        None => holders.first().copied().into_iter().collect(),
    };
    sources.retain(|source| holders.contains(source));
    if sources.is_empty() {
        return Ok(Plan::default());
    }

    let targets =
        if request.to.is_empty() { holders.clone() } else { request.to.iter().map(RegionName::as_str).collect() };
    let named = &sources | &targets;

    let mut known = KnownGrants::default();
    if options.copies(Property::Grants) && replicas.key.multi_region {
        let answering = |mut regions: BTreeSet<_>| {
            regions.retain(|region: &&str| !silent.contains_key(*region));
            regions
        };
        let ids = unshared_ids(replicas, &answering(named.clone()));
        // A revocation in any holder prevents a copy, also in one that the request does not name.
        known = KnownGrants::read(client, &replicas.key.key_id, &answering(&holders | &targets), &ids).await;

        for from in sources.iter().copied() {
            for to in targets.iter().copied() {
                let search = revoked_equals::find(client, options, &replicas.key.key_id, (from, to), &mut known);
                let Err(error) = Box::pin(search).await else { continue };
                // The target gets no copies, but the revocations must still reach every Region.
                known.failures.insert(to.to_owned(), error);
            }
        }
    }

    let mut unread = silent;
    unread.extend(known.failures.iter().map(|(region, error)| (region.clone(), error.to_string())));

    let revoking = if options.revocations { named.clone() } else { sources.clone() };
    let grants = GrantPlanner { options, known: &known, sources: &sources, revoking: &revoking };
    let mut planner = KeyPlanner { client, request, replicas, grants, unread, plan: Plan::default() };
    for region in &named {
        planner.add_region(region, targets.contains(region)).await?;
    }

    // Several sources can lead to the same sentence.
    let mut plan = planner.plan;
    let mut seen = BTreeSet::new();
    plan.left_out.retain(|left_out| seen.insert((left_out.region.clone(), left_out.reason.clone())));
    Ok(plan)
}

impl KeyPlanner<'_> {
    async fn add_region(&mut self, to: &str, is_target: bool) -> Result<()> {
        let GrantPlanner { options, sources, .. } = self.grants;
        let mut steps = if is_target || options.revocations { self.grants.revocations(to) } else { Vec::new() };
        let mut copied_from = Vec::new();
        let mut copied_grants = BTreeSet::new();
        for from in sources.iter().copied().filter(|from| is_target && *from != to) {
            let mut copies = self.copy(from, to).await?;
            copies.retain(|step| step.grant().is_none_or(|grant| copied_grants.insert(grant.grant_id.clone())));
            if !copies.is_empty() {
                copied_from.push(from.to_owned());
                steps.append(&mut copies);
            }
        }

        if copied_from.is_empty() {
            let Some(Step::RepeatRevocation { revoked_in, .. }) = steps.first() else { return Ok(()) };
            copied_from.push(revoked_in.clone());
        }
        let from = copied_from.remove(0);
        let change = self.change(&from, copied_from, to, steps).await?;
        self.plan.changes.push(change);
        Ok(())
    }

    /// Returns the steps that copy the key from one Region to another, and records what they leave out.
    async fn copy(&mut self, from: &str, to: &str) -> Result<Vec<Step>> {
        if let Some((region, reason)) = self.unusable(from, to) {
            self.leave_out(to, Omission::WholeKey, format!("{region} is silent, or may be out of date."));
            self.plan.silent_regions.insert(region, reason);
            return Ok(Vec::new());
        }
        let Some(source) = self.replicas.get(from) else {
            self.leave_out(to, Omission::NotInstalled, not_installed(from));
            return Ok(Vec::new());
        };

        let planner = Planner { options: self.grants.options, source, to, target: self.replicas.get(to) };
        if let Some(replica) = planner.pending_deletion()
            && !self.is_indispensable(&replica.region)
        {
            let reason = "The key is pending deletion there, so nothing is copied to it or from it.";
            self.leave_out(&replica.region, Omission::Part, reason.to_owned());
            return Ok(Vec::new());
        }
        if planner.target.is_none() && self.replicas.holders().contains(to) {
            self.leave_out(to, Omission::NotInstalled, not_installed(to));
            return Ok(Vec::new());
        }
        if let Some(obstacle) = planner.obstacle() {
            self.leave_out(to, Omission::WholeKey, obstacle);
            return Ok(Vec::new());
        }

        let Draft { steps, notes, failures } = draft(self.client, &planner, &self.grants).await?;
        for note in notes {
            self.leave_out(to, Omission::Part, note);
        }
        for failure in failures {
            self.leave_out(to, Omission::Failure, failure);
        }
        Ok(steps)
    }

    /// Returns the one of two Regions that prevents a copy because it is silent or may be out of date, and the reason.
    fn unusable(&self, from: &str, to: &str) -> Option<(String, String)> {
        if let Some((region, reason)) = self.unread.get_key_value(from).or_else(|| self.unread.get_key_value(to)) {
            return Some((region.clone(), reason.clone()));
        }
        let (region, reason) = outdated_region(self.grants.options, self.replicas.get(from), self.replicas.get(to))?;
        Some((region.to_owned(), reason))
    }

    /// Returns whether the request fails without a replica that is pending deletion. A timer outlasts a single one.
    fn is_indispensable(&self, region: &str) -> bool {
        let is_leaving = |source: &&str| self.replicas.get(source).is_some_and(Replica::is_pending_deletion);
        let is_named_target = self.request.to.iter().any(|to| to.as_str() == region);
        self.grants.sources.iter().all(is_leaving) || is_named_target && !self.grants.options.skips_silent_regions()
    }

    async fn change(&self, from: &str, also_from: Vec<String>, to: &str, steps: Vec<Step>) -> Result<Change> {
        let key = &self.replicas.key;
        let region = self.client.known(to)?;
        let target = self.replicas.get(to);
        let effect = Arc::new(effect::of_steps(self.client, &region, &key.key_id, target, &steps).await?);

        let replaces_policy = steps.iter().any(|step| matches!(step, Step::PutKeyPolicy(_)));
        let resource = format!("key/{}", key.key_id);
        let basis = Basis {
            key_arn: self.replicas.all.first().map(|replica| replica.arn_in(to, &resource)).unwrap_or_default(),
            asked_regions: self.grants.known.regions.keys().cloned().collect(),
            replaced_policy: if replaces_policy { target.map(|target| target.properties.policy.clone()) } else { None },
        };
        Ok(Change {
            key_id: key.key_id.clone(),
            account: key.account.clone(),
            aliases: self.replicas.get(from).map(|source| source.key.aliases.clone()).unwrap_or_default(),
            from: self.client.known(from)?,
            also_from,
            region,
            replaced_tags: target.map(|target| step::replaced_tags(&steps, target)).unwrap_or_default(),
            steps,
            effect,
            basis,
        })
    }

    fn leave_out(&mut self, region: &str, omission: Omission, reason: String) {
        self.plan.left_out.push(LeftOut {
            key_id: self.replicas.key.key_id.clone(),
            region: region.to_owned(),
            whole_key: matches!(omission, Omission::WholeKey | Omission::NotInstalled),
            is_failure: matches!(omission, Omission::Failure | Omission::NotInstalled),
            reason,
        });
    }
}

/// Returns a Region that may lack changes which matter for a copy, and the reason. Such a source could pass on access that
/// was withdrawn. Such a target may have lost a revocation, so it gets no grants.
pub(super) fn outdated_region<'a>(
    options: &Options,
    source: Option<&'a Replica>,
    target: Option<&'a Replica>,
) -> Option<(&'a str, String)> {
    let target = if options.copies(Property::Grants) { target } else { None };
    let region = &source.into_iter().chain(target).find(|replica| replica.properties.may_lack_changes)?.region;
    Some((region, format!("Region {region} is incomplete, or has not confirmed yet that its keys are up to date")))
}

fn not_installed(region: &str) -> String {
    format!("{region} has not installed the key yet. Repeat the command later.")
}

/// Looks up the aliases that only one side has for the key, and plans the steps.
pub(super) async fn draft(client: &Client, planner: &Planner<'_>, grants: &GrantPlanner<'_>) -> Result<Draft> {
    let mut other_keys = BTreeMap::new();
    for (alias, lacking) in planner.unshared_aliases() {
        let found = alias_target(client, &client.known(lacking)?, &planner.source.arn_in(lacking, alias)).await?;
        other_keys.extend(found.map(|key_id| (alias, key_id)));
    }
    Ok(planner.draft(grants, &other_keys))
}
