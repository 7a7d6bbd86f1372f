//! Keeps an eye on the clocks: compares them with those of the other Regions, and reports a wall clock that leaps or
//! that differs from the others.

use super::beat;
use super::system::SystemClock;
use crate::node::audit::RegionAudit;
use kms_audit::ServiceEvent;
use kms_control::{ControlNode, ControlStatus, PeerProbe};
use kms_core::steady_clock::MemberClocks;
use kms_store::Store;
use kms_types::RegionName;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Longest pause between two comparisons, with days of 24 hours.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Shortest pause, with days of a few seconds or less. A deletion would otherwise wait for a comparison.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// How long the wall clock must run evenly before it counts as recovered.
const EVEN_AFTER: Duration = Duration::from_secs(5);
/// The component that fault records name.
const CLOCK: &str = "Clock";

/// Compares the clocks until shutdown. `day` is the configured length of a day.
pub(crate) async fn run(
    control: ControlNode,
    audit: Arc<RegionAudit>,
    day: Duration,
    clock: Arc<SystemClock>,
    store: Arc<dyn Store>,
    shutdown: CancellationToken,
) {
    let pause = (day / 20).clamp(PAUSE_MIN, PAUSE_MAX);
    let mut faulty_since: Option<Instant> = None;
    loop {
        let status = control.status();
        let others: Vec<MemberClocks> = answering(&status).filter_map(|peer| Some(peer.clocks?.now())).collect();
        let (leap, is_apart) = clock.compare(status.peers.len().saturating_add(1), &others);
        if leap != 0 {
            let text = leap_text(leap);
            tracing::warn!(leap_ms = leap, "{text}");
            if faulty_since.is_none() {
                record(&audit, ServiceEvent::ReportFault { component: CLOCK, text: &text }).await;
            }
            faulty_since = Some(Instant::now());
        } else if !is_apart && faulty_since.is_some_and(|since| since.elapsed() >= EVEN_AFTER) {
            faulty_since = None;
            let text = "The wall clock runs evenly again.";
            tracing::info!("{text}");
            record(&audit, ServiceEvent::ReportRecovery { component: CLOCK, text }).await;
        }
        if clock.needs_saving() {
            let (saved, to) = (Arc::clone(&clock), Arc::clone(&store));
            let saving = spawn_blocking(move || saved.save(to.as_ref()));
            if let Ok(Err(error)) = saving.await {
                tracing::debug!(%error, "the steady clock's mark could not be written");
            }
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            // A new store waits for its first steady time.
            () = beat::next(if clock.has_time() { pause } else { PAUSE_MIN }) => {}
        }
    }
}

fn leap_text(leap: i64) -> String {
    let direction = if leap > 0 { "ahead" } else { "back" };
    let seconds = Duration::from_millis(leap.unsigned_abs()).as_secs_f64();
    format!(
        "The wall clock leapt {direction} by {seconds:.1} seconds. Nothing is destroyed by the new time until a majority of \
         Regions confirms it or it has held."
    )
}

async fn record(audit: &RegionAudit, event: ServiceEvent<'_>) {
    if let Err(error) = audit.report(event).await {
        tracing::warn!(%error, "a leap of the clock could not be recorded");
    }
}

fn answering(status: &ControlStatus) -> impl Iterator<Item = &PeerProbe> {
    status.peers.iter().filter(|peer| peer.reachable)
}

/// A wall clock that differs from those of other Regions by more than a signature's date may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// A majority of the members contradicts this Region: it refuses correctly signed requests.
    Outvoted(String),
    /// One of the two is wrong.
    Unclear(String),
}

/// Compares the wall clock with those of the Regions that answer; `None` when none differs, or when a majority of the
/// members agrees with this Region.
pub(crate) fn doubt(status: &ControlStatus) -> Option<Doubt> {
    let window = kms_aws::CLOCK_SKEW_MAX;
    let differing: Vec<(&RegionName, i64)> = answering(status)
        .filter_map(|peer| {
            let clocks = peer.clocks.filter(|clocks| clocks.differs_by_more_than(window))?;
            Some((&peer.region, clocks.ahead_ms))
        })
        .collect();
    let majority = status.peers.len().saturating_add(1) / 2 + 1;
    let comparable = answering(status).filter(|peer| peer.clocks.is_some()).count();
    if comparable - differing.len() + 1 >= majority {
        return None;
    }
    let (_, first) = differing.first()?;
    let names: Vec<&str> = differing.iter().map(|(region, _)| region.as_str()).collect();
    let seconds = Duration::from_millis(first.unsigned_abs()).as_secs();
    let direction = if *first > 0 { "behind" } else { "ahead of" };
    let text = format!("the clock of this Region is {seconds} s {direction} that of {}", names.join(", "));
    let one_way = differing.iter().all(|(_, ahead)| (*ahead > 0) == (*first > 0));
    Some(if one_way && differing.len() >= majority {
        Doubt::Outvoted(format!("{text}: it refuses correctly signed requests"))
    } else {
        Doubt::Unclear(format!("{text}: one of them refuses correctly signed requests"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leap_is_put_into_words() {
        assert!(leap_text(691_200_000).starts_with("The wall clock leapt ahead by 691200.0 seconds."));
        assert!(leap_text(-1_500).starts_with("The wall clock leapt back by 1.5 seconds."));
    }
}
