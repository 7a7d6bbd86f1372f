//! `drill region-loss`: the primary Region of a key is lost, another one takes over, and the lost one returns.

use super::Settings;
use super::fault::Fault;
use super::report::Conducted;
use super::stage::Stage;
use super::steps::{self, Outcome};
use super::verdict::{Goal, seconds};
use kms_types::RegionName;
use std::time::Duration;
use tokio::time::Instant;

/// Time under load between the last step with a lost Region and its return.
const IMPAIRED: Duration = Duration::from_secs(2);
/// Pause between two checks for the first shared change.
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// What the drill does besides moving its own key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    /// It rotates its key without the lost Region.
    pub(super) is_rotating: bool,
    /// It moves every other key away from the lost Region too.
    pub(super) all_keys: bool,
}

/// Conducts the drill.
///
/// # Errors
/// Fails when the Region cannot be cut off.
pub(super) async fn conduct(
    stage: &Stage,
    fault: &Fault,
    to: &RegionName,
    scope: Scope,
    settings: &Settings,
) -> anyhow::Result<Conducted> {
    let (journal, from) = (&stage.journal, fault.region());
    stage.load.start(settings.callers);
    journal.step("load", format!("{} callers use the key in each Region that holds it.", settings.callers));
    tokio::time::sleep(settings.measure).await;

    let cut = fault.begin(&stage.operator).await?;
    stage.load.cut();
    let until = Instant::now() + settings.give_up();
    let promoted = match scope.all_keys {
        true => steps::leave(stage, from, to, until).await,
        false => steps::promote(stage, to, until).await,
    };
    match &promoted {
        Ok(at) => journal.step_at(*at, "promoted", format!("{to} is the primary Region.")),
        Err(reason) => journal.step("not promoted", format!("{to} was not promoted: {reason}.")),
    }
    let changed = first_change(stage, from, cut, Instant::now() + settings.give_up()).await;
    if let Ok(at) = &changed {
        let after = seconds(at.saturating_sub(cut));
        journal.step_at(*at, "changed", format!("The first shared change after the cut succeeds, {after} after it."));
    }
    let mut rotation = None;
    if scope.is_rotating && promoted.is_ok() {
        let began = journal.now();
        let rotated = steps::rotate(stage, to, Some(from), Instant::now() + settings.give_up()).await;
        match &rotated {
            Ok(at) => journal.step_at(*at, "rotated", format!("The key has new material, without {from}.")),
            Err(reason) => journal.step("not rotated", format!("The key was not rotated: {reason}.")),
        }
        rotation = Some(rotated.map(|at| at.saturating_sub(began)));
    }
    tokio::time::sleep(IMPAIRED).await;

    let healing = journal.now();
    let healed = fault.end(&stage.operator).await;
    let returned = journal.now();
    let is_rotated = rotation.as_ref().is_some_and(Result::is_ok);
    let converged = match healed {
        Ok(()) => steps::converge(stage, is_rotated, Instant::now() + settings.give_up()).await,
        Err(error) => Err(error.to_string()),
    };
    if let Ok(at) = &converged {
        journal.step_at(*at, "converged", "All Regions have the same material, primary Region and control log.");
    }
    let after_cut = |outcome: &Outcome| outcome.clone().map(|at| at.saturating_sub(cut));
    let (promotion, change) = (after_cut(&promoted), after_cut(&changed));
    let recovery = promotion.clone().and_then(|promotion| change.clone().map(|change| change.max(promotion)));
    let mut goals = vec![Goal {
        promise: format!("Another Region takes over within {}", seconds(settings.within)),
        outcome: recovery.clone(),
        limit: Some(settings.within),
    }];
    goals.extend(rotation.map(|outcome| Goal {
        promise: "The key rotates without the lost Region".to_owned(),
        outcome,
        limit: None,
    }));
    goals.push(Goal {
        promise: "The lost Region returns, and all Regions agree".to_owned(),
        outcome: converged.map(|at| at.saturating_sub(healing)),
        limit: None,
    });
    let ended = journal.now();
    let findings = steps::check(stage, Some(from), goals).await;
    let times = vec![("promotion", promotion.ok()), ("first_shared_change", change.ok()), ("recovery", recovery.ok())];
    let notes = match scope.all_keys {
        true => Some(format!("The keys stay where they are. This returns them: meridian promote --back-to {from}")),
        false => promoted.is_ok().then(|| {
            let key = stage.key.id();
            format!("{to} stays the primary Region. This moves it back: meridian promote {key} --to {from}")
        }),
    };
    Ok(Conducted {
        findings,
        times,
        ended,
        outage: Some((from.clone(), cut, returned)),
        promoted: promoted.ok().map(|at| (to.clone(), at)),
        notes: notes.into_iter().collect(),
    })
}

/// Waits until a shared change succeeds that began after the cut, in a Region that stayed up.
async fn first_change(stage: &Stage, lost: &RegionName, cut: Duration, until: Instant) -> Outcome {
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
