//! Turns the calls of an application into its row. No I/O and no clock.

use super::calls::{Calls, Habit, Instance, Program, Refusal, Served, Task};
use super::rhythm::is_too_long;
use super::{Application, Outcome};
use crate::verdict::seconds;
use kms_client::readiness::{KeyUseForecast, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// A program that calls less often than this gets time until its next call is due, in milliseconds.
const RARE_AFTER_MS: u64 = 1_000;

/// What a forecast has against a task, by its principal, operation and the name of its key.
#[derive(Debug, Default)]
pub(super) struct Warnings(BTreeMap<String, BTreeMap<(&'static str, String), Warning>>);

#[derive(Debug)]
struct Warning {
    is_certain: bool,
    cause: String,
}

/// The facts of an outage. Times are in milliseconds since 1970.
#[derive(Debug)]
pub(super) struct Judge<'a> {
    pub(super) lost: &'a str,
    pub(super) outage: Range<u64>,
    pub(super) within_ms: u64,
    /// Up to when the calls before the outage are known.
    pub(super) read_ms: u64,
    /// Up to when they were known during the outage.
    pub(super) known_ms: u64,
    /// Whether all logs were read. Otherwise a missing call means nothing.
    pub(super) is_complete: bool,
    pub(super) warnings: &'a Warnings,
}

/// What became of one task.
#[derive(Debug)]
struct Finding {
    outcome: Outcome,
    recovery_ms: Option<u64>,
    interval_ms: Option<u64>,
    detail: String,
}

/// A task with everything that is known about it.
struct Case<'a> {
    program: &'a Program,
    task: &'a Task,
    habit: &'a Habit,
    warning: Option<&'a Warning>,
    /// When another Region last served any task of its instance.
    last_served_ms: u64,
    /// The Region that has served an instance which the lost one did not know, by operation and the name of the key.
    of_new_instances: Rc<BTreeMap<(&'static str, &'a str), &'a str>>,
}

impl Warnings {
    pub(super) fn of(uses: &[KeyUseForecast]) -> Self {
        let mut warnings = Self::default();
        for usage in uses.iter().filter(|usage| !usage.is_regional && usage.operation != "DescribeKey") {
            let Some(cause) = usage.cause.clone() else { continue };
            warnings.add(
                &usage.principal,
                (usage.operation, usage.key.clone()),
                usage.verdict == Verdict::Stops,
                cause,
            );
        }
        warnings
    }

    pub(super) fn add(&mut self, principal: &str, task: (&'static str, String), is_certain: bool, cause: String) {
        self.0.entry(principal.to_owned()).or_default().insert(task, Warning { is_certain, cause });
    }
}

impl Judge<'_> {
    /// Returns a row for each principal that used the lost Region, or needs it by the forecast.
    pub(super) fn rows(&self, calls: &Calls) -> Vec<Application> {
        let users = calls.programs.iter().filter(|(_, program)| !program.habits.is_empty());
        let principals: BTreeSet<&String> =
            users.map(|(principal, _)| principal).chain(self.warnings.0.keys()).collect();

        let row = |principal: &String| {
            let program = calls.programs.get(principal).map(|program| program.with_runs_joined(self.read_ms));
            let Finding { outcome, recovery_ms, interval_ms, detail } = self.of_program(principal, program.as_ref());
            let warnings = self.warnings.0.get(principal).into_iter().flat_map(BTreeMap::values);
            Application {
                principal: principal.clone(),
                name: principal.splitn(6, ':').last().unwrap_or(principal).to_owned(),
                outcome,
                recovery_ms,
                usual_interval_ms: interval_ms,
                detail,
                forecast: warnings.max_by_key(|warning| warning.is_certain).map(|warning| warning.cause.clone()),
            }
        };
        principals.into_iter().map(row).collect()
    }

    /// Returns whether an application may still fail over within the limit, or has yet to show that it cannot.
    pub(super) fn is_waiting(&self, calls: &Calls) -> bool {
        // The calls just before the cut are still unknown. They may change an interval a little.
        let waited = self.length() * 4 / 5;
        let is_open = |case: Case<'_>| {
            let Case { program, task, habit, warning, .. } = &case;
            if self.has_paused(habit) {
                return false;
            }
            if let Some(served) = program.served.get(task) {
                // One call does not show that the program has survived it.
                let calls_often = habit.rhythm.interval().is_some_and(|it| is_too_long(self.within_ms, it));
                return calls_often && served.last_ms == served.first_ms && !self.has_fallen_silent(&case, served);
            }

            let is_decided = program.as_before.contains_key(task)
                || case.refusal().is_some()
                || warning.is_some_and(|it| it.is_certain) && habit.rhythm.is_overdue(habit.rhythm.last_ms + waited);
            let calls_in_time = habit.rhythm.interval().is_some_and(|interval| interval <= self.within_ms);
            !is_decided && calls_in_time
        };

        let mut programs = calls.programs.iter();
        programs.any(|(principal, program)| self.cases(principal, &program.with_runs_joined(self.read_ms)).any(is_open))
    }

    fn cases<'a>(&'a self, principal: &str, program: &'a Program) -> impl Iterator<Item = Case<'a>> + use<'a> {
        let warnings = self.warnings.0.get(principal);
        let known: BTreeSet<&Instance> = program.habits.keys().map(|task| &task.instance).collect();
        let of_new_instances = program.served.iter().filter(|(task, _)| !known.contains(&task.instance));
        let of_new_instances: Rc<BTreeMap<_, _>> = Rc::new(
            of_new_instances.map(|(task, it)| ((task.operation, it.key.as_str()), it.region.as_str())).collect(),
        );

        let mut last_served: BTreeMap<&Instance, u64> = BTreeMap::new();
        for (task, served) in &program.served {
            let last_ms = last_served.entry(&task.instance).or_default();
            *last_ms = served.last_ms.max(*last_ms);
        }

        program.habits.iter().map(move |(task, habit)| {
            let last_served_ms = last_served.get(&task.instance).copied().unwrap_or_default();
            let warning = warnings.and_then(|warnings| warnings.get(&(task.operation, habit.key.clone())));
            Case { program, task, habit, warning, last_served_ms, of_new_instances: Rc::clone(&of_new_instances) }
        })
    }

    /// Returns the worst finding. Of those that have recovered, that is the one of the last instance.
    fn of_program(&self, principal: &str, program: Option<&Program>) -> Finding {
        let cases: Vec<Case<'_>> = program.into_iter().flat_map(|program| self.cases(principal, program)).collect();
        let mut findings = Vec::new();
        for of_instance in cases.chunk_by(|a, b| a.task.instance == b.task.instance) {
            findings.extend(self.of_instance(of_instance));
        }

        let lost = self.lost;
        let worst = findings.into_iter().max_by_key(|finding| (finding.outcome, finding.recovery_ms));
        worst.unwrap_or_else(|| match cases.first() {
            Some(case) => case.finding(Outcome::Unknown, format!("It had stopped calling {lost} before the cut.")),
            None => Finding {
                outcome: Outcome::Unknown,
                recovery_ms: None,
                interval_ms: None,
                detail: format!("It needs {lost}, for example for its sessions, but used no key there."),
            },
        })
    }

    /// Judges the tasks of one instance; `None` if it had ended before the outage.
    fn of_instance(&self, cases: &[Case<'_>]) -> Option<Finding> {
        let served = cases.iter().filter(|case| case.program.served.contains_key(case.task));
        let moved: BTreeSet<&str> = served.map(|case| case.task.operation).collect();
        let findings = cases.iter().filter_map(|case| self.of_task(case, &moved));

        let (recovered, others): (Vec<_>, Vec<_>) = findings.partition(|it| it.outcome == Outcome::Recovered);
        let worst = others.into_iter().max_by_key(|finding| (finding.outcome, finding.recovery_ms));
        worst.or_else(|| recovered.into_iter().min_by_key(|finding| finding.recovery_ms))
    }

    /// Judges one task; `None` if the outage has not needed it. `moved` has the operations of its instance that have failed over.
    fn of_task(&self, case: &Case<'_>, moved: &BTreeSet<&str>) -> Option<Finding> {
        let Case { program, task, habit, warning, .. } = case;
        if let Some(served) = program.served.get(task).filter(|served| !case.is_refused_after(served)) {
            return Some(self.of_served(case, served));
        }

        let (lost, what) = (self.lost, case.name());
        let unknown = |detail: String| Some(case.finding(Outcome::Unknown, detail));
        if habit.has_continued {
            return unknown(format!("{lost} still served it during the outage."));
        }
        if let Some(Refusal { region, code, .. }) = case.refusal() {
            return Some(case.finding(Outcome::Stopped, format!("{region} refused {what}: {code}.")));
        }
        if let Some(doubt) =
            case.doubt().filter(|_| !warning.is_some_and(|it| it.is_certain) && !self.has_paused(habit))
        {
            return unknown(doubt);
        }
        if !self.is_complete {
            return unknown("Not every audit log could be read.".to_owned());
        }
        if self.is_due(habit) {
            if habit.rhythm.first_ms > self.known_ms && self.length() < self.within_ms && warning.is_none() {
                return unknown("It began to call just before the cut, so the outage did not wait for it.".to_owned());
            }
            return Some(case.finding(Outcome::Stopped, format!("No other Region served {what}.")));
        }

        if self.has_paused(habit) && moved.is_empty() && habit.rhythm.is_brief() {
            return unknown(format!("One instance called {what} only briefly. It may be a job that runs again."));
        }
        if self.has_paused(habit) && (moved.is_empty() || warning.is_none()) {
            return None;
        }

        // A short outage need not meet every task. A program's own code can fail over for one task and not for another.
        let calls = if moved.contains(task.operation) { 2 } else { 1 };
        let was_expected =
            habit.rhythm.interval().is_some_and(|it| habit.rhythm.last_ms + calls * it < self.outage.end);
        let is_like_others = task.instance.is_behind_agent || !was_expected;
        if !moved.is_empty() && warning.is_none() && is_like_others {
            return None;
        }
        let length = length(self.length());
        unknown(format!("No other Region served {what}, but it may not have called during the {length} of the outage."))
    }

    fn of_served(&self, case: &Case<'_>, served: &Served) -> Finding {
        let (rhythm, region, what) = (&case.habit.rhythm, &served.region, case.name());
        let took = served.first_ms.saturating_sub(self.outage.start);
        let timed = |outcome, detail| Finding { recovery_ms: Some(took), ..case.finding(outcome, detail) };
        let first_served = format!("{region} served it.");
        let Some(interval) = rhythm.interval() else {
            if took <= self.within_ms {
                return timed(Outcome::Recovered, first_served);
            }
            let detail = format!(
                "{region} served it after {}. It had called only once, so it may be rare or slow.",
                length(took)
            );
            return timed(Outcome::Unknown, detail);
        };

        // A job that calls rarely is not slow for that reason.
        let due_ms = if interval > RARE_AFTER_MS { rhythm.last_ms + interval } else { 0 };
        let is_late = served.first_ms.saturating_sub(due_ms.max(self.outage.start)) > self.within_ms;
        let longest_gap = served.longest_gap_ms.max(self.outage.end.saturating_sub(served.last_ms));
        let has_lapsed = longest_gap > self.within_ms.saturating_add(interval) || self.has_fallen_silent(case, served);

        if is_late && self.has_paused(case.habit) {
            let detail = format!("{region} served it after {}, but it had paused before the cut.", length(took));
            case.finding(Outcome::Unknown, detail)
        } else if is_late {
            timed(Outcome::Late, format!("{region} served {what}."))
        } else if has_lapsed && !self.has_paused(case.habit) {
            let detail =
                format!("{region} served {what} after {}, and then not for {}.", length(took), length(longest_gap));
            case.finding(Outcome::Unknown, detail)
        } else {
            timed(Outcome::Recovered, first_served)
        }
    }

    /// Returns whether an instance has ended its calls after its failover. Each call may wait for the lost Region as the first did.
    fn has_fallen_silent(&self, case: &Case<'_>, served: &Served) -> bool {
        let took = served.first_ms.saturating_sub(self.outage.start);
        let interval = case.habit.rhythm.interval().unwrap_or_default().max(served.longest_gap_ms).max(took);
        is_too_long(self.outage.end.saturating_sub(case.last_served_ms), interval)
    }

    /// Returns whether a task had been silent for unusually long when the outage began.
    fn has_paused(&self, habit: &Habit) -> bool {
        habit.rhythm.is_overdue(self.read_ms)
    }

    /// Returns whether a task would have made a call during the outage.
    fn is_due(&self, habit: &Habit) -> bool {
        !self.has_paused(habit) && habit.rhythm.is_overdue(self.read_ms + self.length())
    }

    const fn length(&self) -> u64 {
        self.outage.end.saturating_sub(self.outage.start)
    }
}

