//! The form in which the data of a shard goes to the new shards of a rebuilt keyspace (docs/decisions/0086-rebuilds.md).
//!
//! Unlike a chunk, an item does not depend on its neighbours, so the items of one shard can be divided among several.

use crate::chunk::value::ValueNeeds;
use crate::request::envelope::WriteNumber;
use crate::request::key_range::KeyRange;
use crate::request::shards::Shards;
use alloc::vec::Vec;
use base::codec::{Codec, encode};
use base::{Revision, record, variants};
use bytes::Bytes;

/// What decides the shard of an item.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ItemHome {
    /// This key, which the body does not repeat.
    Key(Bytes),
    /// The session with this id.
    Session(i64),
    /// Nothing: it is the last write of a numbering client, whose retry may go to any shard.
    EveryShard {
        /// That write.
        number: WriteNumber,
        /// Whether the old shard knows it only from an earlier rebuild.
        is_inherited: bool,
    },
}

variants!(ItemHome { 1 => Key(key), 2 => Session(id), 3 => EveryShard { number, is_inherited } });

/// One key or session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransferItem {
    /// Where it belongs.
    pub home: ItemHome,
    /// The rest, in the encoding of its data model.
    pub body: Bytes,
}

record!(TransferItem { home, body });

impl TransferItem {
    /// An item whose body is the encoding of `content`.
    pub fn of(home: ItemHome, content: &impl Codec) -> Self {
        Self { home, body: encode(content) }
    }

    /// The number of its shard; `None` if it belongs in all.
    #[must_use]
    pub fn shard(&self, shards: &Shards) -> Option<usize> {
        match &self.home {
            ItemHome::Key(key) => shards.of_range(&KeyRange::One(key.clone())),
            ItemHome::Session(id) => Some(shards.of_session(*id)),
            ItemHome::EveryShard { .. } => None,
        }
    }
}

/// The first item of a page. The default is the start of a shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TransferCursor {
    /// The last write of this user's client.
    Client {
        /// [`crate::ClientId::user`].
        user: u64,
        /// [`crate::ClientId::id`].
        id: u64,
    },
    /// The session with this id.
    Session(i64),
    /// This key.
    Key(Bytes),
}

variants!(TransferCursor { 1 => Client { user, id }, 2 => Session(id), 3 => Key(key) });

impl Default for TransferCursor {
    fn default() -> Self {
        Self::Client { user: 0, id: 0 }
    }
}

impl TransferCursor {
    /// The first item of the data model, after the last writes of the clients.
    pub const DATA: Self = Self::Session(i64::MIN);
}

/// Consecutive items of a shard.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TransferPage {
    /// The revision of that shard. No item is newer.
    pub revision: Revision,
    /// Its log time, in milliseconds.
    pub log_time: u64,
    /// The items, in the order in which they must be imported.
    pub items: Vec<TransferItem>,
    /// Where the next page starts; `None` after the last.
    pub next: Option<TransferCursor>,
}

record!(TransferPage { revision, log_time, items, next });

/// Collects the items of one page.
#[derive(Debug)]
pub struct PageBuilder {
    pub(crate) page: TransferPage,
    /// The large values of the items. If one is missing, the page is void.
    pub(crate) needs: ValueNeeds,
    bytes_left: u64,
}

impl PageBuilder {
    /// What an item is assumed to take beside the bytes that its data model names.
    const ITEM_BYTES: u64 = 32;

    pub(crate) const fn new(page: TransferPage, bytes_max: u64) -> Self {
        Self { page, needs: ValueNeeds::NONE, bytes_left: bytes_max }
    }

    /// Adds an item of about `bytes`, unless the page is full: then the next page starts at `cursor`. The first item always fits.
    /// Returns whether it was added.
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

/// Identifies the keys and sessions of shards. Those of several shards add up to the same value however they are divided.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Fingerprint {
    /// How many there are.
    pub items: u64,
    /// The wrapping sum of their hashes.
    pub sum: u64,
}

record!(Fingerprint { items, sum });

impl Fingerprint {
    /// That of both.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self { items: self.items.wrapping_add(other.items), sum: self.sum.wrapping_add(other.sum) }
    }
}
