//! The format used to copy a shard's data to the new shards of a rebuilt keyspace
//! (docs/design/sharding.md).
//!
//! Unlike the contents of a chunk, each item is self-contained, so the items of one shard can be
//! distributed across several shards.

use crate::chunk::value::ValueNeeds;
use crate::request::envelope::{ClientId, WriteNumber};
use crate::request::key_range::KeyRange;
use crate::request::shards::Shards;
use alloc::vec::Vec;
use base::codec::{Codec, encode};
use base::{Revision, record, variants};
use bytes::Bytes;

/// Determines which shard an item belongs to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ItemHome {
    /// The item belongs to the shard of this key. The key is not repeated in the item's body.
    Key(Bytes),
    /// The item belongs to the shard that owns this session.
    Session(i64),
    /// The item is a client's last idempotent write. It is copied to every shard, since a retry
    /// could be routed to any of them.
    EveryShard {
        /// The client ID and sequence number of the write.
        number: WriteNumber,
        /// Whether the old shard inherited the write from an earlier rebuild, rather than applying
        /// it itself.
        is_inherited: bool,
    },
}

variants!(ItemHome { 1 => Key(key), 2 => Session(id), 3 => EveryShard { number, is_inherited } });

/// An exported key, session or deduplication record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransferItem {
    /// Determines the item's destination shard.
    pub home: ItemHome,
    /// The item's contents, as encoded by its data model. Empty if the item has been deleted.
    pub body: Bytes,
}

record!(TransferItem { home, body });

impl TransferItem {
    /// Creates an item with the encoded `content` as its body.
    pub fn of(home: ItemHome, content: &impl Codec) -> Self {
        Self { home, body: encode(content) }
    }

    /// Returns the approximate encoded size in bytes.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        let key = if let ItemHome::Key(key) = &self.home { key.len() } else { 0 };
        PageBuilder::ITEM_BYTES + (key + self.body.len()) as u64
    }

    /// Creates an item that deletes an earlier copy. Only online rebuilds use these.
    #[must_use]
    pub const fn deletion(home: ItemHome) -> Self {
        Self { home, body: Bytes::new() }
    }

    /// Returns the item's destination shard, or `None` if it belongs in every shard.
    #[must_use]
    pub fn shard(&self, shards: &Shards) -> Option<usize> {
        match &self.home {
            ItemHome::Key(key) => shards.of_range(&KeyRange::One(key.clone())),
            ItemHome::Session(id) => Some(shards.of_session(*id)),
            ItemHome::EveryShard { .. } => None,
        }
    }
}

/// The position at which a page starts. The default is the beginning of the shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransferCursor {
    /// Starts at the given client's last write.
    Client {
        /// See [`crate::ClientId::user`].
        user: u64,
        /// See [`crate::ClientId::id`].
        id: u64,
    },
    /// Starts at the session with the given ID.
    Session(i64),
    /// Starts at the given key.
    Key(Bytes),
}

variants!(TransferCursor { 1 => Client { user, id }, 2 => Session(id), 3 => Key(key) });

impl Default for TransferCursor {
    fn default() -> Self {
        Self::Client { user: 0, id: 0 }
    }
}

impl TransferCursor {
    /// The position of the data model's first item, which follows the deduplication records.
    pub const DATA: Self = Self::Session(i64::MIN);
}

/// A batch of consecutive items exported from a shard.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TransferPage {
    /// The source shard's revision. No item is newer than this.
    pub revision: Revision,
    /// The source shard's log time in milliseconds.
    pub log_time: u64,
    /// The items, in the order in which they must be imported.
    pub items: Vec<TransferItem>,
    /// The start of the next page, or `None` if this is the last page.
    pub next: Option<TransferCursor>,
}

record!(TransferPage { revision, log_time, items, next });

/// A page of the items that changed while a shard was being copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangedPage {
    /// The current value of each item, or its deletion.
    pub page: TransferPage,
    /// The number of changed items that the shard is tracking. `None` if it has lost track of its
    /// changes, in which case the rebuild cannot complete.
    pub backlog: Option<u64>,
}

record!(ChangedPage { page, backlog });

/// Collects the items of one page.
#[derive(Debug)]
pub struct PageBuilder {
    pub(crate) page: TransferPage,
    /// The large values needed by the items. If any of them is missing, the page must be discarded.
    pub(crate) needs: ValueNeeds,
    bytes_left: u64,
}

impl PageBuilder {
    /// The assumed overhead per item in bytes, in addition to the size reported by the data model.
    const ITEM_BYTES: u64 = 32;

    pub(crate) const fn new(page: TransferPage, bytes_max: u64) -> Self {
        Self { page, needs: ValueNeeds::NONE, bytes_left: bytes_max }
    }

    /// Adds the deletion of an item, like [`PageBuilder::add`].
    pub fn add_deletion(&mut self, item: &TransferCursor) -> bool {
        let (home, bytes) = match *item {
            TransferCursor::Key(ref key) => (ItemHome::Key(key.clone()), key.len() as u64),
            TransferCursor::Session(id) => (ItemHome::Session(id), 0),
            TransferCursor::Client { user, id } => {
                let number = WriteNumber { client: ClientId { user, id }, sequence: 0 };
                (ItemHome::EveryShard { number, is_inherited: false }, 0)
            }
        };
        self.add(bytes, || item.clone(), |_| TransferItem::deletion(home))
    }

    /// Adds an item of roughly `bytes` bytes and returns true. If the page is full, sets the start
    /// of the next page to `cursor` and returns false instead. The first item always fits.
    pub fn add(
        &mut self,
        bytes: u64,
        cursor: impl FnOnce() -> TransferCursor,
        item: impl FnOnce(&mut ValueNeeds) -> TransferItem,
    ) -> bool {
        let bytes = bytes + Self::ITEM_BYTES;
        if bytes > self.bytes_left && !self.page.items.is_empty() {
            self.page.next = Some(cursor());
            return false;
        }
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
        self.page.items.push(item(&mut self.needs));
        true
    }
}

/// A checksum over keys and sessions. The fingerprints of several shards add up to the same value
/// regardless of how the data is partitioned.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Fingerprint {
    /// The number of keys and sessions.
    pub items: u64,
    /// The wrapping sum of their hashes.
    pub sum: u64,
}

record!(Fingerprint { items, sum });

impl Fingerprint {
    /// Combines two fingerprints.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self { items: self.items.wrapping_add(other.items), sum: self.sum.wrapping_add(other.sum) }
    }

    /// Reverses [`Fingerprint::and`].
    #[must_use]
    pub const fn without(self, other: Self) -> Self {
        Self { items: self.items.wrapping_sub(other.items), sum: self.sum.wrapping_sub(other.sum) }
    }
}
