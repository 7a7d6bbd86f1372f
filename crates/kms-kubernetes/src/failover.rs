//! Waits for the answers of several Regions. Each attempt has a deadline of its own.

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

/// A call to one Region. The message of its error names the Region.
pub(crate) type Attempt<'a, T> = BoxFuture<'a, Result<T, Status>>;

/// Returns the first success of [`kms_failover::first_success`], or one error with the reasons of all Regions.
pub(crate) async fn first_success<T>(attempts: Vec<Attempt<'_, T>>, head_start: Duration) -> Result<T, Status> {
    kms_failover::first_success(attempts, head_start).await.map_err(combined)
}

/// Runs all attempts at once, and returns a success if there is one. After a success it waits for the others until
/// `longest` has passed since the start.
pub(crate) async fn any_success<T>(attempts: Vec<Attempt<'_, T>>, longest: Duration) -> Result<T, Status> {
    let enough = Instant::now() + longest;
    let (mut running, mut errors) = (attempts.into_iter().collect::<FuturesUnordered<_>>(), Vec::new());
    while let Some(outcome) = running.next().await {
        match outcome {
            Ok(answer) => {
                let _late = timeout_at(enough, running.count()).await;
                return Ok(answer);
            }
            Err(error) => errors.push(error),
        }
    }
    Err(combined(errors))
}

/// Joins the errors of all Regions. The code is theirs if they agree, because another try would then end the same way.
fn combined(mut errors: Vec<Status>) -> Status {
    errors.sort_by(|a, b| a.message().cmp(b.message()));
    let common = errors.first().map(Status::code).filter(|code| errors.iter().all(|error| error.code() == *code));
    let messages: Vec<&str> = errors.iter().map(Status::message).collect();
    Status::new(common.unwrap_or(Code::Unavailable), messages.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use futures::future::{pending, ready};

    const NEVER: Duration = Duration::from_secs(3600);
    const SOON: Duration = Duration::from_millis(1);

    fn fails(code: Code, message: &str) -> Attempt<'static, u8> {
        ready(Err(Status::new(code, message))).boxed()
    }

    fn slow(answer: u8) -> Attempt<'static, u8> {
        tokio::time::sleep(SOON * 20).map(move |()| Ok(answer)).boxed()
    }

    #[tokio::test]
    async fn a_failed_or_silent_region_is_passed_over_and_a_slow_one_is_not_given_up() {
        let second = || ready(Ok(2)).boxed();
        assert_eq!(first_success(vec![slow(1), second()], NEVER).await.unwrap(), 1);
        assert_eq!(first_success(vec![fails(Code::NotFound, "a"), second()], NEVER).await.unwrap(), 2);
        assert_eq!(first_success(vec![pending().boxed(), second()], SOON).await.unwrap(), 2);
        assert_eq!(first_success(vec![slow(1), fails(Code::Unavailable, "b")], SOON).await.unwrap(), 1);
    }

    #[tokio::test]
    async fn a_probe_waits_for_slow_regions_but_not_for_silent_ones() {
        let mut is_heard = false;
        let late = slow(2).inspect(|_| is_heard = true).boxed();
        any_success(vec![ready(Ok(1)).boxed(), late], NEVER).await.unwrap();
        assert!(is_heard);
        assert_eq!(any_success(vec![pending().boxed(), slow(2)], SOON).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn the_error_has_every_reason_and_a_code_on_which_all_agree() {
        for (second, code) in [(Code::NotFound, Code::NotFound), (Code::PermissionDenied, Code::Unavailable)] {
            let attempts = || vec![fails(Code::NotFound, "a"), fails(second, "b")];
            for outcome in [first_success(attempts(), NEVER).await, any_success(attempts(), NEVER).await] {
                let error = outcome.unwrap_err();
                assert_eq!((error.code(), error.message()), (code, "a; b"));
            }
        }
    }
}
