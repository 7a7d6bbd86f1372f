//! Reads lists that Regions return in pages.

use crate::Result;
use futures::Stream;

/// Returns the pages of a list. `fetch` gets the cursor of a page, `None` for the first one, and returns the page with
/// the cursor of the next one. A page is fetched only when the caller asks for it, and an error ends the stream.
pub fn pages<P, C, F>(fetch: impl FnMut(Option<C>) -> F) -> impl Stream<Item = Result<P>> + Unpin
where
    F: Future<Output = Result<(P, Option<C>)>>,
{
    Box::pin(futures::stream::try_unfold((fetch, Some(None)), |(mut fetch, cursor)| async move {
        let Some(cursor) = cursor else { return Ok(None) };
        let (page, next) = fetch(cursor).await?;
        Ok(Some((page, (fetch, next.map(Some)))))
    }))
}

/// Pairs a page with the cursor of a list that continues after its last item. An empty page ends the list.
pub fn after_last<T, C>(items: Vec<T>, truncated: bool, cursor: impl FnOnce(&T) -> Option<C>) -> (Vec<T>, Option<C>) {
    let next = items.last().filter(|_| truncated).and_then(cursor);
    (items, next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClientError;
    use futures::{StreamExt as _, TryStreamExt as _};

    #[tokio::test]
    async fn each_page_continues_after_the_last_item_of_the_one_before() {
        let numbers = pages(|after: Option<u32>| async move {
            let first = after.map_or(0, |after| after + 1);
            Ok(after_last(vec![first, first + 1], first < 4, |last| Some(*last)))
        });
        assert_eq!(numbers.try_concat().await.unwrap(), [0, 1, 2, 3, 4, 5]);
    }

    #[tokio::test]
    async fn an_empty_page_or_an_error_ends_the_list() {
        let empty = pages(|_| async { Ok(after_last(Vec::<u32>::new(), true, |last| Some(*last))) });
        assert_eq!(empty.take(3).count().await, 1);
        let failing = pages(|_| async { Err::<((), Option<u32>), _>(ClientError::failed("refused")) });
        assert_eq!(failing.take(3).collect::<Vec<_>>().await, [Err(ClientError::failed("refused"))]);
    }
}
