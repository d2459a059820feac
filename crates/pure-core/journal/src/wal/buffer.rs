//! The write buffer that implements group commit.
//!
//! Syncing each record separately would limit a node to the sync rate of its disk. Instead, records
//! that arrive while a write is in flight are buffered and become the next write. A write takes
//! records in LSN order, as many as fit in the segment and in one disk operation (I34, I36).

use crate::format::record::{
    ALIGN, Record, RecordCipher, RecordLink, Seal, TRAILER_BYTES, encode_header,
};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::Lsn;
use base::limits::DISK_OP_BYTES_MAX;
use bytes::Bytes;

/// Bodies up to this size are copied next to their header, because the kernel handles one large
/// buffer faster than two small ones.
const COPY_BYTES_MAX: usize = 512;

/// The maximum number of bytes to preallocate for headers and copied bodies. This is about the size
/// of a write for a busy group.
const SCRATCH_BYTES: usize = 64 << 10;

static ZEROS: [u8; ALIGN] = [0; ALIGN];

/// The records that are waiting to be written, in LSN order.
#[derive(Debug)]
pub(crate) struct Buffer {
    queue: VecDeque<Record>,
    bytes: usize,
    /// The number of bytes that encryption may add to each record.
    overhead: usize,
}

impl Buffer {
    pub(crate) const fn new(is_encrypted: bool) -> Self {
        Self {
            queue: VecDeque::new(),
            bytes: 0,
            overhead: if is_encrypted { TRAILER_BYTES } else { 0 },
        }
    }

    pub(crate) fn push(&mut self, record: Record) {
        self.bytes += record.stored_bytes() + self.overhead;
        self.queue.push_back(record);
    }

    /// Returns the encoded size of all buffered records.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the encoded size of the oldest record, or `None` if the buffer is empty.
    pub(crate) fn next_bytes(&self) -> Option<usize> {
        self.queue.front().map(|it| it.stored_bytes() + self.overhead)
    }

    /// Removes and returns the oldest record if it fits in `free_bytes`.
    fn pop_within(&mut self, free_bytes: usize) -> Option<Record> {
        self.next_bytes().filter(|bytes| *bytes <= free_bytes)?;
        let record = self.queue.pop_front()?;
        self.bytes -= record.stored_bytes() + self.overhead;
        Some(record)
    }
}

/// The end of the hash chain, which the next record links to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tail {
    /// The LSN of the last record that was encoded.
    pub(crate) lsn: Lsn,
    /// The hash of that record's header.
    pub(crate) hash: u64,
}

/// A batch of encoded records that is written in a single disk operation.
#[derive(Debug, Default)]
pub(crate) struct WriteBatch {
    /// The buffers to write, in order.
    pub(crate) parts: Vec<Bytes>,
    /// The total size of `parts`.
    pub(crate) bytes: usize,
    /// The highest LSN in the batch.
    pub(crate) last: Lsn,
    /// The LSN of the last record that is not a watermark record, if there is one.
    pub(crate) last_data: Option<Lsn>,
    /// The durable LSN that is stored in each record of the batch.
    pub(crate) durable: Lsn,
}

impl WriteBatch {
    /// Encodes as many records from `buffer` as fit in one disk operation and in `free_bytes`,
    /// calling `note` for each.
    ///
    /// Headers are encoded here rather than on append, so that they contain the most recent durable
    /// LSN.
    pub(crate) fn fill(
        buffer: &mut Buffer,
        tail: &mut Tail,
        durable: Lsn,
        seal: &Seal,
        cipher: Option<&RecordCipher>,
        free_bytes: usize,
        note: &mut dyn FnMut(&Record),
    ) -> Self {
        let mut batch = Self { durable, last: tail.lsn, ..Self::default() };
        // Most bodies are small, and are copied into this single allocation.
        let mut scratch = Vec::with_capacity(buffer.bytes.min(free_bytes).min(SCRATCH_BYTES));
        let free_bytes = free_bytes.min(DISK_OP_BYTES_MAX);
        let mut nonce = None;
        while let Some(record) = buffer.pop_within(free_bytes - batch.bytes) {
            let durable = base::mutant!(TornWriteTakenForCorruption, durable, tail.lsn);
            let link = RecordLink { lsn: tail.lsn.next(), durable, prev_hash: tail.hash };
            tail.hash = match cipher {
                None => encode_header(&record, &link, seal, &mut scratch),
                Some(cipher) => {
                    let next = nonce
                        .map_or_else(|| cipher.first_nonce(&link), |it: u128| it.wrapping_add(1));
                    cipher.encode(&record, &link, seal, *nonce.insert(next), &mut scratch)
                }
            };

            tail.lsn = link.lsn;
            batch.last = link.lsn;
            note(&record);
            if !record.kind.is_watermark() {
                batch.last_data = Some(link.lsn);
            }
            batch.bytes += record.stored_bytes();
            let padding = record.body.len().next_multiple_of(ALIGN) - record.body.len();
            match cipher {
                None => batch.push_body(record.body, &mut scratch),
                Some(_) => batch.bytes += TRAILER_BYTES,
            }
            scratch.extend_from_slice(ZEROS.get(..padding).unwrap_or_default());
        }
        batch.push_part(scratch.into());
        batch
    }

    fn push_body(&mut self, body: Bytes, scratch: &mut Vec<u8>) {
        if body.len() <= COPY_BYTES_MAX {
            scratch.extend_from_slice(&body);
        } else {
            self.push_part(core::mem::take(scratch).into());
            self.push_part(body);
        }
    }

    fn push_part(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.parts.push(part);
        }
    }
}
