//! Encodes Multi-Paxos log entries, which can be written in any order and accepted under several
//! ballots.
//!
//! A value is identified by the ballot under which it was first proposed. Usually that is also the
//! ballot under which it was accepted, and the record stores it only once. If a later leader has
//! proposed the value again, the entry is *inherited*, and the original ballot is stored as a
//! prefix of the body.

use crate::format::record::{ORIGIN_BYTES, RecordKind};
use alloc::vec::Vec;
use base::codec::{Fixed, Format, Reader};
use base::{Ballot, Index};
use bytes::Bytes;

/// A Multi-Paxos entry that a replica has accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotRecord {
    /// The entry's index in the group's log.
    pub index: Index,
    /// The ballot under which the value was first proposed.
    pub ballot: Ballot,
    /// The ballot under which this replica accepted the value.
    pub accepted: Ballot,
    /// The entry kind, as numbered by the protocol.
    pub entry_kind: u8,
    /// The leader's clock when the value was first proposed.
    pub log_time: u64,
    /// The index up to which the entries in this replica's log are known to be committed.
    pub committed: Index,
    /// The payload, opaque to the log.
    pub body: Bytes,
}

impl SlotRecord {
    /// Converts the entry to a record kind and a record body.
    #[must_use]
    pub fn record(self) -> (RecordKind, Bytes) {
        let Self { index, ballot, accepted, entry_kind, log_time, committed, body } = self;
        let inherited = ballot != accepted;
        let distance = distance(index, committed);
        let kind = RecordKind::Slot { index, accepted, entry_kind, log_time, distance, inherited };
        if !inherited {
            return (kind, body);
        }
        let mut long = Vec::with_capacity(ORIGIN_BYTES + body.len());
        Fixed::put(&ballot, &mut long);
        long.extend_from_slice(&body);
        (kind, long.into())
    }
}

/// Returns the record kind that accepts the entries `first..=last` again under a new ballot,
/// without rewriting them.
#[must_use]
pub fn reaccept_record(
    first: Index,
    last: Index,
    accepted: Ballot,
    committed: Index,
) -> RecordKind {
    RecordKind::Again { first, last, accepted, distance: distance(last, committed) }
}

/// Returns how far `index` is ahead of the commit index, or 0 if the difference does not fit in a
/// `u32`.
#[must_use]
pub fn distance(index: Index, committed: Index) -> u32 {
    u32::try_from(index.0.saturating_sub(committed.0)).unwrap_or(0)
}

/// Splits the stored body of an inherited entry into the original ballot and the payload. The
/// record decoder has already checked that the body is long enough.
pub(crate) fn split_original_ballot(body: &Bytes) -> (Ballot, Bytes) {
    let mut reader = Reader::new(body.clone());
    let ballot = Fixed::take(&mut reader).unwrap_or_default();
    (ballot, reader.rest())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;

    fn slot(ballot: u64, committed: u64) -> SlotRecord {
        let index = Index(1 << 40);
        let accepted = Ballot::new(7, NodeId(3));
        let ballot = Ballot::new(ballot, NodeId(3));
        let committed = Index(committed);
        let body = Bytes::from_static(b"what was decided");
        SlotRecord { index, ballot, accepted, entry_kind: 1, log_time: 8, committed, body }
    }

    #[test]
    fn only_an_inherited_entry_stores_its_original_ballot() {
        let (kind, body) = slot(7, 0).record();
        assert!(matches!(kind, RecordKind::Slot { inherited: false, distance: 0, .. }));
        assert_eq!(body, slot(7, 0).body);
        let (kind, body) = slot(4, (1 << 40) - 9).record();
        assert!(matches!(kind, RecordKind::Slot { inherited: true, distance: 9, .. }));
        assert_eq!(split_original_ballot(&body), (Ballot::new(4, NodeId(3)), slot(4, 0).body));
    }

    #[test]
    fn commit_index_is_derived_from_the_distance_or_is_zero() {
        let committed = |last, distance| {
            let first = Index(1);
            let last = Index(last);
            let accepted = Ballot::ZERO;
            RecordKind::Again { first, last, accepted, distance }.committed()
        };
        assert_eq!(committed(9, 4), Index(5));
        assert_eq!(committed(9, 0), Index(0));
        assert_eq!(committed(3, 4), Index(0));
    }
}
