//! Carries out the steps of a scenario while a program runs, and records what happens.

use super::catalogue::Catalogue;
use super::evidence::Lack;
use super::observed::Observed;
use super::subject::{Cues, Runner, WAIT_MAX};
use super::{Action, Mode, Report, Scenario, Subject, Timed, connections, key_uses};
use crate::chaos_socket::{self, ChaosReply, ChaosRequest};
use crate::environment::Environment;
use crate::faults::in_words;
use crate::gates::Blockade;
use crate::program::Program;
use crate::runtime_file::RuntimeFile;
use crate::{RESTART_TIMEOUT, Running, ready};
use anyhow::{Context as _, anyhow, bail, ensure};
use futures::FutureExt as _;
use kms_client::Client;
use kms_client::readiness::DRILL_AGENT;
use kms_drill::journal::{Journal, Watcher};
use kms_drill::steps::{self, Actor, DrilledKey};
use kms_drill::verdict::millis;
use kms_drill::{GrpcCaller, KeyCaller};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Longest time for an operator's action.
const ACTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Time between two checks for unserved requests after the last step.
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// What a run needs besides its scenario and its program.
#[expect(missing_debug_implementations, reason = "a watcher has no `Debug`")]
pub struct Conditions<'a> {
    /// Longest wait for the program's first call, or for its first successful probe.
    pub first_call_within: Duration,
    /// The agent that is to be the program's endpoint.
    pub agent: Option<SocketAddr>,
    /// Returns the program's environment for these addresses.
    pub environment: &'a dyn Fn(&RuntimeFile) -> anyhow::Result<Environment>,
    /// Cancelled to interrupt the run.
    pub shutdown: CancellationToken,
    /// Gets each step when it happens.
    pub watcher: Arc<dyn Watcher>,
}

/// Runs a program through a scenario, and judges it. The program has ended when this returns.
///
/// # Errors
/// Fails when the program cannot be started, or the run is interrupted.
pub async fn conduct(
    scenario: &Scenario,
    subject: &Subject,
    running: &Running,
    conditions: Conditions<'_>,
) -> anyhow::Result<Report> {
    let record = &running.traffic.record;
    for [name, access_key, _secret] in running.cluster.users()? {
        record.name_caller(access_key, format!("user/{name}"));
    }

    let mut proxies = JoinSet::new();
    let addresses = open_proxies(running, conditions.agent, &mut proxies).await?;
    let environment = (conditions.environment)(&addresses)?;

    let seen = Mutex::new(Observed { faults: vec![None; scenario.faults.len()], ..Observed::default() });
    let journal = Arc::new(Journal::new(conditions.watcher));
    let actor = Actor { operator: Client::new(running.cluster.for_operator()?)?, journal: Arc::clone(&journal) };
    let runner = Runner {
        subject,
        environment: &environment,
        expect: &scenario.expect,
        record,
        seen: &seen,
        cues: Cues::default(),
    };
    let stalled_ports = stalled_ports(scenario, &addresses)?;
    let run = Run { scenario, running, actor, runner, stalled_ports, first_call_within: conditions.first_call_within };

    let mut program = None;
    let mut outcome = conditions.shutdown.run_until_cancelled(run.course(&mut program).boxed_local()).await;
    let (calls, ended) = record.finish();
    if let Some(line) = &subject.check
        && matches!(outcome, Some(Ok(())))
        && run.runner.cues.is_over.is_cancelled()
    {
        journal.say("The faults are over. Running the check.");
        // The record has ended, so the check's calls do not count as the program's.
        outcome = conditions.shutdown.run_until_cancelled(run.runner.check(line).boxed_local()).await;
    }
    run.runner.stop(&mut program, ended).await?;
    outcome.context("interrupted, so there is no verdict")??;

    let mut seen = Observed { calls, ended, ..std::mem::take(&mut *seen.lock()) };
    seen.catalogue.update(running).await?;
    seen.date_back(scenario);
    match seen.exits.last() {
        Some(exit) if exit.is_stopped => journal.step_at(exit.at, "end", "The program gets SIGTERM."),
        Some(exit) if seen.exits.len() > 1 => journal.step_at(exit.at, "exit", "The program's last run ends."),
        Some(exit) => journal.step_at(exit.at, "exit", format!("The program exits with code {}.", exit.code)),
        None => {}
    }

    let regions: Vec<String> = running.cluster.regions.iter().map(|known| known.region.clone()).collect();
    Ok(Report::of(scenario, &regions, subject, &seen, journal.steps()))
}

