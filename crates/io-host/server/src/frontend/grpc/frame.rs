//! Wraps `ingress::frame` to read and write a call's gRPC frames, and converts framing errors into
//! gRPC statuses.

use super::content::ENCODING;
use crate::bounds::UNAUTHENTICATED_MESSAGE_BYTES_MAX;
use api::etcd::error::{Code, Status};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use ingress::frame::{self, FrameError, Reassembler, Rules};
use prost::Message;

pub(crate) use ingress::frame::HEAD_BYTES;

/// The size limit and compression of a call's request messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageRules(pub(crate) Rules);

impl MessageRules {
    /// Reads the compression from the call's headers.
    pub(crate) fn of(headers: &HeaderMap, bytes_max: usize) -> Result<Self, Status> {
        match headers.get(ENCODING).map(HeaderValue::as_bytes) {
            None | Some(b"identity") => Ok(Self(Rules { bytes_max, gzip: false })),
            Some(b"gzip") => Ok(Self(Rules { bytes_max, gzip: true })),
            Some(other) => {
                let other = String::from_utf8_lossy(other);
                let why = format!("Content is compressed with `{other}` which isn't supported");
                Err(Status::new(Code::Unimplemented, why))
            }
        }
    }

    /// See [`Rules::message`].
    pub(crate) fn message(self, frame: Bytes) -> Result<Bytes, Status> {
        self.0.message(frame).map_err(|why| self.status(why))
    }

    pub(super) fn status(self, why: FrameError) -> Status {
        match why {
            // Give an unauthenticated caller the same error as for a small request, because that
            // error makes clients log in.
            FrameError::TooLarge(_) if self.0.bytes_max == UNAUTHENTICATED_MESSAGE_BYTES_MAX => {
                Status::USER_EMPTY
            }
            FrameError::TooLarge(why) => Status::new(Code::ResourceExhausted, why),
            FrameError::Malformed(why) => internal(why),
        }
    }
}

/// Holds the single message of a unary call.
#[derive(Debug, Default)]
pub(crate) struct MessageBuffer {
    reassembler: Reassembler,
    whole: Option<Bytes>,
}

impl MessageBuffer {
    /// Appends a chunk of the request body. Errors are detected immediately, so the buffer never
    /// exceeds the message size limit.
    pub(crate) fn push(&mut self, mut piece: Bytes, rules: MessageRules) -> Result<(), Status> {
        if self.whole.is_none() {
            self.whole =
                self.reassembler.take(&mut piece, rules.0).map_err(|why| rules.status(why))?;
        }
        match piece.is_empty() {
            true => Ok(()),
            false => Err(internal("received more than one message in a unary call".into())),
        }
    }

    /// Returns the number of bytes received so far.
    pub(crate) fn bytes(&self) -> usize {
        self.whole.as_ref().map_or(self.reassembler.partial_bytes(), Bytes::len)
    }

    /// Returns the size of the message if it is incomplete and its header has arrived, or else
    /// zero.
    pub(crate) fn announced_bytes(&self, rules: MessageRules) -> usize {
        self.reassembler.announced_bytes(rules.0).unwrap_or(0)
    }

    /// Returns the message after the client has ended the stream.
    pub(crate) fn finish(self, rules: MessageRules) -> Result<Bytes, Status> {
        match self.whole {
            Some(whole) => rules.message(whole),
            None if self.bytes() == 0 => Err(internal("unary call ended without a message".into())),
            None => Err(internal("unexpected EOF".into())),
        }
    }
}

/// Decodes a request message.
pub(crate) fn decoded<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(undecodable)
}

fn undecodable(why: prost::DecodeError) -> Status {
    internal(format!("grpc: error unmarshalling request: {why}"))
}

/// Returns the error for a protocol violation.
pub(crate) fn internal(why: String) -> Status {
    Status::new(Code::Internal, why)
}

/// Returns the frame header for a message of this length.
pub(crate) fn head(bytes: usize) -> Result<[u8; HEAD_BYTES], Status> {
    frame::head(bytes).ok_or_else(beyond_limit)
}

/// Encodes a message.
pub(crate) fn outgoing(message: &impl Message) -> Result<Bytes, Status> {
    frame::try_encode(message).ok_or_else(beyond_limit)
}

fn beyond_limit() -> Status {
    internal("the response exceeds the gRPC limit of 4 GiB; request fewer keys".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    const MESSAGE_BYTES_MAX: usize = 2 << 20;
    const PLAIN: MessageRules = MessageRules(Rules { bytes_max: MESSAGE_BYTES_MAX, gzip: false });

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
            let rejected = read(pieces).unwrap_err();
            assert_eq!(rejected.code, code, "{pieces:?}");
            assert!(rejected.text.contains(text), "{rejected:?}");
        }
    }

    #[test]
    fn the_limit_applies_after_decompression() {
        let read = |bytes: usize, bytes_max| {
            let mut frame = vec![1, 0, 0, 0, 0];
            let message = vec![7; bytes];
            let mut gzip = flate2::bufread::GzEncoder::new(&*message, flate2::Compression::fast());
            gzip.read_to_end(&mut frame).unwrap();
            MessageRules(Rules { bytes_max, gzip: true }).message(frame.into())
        };
        assert_eq!(read(9000, 9000), Ok(vec![7; 9000].into()));
        assert_eq!(read(9001, 9000).unwrap_err().code, Code::ResourceExhausted);
        assert_eq!(read(9000, UNAUTHENTICATED_MESSAGE_BYTES_MAX), Err(Status::USER_EMPTY));
    }

    #[test]
    fn outgoing_frame_round_trips() {
        let message = proto::etcdserverpb::PutRequest { key: "k".into(), ..Default::default() };
        let mut incoming = MessageBuffer::default();
        let frame = outgoing(&message).unwrap();
        incoming.push(frame, PLAIN).unwrap();
        assert_eq!(incoming.finish(PLAIN).unwrap(), message.encode_to_vec());
    }
}
