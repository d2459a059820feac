//! Keeps the position of a copy: one page is read while the one before it is written.

use base::{GroupId, NodeId};
use metadata::rebuild::{CopyProgress, Rebuild, RebuildKind};
use model::transfer::{ItemHome, TransferCursor, TransferPage};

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
}

impl CopyCursor {
    pub(super) const fn new(next: CopyProgress) -> Self {
        Self { next, unwritten: None }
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

    pub(super) fn on_page(&mut self, page: TransferPage) {
        let start = self.next.clone();
        self.next.items +=
            page.items.iter().filter(|it| it.home != ItemHome::EveryShard).count() as u64;
        self.next.shard += u64::from(page.next.is_none());
        self.next.cursor = page.next.clone().unwrap_or_default();
        self.unwritten = Some((page, start));
    }

    /// The page to write, and the progress before it.
    pub(super) const fn take_page(&mut self) -> Option<(TransferPage, CopyProgress)> {
        self.unwritten.take()
    }
}