/// Opens the proxies that only a scenario has. Returns the cluster's addresses as the program gets them.
async fn open_proxies(
    running: &Running,
    agent: Option<SocketAddr>,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<RuntimeFile> {
    let mut addresses = running.cluster.clone();
    for region in &mut addresses.regions {
        region.grpc = running.routes.open_grpc(&running.cluster, region, tasks).await?.to_string();
    }
    if let Some(agent) = agent {
        addresses.shared_endpoint = running.cluster.url(running.routes.open_for_agent(agent, tasks).await?);
    }
    Ok(addresses)
}

/// Returns the ports at which the scenario lets connections wait, each with its Region.
fn stalled_ports(scenario: &Scenario, addresses: &RuntimeFile) -> anyhow::Result<BTreeMap<u16, String>> {
    let mut ports = BTreeMap::new();
    for known in &addresses.regions {
        let stall = ChaosRequest::Connections { region: known.region.clone(), blockade: Blockade::Stall };
        if scenario.faults.iter().any(|timed| timed.fault == stall) {
            for address in [&known.api, &known.grpc] {
                ports.insert(address.parse::<SocketAddr>()?.port(), known.region.clone());
            }
        }
    }
    Ok(ports)
}

struct Run<'a> {
    scenario: &'a Scenario,
    running: &'a Running,
    actor: Actor,
    runner: Runner<'a>,
    stalled_ports: BTreeMap<u16, String>,
    first_call_within: Duration,
}

