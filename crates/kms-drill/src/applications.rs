//! Compares the forecast for each use of the lost Region with what the other Regions have recorded during the outage.

use kms_audit::{CallOutcome, RecordedCall};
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
    /// The first of those uses, and those whose forecast was to stop.
    pub uses: Vec<Observed>,
}

/// A use with its forecast, and what became of it.
#[derive(Clone, Debug, Serialize)]
pub struct Observed {
    /// The forecast from before the outage.
    pub forecast: UseForecast,
    /// Whether another Region has served it during the outage.
    pub has_failed_over: bool,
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

    /// Adds a call that another Region has recorded during the outage.
    pub(crate) fn add(&mut self, call: &RecordedCall, error_code: Option<&str>) {
        let Some(operation) = call.operation() else { return };
        let Some(calls) = self.calls.get_mut(&(call.principal().to_owned(), operation.name())) else { return };
        let keys = call.keys();
        let name = keys.as_deref().map(|keys| key_names(keys).join(" to "));

        if call.outcome() == CallOutcome::Served {
            calls.served.insert((
                name.unwrap_or_default(),
                keys.iter().flatten().map(|key| key.arn.key_id.to_string()).collect(),
            ));
        } else {
            calls
                .refused
                .insert(name, format!("{} refused it with {}.", call.region(), error_code.unwrap_or_default()));
        }
    }

    pub(crate) fn finish(self) -> Applications {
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
        let observe = |usage: &UseForecast| {
            let calls = self.calls.get(&(usage.principal.clone(), usage.operation))?;
            let refusal = calls.refused.get(&Some(usage.key.clone()));
            let is_served = calls.served.contains(&(usage.key.clone(), usage.key_ids.clone()));
            // A program that has failed over need not make each kind of call during a short outage.
            if usage.verdict == Verdict::Continues && refusal.is_none() && moved.contains(&usage.principal) {
                return None;
            }

            let (has_failed_over, observed) = match (is_served, refusal) {
                (true, Some(refusal)) if usage.verdict == Verdict::Stops => {
                    (false, format!("Only some calls were served. {refusal}"))
                }
                (true, _) => (true, "Another Region served it.".to_owned()),
                (false, _) => (
                    false,
                    refusal
                        .or(calls.refused.get(&None))
                        .map_or("No other Region served it.", String::as_str)
                        .to_owned(),
                ),
            };
            (!has_failed_over || usage.verdict == Verdict::Stops).then(|| Observed {
                forecast: usage.clone(),
                has_failed_over,
                observed,
            })
        };
        let mut uses: Vec<Observed> = forecast.uses.iter().filter_map(observe).collect();

        let principals = |uses: &mut dyn Iterator<Item = &UseForecast>| {
            uses.map(|usage| usage.principal.clone()).collect::<BTreeSet<_>>().len()
        };
        let count = principals(&mut uses.iter().filter(|usage| !usage.has_failed_over).map(|usage| &usage.forecast));
        let all = counted(principals(&mut forecast.uses.iter()), "application");
        let found = if forecast.uses.is_empty() {
            "No application was tried.".to_owned()
        } else {
            format!("{count} of {all} did not fail over.")
        };
        let sentences = [vec![found, format!("Forecast: {}", forecast.headline())], forecast.gaps].concat();
        uses.truncate(LISTED_MAX);
        Applications { sentence: sentences.join(" "), count, uses }
    }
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
