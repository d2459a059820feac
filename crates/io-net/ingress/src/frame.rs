//! Encodes and decodes gRPC frames: a flag and a length before each message, which may be compressed.

use bytes::{Buf, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use prost::Message;
use std::io::Read;

/// A flag and a length.
pub const HEAD_BYTES: usize = 5;

/// What is wrong with a frame, in the words of gRPC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FrameError {
    /// Its message exceeds the limit.
    TooLarge(String),
    /// It violates the protocol.
    Malformed(String),
}

impl From<FrameError> for tonic::Status {
    fn from(why: FrameError) -> Self {
        match why {
            FrameError::TooLarge(text) => Self::resource_exhausted(text),
            FrameError::Malformed(text) => Self::internal(text),
        }
    }
}

/// What the messages in one direction of a call may be.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// Applies before and after decompression.
    pub bytes_max: usize,
    /// Whether a message may be compressed.
    pub gzip: bool,
}

impl Rules {
    /// Where the frame at the start of `bytes` ends, as soon as that is known.
    pub fn end(self, bytes: &[u8]) -> Result<Option<usize>, FrameError> {
        let &[flag, a, b, c, d, ..] = bytes else { return Ok(None) };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        let violation = match flag {
            1 if !self.gzip => "grpc: compressed flag set with identity or empty encoding".into(),
            2.. => format!("grpc: received unexpected payload format {flag}"),
            _ if length > self.bytes_max => return Err(self.too_large("message", length)),
            _ => return Ok(Some(HEAD_BYTES + length)),
        };
        Err(FrameError::Malformed(violation))
    }

    /// The message in a whole frame that [`Self::end`] has accepted.
    pub fn message(self, mut frame: Bytes) -> Result<Bytes, FrameError> {
        let is_compressed = frame.first() == Some(&1);
        frame.advance(HEAD_BYTES.min(frame.len()));
        if !is_compressed {
            return Ok(frame);
        }
        let mut message = Vec::new();
        match GzDecoder::new(&*frame).take(self.bytes_max as u64 + 1).read_to_end(&mut message) {
            Err(why) => {
                Err(FrameError::Malformed(format!("grpc: failed to decompress the message: {why}")))
            }
            Ok(length) if length > self.bytes_max => {
                Err(self.too_large("message after decompression", length))
            }
            Ok(_) => {
                message.shrink_to_fit();
                Ok(message.into())
            }
        }
    }

    fn too_large(self, what: &str, length: usize) -> FrameError {
        let max = self.bytes_max;
        FrameError::TooLarge(format!("grpc: received {what} larger than max ({length} vs. {max})"))
    }
}

/// Reassembles frames from the pieces in which they arrive.
#[derive(Debug, Default)]
pub struct Reassembler {
    /// The start of a frame that spans several pieces.
    partial: BytesMut,
}

impl Reassembler {
    /// Takes bytes from `piece` until a frame is whole. One that is in a single piece is not copied.
    pub fn take(&mut self, piece: &mut Bytes, rules: Rules) -> Result<Option<Bytes>, FrameError> {
        if self.partial.is_empty()
            && let Some(end) = rules.end(piece)?.filter(|end| *end <= piece.len())
        {
            return Ok(Some(piece.split_to(end)));
        }
        while !piece.is_empty() {
            let missing = rules.end(&self.partial)?.unwrap_or(HEAD_BYTES) - self.partial.len();
            // Room for the whole piece, so that the head and the rest need one allocation.
            self.partial.reserve(if self.partial.is_empty() { piece.len() } else { 0 });
            self.partial.extend_from_slice(&piece.split_to(missing.min(piece.len())));
            if rules.end(&self.partial)? == Some(self.partial.len()) {
                return Ok(Some(std::mem::take(&mut self.partial).freeze()));
            }
        }
        Ok(None)
    }

    /// The bytes of the frame that is not whole yet.
    #[must_use]
    pub fn partial_bytes(&self) -> usize {
        self.partial.len()
    }
}

/// The head of a frame for a message of this length; `None` beyond gRPC's limit of 4 GiB.
#[must_use]
pub fn head(bytes: usize) -> Option<[u8; HEAD_BYTES]> {
    let [a, b, c, d] = u32::try_from(bytes).ok()?.to_be_bytes();
    Some([0, a, b, c, d])
}

/// The frame of a message. `None` as for [`head`].
#[must_use]
pub fn try_encode(message: &impl Message) -> Option<Bytes> {
    let bytes = message.encoded_len();
    let head = head(bytes)?;
    let mut frame = Vec::with_capacity(HEAD_BYTES + bytes);
    frame.extend_from_slice(&head);
    message.encode_raw(&mut frame);
    Some(frame.into())
}

/// The frame of a message that is known to be within gRPC's limit.
#[must_use]
pub fn encode(message: &impl Message) -> Bytes {
    try_encode(message).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_reassembled_from_pieces_of_any_size() {
        let frames = ["first", "", "third"].map(|text| encode(&text.to_owned()));
        let rules = Rules { bytes_max: 7, gzip: false };
        for size in 1..30 {
            let mut reassembler = Reassembler::default();
            let mut found = Vec::new();
            for mut piece in frames.concat().chunks(size).map(Bytes::copy_from_slice) {
                found.extend(std::iter::from_fn(|| reassembler.take(&mut piece, rules).unwrap()));
            }
            assert_eq!(found, frames, "{size}");
        }
    }
}
