//! Records faults and recoveries that this Region observes: another Region does not answer, its own audit log accepts
//! operators' records only, or it refuses a flood of requests.
//!
//! Only lasting changes are recorded, so that an unstable link does not fill the log. A restart forgets what was
//! reported; a fault that persists is then reported again.

use super::RegionAudit;
use crate::node::process::beat;
use kms_audit::ServiceEvent;
use kms_control::ControlNode;
use kms_service::{CallLog, Unrecorded};
use kms_types::RegionName;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time between two checks.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest duration of a change that is reported: longer than an election or the restart of a node.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

/// Another Region.
const PEER: &str = "Peer";
/// This Region's audit log.
const AUDIT_LOG: &str = "AuditLog";

/// The requests of callers.
const REQUESTS: &str = "Requests";

/// What is checked: the component and, for peers, the Region.
type Subject = (&'static str, String);

/// Records faults and recoveries until shutdown.
#[derive(Debug)]
pub(crate) struct Faults {
    region: RegionName,
    control: ControlNode,
    audit: Arc<RegionAudit>,
    calls: Arc<CallLog>,
    watched: BTreeMap<Subject, Watched>,
    /// Refused requests whose number is not recorded yet.
    refused: Unrecorded,
}

impl Faults {
    pub(crate) fn new(region: RegionName, control: ControlNode, audit: Arc<RegionAudit>, calls: Arc<CallLog>) -> Self {
        Self { region, control, audit, calls, watched: BTreeMap::new(), refused: Unrecorded::default() }
    }

    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        loop {
            self.look().await;
            self.count_refused().await;
            tokio::select! {
                () = shutdown.cancelled() => return self.count_refused().await,
                () = beat::next(LOOK_INTERVAL) => {}
            }
        }
    }

    /// Records how many requests were refused without records of their own since the last such count.
    async fn count_refused(&mut self) {
        self.calls.refusals().collect_into(&mut self.refused);
        if self.refused.is_empty() {
            return;
        }

        let text = self.refused.to_string();
        match self.audit.report(ServiceEvent::ReportFault { component: REQUESTS, text: &text }).await {
            Ok(()) => self.refused = Unrecorded::default(),
            Err(error) => tracing::debug!(%error, "the number of refused requests could not be recorded yet"),
        }
    }

    async fn look(&mut self) {
        let own = &self.region;
        let status = self.control.status();
        let peers = status.peers.iter().filter(|peer| peer.region != *own);
        let mut seen: Vec<(Subject, Option<String>)> = peers
            .map(|peer| {
                let fault = (!peer.reachable).then(|| format!("{} does not answer.", peer.region));
                ((PEER, peer.region.to_string()), fault)
            })
            .collect();
        seen.push(((AUDIT_LOG, String::new()), self.audit.refusal().map(|why| format!("{why}."))));
        let now = Instant::now();
        for (subject, fault) in seen {
            let watched = self.watched.entry(subject.clone()).or_default();
            let Some(news) = watched.look(fault.is_some(), now) else { continue };
            if record(&self.audit, &subject, fault.as_deref()).await {
                watched.reported = news;
            }
        }
    }
}

/// Records a fault, or the recovery when `fault` is `None`; returns whether that succeeded.
async fn record(audit: &RegionAudit, (component, region): &Subject, fault: Option<&str>) -> bool {
    let well =
        if region.is_empty() { "Requests are recorded again.".to_owned() } else { format!("{region} answers again.") };
    let event = match fault {
        Some(text) => ServiceEvent::ReportFault { component, text },
        None => ServiceEvent::ReportRecovery { component, text: &well },
    };
    let recorded = audit.report(event).await;
    if let Err(error) = &recorded {
        tracing::debug!(%component, %error, "a fault or a recovery could not be recorded yet");
    }
    recorded.is_ok()
}

/// One thing that may be at fault.
#[derive(Debug, Default)]
struct Watched {
    /// Whether the last record about it was of a fault.
    reported: bool,
    /// Since when its state differs from the last record.
    differs_since: Option<Instant>,
}

impl Watched {
    /// Takes the current state; returns it when it has to be recorded.
    fn look(&mut self, at_fault: bool, now: Instant) -> Option<bool> {
        if at_fault == self.reported {
            self.differs_since = None;
            return None;
        }
        let since = *self.differs_since.get_or_insert(now);
        (now.duration_since(since) >= SETTLED_AFTER).then_some(at_fault)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_lasts_is_reported_and_only_once() {
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut watched = Watched::default();
        assert_eq!(watched.look(true, after(0)), None);
        assert_eq!(watched.look(false, after(4)), None, "it flickers");
        assert_eq!(watched.look(true, after(6)), None, "the time starts again");
        assert_eq!(watched.look(true, after(11)), Some(true));
        assert_eq!(watched.look(true, after(12)), Some(true), "not recorded yet");
        watched.reported = true;
        assert_eq!(watched.look(true, after(60)), None);
        assert_eq!(watched.look(false, after(61)), None);
        assert_eq!(watched.look(false, after(66)), Some(false));
    }
}
