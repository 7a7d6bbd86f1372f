//! Metrics: names, units and where they are recorded.

mod backup_folder;
mod calls;
mod exposition;
mod gauge;
mod material;
mod process;
mod replication;
mod throttled;
mod uses;
mod volumes;

pub(crate) use calls::CallMetrics;
use exposition::{Exposition, Kind};
use gauge::{gauge, gauge_of_region};
use kms_audit::{Day, LogState, WriterStatus};
use kms_control::ControlStatus;
use kms_core::control::FormatLevel;
use std::collections::BTreeSet;

/// Returns all series of a node in Prometheus' text form.
pub(crate) fn scrape(node: &super::handles::Handles) -> String {
    // A second scrape must not clear the gauges while this one reads them.
    static SCRAPING: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _alone = SCRAPING.lock();
    gauge::clear();
    let of_keys = observe(node);
    crate::metric::text() + &of_keys
}

/// Sets the gauges from the node's state. Returns the series of single keys as text.
fn observe(node: &super::handles::Handles) -> String {
    observe_control_log(&node.control.status(), node.control.leads_a_majority());
    gauge(
        "meridian_commit_blocked",
        "1 while this Region can make no shared change, because of a broken link or the lack of a leader",
        node.control.commit_obstacle().is_some(),
    );
    observe_audit(&node.audit.status(), node.audit.mirror.lag());
    // A witness serves no principals, and never takes the lease.
    if !node.is_witness() {
        let lease = node.identity.known.identities.lease();
        gauge(
            "meridian_identity_confirmed_age_seconds",
            "Seconds since the directory of principals was confirmed with a majority; -1 before the first time",
            lease.age().map_or(-1.0, |age| age.as_secs_f64()),
        );
        gauge("meridian_identity_lease_holds", "1 while principals of the directory are accepted", lease.holds());
    }
    let (keys, multi_region, staged) = node.service.published().read(|regional, control| {
        let staged = control.key_sets().filter(|set| set.staged().is_some()).count();
        (regional.key_count(), control.key_sets().filter(|s| s.is_held_by(node.service.region())).count(), staged)
    });
    gauge("meridian_keys", "Keys of this Region", keys);
    gauge("meridian_multi_region_keys", "Multi-Region keys of this Region", multi_region);
    gauge(
        "meridian_keys_pending_deletion",
        "Keys of this Region that wait for their deletion",
        node.service.published().read(|regional, _| regional.pending_deletion_count()),
    );
    gauge(
        "meridian_key_unlocked_timestamp_seconds",
        "Unix time at which an operator last asked to unlock a key in this Region; 0 if none has since the start",
        node.keys.last_unlock.lock().map_or(0, |at| at.millis() / 1_000),
    );
    gauge("meridian_rotations_staged", "Rotations in progress among the keys of this Region", staged);
    gauge(
        "meridian_pending_steps",
        "Keys that are not synchronised with the control state yet",
        node.keys.pending.len(),
    );
    gauge(
        "meridian_reload_failed",
        "1 while a file of the configuration cannot be used, so that its former contents stay in force",
        !node.process.reload_faults.lock().is_empty(),
    );
    gauge(
        "meridian_store_failed",
        "1 once the store has failed or does not read back, until a restart",
        node.store_trouble.text().is_some(),
    );
    gauge(
        "meridian_backup_age_seconds",
        "Time since the last complete backup of this Region was made; -1 if there is none",
        node.backups.made.last().map_or(-1.0, |made| node.clock.now().since(made).as_secs_f64()),
    );
    gauge(
        "meridian_backup_series_age_seconds",
        "Time since the last backup file that followed an earlier one in its directory; -1 if there is none",
        node.backups.made.last_of_series().map_or(-1.0, |made| node.clock.now().since(made).as_secs_f64()),
    );
    gauge(
        "meridian_single_region_keys",
        "Keys that exist in this Region only, and in its backups",
        keys.saturating_sub(multi_region),
    );
    gauge(
        "meridian_format_level",
        "Format level of the control log that is in force",
        u64::from(node.control.state().format_level().0),
    );
    gauge(
        "meridian_readable_format_level",
        "Highest format level that this version reads; higher than the one in force until an upgrade is finished",
        u64::from(FormatLevel::LATEST.0),
    );
    gauge(
        "meridian_audit_retention_failing",
        "1 while old segments of the audit log or its mirror cannot be archived or deleted",
        node.audit.retention.is_failing(),
    );
    backup_folder::observe(node);
    material::observe(node);
    volumes::observe(&node.audit.volumes.forecasts());
    let mut series = Exposition::default();
    observe_findings(node, &mut series);
    observe_damaged_days(&node.audit.damaged_days(), &mut series);
    replication::observe(node, &mut series);
    uses::observe(node, &mut series);
    throttled::observe(node, &mut series);
    process::observe(&mut series);
    series.into_text()
}

