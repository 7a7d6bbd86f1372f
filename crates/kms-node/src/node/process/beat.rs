//! Aligns the periodic work of a node, so that an idle node wakes once for all of it and not once for each task.

use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Waits for about `period`, from half of it to one and a half, until a time at which other tasks with the same period
/// continue too.
pub(crate) async fn next(period: Duration) {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    let elapsed = ORIGIN.get_or_init(Instant::now).elapsed();
    tokio::time::sleep(wait(period, elapsed)).await;
}

/// Waits for news, or like [`next`] without any. Returns no sooner than after `gathering`, so that a burst of news causes
/// one round of work.
pub(crate) async fn next_or_news<T>(period: Duration, news: &mut watch::Receiver<T>, gathering: Duration) {
    let gathered = Instant::now() + gathering;
    tokio::select! {
        () = next(period) => {}
        _changed = news.changed() => {}
    }
    tokio::time::sleep_until(gathered).await;
}

/// Returns the time to the next multiple of `period`, or the one after it if that is too soon.
fn wait(period: Duration, elapsed: Duration) -> Duration {
    let past = elapsed.as_nanos().checked_rem(period.as_nanos()).and_then(|nanos| u64::try_from(nanos).ok());
    let rest = period.saturating_sub(Duration::from_nanos(past.unwrap_or_default()));
    if rest < period / 2 { rest + period } else { rest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_began_at_different_times_continue_together() {
        let period = Duration::from_millis(1_000);
        for (elapsed, expected) in [(0, 1_000), (400, 600), (500, 500), (501, 1_499), (999, 1_001), (7_250, 750)] {
            assert_eq!(wait(period, Duration::from_millis(elapsed)), Duration::from_millis(expected), "{elapsed}");
        }
        assert_eq!(wait(Duration::ZERO, period), Duration::ZERO);
    }
}
