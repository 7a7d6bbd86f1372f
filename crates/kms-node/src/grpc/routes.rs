//! Passes each call to the service that its path names.

use super::gate;
use crate::listen::Stopping;
use crate::node::handles::Handles;
use futures::{FutureExt as _, TryFutureExt as _};
use http::{Request, Response};
use kms_proto::rpc::{self, HttpReply};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tower::{Service, ServiceExt as _};

type Route = Arc<dyn Fn(Request<Body>) -> HttpReply + Send + Sync>;

/// The services of a gRPC server, by their names.
#[derive(Clone, Default)]
pub struct Routes(Arc<Vec<(&'static str, Route)>>);

impl std::fmt::Debug for Routes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

impl Routes {
    /// Adds a service. `name` includes its package.
    pub fn with<S, B>(mut self, name: &'static str, service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<B>, Error = Infallible, Future: Send>,
        S: Clone + Send + Sync + 'static,
        B: hyper::body::Body<Data = bytes::Bytes, Error = tonic::Status> + Send + 'static,
    {
        let route = move |request| -> HttpReply {
            Box::pin(service.clone().oneshot(request).map_ok(|response| response.map(Body::new)))
        };
        Arc::make_mut(&mut self.0).push((name, Arc::new(route)));
        self
    }

    /// Makes a stopping node finish the calls of the services added so far, and refuse new ones.
    pub(crate) fn finished_before(mut self, stopping: &Arc<Stopping>) -> Self {
        for (_, route) in Arc::make_mut(&mut self.0) {
            let (inner, stopping) = (Arc::clone(route), Arc::clone(stopping));
            *route = Arc::new(move |request| match stopping.begin_call() {
                Some(call) => Box::pin(inner(request).inspect(move |_| drop(call))),
                None => {
                    Box::pin(std::future::ready(Ok(tonic::Status::unavailable("this node is stopping").into_http())))
                }
            });
        }
        self
    }

    /// Lets a call reach the services added so far only if its certificate may make it.
    pub(crate) fn behind_gate(mut self, handles: &Arc<Handles>) -> Self {
        for (_, route) in Arc::make_mut(&mut self.0) {
            let (inner, handles) = (Arc::clone(route), Arc::clone(handles));
            *route = Arc::new(move |request| {
                if gate::is_open(&handles, &request) {
                    return inner(request);
                }
                let (inner, handles) = (Arc::clone(&inner), Arc::clone(&handles));
                Box::pin(async move {
                    let (mut head, body) = request.into_parts();
                    match gate::admit(&handles, &mut head).await {
                        Ok(()) => inner(Request::from_parts(head, body)).await,
                        Err(status) => Ok(status.into_http()),
                    }
                })
            });
        }
        self
    }
}

impl Service<Request<Body>> for Routes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = HttpReply;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> HttpReply {
        let named = request.uri().path().split('/').nth(1);
        match self.0.iter().find(|(name, _)| Some(*name) == named) {
            Some((_, route)) => route(request),
            None => rpc::unknown_method(),
        }
    }
}
