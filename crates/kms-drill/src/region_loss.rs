//! `drill region-loss`: the primary Region of a key is lost, another one takes over, and the lost one returns.

use crate::fault::{Cutoff, Fault};
use crate::impact::Before;
use crate::probes::Probes;
use crate::report::Conducted;
use crate::stage::Stage;
use crate::steps::{self, Outcome};
use crate::verdict::{Goal, Promise, seconds};
use crate::{Scope, checks, refusal};
use kms_client::failover::{self, Plan};
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Time under load between the last step with a lost Region and its return.
const IMPAIRED: Duration = Duration::from_secs(2);
/// Pause between two checks for the first shared change.
const POLL_PAUSE: Duration = Duration::from_millis(10);
/// Pause between two readings of the other Regions' audit logs, and the longest time for one.
const READING_PAUSE: Duration = Duration::from_millis(500);
const READING_MAX: Duration = Duration::from_secs(2);

const ROTATES: &str = "The key rotates without the lost Region";
const ENDED_EARLY: &str = "The outage had ended before.";

/// The drill as it was checked.
pub(crate) struct RegionLoss {
    pub(crate) fault: Fault,
    pub(crate) to: RegionName,
    pub(crate) scope: Scope,
    pub(crate) probes: Probes,
}

/// The steps during the outage. A probe can end it before they are done.
#[derive(Default)]
struct Takeover {
    promoted: Option<Outcome>,
    changed: Option<Outcome>,
    rotation: Option<Promise>,
}

impl RegionLoss {
    /// Conducts the drill.
    ///
    /// # Errors
    /// Fails when the Region cannot be cut off.
    pub(crate) async fn conduct(&self, stage: &Stage<'_>) -> anyhow::Result<Conducted> {
        tokio::select! {
            conducted = Box::pin(self.course(stage)) => conducted,
            never = self.probes.watch(&stage.journal) => never,
        }
    }

    async fn course(&self, stage: &Stage<'_>) -> anyhow::Result<Conducted> {
        let (journal, from) = (&stage.journal, self.fault.region());
        let (mut before, leaving, cutoff) = tokio::select! {
            biased;
            failure = self.probes.failure() => return Err(refusal(format!("the drill has ended, because {failure}")).into()),
            begun = Box::pin(self.begin(stage)) => begun?,
        };

        let mut takeover = Takeover::default();
        let mut has_lasted = true;
        tokio::select! {
            biased;
            failure = self.probes.failure() => journal.step("ended", format!("The outage ends, because {failure}.")),
            () = self.fault.until_ended(&stage.operator) => has_lasted = false,
            () = Box::pin(self.outage(stage, cutoff.at, &mut before, &mut takeover)) => {}
        }

        has_lasted &= !self.fault.has_ended(&stage.operator).await;
        let healing = journal.now();
        let healed = self.fault.end(stage, cutoff.at).await;
        let returned = journal.now();

        let (mut goals, times) = takeover.judge(cutoff, stage.settings.within, has_lasted);
        let is_rotated = takeover.rotation.is_some_and(|rotation| rotation.kept);
        let comeback = self.comeback(stage, healed, is_rotated).await;
        let is_back = comeback.kept;
        goals.push(comeback);

        let mut primaries = Vec::from_iter(takeover.promoted.and_then(Result::ok).map(|at| (self.to.clone(), at)));
        let mut notes = Vec::new();
        let failed_back = self.fail_back(stage, &leaving, is_back, &mut goals).await;
        match failed_back {
            Some(at) => primaries.push((from.clone(), at)),
            None => notes.extend(self.way_back(stage).filter(|_| !primaries.is_empty())),
        }

        tokio::select! {
            () = self.probes.until_served(returned) => {}
            _failure = self.probes.failure() => {}
        }
        let ended = journal.now();
        let probes = self.probes.results(ended);
        goals.extend(probes.iter().map(|probe| probe.judge(stage.settings.within)));

        let findings = checks::findings(stage, Some(from), goals).await;
        Ok(Conducted {
            outage: Some((from.clone(), cutoff.at, returned)),
            primaries,
            impact: Some(before.impact(stage, cutoff.at..healing, returned).await),
            probes,
            notes,
            ..Conducted::new(findings, times, ended)
        })
    }

