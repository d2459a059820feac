//! One gRPC codec for all messages.
//!
//! tonic is generic over the messages of a call, so with its own codec every method compiles another copy of its whole
//! stack. With this codec there is one copy, and a method adds only the encoding and decoding of its messages.

use prost::Message;
use prost::bytes::{Buf, Bytes};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Response, Status};

/// A message of any type that is about to be sent.
pub type Outgoing = Box<dyn Encode>;

/// The part of [`Message`] that a trait object can have.
pub trait Encode: Send + Sync {
    /// Appends the message in Protocol Buffers' encoding.
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), prost::EncodeError>;
}

impl<M: Message> Encode for M {
    fn encode_to(&self, buffer: &mut EncodeBuf<'_>) -> Result<(), prost::EncodeError> {
        self.encode(buffer)
    }
}

/// Erases the type of a message.
pub fn outgoing<M: Message + 'static>(message: M) -> Outgoing {
    Box::new(message)
}

/// Decodes the message of a response. A malformed one is `INTERNAL`, as gRPC's table of status codes demands.
pub fn decode_response<M: Message + Default>(
    response: Response<Bytes>,
) -> Result<Response<M>, Status> {
    let (metadata, bytes, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, M::decode(bytes).map_err(internal)?, extensions))
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

/// Sends [`Outgoing`] messages, and receives messages as their bytes.
#[derive(Clone, Copy, Debug)]
pub struct AnyCodec;

impl Codec for AnyCodec {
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

impl Encoder for AnyCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode_to(buffer).map_err(internal)
    }
}

impl Decoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