impl Case<'_> {
    fn name(&self) -> String {
        match self.habit.key.as_str() {
            "" => self.task.operation.to_owned(),
            key => format!("{} with {key}", self.task.operation),
        }
    }

    fn finding(&self, outcome: Outcome, detail: String) -> Finding {
        Finding { outcome, recovery_ms: None, interval_ms: self.habit.rhythm.interval(), detail }
    }

    /// Returns whether only some of its calls are served, for example those with one encryption context.
    /// An error that it got before the outage too is its own affair, unless the forecast has a cause.
    fn is_refused_after(&self, served: &Served) -> bool {
        self.refusal().is_some_and(|refusal| {
            let is_usual = self.program.usual_refusals.contains(&(self.task.operation, refusal.code.clone()));
            refusal.at_ms >= served.first_ms && (!is_usual || self.warning.is_some_and(|it| it.is_certain))
        })
    }

    /// Returns the last refusal of the task. A Region that lacks a key records no name for it.
    fn refusal(&self) -> Option<&Refusal> {
        let of_key = |key| self.program.refusals.get(&(self.task.instance.clone(), self.task.operation, key));
        let of_missing_key = || of_key(None).filter(|_| !self.program.served.contains_key(self.task));
        of_key(Some(self.habit.key.clone())).or_else(of_missing_key)
    }

    /// Says why calls in another Region may be this task's failover, and prove none.
    fn doubt(&self) -> Option<String> {
        if let Some(region) = self.program.as_before.get(self.task) {
            return Some(format!(
                "It called {region} before the outage too, so those calls may be another instance's."
            ));
        }

        let (task, key) = (self.task, &self.habit.key);
        let mut same_name = self
            .program
            .served
            .range(Task { key_ids: Vec::new(), ..task.clone() }..)
            .take_while(|(other, _)| other.instance == task.instance && other.operation == task.operation);
        if let Some((_, Served { region, .. })) = same_name.find(|(_, served)| served.key == *key) {
            return Some(format!("{region} served it, but {key} is another key there."));
        }

        let region = self.of_new_instances.get(&(task.operation, key.as_str()))?;
        Some(format!("{region} served a new session or address, which may be another instance."))
    }
}

fn length(millis: u64) -> String {
    seconds(Duration::from_millis(millis))
}
