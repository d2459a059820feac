//! Encodes and decodes a range response incrementally, so that neither the sending nor the
//! receiving node holds all of it.
//!
//! The bytes are the same as those of a response that is encoded in one piece. Either node can
//! therefore work incrementally without the other one knowing.

use super::encode::RANGE;
use crate::read::scan::Scan;
use crate::store::pair::KeyValue;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Codec, Read, Reader, Writer, invalid};
use base::limits::ENTRY_BYTES_MAX;
use bytes::{Buf, Bytes};
use core::ops::ControlFlow;
use model::value::ValueNeeds;

/// The maximum number of pairs in a part. Parts are encoded in the event loop, and small pairs take
/// longer to encode than their size suggests.
const PART_PAIRS_MAX: usize = 8192;

/// An upper bound for the encoded size of a pair, whose key and value each arrived in an entry.
const PAIR_BYTES_MAX: usize = 2 * ENTRY_BYTES_MAX;

/// Encodes the response to a range query from a scan.
#[derive(Debug)]
pub struct ScanEncoder(Box<Scan>);

impl ScanEncoder {
    /// Appends everything that precedes the pairs to `out`.
    pub fn new(scan: Box<Scan>, out: &mut Vec<u8>) -> Self {
        out.put_varint(scan.revision().0);
        true.put(out);
        out.put_u8(RANGE);
        out.put_varint(scan.left());
        Self(scan)
    }

    /// Appends pairs to `out` until their size reaches `bytes`. Breaks once the response is
    /// complete.
    ///
    /// # Errors
    /// Returns the large values that have to be loaded first. Nothing is appended.
    pub fn put_part(
        &mut self,
        bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<ControlFlow<()>, ValueNeeds> {
        self.0.next_part_of(bytes as u64, PART_PAIRS_MAX)?.iter().for_each(|kv| kv.put(out));
        if self.0.left() > 0 {
            return Ok(ControlFlow::Continue(()));
        }
        self.0.more().put(out);
        out.put_varint(self.0.count());
        Ok(ControlFlow::Break(()))
    }
}

/// Decodes the response to a range query from parts, which may end anywhere.
#[derive(Debug)]
pub(crate) struct RangeDecoder {
    pub(crate) revision: Revision,
    /// The number of pairs that have not been decoded yet.
    left: u64,
    input: Bytes,
}

/// The next element of a range response.
#[derive(Debug)]
pub(crate) enum Decoded {
    Pair(KeyValue),
    /// The fields that follow the last pair. See [`crate::RangeResult`].
    End {
        more: bool,
        count: u64,
    },
}

impl RangeDecoder {
    /// Starts decoding from the first part, which must include everything that precedes the pairs.
    pub(crate) fn new(first: Bytes) -> Read<Self> {
        let mut reader = Reader::new(first.clone());
        let revision = Revision(reader.varint()?);
        let is_ok = bool::take(&mut reader)?;
        let kind = reader.u8()?;
        if !is_ok || kind != RANGE {
            return invalid("result kind", kind);
        }
        let left = reader.varint()?;
        Ok(Self { revision, left, input: first.slice(first.len() - reader.left()..) })
    }

    /// Appends the next part to the input.
    pub(crate) fn extend(&mut self, part: Bytes) {
        self.input =
            if self.input.is_empty() { part } else { [&*self.input, &*part].concat().into() };
    }

    /// Returns the next element, or `None` if another part is needed.
    pub(crate) fn decode(&mut self) -> Read<Option<Decoded>> {
        let mut reader = Reader::new(self.input.clone());
        let decoded = match self.left {
            0 => Codec::take(&mut reader).map(|(more, count)| Decoded::End { more, count }),
            _ => KeyValue::take(&mut reader).map(Decoded::Pair),
        };
        if decoded.is_err() && self.input.len() <= PAIR_BYTES_MAX {
            // Release the part, of which only the start of one pair is left.
            self.input = Bytes::copy_from_slice(&self.input);
            return Ok(None);
        }
        self.input.advance(self.input.len() - reader.left());
        self.left = self.left.saturating_sub(1);
        decoded.map(Some)
    }
}
