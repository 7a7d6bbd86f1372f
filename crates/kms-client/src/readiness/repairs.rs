//! Turns the repair of a use into a command, if that command runs and helps the use. It must revoke no grant, take
//! access from no principal, and give access only to callers whose uses stop.
//!
//! The plan of `keys sync` decides that. Any other use keeps the sentence that says what is missing where.

use super::judgement::Finding;
use super::prospect::{Caller, Prospect, some_of};
use super::session_policies::{SessionPolicies, Tested};
use super::{Forecast, KeyUseForecast, Verdict};
use crate::Client;
use crate::keys::comparison::Property::{self, Aliases, Grants, Policy, Tags};
use crate::keys::sync::{Options, Request};
use futures::FutureExt as _;
use futures::future::join_all;
use kms_failover::Cause;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Keys whose repairs are planned at the same time.
const CONCURRENT_KEYS: usize = 8;
const COPY_BY_TIMER: &str = "Grants on this key come and go, so a single copy could outlive its original. Allow it by an \
                             identity policy, or run `keys sync --only grants` from a timer.";

/// What some Regions lack for a use, and a command could copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shortfall {
    lack: Lack,
    key_index: usize,
    /// The Regions with this lack, each with its repair as a sentence.
    regions: Vec<(String, String)>,
    /// Whether the use may have a short-lived grant, whose copy would outlive it.
    may_be_job: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Lack {
    Replica,
    Grant,
    Alias(String),
    KeyPolicy,
    TagsOrAliases,
}

impl Lack {
    fn of(finding: &Finding) -> Option<Self> {
        match finding.cause.as_ref()? {
            // A further replica gets no command. If it refuses a call, the agent no longer reaches the one that serves it.
            Cause::NoReplica { is_multi_region: true, .. } => Some(Self::Replica),
            Cause::GrantOnlyLocal { .. } | Cause::NoGrant { .. } => Some(Self::Grant),
            Cause::AliasDiffers { alias, .. } => Some(Self::Alias(alias.clone())),
            Cause::KeyPolicy { .. } => Some(Self::KeyPolicy),
            Cause::TagsOrAliases { .. } => Some(Self::TagsOrAliases),
            _ => None,
        }
    }

    /// Returns whether a plan gives a use what it lacks.
    fn is_met(&self, prospect: &Prospect, usage: &KeyUseForecast) -> bool {
        match self {
            Self::Alias(alias) => prospect.new_aliases.contains(alias),
            _ => prospect.allows(usage),
        }
    }

    /// Returns the sets of properties whose copy may help, the narrowest first. A key policy can test tags and aliases.
    const fn candidates(&self) -> &'static [&'static [Property]] {
        match self {
            Self::Replica => &[],
            Self::Grant => &[&[Grants]],
            Self::Alias(_) => &[&[Aliases]],
            Self::KeyPolicy => &[&[Policy], &[Tags], &[Aliases], &[Policy, Tags, Aliases]],
            Self::TagsOrAliases => &[&[Tags], &[Aliases], &[Tags, Aliases]],
        }
    }
}

impl Shortfall {
    /// Returns the lack behind the finding that decides about a use, with every Region that has the same one.
    pub(super) fn of(deciding: &Finding, regions: &[Finding], may_be_job: bool) -> Option<Self> {
        let lack = Lack::of(deciding)?;
        let is_alike =
            |finding: &&Finding| finding.key_index == deciding.key_index && Lack::of(finding).as_ref() == Some(&lack);

        let mut alike: Vec<&Finding> = regions.iter().filter(is_alike).collect();
        if alike.iter().all(|finding| finding.region != deciding.region) {
            alike.push(deciding);
        }
        let repair = |finding: &Finding| Some((finding.region.clone(), finding.cause.as_ref()?.repair()));
        let regions = alike.into_iter().filter_map(repair).collect();
        Some(Self { lack, key_index: deciding.key_index, regions, may_be_job })
    }
}

