//! Encodes and decodes gRPC frames: a flag and a length before each message, which may be compressed.

use super::content::ENCODING;
use crate::config::bounds::STRANGER_MESSAGE_BYTES_MAX;
use api::etcd::error::{Code, Status};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use http::{HeaderMap, HeaderValue};
use prost::Message;
use std::io::Read;

/// A flag and a length.
pub(crate) const HEAD_BYTES: usize = 5;

/// What the request messages of one call may be.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageRules {
    /// Applies before and after decompression.
    pub(crate) bytes_max: usize,
    gzip: bool,
}

impl MessageRules {
    /// Reads the compression from the call's headers.
    pub(crate) fn of(headers: &HeaderMap, bytes_max: usize) -> Result<Self, Status> {
        match headers.get(ENCODING).map(HeaderValue::as_bytes) {
            None | Some(b"identity") => Ok(Self { bytes_max, gzip: false }),
            Some(b"gzip") => Ok(Self { bytes_max, gzip: true }),
            Some(other) => {
                let other = String::from_utf8_lossy(other);
                let why = format!("Content is compressed with `{other}` which isn't supported");
                Err(Status { code: Code::Unimplemented, text: why.into() })
            }
        }
    }

    /// Where the frame at the start of `bytes` ends, as soon as that is known.
    pub(crate) fn end(self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let &[flag, a, b, c, d, ..] = bytes else { return Ok(None) };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        match flag {
            1 if !self.gzip => {
                Err(internal("grpc: compressed flag set with identity or empty encoding".into()))
            }
            2.. => Err(internal(format!("grpc: received unexpected payload format {flag}"))),
            _ if length > self.bytes_max => Err(self.too_large("message", length)),
            _ => Ok(Some(HEAD_BYTES + length)),
        }
    }

    /// The message in a whole frame that [`Self::end`] has accepted.
    pub(crate) fn message(self, mut frame: Bytes) -> Result<Bytes, Status> {
        let is_compressed = frame.first() == Some(&1);
        frame.advance(HEAD_BYTES);
        if !is_compressed {
            return Ok(frame);
        }
        let mut message = Vec::new();
        let read =
            GzDecoder::new(&*frame).take(self.bytes_max as u64 + 1).read_to_end(&mut message);
        match read {
            Err(why) => Err(internal(format!("grpc: failed to decompress the message: {why}"))),
            Ok(length) if length > self.bytes_max => {
                Err(self.too_large("message after decompression", length))
            }
            Ok(_) => {
                message.shrink_to_fit();
                Ok(message.into())
            }
        }
    }

    fn too_large(self, what: &str, length: usize) -> Status {
        // A stranger gets the error that a smaller request would get, at which clients log in.
        if self.bytes_max == STRANGER_MESSAGE_BYTES_MAX {
            return Status::USER_EMPTY;
        }
        let why =
            format!("grpc: received {what} larger than max ({length} vs. {})", self.bytes_max);
        Status { code: Code::ResourceExhausted, text: why.into() }
    }
}

/// Reassembles the single message of a unary call.
#[derive(Debug, Default)]
pub(crate) struct MessageBuffer {
    /// The first piece, which is nearly always the whole message.
    first: Bytes,
    /// All pieces, if there are more.
    all: BytesMut,
}

impl MessageBuffer {
    /// Appends a piece. Errors are detected at once, so that the buffer stays within the message limit.
    pub(crate) fn push(&mut self, piece: Bytes, rules: MessageRules) -> Result<(), Status> {
        if self.first.is_empty() {
            self.first = piece;
        } else if !piece.is_empty() {
            if self.all.is_empty() {
                self.all.extend_from_slice(&self.first);
            }
            self.all.extend_from_slice(&piece);
        }
        match rules.end(self.so_far())? {
            Some(end) if self.so_far().len() > end => {
                Err(internal("more than one message in a unary call".into()))
            }
            _ => Ok(()),
        }
    }

