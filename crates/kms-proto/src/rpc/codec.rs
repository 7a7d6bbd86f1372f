//! A codec for messages of any type.

use prost::bytes::{Buf as _, Bytes};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// A Protocol Buffers message.
pub(crate) trait Message: prost::Message + Default + 'static {}

impl<M: prost::Message + Default + 'static> Message for M {}

/// Writes a message into tonic's buffer.
pub(super) type Outgoing = Box<dyn FnOnce(&mut EncodeBuf<'_>) -> Result<(), prost::EncodeError> + Send + Sync>;

pub(super) fn outgoing(message: impl Message) -> Outgoing {
    Box::new(move |buffer| message.encode(buffer))
}

/// Decodes a received message. gRPC prescribes the code `INTERNAL` for a malformed one.
pub(super) fn incoming<M: Message>(bytes: Bytes) -> tonic::Result<M> {
    M::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

/// Encodes an [`Outgoing`] message, and leaves a received one as bytes for [`incoming`].
pub(super) struct Untyped;

impl Codec for Untyped {
    type Encode = Outgoing;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Untyped {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, write: Outgoing, buffer: &mut EncodeBuf<'_>) -> tonic::Result<()> {
        write(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Untyped {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> tonic::Result<Option<Bytes>> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
