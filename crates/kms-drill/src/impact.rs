//! What the loss of a Region means for applications: the keys and aliases that only it has, and the principals that
//! used it and did not fail over.

use crate::applications::{Applications, Observer};
use crate::instances::{Evidence, Instances};
use crate::records::{self, Record};
use crate::samples::Work;
use crate::stage::{AGENT, Stage};
use crate::verdict::millis;
use futures::TryStreamExt as _;
use kms_audit::{ReadLine, RecordedCall};
use kms_client::keys::{self, KeySummary};
use kms_client::readiness::{self, Question};
use kms_client::text::{counted, grouped, span};
use kms_proto::cluster::v1::AuditFilter;
use kms_types::RegionName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

/// Most keys, aliases and principals that a report names. It counts all.
const LISTED_MAX: usize = 1_000;
/// Longest time by which the forecast delays the outage.
const FORECAST_LIMIT: Duration = Duration::from_secs(30);

/// What an outage has meant for applications.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Impact {
    /// The Region that was lost.
    pub region: String,
    /// Whether it stopped serving the drill's callers. An isolated Region serves the clients that reach it.
    pub has_stopped: bool,
    /// The number of enabled keys that are enabled in no other Region.
    pub key_count: usize,
    /// The first of those keys.
    pub keys: Vec<KeyLeft>,
    /// The number of aliases of replicated keys that no other Region has for the same key.
    pub alias_count: usize,
    /// The first of those aliases.
    pub aliases: Vec<AliasLeft>,
    /// How long before the outage calls were counted.
    pub look_back_ms: u64,
    /// The number of principals that used the Region in that time, without the drill's own calls.
    pub user_count: usize,
    /// The number of those without a proven failover during the outage.
    pub principal_count: usize,
    /// The first of those principals.
    pub principals: Vec<StayingPrincipal>,
    /// The uses that did not fail over, beside their forecast.
    pub applications: Applications,
    /// Why an audit log was not read completely.
    pub gaps: Vec<String>,
}

/// A key that is enabled only in the lost Region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct KeyLeft {
    /// Its ID.
    pub key_id: String,
    /// Whether it could get a replica.
    pub multi_region: bool,
    /// Its aliases.
    pub aliases: Vec<String>,
}

/// An alias that only the lost Region has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AliasLeft {
    /// Its name.
    pub name: String,
    /// Its key, which has a replica.
    pub key_id: String,
}

/// A principal that used the lost Region, and has no proven failover during the outage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StayingPrincipal {
    /// Its ARN. All sessions of a role count as one principal.
    pub principal: String,
    /// Its calls before the outage.
    pub calls: u64,
    /// The last of them, in milliseconds since 1970.
    pub last_call_ms: u64,
}

/// The keys that are enabled in another Region, with their aliases there.
#[derive(Default)]
struct Elsewhere(BTreeMap<String, BTreeSet<String>>);

impl Elsewhere {
    fn add(&mut self, replica: KeySummary) {
        if replica.key_state == "Enabled" {
            self.0.entry(replica.key_id).or_default().extend(replica.aliases);
        }
    }
}

/// What a drill reads before the outage, because the Region may not return with it.
pub(crate) struct Before {
    region: RegionName,
    impact: Impact,
    look_back: AuditFilter,
    users: BTreeMap<String, StayingPrincipal>,
    /// The users and sessions behind `users`.
    callers: BTreeSet<String>,
    instances: Instances,
    observer: Observer,
}

impl Before {
    /// Reads the keys and aliases of the Region, and who has used it lately.
    ///
    /// # Errors
    /// Fails when a Region does not list its keys or aliases.
    pub(crate) async fn read(stage: &Stage, region: &RegionName) -> anyhow::Result<Self> {
        stage.journal.say(&format!("The drill reads who has used {region}, which can take a minute."));
        let mut elsewhere = Elsewhere::default();
        for other in others(stage, region) {
            let mut pages = keys::pages(&stage.operator, other, true);
            while let Some(page) = pages.try_next().await? {
                page.into_iter().for_each(|replica| elsewhere.add(replica));
            }
        }

        let look_back_ms = millis(stage.settings.look_back);
        let mut impact = Impact { region: region.to_string(), look_back_ms, ..Impact::default() };
        let mut pages = keys::pages(&stage.operator, region, false);
        while let Some(page) = pages.try_next().await? {
            page.into_iter().for_each(|key| impact.add(key, &elsewhere));
        }
        let now = stage.journal.wall_clock_ms(stage.journal.now());
        let look_back =
            AuditFilter { from_ms: Some(now.saturating_sub(look_back_ms)), to_ms: Some(now), ..Default::default() };
        let mut users = BTreeMap::new();
        let mut callers = BTreeSet::new();
        let mut instances = Instances::default();
        let take = |record: Record| {
            if let Some(principal) = application_of(&record) {
                let new = StayingPrincipal { principal: principal.to_owned(), calls: 0, last_call_ms: 0 };
                let user = users.entry(principal.to_owned()).or_insert(new);
                (user.calls, user.last_call_ms) = (user.calls + 1, record.event.time.millis());
                callers.insert(record.event.principal.clone());
            }
            if let Some(call) = served_use(&record) {
                instances.add_at_home(&call);
            }
            ControlFlow::Continue(())
        };
        if let Err(error) = records::search(&stage.operator, region, look_back.clone(), take).await {
            impact.gaps.push(format!("Principals may be missing: {error}. A shorter --look-back reads less."));
        }

        let question = Question {
            without: Some(region.clone()),
            since: stage.settings.look_back,
            mirror: stage.settings.mirror.clone(),
            ..Question::default()
        };
        let observer =
            Observer::new(Box::pin(readiness::forecast_within(&stage.operator, &question, FORECAST_LIMIT)).await);
        Ok(Self { region: region.clone(), impact, look_back, users, callers, instances, observer })
    }

