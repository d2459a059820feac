//! A single, type-erased gRPC codec for all messages.
//!
//! tonic is generic over the message types of a call, so with the default codec its entire stack is
//! compiled again for every method. With this codec, the stack is compiled once, and each method
//! only adds the code to encode and decode its messages.

use prost::Message;
use prost::bytes::{Buf, Bytes};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Response, Status};

/// A type-erased outgoing message.
pub type Outgoing = Box<dyn Encode>;

/// The subset of [`Message`] that can be used as a trait object.
pub trait Encode: Send + Sync {
    /// Appends the Protocol Buffers encoding of the message to `buffer`.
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

/// Decodes a response message. A malformed message results in `INTERNAL`, as required by the gRPC
/// status code specification.
pub fn decode_response<M: Message + Default>(
    response: Response<Bytes>,
) -> Result<Response<M>, Status> {
    let (metadata, bytes, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, M::decode(bytes).map_err(internal)?, extensions))
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

/// A codec that encodes [`Outgoing`] messages and returns incoming messages as raw bytes.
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
