//! The server's side of the four kinds of gRPC calls.

use super::codec::{Message, Outgoing, Untyped, incoming, outgoing};
use super::{Messages, Reply};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::bytes::Bytes;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::server::Grpc;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;

/// The pending HTTP response to a call. A failed call has one too.
pub type HttpReply = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

/// Answers a call of a service or method that does not exist.
pub fn unknown_method() -> HttpReply {
    Box::pin(std::future::ready(Ok(Status::unimplemented("").into_http())))
}

/// A gRPC service as an HTTP service. The generated `serve` functions create it.
#[derive(Clone)]
pub struct Service {
    name: &'static str,
    route: Arc<dyn Fn(Call) -> HttpReply + Send + Sync>,
    message_bytes_max: Option<usize>,
}

impl Service {
    pub(crate) fn new(name: &'static str, route: impl Fn(Call) -> HttpReply + Send + Sync + 'static) -> Self {
        Self { name, route: Arc::new(route), message_bytes_max: None }
    }

    /// Returns the name of the service with its package.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Limits the messages in both directions. Without it, tonic accepts messages of up to 4 MiB.
    #[must_use]
    pub fn message_bytes_max(self, bytes: usize) -> Self {
        Self { message_bytes_max: Some(bytes), ..self }
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl tower::Service<http::Request<Body>> for Service {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = HttpReply;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> HttpReply {
        (self.route)(Call { request, message_bytes_max: self.message_bytes_max })
    }
}

/// A method of the service `S`.
type Method<S, Q, A> = for<'a> fn(&'a S, Request<Q>) -> Reply<'a, A>;
/// A method together with its service.
type Handler<Q, A> = Box<dyn Fn(Request<Q>) -> Reply<'static, A> + Send>;

/// A call whose messages have not been read.
pub(crate) struct Call {
    request: http::Request<Body>,
    message_bytes_max: Option<usize>,
}

impl Call {
    pub(crate) fn path(&self) -> &str {
        self.request.uri().path()
    }

    pub(crate) fn unary<S: Send + Sync + 'static, Q: Message, A: Message>(
        self,
        service: Arc<S>,
        method: Method<S, Q, A>,
    ) -> HttpReply {
        self.untyped(Box::new(move |request| {
            let service = Arc::clone(&service);
            Box::pin(async move {
                let (metadata, extensions, bytes) = request.into_parts();
                let request = Request::from_parts(metadata, extensions, incoming(bytes)?);
                Ok(method(&service, request).await?.map(outgoing))
            })
        }))
    }

    pub(crate) fn client_streaming<S: Send + Sync + 'static, Q: Message, A: Message>(
        self,
        service: Arc<S>,
        method: Method<S, Streaming<Q>, A>,
    ) -> HttpReply {
        let (mut grpc, handler) = (self.grpc(ProstCodec::default()), service_fn(bind(service, method)));
        Box::pin(async move { Ok(grpc.client_streaming(handler, self.request).await) })
    }

    pub(crate) fn server_streaming<S: Send + Sync + 'static, Q: Message, A: Message>(
        self,
        service: Arc<S>,
        method: Method<S, Q, Messages<A>>,
    ) -> HttpReply {
        let (mut grpc, handler) = (self.grpc(ProstCodec::default()), service_fn(bind(service, method)));
        Box::pin(async move { Ok(grpc.server_streaming(handler, self.request).await) })
    }

    pub(crate) fn streaming<S: Send + Sync + 'static, Q: Message, A: Message>(
        self,
        service: Arc<S>,
        method: Method<S, Streaming<Q>, Messages<A>>,
    ) -> HttpReply {
        let (mut grpc, handler) = (self.grpc(ProstCodec::default()), service_fn(bind(service, method)));
        Box::pin(async move { Ok(grpc.streaming(handler, self.request).await) })
    }

    fn untyped(self, handler: Handler<Bytes, Outgoing>) -> HttpReply {
        let mut grpc = self.grpc(Untyped);
        Box::pin(async move { Ok(grpc.unary(service_fn(handler), self.request).await) })
    }

    fn grpc<C: Codec>(&self, codec: C) -> Grpc<C> {
        Grpc::new(codec).apply_max_message_size_config(self.message_bytes_max, self.message_bytes_max)
    }
}

fn bind<S: Send + Sync + 'static, Q: Send + 'static, A: 'static>(
    service: Arc<S>,
    method: Method<S, Q, A>,
) -> Handler<Q, A> {
    Box::new(move |request| {
        let service = Arc::clone(&service);
        async move { method(&service, request).await }.boxed()
    })
}
