//! Collects the entries accepted above a proposer's commit index, including its own, and selects what to propose in
//! each slot (Lamport, "Paxos made simple", 2.2 and 3).
//!
//! ```text
//!   accepted by    1    2    3    4    5    6
//!   one            b3   b3   --   b1   b4   b2
//!   another        b3   --   --   b2   --   --
//!   proposed       b3's b3's nop  b2's b4's nop     all of it under the new ballot
//! ```
//!
//! The entry in slot 6 is stale: the leader of b4 had asked a quorum and did not learn of it.

use super::window::AcceptedSlot;
use crate::entry::{Entry, EntryKind, Place};
use crate::members::Members;
use alloc::collections::BTreeMap;
use base::{Ballot, Index, NodeId, mutant};

/// Higher than any ballot, so that a chosen entry is never replaced.
const CHOSEN: Ballot = Ballot::new(u64::MAX, NodeId(u64::MAX));

/// For each slot, the highest accepted ballot and its entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Inherited(BTreeMap<Index, (Ballot, Entry)>);

impl Inherited {
    /// Starts with the proposer's own slots, which count like any acceptor's.
    pub(super) fn own<'a>(slots: impl Iterator<Item = &'a AcceptedSlot>) -> Self {
        let own = |slot: &AcceptedSlot| (slot.entry.index, (slot.accepted, slot.entry.clone()));
        Self(slots.map(own).collect())
    }

    /// Records an accepted entry. The highest ballot wins.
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

    /// Removes the entries up to `index`.
    pub(super) fn take_upto(&mut self, index: Index) -> impl Iterator<Item = Entry> + use<> {
        let behind = self.0.split_off(&index.next());
        core::mem::replace(&mut self.0, behind).into_values().map(|(_, entry)| entry)
    }

    /// The entries to propose after the last chosen position, in order; `None` for a stale entry.
    ///
    /// An entry is stale if its accepted ballot is below the ballot that first proposed an earlier slot. That
    /// proposer heard from a quorum and started above every slot it learned of, so it did not learn of this entry,
    /// which therefore was never chosen. It must not be chosen now: a stalled leader proposed it based on facts from
    /// before the other leadership, such as a lease expiry or the membership (decisions/0032).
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

    /// The last membership among the entries to propose, if any.
    pub(super) fn members(&self, last: Place) -> Option<Members> {
        let entries = self.proposals(last).filter_map(|(_, entry)| entry);
        let named = entries.filter(|entry| entry.kind == EntryKind::Members).last()?;
        Members::decode(&named.body).ok()
    }
}
