//! `meridian promote --from` and `--back-to`: one plan and one question for all keys of a Region.

use super::PromoteArgs;
use crate::cli::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_client::advice::quoted;
use kms_client::readiness::{self, Forecast, Question};
use kms_client::{Client, failover};
use serde::Serialize;
use std::time::{Duration, Instant};

/// Longest time by which the forecast delays a failover.
const FORECAST_LIMIT: Duration = Duration::from_secs(1);
/// The same for `--plan`, which moves nothing.
const FORECAST_LIMIT_OF_PLAN: Duration = Duration::from_secs(3);

/// A plan as JSON has it.
#[derive(Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    plan: &'a failover::Plan,
    readiness: Option<&'a Forecast>,
}

pub(super) fn run(client: &Client, args: &PromoteArgs) -> anyhow::Result<()> {
    let known = |region: &Option<String>| region.as_deref().map(|region| client.known(region)).transpose();
    let runtime = crate::cli::runtime()?;
    let mut plan = match (known(&args.from)?, known(&args.back_to)?) {
        (Some(from), _) => runtime.block_on(failover::plan_departure(client, &from, known(&args.to)?.as_ref()))?,
        (None, Some(to)) => runtime.block_on(failover::plan_return(client, &to))?,
        (None, None) => return Err(Failure::usage("name a key, --from or --back-to").into()),
    };

    let ((), forecast) = runtime.block_on(futures::future::join(plan.add_names(client), forecast(client, args)));
    let shown = Shown { plan: &plan, readiness: forecast.as_ref().and_then(|forecast| forecast.as_ref().ok()) };
    let mut facts = plan.facts();
    facts.extend(forecast.iter().flat_map(|forecast| forecast_facts(forecast, &plan.region, args)));
    match args.output {
        Format::Table => output::line(output::plan(12, &facts)),
        Format::Json if args.plan => output::plan_json(&shown)?,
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
        Format::Json => output::json(&serde_json::json!({ "plan": output::plan_value(&shown)?, "result": done }))?,
        Format::Table if plan.ready.is_empty() => output::line("\nNo key was moved."),
        Format::Table => {
            let (keys, took) = (kms_client::text::counted(done.moved, "key"), began.elapsed().as_millis());
            output::line(format_args!("\nThe primary Region of {keys} has moved in {took} ms."));
        }
    }
    Ok(plan.check(Some(&done))?)
}

/// Forecasts what stops without the Region that the keys leave. Calls go to any replica, whichever becomes the primary.
async fn forecast(client: &Client, args: &PromoteArgs) -> Option<kms_client::Result<Forecast>> {
    let question = Question {
        without: Some(client.known(args.from.as_ref()?).ok()?),
        since: readiness::USUAL_PERIOD,
        mirror: args.mirror.clone().or_else(|| crate::cli::audit::usual_mirror(&args.cluster)),
        ..Question::default()
    };
    let limit = if args.plan { FORECAST_LIMIT_OF_PLAN } else { FORECAST_LIMIT };
    Some(readiness::forecast_within(client, &question, limit).await)
}

fn forecast_facts(
    forecast: &kms_client::Result<Forecast>,
    region: &str,
    args: &PromoteArgs,
) -> Vec<(&'static str, String)> {
    let mut lines = match forecast {
        Ok(forecast) => forecast.summary(),
        Err(error) => vec![format!("unknown: {error}")],
    };
    if forecast.is_err() || lines.len() > 1 {
        let mirror = args.mirror.as_ref().map(|mirror| format!(" --mirror {}", quoted(&mirror.to_string_lossy())));
        let hours = forecast.as_ref().ok().and_then(Forecast::hours_beyond_usual_period);
        let options: String = mirror.into_iter().chain(hours.map(|hours| format!(" --since {hours}h"))).collect();
        lines.push(format!("details and repairs: meridian readiness --without {region}{options}"));
    }
    ["Applications"].into_iter().chain(std::iter::repeat("")).zip(lines).collect()
}
