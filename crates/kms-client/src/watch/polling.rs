//! Polls one Region.

use super::{Rate, State, now_ms};
use crate::status::RegionStatus;
use crate::{Client, ErrorKind, Result};
use kms_proto::cluster::v1::{PollRequest, PollResponse};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PAUSE: Duration = Duration::from_millis(500);
/// A Region that takes longer counts as silent.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Shortest time over which a rate is measured.
const RATE_INTERVAL: Duration = Duration::from_secs(2);
const RATES_MAX: usize = 60;

pub(super) async fn run(client: Client, region: RegionName, index: usize, state: Arc<Mutex<State>>) {
    let (mut refuses_poll, mut counters) = (false, None);
    loop {
        let (answer, detail) = match ask(&client.with_timeout(TIMEOUT), &region, &mut refuses_poll).await {
            Ok((status, detail)) => (Ok(status), detail),
            Err(error) => (Err(error), None),
        };
        let reached = answer.iter().flat_map(|status| &status.peers).filter(|peer| peer.reachable);
        let round_trip_us = reached.map(|peer| peer.round_trip_us).max();
        let rate = rate(&mut counters, detail.as_ref()).map(|rate| Rate { round_trip_us, ..rate });
        if let Ok(status) = &answer {
            remember(&state.lock(), &region, status);
        }
        if let Some(watched) = state.lock().regions.get_mut(index) {
            if answer.is_ok() != watched.answer.is_ok() {
                watched.since_ms = now_ms();
                watched.rates.clear();
            }
            watched.rates.extend(rate);
            if watched.rates.len() > RATES_MAX {
                watched.rates.pop_front();
            }
            (watched.answer, watched.detail, watched.polled_at_ms) = (answer, detail, Some(now_ms()));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn remember(state: &State, region: &RegionName, status: &RegionStatus) {
    let mut memory = state.memory.0.lock();
    let known = memory.entry(region.clone()).or_default();
    (known.at_ms, known.key_count) = (now_ms(), status.key_count);
    known.single_region_key_count = status.single_region_key_count;
    known.keys_without_backup = status.keys_without_backup;
}

/// Calls `Poll`, or `Status` after a refusal. A Region records a refusal for missing rights, so `Poll` is tried again
/// only after the Region has been away.
async fn ask(
    client: &Client,
    region: &RegionName,
    refuses_poll: &mut bool,
) -> Result<(RegionStatus, Option<PollResponse>)> {
    if !*refuses_poll {
        match client.ask(region, client.inspection(region)?.poll(PollRequest {})).await {
            Ok(mut detail) => return Ok((detail.status.take().unwrap_or_default().into(), Some(detail))),
            Err(error) if error.kind() == ErrorKind::Failed => {}
            Err(error) => return Err(error),
        }
    }
    let status = client.status_of(region).await;
    *refuses_poll = status.is_ok();
    Ok((status?, None))
}

/// Returns the rate since the counters `last`, if they are old enough, and replaces them.
fn rate(last: &mut Option<(Instant, Rate)>, detail: Option<&PollResponse>) -> Option<Rate> {
    if detail.is_some() && last.is_some_and(|(at, _)| at.elapsed() < RATE_INTERVAL) {
        return None;
    }
    let now =
        detail.map(|detail| (Instant::now(), Rate { calls: detail.calls, errors: detail.errors, round_trip_us: None }));
    let ((then, before), (now, after)) = std::mem::replace(last, now).zip(now)?;
    let millis = u64::try_from((now - then).as_millis()).ok()?.max(1);
    // Rounded up, so that a single error is visible.
    let per_second = |before: u64, after: u64| Some(after.checked_sub(before)?.saturating_mul(1_000).div_ceil(millis));
    Some(Rate {
        calls: per_second(before.calls, after.calls)?,
        errors: per_second(before.errors, after.errors)?,
        round_trip_us: None,
    })
}
