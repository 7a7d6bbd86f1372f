//! The output of `meridian recover`.

use super::plan::Plan;
use crate::cli::describe::time;
use crate::output::{self, Format};
use kms_proto::cluster::v1::{AffectedKey, SurveyResponse};
use serde_json::{Value, json};

/// Most keys of one kind that the text lists. JSON has all of them.
const KEYS_LISTED_MAX: usize = 20;

/// Explains why there is nothing to do.
pub(super) fn nothing_to_recover(living: &[String]) -> String {
    format!("there is nothing to recover: a majority of the members answers ({})", living.join(", "))
}

/// Explains why a Region cannot lead.
pub(super) fn in_doubt(survivor: &SurveyResponse) -> String {
    let (region, reason) = (&survivor.region, &survivor.doubt_reason);
    format!(
        "{region} has the furthest log and must lead, but {reason}. If no newer data exists, accept the store with \
         `meridian region accept-restored {region}`, and plan again"
    )
}

pub(super) fn majority(living: &[String], format: Format) -> anyhow::Result<()> {
    match format {
        Format::Json => output::json(&json!({ "plan": null, "living_regions": living })),
        Format::Table => {
            output::line(format_args!(
                "There is nothing to recover: a majority of the members answers ({}).\n\
                 `meridian status` shows whether they have a leader.",
                living.join(", ")
            ));
            Ok(())
        }
    }
}

pub(super) fn plan(plan: &Plan, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(&as_json(plan));
    }
    print_members(plan);
    let (leader, lost) = (&plan.leader.region, plan.lost_regions().join(", "));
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
    let refilled = plan.refilled_regions().join(", ");
    if !refilled.is_empty() {
        output::line(format_args!(
            "  The stores of {refilled} are empty or in doubt. If their latest data still exists, for example on a\n  \
             volume that is not mounted, start them with it instead. Afterwards that data must not be used again."
        ));
    }
    if !plan.leader.doubt_reason.is_empty() {
        output::line(format_args!("  {}.", in_doubt(&plan.leader)));
    }
    let hash = plan.hash();
    output::line(format_args!("\nPlan {hash}: {leader} {}.\n  meridian recover apply --plan {hash}", plan.action()));
    Ok(())
}

fn print_members(plan: &Plan) {
    let index = |position: Option<u64>| position.map_or_else(|| "-".to_owned(), |index| index.to_string());
    let survivors = plan.survivors().enumerate().map(|(place, survivor)| {
        let part = match (place, survivor.doubt_reason.is_empty()) {
            (0, _) => "leads the new group",
            (_, true) => "follows",
            (_, false) => "is filled",
        };
        let last = index(survivor.last.map(|last| last.index));
        vec![survivor.region.clone(), part.to_owned(), last, survivor.applied_index.to_string(), "now".to_owned()]
    });
    let lost = plan.lost.iter().map(|member| {
        let last = index(member.last_known.map(|last| last.index));
        let seen = member.last_seen_ms.map_or_else(|| "-".to_owned(), time);
        vec![member.region.clone(), "lost".to_owned(), last, "-".to_owned(), seen]
    });
    let header = ["REGION", "PART", "LAST ENTRY", "APPLIED", "LAST ANSWER"];
    output::line(output::table(&header, survivors.chain(lost)));
    plan.lost.iter().for_each(|member| output::line(cause(plan, &member.region)));
}

/// Says why a Region counts as lost.
fn cause(plan: &Plan, region: &str) -> String {
    let unlisted = || format!("Region {region}: no survivor reaches it, and the cluster file does not name it");
    plan.causes.get(region).cloned().unwrap_or_else(unlisted)
}

/// Describes what the survivors do not have.
fn may_be_lost(plan: &Plan) -> Vec<String> {
    let leader = &plan.leader.region;
    let mut sentences: Vec<String> = plan
        .lost_entries()
        .map(|(member, entries)| {
            format!("Shared changes: {} had {entries} entries of the control log that {leader} lacks.", member.region)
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
    for region in plan.refilled_regions() {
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
    let commands: Vec<String> = plan
        .keys
        .iter()
        .filter_map(|key| Some(format!("meridian promote {} --to {}", key.key_id, plan.promote_to(key)?)))
        .collect();
    if commands.is_empty() {
        return;
    }
    output::line(format_args!("\nKeys whose primary Region is lost: {}. Afterwards, move it", commands.len()));
    commands.iter().take(KEYS_LISTED_MAX).for_each(|command| output::line(format_args!("  {command}")));
    more(commands.len()).iter().for_each(|sentence| output::line(format_args!("  {sentence}")));
}

fn more(count: usize) -> Option<String> {
    let rest = count.checked_sub(KEYS_LISTED_MAX).filter(|rest| *rest > 0)?;
    Some(format!("and {rest} more; `--output json` lists all"))
}

/// Prints the outcome, and what remains to be done.
pub(super) fn formed(plan: &Plan, group_epoch: u64, applied_index: u64, format: Format) -> anyhow::Result<()> {
    let leader = &plan.leader.region;
    if format == Format::Json {
        return output::json(&json!({
            "plan": as_json(plan),
            "result": { "group_epoch": group_epoch, "leader_region": leader, "applied_index": applied_index },
        }));
    }
    let regions: Vec<&str> = plan.survivors().map(|survivor| survivor.region.as_str()).collect();
    output::line(format_args!(
        "A new group is formed: {} (epoch {group_epoch}, log index {applied_index}). Shared changes work again.",
        regions.join(", ")
    ));
    print_promotions(plan);
    for region in plan.refilled_regions() {
        output::line(format_args!("{region} gets its multi-Region keys back. Restore its other keys from a backup."));
    }
    if !plan.lost.is_empty() {
        output::line("\nThe lost Regions still count as holders of their keys. Give each a new machine, or remove it");
    }
    for region in plan.lost_regions() {
        output::line(format_args!("  meridian region replace {region}    or    meridian region remove {region}"));
    }
    Ok(())
}

fn as_json(plan: &Plan) -> Value {
    let survivors = plan.survivors().enumerate().map(|(place, survivor)| {
        json!({
            "region": survivor.region,
            "node_id": survivor.node_id,
            "leads": place == 0,
            "last_term": survivor.last.map(|last| last.term),
            "last_index": survivor.last.map(|last| last.index),
            "applied_index": survivor.applied_index,
            "doubt_reason": (!survivor.doubt_reason.is_empty()).then_some(&survivor.doubt_reason),
        })
    });
    let lost = plan.lost.iter().map(|member| {
        json!({
            "region": member.region,
            "node_id": member.node_id,
            "last_known_index": member.last_known.map(|last| last.index),
            "cause": cause(plan, &member.region),
            "last_answer": member.last_seen_ms.map(time),
        })
    });
    let keys = plan.keys.iter().map(|key| {
        json!({
            "key_id": key.key_id,
            "account": key.account,
            "primary_region": key.primary_region,
            "living_regions": key.living_regions,
            "promote_to": plan.promote_to(key),
        })
    });
    json!({
        "plan": plan.hash(),
        "group_epoch": plan.leader.group_epoch,
        "survivors": survivors.collect::<Vec<_>>(),
        "refilled": plan.refilled_regions(),
        "lost": lost.collect::<Vec<_>>(),
        "entries_known_lost": plan.lost_entries().map(|(_, entries)| entries).max().unwrap_or(0),
        "keys": keys.collect::<Vec<_>>(),
    })
}