fn observe_findings(node: &super::handles::Handles, series: &mut Exposition) {
    const NAME: &str = "meridian_finding";
    series.family(
        NAME,
        Kind::Gauge,
        "1 for each reason why this Region is not healthy; `meridian status` has the next step",
    );
    let names: BTreeSet<&str> = node.findings().iter().map(|finding| finding.name).collect();
    names.into_iter().for_each(|name| series.sample(NAME, &[("finding", name)], 1));
}

fn observe_damaged_days(days: &[Day], series: &mut Exposition) {
    const NAME: &str = "meridian_audit_damaged_day";
    series.family(NAME, Kind::Gauge, "1 for each closed day whose compressed file was found damaged since the start");
    days.iter().for_each(|day| series.sample(NAME, &[("day", &day.to_string())], 1));
}

fn observe_control_log(status: &ControlStatus, leads: bool) {
    gauge("meridian_raft_term", "Raft term", status.term);
    gauge("meridian_raft_is_leader", "1 while this Region leads the control log and a majority answers it", leads);
    gauge("meridian_raft_last_log_index", "Last index in this Region's log", status.last_log);
    gauge("meridian_raft_committed_index", "Last index known to be committed", status.committed);
    gauge("meridian_raft_applied_index", "Last index applied in this Region", status.applied);
    gauge("meridian_raft_snapshot_index", "Last index in the latest snapshot", status.snapshot);
    gauge(
        "meridian_store_doubtful",
        "1 while this Region distrusts its store and gives no vote",
        status.doubt.is_some(),
    );
    gauge(
        "meridian_control_states_differ",
        "1 while this Region finds that Regions have different control states after the same entry",
        status.state_fault.is_some(),
    );
    for peer in &status.peers {
        let region = peer.region.as_str();
        gauge_of_region(
            "meridian_peer_reachable",
            "1 while the Region answers this Region's probes",
            region,
            peer.is_direct(),
        );
        gauge_of_region(
            "meridian_peer_applied_index",
            "Last index that the Region reported as applied",
            region,
            peer.applied.unwrap_or_default(),
        );
        if let Some(clocks) = peer.clocks {
            gauge_of_region(
                "meridian_peer_clock_ahead_seconds",
                "Seconds by which the Region's wall clock is ahead of this Region's; negative when it is behind",
                region,
                clocks.ahead_ms as f64 / 1000.0,
            );
        }
    }
}

fn observe_audit(status: &WriterStatus, mirror_lag: Option<std::time::Duration>) {
    gauge(
        "meridian_audit_mirror_lag_seconds",
        "Time since a mirror last had the whole audit log; -1 if no mirror has ever reported",
        mirror_lag.map_or(-1.0, |lag| lag.as_secs_f64()),
    );
    gauge(
        "meridian_audit_files_taken",
        "Audit files of the present day that another program has deleted, renamed or truncated since the start",
        status.taken.map_or(0, |taken| taken.count),
    );
    gauge(
        "meridian_audit_writing",
        "1 while audit records can be written; 0: requests are refused",
        status.state == LogState::Writing,
    );
    gauge("meridian_audit_refused_requests", "Requests refused since the audit log is in trouble", status.refused);
    gauge(
        "meridian_audit_unrecorded_requests",
        "Requests without a record that no gap record counts",
        status.unrecorded,
    );
    gauge("meridian_audit_queue", "Audit records that wait to become durable", status.waiting);
    gauge("meridian_audit_sequence", "Sequence of the last durable audit record", status.head.sequence);
    gauge("meridian_audit_records_written", "Audit records written since the start", status.records_total);
    gauge(
        "meridian_audit_syncs",
        "Groups of audit records written since the start; each is one sync",
        status.groups_total,
    );
}