    /// Completes the impact with the calls that the other Regions have recorded during the outage.
    pub(crate) async fn impact(self, stage: &Stage, cut: Duration, returned: Duration) -> Impact {
        let Self { region, mut impact, look_back, mut users, callers, mut instances, mut observer } = self;
        impact.user_count = users.len();
        let [from_ms, to_ms] = [cut, returned].map(|at| Some(stage.journal.wall_clock_ms(at)));
        for other in others(stage, &region) {
            if impact.user_count == 0 && !observer.has_uses() {
                break;
            }
            let residents = add_residents(stage, other, look_back.clone(), &mut instances).await;
            if let Err(error) = &residents {
                impact.gaps.push(format!("Only calls through the agent count in {other}: {error}."));
            }

            let take = |record: Record| {
                let Some(principal) = application_of(&record) else { return ControlFlow::Continue(()) };
                let read = ReadLine::parse(&record.line).0;
                if let Some(error_code) = &record.event.error_code {
                    if let ReadLine::Use(call) = &read {
                        observer.add_refused(call, error_code);
                    }
                    return ControlFlow::Continue(());
                }

                let caller = &record.event.principal;
                let is_relayed = record.failover_from.as_deref() == Some(region.as_str());
                let is_failover = match read {
                    ReadLine::FailoverCheck(_) => false,
                    ReadLine::Use(call) => {
                        let evidence = match &residents {
                            _ if is_relayed => instances.add_relayed(&call),
                            Ok(()) => instances.add_direct(&call),
                            Err(_) => Evidence::OtherInstance,
                        };
                        observer.add_served(&call, evidence);
                        evidence == Evidence::Failover
                    }
                    _ if is_relayed => true,
                    _ => {
                        residents.is_ok() && callers.contains(caller) && !instances.is_resident(other.as_str(), caller)
                    }
                };
                if is_failover {
                    users.remove(principal);
                }
                ControlFlow::Continue(())
            };
            let filter = AuditFilter { from_ms, to_ms, ..Default::default() };
            if let Err(error) = records::search(&stage.operator, other, filter, take).await {
                impact.gaps.push(format!("Some of them may have called {other}: {error}."));
            }
        }

        impact.applications = observer.finish(&instances);
        impact.principal_count = users.len();
        impact.principals = users.into_values().take(LISTED_MAX).collect();
        let lost = stage.load.callers.regions.iter().filter(|called| *called.name() == region);
        let mut calls = lost.flat_map(|called| called.samples().calls).filter(|call| call.work != Work::Change);
        // A frozen Region answers late.
        let length = returned.saturating_sub(cut);
        impact.has_stopped = calls.any(|call| call.ended() > cut && (!call.is_answered || call.took > length / 2));
        impact
    }
}

/// Adds the instances that used a Region before the outage. Their calls there prove no failover.
async fn add_residents(
    stage: &Stage,
    region: &RegionName,
    period: AuditFilter,
    instances: &mut Instances,
) -> kms_client::Result<()> {
    let take = |record: Record| {
        if record.failover_from.is_none()
            && let Some(call) = served_use(&record)
        {
            instances.add_resident(&call);
        }
        ControlFlow::Continue(())
    };
    records::search(&stage.operator, region, period, take).await
}

fn served_use(record: &Record) -> Option<RecordedCall> {
    if application_of(record).is_none() || record.event.error_code.is_some() {
        return None;
    }
    match ReadLine::parse(&record.line).0 {
        ReadLine::Use(call) => Some(call),
        _ => None,
    }
}

fn others<'a>(stage: &'a Stage, lost: &'a RegionName) -> Vec<&'a RegionName> {
    stage.load.callers.regions.iter().map(|called| called.name()).filter(|region| *region != lost).collect()
}

