//! The floor file, which records where the log starts and takes the place of the segments that were
//! discarded.
//!
//! Checkpoints cover the entries in those segments, but a vote must outlive the segment that it was
//! written to. The floor file therefore holds a summary of all discarded records other than
//! entries. It is replaced atomically.

use crate::format::record::Owner;
use crate::format::reserved::{FileError, open, put_owner};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::crc32c;
use base::codec::{
    Codec, Fixed, Format, Read, Reader, Writer, flag, invalid, read_flags, write_list,
};
use base::{Ballot, Era, GroupId, Incarnation, Index, Lsn};
use bytes::Bytes;

const MAGIC: &[u8; 8] = b"TRIMFLR\0";
const FLAG_VOTE: u8 = 1;
const FLAG_BASE: u8 = 2;

/// The start of a lane's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogStart {
    /// The number of the first segment.
    pub(crate) number: u64,
    /// The generation of the first segment.
    pub(crate) generation: u64,
    /// The LSN of the first record.
    pub(crate) first: Lsn,
    /// The `prev_hash` of the first record.
    pub(crate) prev_hash: u64,
    /// The durable LSN at the time this file was written.
    pub(crate) durable: Lsn,
    /// For each group, a summary of its records before `first`.
    pub(crate) groups: BTreeMap<GroupId, GroupSummary>,
}

/// The combined effect of a range of one group's records, excluding the entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupSummary {
    /// The replica's incarnation. Records of earlier incarnations are ignored.
    pub(crate) incarnation: Incarnation,
    pub(crate) era: Era,
    pub(crate) vote: Option<(Ballot, Bytes)>,
    pub(crate) base: Option<(Index, Ballot)>,
    /// The entries up to this index were discarded along with their segments.
    pub(crate) released: Index,
}

impl GroupSummary {
    pub(crate) const fn new(incarnation: Incarnation, era: Era) -> Self {
        Self { incarnation, era, vote: None, base: None, released: Index::ZERO }
    }

    /// Merges in a summary of newer records.
    pub(crate) fn add(&mut self, later: &Self) {
        if self.incarnation != later.incarnation {
            *self = Self::new(later.incarnation, later.era);
        }
        self.era = later.era;
        let vote = later.vote.clone().or_else(|| self.vote.take());
        self.vote = base::mutant!(VoteDroppedWithSegment, vote, None);
        self.base = later.base.or(self.base);
        self.released = self.released.max(later.released);
    }
}

impl Default for LogStart {
    /// Returns the start of a new log.
    fn default() -> Self {
        let first = Lsn(1);
        let durable = Lsn::ZERO;
        let groups = BTreeMap::new();
        Self { number: 1, generation: 1, first, prev_hash: 0, durable, groups }
    }
}

/// Returns the name of a lane's floor file.
#[must_use]
pub(crate) fn file_name(lane: u16) -> String {
    format!("wal-{lane}.floor")
}

/// Encodes a floor file. The file deliberately has no size limit, so that a large number of groups
/// cannot prevent a node from starting. The metadata group already limits that number.
pub(crate) fn encode(owner: &Owner, lane: u16, log_start: &LogStart) -> Bytes {
    let mut out = Vec::new();
    put_owner(MAGIC, owner, &mut out);
    out.put_u16(lane);
    log_start.put(&mut out);
    out.put_u32(crc32c(&out));
    out.into()
}

/// Decodes a floor file and returns its owner, its lane and the log start. Never panics.
pub(crate) fn decode(content: &Bytes) -> Result<(Owner, u16, LogStart), FileError> {
    let (owner, mut reader) = open(MAGIC, content)?;
    let lane = reader.u16()?;
    let log_start = LogStart::take(&mut reader)?;
    reader.finish()?;
    Ok((owner, lane, log_start))
}

base::record! {
    LogStart { number: Fixed, generation: Fixed, first: Fixed, prev_hash: Fixed, durable: Fixed, groups: Ascending }
}

/// Encodes the group summaries in ascending order of group ID.
struct Ascending;

impl Format<BTreeMap<GroupId, GroupSummary>> for Ascending {
    fn put(groups: &BTreeMap<GroupId, GroupSummary>, out: &mut Vec<u8>) {
        write_list(out, groups.iter(), |out, (group, summary)| {
            out.put_u64(group.0);
            summary.put(out);
        });
    }

