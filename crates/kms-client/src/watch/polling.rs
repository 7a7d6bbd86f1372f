//! Polls one Region.

use super::{Rate, State, now_ms};
use crate::client::version;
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

/// What a node has counted since its start.
#[derive(Clone, Copy)]
struct Counters {
    read_at: Instant,
    calls: u64,
    errors: u64,
    time_us: u64,
}

impl Counters {
    fn of(detail: &PollResponse) -> Self {
        Self { read_at: Instant::now(), calls: detail.calls, errors: detail.errors, time_us: detail.calls_time_us() }
    }
}

pub(super) async fn run(client: Client, region: RegionName, index: usize, state: Arc<Mutex<State>>) {
    let (mut refuses_poll, mut counters) = (false, None);
    loop {
        let (answer, detail) = match ask(&client.with_timeout(TIMEOUT), &region, &mut refuses_poll).await {
            Ok((status, detail)) => (Ok(status), detail),
            Err(error) => (Err(error), None),
        };
        let rate = rate(&mut counters, detail.as_ref().map(Counters::of));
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
            Ok(mut detail) => {
                return Ok((version::checked(region, detail.status.take().unwrap_or_default())?, Some(detail)));
            }
            Err(error) if error.kind() == ErrorKind::Failed => {}
            Err(error) => return Err(error),
        }
    }
    let status = client.status_of(region).await;
    *refuses_poll = status.is_ok();
    Ok((status?, None))
}

/// Returns the rate since the counters `last`, if they are old enough, and replaces them.
fn rate(last: &mut Option<Counters>, now: Option<Counters>) -> Option<Rate> {
    if last.zip(now).is_some_and(|(before, after)| after.read_at - before.read_at < RATE_INTERVAL) {
        return None;
    }
    let (before, after) = std::mem::replace(last, now).zip(now)?;
    let millis = u64::try_from((after.read_at - before.read_at).as_millis()).ok()?;
    // Rounded up, so that a single error is visible.
    let per_second = |count: u64| count.saturating_mul(1_000).div_ceil(millis);
    let (calls, errors) = (after.calls.checked_sub(before.calls)?, after.errors.checked_sub(before.errors)?);
    let time_us = after.time_us.checked_sub(before.time_us);
    Some(Rate {
        calls: per_second(calls),
        errors: per_second(errors),
        latency_us: time_us.and_then(|time_us| time_us.checked_div(calls)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latency_is_the_mean_of_the_calls_since_the_last_rate() {
        let (start, mut last) = (Instant::now(), None);
        let mut read = |seconds, calls, time_us| {
            let read_at = start + Duration::from_secs(seconds);
            rate(&mut last, Some(Counters { read_at, calls, errors: 0, time_us })).map(|it| (it.calls, it.latency_us))
        };
        assert_eq!(read(0, 100, 900_000), None);
        assert_eq!(read(1, 105, 901_000), None);
        assert_eq!(read(2, 110, 905_000), Some((5, Some(500))));
        assert_eq!(read(4, 110, 905_000), Some((0, None)), "no calls");
        assert_eq!(read(6, 2, 100), None, "a restart");
    }
}
