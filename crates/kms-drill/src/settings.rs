//! What the caller of a drill provides.

use crate::journal::Watcher;
use futures::future::BoxFuture;
use kms_aws_client::ApiSettings;
use kms_client::advice::Advice;
use kms_types::RegionName;
use std::path::PathBuf;
use std::time::Duration;

/// Shortest time after which a step that does not succeed is given up.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A drill as the operator has asked for it.
#[derive(Debug)]
pub enum Asked {
    /// Lose the primary Region of the key, and promote another one.
    RegionLoss {
        /// The Region to lose.
        from: String,
        /// The Region to promote.
        to: String,
        /// How the Region is lost.
        cut: Cut,
        /// What happens during the outage.
        scope: Scope,
    },
    /// Rotate the key.
    Rotation,
    /// Lose the disk of a Region.
    Restore {
        /// The Region.
        region: String,
        /// The backup folder that the operator has named.
        named: Option<Backup>,
        /// The backup folder to use if none is named and the Region does not restore itself.
        usual: Option<Backup>,
    },
}

/// How a Region is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// Its process is killed.
    Kill,
    /// Its links to all other Regions are blocked.
    Isolate,
    /// The connections that other Regions open to it are blocked. Its own still work.
    Block,
    /// Its process is frozen, so it accepts connections and never answers.
    Pause,
}

/// What a drill does while a Region is lost, besides moving its own key.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// It rotates its key without the lost Region.
    pub is_rotating: bool,
    /// It moves every other key away from the lost Region too.
    pub all_keys: bool,
    /// Shortest length of the outage.
    pub hold: Duration,
}

/// A backup folder with the private key of its recipient.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The folder.
    pub directory: PathBuf,
    /// The file with the private key.
    pub identity: PathBuf,
}

/// What all drills have in common.
#[derive(Debug)]
pub struct Settings {
    /// The multi-Region key, by ID, alias or the ARN of either.
    pub key: String,
    /// Longest time for the recovery.
    pub within: Duration,
    /// Time under load before anything happens.
    pub measure: Duration,
    /// Callers over gRPC in each Region that holds the key.
    pub callers: u32,
    /// Longest wait for each step that an operator takes.
    pub patience: Duration,
    /// How long before the outage a call counts as a use of the lost Region.
    pub look_back: Duration,
    /// An audit mirror, which has the calls from before a lost disk.
    pub mirror: Option<PathBuf>,
    /// How the drill calls the AWS API; `None` if it must not.
    pub api: Option<ApiSettings>,
    /// The directory of the report.
    pub report: Option<PathBuf>,
    /// The file that has the chart while the drill runs.
    pub live_chart: Option<PathBuf>,
    /// Completes the commands in the report.
    pub advice: Advice,
}

/// What a drill does to a Region of a development cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Causes the fault.
    Begin(Cut),
    /// Ends the fault.
    End(Cut),
    /// Removes the data directory of a Region that is down.
    RemoveData,
}

/// The program that runs a drill.
pub trait Host: Watcher {
    /// Returns whether the cluster is a development cluster. On any other, an operator causes the faults.
    fn is_development(&self) -> bool;

    /// Acts on a Region of the development cluster.
    fn cause<'a>(&'a self, action: Action, region: &'a RegionName) -> BoxFuture<'a, anyhow::Result<()>>;

    /// Restores a backup folder to a Region as the runbook does. Without a Region, only verifies the folder.
    fn restore<'a>(&'a self, backup: &'a Backup, to: Option<&'a RegionName>) -> BoxFuture<'a, anyhow::Result<()>>;
}

impl Settings {
    /// Returns how long a step is tried. Longer than it may take, so that the report has the real time.
    pub(crate) fn give_up(&self) -> Duration {
        self.within.saturating_mul(2).max(STEP_TIMEOUT)
    }
}