    /// Reads what the Region may not return with, and cuts it off. Also returns the other keys that are to leave it.
    async fn begin(&self, stage: &Stage<'_>) -> anyhow::Result<(Before, BTreeSet<String>, Cutoff)> {
        let from = self.fault.region();
        let mut leaving = BTreeSet::new();
        if self.scope.all_keys {
            let plan = only_enabled(failover::plan_departure(&stage.operator, from, None).await?);
            leaving.extend(plan.ready.into_iter().map(|key| key.key_id));
        }

        let before = Before::read(stage, from).await?;
        self.probes.until_served(stage.journal.now()).await;

        // Another Region may have failed since the drill began, or another drill may have cut it off.
        stage.check_loss_of(from).await?;
        Ok((before, leaving, self.fault.begin(stage).await?))
    }

    async fn outage(&self, stage: &Stage<'_>, cut: Duration, before: &mut Before, done: &mut Takeover) {
        let (journal, from, to) = (&stage.journal, self.fault.region(), &self.to);
        let promoted = match self.scope.all_keys {
            true => steps::leave(stage, from, to, only_enabled, stage.deadline()).await.map(|departure| departure.at),
            false => steps::promote(stage, &stage.key, to, stage.deadline()).await,
        };
        match &promoted {
            Ok(at) => journal.step_at(*at, "promoted", format!("{to} is the primary Region.")),
            Err(reason) => journal.step("not promoted", format!("{to} was not promoted: {reason}.")),
        }
        let is_promoted = done.promoted.insert(promoted).is_ok();

        if let Ok(at) = done.changed.insert(first_change(stage, from, cut, stage.deadline()).await) {
            journal.step_at(*at, "changed", "The first shared change after the cut succeeds.");
        }

        done.rotation = Some(if !self.scope.is_rotating {
            Promise::not_tried(ROTATES, "The operator has left the rotation out.")
        } else if is_promoted {
            rotate(stage, from, to).await
        } else {
            Promise::not_tried(ROTATES, "The key had no primary Region that answers.")
        });

        self.hold(stage, cut, before).await;
        // Otherwise the end of the outage could pass a probe that would never have recovered.
        self.probes.until_served(journal.now()).await;
    }

    /// Keeps the Region lost for `--hold`, and up to `--within` while an application has yet to fail over.
    async fn hold(&self, stage: &Stage<'_>, cut: Duration, before: &mut Before) {
        let (journal, from) = (&stage.journal, self.fault.region());
        let left = (cut + self.scope.hold).saturating_sub(journal.now());
        if left > IMPAIRED {
            journal.say(&format!("{from} stays lost for another {}.", seconds(left)));
        }

        let earliest = journal.now() + left.max(IMPAIRED);
        loop {
            tokio::time::sleep(READING_PAUSE).await;
            let now = journal.now();
            drop(tokio::time::timeout(READING_MAX, before.applications.follow(stage, cut)).await);

            let may_wait = now < cut.saturating_add(stage.settings.within) && stage.load.silent_since(from).is_some();
            if now >= earliest && !(may_wait && before.applications.is_waiting(stage, cut..now)) {
                return;
            }
        }
    }

    /// Waits until all Regions agree. The time counts from the return of the node.
    async fn comeback(&self, stage: &Stage<'_>, healed: anyhow::Result<Duration>, is_rotated: bool) -> Promise {
        let outcome = async {
            let back_at = healed.map_err(|error| format!("{error:#}"))?;
            let at = stage.returned(self.fault.region(), is_rotated).await?;
            stage.journal.step_at(
                at,
                "converged",
                "All Regions have the same material, primary Region and control log.",
            );
            Ok(at.saturating_sub(back_at))
        };
        let promise = "The lost Region returns, and all Regions agree".to_owned();
        Goal { promise, outcome: outcome.await, limit: None }.judge()
    }

