//! `meridian agent status`: asks a running agent whether each use that it has seen can fail over.

use crate::cli::health;
use crate::exit::Failure;
use crate::output::{self, Fit, Format};
use clap::Args;
use kms_agent::{KeyUseStatus, STATUS_PATH, Status};
use kms_client::text::{grouped, key_uses};
use std::net::SocketAddr;
use std::time::Duration;

/// Longer than the agent waits for its checks.
const TIMEOUT: Duration = Duration::from_secs(20);

/// List each caller, key and operation that a running agent has seen, and the Regions that it can fail over to.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian agent status
  meridian agent status --address 127.0.0.1:8761 --output json

Exits with 0 if the agent has seen calls and all can fail over, with 69 if it does not answer, and
otherwise with 1.")]
pub(super) struct StatusArgs {
    /// The agent's address.
    #[arg(long, value_name = "IP:PORT")]
    #[arg(env = super::environment::ADDRESS, default_value_t = super::USUAL_ADDRESS)]
    address: SocketAddr,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

pub(super) fn run(args: &StatusArgs) -> anyhow::Result<()> {
    let address = args.address;
    let asked = async { tokio::time::timeout(TIMEOUT, health::get(address, STATUS_PATH)).await? };
    let answer = crate::cli::runtime()?.block_on(asked);
    let (_, text) =
        answer.map_err(|error| Failure::unavailable(format!("no agent answers at {address}: {error:#}")))?;
    let status: Status =
        serde_json::from_str(&text).map_err(|_other| Failure::failed(format!("{address} is not a Meridian agent")))?;

    if args.output == Format::Json {
        output::json(&status)?;
    } else if !status.uses.is_empty() {
        output::line(table(&status.uses));
    }

    let staying = status.uses.iter().filter(|usage| usage.regions.is_empty()).count();
    let problem = match status.uses.len() {
        0 => "the agent has seen no call yet, so it cannot say whether the program would fail over".to_owned(),
        all if staying > 0 => format!("{staying} of {} cannot fail over", key_uses(all)),
        _ if status.is_truncated => "the program has more uses of keys than the agent can check".to_owned(),
        _ => return Ok(()),
    };
    Err(Failure::failed(problem).into())
}

fn table(uses: &[KeyUseStatus]) -> String {
    let header = ["CALLER", "KEY", "OPERATION", "CALLS", "FAILS OVER TO"];
    // These widths always fit, so the table never loses its last column.
    let fit = Fit { optional: &["CALLS"], least: &[("CALLER", 16), ("OPERATION", 16), ("FAILS OVER TO", 26)] };
    fit.table_with_notes(&header, uses.iter().map(row))
}

fn row(usage: &KeyUseStatus) -> (Vec<String>, Vec<String>) {
    let regions = match &usage.cause {
        Some(_) => "none".to_owned(),
        None if usage.regions.is_empty() => "not checked yet".to_owned(),
        None => usage.regions.join(","),
    };
    let repair = usage.repair.iter().map(|repair| format!("Repair: {repair}"));
    let cells = vec![usage.caller.clone(), usage.key.clone(), usage.operation.clone(), grouped(usage.calls), regions];
    let sampled = usage.is_sampled.then(|| "Only some of its encryption contexts are checked.".to_owned());
    (cells, usage.cause.iter().cloned().chain(repair).chain(sampled).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_row_keeps_its_key_and_its_regions() {
        let usage = KeyUseStatus {
            caller: "role/a-role-with-a-name-of-unusual-length".to_owned(),
            key: "mrk-1234abcd12ab34cd56ef1234567890ab".to_owned(),
            operation: "GenerateDataKeyPairWithoutPlaintext".to_owned(),
            local: "us-east-1".to_owned(),
            calls: 1_000_000,
            is_sampled: false,
            regions: vec!["eu-west-1".to_owned(), "ap-southeast-1".to_owned()],
            cause: None,
            repair: None,
        };

        let text = table(std::slice::from_ref(&usage));
        assert!(text.contains(&usage.key) && text.ends_with("eu-west-1,ap-southeast-1"), "{text}");
    }
}
