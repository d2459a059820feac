//! Keeps the position of a copy: one page is read while the one before it is written.
//!
//! The coordinator may lose its leadership during a long copy. The progress that it records is the start of the page
//! that is being written, so its successor may repeat pages but skips none.

use alloc::collections::BTreeMap;
use base::limits::SEQUENCES_MAX;
use base::{GroupId, NodeId};
use metadata::rebuild::{CopyProgress, Rebuild, RebuildKind};
use model::transfer::{ItemHome, TransferCursor, TransferPage};
use model::{ClientId, WriteNumber};

/// An old shard.
#[derive(Clone, Copy, Debug)]
pub(super) struct OldShard {
    pub(super) group: GroupId,
    /// It has no quorum, and cannot be sealed.
    pub(super) is_lost: bool,
    /// The node whose replica stands for it then.
    pub(super) survivor: Option<NodeId>,
    /// Whether its data goes to the new shards.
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

    /// Whether some replica can report on it.
    pub(super) const fn answers(&self) -> bool {
        !self.is_lost || self.survivor.is_some()
    }
}

/// The position of a copy.
#[derive(Debug)]
pub(super) struct CopyCursor {
    /// Where the next page is read.
    next: CopyProgress,
    /// The page that was read last, and where it began.
    unwritten: Option<(TransferPage, CopyProgress)>,
    /// The last numbers of the clients that the new shards have. It is unknown if an earlier leader has begun the copy.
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

    /// The shard and position of the next page; `None` after the last.
    pub(super) fn next_read(&mut self, old: &[OldShard]) -> Option<(OldShard, TransferCursor)> {
        let (shard, number) =
            old.iter().zip(0..).skip(self.next.shard as usize).find(|(it, _)| it.is_copied)?;
        self.next.shard = number;
        Some((*shard, self.next.cursor.clone()))
    }

    /// `knows_newest` is whether the newest number of every client is in some old shard. Otherwise an inherited one may be
    /// older, and would let a retry take effect again.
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

    /// Whether the new shards would import this last write. Each goes to all of them, so sending the others too would make
    /// the pause grow with the product of the old and the new shards.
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

    /// The page to write, and the progress before it.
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
    fn inherited_numbers_are_not_sent_if_a_newer_one_may_be_gone() {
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
