//! Scenarios: timed faults and operators' actions while a user's program runs, and a verdict from its answers and its calls.

mod answers;
mod catalogue;
mod connections;
mod diagnosis;
mod evidence;
mod file;
mod key_uses;
mod losses;
mod observed;
mod probe;
mod refusals;
mod report;
mod requests;
mod run;
mod subject;
mod verdict;

#[cfg(test)]
mod tests;

pub(crate) use file::single_fault;
pub use probe::Probe;
pub use report::{Report, ReportDirectory, Summary};
pub use run::{Conditions, conduct};
pub use subject::{Mode, Subject};

use crate::chaos_socket::ChaosRequest;
use crate::seed::Placement;
use crate::source::Source;
use kms_client::{ClientError, ErrorKind};
use kms_types::RegionName;
use std::path::Path;
use std::time::Duration;

/// The built-in scenarios: the name and the text of each.
pub const BUILT_IN: [(&str, &str); 10] = [
    ("region-outage", include_str!("../scenarios/region-outage.toml")),
    ("frozen-region", include_str!("../scenarios/frozen-region.toml")),
    ("brownout", include_str!("../scenarios/brownout.toml")),
    ("throttling", include_str!("../scenarios/throttling.toml")),
    ("partition", include_str!("../scenarios/partition.toml")),
    ("rotation-during-outage", include_str!("../scenarios/rotation-during-outage.toml")),
    ("lost-disk", include_str!("../scenarios/lost-disk.toml")),
    ("cold-start", include_str!("../scenarios/cold-start.toml")),
    ("connection-refused", include_str!("../scenarios/connection-refused.toml")),
    ("connection-stalls", include_str!("../scenarios/connection-stalls.toml")),
];

/// A scenario that has been checked for one cluster.
#[derive(Clone, Debug)]
pub struct Scenario {
    name: String,
    description: String,
    /// Both in the order of their times.
    faults: Vec<Timed>,
    actions: Vec<(Duration, Action)>,
    /// How long the program is watched after the last step has ended.
    after: Duration,
    expect: Expect,
    /// Whether its cluster throttles at AWS's default rate quotas.
    pub aws_request_rates: bool,
}

/// A fault with its time, which counts from the beginning of the scenario.
#[derive(Clone, Debug)]
struct Timed {
    at: Duration,
    length: Duration,
    /// Its name in the file.
    name: &'static str,
    fault: ChaosRequest,
}

/// What an operator does.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    /// Moves all keys away from a Region.
    Leave { from: RegionName, to: RegionName },
    /// Moves one key.
    Promote { key: String, to: RegionName },
    /// Rotates a key, without waiting for a Region that is out of reach at the time.
    Rotate { key: String, without: Option<RegionName> },
    /// Stops the program, and starts it again.
    Restart,
}

/// What the program's calls must show.
#[derive(Clone, Debug)]
struct Expect {
    /// Longest time for a request with its repetitions, or for a probe.
    longest_gap: Duration,
    /// Longest time from a start of the program to its first successful probe.
    start_within: Duration,
    lost_requests: usize,
    failed_calls: Option<usize>,
    retries: Option<usize>,
    /// The only Regions that it may call.
    regions: Option<Vec<RegionName>>,
    /// Whether it must use its first Region again after the faults.
    returns: bool,
}

/// The cluster that a scenario is for.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    /// Its Regions.
    pub regions: &'a [RegionName],
    /// The program's default Region, which steps without a Region strike.
    pub region: &'a RegionName,
    /// The keys of its seed.
    pub keys: &'a [Placement],
}

impl Scenario {
    /// Reads the built-in scenario with this name, or else a file.
    ///
    /// # Errors
    /// Names the line of the first mistake, or the built-in scenarios if there is no such file.
    pub fn find(name: &Path, setting: Setting<'_>) -> Result<Self, ClientError> {
        let source = match name.to_str().map(|name| (name, built_in(name))) {
            Some((name, Ok(text))) => Source { name: name.to_owned(), text: text.to_owned() },
            Some((_, Err(unknown))) if name.extension().is_none() && !name.exists() => return Err(unknown),
            Some(_) | None => Source::read(name)?,
        };
        file::parse(&source, name.file_stem().unwrap_or_default().to_string_lossy().into_owned(), setting)
    }

    /// Returns the time of the first step. Nothing that ends earlier is judged.
    fn first_step(&self) -> Duration {
        self.faults.iter().map(|timed| timed.at).chain(self.actions.iter().map(|(at, _)| *at)).min().unwrap_or_default()
    }
}

/// Returns the text of a built-in scenario.
///
/// # Errors
/// Names the built-in scenarios.
pub fn built_in(name: &str) -> Result<&'static str, ClientError> {
    BUILT_IN.iter().find(|(known, _)| *known == name).map(|(_, text)| *text).ok_or_else(|| {
        let names = BUILT_IN.map(|(name, _)| name).join(", ");
        ClientError::new(ErrorKind::InvalidArgument, format!("there is no scenario {name}; built in are {names}"))
    })
}

/// Returns the description in the text of a scenario.
#[must_use]
pub fn description_of(text: &str) -> String {
    let table = text.parse::<toml::Table>().unwrap_or_default();
    table.get("description").and_then(toml::Value::as_str).unwrap_or_default().to_owned()
}

impl Action {
    /// Returns its name in the file.
    const fn name(&self) -> &'static str {
        match self {
            Self::Leave { .. } | Self::Promote { .. } => "promote",
            Self::Rotate { .. } => "rotate",
            Self::Restart => "restart",
        }
    }
}

impl Timed {
    /// Returns when the scenario wants the fault in force.
    fn period(&self) -> std::ops::Range<Duration> {
        self.at..self.at + self.length
    }

    /// Returns the Region that the fault strikes, if it is one Region.
    fn region(&self) -> Option<&str> {
        match &self.fault {
            ChaosRequest::Isolate { region } | ChaosRequest::Block { region, .. } => Some(region),
            ChaosRequest::Connections { region, .. } => Some(region),
            ChaosRequest::Calls(calls) => Some(&calls.region),
            fault => fault.process(),
        }
    }
}