/// Returns the principal of an application's call to KMS; `None` for records of drills, operators and the Region itself.
fn application_of(record: &Record) -> Option<&str> {
    let principal = record.event.principal.as_str();
    let is_principal = principal.starts_with("arn:") && !principal.ends_with(":operator");
    let is_application = is_principal && record.event.source == "kms.amazonaws.com" && !record.agent.starts_with(AGENT);
    is_application.then(|| without_session(principal))
}

/// Removes the name of a role's session, because a program that fails over may begin another one.
fn without_session(arn: &str) -> &str {
    arn.rsplit_once('/').filter(|(role, _)| role.contains(":assumed-role/")).map_or(arn, |(role, _)| role)
}

impl Impact {
    /// Adds a key of the lost Region.
    fn add(&mut self, key: KeySummary, elsewhere: &Elsewhere) {
        let KeySummary { key_id, key_state, multi_region, aliases, .. } = key;
        if key_state != "Enabled" {
            return;
        }
        let Some(known) = elsewhere.0.get(&key_id) else {
            self.key_count += 1;
            self.keys.extend((self.key_count <= LISTED_MAX).then_some(KeyLeft { key_id, multi_region, aliases }));
            return;
        };
        for name in aliases.into_iter().filter(|name| !known.contains(name)) {
            self.alias_count += 1;
            self.aliases.extend((self.alias_count <= LISTED_MAX).then(|| AliasLeft { name, key_id: key_id.clone() }));
        }
    }

    /// Says how many keys and aliases only the lost Region has.
    pub fn keys_sentence(&self) -> String {
        let region = &self.region;
        if self.key_count + self.alias_count == 0 {
            return format!(
                "Every enabled key of {region} has an enabled replica, and another Region has each of their aliases."
            );
        }
        let counts = [(self.key_count, "key", ""), (self.alias_count, "alias", " of replicated keys")];
        let counts = counts.iter().filter(|(count, ..)| *count > 0);
        let counts: Vec<_> = counts.map(|(count, noun, rest)| counted(grouped(*count as u64), noun) + rest).collect();
        let fate = match self.has_stopped {
            true => "stopped with",
            false => "worked only for clients that reached",
        };
        format!("{} {fate} {region}.{}", counts.join(" and "), limit_note(self.key_count.max(self.alias_count)))
    }

    /// Says how many principals did not fail over.
    pub fn principals_sentence(&self) -> String {
        let (region, time) = (&self.region, span(self.look_back_ms));
        let found = match self.user_count {
            0 => format!(
                "The drill found no application's call to {region} in the {time} before the outage, so it has not \
                 seen one fail over."
            ),
            users => format!(
                "{} used {region} in the {time} before the outage. For {} of them, no call during it proves a failover.{}",
                counted(users, "principal"),
                self.principal_count,
                limit_note(self.principal_count)
            ),
        };
        self.gaps.iter().fold(found, |text, gap| format!("{text} {gap}"))
    }
}

fn limit_note(count: usize) -> String {
    if count > LISTED_MAX { format!(" The report names the first {LISTED_MAX}.") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sessions_of_a_role_are_one_principal() {
        assert_eq!(without_session("arn:aws:sts::1:assumed-role/app/i-1"), "arn:aws:sts::1:assumed-role/app");
        assert_eq!(without_session("arn:aws:iam::1:user/team/alice"), "arn:aws:iam::1:user/team/alice");
    }

    #[test]
    fn an_alias_that_names_another_key_elsewhere_stops_and_so_does_a_key_with_a_disabled_replica() {
        let key = |key_id: &str, key_state: &str, replicas: &[&str], aliases: &[&str]| {
            KeySummary::from(kms_proto::cluster::v1::KeySummary {
                key_id: key_id.to_owned(),
                key_state: key_state.to_owned(),
                replica_regions: replicas.iter().map(ToString::to_string).collect(),
                aliases: aliases.iter().map(ToString::to_string).collect(),
                ..Default::default()
            })
        };
        let mut elsewhere = Elsewhere::default();
        elsewhere.add(key("a", "Enabled", &["eu"], &["alias/same"]));
        elsewhere.add(key("b", "Enabled", &["eu"], &["alias/other"]));
        elsewhere.add(key("off", "Disabled", &["eu"], &[]));

        let mut impact = Impact::default();
        impact.add(key("a", "Enabled", &["eu"], &["alias/same", "alias/other"]), &elsewhere);
        impact.add(key("single", "Enabled", &[], &["alias/cache"]), &elsewhere);
        impact.add(key("unused", "Disabled", &[], &[]), &elsewhere);
        assert_eq!(impact.aliases, [AliasLeft { name: "alias/other".to_owned(), key_id: "a".to_owned() }]);
        assert_eq!((impact.key_count, impact.keys[0].key_id.as_str()), (1, "single"));

        impact.add(key("off", "Enabled", &["eu"], &[]), &elsewhere);
        assert_eq!(impact.key_count, 2);
    }
}
