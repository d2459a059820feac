//! Encodes and decodes gRPC frames. Each frame has a compression flag and a length, followed by the
//! message.

use bytes::{Buf, Bytes, BytesMut};
use flate2::bufread::GzDecoder;
use prost::Message;
use std::io::Read;

/// The size of a frame header, which consists of the compression flag and the length.
pub const HEAD_BYTES: usize = 5;

/// A framing error. The messages match those of the gRPC implementation that etcd uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FrameError {
    /// The message exceeds the size limit.
    TooLarge(String),
    /// The frame violates the protocol.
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

/// The size limit and compression of the messages in one direction of a call.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// Maximum message size, both before and after decompression.
    pub bytes_max: usize,
    /// True if messages may be compressed with gzip.
    pub gzip: bool,
}

impl Rules {
    /// Returns the end offset of the frame at the start of `bytes`, or `None` if its header is
    /// incomplete.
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

    /// Extracts and decompresses the message of a complete frame that [`Self::end`] has accepted.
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
    /// Consumes bytes from `piece` until a frame is complete, and returns that frame. A frame that
    /// lies within a single piece is not copied.
    pub fn take(&mut self, piece: &mut Bytes, rules: Rules) -> Result<Option<Bytes>, FrameError> {
        if self.partial.is_empty()
            && let Some(end) = rules.end(piece)?.filter(|end| *end <= piece.len())
        {
            return Ok(Some(piece.split_to(end)));
        }
        while !piece.is_empty() {
            let missing = rules.end(&self.partial)?.unwrap_or(HEAD_BYTES) - self.partial.len();
            // Reserve space for the whole piece, so that the header and the body need only one
            // allocation.
            self.partial.reserve(if self.partial.is_empty() { piece.len() } else { 0 });
            self.partial.extend_from_slice(&piece.split_to(missing.min(piece.len())));
            if rules.end(&self.partial)? == Some(self.partial.len()) {
                return Ok(Some(std::mem::take(&mut self.partial).freeze()));
            }
        }
        Ok(None)
    }

    /// Returns the size of the incomplete frame, if its header has arrived.
    #[must_use]
    pub fn announced_bytes(&self, rules: Rules) -> Option<usize> {
        rules.end(&self.partial).ok()?
    }

    /// Returns the number of buffered bytes of the incomplete frame.
    #[must_use]
    pub fn partial_bytes(&self) -> usize {
        self.partial.len()
    }
}

/// Returns the frame header for a message of this length, or `None` if it exceeds the gRPC limit of
/// 4 GiB.
#[must_use]
pub fn head(bytes: usize) -> Option<[u8; HEAD_BYTES]> {
    let [a, b, c, d] = u32::try_from(bytes).ok()?.to_be_bytes();
    Some([0, a, b, c, d])
}

/// Encodes a message as a frame. Returns `None` if it exceeds the gRPC limit of 4 GiB.
#[must_use]
pub fn try_encode(message: &impl Message) -> Option<Bytes> {
    let bytes = message.encoded_len();
    let head = head(bytes)?;
    let mut frame = Vec::with_capacity(HEAD_BYTES + bytes);
    frame.extend_from_slice(&head);
    message.encode_raw(&mut frame);
    Some(frame.into())
}

/// Encodes a message that is known to be within the gRPC size limit as a frame.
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
