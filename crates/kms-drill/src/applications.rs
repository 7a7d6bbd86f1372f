//! Compares the forecast for each use of the lost Region with what the other Regions have recorded during the outage.

use crate::instances::{Evidence, Instances, key_ids};
use kms_audit::RecordedCall;
use kms_client::readiness::{Forecast, UseForecast, Verdict, key_names};
use kms_client::text::counted;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Most uses that a report names.
const LISTED_MAX: usize = 1_000;

/// The uses that did not fail over.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Applications {
    /// The result beside the forecast.
    pub sentence: String,
    /// The number of principals with such a use.
    pub count: usize,
    /// The number of further principals whose calls may be those of another instance, so that no failover is proven.
    pub unproven_count: usize,
    /// The first uses of both, and those whose forecast was to stop.
    pub uses: Vec<Observed>,
}

/// A use with its forecast, and what became of it.
#[derive(Clone, Debug, Serialize)]
pub struct Observed {
    /// The forecast from before the outage.
    pub forecast: UseForecast,
    /// Whether another Region has served it during the outage.
    pub has_failed_over: bool,
    /// Whether the calls that other Regions have served for its principal may all be those of other instances.
    pub is_unproven: bool,
    /// What the other Regions have recorded, as a sentence.
    pub observed: String,
}

/// Collects the calls of the outage.
#[derive(Debug)]
pub(crate) struct Observer {
    forecast: kms_client::Result<Forecast>,
    /// By principal and operation. A Region that lacks a key records no key.
    calls: BTreeMap<(String, &'static str), Calls>,
}

#[derive(Debug, Default)]
struct Calls {
    /// Names and IDs of keys.
    served: BTreeSet<(String, Vec<String>)>,
    /// Why served calls prove no failover, by the name of the key.
    doubts: BTreeMap<String, String>,
    /// Region and error code, by the name of the key.
    refused: BTreeMap<Option<String>, String>,
}

impl Observer {
    pub(crate) fn new(forecast: kms_client::Result<Forecast>) -> Self {
        let uses = forecast.iter().flat_map(|forecast| &forecast.uses);
        Self {
            calls: uses.map(|usage| ((usage.principal.clone(), usage.operation), Calls::default())).collect(),
            forecast,
        }
    }

    pub(crate) fn has_uses(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Adds a call that another Region has served during the outage.
    pub(crate) fn add_served(&mut self, call: &RecordedCall, evidence: Evidence) {
        let Some(calls) = self.calls_like(call) else { return };
        let name = key_name(call).unwrap_or_default();
        let region = call.region();

        let doubt = match evidence {
            Evidence::Failover => {
                calls.served.insert((name, key_ids(call)));
                return;
            }
            Evidence::AsBefore => {
                format!("it called {region} before the outage too, so those calls may be another instance's")
            }
            Evidence::OtherInstance => format!("{region} served a session or address that may be another instance's"),
        };
        calls.doubts.entry(name).or_insert(doubt);
    }

    /// Adds a call that another Region has refused during the outage.
    pub(crate) fn add_refused(&mut self, call: &RecordedCall, error_code: &str) {
        if let Some(calls) = self.calls_like(call) {
            calls.refused.insert(key_name(call), format!("{} refused it with {error_code}.", call.region()));
        }
    }

    fn calls_like(&mut self, call: &RecordedCall) -> Option<&mut Calls> {
        self.calls.get_mut(&(call.principal().to_owned(), call.operation()?.name()))
    }

    pub(crate) fn finish(self, instances: &Instances) -> Applications {
        let forecast = match self.forecast {
            Ok(forecast) => forecast,
            Err(error) => {
                return Applications {
                    sentence: format!("The drill has no forecast for applications: {error}."),
                    ..Applications::default()
                };
            }
        };

        let served = self.calls.iter().filter(|(_, calls)| !calls.served.is_empty());
        let moved: BTreeSet<&String> = served.map(|((principal, _), _)| principal).collect();
        // The drill cannot know whether a program needs a call such as CreateGrant during a short outage.
        let tried = || forecast.uses.iter().filter(|usage| !usage.is_regional);
        let observe = |usage: &UseForecast| {
            self.calls.get(&(usage.principal.clone(), usage.operation))?.observe(
                usage,
                instances,
                moved.contains(&usage.principal),
            )
        };
        let mut uses: Vec<Observed> = tried().filter_map(observe).collect();

        let principals = |wanted: fn(&Observed) -> bool| -> BTreeSet<&String> {
            uses.iter().filter(|usage| wanted(usage)).map(|usage| &usage.forecast.principal).collect()
        };
        let stopped = principals(|usage| !usage.has_failed_over && !usage.is_unproven);
        let count = stopped.len();
        let unproven_count = principals(|usage| usage.is_unproven).difference(&stopped).count();

        let all = tried().map(|usage| &usage.principal).collect::<BTreeSet<_>>().len();
        let mut found = format!("{count} of {} did not fail over.", counted(all, "application"));
        if all == 0 {
            "No application was tried.".clone_into(&mut found);
        } else if unproven_count > 0 {
            found += &format!(" For {unproven_count} a failover is not proven.");
        }
        let sentences = [vec![found, format!("Forecast: {}", forecast.headline())], forecast.gaps].concat();
        uses.truncate(LISTED_MAX);
        Applications { sentence: sentences.join(" "), count, unproven_count, uses }
    }
}

impl Calls {
    /// Returns what became of a use; `None` if it has failed over as forecast. `has_moved` is about any use of its principal.
    fn observe(&self, usage: &UseForecast, instances: &Instances, has_moved: bool) -> Option<Observed> {
        let refusal = self.refused.get(&Some(usage.key.clone()));
        let doubt = self.doubts.get(&usage.key);
        let is_served = self.served.contains(&(usage.key.clone(), usage.key_ids.clone()));
        let have_all_moved = instances.have_all_moved(usage);
        let should_stop = usage.verdict == Verdict::Stops;

        let stopped = |observed: &str| Observed {
            forecast: usage.clone(),
            has_failed_over: false,
            is_unproven: false,
            observed: observed.to_owned(),
        };
        let unproven = |reason: &str| Observed { is_unproven: true, ..stopped(&format!("Not proven: {reason}.")) };

        match refusal {
            Some(refusal) if !is_served => return Some(stopped(refusal)),
            Some(refusal) if should_stop => return Some(stopped(&format!("Only some calls were served. {refusal}"))),
            _ => {}
        }
        if have_all_moved && (is_served || usage.verdict == Verdict::Continues) {
            return should_stop.then(|| Observed { has_failed_over: true, ..stopped("Another Region served it.") });
        }

        Some(match doubt {
            _ if is_served => unproven("only some of its sessions or addresses have failed over"),
            Some(doubt) if !should_stop => unproven(doubt),
            Some(_) if !instances.was_at_home(usage) => {
                unproven("it may not have needed a new session during the outage")
            }
            None if has_moved && !should_stop => unproven("only other calls of its principal have failed over"),
            _ => stopped(self.refused.get(&None).map_or("No other Region served it.", String::as_str)),
        })
    }
}

fn key_name(call: &RecordedCall) -> Option<String> {
    call.keys().map(|keys| key_names(&keys).join(" to "))
}

impl Observed {
    /// Returns the forecast's verdict with its cause.
    #[must_use]
    pub fn expectation(&self) -> String {
        match &self.forecast.cause {
            Some(cause) => format!("{}. {cause}", self.forecast.verdict.as_str()),
            None => "continues, if the program calls another Region.".to_owned(),
        }
    }
}
