//! Collects the accepted entries that a quorum reports in phase 1, and selects the entry to propose
//! in each slot (Lamport, "Paxos made simple", 2.2 and 3).
//!
//! In each slot, the entry with the highest accepted ballot wins. Empty slots and stale entries are
//! replaced with no-ops. The documentation of the `paxos` module has a worked example.

use super::window::AcceptedSlot;
use crate::entry::{Entry, EntryKind, Place};
use crate::members::Members;
use alloc::collections::BTreeMap;
use base::{Ballot, Index, NodeId, mutant};

/// A sentinel that is higher than any real ballot, so that a chosen entry always wins.
const CHOSEN: Ballot = Ballot::new(u64::MAX, NodeId(u64::MAX));

/// The highest accepted ballot reported for each slot, and the corresponding entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Inherited(BTreeMap<Index, (Ballot, Entry)>);

impl Inherited {
    /// Creates the collection from the proposer's own slots, which count like those of any other
    /// acceptor.
    pub(super) fn own<'a>(slots: impl Iterator<Item = &'a AcceptedSlot>) -> Self {
        let own = |slot: &AcceptedSlot| (slot.entry.index, (slot.accepted, slot.entry.clone()));
        Self(slots.map(own).collect())
    }

    /// Records an accepted entry, unless the slot already has one with an equal or higher ballot.
    pub(super) fn accepted(&mut self, accepted: Ballot, entry: Entry) {
        let lower = |known: &(Ballot, Entry)| known.0 < accepted;
        let lower = |known| mutant!(LowestBallotWins, lower(known), !lower(known));
        if self.0.get(&entry.index).is_none_or(lower) {
            self.0.insert(entry.index, (accepted, entry));
        }
    }

    /// Records an entry that an acceptor knows to be chosen.
    pub(super) fn chosen(&mut self, entry: Entry) {
        self.accepted(CHOSEN, entry);
    }

    /// Removes and returns the entries up to and including `index`.
    pub(super) fn take_upto(&mut self, index: Index) -> impl Iterator<Item = Entry> + use<> {
        let behind = self.0.split_off(&index.next());
        core::mem::replace(&mut self.0, behind).into_values().map(|(_, entry)| entry)
    }

    /// Returns the entries to propose after the last chosen position, in index order. A stale entry
    /// is returned as `None`.
    ///
    /// An entry is stale if it was accepted under a lower ballot than the one that first proposed
    /// an earlier slot. The proposer of that earlier slot had promises from a quorum, and placed
    /// its own entries above every slot that they reported. So the quorum did not report this
    /// entry, which proves that it was never chosen.
    ///
    /// A stale entry must not be chosen now. A deposed leader created it from state that may have
    /// changed under its successor, such as a lease or the membership
    /// (`docs/design/replication.md`).
    pub(super) fn proposals(&self, last: Place) -> impl Iterator<Item = (Index, Option<&Entry>)> {
        let mut led = last.ballot;
        self.0.range(last.index.next()..).map(move |(index, (accepted, entry))| {
            if mutant!(LateEntryKept, *accepted < led, false) {
                return (*index, None);
            }
            led = led.max(entry.place(led).ballot);
            (*index, Some(entry))
        })
    }

    /// Returns the last membership among the entries to propose, if there is one.
    pub(super) fn members(&self, last: Place) -> Option<Members> {
        let entries = self.proposals(last).filter_map(|(_, entry)| entry);
        let named = entries.filter(|entry| entry.kind == EntryKind::Members).last()?;
        Members::decode(&named.body).ok()
    }
}
