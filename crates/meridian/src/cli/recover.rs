//! `meridian recover`: a new group of the surviving Regions, after a majority was lost permanently.

mod plan;
mod show;

use super::client::{Client, within};
use super::cluster::ClusterArgs;
use super::confirm::confirm;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use kms_proto::cluster::v1::{AffectedKey, GiveUpRequest, SurveyRequest, SurveyResponse, SyncRequest};
use kms_types::RegionName;
use plan::{Finding, Plan};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Pause between two surveys. A leader that has lost its majority accepts entries for less than this.
const SURVEY_PAUSE: Duration = Duration::from_secs(1);
/// Longest wait until the Regions agree on who is lost, and their logs no longer change.
const SETTLE_DEADLINE: Duration = Duration::from_secs(15);
/// Pause between two questions whether the new group is formed.
const PROGRESS_PAUSE: Duration = Duration::from_millis(500);

/// Continue without a majority of the Regions, after it was lost permanently.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian recover plan                             who is left, what may be lost, and the hash of the plan
  meridian recover apply --plan 6d1f0c2ab3e49587    form a new group without the lost Regions

Without a majority, cryptography continues, but keys cannot be replicated, rotated or promoted. If the
missing Regions can be started again with their data, do that instead: nothing is lost then, and this command
has nothing to do. Otherwise the surviving Regions form a new group. The lost ones must never return with
their old data, because they could form a group of their own. Regions that run with an empty disk are not
given up: the new leader fills them.")]
pub(crate) struct RecoverArgs {
    #[command(subcommand)]
    command: RecoverCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum RecoverCommand {
    /// Show what each surviving Region has and what may be lost. Changes nothing.
    Plan,
    /// Give up the lost Regions and form a new group of the surviving ones.
    Apply {
        /// Hash that `recover plan` has printed. If the Regions have changed since, nothing is done.
        #[arg(long, value_name = "HASH")]
        plan: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

pub(crate) fn run(args: RecoverArgs) -> anyhow::Result<()> {
    let client = Client::new(args.cluster.find()?)?;
    let runtime = super::runtime()?;
    match args.command {
        RecoverCommand::Plan => runtime.block_on(async {
            match find_out(&client).await? {
                Finding::Majority(living) => show::majority(&living, args.output),
                Finding::Lost(plan) => show::plan(&plan, args.output),
            }
        }),
        RecoverCommand::Apply { plan, yes } => runtime.block_on(apply(&client, &plan, yes, args.output)),
    }
}

async fn apply(client: &Client, hash: &str, yes: bool, format: Format) -> anyhow::Result<()> {
    let plan = match find_out(client).await? {
        Finding::Majority(living) => return Err(Failure::failed(show::nothing_to_recover(&living)).into()),
        Finding::Lost(plan) => plan,
    };
    if plan.hash() != hash {
        let changed = format!("the Regions are not as in plan {hash}; see the new one with `meridian recover plan`");
        return Err(Failure::failed(changed).into());
    }
    if !plan.leader.doubt_reason.is_empty() {
        return Err(Failure::failed(show::in_doubt(&plan.leader)).into());
    }
    let lost = plan.lost_regions().join(", ");
    let question = if lost.is_empty() {
        format!("Continue with the log of {}? Shared changes that it lacks are lost.", plan.leader.region)
    } else {
        format!("Give up {lost} permanently? Their machines must be off or disconnected, and stay so.")
    };
    confirm(&question, yes)?;
    let leader = client.known(&plan.leader.region)?;
    output::note(format_args!("{leader} {} …", plan.action()));
    let (epoch, index) = form_group(client, &leader, &plan).await?;
    show::formed(&plan, epoch, index, format)
}

/// Surveys the Regions until two results in a row are equal. Shortly after a failure, survivors may still count lost
/// Regions as alive, and a leader without a majority may still accept entries.
async fn find_out(client: &Client) -> anyhow::Result<Finding> {
    let began = Instant::now();
    let mut before = None;
    loop {
        let (surveys, causes) = survey(client).await?;
        let unsettled = match Finding::of(surveys) {
            Ok(Finding::Lost(mut plan)) => {
                plan.causes = lost_for_certain(&plan, causes)?;
                let hash = plan.hash();
                if before.as_ref() == Some(&hash) {
                    plan.keys = affected_keys(client, &plan).await?;
                    return Ok(Finding::Lost(plan));
                }
                before = Some(hash);
                Failure::unavailable("the logs of the surviving Regions still change; try again")
            }
            Ok(majority @ Finding::Majority(_)) => return Ok(majority),
            Err(failure) if failure.is_unavailable() => failure,
            Err(failure) => return Err(failure.into()),
        };
        if began.elapsed() >= SETTLE_DEADLINE {
            return Err(unsettled.into());
        }
        tokio::time::sleep(SURVEY_PAUSE).await;
    }
}

/// Asks every Region that answers what it has. Also returns why the others did not answer.
async fn survey(client: &Client) -> anyhow::Result<(Vec<SurveyResponse>, Vec<(RegionName, Failure)>)> {
    let (mut surveys, mut causes) = (Vec::new(), Vec::new());
    for (region, status) in client.statuses_once_started(|_| false).await? {
        match status {
            Ok(_) => surveys.push(ask(client, &region, SurveyRequest::default()).await?),
            Err(failure) if failure.is_unavailable() => causes.push((region, failure)),
            // A Region that refuses is alive.
            Err(failure) => return Err(failure.into()),
        }
    }
    Ok((surveys, causes))
}

/// Returns why each Region did not answer, by its name.
///
/// # Errors
/// Fails if the plan would give up a node that runs.
fn lost_for_certain(plan: &Plan, causes: Vec<(RegionName, Failure)>) -> Result<BTreeMap<String, String>, Failure> {
    let lost = plan.lost_regions();
    let running =
        causes.iter().filter(|(region, it)| it.is_handshake() && lost.iter().any(|lost| lost == region.as_str()));
    let running: Vec<String> = running.map(|(_, cause)| cause.to_string()).collect();
    if running.is_empty() {
        return Ok(causes.into_iter().map(|(region, cause)| (region.to_string(), cause.to_string())).collect());
    }
    Err(Failure::unavailable(format!(
        "these Regions are not lost: their nodes run, but a certificate is not accepted ({}). Install valid certificates \
         (`meridian certificates renew`), or stop these nodes to give them up",
        running.join("; ")
    )))
}

async fn ask(client: &Client, region: &RegionName, request: SurveyRequest) -> anyhow::Result<SurveyResponse> {
    let mut recovery = client.recovery(region)?;
    Ok(within(region, client.answer_timeout(), recovery.survey(request)).await?)
}

/// Returns the keys whose primary Region is lost, or of whose material no survivor has a usable copy.
async fn affected_keys(client: &Client, plan: &Plan) -> anyhow::Result<Vec<AffectedKey>> {
    let leader = client.known(&plan.leader.region)?;
    let (mut keys, mut after_key_id) = (Vec::new(), String::new());
    loop {
        let request = SurveyRequest { lost_regions: plan.lost_regions(), after_key_id, with_keys: true };
        let page = ask(client, &leader, request).await?;
        keys.extend(page.affected_keys);
        match keys.last() {
            Some(AffectedKey { key_id, .. }) if page.truncated => after_key_id = key_id.clone(),
            _ => return Ok(keys),
        }
    }
}

/// Gives up the lost Regions at the new leader, and waits until the new group commits. Returns its epoch and the index
/// of its latest entry.
async fn form_group(client: &Client, leader: &RegionName, plan: &Plan) -> anyhow::Result<(u64, u64)> {
    let until = Instant::now() + client.change_timeout();
    let request = GiveUpRequest {
        node_ids: plan.lost.iter().map(|member| member.node_id).collect(),
        expected_epoch: plan.leader.group_epoch,
    };
    let mut recovery = client.recovery(leader)?;
    let unfinished = match within(leader, client.change_timeout(), recovery.give_up(request)).await {
        Ok(_) => None,
        // The Region continues without this command.
        Err(failure) if failure.is_unavailable() => Some(failure),
        Err(failure) => return Err(failure.into()),
    };
    if let Some(failure) = &unfinished {
        output::note(format_args!("{failure}"));
    }
    let mut operator = client.operator(leader)?;
    loop {
        let now = ask(client, leader, SurveyRequest::default()).await?;
        // The epoch changes only when members are given up.
        let is_formed = if plan.lost.is_empty() { now.leads } else { now.group_epoch > plan.leader.group_epoch };
        if is_formed && now.given_up.is_empty() {
            let synced = within(leader, client.change_timeout(), operator.sync(SyncRequest::default())).await?;
            return Ok((now.group_epoch, synced.applied_index));
        }
        if Instant::now() >= until {
            let late = || Failure::unavailable(format!("{leader} has not formed a new group in time"));
            return Err(unfinished.unwrap_or_else(late).into());
        }
        tokio::time::sleep(PROGRESS_PAUSE).await;
    }
}
