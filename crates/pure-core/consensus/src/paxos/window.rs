//! Stores an acceptor's slots above the commit index. Slots can be filled in any order, and each
//! one records the ballot under which it was last accepted.
//!
//! In this example, the acceptor has promised ballot 7:
//!
//! ```text
//!   index      4    |  5    6    7    8    9
//!   ballot   chosen |  b7   b7   --   b5   b7
//!              ^            ^    ^         ^
//!            before        held  gap      end
//! ```

use crate::entry::{Entry, EntryKind};
use crate::members::{Members, Viewer};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::limits::ACCEPTED_RANGES_MAX;
use base::{Ballot, Index, Lsn};

/// An accepted entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct AcceptedSlot {
    pub(super) entry: Entry,
    /// The ballot under which the entry was last accepted. It is never below the ballot that first
    /// proposed the entry (I131).
    pub(super) accepted: Ballot,
    /// The LSN of the write that recorded the acceptance.
    pub(super) lsn: Lsn,
}

/// An acceptor's slots above the commit index.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct SlotWindow {
    /// The index before the first slot.
    before: Index,
    /// `slots[k]` has the index `before + 1 + k`, and `None` marks a gap. The last element is never
    /// `None`.
    slots: VecDeque<Option<AcceptedSlot>>,
    bytes: usize,
    /// The membership entries among these slots, in index order.
    named: Vec<(Index, Members)>,
    viewer: Viewer,
}

impl SlotWindow {
    /// Creates an empty window whose first slot follows the index `before`.
    pub(super) fn behind(before: Index) -> Self {
        Self { before, ..Self::default() }
    }

    /// Sets the replica from whose point of view memberships are interpreted.
    pub(super) fn view_as(&mut self, viewer: Viewer) {
        self.viewer = viewer;
        let named =
            |slot: &AcceptedSlot| Members::decode(&slot.entry.body).ok().map(|it| viewer.sees(&it));
        let seen: Vec<_> =
            self.named.iter().map(|(at, _)| (*at, self.get(*at).and_then(named))).collect();
        self.named = seen.into_iter().filter_map(|(at, it)| Some((at, it?))).collect();
    }

    /// Returns the highest accepted index, or the index before the window if the window is empty.
    pub(super) fn end(&self) -> Index {
        Index(self.before.0 + self.slots.len() as u64)
    }