    fn take(reader: &mut Reader) -> Read<BTreeMap<GroupId, GroupSummary>> {
        let mut groups = BTreeMap::new();
        for _ in 0..reader.varint()? {
            let group = GroupId(reader.u64()?);
            if groups.last_key_value().is_some_and(|(last, _)| *last >= group) {
                return invalid("group order", group.0);
            }
            groups.insert(group, GroupSummary::take(reader)?);
        }
        Ok(groups)
    }
}

impl Codec for GroupSummary {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.incarnation.0);
        out.put_u64(self.era.0);
        out.put_u64(self.released.0);
        out.put_u8(flag(self.vote.is_some(), FLAG_VOTE) | flag(self.base.is_some(), FLAG_BASE));
        if let Some((ballot, body)) = &self.vote {
            Fixed::put(ballot, out);
            out.put_bytes(body);
        }
        if let Some((index, ballot)) = &self.base {
            Fixed::put(index, out);
            Fixed::put(ballot, out);
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let mut summary = Self::new(Incarnation(reader.u64()?), Era(reader.u64()?));
        summary.released = Index(reader.u64()?);
        let flags = read_flags(reader, FLAG_VOTE | FLAG_BASE, "flags of a group")?;
        if flags & FLAG_VOTE != 0 {
            // Copy the vote, because a slice would keep the whole file in memory.
            summary.vote = Some((Fixed::take(reader)?, Bytes::copy_from_slice(&reader.bytes()?)));
        }
        if flags & FLAG_BASE != 0 {
            summary.base = Some((Fixed::take(reader)?, Fixed::take(reader)?));
        }
        Ok(summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::ClusterId;
    use base::NodeId;

    fn owner() -> Owner {
        Owner { cluster: ClusterId(1), node: NodeId(2), incarnation: Incarnation(3) }
    }

    fn log_start() -> LogStart {
        let vote = Some((Ballot::new(9, NodeId(2)), Bytes::from("a promise")));
        let base = Some((Index(7), Ballot::new(8, NodeId(1))));
        let with = |vote, base| {
            let none = GroupSummary::new(Incarnation(3), Era(1));
            GroupSummary { vote, base, released: Index(5), ..none }
        };
        let groups = [(0, with(None, None)), (1, with(vote, None)), (2, with(None, base))];
        LogStart {
            number: 4,
            generation: 5,
            first: Lsn(60),
            prev_hash: 6,
            durable: Lsn(70),
            groups: groups.into_iter().map(|(group, it)| (GroupId(group), it)).collect(),
        }
    }

    #[test]
    fn log_start_round_trips() {
        for log_start in [log_start(), LogStart::default()] {
            assert_eq!(decode(&encode(&owner(), 7, &log_start)), Ok((owner(), 7, log_start)));
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let whole = encode(&owner(), 7, &log_start());
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(decode(&bytes.into()), Err(FileError::Bad(_))), "bit {bit}");
        }
        for cut in 0..whole.len() {
            assert!(matches!(decode(&whole.slice(..cut)), Err(FileError::Bad(_))), "cut at {cut}");
        }
    }

    /// Recomputes the checksum after each mutation, so that the input reaches the parser.
    #[test]
    fn mutated_fields_with_a_valid_checksum_are_rejected_or_round_trip() {
        let whole = encode(&owner(), 7, &log_start());
        let mut prng = base::prng::Prng::new(1);
        for _ in 0..5000 {
            let mut bytes = whole[..whole.len() - 4].to_vec();
            for _ in 0..=prng.below(3) {
                let at = prng.below(bytes.len() as u64) as usize;
                bytes[at] = prng.next() as u8;
            }
            bytes.truncate(prng.below(2 * bytes.len() as u64) as usize);
            let crc = crc32c(&bytes).to_le_bytes();
            bytes.extend_from_slice(&crc);
            if let Ok((owner, lane, log_start)) = decode(&bytes.clone().into()) {
                // The format and reserved fields are ignored when any file is read, so leave them
                // out of the comparison.
                bytes[8..16].copy_from_slice(&whole[8..16]);
                let end = bytes.len() - 4;
                assert_eq!(encode(&owner, lane, &log_start)[..end], bytes[..end]);
            }
        }
    }

    #[test]
    fn newer_format_is_rejected_with_the_field_name() {
        for (at, what) in [(10, "format"), (16, "feature bits"), (24, "cipher"), (32, "key id")] {
            let mut bytes = encode(&owner(), 7, &log_start()).to_vec();
            bytes[at] = 9;
            let end = bytes.len() - 4;
            let crc = crc32c(&bytes[..end]).to_le_bytes();
            bytes[end..].copy_from_slice(&crc);
            assert_eq!(decode(&bytes.into()), Err(FileError::Newer { what, got: 9 }));
        }
    }
}