    /// Returns the keys if the operator has asked for that, and adds the promise. Returns when they were back.
    async fn fail_back(
        &self,
        stage: &Stage<'_>,
        others: &BTreeSet<String>,
        is_back: bool,
        goals: &mut Vec<Promise>,
    ) -> Option<Duration> {
        if !self.scope.fails_back {
            return None;
        }
        let (from, began) = (self.fault.region(), stage.journal.now());
        let promise = format!("The keys return to {from}");
        if !is_back {
            goals.push(Promise::not_tried(promise, "The Region has not returned."));
            return None;
        }

        let returned = async {
            if !others.is_empty() {
                steps::come_back(stage, others, from, stage.deadline()).await?;
            }
            steps::promote(stage, &stage.key, from, stage.deadline()).await
        };
        let returned = returned.await;
        if let Ok(at) = &returned {
            stage.journal.step_at(*at, "failed back", format!("{from} is the primary Region again."));
        }
        goals.push(Goal { promise, outcome: returned.clone().map(|at| at.saturating_sub(began)), limit: None }.judge());
        returned.ok()
    }

    /// Says how the keys return; `None` if only the drills' own key moves, which the next drill does itself.
    pub(crate) fn way_back(&self, stage: &Stage<'_>) -> Option<String> {
        let (from, key) = (self.fault.region(), stage.key.id());
        if self.scope.all_keys {
            return Some(format!("This returns the keys: meridian promote --back-to {from}"));
        }
        stage.settings.key.is_some().then(|| format!("This returns the key: meridian promote {key} --to {from}"))
    }
}

impl Takeover {
    /// Returns the promises about the outage, and the times since the cut.
    fn judge(
        &self,
        cutoff: Cutoff,
        within: Duration,
        has_lasted: bool,
    ) -> (Vec<Promise>, Vec<(&'static str, Option<Duration>)>) {
        let since = |began: Duration| move |outcome: Outcome| outcome.map(|at| at.saturating_sub(began));
        let promotion = self.promoted.clone().map(since(cutoff.at + cutoff.waited));
        let change = self.changed.clone().map(since(cutoff.at));
        let recovery = promotion.clone().zip(change.clone()).map(|(promotion, change)| Ok(promotion?.max(change?)));

        let promise = format!("Another Region takes over within {}", seconds(within));
        let takeover = match recovery.clone() {
            Some(outcome) => Goal { promise, outcome, limit: Some(within) }.judge(),
            None => Promise::not_tried(promise, ENDED_EARLY),
        };
        let mut promises =
            vec![takeover, self.rotation.clone().unwrap_or_else(|| Promise::not_tried(ROTATES, ENDED_EARLY))];
        if !has_lasted {
            let finding = "The Region came back by itself, so the drill does not show that anything works without it.";
            promises.retain(|promise| !promise.kept);
            promises.push(Promise::judged("The outage lasts until the drill ends it", false, finding));
        }

        let times = [("promotion", promotion), ("first_shared_change", change), ("recovery", recovery)];
        (promises, times.map(|(name, time)| (name, time.and_then(Result::ok))).into())
    }
}

/// Leaves out the keys that are not enabled. If the deletion of one is scheduled, a move would start its waiting period.
pub(crate) fn only_enabled(mut plan: Plan) -> Plan {
    let staying: BTreeSet<&String> = plan.not_enabled.iter().collect();
    plan.ready.retain(|key| !staying.contains(&key.key_id));
    plan
}

/// Rotates the key in its new primary Region.
async fn rotate(stage: &Stage<'_>, lost: &RegionName, primary: &RegionName) -> Promise {
    let began = stage.journal.now();
    let rotated = stage.rotate(primary, Some(lost)).await;
    match &rotated {
        Ok(at) => stage.journal.step_at(*at, "rotated", format!("The key has new material, without {lost}.")),
        Err(reason) => stage.journal.step("not rotated", format!("The key was not rotated: {reason}.")),
    }
    Goal { promise: ROTATES.to_owned(), outcome: rotated.map(|at| at.saturating_sub(began)), limit: None }.judge()
}

/// Waits until a shared change succeeds that began after the cut, in a Region that stayed up.
async fn first_change(stage: &Stage<'_>, lost: &RegionName, cut: Duration, until: Instant) -> Outcome {
    loop {
        let spared = stage.load.callers.regions.iter().filter(|called| called.name() != lost);
        if let Some(first) = spared.filter_map(|called| called.first_change(cut)).min() {
            return Ok(first);
        }
        if Instant::now() >= until {
            return Err("no shared change succeeded".to_owned());
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}
