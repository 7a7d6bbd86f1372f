//! `drill restore`: a Region loses its disk and recovers its multi-Region keys from the other Regions. Its
//! other keys return from its backup folder.

pub(super) mod single_region;

use super::Settings;
use super::fault::{Fault, status};
use super::report::Conducted;
use super::stage::Stage;
use super::steps;
use super::verdict::{Goal, seconds};
use kms_types::RegionName;
use single_region::{Folder, Keys};
use tokio::time::Instant;

/// Conducts the drill.
///
/// # Errors
/// Fails when the Region cannot be stopped, or its data cannot be removed.
pub(super) async fn conduct(
    stage: &Stage,
    fault: &Fault,
    folder: Option<&Folder>,
    settings: &Settings,
) -> anyhow::Result<Conducted> {
    let (journal, region) = (&stage.journal, fault.region());
    let lost_before = status(&stage.operator, region).await?.and_then(|status| status.store_lost_at_ms);
    stage.load.start(settings.callers);
    journal.step("load", format!("{} callers use the key in each Region that holds it.", settings.callers));
    tokio::time::sleep(settings.measure).await;

    let keys = match folder {
        Some(folder) => Some((folder, Keys::record(stage, region).await?)),
        None => None,
    };
    let cut = fault.begin(&stage.operator).await?;
    stage.load.cut();
    fault.lose_disk()?;
    let began = journal.now();
    let healed = fault.end(&stage.operator).await;
    let returned = journal.now();
    let recovered = match healed {
        Ok(()) => steps::converge(stage, false, Instant::now() + settings.give_up()).await,
        Err(error) => Err(error.to_string()),
    };
    let lost_now = status(&stage.operator, region).await?.and_then(|status| status.store_lost_at_ms);
    // Otherwise the drill would have shown only a restart.
    let recovered = match recovered {
        Ok(_) if lost_now == lost_before => Err(format!("{region} came back with its former data")),
        recovered => recovered,
    };
    match &recovered {
        Ok(at) => journal.step_at(*at, "recovered", format!("{region} has its multi-Region keys again.")),
        Err(reason) => journal.step("not recovered", format!("{region} has not recovered: {reason}.")),
    }
    let took = recovered.map(|at| at.saturating_sub(began));
    let mut goals = vec![Goal {
        promise: format!("The Region recovers its multi-Region keys within {}", seconds(settings.within)),
        outcome: took.clone(),
        limit: Some(settings.within),
    }];
    let note = match keys {
        Some((folder, keys)) => {
            let (goal, note) = restore_keys(stage, region, folder, &keys, Instant::now() + settings.give_up()).await;
            goals.push(goal);
            note
        }
        None => format!(
            "This drill covers the multi-Region keys of {region}. Its single-Region keys, aliases, grants and imported \
             key material come back only from a backup. With --backup the drill restores them from the backup folder."
        ),
    };
    let ended = journal.now();
    let findings = steps::check(stage, Some(region), goals).await;
    Ok(Conducted {
        findings,
        times: vec![("recovery", took.ok())],
        ended,
        outage: Some((region.clone(), cut, returned)),
        promoted: None,
        notes: vec![note],
    })
}

/// Restores the backup folder and compares the keys. Returns the goal, and a note on what was checked.
async fn restore_keys(
    stage: &Stage,
    region: &RegionName,
    folder: &Folder,
    keys: &Keys,
    deadline: Instant,
) -> (Goal, String) {
    let began = stage.journal.now();
    let restored = folder.restore(stage, region, deadline).await;
    let took = stage.journal.now().saturating_sub(began);
    let checked = match restored {
        Ok(()) => keys.check(stage, region).await.map_err(|error| format!("{error:#}")),
        Err(reason) => Err(reason),
    };
    keys.clean_up(stage).await;
    let note = match &checked {
        Ok(note) => note.clone(),
        Err(reason) => format!("The single-Region keys of {region} are not restored: {reason}."),
    };
    stage.journal.step(if checked.is_ok() { "restored" } else { "not restored" }, note.clone());
    let way = if matches!(folder, Folder::Automatic) { ", without a command" } else { "" };
    let promise = format!("The Region's single-Region keys return from its backup folder as they were{way}");
    (Goal { promise, outcome: checked.map(|_| took), limit: None }, note)
}
