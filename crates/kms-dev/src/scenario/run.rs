//! Carries out the steps of a scenario while a program runs, and records what happens.

use super::verdict::{Ending, Observed};
use super::{Action, Report, Scenario, Timed};
use crate::chaos_socket::{self, ChaosReply, ChaosRequest};
use crate::faults::in_words;
use crate::program::{Program, exit_code};
use crate::{RESTART_TIMEOUT, Running, ready};
use anyhow::{Context as _, anyhow, bail, ensure};
use futures::FutureExt as _;
use kms_client::{Client, Cluster};
use kms_drill::journal::{Journal, Watcher};
use kms_drill::steps::{self, Actor, DrilledKey};
use kms_drill::verdict::millis;
use kms_tls::TlsFiles;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Longest time for an operator's action.
const ACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// What a run needs besides its scenario.
#[expect(missing_debug_implementations, reason = "a watcher has no `Debug`")]
pub struct Conditions {
    /// Longest wait for the program's first call.
    pub first_call_within: Duration,
    /// Cancelled to interrupt the run.
    pub shutdown: CancellationToken,
    /// Gets each step when it happens.
    pub watcher: Arc<dyn Watcher>,
}

/// Starts a program with `start`, runs a scenario from its first call on, and judges it. The program has ended when
/// this returns.
///
/// # Errors
/// Fails when the program cannot be started, or the run is interrupted.
pub async fn conduct(
    scenario: &Scenario,
    running: &Running,
    conditions: Conditions,
    start: impl FnOnce() -> anyhow::Result<Program>,
) -> anyhow::Result<Report> {
    let run = Run::new(scenario, running, conditions.watcher)?;
    running.traffic.record();
    let mut program = start()?;
    let course = async {
        tokio::select! {
            status = program.wait() => status.map(|status| (Ending::Exited(exit_code(status)), None)),
            done = run.steps(conditions.first_call_within).boxed_local() => {
                Ok((Ending::Stopped, done.err().map(|problem| format!("{problem:#}"))))
            }
        }
    };
    let outcome = conditions.shutdown.run_until_cancelled(course).await;
    let (calls, ended) = running.traffic.finish();
    let line = program.line.clone();
    program.stop().await?;
    let (ending, problem) = outcome.context("interrupted, so there is no verdict")??;
    let Run { actor: Actor { journal, .. }, faults, actions, .. } = run;
    match ending {
        Ending::Exited(code) => journal.step_at(ended, "exit", format!("The program ends with exit code {code}.")),
        Ending::Stopped => journal.step_at(ended, "end", "The program gets SIGTERM."),
    }
    let mut observed =
        Observed { calls, faults: faults.into_inner(), actions: actions.into_inner(), problem, ended, ending };
    observed.date_back(scenario);
    Ok(Report::of(scenario, &running.cluster, line, &observed, journal.steps()))
}

struct Run<'a> {
    scenario: &'a Scenario,
    running: &'a Running,
    actor: Actor,
    /// As in [`Observed`].
    faults: Mutex<Vec<Option<Range<Duration>>>>,
    actions: Mutex<Vec<Duration>>,
}

impl<'a> Run<'a> {
    fn new(scenario: &'a Scenario, running: &'a Running, watcher: Arc<dyn Watcher>) -> anyhow::Result<Self> {
        let (cluster, directory) = (running.cluster.for_operator()?, &running.cluster.data_dir);
        let [cert, key] = ["principal-meridian.pem", "principal-meridian-key.pem"].map(|name| directory.join(name));
        let principal = Cluster { tls: TlsFiles { ca: cluster.tls.ca.clone(), cert, key }, ..cluster.clone() };
        let journal = Arc::new(Journal::new(watcher));
        let actor = Actor { operator: Client::new(cluster)?, principal: Client::new(principal)?, journal };
        let faults = Mutex::new(vec![None; scenario.faults.len()]);
        Ok(Self { scenario, running, actor, faults, actions: Mutex::default() })
    }

    async fn steps(&self, first_call_within: Duration) -> anyhow::Result<()> {
        if timeout(first_call_within, self.running.traffic.first_call()).await.is_err() {
            self.actor.journal.say(&format!("The program has made no call within {}.", in_words(first_call_within)));
            return Ok(());
        }
        self.actor.journal.begin();
        self.actor.journal.step_at(Duration::ZERO, "first call", "The program makes its first call.");
        let faults = self.scenario.faults.iter().enumerate().map(|(index, timed)| self.fault(index, timed));
        tokio::try_join!(futures::future::try_join_all(faults), self.act())?;
        sleep(self.scenario.after).await;
        Ok(())
    }

    fn now(&self) -> Duration {
        self.running.traffic.now()
    }

    /// Causes a fault at its time, and returns when its Region serves again.
    async fn fault(&self, index: usize, timed: &Timed) -> anyhow::Result<()> {
        let (journal, cluster) = (&self.actor.journal, &self.running.cluster);
        sleep(timed.at.saturating_sub(self.now())).await;
        let request = ChaosRequest::Timed { fault: Box::new(timed.fault.clone()), ms: millis(timed.length) };
        if let ChaosReply::Refused { message } = chaos_socket::call(&cluster.control_socket, &request).await? {
            bail!(message);
        }
        let began = self.now();
        if let Some(period) = self.faults.lock().get_mut(index) {
            *period = Some(began..began + timed.length);
        }
        journal.step_at(began, timed.name, timed.fault.describe().unwrap_or_default());
        sleep(timed.length).await;
        let Some(region) = cluster.regions.iter().find(|it| timed.fault.process() == Some(&it.region)) else {
            journal.step_at(self.now(), &format!("{} ends", timed.name), format!("The fault `{}` ends.", timed.name));
            return Ok(());
        };
        let (name, is_ready) = (&region.region, ready::wait_ready(region.ops.parse()?, RESTART_TIMEOUT).await);
        ensure!(is_ready, "Region {name} did not become ready again");
        journal.step_at(self.now(), "back", format!("Region {name} serves again."));
        Ok(())
    }

    /// Carries out the actions. Like an operator, it finishes one before it begins the next.
    async fn act(&self) -> anyhow::Result<()> {
        let Actor { operator, journal, .. } = &self.actor;
        for (at, action) in &self.scenario.actions {
            sleep(at.saturating_sub(self.now())).await;
            let (began, until) = (self.now(), Instant::now() + ACTION_TIMEOUT);
            match action {
                Action::Leave { from, to } => {
                    steps::leave(&self.actor, from, to, until).await.map_err(|reason| anyhow!(reason))?;
                }
                Action::Promote { key: name, to } => {
                    let key = DrilledKey::find(operator, name).await?;
                    steps::promote(&self.actor, &key, to, until).await.map_err(|reason| anyhow!(reason))?;
                    journal.step("promoted", format!("{to} is the primary Region of {name}."));
                }
                Action::Rotate { key: name, without } => {
                    let key = DrilledKey::find(operator, name).await?;
                    let rotated = steps::rotate(&self.actor, &key, &key.primary, without.as_ref(), until).await;
                    rotated.map_err(|reason| anyhow!(reason))?;
                    journal.step("rotated", format!("{name} encrypts with new material."));
                }
            }
            self.actions.lock().push(began);
        }
        Ok(())
    }
}
