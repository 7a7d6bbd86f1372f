//! `meridian region list`: the members of the cluster.

use crate::output::{self, Format};
use kms_client::members::{self, Member};
use kms_client::{Client, Role, Standing};

/// Shows the members as the first Region reports them that answers.
pub(super) async fn run(client: &Client, format: Format) -> anyhow::Result<()> {
    let answer = members::list(client).await?;
    match format {
        Format::Json => output::sorted_json(&answer),
        Format::Table => {
            let rows = answer.present().map(|member| row(member, answer.last_log_index));
            let header = ["REGION", "NODE", "ADDRESS", "ROLE", "STANDING", "VOTES", "APPLIED", "KEYS", "PRIMARY OF"];
            let fit = output::Fit { optional: &["APPLIED", "PRIMARY OF", "KEYS"], ..output::Fit::default() };
            output::line(fit.table(&header, rows));
            let spare = match answer.can_lose_before_control_changes_stop {
                Some(number) => format!("{number} more can be lost before shared changes stop"),
                None => "shared changes have stopped, because no majority answers".to_owned(),
            };
            output::line(format_args!("Regions that vote: {}; {spare}.", answer.voters().all));
            if answer.group_epoch > 0 {
                let epoch = answer.group_epoch;
                output::line(format_args!("New groups after the loss of a majority: {epoch}."));
            }
            Ok(())
        }
    }
}

fn row(member: &Member, last_index: u64) -> Vec<String> {
    let applied = if member.reachable { format!("{} of {last_index}", member.applied_index) } else { "-".to_owned() };
    let votes = match (member.voter, member.reachable) {
        (true, true) => "yes",
        (true, false) => "does not answer",
        (false, _) if member.standing == Standing::Lost => "no",
        (false, _) => "not yet",
    };
    vec![
        member.region.clone(),
        member.node_id.to_string(),
        if member.address.is_empty() { "-".to_owned() } else { member.address.clone() },
        if member.role == Role::Witness { "witness" } else { "Region" }.to_owned(),
        member.standing.to_string(),
        votes.to_owned(),
        applied,
        member.keys.to_string(),
        member.primary_keys.to_string(),
    ]
}
