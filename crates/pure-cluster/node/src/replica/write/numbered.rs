//! Numbered writes that are in the leader's log and not applied yet.
//!
//! A client that has no answer sends its write again under the same number. The state machine
//! does it once, but every copy in the log is written, synced and sent to each member. So a
//! leader whose log holds the write proposes no second copy: the client waits for the first.

use alloc::collections::{BTreeMap, VecDeque};
use base::{Ballot, Index};
use consensus::entry::Entry;
use model::{ClientId, WriteNumber};

/// The newest numbered write of each client in the part of the log that is not applied.
#[derive(Debug, Default)]
pub(crate) struct Numbered {
    /// The ballot under which the log was scanned.
    led: Ballot,
    /// The last scanned index.
    read: Index,
    clients: BTreeMap<ClientId, InLog>,
    /// The clients in the order of the log, to forget what is applied.
    order: VecDeque<(Index, ClientId)>,
}

#[derive(Clone, Copy, Debug)]
struct InLog {
    sequence: u64,
    index: Index,
    ballot: Ballot,
}

impl Numbered {
    /// Finds this write after `applied` in the log of the leader with ballot `led`. `entry` reads that log, and
    /// `number` extracts an entry's client and sequence number.
    pub(crate) fn find<'a>(
        &mut self,
        WriteNumber { client, sequence }: WriteNumber,
        led: Ballot,
        applied: Index,
        entry: impl Fn(Index) -> Option<&'a Entry>,
        number: impl Fn(&Entry) -> Option<WriteNumber>,
    ) -> Option<(Index, Ballot)> {
        if self.led != led {
            // Another leader may have replaced what was read.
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

    /// A log of entries from 1 on, each of which names its client and sequence number.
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
        numbered: &mut Numbered,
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
        let mut numbered = Numbered::default();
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
        let mut numbered = Numbered::default();
        assert_eq!(find(&mut numbered, 7, 1, BEFORE, 0, &log(&[(7, 1), (8, 1)])), Some(1));
        let replaced = log(&[(8, 1), (7, 2)]);
        assert_eq!(find(&mut numbered, 7, 1, LED, 0, &replaced), None);
        assert_eq!(find(&mut numbered, 8, 1, LED, 0, &replaced), Some(1));
    }
}
