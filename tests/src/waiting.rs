//! Waiting for conditions instead of fixed times.

use std::time::{Duration, Instant, SystemTime};

/// Longest wait of [`eventually`]: far more than anything takes on a machine that is busy with other tests.
const DEADLINE: Duration = Duration::from_secs(60);
/// Bounds of the pause between two checks. A slow check gets a longer pause, so that polling does not starve the nodes.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// Longer than any test takes that calls [`avoid_midnight`].
const MIDNIGHT_MARGIN: Duration = Duration::from_mins(3);

/// Polls until the condition returns a value.
///
/// # Panics
/// Panics with `what` if it does not within a minute.
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, condition: impl FnMut() -> F) -> T {
    eventually_within(DEADLINE, what, condition).await
}

/// Polls until the condition returns a value.
///
/// # Panics
/// Panics with `what` if it does not within the deadline.
pub async fn eventually_within<T, F: Future<Output = Option<T>>>(
    deadline: Duration,
    what: &str,
    mut condition: impl FnMut() -> F,
) -> T {
    let started = Instant::now();
    loop {
        let checked = Instant::now();
        if let Some(value) = condition().await {
            return value;
        }
        assert!(started.elapsed() < deadline, "not within {deadline:?}: {what}");
        tokio::time::sleep(checked.elapsed().clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Waits for the next day in UTC if this one is nearly over. For tests that change or count the files of an audit log,
/// which begins a new file at midnight.
pub async fn avoid_midnight() {
    const DAY: u64 = 86_400;
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let left = Duration::from_secs(DAY - now % DAY);
    if left <= MIDNIGHT_MARGIN {
        tokio::time::sleep(left).await;
    }
}
