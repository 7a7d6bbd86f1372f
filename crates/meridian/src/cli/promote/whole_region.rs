//! `meridian promote --from` and `--back-to`: one plan and one question for all keys of a Region.

use super::PromoteArgs;
use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_client::{Client, failover};
use std::time::Instant;

pub(super) fn run(client: &Client, args: &PromoteArgs) -> anyhow::Result<()> {
    let known = |region: &Option<String>| region.as_deref().map(|region| client.known(region)).transpose();
    let runtime = crate::cli::runtime()?;
    let mut plan = match (known(&args.from)?, known(&args.back_to)?) {
        (Some(from), _) => runtime.block_on(failover::plan_departure(client, &from, known(&args.to)?.as_ref()))?,
        (None, Some(to)) => runtime.block_on(failover::plan_return(client, &to))?,
        (None, None) => return Err(Failure::usage("name a key, --from or --back-to").into()),
    };
    runtime.block_on(plan.add_names(client));
    match args.output {
        Format::Table => output::line(output::plan(12, &plan.facts())),
        Format::Json if args.plan => output::plan_json(&plan)?,
        Format::Json => {}
    }
    if args.plan {
        return Ok(plan.check(None)?);
    }
    if !plan.ready.is_empty() {
        confirm(&plan.question(), args.yes)?;
    }
    let began = Instant::now();
    let done = runtime.block_on(failover::apply(client, &plan))?;
    match args.output {
        Format::Json => output::json(&serde_json::json!({ "plan": output::plan_value(&plan)?, "result": done }))?,
        Format::Table if plan.ready.is_empty() => output::line("\nNo key was moved."),
        Format::Table => {
            let (keys, took) = (kms_client::text::counted(done.moved, "key"), began.elapsed().as_millis());
            output::line(format_args!("\nThe primary Region of {keys} has moved in {took} ms."));
        }
    }
    Ok(plan.check(Some(&done))?)
}
