//! The client's side of the four kinds of gRPC calls.

use super::Reply;
use super::codec::{Message, Outgoing, Untyped, incoming, outgoing};
use futures::StreamExt as _;
use http::uri::PathAndQuery as Path;
use prost::bytes::Bytes;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{IntoRequest, IntoStreamingRequest, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

#[derive(Clone, Debug)]
pub(crate) struct Client {
    grpc: Grpc<Channel>,
    /// The headers of every call.
    headers: Vec<(&'static str, AsciiMetadataValue)>,
}

impl Client {
    pub(crate) fn new(channel: Channel) -> Self {
        Self { grpc: Grpc::new(channel), headers: Vec::new() }
    }

    pub(crate) fn message_bytes_max(self, bytes: usize) -> Self {
        Self { grpc: self.grpc.max_decoding_message_size(bytes).max_encoding_message_size(bytes), ..self }
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: AsciiMetadataValue) -> Self {
        self.headers.push((name, value));
        self
    }

    fn completed<T>(&self, mut request: Request<T>) -> Request<T> {
        for (name, value) in &self.headers {
            request.metadata_mut().insert(*name, value.clone());
        }
        request
    }

    pub(crate) fn unary<Q: Message, A: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<Q>,
    ) -> Reply<'_, A> {
        typed(self.untyped(path, self.completed(request.into_request().map(outgoing))))
    }

    pub(crate) fn client_streaming<Q: Message, A: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoStreamingRequest<Message = Q>,
    ) -> Reply<'_, A> {
        let (request, path) =
            (self.completed(request.into_streaming_request().map(|it| it.boxed())), Path::from_static(path));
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
        let (request, path) =
            (self.completed(request.into_streaming_request().map(|it| it.boxed())), Path::from_static(path));
        Box::pin(async move { self.ready().await?.streaming(request, path, ProstCodec::default()).await })
    }

    fn untyped(&mut self, path: &'static str, request: Request<Outgoing>) -> Reply<'_, Bytes> {
        Box::pin(async move { self.ready().await?.unary(request, Path::from_static(path), Untyped).await })
    }

    async fn ready(&mut self) -> tonic::Result<&mut Grpc<Channel>> {
        self.grpc.ready().await.map_err(|error| Status::unknown(format!("the connection is not ready: {error}")))?;
        Ok(&mut self.grpc)
    }
}

fn typed<A: Message>(reply: Reply<'_, Bytes>) -> Reply<'_, A> {
    Box::pin(async move {
        let (metadata, bytes, extensions) = reply.await?.into_parts();
        Ok(Response::from_parts(metadata, incoming(bytes)?, extensions))
    })
}
