//! The choice of a Region, for the agent and the Kubernetes plugin: their order, and when the next one is asked.
//!
//! The callers decide what makes a Region usable, and which answers count as failures. [`KeyUse`] and [`Cause`] give all
//! tools the same words for what does not fail over.

mod cause;
mod key_uses;

pub use cause::Cause;
pub use key_uses::{KeyUse, caller_name};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::timeout;

/// Returns the positions of the usable Regions, and then those of the others, which may have recovered. In both groups
/// `local` comes first, and the rest keep their order.
pub fn order(regions: usize, local: usize, is_usable: impl Fn(usize) -> bool) -> Vec<usize> {
    let mut order: Vec<usize> = (0..regions).collect();
    // Each Region is asked once, because its state can change during the sort.
    order.sort_by_cached_key(|region| (!is_usable(*region), *region != local));
    order
}

/// Returns the first success. The next attempt starts when one fails, or after `head_start` without an answer. Earlier
/// attempts continue, so a slow Region still answers if it is the only one. Each attempt needs a deadline of its own.
///
/// # Errors
/// The errors of all attempts, in the order of their arrival.
pub async fn first_success<T, E>(
    attempts: Vec<BoxFuture<'_, Result<T, E>>>,
    head_start: Duration,
) -> Result<T, Vec<E>> {
    let (mut waiting, mut running, mut errors) = (attempts.into_iter(), FuturesUnordered::new(), Vec::new());
    loop {
        running.extend(waiting.next());
        match timeout(head_start, running.next()).await {
            Ok(Some(Ok(answer))) => return Ok(answer),
            Ok(Some(Err(error))) => errors.push(error),
            Ok(None) => return Err(errors),
            Err(_elapsed) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usable_regions_come_first_and_the_local_region_leads_its_group() {
        assert_eq!(order(3, 1, |_| true), [1, 0, 2]);
        assert_eq!(order(3, 1, |region| region != 1), [0, 2, 1]);
        assert_eq!(order(3, 1, |region| region == 2), [2, 1, 0]);
    }
}
