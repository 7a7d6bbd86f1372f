//! The client's side of the four kinds of gRPC calls.

use super::Reply;
use super::codec::{Message, Outgoing, Untyped, incoming, outgoing};
use futures::StreamExt as _;
use http::uri::PathAndQuery as Path;
use prost::bytes::Bytes;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{IntoRequest, IntoStreamingRequest, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

#[derive(Clone, Debug)]
pub(crate) struct Client(Grpc<Channel>);

impl Client {
    pub(crate) fn new(channel: Channel) -> Self {
        Self(Grpc::new(channel))
    }

    pub(crate) fn message_bytes_max(self, bytes: usize) -> Self {
        Self(self.0.max_decoding_message_size(bytes).max_encoding_message_size(bytes))
    }

    pub(crate) fn unary<Q: Message, A: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<Q>,
    ) -> Reply<'_, A> {
        typed(self.untyped(path, request.into_request().map(outgoing)))
    }

    pub(crate) fn client_streaming<Q: Message, A: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoStreamingRequest<Message = Q>,
    ) -> Reply<'_, A> {
        let (request, path) = (request.into_streaming_request().map(|it| it.boxed()), Path::from_static(path));
        Box::pin(async move { self.ready().await?.client_streaming(request, path, ProstCodec::default()).await })
    }

    pub(crate) fn server_streaming<Q: Message, A: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<Q>,
    ) -> Reply<'_, Streaming<A>> {
        self.streaming(path, request.into_request().map(|message| futures::stream::iter(Some(message))))
    }

    pub(crate) fn streaming<Q: Message, A: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoStreamingRequest<Message = Q>,
    ) -> Reply<'_, Streaming<A>> {
        let (request, path) = (request.into_streaming_request().map(|it| it.boxed()), Path::from_static(path));
        Box::pin(async move { self.ready().await?.streaming(request, path, ProstCodec::default()).await })
    }

    fn untyped(&mut self, path: &'static str, request: Request<Outgoing>) -> Reply<'_, Bytes> {
        Box::pin(async move { self.ready().await?.unary(request, Path::from_static(path), Untyped).await })
    }

    async fn ready(&mut self) -> tonic::Result<&mut Grpc<Channel>> {
        self.0.ready().await.map_err(|error| Status::unknown(format!("the connection is not ready: {error}")))?;
        Ok(&mut self.0)
    }
}

fn typed<A: Message>(reply: Reply<'_, Bytes>) -> Reply<'_, A> {
    Box::pin(async move {
        let (metadata, bytes, extensions) = reply.await?.into_parts();
        Ok(Response::from_parts(metadata, incoming(bytes)?, extensions))
    })
}
