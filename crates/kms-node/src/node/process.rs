//! The node as a process: its clocks, its runtimes, the supervision of its tasks, and the order in which it stops.

pub(crate) mod beat;
pub(crate) mod clock_watch;
pub(crate) mod disk_watch;
pub(crate) mod kept_socket;
pub(crate) mod runtimes;
pub(crate) mod stop;
pub mod system;
pub(crate) mod tasks;

use crate::config::NodeConfig;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;

/// The program and the configuration with which this process runs.
#[derive(Debug)]
pub(crate) struct Process {
    /// The commit from which the program was built; empty if unknown.
    pub(crate) commit: &'static str,
    pub(crate) started: Instant,
    /// The configuration in force.
    pub(crate) config: Mutex<Arc<NodeConfig>>,
    /// Why files could not be read again at the last reload; their former contents are in force.
    pub(crate) reload_faults: Mutex<Vec<String>>,
}
