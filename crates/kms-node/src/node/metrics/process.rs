//! CPU time and memory of this process, under the names that Prometheus' client libraries use.

use super::exposition::{Exposition, Kind};
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

pub(super) fn observe(series: &mut Exposition) {
    const CPU: &str = "process_cpu_seconds_total";
    const MEMORY: &str = "process_resident_memory_bytes";
    series.family(CPU, Kind::Counter, "User and system CPU time of the node");
    let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
    series.sample(CPU, &[], used.as_secs_f64());
    series.family(MEMORY, Kind::Gauge, "Resident memory of the node");
    if let Some(bytes) = resident_bytes() {
        series.sample(MEMORY, &[], bytes);
    }
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_circumfix("VmRSS:", "kB"))?;
    kib.trim().parse::<u64>().ok()?.checked_mul(1024)
}