impl Run<'_> {
    /// Runs the program beside the steps, for as long as it is to be watched.
    async fn course(&self, program: &mut Option<Program>) -> anyhow::Result<()> {
        self.runner.prepare().await?;
        let mut catalogue = Catalogue::default();
        catalogue.update(self.running).await?;
        self.runner.seen.lock().catalogue = catalogue;

        // A fault at 0 s must strike the first call.
        for (index, timed) in self.scenario.faults.iter().enumerate().filter(|(_, timed)| timed.at.is_zero()) {
            self.cause(index, timed).await?;
        }
        if self.scenario.faults.iter().any(|timed| timed.at.is_zero()) {
            self.begin("start", "The program starts.");
        }

        let waits = connections::watch(&self.stalled_ports, self.runner.record, self.runner.seen);
        tokio::select! {
            Err(error) = waits.boxed_local() => {
                let finding = format!("This system does not show which connections wait: {error}.");
                self.runner.seen.lock().problem = Some(Lack::new(finding, "Run this scenario on Linux."));
            }
            ended = self.runner.run(program).boxed_local() => ended?,
            problem = self.steps().boxed_local() => self.runner.seen.lock().problem = Some(problem),
        }
        Ok(())
    }

    /// Takes all steps. Returns only with a problem, because otherwise the program's side ends the run.
    async fn steps(&self) -> Lack {
        if timeout(self.first_call_within, self.await_beginning()).await.is_err() {
            let within = in_words(self.first_call_within);
            if self.runner.subject.probe.is_none() {
                self.actor.journal.say(&format!("The program has made no call within {within}."));
                let advice = "Let the program call AWS_ENDPOINT_URL. If it starts slowly, raise --first-call-within.";
                return Lack::new("It made no call, so no step began.", advice);
            }
            let error = self.runner.cues.probe_error.lock().clone().unwrap_or_else(|| "no answer".to_owned());
            let finding = format!("The probe did not succeed within {within}, so no step began: {error}.");
            return Lack::new(finding, "Correct --probe. If the program starts slowly, raise --first-call-within.");
        }

        let faults = self.scenario.faults.iter().enumerate().map(|(index, timed)| self.fault(index, timed));
        if let Err(error) = tokio::try_join!(futures::future::try_join_all(faults), self.act()) {
            let advice = "Check that the step fits the cluster of --seed and --regions.";
            return Lack::new(format!("A step could not be carried out: {error:#}"), advice);
        }
        self.await_open_requests().await;

        self.runner.cues.is_over.cancel();
        if self.runner.subject.mode != Mode::Service {
            self.actor.journal.say("The steps are over. Waiting for the program to end.");
        }
        sleep(WAIT_MAX).await;
        let advice = "Judge a program that does not end with --probe or --check.";
        Lack::new("The program did not end within an hour after the last step.", advice)
    }

    async fn await_beginning(&self) {
        if self.runner.record.has_begun() {
            return;
        }
        if self.runner.subject.probe.is_some() {
            self.runner.cues.is_up.cancelled().await;
            self.begin("first probe", "The probe succeeds for the first time.");
        } else {
            self.runner.record.first_call().await;
            self.begin("first call", "The program makes its first call.");
        }
    }

    fn begin(&self, name: &str, text: &str) {
        self.runner.record.start_clock();
        self.actor.journal.begin();
        self.actor.journal.step_at(Duration::ZERO, name, text);
    }

    /// Watches the program after the last step, and then until each request of the steps is served or out of time.
    async fn await_open_requests(&self) {
        let steps_ended = self.now();
        sleep(self.scenario.after).await;

        let catalogue = self.runner.seen.lock().catalogue.clone();
        let deadline =
            || self.runner.record.read(|calls| key_uses::last_deadline(self.scenario, calls, &catalogue, steps_ended));
        while deadline().is_some_and(|deadline| self.now() <= deadline) {
            sleep(POLL_PAUSE).await;
        }
    }

    fn now(&self) -> Duration {
        self.runner.record.now()
    }

    /// Puts a fault in force. The cluster ends it.
    async fn cause(&self, index: usize, timed: &Timed) -> anyhow::Result<()> {
        let request = ChaosRequest::Timed { fault: Box::new(timed.fault.clone()), ms: millis(timed.length) };
        if let ChaosReply::Refused { message } =
            chaos_socket::call(&self.running.cluster.control_socket, &request).await?
        {
            bail!(message);
        }

        let began = self.now();
        if let Some(period) = self.runner.seen.lock().faults.get_mut(index) {
            *period = Some(began..began + timed.length);
        }
        self.actor.journal.step_at(began, timed.name, timed.fault.describe().unwrap_or_default());
        Ok(())
    }

    /// Causes a fault at its time, unless it was due at the start. Returns when its Region serves again.
    async fn fault(&self, index: usize, timed: &Timed) -> anyhow::Result<()> {
        if !timed.at.is_zero() {
            sleep(timed.at.saturating_sub(self.now())).await;
            self.cause(index, timed).await?;
        }
        sleep(timed.length).await;

        let journal = &self.actor.journal;
        let Some(stopped) =
            self.running.cluster.regions.iter().find(|known| timed.fault.process() == Some(&known.region))
        else {
            journal.step_at(self.now(), &format!("{} ends", timed.name), format!("The fault `{}` ends.", timed.name));
            return Ok(());
        };
        let name = &stopped.region;
        ensure!(
            ready::wait_ready(stopped.ops.parse()?, RESTART_TIMEOUT).await,
            "Region {name} did not become ready again"
        );
        journal.step_at(self.now(), "back", format!("Region {name} serves again."));
        Ok(())
    }

    /// Records that a promotion has moved no key. The scenario continues, because the program can still fail it.
    fn record_idle_promotion(&self, at: Duration, reason: &str) {
        let finding = format!("`promote` at {} moved no key: {reason}.", in_words(at));
        let advice = "Name the key's primary Region with --region, or use a --seed with a key that has a replica.";
        self.runner.seen.lock().problem.get_or_insert(Lack::new(finding, advice));
    }

    /// Carries out the actions. Like an operator, it finishes one before it begins the next.
    async fn act(&self) -> anyhow::Result<()> {
        let Actor { operator, journal, .. } = &self.actor;
        for (at, action) in &self.scenario.actions {
            sleep(at.saturating_sub(self.now())).await;
            let began = self.now();
            let until = Instant::now() + ACTION_TIMEOUT;

            match action {
                Action::Leave { from, to } => {
                    let departure = steps::leave(&self.actor, from, to, std::convert::identity, until).await;
                    if departure.map_err(|reason| anyhow!(reason))?.moved == 0 {
                        self.record_idle_promotion(
                            *at,
                            &format!("{from} is the primary Region of no key with a replica"),
                        );
                    }
                }
                Action::Promote { key: name, to } => {
                    let key = DrilledKey::find(operator, name).await?;
                    if key.primary == *to {
                        self.record_idle_promotion(*at, &format!("{to} is the primary Region of {name} already"));
                    }
                    steps::promote(&self.actor, &key, to, until).await.map_err(|reason| anyhow!(reason))?;
                    journal.step("promoted", format!("{to} is the primary Region of {name}."));
                }
                Action::Rotate { key: name, without } => {
                    let key = DrilledKey::find(operator, name).await?;
                    let principal = Client::new(self.running.cluster.for_principal()?)?;
                    let caller = KeyCaller::Grpc(GrpcCaller::new(&principal, &key.primary, DRILL_AGENT)?);
                    let rotated = steps::rotate(&self.actor, caller, &key, &key.primary, without.as_ref(), until).await;
                    rotated.map_err(|reason| anyhow!(reason))?;
                    journal.step("rotated", format!("{name} encrypts with new material."));
                }
                Action::Restart => {
                    self.runner.restart().await;
                    journal.step("restart", "The program was stopped, and starts again.");
                }
            }
            self.runner.seen.lock().actions.push(began..self.now());
        }
        Ok(())
    }
}