    /// The bytes that have arrived.
    pub(crate) fn so_far(&self) -> &[u8] {
        if self.all.is_empty() { &self.first } else { &self.all }
    }

    /// Returns the message after the client has ended the stream.
    pub(crate) fn finish(self, rules: MessageRules) -> Result<Bytes, Status> {
        let end = rules.end(self.so_far())?.unwrap_or(usize::MAX);
        let whole = if self.all.is_empty() { self.first } else { self.all.freeze() };
        match whole.len() {
            0 => Err(internal("a unary call without a message".into())),
            length if length == end => rules.message(whole),
            _ => Err(internal("unexpected EOF".into())),
        }
    }
}

/// Decodes a request message.
pub(crate) fn decoded<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|why| internal(format!("grpc: error unmarshalling request: {why}")))
}

/// The error for a protocol violation.
pub(crate) fn internal(why: String) -> Status {
    Status { code: Code::Internal, text: why.into() }
}

/// The prefix of a message of this length.
pub(crate) fn head(bytes: usize) -> Result<[u8; HEAD_BYTES], Status> {
    let length = u32::try_from(bytes).map_err(|_| {
        internal("the response exceeds gRPC's limit of 4 GiB; request fewer keys".into())
    })?;
    let [a, b, c, d] = length.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// The frame of an encoded message.
pub(crate) fn framed(message: &[u8]) -> Result<Bytes, Status> {
    Ok([&head(message.len())?, message].concat().into())
}

/// Encodes a message and splits it off `buffer`, so that small messages share an allocation.
pub(crate) fn outgoing(message: &impl Message, buffer: &mut BytesMut) -> Result<Bytes, Status> {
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

    const MESSAGE_BYTES_MAX: usize = 2 << 20;
    const PLAIN: MessageRules = MessageRules { bytes_max: MESSAGE_BYTES_MAX, gzip: false };

    fn read(pieces: &[&'static [u8]]) -> Result<Bytes, Status> {
        let mut incoming = MessageBuffer::default();
        for piece in pieces {
            incoming.push(Bytes::from_static(piece), PLAIN)?;
        }
        incoming.finish(PLAIN)
    }

    #[test]
    fn message_is_reassembled_from_chunks() {
        let whole: &[&[u8]] = &[b"\0\0\0\0\x03abc"];
        let pieces: &[&[u8]] = &[b"\0\0", b"", b"\0\0\x03a", b"b", b"c"];
        for pieces in [whole, pieces] {
            assert_eq!(read(pieces), Ok(Bytes::from_static(b"abc")));
        }
        assert_eq!(read(&[b"\0\0\0\0\0"]), Ok(Bytes::new()));
    }

    #[test]
    fn malformed_frames_get_specific_errors() {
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
    fn the_limit_applies_after_decompression() {
        let read = |bytes: usize, bytes_max| {
            let mut frame = vec![1, 0, 0, 0, 0];
            let message = vec![7; bytes];
            let mut gzip = flate2::bufread::GzEncoder::new(&*message, flate2::Compression::fast());
            gzip.read_to_end(&mut frame).unwrap();
            MessageRules { bytes_max, gzip: true }.message(frame.into())
        };
        assert_eq!(read(9000, 9000), Ok(vec![7; 9000].into()));
        assert_eq!(read(9001, 9000).unwrap_err().code, Code::ResourceExhausted);
        assert_eq!(read(9000, STRANGER_MESSAGE_BYTES_MAX), Err(Status::USER_EMPTY));
    }

    #[test]
    fn outgoing_frame_round_trips() {
        let message = proto::etcdserverpb::PutRequest { key: "k".into(), ..Default::default() };
        let mut incoming = MessageBuffer::default();
        let frame = outgoing(&message, &mut BytesMut::new()).unwrap();
        incoming.push(frame, PLAIN).unwrap();
        assert_eq!(incoming.finish(PLAIN).unwrap(), message.encode_to_vec());
    }
}
