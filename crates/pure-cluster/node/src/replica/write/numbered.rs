//! Tracks the idempotent writes that are in the leader's log but not yet applied.
//!
//! A client that gets no response retries its write with the same client ID and sequence number.
//! The state machine applies the write only once, but every duplicate in the log would still be
//! synced and replicated. If the leader's log already contains the write, the leader therefore does
//! not propose it again, and the retry waits for the original entry.

use alloc::collections::{BTreeMap, VecDeque};
use base::{Ballot, Index};
use consensus::entry::Entry;
use model::{ClientId, WriteNumber};

/// An index of each client's latest idempotent write in the unapplied part of the log.
#[derive(Debug, Default)]
pub(crate) struct UnappliedWrites {
    /// The ballot under which the log was scanned.
    led: Ballot,
    /// The last scanned index.
    read: Index,
    clients: BTreeMap<ClientId, InLog>,
    /// The indexed writes in log order, used to evict them once they are applied.
    order: VecDeque<(Index, ClientId)>,
}

#[derive(Clone, Copy, Debug)]
struct InLog {
    sequence: u64,
    index: Index,
    ballot: Ballot,
}

impl UnappliedWrites {
    /// Returns the position of this write in the log after `applied`, if it is there. `led` is the
    /// leader's ballot, `entry` reads the log, and `number` extracts the client ID and sequence
    /// number from an entry.
    pub(crate) fn find<'a>(
        &mut self,
        WriteNumber { client, sequence }: WriteNumber,
        led: Ballot,
        applied: Index,
        entry: impl Fn(Index) -> Option<&'a Entry>,
        number: impl Fn(&Entry) -> Option<WriteNumber>,
    ) -> Option<(Index, Ballot)> {
        if self.led != led {
            // Another leader may have overwritten the entries that were scanned.
            *self = Self { led, ..Self::default() };
        }
        self.forget(applied);
        while let Some(entry) = entry(self.read.next()) {
            self.read = entry.index;
            if let Some(WriteNumber { client, sequence }) = number(entry) {
                let index = entry.index;
                let ballot = entry.ballot;
                self.clients.insert(client, InLog { sequence, index, ballot });
                self.order.push_back((index, client));
            }
        }
        let found = self.clients.get(&client).filter(|it| it.sequence == sequence);
        found.map(|it| (it.index, it.ballot))
    }

    fn forget(&mut self, applied: Index) {
        self.read = self.read.max(applied);
        while let Some((index, client)) = self.order.front().copied().filter(|it| it.0 <= applied) {
            self.order.pop_front();
            if self.clients.get(&client).is_some_and(|it| it.index == index) {
                self.clients.remove(&client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;
    use bytes::Bytes;
    use consensus::entry::EntryKind;

    const LED: Ballot = Ballot::new(3, NodeId(1));
    const BEFORE: Ballot = Ballot::new(2, NodeId(2));

    /// Returns a log that starts at index 1, with one entry for each client ID and sequence number.
    fn log(numbers: &[(u8, u8)]) -> Vec<Entry> {
        let entry = |(index, (client, sequence)): (u64, &(u8, u8))| Entry {
            index: Index(index),
            ballot: BEFORE,
            kind: EntryKind::Command,
            log_time: 0,
            body: Bytes::from(vec![*client, *sequence]),
        };
        (1..).zip(numbers).map(entry).collect()
    }

    fn find(
        numbered: &mut UnappliedWrites,
        id: u64,
        sequence: u64,
        led: Ballot,
        applied: u64,
        log: &[Entry],
    ) -> Option<u64> {
        let number = |id, sequence| WriteNumber { client: ClientId { user: 0, id }, sequence };
        let at = |index| log.iter().find(|entry| entry.index == index);
        let read = |entry: &Entry| match &entry.body[..] {
            [0, _] => None,
            [id, sequence] => Some(number(u64::from(*id), u64::from(*sequence))),
            _ => None,
        };
        let found = numbered.find(number(id, sequence), led, Index(applied), at, read);
        found.map(|(index, ballot)| {
            assert_eq!(ballot, BEFORE);
            index.0
        })
    }

    #[test]
    fn a_write_is_found_until_it_is_applied() {
        let mut numbered = UnappliedWrites::default();
        let log = log(&[(7, 1), (0, 0), (8, 1), (7, 2)]);
        assert_eq!(find(&mut numbered, 7, 1, LED, 0, &log[..3]), Some(1));
        assert_eq!(find(&mut numbered, 7, 2, LED, 0, &log[..3]), None);
        assert_eq!(find(&mut numbered, 7, 2, LED, 1, &log), Some(4));
        assert_eq!(find(&mut numbered, 8, 1, LED, 2, &log), Some(3));
        assert_eq!(find(&mut numbered, 8, 1, LED, 3, &log), None);
        assert_eq!(find(&mut numbered, 7, 2, LED, 4, &log), None);
        assert!(numbered.clients.is_empty() && numbered.order.is_empty());
    }

    #[test]
    fn the_log_is_scanned_again_under_a_new_ballot() {
        let mut numbered = UnappliedWrites::default();
        assert_eq!(find(&mut numbered, 7, 1, BEFORE, 0, &log(&[(7, 1), (8, 1)])), Some(1));
        let replaced = log(&[(8, 1), (7, 2)]);
        assert_eq!(find(&mut numbered, 7, 1, LED, 0, &replaced), None);
        assert_eq!(find(&mut numbered, 8, 1, LED, 0, &replaced), Some(1));
    }
}
