//! Models a node's stable storage, that is, the state that survives a crash.

use base::{Ballot, Index};
use bytes::Bytes;
use consensus::contract::{Stable, Write};
use consensus::entry::{Entry, Place};
use consensus::protocol::ProtocolKind;

/// The contents of a node's stable storage.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct DurableState {
    /// The latest promise and its encoded vote record, or `None` if the node has never voted.
    pub vote: Option<(Ballot, Bytes)>,
    /// The position of the latest checkpoint, or the position before the first entry if there is no
    /// checkpoint.
    pub checkpoint: Place,
    /// The valid log entries in index order, including those covered by the checkpoint.
    pub log: Vec<LogSlot>,
    /// The index up to which the stored entries are known to be committed.
    pub committed: Index,
}

/// A log entry and the ballot under which it was last accepted. This is the entry's own ballot,
/// unless the protocol can accept an entry more than once.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LogSlot {
    /// The ballot under which the entry was last accepted.
    pub accepted: Ballot,
    /// The log entry.
    pub entry: Entry,
}

impl DurableState {
    /// Applies a synced write.
    pub fn put(&mut self, write: &Write) {
        match write {
            Write::Vote { ballot, body } => self.vote = Some((*ballot, body.clone())),
            // Ignore the write's commit index to reduce the state space. This hides no behaviour,
            // because a replica that restarts with a lower commit index can do anything that it
            // could do with a higher one.
            Write::Entry { entry, .. } => {
                self.cut(entry.index);
                self.log.push(LogSlot { accepted: entry.ballot, entry: entry.clone() });
            }
            Write::Cut { from } => self.cut(*from),
            Write::Slot { entry, accepted, committed } => {
                let at = self.log.partition_point(|slot| slot.entry.index < entry.index);
                let again = self.slot(entry.index).is_some();
                let slot = LogSlot { accepted: *accepted, entry: entry.clone() };
                self.log.splice(at..at + usize::from(again), [slot]);
                self.committed = self.committed.max(*committed);
            }
            Write::Again { first, last, accepted, committed } => {
                let row = |slot: &&mut LogSlot| (*first..=*last).contains(&slot.entry.index);
                self.log.iter_mut().filter(row).for_each(|slot| slot.accepted = *accepted);
                self.committed = self.committed.max(*committed);
            }
            Write::Restore { place, keep: true } => {
                self.log.retain(|slot| slot.entry.index > place.index);
            }
            Write::Restore { keep: false, .. } => self.log.clear(),
        }
    }

    fn cut(&mut self, from: Index) {
        self.log.retain(|slot| slot.entry.index < from);
    }

    /// Returns the state that crash recovery would produce. For protocols without log gaps, the log
    /// is only kept if it contains the checkpoint position or starts immediately after it.
    #[must_use]
    pub fn stable(&self, kind: ProtocolKind) -> Stable {
        let vote = self.vote.as_ref().map(|(_, body)| body.clone());
        let base = self.checkpoint;
        let committed = self.committed;
        let stable = Stable { vote, base, committed, ..Stable::default() };
        if !kind.has_gaps() && !self.continues_checkpoint() {
            return Stable { restore_unwritten: true, ..stable };
        }
        let behind = self.log.iter().filter(|slot| slot.entry.index > base.index);
        let (accepted, entries) = behind.map(|slot| (slot.accepted, slot.entry.clone())).unzip();
        Stable { entries, accepted, ..stable }
    }

    fn continues_checkpoint(&self) -> bool {
        let Place { ballot, index } = self.checkpoint;
        let first = self.log.first().map(|slot| slot.entry.index);
        let at = self.slot(index).is_some_and(|slot| slot.entry.ballot == ballot);
        at || first.is_none_or(|first| first == index.next())
    }

    /// Returns the last position of the recovered log. Only meaningful for protocols without log
    /// gaps.
    #[must_use]
    pub fn last(&self) -> Place {
        let last = self.log.last().map(|slot| &slot.entry).filter(|_| self.continues_checkpoint());
        let last = last.map(|entry| Place { ballot: entry.ballot, index: entry.index });
        last.filter(|last| last.index > self.checkpoint.index).unwrap_or(self.checkpoint)
    }

    /// Returns the slot at `index`, if any.
    #[must_use]
    pub fn slot(&self, index: Index) -> Option<&LogSlot> {
        let at = self.log.partition_point(|slot| slot.entry.index < index);
        self.log.get(at).filter(|slot| slot.entry.index == index)
    }

    /// Returns true if the entry is in the log or is covered by the checkpoint.
    #[must_use]
    pub fn holds(&self, entry: &Entry) -> bool {
        let here = |slot: &LogSlot| slot.entry == *entry;
        entry.index <= self.checkpoint.index || self.slot(entry.index).is_some_and(here)
    }
}
