//! Models a node's stable storage: the state that survives a crash.

use base::{Ballot, Index};
use bytes::Bytes;
use consensus::contract::{Stable, Write};
use consensus::entry::{Entry, Place};
use consensus::protocol::ProtocolKind;

/// What a node has on stable storage.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct DurableState {
    /// The newest promise.
    pub vote: Option<(Ballot, Bytes)>,
    /// The newest checkpoint; the one before every entry if there is none.
    pub checkpoint: Place,
    /// The entries of the log that are not void, below the checkpoint too, in order.
    pub log: Vec<LogSlot>,
    /// Everything up to here is known to be committed, with the entries that are here.
    pub committed: Index,
}

/// An entry and the ballot under which it was accepted last: its own, unless the
/// protocol accepts an entry more than once.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LogSlot {
    /// Under which ballot.
    pub accepted: Ballot,
    /// The entry.
    pub entry: Entry,
}

impl DurableState {
    /// A write is synced.
    pub fn put(&mut self, write: &Write) {
        match write {
            Write::Vote { ballot, body } => self.vote = Some((*ballot, body.clone())),
            // The commit index of the write is ignored. That gives fewer states, and a replica that restarts with a
            // lower commit index can do everything that one with a higher index can.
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

    /// The state that recovery produces. For a protocol without gaps, the log is kept only if it contains the
    /// checkpoint's position or begins directly after it.
    #[must_use]
    pub fn stable(&self, kind: ProtocolKind) -> Stable {
        let vote = self.vote.as_ref().map(|(_, body)| body.clone());
        let base = self.checkpoint;
        let committed = self.committed;
        let stable = Stable { vote, base, committed, ..Stable::default() };
        if !kind.has_gaps() && !self.goes_on() {
            return Stable { restore_unwritten: true, ..stable };
        }
        let behind = self.log.iter().filter(|slot| slot.entry.index > base.index);
        let (accepted, entries) = behind.map(|slot| (slot.accepted, slot.entry.clone())).unzip();
        Stable { entries, accepted, ..stable }
    }

    fn goes_on(&self) -> bool {
        let Place { ballot, index } = self.checkpoint;
        let first = self.log.first().map(|slot| slot.entry.index);
        let at = self.slot(index).is_some_and(|slot| slot.entry.ballot == ballot);
        at || first.is_none_or(|first| first == index.next())
    }

    /// The end of the recovered log, for a protocol without gaps.
    #[must_use]
    pub fn last(&self) -> Place {
        let last = self.log.last().map(|slot| &slot.entry).filter(|_| self.goes_on());
        let last = last.map(|entry| Place { ballot: entry.ballot, index: entry.index });
        last.filter(|last| last.index > self.checkpoint.index).unwrap_or(self.checkpoint)
    }

    /// The slot at `index`.
    #[must_use]
    pub fn slot(&self, index: Index) -> Option<&LogSlot> {
        let at = self.log.partition_point(|slot| slot.entry.index < index);
        self.log.get(at).filter(|slot| slot.entry.index == index)
    }

    /// Whether it holds this entry, in its log or in its checkpoint.
    #[must_use]
    pub fn holds(&self, entry: &Entry) -> bool {
        let here = |slot: &LogSlot| slot.entry == *entry;
        entry.index <= self.checkpoint.index || self.slot(entry.index).is_some_and(here)
    }
}