/// Replaces the sentences in `repair` by commands where that is safe. Uses that are not reached within `limit` keep theirs.
pub async fn add_commands(client: &Client, forecast: &mut Forecast, limit: Duration) {
    let accounts: BTreeSet<_> = forecast.uses.iter().flat_map(|usage| usage.key_accounts.iter().copied()).collect();
    let names_account = accounts.len() > 1;

    let mut by_key = BTreeMap::<(String, String), Vec<&mut KeyUseForecast>>::new();
    for usage in forecast.uses.iter_mut().filter(|usage| usage.verdict == Verdict::Stops) {
        let key_id = usage.shortfall.as_ref().and_then(|shortfall| usage.key_ids.get(shortfall.key_index)).cloned();
        if let Some(key_id) = key_id {
            by_key.entry((usage.local.clone(), key_id)).or_default().push(usage);
        }
    }

    let key_ids = by_key.keys().map(|(_, key_id)| key_id.clone()).collect();
    let sessions = &SessionPolicies::new(client, forecast.made_ms.saturating_sub(forecast.since_ms), key_ids);
    let mut waiting = Vec::new();
    for ((local, key_id), uses) in by_key {
        let stopping = uses.iter().map(|usage| Caller::of(&usage.principal)).collect();
        let repairs = KeyRepairs {
            client,
            sessions,
            local,
            key_id,
            names_account,
            stopping,
            copied: BTreeMap::new(),
            plans: Vec::new(),
        };
        waiting.push(repairs.add_to(uses).boxed());
    }
    let all = async move {
        while !waiting.is_empty() {
            join_all(waiting.split_off(waiting.len().saturating_sub(CONCURRENT_KEYS))).await;
        }
    };
    drop(tokio::time::timeout(limit, all).await);
}

/// The repairs of one key's uses in one Region.
struct KeyRepairs<'a> {
    client: &'a Client,
    sessions: &'a SessionPolicies<'a>,
    local: String,
    key_id: String,
    /// Whether a command says whose credentials it needs.
    names_account: bool,
    /// The callers whose uses stop.
    stopping: BTreeSet<Caller>,
    /// The properties that the commands so far copy to each Region.
    copied: BTreeMap<String, Vec<Property>>,
    /// The plans so far; `None` if a Region could not make one.
    plans: Vec<(Request, Option<Prospect>)>,
}

