//! Lets concurrent callers share one call to the control log.

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use std::sync::Arc;

/// Calls that are made one after the other. Callers that arrive during a call share the next one, and each adds an item.
#[derive(Debug)]
pub(crate) struct Rounds<Item, Answer> {
    items_max: usize,
    last: Mutex<Option<Round<Item, Answer>>>,
}

#[derive(Debug)]
struct Round<Item, Answer> {
    /// `None` once the call has begun.
    items: Arc<Mutex<Option<Vec<Item>>>>,
    answer: Shared<BoxFuture<'static, Answer>>,
}

impl<Item: Send + 'static, Answer: Clone + Send + Sync + 'static> Rounds<Item, Answer> {
    /// Creates rounds with at most this many items each.
    pub(crate) const fn new(items_max: usize) -> Self {
        Self { items_max, last: Mutex::new(None) }
    }

    /// Adds the item to a round that has not begun, and returns that round's answer. A new round makes `call`.
    pub(crate) fn join<Call: Future<Output = Answer> + Send>(
        &self,
        item: Item,
        call: impl FnOnce(Vec<Item>) -> Call + Send + 'static,
    ) -> Shared<BoxFuture<'static, Answer>> {
        let mut last = self.last.lock();
        if let Some(round) = &*last
            && let Some(items) = round.items.lock().as_mut().filter(|items| items.len() < self.items_max)
        {
            items.push(item);
            return round.answer.clone();
        }
        let before = last.take().map(|round| round.answer);
        let items = Arc::new(Mutex::new(Some(vec![item])));
        let gathered = Arc::clone(&items);
        let answer = async move {
            if let Some(before) = before {
                // Its result is for earlier callers.
                let _earlier = before.await;
            }
            let items = gathered.lock().take().unwrap_or_default();
            call(items).await
        };
        let answer = answer.boxed().shared();
        *last = Some(Round { items, answer: answer.clone() });
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::channel::oneshot;
    use futures::future::join_all;

    #[tokio::test]
    async fn callers_that_arrive_during_a_call_share_the_next_ones_up_to_the_limit() {
        let rounds = Rounds::new(2);
        let (gate, closed) = oneshot::channel::<()>();
        let first = rounds.join(1, |items| closed.map(|_| items));
        assert_eq!(first.clone().now_or_never(), None);
        let later = [2, 3, 4].map(|item| rounds.join(item, std::future::ready));
        assert_eq!(later[2].clone().now_or_never(), None, "a call must wait for the one before");
        drop((gate, first));
        assert_eq!(join_all(later).await, [vec![2, 3], vec![2, 3], vec![4]]);
    }
}
