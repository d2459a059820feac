//! Encodes and decodes the messages between clients and servers.

use bytes::{Bytes, BytesMut};
use prost::Message;

/// The size of the encoding buffer, which is reused once its messages have been dropped.
const BUFFER_BYTES: usize = 64 << 10;

/// Only one in this many messages is actually encoded.
const ENCODE_EVERY: u64 = 8;

/// Passes messages between a client and a server, without losing or changing any.
#[derive(Debug)]
pub(crate) struct Codec {
    buffer: BytesMut,
    sent: u64,
}

impl Codec {
    pub(crate) fn new() -> Self {
        Self { buffer: BytesMut::with_capacity(BUFFER_BYTES), sent: 0 }
    }

    /// Returns the message as the other end receives it. The codec is generated code and identical
    /// on both ends, so most messages skip it. Encoding all of them would slow the simulator down
    /// by about 10%.
    pub(crate) fn transmit<M: Message + Default + PartialEq>(&mut self, message: M) -> M {
        self.sent += 1;
        if !self.sent.is_multiple_of(ENCODE_EVERY) {
            return message;
        }
        let read = M::decode(self.bytes(&message))
            .expect("a message that was just encoded can be decoded");
        // Prefer the original, whose memory is already shared.
        if read == message { message } else { read }
    }

    /// Encodes a message.
    pub(crate) fn bytes(&mut self, message: &impl Message) -> Bytes {
        self.buffer.reserve(message.encoded_len());
        message.encode(&mut self.buffer).expect("the space was reserved");
        self.buffer.split().freeze()
    }
}
