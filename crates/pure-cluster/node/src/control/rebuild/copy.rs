//! Tracks the position of a rebuild's copy. The copy is pipelined: one page is read while the
//! previous one is written.
//!
//! The coordinator's node may lose leadership during a long copy. The recorded progress always
//! points to the start of the page being written, so the next coordinator may repeat some pages but
//! never skips one.

use alloc::collections::BTreeMap;
use base::limits::SEQUENCES_MAX;
use base::{GroupId, NodeId};
use metadata::rebuild::{CopyProgress, Rebuild, RebuildKind};
use model::transfer::{ItemHome, TransferCursor, TransferPage};
use model::{ClientId, WriteNumber};

/// A shard of the keyspace that is being replaced.
#[derive(Clone, Copy, Debug)]
pub(super) struct OldShard {
    pub(super) group: GroupId,
    /// Whether the shard has lost its quorum, and therefore cannot be sealed.
    pub(super) is_lost: bool,
    /// For a lost shard, the node whose surviving replica is used instead.
    pub(super) survivor: Option<NodeId>,
    /// Whether the shard's data is copied to the new shards.
    pub(super) is_copied: bool,
}

impl OldShard {
    pub(super) fn of(group: GroupId, rebuild: &Rebuild) -> Self {
        let lost = rebuild.plan.lost.iter().find(|it| it.group == group);
        let survivor = lost.and_then(|it| it.survivor);
        let is_replaced =
            rebuild.plan.kind == RebuildKind::Restore || lost.is_some_and(|it| it.is_uploaded);
        Self {
            group,
            is_lost: lost.is_some(),
            survivor,
            is_copied: !is_replaced && (lost.is_none() || survivor.is_some()),
        }
    }

    /// Returns true if some replica can provide a report for this shard.
    pub(super) const fn responds(&self) -> bool {
        !self.is_lost || self.survivor.is_some()
    }
}

/// The position of a copy.
#[derive(Debug)]
pub(super) struct CopyCursor {
    /// The position of the next page to read.
    next: CopyProgress,
    /// The most recently read page and its start position, until it is written.
    unwritten: Option<(TransferPage, CopyProgress)>,
    /// The latest sequence number that has been sent to the new shards for each client. `None` if
    /// the copy was started by an earlier leader, so that this is unknown.
    clients: Option<BTreeMap<ClientId, u64>>,
}

impl CopyCursor {
    pub(super) fn new(next: CopyProgress) -> Self {
        let is_at_start = next.shard == 0 && next.cursor == TransferCursor::default();
        Self { next, unwritten: None, clients: is_at_start.then(BTreeMap::new) }
    }

    pub(super) const fn set_total(&mut self, items: u64) {
        self.next.total = items;
    }

    /// Returns the shard and position of the next page, or `None` when the copy is complete.
    pub(super) fn next_read(&mut self, old: &[OldShard]) -> Option<(OldShard, TransferCursor)> {
        let (shard, number) =
            old.iter().zip(0..).skip(self.next.shard as usize).find(|(it, _)| it.is_copied)?;
        self.next.shard = number;
        Some((*shard, self.next.cursor.clone()))
    }

    /// Records a page that has been read. `knows_newest` is true if the old shards are known to
    /// contain every client's latest sequence number. If not, sequence numbers inherited from an
    /// earlier rebuild are dropped, because a stale one would let a retried write take effect
    /// twice.
    pub(super) fn on_page(&mut self, mut page: TransferPage, knows_newest: bool) {
        let start = self.next.clone();
        page.items.retain(|it| match it.home {
            ItemHome::EveryShard { number, is_inherited } => {
                (knows_newest || !is_inherited) && self.is_wanted(number)
            }
            ItemHome::Key(_) | ItemHome::Session(_) => {
                self.next.items += 1;
                true
            }
        });
        self.next.shard += u64::from(page.next.is_none());
        self.next.cursor = page.next.clone().unwrap_or_default();
        self.unwritten = Some((page, start));
    }

    /// Returns true if the new shards would import this record of a client's last write. Each
    /// record is sent to every new shard, so without this filter the write pause would grow with
    /// the number of old shards times the number of new ones.
    fn is_wanted(&mut self, number: WriteNumber) -> bool {
        let Some(clients) = &mut self.clients else { return true };
        let is_wanted = match clients.get(&number.client) {
            Some(known) => *known < number.sequence,
            None => clients.len() < SEQUENCES_MAX,
        };
        if is_wanted {
            clients.insert(number.client, number.sequence);
        }
        is_wanted
    }

    /// Returns the next page to write, and the progress up to the start of that page.
    pub(super) const fn take_page(&mut self) -> Option<(TransferPage, CopyProgress)> {
        self.unwritten.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::transfer::TransferItem;

    fn page(ids: core::ops::Range<u64>, sequence: u64, is_inherited: bool) -> TransferPage {
        let item = |id| {
            let number = WriteNumber { client: ClientId { user: 0, id }, sequence };
            TransferItem::of(ItemHome::EveryShard { number, is_inherited }, &0u64)
        };
        TransferPage { items: ids.map(item).collect(), ..Default::default() }
    }

    fn written(cursor: &mut CopyCursor, ids: core::ops::Range<u64>, sequence: u64) -> usize {
        cursor.on_page(page(ids, sequence, true), true);
        cursor.take_page().unwrap().0.items.len()
    }

    #[test]
    fn inherited_sequence_numbers_are_dropped_if_they_may_be_stale() {
        for is_inherited in [false, true] {
            let mut cursor = CopyCursor::new(CopyProgress::default());
            cursor.on_page(page(0..1, 5, is_inherited), false);
            assert_eq!(cursor.take_page().unwrap().0.items.is_empty(), is_inherited);
        }
    }

    #[test]
    fn only_the_clients_that_the_new_shards_keep_are_sent() {
        let table = SEQUENCES_MAX as u64;
        let cursor = &mut CopyCursor::new(CopyProgress::default());
        assert_eq!(written(cursor, 0..2 * table, 5), SEQUENCES_MAX);
        assert_eq!(written(cursor, 0..2 * table, 5), 0);
        assert_eq!(written(cursor, table - 1..table + 1, 6), 1);

        let resumed = &mut CopyCursor::new(CopyProgress { shard: 1, ..Default::default() });
        assert_eq!(written(resumed, 0..2 * table, 5), 2 * SEQUENCES_MAX);
    }
}
