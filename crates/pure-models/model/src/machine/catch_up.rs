//! Tracks which items change while a shard is being copied, so that the copy can catch up without
//! stopping writes.
//!
//! The copy proceeds in numbered rounds. Round 0 copies every item. Each later round copies only
//! the items that changed during the round before it, with the value that they have when they are
//! read, or as a deletion.
//!
//! ```text
//!   BeginRound(0)     BeginRound(1)     BeginRound(2)     Seal
//!         |  copy all       |  copy A         |  copy B     |  copy B and C
//!         |  record A       |  record B       |  record C   |
//! ```
//!
//! # Why the copy is complete
//!
//! A round begins only after the previous round has been written to the new shards. If an item
//! changes after it was read, it is recorded and a later round copies it again. A sealed shard no
//! longer changes, so the final round reads every remaining item's last value.
//!
//! Pages can be delayed or duplicated, and a late page must not overwrite a newer value or revive a
//! deleted key. A new shard therefore ignores a page once it has seen a later round. Pages of the
//! same round can be applied in any order: if two of them disagree about an item, the item changed
//! during that round, and the next round will correct it.
//!
//! The recorded items are part of the replicated state. Unlike the history, they are unaffected by
//! compaction, they cover sessions and deduplication records too, and they survive a restart.

use crate::chunk::{self, CATCH_UP, SnapshotError, reject_if};
use crate::digest::digest;
use crate::request::transfer::TransferCursor;
use crate::tree::{Item, Tree};
use base::checksum::hash64;
use base::codec::{Codec, Reader, encode};
use base::{Index, mutant, variants};
use bytes::Bytes;

/// The accounted size of a recorded item in bytes, excluding its key.
const ITEM_COST: u64 = 96;
/// The recorded items may use this many bytes, plus a quarter of the memory that the data uses.
const BYTES_ALWAYS_ALLOWED: u64 = 16 << 20;

/// Identifies a key, session or deduplication record by its position in an export.
pub(super) type ItemId = TransferCursor;

impl Item for ItemId {
    type Key = Self;
    type Fence = Self;

    fn key(&self) -> &Self {
        self
    }

    fn fence(&self) -> Self {
        self.clone()
    }
}

/// A set of items that can be cloned in constant time.
#[derive(Clone, Default, Debug)]
struct ItemSet {
    items: Tree<ItemId>,
    bytes: u64,
    digest: u64,
}

impl ItemSet {
    fn insert(&mut self, item: ItemId) {
        if self.items.get(&item).is_some() {
            return;
        }
        let encoded = encode(&item);
        self.bytes += ITEM_COST + encoded.len() as u64;
        self.digest = self.digest.wrapping_add(hash64(&encoded));
        self.items.insert(item);
    }
}

/// The items of an old shard that still have to be copied.
#[derive(Clone, Debug)]
pub(super) struct ChangeTracker {
    pub(super) rebuild: Index,
    round: u64,
    /// Whether some changes were not recorded, because there were too many. The rebuild cannot
    /// complete in that case.
    has_overflowed: bool,
    /// The items that the current round copies.
    copying: ItemSet,
    /// The items that have changed since the current round began.
    changed: ItemSet,
}

impl ChangeTracker {
    fn new(rebuild: Index, round: u64, has_overflowed: bool) -> Self {
        Self {
            rebuild,
            round,
            has_overflowed,
            copying: ItemSet::default(),
            changed: ItemSet::default(),
        }
    }

    /// Records that an item was created, modified or deleted.
    pub(super) fn record(&mut self, item: ItemId) {
        if !self.has_overflowed {
            self.changed.insert(item);
        }
    }

    /// Gives up if the recorded items are too large for a shard with `data_bytes` in memory.
    pub(super) fn enforce_limit(&mut self, data_bytes: u64) {
        if self.bytes() > BYTES_ALWAYS_ALLOWED + data_bytes / 4 {
            self.overflow();
        }
    }

    /// Stops recording changes, and frees those that were recorded.
    pub(super) fn overflow(&mut self) {
        *self = Self::new(self.rebuild, self.round, true);
    }

    const fn bytes(&self) -> u64 {
        self.copying.bytes + self.changed.bytes
    }

    /// Returns the number of items that are waiting to be copied, or `None` after an overflow.
    pub(super) fn backlog(&self) -> Option<u64> {
        (!self.has_overflowed).then(|| self.copying.items.weight() + self.changed.items.weight())
    }

