//! `meridian status`: the state of every Region of a cluster, as each reports it.

mod backup_folder;
mod group;
mod outlook;
mod redundancy;
mod settings;

use super::client::{Client, StatusAnswer};
use super::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::Args;
use kms_proto::cluster::v1::StatusResponse;
use outlook::Outlook;
use redundancy::Redundancy;
use serde_json::json;

/// Show the state of every Region: role in the control log, position, keys, and the Regions that it reaches.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian status                                   the development cluster on this machine
  meridian status --cluster prod/cluster.toml
  meridian status --output json | jq '.regions[] | select(.reachable | not) | .region'

The exit code is 0 when every Region answers, one leads and reaches all others in one group, none waits for
`meridian region trust`, and none lacks key material that it is to install; 69 otherwise.")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(crate) fn run(args: StatusArgs) -> anyhow::Result<()> {
    let client = Client::new(args.cluster.find()?)?;
    let runtime = super::runtime()?;
    let answers = runtime.block_on(client.statuses(|_| false))?;
    let outlook = Outlook::of(&answers, runtime.block_on(Redundancy::ask(&client, &answers)));
    match args.output {
        Format::Table => {
            print_table(&answers);
            outlook.sentences().iter().for_each(output::line);
            backup_folder::sentences(&answers).iter().for_each(output::line);
            settings::sentences(&answers).iter().for_each(output::line);
        }
        Format::Json => print_json(&answers, &outlook)?,
    }
    match silence(&answers).or_else(|| outlook.problem()).or_else(|| backup_folder::problem(&answers)) {
        Some(problem) => Err(Failure::unavailable(problem).into()),
        None => Ok(()),
    }
}

/// Names the Regions that gave no status; `None` if all did.
fn silence(answers: &[StatusAnswer]) -> Option<String> {
    let kinds =
        [(false, "these Regions do not answer"), (true, "these Regions run, but a certificate is not accepted")];
    let sentences = kinds.into_iter().filter_map(|(is_handshake, text)| {
        let failed = answers.iter().filter(|(_, it)| it.as_ref().is_err_and(|it| it.is_handshake() == is_handshake));
        let regions: Vec<&str> = failed.map(|(region, _)| region.as_str()).collect();
        (!regions.is_empty()).then(|| format!("{text}: {}", regions.join(", ")))
    });
    sentences.reduce(|first, second| format!("{first}; {second}"))
}

fn material(status: &StatusResponse) -> String {
    match (status.keys_behind, status.keys_staged) {
        (0, 0) => "current".to_owned(),
        (0, staged) => format!("current, {staged} rotating"),
        (behind, _) => format!("{behind} keys behind"),
    }
}

/// Formats the state of the audit log, its waiting records and its last sequence number.
fn audit(status: &StatusResponse) -> String {
    let (state, sequence) = (or_dash(&status.audit_state), status.audit_sequence);
    match status.audit_waiting {
        0 => format!("{state}, at {sequence}"),
        waiting => format!("{state}, at {sequence}, {waiting} waiting"),
    }
}

/// Formats the age of the last confirmation of the directory of principals, and the length of the lease.
fn lease(status: &StatusResponse) -> String {
    if let Some(left) = status.identity_extension_left_ms {
        return format!("extended, {} left", uptime(left));
    }
    match (status.identity_lease_ms, status.identity_confirmed_age_ms) {
        (None, _) => "-".to_owned(),
        (Some(length), Some(age)) if status.identity_lease_holds => format!("{} of {}", uptime(age), uptime(length)),
        (Some(_), _) => "over".to_owned(),
    }
}

fn print_table(answers: &[StatusAnswer]) {
    let newest = answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).map(|s| s.committed_index).max();
    let newest = newest.unwrap_or_default();
    let rows = answers.iter().map(|(region, answer)| match answer {
        Ok(status) => {
            let reached = status.peers.iter().filter(|peer| peer.reachable && peer.region != status.region).count();
            let others = status.peers.iter().filter(|peer| peer.region != status.region).count();
            let keys = format!("{} ({} multi-Region)", status.key_count, status.multi_region_key_count);
            vec![
                region.to_string(),
                status.raft_role.clone(),
                status.term.to_string(),
                or_dash(&status.leader_region),
                status.applied_index.to_string(),
                newest.saturating_sub(status.applied_index).to_string(),
                keys,
                material(status),
                lease(status),
                status.pending_steps.to_string(),
                format!("{reached} of {others}"),
                audit(status),
                uptime(status.uptime_ms),
            ]
        }
        Err(_) => {
            let mut row = vec![region.to_string(), "unreachable".to_owned()];
            row.resize(12, "-".to_owned());
            row
        }
    });
    let header = [
        "REGION",
        "ROLE",
        "TERM",
        "LEADER",
        "APPLIED",
        "BEHIND",
        "KEYS",
        "MATERIAL",
        "LEASE",
        "PENDING STEPS",
        "REACHES",
        "AUDIT",
        "UPTIME",
    ];
    output::line(output::table(&header, rows));
    for (_, answer) in answers {
        if let Err(failure) = answer {
            output::note(failure);
        }
    }
}

