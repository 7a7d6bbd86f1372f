//! `drill rotation`: a key is rotated under load.

use super::Settings;
use super::report::Conducted;
use super::stage::Stage;
use super::steps;
use super::verdict::{Goal, seconds};
use std::time::Duration;
use tokio::time::Instant;

/// Time under load after the rotation.
const AFTERWARDS: Duration = Duration::from_secs(2);

pub(super) async fn conduct(stage: &Stage, settings: &Settings) -> Conducted {
    let (journal, primary) = (&stage.journal, &stage.key.primary);
    stage.load.start(settings.callers);
    journal.step("load", format!("{} callers use the key in each Region that holds it.", settings.callers));
    tokio::time::sleep(settings.measure).await;

    let began = journal.now();
    stage.load.cut();
    journal.step("rotation", format!("{primary} begins a rotation."));
    let until = Instant::now() + settings.give_up();
    let rotated = steps::rotate(stage, primary, None, until).await;
    let converged = match rotated {
        Ok(at) => {
            journal.step_at(at, "activated", format!("{primary} encrypts with new material."));
            steps::converge(stage, true, until).await
        }
        Err(reason) => Err(reason),
    };
    match &converged {
        Ok(at) => journal.step_at(*at, "converged", "Every Region that holds the key encrypts with new material."),
        Err(reason) => journal.step("not rotated", format!("The rotation has not ended: {reason}.")),
    }
    tokio::time::sleep(AFTERWARDS).await;
    let ended = journal.now();
    let took = converged.map(|at| at.saturating_sub(began));
    let goals = vec![Goal {
        promise: format!("Every Region has new material within {}", seconds(settings.within)),
        outcome: took.clone(),
        limit: Some(settings.within),
    }];
    let findings = steps::check(stage, None, goals).await;
    Conducted { findings, times: vec![("rotation", took.ok())], ended, outage: None, promoted: None, notes: Vec::new() }
}