impl KeyRepairs<'_> {
    async fn add_to(mut self, uses: Vec<&mut KeyUseForecast>) {
        for usage in uses {
            let Some(shortfall) = usage.shortfall.clone() else { continue };
            let (mut sentences, command) = match shortfall.lack {
                Lack::Grant if shortfall.may_be_job => (vec![COPY_BY_TIMER.to_owned()], None),
                Lack::Replica => self.replicate(usage, &shortfall).await,
                _ => self.sync(usage, &shortfall).await,
            };

            let account = if self.names_account { usage.key_accounts.get(shortfall.key_index) } else { None };
            let lead = match (sentences.is_empty(), account) {
                (true, None) => String::new(),
                (true, Some(account)) => format!("With credentials of account {account}: "),
                (false, None) => "For the other Regions: ".to_owned(),
                (false, Some(account)) => format!("For the other Regions, with credentials of account {account}: "),
            };
            sentences.extend(command.map(|command| lead + &command));
            usage.repair = Some(sentences.join(" "));
        }
    }

    /// Returns the command for the first Region that may get a replica, or else the reasons against each.
    async fn replicate(&mut self, usage: &KeyUseForecast, shortfall: &Shortfall) -> (Vec<String>, Option<String>) {
        let mut sentences = Vec::from_iter(usage.repair.clone());
        let mut possible = Vec::new();
        for (region, _) in &shortfall.regions {
            let options = Options { replicate: true, ..Options::default() };
            let Some(prospect) = self.plan(region, options).await else { continue };
            match prospect.obstacle.as_ref().or(prospect.refusal.as_ref()) {
                Some(obstacle) if !sentences.contains(obstacle) => sentences.push(obstacle.clone()),
                Some(_) => {}
                None => possible.push((prospect.left_out, region)),
            }
        }

        // A Region in which another key has the alias comes last.
        match possible.into_iter().min_by_key(|(left_out, _)| *left_out) {
            Some((_, region)) => (Vec::new(), Some(format!("meridian keys replicate {} --to {region}", self.key_id))),
            None => (sentences, None),
        }
    }

    /// Returns the narrowest command that helps in some Region, and what remains to be done in the others.
    async fn sync(&mut self, usage: &KeyUseForecast, shortfall: &Shortfall) -> (Vec<String>, Option<String>) {
        let mut objection = None;
        let mut may_be_revoked = false;
        let mut command = None;
        let mut repaired = Vec::new();
        for &only in shortfall.lack.candidates() {
            for (region, _) in &shortfall.regions {
                let prospect = self.plan(region, Options { only: only.to_vec(), ..Options::default() }).await;
                if !prospect
                    .is_some_and(|prospect| prospect.obstacle.is_none() && shortfall.lack.is_met(prospect, usage))
                {
                    may_be_revoked |=
                        shortfall.lack == Lack::Grant && prospect.is_none_or(|prospect| prospect.left_out > 0);
                    continue;
                }

                match self.objection(region, only, usage).await {
                    Some(found) => objection = objection.or(Some(found)),
                    None => {
                        self.copied.insert(region.clone(), self.with_earlier_copies(region, only));
                        repaired.push(region.as_str());
                    }
                }
            }
            if !repaired.is_empty() {
                command = Some(self.sync_command(&repaired, only));
                break;
            }
        }

        let remaining = shortfall.regions.iter().filter(|(region, _)| !repaired.contains(&region.as_str()));
        let mut sentences: Vec<String> = remaining.map(|(_, sentence)| sentence.clone()).collect();
        if !sentences.is_empty() {
            sentences.extend(objection);
        }
        if may_be_revoked {
            sentences.push("Check first whether it was revoked on purpose, because a sync may not copy it.".to_owned());
        }
        (sentences, command)
    }

    /// Returns why some properties must not be copied to a Region, alone or together with those of the earlier commands.
    async fn objection(&mut self, region: &str, only: &[Property], usage: &KeyUseForecast) -> Option<String> {
        let local = self.local.clone();
        let mut changed = BTreeSet::new();
        for only in [only.to_vec(), self.with_earlier_copies(region, only)] {
            let Some(prospect) = self.plan(region, Options { only, ..Options::default() }).await else {
                return Some(format!("The effect of a copy from {local} could not be planned."));
            };
            if prospect.refusal.is_some() {
                return prospect.refusal.clone();
            }
            if prospect.revokes {
                return Some(format!(
                    "A copy from {local} would also end grants in {region} that {local} has revoked. Use `keys sync` if \
                     that is intended."
                ));
            }
            if !prospect.losers.is_empty() {
                let names = some_of(&prospect.losers, usage);
                return Some(format!("A copy from {local} would take access from {names}."));
            }
            // A plan does not know the policies of sessions, which may test the present value.
            if let Some(tag) = prospect.replaced_tags.first() {
                return Some(format!("A copy from {local} would replace the value of the tag {tag} in {region}."));
            }

            // No Region can tell drift from access that was withdrawn there alone.
            let mut bystanders = prospect.gainers_beside(usage);
            changed.extend(&prospect.changed);
            bystanders.retain(|caller| !self.stopping.contains(caller));
            if !bystanders.is_empty() {
                let names = some_of(&bystanders, usage);
                return Some(format!(
                    "A copy from {local} would also give access to {names}. Use `keys sync` if that is intended."
                ));
            }
        }
        self.objection_of_sessions(region, changed, usage).await
    }

    /// Returns a sentence if new tags or aliases could stop a session that uses the key in a Region.
    async fn objection_of_sessions(
        &self,
        region: &str,
        changed: BTreeSet<Tested>,
        usage: &KeyUseForecast,
    ) -> Option<String> {
        let Self { local, key_id, .. } = self;
        for tested in changed {
            let Some(roles) = self.sessions.testing(region, key_id, tested).await else {
                return Some(format!(
                    "The log of {region} does not show all sessions that a copy from {local} could stop."
                ));
            };
            if !roles.is_empty() {
                let names = some_of(&roles, usage);
                return Some(format!(
                    "A copy from {local} could stop {names}, whose session policy may test what changes."
                ));
            }
        }
        None
    }

    fn with_earlier_copies(&self, region: &str, only: &[Property]) -> Vec<Property> {
        let mut together = self.copied.get(region).cloned().unwrap_or_default();
        together.retain(|property| !only.contains(property));
        together.extend(only);
        together
    }

    fn sync_command(&self, regions: &[&str], only: &[Property]) -> String {
        let word = |property: &Property| match property {
            Policy => "policy",
            Grants => "grants",
            Aliases => "aliases",
            _ => "tags",
        };
        let only: Vec<_> = only.iter().map(word).collect();
        let Self { key_id, local, .. } = self;
        format!("meridian keys sync {key_id} --from {local} --to {} --only {}", regions.join(","), only.join(","))
    }

    /// Returns what the command would do in one Region.
    async fn plan(&mut self, region: &str, options: Options) -> Option<&Prospect> {
        let from = if options.replicate { None } else { Some(self.client.known(&self.local).ok()?) };
        let to = vec![self.client.known(region).ok()?];
        let request = Request { key: Some(self.key_id.clone()), alias_region: None, from, to, options };

        if self.plans.iter().all(|(known, _)| *known != request) {
            let prospect = Prospect::plan(self.client, &request).await;
            self.plans.push((request.clone(), prospect));
        }
        self.plans.iter().find(|(known, _)| *known == request)?.1.as_ref()
    }
}
