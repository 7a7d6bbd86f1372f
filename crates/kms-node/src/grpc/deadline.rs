//! The deadline of gRPC requests. Snapshots have none as a whole: their receiver has a deadline for each part.

use futures::future::BoxFuture;
use http::{Request, Response};
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

/// The call that takes as long as the link needs.
const INSTALL_SNAPSHOT: &str = "/meridian.peer.v1.Peer/InstallSnapshot";

/// Ends requests that take too long.
#[derive(Clone, Debug)]
pub(super) struct Deadline<S> {
    inner: S,
    longest: Duration,
}

impl<S> Deadline<S> {
    /// Gives each request of `inner` at most the time `longest`.
    pub(super) const fn new(inner: S, longest: Duration) -> Self {
        Self { inner, longest }
    }
}

impl<S, B> Service<Request<B>> for Deadline<S>
where
    S: Service<Request<B>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let unlimited = request.uri().path() == INSTALL_SNAPSHOT;
        let (answer, longest) = (self.inner.call(request), self.longest);
        Box::pin(async move {
            if unlimited {
                return answer.await;
            }
            let elapsed = |_elapsed| Ok(Status::cancelled("Timeout expired").into_http());
            tokio::time::timeout(longest, answer).await.unwrap_or_else(elapsed)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;
    use tower::service_fn;

    #[tokio::test]
    async fn a_snapshot_may_take_longer_than_other_requests() {
        let slow = service_fn(|_request: Request<()>| async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            Ok::<_, Infallible>(Response::new(Body::empty()))
        });
        let mut limited = Deadline::new(slow, Duration::from_millis(20));
        for (path, ends) in [(INSTALL_SNAPSHOT, true), ("/meridian.peer.v1.Peer/Propose", false)] {
            let answer = limited.call(Request::builder().uri(path).body(()).unwrap()).await.unwrap();
            assert_eq!(!answer.headers().contains_key("grpc-status"), ends, "{path}");
        }
    }
}
