//! Waiting for conditions instead of fixed times.

use std::time::{Duration, Instant};

/// Longest wait of [`eventually`]: far more than anything takes on a machine that is busy with other tests.
const DEADLINE: Duration = Duration::from_secs(60);
/// Bounds of the pause between two checks. A slow check gets a longer pause, so that polling does not starve the nodes.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(200);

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