    /// Iterates in order over the items to copy, starting at `from`. A sealed shard has no next
    /// round, so it also includes the items that changed during this one.
    pub(super) fn items_from<'a>(
        &'a self,
        from: &ItemId,
        is_sealed: bool,
    ) -> impl Iterator<Item = &'a ItemId> + use<'a> {
        let mut copying = self.copying.items.iter_from(from).peekable();
        let mut changed =
            self.changed.items.iter_from(from).take_while(move |_| is_sealed).peekable();
        core::iter::from_fn(move || {
            let next = *copying.peek().into_iter().chain(changed.peek()).min()?;
            copying.next_if_eq(&next);
            changed.next_if_eq(&next);
            Some(next)
        })
    }
}

/// A shard's role in an online rebuild.
#[derive(Clone, Default, Debug)]
pub(super) enum CatchUp {
    /// The shard is not part of an online rebuild, or is a new shard in round 0.
    #[default]
    Idle,
    /// An old shard that is recording its changes.
    Source(ChangeTracker),
    /// A new shard that has imported a page of this round, and ignores earlier rounds.
    Target { round: u64 },
}

/// An item of a [`CATCH_UP`] chunk. A snapshot lists them in the order of the variants.
#[derive(Clone, Debug)]
pub(super) enum CatchUpRecord {
    Target { round: u64 },
    Source { rebuild: Index, round: u64, has_overflowed: bool },
    Copying(ItemId),
    Changed(ItemId),
}

variants! { CatchUpRecord {
    1 => Target { round },
    2 => Source { rebuild, round, has_overflowed },
    3 => Copying(item),
    4 => Changed(item),
} }

impl CatchUp {
    pub(super) const fn tracker(&self) -> Option<&ChangeTracker> {
        if let Self::Source(tracker) = self { Some(tracker) } else { None }
    }

    pub(super) const fn tracker_mut(&mut self) -> Option<&mut ChangeTracker> {
        if let Self::Source(tracker) = self { Some(tracker) } else { None }
    }

    /// Begins a round on an old shard. A duplicate or late step has no effect.
    pub(super) fn begin_round(&mut self, rebuild: Index, round: u64) {
        match self.tracker_mut() {
            Some(tracker) if (tracker.rebuild, tracker.round) >= (rebuild, round) => {}
            Some(tracker) if tracker.rebuild == rebuild => {
                let changed = core::mem::take(&mut tracker.changed);
                tracker.round = round;
                tracker.copying = mutant!(RebuildSkipsRound, changed, ItemSet::default());
            }
            // Changes are only complete if they were recorded from round 0 on.
            _ => *self = Self::Source(ChangeTracker::new(rebuild, round, round > 0)),
        }
    }

    /// Returns true if a new shard should import a page of `round`, and remembers that round.
    pub(super) fn accept_page(&mut self, round: u64) -> bool {
        if matches!(self, Self::Target { round: seen } if *seen > round) {
            return mutant!(RebuildAppliesLatePage, false, true);
        }
        if round > 0 {
            *self = Self::Target { round };
        }
        true
    }

    /// Returns the accounted size of the recorded items in bytes.
    pub(super) fn bytes_held(&self) -> u64 {
        self.tracker().map_or(0, ChangeTracker::bytes)
    }

    /// Returns a hash of the state, or `None` if there is no state.
    pub(super) fn digest(&self) -> Option<u64> {
        let head = hash64(&encode(&self.first_record()?));
        let sets = self.tracker().map_or([0; 2], |it| [it.copying.digest, it.changed.digest]);
        Some(digest(&[head, digest(&sets)]))
    }

    /// Returns the record at which a snapshot starts, or `None` if there is nothing to save.
    pub(super) const fn first_record(&self) -> Option<CatchUpRecord> {
        match *self {
            Self::Idle => None,
            Self::Target { round } => Some(CatchUpRecord::Target { round }),
            Self::Source(ChangeTracker { rebuild, round, has_overflowed, .. }) => {
                Some(CatchUpRecord::Source { rebuild, round, has_overflowed })
            }
        }
    }

    /// Encodes the chunk that starts at `from`. Also returns the record that starts the next chunk.
    pub(super) fn chunk(&self, from: &CatchUpRecord) -> (Option<Bytes>, Option<CatchUpRecord>) {
        let start = &ItemId::default();
        let (head, copying_from, changed_from) = match from {
            CatchUpRecord::Copying(item) => (None, Some(item), start),
            CatchUpRecord::Changed(item) => (None, None, item),
            head => (Some(head.clone()), Some(start), start),
        };
        let tracker = self.tracker();
        let copying = tracker.zip(copying_from).map(|(it, from)| it.copying.items.iter_from(from));
        let changed = tracker.map(|it| it.changed.items.iter_from(changed_from));
        let records = head
            .into_iter()
            .chain(copying.into_iter().flatten().cloned().map(CatchUpRecord::Copying))
            .chain(changed.into_iter().flatten().cloned().map(CatchUpRecord::Changed));
        chunk::fill(CATCH_UP, records, |out, record, _| {
            let encoded = encode(record);
            out.extend_from_slice(&encoded);
            hash64(&encoded)
        })
    }

