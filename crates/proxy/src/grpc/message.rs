//! Reads length-prefixed messages from an HTTP/2 stream, and charges them as they arrive.

use crate::bounds::{REQUEST_BYTES_MAX, TRANSFER_TIMEOUT};
use crate::budget::{Account, Charge};
use bytes::{BufMut, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use h2::RecvStream;
use http::HeaderMap;
use std::io::Read;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::Status;

/// The compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// One message with its prefix.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) bytes: Bytes,
    pub(crate) charge: Charge,
}

/// The messages of one direction of a call.
#[derive(Debug)]
pub(crate) struct Messages {
    body: RecvStream,
    bytes_max: usize,
    /// Received, and not looked at yet.
    unread: Bytes,
    /// The start of a message that spans several pieces.
    partial: BytesMut,
    charge: Charge,
}

/// Encodes a message with its prefix.
pub(crate) fn encode(message: &impl prost::Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode_raw(&mut bytes);
    bytes.freeze()
}

/// The error for a stream that was reset, or whose connection ended.
pub(crate) fn broken(why: &h2::Error) -> Status {
    Status::unavailable(format!("trimaran proxy: the connection to a member failed: {why}"))
}

impl Frame {
    /// The message without its prefix, decompressed.
    pub(crate) fn message(&self) -> Result<Bytes, Status> {
        let message = self.bytes.slice(self.bytes.len().min(PREFIX_BYTES)..);
        if self.bytes.first().is_none_or(|flag| *flag == 0) {
            return Ok(message);
        }
        let mut plain = Vec::new();
        match GzDecoder::new(&*message).take(REQUEST_BYTES_MAX as u64 + 1).read_to_end(&mut plain) {
            Ok(..=REQUEST_BYTES_MAX) => Ok(plain.into()),
            Ok(length) => Err(too_large(length, REQUEST_BYTES_MAX)),
            Err(why) => {
                Err(Status::internal(format!("grpc: failed to decompress the message: {why}")))
            }
        }
    }

    pub(crate) fn decode<M: prost::Message + Default>(&self) -> Result<M, Status> {
        M::decode(self.message()?).map_err(|why| Status::internal(why.to_string()))
    }
}

impl Messages {
    pub(crate) fn new(body: RecvStream, bytes_max: usize, account: &Arc<Account>) -> Self {
        let (unread, partial) = Default::default();
        Self { body, bytes_max, unread, partial, charge: account.nothing() }
    }

    /// Charges further messages to another account.
    pub(crate) fn charge_to(&mut self, account: &Arc<Account>) {
        self.charge = account.nothing();
    }

    /// The next message; `None` at the end. It is cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, Status> {
        loop {
            if let Some(bytes) = self.split()? {
                let next = self.charge.account.nothing();
                return Ok(Some(Frame {
                    bytes,
                    charge: std::mem::replace(&mut self.charge, next),
                }));
            }
            match self.body.data().await {
                Some(piece) => self.unread = piece.map_err(|why| broken(&why))?,
                None if self.partial.is_empty() => return Ok(None),
                None => return Err(Status::internal("grpc: the call ended inside a message")),
            }
            let _ = self.body.flow_control().release_capacity(self.unread.len());
        }
    }

    /// The only message of a request.
    pub(crate) async fn only(mut self) -> Result<Frame, Status> {
        let read = async {
            match (self.next().await?, self.next().await?) {
                (Some(frame), None) => Ok(frame),
                _ => Err(Status::internal("grpc: the call needs exactly one request message")),
            }
        };
        let late =
            |_| Status::deadline_exceeded("trimaran proxy: the request did not arrive in time");
        timeout(TRANSFER_TIMEOUT, read).await.map_err(late)?
    }

    /// The trailers, after the last message.
    pub(crate) async fn trailers(&mut self) -> Result<Option<HeaderMap>, Status> {
        self.body.trailers().await.map_err(|why| broken(&why))
    }

    /// Takes one whole message from what was received. One that arrived in one piece is not copied.
    fn split(&mut self) -> Result<Option<Bytes>, Status> {
        if self.partial.is_empty()
            && let Some(end) = self.end(&self.unread)?.filter(|end| *end <= self.unread.len())
        {
            self.charge.grow(end)?;
            return Ok(Some(self.unread.split_to(end)));
        }
        while !self.unread.is_empty() {
            let missing = self.end(&self.partial)?.unwrap_or(PREFIX_BYTES) - self.partial.len();
            let piece = self.unread.split_to(missing.min(self.unread.len()));
            self.charge.grow(piece.len())?;
            self.partial.extend_from_slice(&piece);
            if self.end(&self.partial)? == Some(self.partial.len()) {
                return Ok(Some(std::mem::take(&mut self.partial).freeze()));
            }
        }
        Ok(None)
    }

    /// Where the message at the start of `bytes` ends, once its prefix is there.
    fn end(&self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let &[_, a, b, c, d, ..] = bytes else { return Ok(None) };
        match u32::from_be_bytes([a, b, c, d]) as usize {
            length if length > self.bytes_max => Err(too_large(length, self.bytes_max)),
            length => Ok(Some(PREFIX_BYTES + length)),
        }
    }
}

fn too_large(length: usize, bytes_max: usize) -> Status {
    let text = format!("grpc: received message larger than max ({length} vs. {bytes_max})");
    Status::resource_exhausted(text)
}