fn print_json(answers: &[StatusAnswer], outlook: &Outlook) -> anyhow::Result<()> {
    let regions: Vec<_> = answers
        .iter()
        .map(|(region, answer)| match answer {
            Ok(status) => {
                let mut value = region_json(status);
                value["peers"] = status.peers.iter().map(peer_json).collect();
                value
            }
            Err(failure) => json!({ "region": region.as_str(), "reachable": false, "error": failure.to_string() }),
        })
        .collect();
    let (group, counted) = (&outlook.group, outlook.redundancy.0.as_ref().ok());
    output::json(&json!({
        "regions": regions,
        "regions_up": outlook.answering,
        "control_changes_work": group.leader.is_some() && group.spare().is_some(),
        "can_lose_before_control_changes_stop": group.spare().unwrap_or(0),
        "can_lose_before_cryptography_stops": outlook.redundancy.spare(),
        "keys_without_usable_copy": counted.map(|counted| counted.without_copy_count),
        "keys_with_unknown_copies": counted.map(|counted| counted.unknown_count),
        "cut_off_regions": group.cut_off,
        "regions_in_other_groups": group.strangers,
        "differing_settings": settings::differences(answers),
        "joining_regions": outlook.joining,
        "outlook": outlook.sentences(),
    }))
}

fn region_json(status: &StatusResponse) -> serde_json::Value {
    json!({
        "region": status.region,
        "reachable": true,
        "cluster_id": status.cluster_id,
        "node_id": status.node_id,
        "role": status.role,
        "raft_role": status.raft_role,
        "term": status.term,
        "leader_region": status.leader_region,
        "last_log_index": status.last_log_index,
        "committed_index": status.committed_index,
        "applied_index": status.applied_index,
        "snapshot_index": status.snapshot_index,
        "snapshot_received_bytes": status.snapshot_received_bytes,
        "snapshot_total_bytes": status.snapshot_total_bytes,
        "quorum_ack_ms": status.quorum_ack_ms,
        "key_count": status.key_count,
        "multi_region_key_count": status.multi_region_key_count,
        "single_region_key_count": status.single_region_key_count,
        "key_set_count": status.key_set_count,
        "least_living_holders": status.least_living_holders,
        "keys_behind": status.keys_behind,
        "keys_not_installed": status.keys_not_installed,
        "joining": status.joining,
        "awaits_trust": status.awaits_trust,
        "group_epoch": status.group_epoch,
        "keys_staged": status.keys_staged,
        "identity_lease_ms": status.identity_lease_ms,
        "identity_confirmed_age_ms": status.identity_confirmed_age_ms,
        "identity_lease_holds": status.identity_lease_holds,
        "identity_extension_left_ms": status.identity_extension_left_ms,
        "held_dates": status.held_date_count,
        "doubt": (!status.doubt.is_empty()).then_some(&status.doubt),
        "doubt_reason": (!status.doubt.is_empty()).then_some(&status.doubt_reason),
        "reload_faults": status.reload_faults,
        "store_lost_at_ms": status.store_lost_at_ms,
        "last_backup_at_ms": status.last_backup_at_ms,
        "keys_without_backup": status.keys_without_backup,
        "backup_folder": backup_folder::json(status),
        "format_level": status.format_level,
        "readable_format_level": status.readable_format_level,
        "pending_steps": status.pending_steps,
        "audit": {
            "state": status.audit_state,
            "refusal": (!status.audit_refusal.is_empty()).then_some(&status.audit_refusal),
            "waiting": status.audit_waiting,
            "unrecorded": status.audit_unrecorded,
            "head": { "sequence": status.audit_sequence, "hash": status.audit_head_hash },
        },
        "version": status.version,
        "uptime_ms": status.uptime_ms,
    })
}

fn peer_json(peer: &kms_proto::cluster::v1::PeerStatus) -> serde_json::Value {
    json!({
        "region": peer.region,
        "node_id": peer.node_id,
        "role": peer.role,
        "voter": peer.voter,
        "reachable": peer.reachable,
        "round_trip_us": peer.round_trip_us,
        "applied_index": peer.applied_index,
        "last_seen_ms": peer.last_seen_ms,
        "joining": peer.joining,
        "keys_behind": peer.keys_behind,
        "clock_ahead_ms": peer.clock_ahead_ms,
    })
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

fn uptime(millis: u64) -> String {
    let seconds = millis / 1000;
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7_199 => format!("{} min", seconds / 60),
        7_200..=172_799 => format!("{} h", seconds / 3_600),
        _ => format!("{} d", seconds / 86_400),
    }
}
