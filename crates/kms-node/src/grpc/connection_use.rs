//! Counts calls as use of their connection, so that only idle connections are closed.

use crate::tls::Peer;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use std::task::{Context, Poll};
use tonic::body::Body;

/// A service whose calls are in progress until their answer has been sent.
#[derive(Clone, Debug)]
pub(super) struct CountUse<S>(pub(super) S);

impl<S, B> tower::Service<Request<B>> for CountUse<S>
where
    S: tower::Service<Request<B>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let in_use = request.extensions().get::<Peer>().map(|peer| peer.usage.begin());
        let held = move |body: Body| {
            Body::new(body.map_frame(move |frame| {
                let _until_the_body_is_dropped = &in_use;
                frame
            }))
        };
        self.0.call(request).map_ok(|response| response.map(held)).boxed()
    }
}
