//! Encodes and decodes gRPC frames: a flag and a length before each message.

use api::etcd::error::{Code, Status};
use base::limits::{REQUEST_BYTES_MAX, REQUEST_OVERHEAD_BYTES_MAX};
use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

/// The maximum size of a request on the wire.
pub(super) const MESSAGE_BYTES_MAX: usize = REQUEST_BYTES_MAX + REQUEST_OVERHEAD_BYTES_MAX;

/// A flag and a length.
pub(super) const HEAD_BYTES: usize = 5;

/// Reassembles the single message of a unary call.
#[derive(Debug, Default)]
pub(super) struct MessageBuffer {
    /// The first piece, which is nearly always the whole message.
    first: Bytes,
    /// All pieces, if there are more.
    all: BytesMut,
}

impl MessageBuffer {
    /// Appends a piece. Errors are detected at once, so that the buffer stays within the message limit.
    pub(super) fn push(&mut self, piece: Bytes) -> Result<(), Status> {
        if self.first.is_empty() {
            self.first = piece;
        } else if !piece.is_empty() {
            if self.all.is_empty() {
                self.all.extend_from_slice(&self.first);
            }
            self.all.extend_from_slice(&piece);
        }
        self.end().map(|_| ())
    }

    /// Returns the message after the client has ended the stream.
    pub(super) fn finish(self) -> Result<Bytes, Status> {
        let end = self.end()?.unwrap_or(usize::MAX);
        let whole = if self.all.is_empty() { self.first } else { self.all.freeze() };
        match whole.len() {
            0 => Err(internal("a unary call without a message".into())),
            length if length == end => Ok(whole.slice(HEAD_BYTES..)),
            _ => Err(internal("unexpected EOF".into())),
        }
    }

    /// Where the message ends, as soon as that is known.
    fn end(&self) -> Result<Option<usize>, Status> {
        let so_far: &[u8] = if self.all.is_empty() { &self.first } else { &self.all };
        let &[flag, a, b, c, d, ref body @ ..] = so_far else { return Ok(None) };
        check_flag(flag)?;
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(too_large(length));
        }
        if body.len() > length {
            return Err(internal("more than one message in a unary call".into()));
        }
        Ok(Some(HEAD_BYTES + length))
    }
}

/// Rejects the compressed flag: calls that declare compression go through tonic.
fn check_flag(flag: u8) -> Result<(), Status> {
    match flag {
        0 => Ok(()),
        1 => Err(internal("grpc: compressed flag set with identity or empty encoding".into())),
        _ => Err(internal(format!("grpc: received unexpected payload format {flag}"))),
    }
}

fn too_large(length: usize) -> Status {
    let why = format!("grpc: received message larger than max ({length} vs. {MESSAGE_BYTES_MAX})");
    Status { code: Code::ResourceExhausted, text: why.into() }
}

/// The error for a protocol violation.
pub(super) fn internal(why: String) -> Status {
    Status { code: Code::Internal, text: why.into() }
}

/// The prefix of a message of this length.
pub(super) fn head(bytes: usize) -> Result<[u8; HEAD_BYTES], Status> {
    let length = u32::try_from(bytes)
        .map_err(|_| internal("the answer is larger than a message can be".into()))?;
    let [a, b, c, d] = length.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// Encodes a message and splits it off `buffer`, so that small messages share an allocation.
pub(super) fn outgoing(message: &impl Message, buffer: &mut BytesMut) -> Result<Bytes, Status> {
    let bytes = message.encoded_len();
    let head = head(bytes)?;
    buffer.reserve(HEAD_BYTES + bytes);
    buffer.put_slice(&head);
    message.encode_raw(buffer);
    Ok(buffer.split().freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pieces: &[&'static [u8]]) -> Result<Bytes, Status> {
        let mut incoming = MessageBuffer::default();
        for piece in pieces {
            incoming.push(Bytes::from_static(piece))?;
        }
        incoming.finish()
    }

    #[test]
    fn a_message_may_come_in_any_pieces() {
        let whole: &[&[u8]] = &[b"\0\0\0\0\x03abc"];
        let pieces: &[&[u8]] = &[b"\0\0", b"", b"\0\0\x03a", b"b", b"c"];
        for pieces in [whole, pieces] {
            assert_eq!(read(pieces), Ok(Bytes::from_static(b"abc")));
        }
        assert_eq!(read(&[b"\0\0\0\0\0"]), Ok(Bytes::new()));
    }

    #[test]
    fn what_is_no_message_is_named() {
        type Row = (&'static [&'static [u8]], Code, &'static str);
        let table: [Row; 7] = [
            (&[], Code::Internal, "without a message"),
            (&[b"\0\0"], Code::Internal, "unexpected EOF"),
            (&[b"\0\0\0\0\x04abc"], Code::Internal, "unexpected EOF"),
            (&[b"\0\0\0\0\x01ab"], Code::Internal, "more than one message"),
            (&[b"\x01\0\0\0\x01a"], Code::Internal, "compressed flag"),
            (&[b"\x02\0\0\0\x01a"], Code::Internal, "payload format 2"),
            (&[b"\0\xff\xff\xff\xff"], Code::ResourceExhausted, "(4294967295 vs. 2097152)"),
        ];
        for (pieces, code, text) in table {
            let refused = read(pieces).unwrap_err();
            assert_eq!(refused.code, code, "{pieces:?}");
            assert!(refused.text.contains(text), "{refused:?}");
        }
    }

    #[test]
    fn what_goes_out_can_be_read() {
        let message =
            api::etcd::wire::etcdserverpb::PutRequest { key: "k".into(), ..Default::default() };
        let mut incoming = MessageBuffer::default();
        let frame = outgoing(&message, &mut BytesMut::new()).unwrap();
        incoming.push(frame).unwrap();
        assert_eq!(incoming.finish().unwrap(), message.encode_to_vec());
    }
}
