//! `meridian chaos run`: a scenario against a user's program, in a development cluster of its own.

use crate::cli::cluster::length_of_time;
use crate::cli::dev::{self, ProgramArgs};
use crate::cli::drill::Terminal;
use crate::exit::{Exit, Failure, Reported};
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::Args;
use futures::FutureExt as _;
use kms_agent::{AccessKey, Agent, Endpoint, Sources};
use kms_crypto::SecretAccessKey;
use kms_dev::environment::Environment;
use kms_dev::program::Launch;
use kms_dev::scenario::{self, BUILT_IN, Conditions, Report, Scenario, Setting};
use kms_dev::seed::Seed;
use kms_dev::{DEFAULT_REGIONS, DevOptions, Running};
use kms_types::RegionName;
use serde_json::json;
use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian chaos run region-outage -- python app.py
  meridian chaos run region-outage --agent -- python plain.py
  meridian chaos run frozen-region --seed keys.toml --report out -- ./server
  meridian chaos scenarios brownout > mine.toml && meridian chaos run mine.toml -- python app.py

The steps begin at the program's first call. The program should keep calling, once a second or more
often, and gets SIGTERM at the end. The exit code is 0 only if it has passed.")]
pub(super) struct RunArgs {
    /// A built-in scenario, or a file. `meridian chaos scenarios` lists the former.
    #[arg(value_name = "SCENARIO")]
    scenario: PathBuf,
    /// Keys, users and roles that the cluster starts with [default: alias/app in every Region].
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// Write scenario.html, scenario.json and junit.xml here.
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// The Regions, at most nine [default: us-east-1,eu-west-1,ap-southeast-1].
    #[arg(long, value_delimiter = ',', value_name = "A,B,C", value_parser = dev::region)]
    regions: Vec<RegionName>,
    #[command(flatten)]
    program: ProgramArgs,
    /// Put `meridian agent` between the program and the Regions.
    #[arg(long)]
    agent: bool,
    /// Longest wait for the program's first call.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = length_of_time)]
    first_call_within: Duration,
    /// The program and its arguments.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// Runs a scenario. `port` is the cluster's base port, or 0 for a free one.
pub(super) fn run(args: RunArgs, port: u16, format: Format) -> anyhow::Result<()> {
    let default = || DEFAULT_REGIONS.into_iter().filter_map(|name| RegionName::parse(name).ok()).collect();
    let regions: Vec<RegionName> = dev::checked_regions(args.regions)?.unwrap_or_else(default);
    let seed = args.seed.as_deref().map_or_else(Seed::of_scenarios, Seed::read)?;
    seed.check(&regions)?;
    args.program.check(Some(&seed))?;
    let wanted = args.program.region.as_deref();
    let region = regions.iter().find(|region| wanted.is_none_or(|wanted| wanted == region.as_str()));
    let region = region.ok_or_else(|| Failure::usage("--region must name one of the cluster's Regions"))?;
    let setting = Setting { regions: &regions, region, keys: &seed.placements(&regions) };
    let scenario = Scenario::find(&args.scenario, setting)?;
    args.report.as_deref().map(kms_drill::directory::check).transpose()?;

    let launch = Launch {
        command: args.command,
        // A background process group that reads from the terminal is stopped.
        input: if std::io::stdin().is_terminal() { Stdio::null() } else { Stdio::inherit() },
        output: if format == Format::Json { std::io::stderr().into() } else { Stdio::inherit() },
        is_interactive: false,
    };
    let options = DevOptions { base_port: port, regions: Some(regions), seed: Some(seed), ..DevOptions::default() };
    let report = dev::with_cluster(&options, async |running: Running, shutdown| {
        let mut environment = args.program.environment(&running.cluster, running.base_port)?;
        let _agent = if args.agent { Some(start_agent(&running, &mut environment).await?) } else { None };
        let conditions =
            Conditions { first_call_within: args.first_call_within, shutdown, watcher: Arc::new(Terminal) };
        scenario::conduct(&scenario, &running, conditions, || Ok(launch.start(&environment)?)).await
    })?;
    let report = report.ok_or_else(|| Failure::failed("interrupted, so there is no verdict"))?;
    print(&report, format)?;
    if let Some(directory) = &args.report {
        if let Some(earlier) = report.save(directory)? {
            output::note(format_args!("The earlier report is now in {}.", earlier.display()));
        }
        output::note(format_args!("The report is {}.", directory.join(Report::PAGE).display()));
    }
    if report.passed { Ok(()) } else { Err(Reported(Exit::Failed).into()) }
}

/// Starts an agent with the program's access key and all Regions, and makes it the program's endpoint. It serves until the
/// returned task is dropped.
async fn start_agent(running: &Running, environment: &mut Environment) -> anyhow::Result<JoinSet<()>> {
    let variable = |wanted: &str| {
        let found = environment.set.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.clone());
        found.with_context(|| format!("the program's environment has no {wanted}"))
    };
    let (id, secret) = (variable("AWS_ACCESS_KEY_ID")?, SecretAccessKey::new(variable("AWS_SECRET_ACCESS_KEY")?));
    let mut sources = Sources { access_keys: vec![AccessKey { id, secret }], ..Sources::default() };
    for known in &running.cluster.regions {
        let endpoint = Endpoint::new(RegionName::parse(&known.region)?, &format!("http://{}", known.api));
        sources.endpoints.push(endpoint.map_err(Failure::failed)?);
    }
    let config = kms_agent::Config { listen: (Ipv4Addr::LOCALHOST, 0).into(), sources, patience: kms_agent::PATIENCE };
    let agent = Agent::open(config).boxed().await?;
    environment.set.retain(|(name, _)| name != "AWS_ENDPOINT_URL");
    environment.set.push(("AWS_ENDPOINT_URL".to_owned(), format!("http://{}", agent.address())));
    let mut task = JoinSet::new();
    task.spawn(agent.run(mpsc::channel(1).1, CancellationToken::new()).boxed());
    Ok(task)
}

