//! The output of `meridian recover`.

use crate::output;
use kms_client::promote::Move;
use kms_client::recover::{AffectedKey, Formed, Majority, Plan, Recovery};
use kms_client::text::time;
use std::collections::BTreeSet;

/// Most keys of one kind that the text lists. JSON has all of them.
const KEYS_LISTED_MAX: usize = 20;

pub(super) fn majority(majority: &Majority) {
    output::line(format_args!(
        "There is nothing to recover: a majority of the members answers ({}).\n\
         `meridian status` shows whether they have a leader.",
        majority.living_regions.join(", ")
    ));
}

pub(super) fn plan(plan: &Plan) {
    output::line(format_args!("{}\n", output::plan_heading(0)));
    print_members(plan);
    let (leader, lost) = (plan.leader(), plan.lost_regions().join(", "));
    output::line("\nMay be lost");
    may_be_lost(plan).iter().for_each(|sentence| output::line(format_args!("  {sentence}")));
    print_promotions(plan);
    output::line("\nBefore you continue");
    if !lost.is_empty() {
        output::line(format_args!(
            "  The machines of {lost} must be off or disconnected, and stay so. With their old data they could form a\n  \
             group of their own. If they can be started again with their data, start them instead: nothing is lost then."
        ));
    }
    let refilled = plan.refilled.join(", ");
    if !refilled.is_empty() {
        output::line(format_args!(
            "  The stores of {refilled} are empty, or may be rolled back. If their latest data still exists, for example on a\n  \
             volume that is not mounted, start them with it instead. Afterwards that data must not be used again."
        ));
    }
    if let Err(obstacle) = plan.check() {
        output::line(format_args!("  {obstacle}."));
    }
    let hash = &plan.hash;
    // Scripts take the hash from the end of the line, so no option may follow it.
    let apply = format!("{}meridian recover apply --plan {hash}", output::cluster_variable());
    output::line(format_args!("\nPlan {hash}: {leader} {}.\n  {apply}", plan.action()));
}

fn print_members(plan: &Plan) {
    let index = |position: Option<u64>| position.map_or_else(|| "-".to_owned(), |index| index.to_string());
    let survivors = plan.survivors.iter().map(|survivor| {
        let part = match (survivor.leads, survivor.doubt_reason.is_none()) {
            (true, _) => "leads the new group",
            (_, true) => "follows",
            (_, false) => "catches up",
        };
        let last = index(survivor.last_index);
        vec![survivor.region.clone(), part.to_owned(), last, survivor.applied_index.to_string(), "now".to_owned()]
    });
    let lost = plan.lost.iter().map(|member| {
        let last = index(member.last_known_index);
        let seen = member.last_answer_ms.map_or_else(|| "-".to_owned(), time);
        vec![member.region.clone(), "lost".to_owned(), last, "-".to_owned(), seen]
    });
    let header = ["REGION", "PART", "LAST ENTRY", "APPLIED", "LAST ANSWER"];
    output::line(output::table(&header, survivors.chain(lost)));
    plan.lost.iter().for_each(|member| output::line(&member.cause));
}

/// Describes what the survivors do not have.
fn may_be_lost(plan: &Plan) -> Vec<String> {
    let leader = plan.leader();
    let mut sentences: Vec<String> = plan
        .lost_entries
        .iter()
        .map(|(region, entries)| {
            format!("Shared changes: {region} had {entries} entries of the control log that {leader} lacks.")
        })
        .collect();
    if sentences.is_empty() {
        sentences.push(
            "Shared changes that other Regions acknowledged after the last answer to a survivor. None is known."
                .to_owned(),
        );
    }
    let regional = "Single-Region keys, aliases, grants and imported material";
    if !plan.lost.is_empty() {
        sentences.push(format!("{regional} of the lost Regions, without backups."));
    }
    for region in &plan.refilled {
        sentences.push(format!("{regional} that the present disk of {region} lacks, without backups."));
    }
    let keys: Vec<&AffectedKey> = plan.keys.iter().filter(|key| key.living_regions.is_empty()).collect();
    if keys.is_empty() {
        sentences.push("Multi-Region keys: none. Each has a usable copy in a surviving Region.".to_owned());
    } else {
        sentences.push(format!(
            "Multi-Region keys of which no surviving Region has a usable copy, without backups: {}",
            keys.len()
        ));
        sentences.extend(keys.iter().take(KEYS_LISTED_MAX).map(|key| format!("  {}", key.key_id)));
        sentences.extend(more(keys.len()));
    }
    sentences
}

/// Prints the commands that give each key a living primary Region.
fn print_promotions(plan: &Plan) {
    let moves = plan.moves();
    let command = |wanted: &Move| format!("meridian promote --from {}", wanted.from_region);
    let commands: BTreeSet<String> = moves.iter().map(command).collect();
    if commands.is_empty() {
        return;
    }
    output::line(format_args!("\nKeys whose primary Region is lost: {}. Afterwards, move it", moves.len()));
    commands.iter().take(KEYS_LISTED_MAX).for_each(|command| output::line(format_args!("  {command}")));
    more(commands.len()).iter().for_each(|sentence| output::line(format_args!("  {sentence}")));
}

fn more(count: usize) -> Option<String> {
    let rest = count.checked_sub(KEYS_LISTED_MAX).filter(|rest| *rest > 0)?;
    Some(format!("and {rest} more; `--output json` lists all"))
}

/// Prints the outcome, and what remains to be done.
pub(super) fn formed(recovery: &Recovery) {
    let Recovery { plan, result: Formed { group_epoch, applied_index, .. } } = recovery;
    let regions: Vec<&str> = plan.survivors.iter().map(|survivor| survivor.region.as_str()).collect();
    output::line(format_args!(
        "A new group is formed: {} (epoch {group_epoch}, log index {applied_index}). Shared changes work again.",
        regions.join(", ")
    ));
    print_promotions(plan);
    for region in &plan.refilled {
        output::line(format_args!("{region} gets its multi-Region keys back. Restore its other keys from a backup."));
    }
    if !plan.lost.is_empty() {
        output::line("\nThe lost Regions still count as holders of their keys. Give each a new machine, or remove it");
    }
    for region in plan.lost_regions() {
        output::line(format_args!("  meridian region replace {region}    or    meridian region remove {region}"));
    }
    if !plan.lost.is_empty() {
        output::line(
            "For a machine with another address, name it as REGION=HOST. A removal first lists the keys that it loses.",
        );
    }
}
