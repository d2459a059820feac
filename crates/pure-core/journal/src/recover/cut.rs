//! Erases the remains of a torn write before the log accepts new records.
//!
//! A torn write can contain intact records after the point where the log ends. They are overwritten
//! with zeros, so that they can never become part of the log again.
//!
//! Only bytes that could be mistaken for a record need to be zeroed. Only the last write before a
//! crash can be torn, its size is bounded, and headers from another generation are never accepted.
//! The rest of a recycled file can therefore keep its old contents.
//!
//! A crash during this step is harmless. The next recovery finds the same end of the log, or a
//! later one that follows a record that really was written, and erases the rest again.

use crate::disk::{Disk, DiskError, DiskOp};
use crate::format::record::{ALIGN, HEADER_BYTES, Seal, is_zero, starts_like_header};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use base::limits::DISK_OP_BYTES_MAX;
use bytes::Bytes;

const SECTOR_BYTES: usize = 512;

/// Zeroes `file` from `offset` to the end of the last record header in the torn write, and returns
/// the number of bytes written.
///
/// `rest` is the contents of the file from `offset` on. It must cover the largest possible write,
/// or else the rest of the file.
pub(crate) fn cut(
    disk: &mut dyn Disk,
    file: &str,
    rest: &Bytes,
    offset: usize,
    seal: &Seal,
) -> Result<u64, DiskError> {
    let mut total = 0;
    let end = end_of_torn(rest, seal);
    for (start, end) in dirty_spans(rest.get(..end).unwrap_or(rest), offset) {
        let parts = vec![Bytes::from(vec![0; end - start])];
        disk.sync(DiskOp::Write { file: String::from(file), offset: start as u64, parts })?;
        total += (end - start) as u64;
    }
    Ok(total)
}

/// Returns the end offset of the last header in `rest` that belongs to this generation, even if the
/// header is incomplete.
fn end_of_torn(rest: &[u8], seal: &Seal) -> usize {
    let places = (0..rest.len().min(DISK_OP_BYTES_MAX)).step_by(ALIGN).rev();
    let mut begun =
        places.filter(|at| rest.get(*at..).is_some_and(|it| starts_like_header(it, seal)));
    begun.next().map_or(0, |at| rest.len().min(at + HEADER_BYTES))
}

/// Returns the file ranges of the non-zero sectors in `rest`, which starts at `offset`. Each range
/// fits in one disk operation.
fn dirty_spans(rest: &[u8], offset: usize) -> Vec<(usize, usize)> {
    let mut spans: Vec<(usize, usize)> = Vec::new();
    let mut start = offset;
    let last = offset + rest.len();
    while start < last {
        let end = (start + 1).next_multiple_of(SECTOR_BYTES).min(last);
        if !rest.get(start - offset..end - offset).is_none_or(is_zero) {
            match spans.last_mut() {
                Some(span) if span.1 == start && end - span.0 <= DISK_OP_BYTES_MAX => span.1 = end,
                _ => spans.push((start, end)),
            }
        }
        start = end;
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::{FORMAT, Owner};
    use base::{ClusterId, Incarnation, NodeId};

    fn seal() -> Seal {
        let cluster = ClusterId(1);
        let node = NodeId(2);
        let incarnation = Incarnation(3);
        Seal::new(&Owner { cluster, node, incarnation }, 4, 5)
    }

    #[test]
    fn dirty_spans_cover_only_dirty_sectors_and_merge_adjacent_ones() {
        let mut content = vec![0u8; 4096];
        assert_eq!(dirty_spans(&content[8..], 8), []);
        content[0] = 1;
        content[700] = 1;
        content[1024] = 1;
        content[4095] = 1;
        assert_eq!(dirty_spans(&content[520..], 520), [(520, 1536), (3584, 4096)]);
    }

    #[test]
    fn dirty_spans_respect_the_disk_operation_size_limit() {
        let content = vec![1u8; DISK_OP_BYTES_MAX * 2 + 100];
        let spans = dirty_spans(&content[8..], 8);
        assert!(spans.iter().all(|(start, end)| end - start <= DISK_OP_BYTES_MAX));
        assert_eq!(spans.iter().map(|(start, end)| end - start).sum::<usize>(), content.len() - 8);
    }

    /// Only bytes up to the last header of this generation are zeroed, not the rest of a recycled
    /// file.
    #[test]
    fn torn_tail_excludes_records_of_an_earlier_generation() {
        let mut rest = vec![1u8; DISK_OP_BYTES_MAX + 4096];
        assert_eq!(end_of_torn(&rest, &seal()), 0);
        let mut begin = |at: usize, generation: u64| {
            rest[at + 4] = FORMAT;
            rest[at + 5] = (HEADER_BYTES / ALIGN) as u8;
            rest[at + 8..at + 16].copy_from_slice(&generation.to_le_bytes());
            end_of_torn(&rest, &seal())
        };
        assert_eq!(begin(904, 4), 0);
        assert_eq!(begin(8, 5), 8 + HEADER_BYTES);
        assert_eq!(begin(5000, 5), 5000 + HEADER_BYTES);
        assert_eq!(
            begin(DISK_OP_BYTES_MAX, 5),
            5000 + HEADER_BYTES,
            "a torn write cannot extend that far"
        );
    }
}