    /// Restores the records of one chunk. The input is untrusted, and the caller verifies the hash.
    pub(super) fn add_chunk(&mut self, mut records: Reader) -> Result<(), SnapshotError> {
        // A key must not keep the entire chunk in memory.
        let detached = |item| match item {
            ItemId::Key(key) => ItemId::Key(Bytes::copy_from_slice(&key)),
            other => other,
        };
        while records.left() > 0 {
            match (CatchUpRecord::take(&mut records)?, &mut *self) {
                (CatchUpRecord::Target { round }, Self::Idle) => *self = Self::Target { round },
                (CatchUpRecord::Source { rebuild, round, has_overflowed }, Self::Idle) => {
                    *self = Self::Source(ChangeTracker::new(rebuild, round, has_overflowed));
                }
                (CatchUpRecord::Copying(item), Self::Source(it)) => {
                    it.copying.insert(detached(item))
                }
                (CatchUpRecord::Changed(item), Self::Source(it)) => {
                    it.changed.insert(detached(item))
                }
                _ => reject_if(true, "the changes recorded for a rebuild are out of order")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    const REBUILD: Index = Index(7);

    fn record(state: &mut CatchUp, sessions: impl IntoIterator<Item = i64>) {
        for id in sessions {
            state.tracker_mut().unwrap().record(ItemId::Session(id));
        }
    }

    fn to_copy(state: &CatchUp, is_sealed: bool) -> Vec<ItemId> {
        state.tracker().unwrap().items_from(&ItemId::default(), is_sealed).cloned().collect()
    }

    #[test]
    fn a_round_copies_the_previous_rounds_changes_and_the_final_round_copies_the_rest() {
        let state = &mut CatchUp::default();
        state.begin_round(REBUILD, 0);
        record(state, [3, 1, 3]);
        state.begin_round(REBUILD, 1);
        record(state, [2, 3]);
        for duplicate in [0, 1] {
            state.begin_round(REBUILD, duplicate);
        }
        assert_eq!(to_copy(state, false), [1, 3].map(ItemId::Session));
        assert_eq!(to_copy(state, true), [1, 2, 3].map(ItemId::Session));
    }

    #[test]
    fn a_new_shard_ignores_earlier_rounds() {
        let mut state = CatchUp::default();
        let accepted = [0, 0, 2, 1, 0, 2, 3].map(|round| state.accept_page(round));
        assert_eq!(accepted, [true, true, true, false, false, true, true]);
    }

    #[test]
    fn tracking_gives_up_at_its_limit_or_if_it_missed_the_first_round() {
        let state = &mut CatchUp::default();
        state.begin_round(REBUILD, 0);
        record(state, 0..(BYTES_ALWAYS_ALLOWED / ITEM_COST).cast_signed());
        let tracker = state.tracker_mut().unwrap();
        tracker.enforce_limit(BYTES_ALWAYS_ALLOWED);
        assert!(tracker.backlog().is_some());
        tracker.enforce_limit(0);
        tracker.record(ItemId::Session(1));
        assert_eq!((tracker.backlog(), tracker.bytes()), (None, 0));

        state.begin_round(REBUILD.next(), 1);
        assert_eq!(state.tracker().unwrap().backlog(), None);
    }

    #[test]
    fn recorded_changes_survive_a_snapshot_of_several_chunks() {
        let state = &mut CatchUp::default();
        state.begin_round(REBUILD, 0);
        let key = |number: u32| ItemId::Key(number.to_be_bytes().repeat(1000).into());
        for number in 0..1500 {
            state.tracker_mut().unwrap().record(key(number % 1000));
            state.begin_round(REBUILD, u64::from(number >= 800));
        }
        let mut restored = CatchUp::default();
        let mut next = state.first_record();
        let mut chunks = 0;
        while let Some(from) = next {
            let (bytes, after) = state.chunk(&from);
            restored.add_chunk(chunk::open(&bytes.unwrap()).unwrap().1).unwrap();
            next = after;
            chunks += 1;
        }
        assert!(chunks > 4);
        assert_eq!(restored.digest(), state.digest());
        assert_eq!(to_copy(&restored, true).len(), 1000);
    }
}