fn print(report: &Report, format: Format) -> anyhow::Result<()> {
    if format == Format::Json {
        return output::json(report);
    }
    let rows = report.regions.iter().map(|it| vec![it.region.clone(), it.calls().to_string(), it.failed().to_string()]);
    output::line(format_args!("\n{}\n", output::table(&["REGION", "CALLS", "FAILED"], rows)));
    let errors = report.regions.iter().flat_map(|region| &region.errors);
    output::lines(errors.map(|error| format!("{} × {}", error.count, error.message)));
    output::line(format_args!("Retries by the SDK: {}. {}\n", report.retries, report.return_in_words));
    for expectation in &report.expectations {
        let word = if expectation.kept { expectation.word().to_owned() } else { expectation.word().to_uppercase() };
        output::line(format_args!("{word:<9}  {}. {}", expectation.promise, expectation.finding));
    }
    output::line(format_args!("\n{}: {}", report.verdict().1, report.scenario));
    Ok(())
}

/// Lists the built-in scenarios, or prints the file of one.
pub(super) fn show(name: Option<&str>, format: Format) -> anyhow::Result<()> {
    let text = name.map(scenario::built_in).transpose()?;
    let chosen = BUILT_IN.into_iter().filter(|(known, _)| name.is_none_or(|name| name == *known));
    match (format, text) {
        (Format::Json, _) => {
            let entry =
                |(name, text)| json!({ "name": name, "description": scenario::description_of(text), "text": text });
            output::json(&chosen.map(entry).collect::<Vec<_>>())?;
        }
        (Format::Table, Some(text)) => output::line(text.trim_end()),
        (Format::Table, None) => {
            chosen.for_each(|(name, text)| output::line(format_args!("{name:<24}{}", scenario::description_of(text))));
        }
    }
    Ok(())
}
