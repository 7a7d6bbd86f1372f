//! `drill restore`: a Region loses its disk and recovers its multi-Region keys from the other Regions. Its
//! other keys return from its backup folder.

pub(crate) mod single_region;

use crate::fault::{Fault, status};
use crate::impact::Before;
use crate::report::Conducted;
use crate::stage::Stage;
use crate::verdict::{Goal, Promise, seconds};
use crate::{checks, records};
use kms_client::text::{counted, grouped};
use kms_types::RegionName;
use single_region::{Folder, Keys};
use std::time::Duration;

const RETURN: &str = "The Region's single-Region keys are restored from its backup folder as they were";
const DECRYPT: &str = "The restored single-Region keys decrypt what they encrypted before";

/// Conducts the drill.
///
/// # Errors
/// Fails when the Region cannot be stopped, or its data cannot be removed.
pub(crate) async fn conduct(stage: &Stage<'_>, fault: &Fault, folder: Option<&Folder>) -> anyhow::Result<Conducted> {
    let (journal, region, within) = (&stage.journal, fault.region(), stage.settings.within);
    let lost_before = status(&stage.operator, region).await?.and_then(|status| status.store_lost_at_ms);
    let keys = match folder {
        Some(folder) => Some((folder, Keys::record(stage, region).await?)),
        None => None,
    };
    let before = Before::read(stage, region).await?;
    let records = records::count(&stage.operator, region).await?;

    let cut = fault.begin(stage).await?.at;
    fault.lose_disk(stage).await?;
    let healing = journal.now();
    let healed = fault.end(stage, cut).await.map_err(|error| format!("{error:#}"));
    let returned = journal.now();

    let recovered = match &healed {
        Ok(_) => stage.returned(region, false).await,
        Err(reason) => Err(reason.clone()),
    };
    let lost_now = status(&stage.operator, region).await?.and_then(|status| status.store_lost_at_ms);
    let has_lost_disk = lost_now.is_some() && lost_now != lost_before;
    // Otherwise the drill would have shown only a restart.
    let recovered = match recovered {
        Ok(_) if !has_lost_disk => Err(format!("{region} came back with its former data")),
        recovered => recovered,
    };
    match &recovered {
        Ok(at) => journal.step_at(*at, "recovered", format!("{region} has its multi-Region keys again.")),
        Err(reason) => journal.step("not recovered", format!("{region} has not recovered: {reason}.")),
    }

    // The time for replacing the disk is the operator's.
    let back_at = healed.unwrap_or(returned);
    let took = recovered.map(|at| at.saturating_sub(back_at));
    let promise = format!("The Region recovers its multi-Region keys within {}", seconds(within));
    let mut goals = vec![Goal { promise, outcome: took.clone(), limit: Some(within) }.judge()];
    let (promises, note) = match keys {
        Some((folder, keys)) if has_lost_disk => restore_keys(stage, region, folder, &keys, back_at).await,
        Some((_, keys)) => {
            keys.clean_up(stage, region).await;
            not_restored(format!(
                "The drill has not seen {region} with an empty disk, so there was nothing to restore."
            ))
        }
        None => not_restored(format!(
            "This drill covers the multi-Region keys of {region}. Its single-Region keys, aliases, grants and imported \
             key material can be restored only from a backup. With --backup the drill restores them from the backup \
             folder."
        )),
    };
    goals.extend(promises);
    let mut notes = vec![note];
    if has_lost_disk {
        let records = counted(grouped(records), "record");
        notes.push(format!("The audit log of {region} was destroyed with the disk. It had at least {records}."));
    }
    let ended = journal.now();
    let findings = checks::findings(stage, Some(region), goals).await;
    Ok(Conducted {
        outage: Some((region.clone(), cut, returned)),
        impact: Some(before.impact(stage, cut..healing, returned).await),
        notes,
        ..Conducted::new(findings, vec![("recovery", took.ok())], ended)
    })
}

fn not_restored(note: String) -> ([Promise; 2], String) {
    ([RETURN, DECRYPT].map(|promise| Promise::not_tried(promise, "The drill restored no single-Region key.")), note)
}

/// Restores the backup folder and compares the keys. Returns the promises, and a note on what was checked.
async fn restore_keys(
    stage: &Stage<'_>,
    region: &RegionName,
    folder: &Folder,
    keys: &Keys,
    back_at: Duration,
) -> ([Promise; 2], String) {
    let restored = folder.restore(stage, region, stage.deadline()).await;
    let took = stage.journal.now().saturating_sub(back_at);
    let compared = match restored {
        Ok(()) => keys.compare(stage, region).await.map_err(|error| format!("{error:#}")),
        Err(reason) => Err(reason),
    };
    let decrypted = match &compared {
        Ok(_) => Some(keys.decrypt(stage, region).await),
        Err(_) => None,
    };
    keys.clean_up(stage, region).await;
    let note = match (&compared, &decrypted) {
        (Ok(0), _) => return not_restored(format!("{region} has no single-Region key.")),
        (Ok(keys), Some(Ok(decrypted))) => {
            format!("{region} has its {} as before, and decrypts with {decrypted}.", counted(keys, "single-Region key"))
        }
        (Ok(keys), _) => {
            format!("{region} lists its {} as before, but a decryption failed.", counted(keys, "single-Region key"))
        }
        (Err(reason), _) => format!("The single-Region keys of {region} are not restored: {reason}."),
    };
    stage.journal.step(if compared.is_ok() { "restored" } else { "not restored" }, note.clone());
    let way = if matches!(folder, Folder::Automatic) { ", without a command" } else { "" };
    let returned = Goal { promise: format!("{RETURN}{way}"), outcome: compared.map(|_| took), limit: None };
    ([returned.judge(), judge_decryptions(decrypted)], note)
}

/// Judges the number of restored keys that have decrypted; `None` if the keys have not returned.
fn judge_decryptions(decrypted: Option<anyhow::Result<usize>>) -> Promise {
    match decrypted {
        None => Promise::not_tried(DECRYPT, "The keys were not restored."),
        Some(Ok(0)) => Promise::not_tried(DECRYPT, "The drill's principal could encrypt with none of them."),
        Some(Ok(keys)) => Promise::judged(DECRYPT, true, format!("The drill tried {}.", counted(keys, "key"))),
        Some(Err(error)) => Promise::judged(DECRYPT, false, format!("{error:#}.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_have_decrypted_nothing_keep_no_promise() {
        let cases = [None, Some(Ok(0)), Some(Ok(1)), Some(Err(anyhow::anyhow!("refused")))];
        assert_eq!(cases.map(|case| judge_decryptions(case).word()), ["not tried", "not tried", "passed", "failed"]);
    }
}
