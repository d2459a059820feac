//! Injects silent corruption into the log.
//!
//! Recovery can only distinguish damage from a torn write if something proves that the data was
//! durable: a later record, a segment header or the durable position. This module therefore
//! corrupts only such data, and the node is required to report it.

use crate::hardware::disk::SimDisk;
use base::prng::Prng;
use core::fmt;
use core::ops::Range;
use journal::disk::{Disk, DiskOp};
use journal::memory::{LogExtent, SECTOR_BYTES};

/// The floor file, which records where the log starts.
const FLOOR: &str = "wal-0.floor";

/// The maximum number of sectors that one fault corrupts.
const SECTORS_MAX: u64 = 8;

/// The way in which bytes are corrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pattern {
    /// One bit is flipped.
    Bit,
    /// Whole sectors are zeroed.
    Zeros,
    /// Whole sectors are overwritten with other sectors, as by a misdirected write.
    Misplaced,
}

/// Corrupts durable log data, and returns a description. Returns `None` if nothing suitable was
/// corrupted.
pub(super) fn corrupt(disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
    let memory = disk.memory();
    let floor = memory.content(FLOOR).map(<[u8]>::len);
    if let Some(bytes) = floor.filter(|_| prng.chance(1, 20)) {
        memory.rot(FLOOR, prng.below(bytes as u64), 1 << prng.below(8));
        return Some(FLOOR.into());
    }
    let pieces = memory.pieces(0);
    let piece = prng.pick(&pieces)?;
    let how = [Pattern::Bit, Pattern::Bit, Pattern::Zeros, Pattern::Misplaced];
    let how = prng.pick(&how).copied().unwrap_or(Pattern::Bit);
    let mut content = memory.content(&piece.file)?.to_vec();
    let (begin, end) = range(piece, how, prng);
    let end = end.min(content.len());
    let other = memory.content(&prng.pick(&pieces)?.file)?.to_vec();
    let target = content.get_mut(begin..end)?;
    let before = target.to_vec();
    match how {
        Pattern::Bit => target.iter_mut().for_each(|byte| *byte ^= 1 << prng.below(8)),
        Pattern::Zeros => target.fill(0),
        Pattern::Misplaced => {
            let sectors = other.len() / SECTOR_BYTES as usize;
            let from = prng.below(sectors as u64) as usize * SECTOR_BYTES as usize;
            let from = other.get(from..from + target.len())?;
            target.copy_from_slice(from);
        }
    }
    let sound = before == *target;
    let file = piece.file.clone();
    let was = memory.content(&file)?.to_vec();
    memory.put(&file, &content);
    if sound || !is_proven_durable(&pieces, &memory.pieces(0), &file, begin..end) {
        memory.put(&file, &was);
        return None;
    }
    Some(format!("{how} at byte {begin} of {file}"))
}

/// Removes the tail of the log, starting at a record that is known to be durable. The newest
/// segment is truncated, zeroed or deleted. Returns a description.
pub(super) fn lose_tail(disk: &mut SimDisk, prng: &mut Prng) -> Option<String> {
    let memory = disk.memory();
    let position = memory.durable_position(0)?;
    let mut pieces = memory.pieces(0);
    let file = pieces.last()?.file.clone();
    pieces.retain(|it| it.file == file && it.lsn <= position);
    let LogExtent { begin, lsn, .. } = *prng.pick(&pieces)?;
    let mut content = memory.content(&file)?.to_vec();
    let how = prng.below(3);
    if how == 0 {
        memory.sync(DiskOp::remove(&file)).ok()?;
        return Some(format!("{file} was deleted"));
    }
    let size = if how == 1 { begin } else { content.len() };
    content.truncate(begin);
    content.resize(size, 0);
    memory.put(&file, &content);
    Some(format!("record {lsn} and later, from byte {begin} of {file}"))
}

/// Chooses the byte range to corrupt: one byte of the extent, or whole sectors starting at its
/// first sector.
fn range(piece: &LogExtent, how: Pattern, prng: &mut Prng) -> (usize, usize) {
    let sector = SECTOR_BYTES as usize;
    match how {
        Pattern::Bit => {
            let at = prng.between(piece.begin as u64, piece.end as u64 - 1) as usize;
            (at, at + 1)
        }
        Pattern::Zeros | Pattern::Misplaced => {
            let begin = piece.begin / sector * sector;
            (begin, begin + prng.between(1, SECTORS_MAX) as usize * sector)
        }
    }
}

/// Returns true if an untouched record proves that a now unreadable record was durable. A record
/// that was hit may still be valid, because records end with padding.
fn is_proven_durable(
    before: &[LogExtent],
    after: &[LogExtent],
    file: &str,
    bytes: Range<usize>,
) -> bool {
    let hit = |it: &&LogExtent| it.file == file && it.begin < bytes.end && bytes.start < it.end;
    let vouched = before.iter().filter(|it| !hit(it)).map(|it| it.durable).max();
    let lost = before.iter().filter(|it| hit(it) && !after.contains(it));
    let first = lost.map(|it| it.lsn).min();
    first.is_some_and(|first| vouched >= Some(first))
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bit => "flipped bit",
            Self::Zeros => "zeroed sectors",
            Self::Misplaced => "misdirected write",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(lsn: u64, durable: u64, begin: usize) -> LogExtent {
        let lsn = base::Lsn(lsn);
        let durable = base::Lsn(durable);
        LogExtent { file: "log".into(), begin, end: begin + 100, lsn, durable, entry: None }
    }

    /// Only the padding of record 4 was hit, so it is still valid. No intact record proves that
    /// record 5 was durable, so recovery may treat it as a torn write.
    #[test]
    fn corruption_that_changes_nothing_need_not_be_reported() {
        let before = [piece(4, 3, 0), piece(5, 4, 100), piece(6, 4, 200)];

        assert!(!is_proven_durable(&before, &before[..1], "log", 90..150));
        assert!(
            is_proven_durable(&before, &[], "log", 90..150),
            "record 6 proves that record 4 was durable"
        );
    }
}