    /// Returns the memory used by the entries, in bytes.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, index: Index) -> Option<&AcceptedSlot> {
        self.slots.get(self.offset(index)?)?.as_ref()
    }

    /// Stores a slot, replacing any existing slot at the same index.
    pub(super) fn put(&mut self, slot: AcceptedSlot) {
        let Some(offset) = self.offset(slot.entry.index) else { return };
        self.bytes += slot.entry.cost();
        self.name(&slot.entry);
        if self.slots.len() <= offset {
            self.slots.resize(offset, None);
            return self.slots.push_back(Some(slot));
        }
        if let Some(place) = self.slots.get_mut(offset)
            && let Some(old) = place.replace(slot)
        {
            self.bytes -= old.entry.cost();
        }
    }

    /// Updates the accepted ballot and the LSN of the slot at `index`.
    pub(super) fn accept_again(&mut self, index: Index, accepted: Ballot, lsn: Lsn) {
        let slot = self.offset(index).and_then(|offset| self.slots.get_mut(offset)?.as_mut());
        if let Some(slot) = slot {
            slot.accepted = accepted;
            slot.lsn = lsn;
        }
    }

    /// Removes and returns the first slot. Returns `None` if that slot is a gap or the window is
    /// empty.
    pub(super) fn pop(&mut self) -> Option<AcceptedSlot> {
        let slot = self.slots.pop_front()?;
        self.before = self.before.next();
        self.named.retain(|(index, _)| *index > self.before);
        self.bytes -= slot.as_ref().map_or(0, |slot| slot.entry.cost());
        slot
    }

    /// Returns the membership entries in the window, in index order.
    pub(super) fn named(&self) -> &[(Index, Members)] {
        &self.named
    }

    /// Returns the last index before the first gap above `index`.
    pub(super) fn dense_end(&self, mut index: Index) -> Index {
        while self.get(index.next()).is_some() {
            index = index.next();
        }
        index
    }

    fn name(&mut self, entry: &Entry) {
        self.named.retain(|(index, _)| *index != entry.index);
        if entry.kind == EntryKind::Members
            && let Ok(members) = Members::decode(&entry.body)
        {
            self.named.push((entry.index, self.viewer.sees(&members)));
            self.named.sort_unstable_by_key(|(index, _)| *index);
        }
    }

    /// Removes the slots up to and including `index`.
    pub(super) fn skip_to(&mut self, index: Index) {
        while self.before < index && !self.slots.is_empty() {
            self.pop();
        }
        self.before = self.before.max(index);
    }

    /// Returns the accepted slots at index `from` and above, in order.
    pub(super) fn from(&self, from: Index) -> impl Iterator<Item = &AcceptedSlot> {
        let start = self.offset(from).unwrap_or(0).min(self.slots.len());
        self.slots.range(start..).filter_map(Option::as_ref)
    }

    /// Returns the inclusive ranges of slots above `held` that were accepted under `ballot`. At
    /// most `ACCEPTED_RANGES_MAX` ranges are returned.
    pub(super) fn accepted_ranges(&self, held: Index, ballot: Ballot) -> Vec<(Index, Index)> {
        let mut accepted_ranges: Vec<(Index, Index)> = Vec::new();
        for slot in self.from(held.next()).filter(|slot| slot.accepted == ballot) {
            let index = slot.entry.index;
            let full = accepted_ranges.len() == ACCEPTED_RANGES_MAX;
            match accepted_ranges.last_mut() {
                Some((_, last)) if last.next() == index => *last = index,
                _ if full => break,
                _ => accepted_ranges.push((index, index)),
            }
        }
        accepted_ranges
    }

    /// Renumbers the LSNs relative to `zero`, which must be durable.
    pub(super) fn rebase_lsns(&mut self, zero: Lsn) {
        for slot in self.slots.iter_mut().flatten() {
            slot.lsn = Lsn(slot.lsn.0.saturating_sub(zero.0));
        }
    }

    fn offset(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.before.0 + 1)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;
    use bytes::Bytes;

    fn ballot(round: u64) -> Ballot {
        Ballot::new(round, NodeId(1))
    }

    fn slot(index: u64, round: u64) -> AcceptedSlot {
        let kind = EntryKind::Command;
        let body = Bytes::from_static(b"ten bytes.");
        let entry = Entry { index: Index(index), ballot: ballot(1), kind, log_time: 0, body };
        AcceptedSlot { entry, accepted: ballot(round), lsn: Lsn::ZERO }
    }

    fn window(slots: &[(u64, u64)]) -> SlotWindow {
        let mut window = SlotWindow::behind(Index(4));
        slots.iter().for_each(|(index, round)| window.put(slot(*index, *round)));
        window
    }

    #[test]
    fn slots_can_be_filled_out_of_order_and_overwritten() {
        let mut window = window(&[(8, 2), (5, 2), (8, 3)]);
        assert_eq!((window.end(), window.bytes()), (Index(8), 2 * slot(8, 2).entry.cost()));
        let accepted = |index| window.get(Index(index)).map(|slot| slot.accepted.round);
        assert_eq!([5, 6, 7, 8, 9, 4].map(accepted), [Some(2), None, None, Some(3), None, None]);
        assert_eq!(window.pop().map(|slot| slot.entry.index), Some(Index(5)));
        assert_eq!((window.pop(), window.end()), (None, Index(8)));
        window.skip_to(Index(20));
        assert_eq!((window.end(), window.bytes()), (Index(20), 0));
    }

    #[test]
    fn stretches_list_contiguous_slots_accepted_under_one_ballot() {
        let window = window(&[(5, 2), (7, 2), (8, 2), (9, 1), (11, 2)]);
        let named = window.accepted_ranges(Index(5), ballot(2));
        assert_eq!(named, [(Index(7), Index(8)), (Index(11), Index(11))]);
        assert_eq!(window.accepted_ranges(Index(11), ballot(2)), []);
    }
}
