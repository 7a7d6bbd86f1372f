//! A connection to one member through another one.
//!
//! The relaying member only copies bytes. The two ends run mutual TLS inside the tunnel, so the relaying member can
//! neither read their calls nor make calls in their name.

use crate::ports::ByteStream;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use kms_proto::peer::v1 as pb;
use kms_proto::peer::v1::peer_client::PeerClient;
use std::io;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio_util::io::{ReaderStream, StreamReader};
use tonic::{Status, Streaming};

/// Most bytes in one message: one TLS record.
const CHUNK_BYTES: usize = 16 * 1024;
/// A tunnel ends when it carries nothing to its target for this long. The caller probes the target much more often.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The bytes that the target of a tunnel sends.
pub(crate) type Returned = BoxStream<'static, Result<pb::RelayResponse, Status>>;

/// Opens a tunnel through `relay` to a member. The caller sets the deadline.
pub(crate) async fn open(mut relay: PeerClient, to_node_id: u64) -> io::Result<Box<dyn ByteStream>> {
    let (writer, written) = tokio::io::duplex(CHUNK_BYTES);
    let chunks = ReaderStream::with_capacity(written, CHUNK_BYTES).filter_map(|read| std::future::ready(read.ok()));
    let requests = futures::stream::iter([Bytes::new()]).chain(chunks);
    let answers = relay.relay(requests.map(move |data| pb::RelayRequest { to_node_id, data })).await;
    let answers = answers.map_err(io::Error::other)?.into_inner();
    let reader = StreamReader::new(answers.map_ok(|answer| answer.data).map_err(io::Error::other));
    Ok(Box::new(tokio::io::join(reader, writer)))
}

/// Copies the caller's bytes to the target, and returns the target's bytes. Both directions end together.
pub(crate) fn carry(mut requests: Streaming<pb::RelayRequest>, target: Box<dyn ByteStream>) -> Returned {
    let (reader, mut writer) = tokio::io::split(target);
    let forward = async move {
        loop {
            let chunk = async { writer.write_all(&requests.message().await.ok()??.data).await.ok() };
            if tokio::time::timeout(SILENCE_MAX, chunk).await != Ok(Some(())) {
                return;
            }
        }
    };
    let returned = ReaderStream::with_capacity(reader, CHUNK_BYTES).map_ok(|data| pb::RelayResponse { data });
    returned.map_err(|error| Status::unavailable(error.to_string())).take_until(forward).boxed()
}
