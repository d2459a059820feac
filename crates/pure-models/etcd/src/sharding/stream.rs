//! Streams a range from one or more shards, which may be on this node or on others.
//!
//! Each shard is read from a snapshot and in key order, so a k-way merge only needs the next pair
//! of every shard. Large values of local shards are loaded when they are about to be returned.

use crate::read::range::respond;
use crate::read::scan::{PAIR_HEAD_BYTES, Scan};
use crate::request::RangeQuery;
use crate::response::parts::{Decoded, RangeDecoder};
use crate::response::{OpResult, REVISION_OF_SEVERAL, Response};
use crate::store::pair::{KeyValue, Pair};
use alloc::boxed::Box;
use alloc::collections::BinaryHeap;
use alloc::vec::{IntoIter, Vec};
use base::Revision;
use bytes::Bytes;
use core::cmp::Ordering;
use model::value::ValueNeeds;

/// The number of pairs that are taken from a scan at a time.
const SCANNED_PAIRS: usize = 128;

/// One shard's response to a range query.
#[derive(Debug)]
pub enum ShardRange<R> {
    /// A scan, or a range that has been read in full.
    Local(Response),
    /// An encoded response that is still arriving from another node.
    Remote {
        /// The first part.
        first: Bytes,
        /// The caller's handle for fetching the other parts.
        rest: R,
    },
}

/// The reason why a [`RangeStream`] cannot return its next part.
#[derive(Debug)]
pub enum Missing<R> {
    /// These values must be loaded, and kept in memory during the next attempt.
    Values(ValueNeeds),
    /// The next part of this response must be passed to [`RangeStream::on_part`].
    Part(R),
    /// Another node sent a response that cannot be decoded. The stream cannot continue.
    Undecodable,
}

/// A cursor over a range, merged from the responses of its shards.
#[derive(Debug)]
pub struct RangeStream<R> {
    shards: Vec<Cursor<R>>,
    /// The next pair of each shard that has not ended and is not in `behind`.
    heads: BinaryHeap<Head>,
    /// The shards whose next pair must be read before the smallest key is known.
    behind: Vec<usize>,
    /// The pairs of the next part, and their size.
    part: Vec<Item>,
    part_bytes: u64,
    /// The maximum number of pairs still to return.
    left: u64,
    keys_only: bool,
    revision: Revision,
    count: u64,
    more: bool,
}

#[derive(Debug)]
enum Cursor<R> {
    Scan(Box<Scan>, IntoIter<Pair>),
    Read(IntoIter<KeyValue>),
    Remote(RangeDecoder, R),
}

#[derive(Debug)]
enum Item {
    Stored(Pair),
    Read(KeyValue),
}

/// Ordered so that the smallest key is at the top of a heap.
#[derive(Debug)]
struct Head {
    item: Item,
    shard: usize,
}

impl<R: Clone> RangeStream<R> {
    /// Starts merging the responses to `query`. Returns `None` if one of them is not a range.
    #[must_use]
    pub fn new(query: &RangeQuery, shards: Vec<ShardRange<R>>) -> Option<Self> {
        let is_merged = shards.len() > 1;
        let mut stream = Self {
            shards: Vec::with_capacity(shards.len()),
            heads: BinaryHeap::new(),
            behind: (0..shards.len()).collect(),
            part: Vec::new(),
            part_bytes: 0,
            left: if query.limit == 0 { u64::MAX } else { query.limit },
            keys_only: query.keys_only,
            revision: REVISION_OF_SEVERAL,
            count: 0,
            more: false,
        };
        for shard in shards {
            let (revision, cursor) = stream.open(shard)?;
            stream.shards.push(cursor);
            stream.revision = if is_merged { REVISION_OF_SEVERAL } else { revision };
        }
        Some(stream)
    }

    fn open(&mut self, shard: ShardRange<R>) -> Option<(Revision, Cursor<R>)> {
        let Response { revision, result } = match shard {
            ShardRange::Local(response) => response,
            ShardRange::Remote { first, rest } => {
                let decoder = RangeDecoder::new(first).ok()?;
                return Some((decoder.revision, Cursor::Remote(decoder, rest)));
            }
        };
        let (more, count, cursor) = match result.ok()? {
            OpResult::Scan(it) => (it.more(), it.count(), Cursor::Scan(it, IntoIter::default())),
            OpResult::Range(it) => (it.more, it.count, Cursor::Read(it.kvs.into_iter())),
            _ => return None,
        };
        self.add_totals(more, count);
        Some((revision, cursor))
    }

    const fn add_totals(&mut self, more: bool, count: u64) {
        self.more |= more;
        self.count = self.count.saturating_add(count);
    }

    /// Returns the revision for the response header.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns whether the limit has cut off any pairs, and the number of pairs in the entire
    /// range. Returns `None` until the last part has been returned.
    #[must_use]
    pub fn totals(&self) -> Option<(bool, u64)> {
        let has_ended = self.heads.is_empty() && self.behind.is_empty() && self.part.is_empty();
        has_ended.then_some((self.more, self.count))
    }

    /// Returns the next pairs in key order, stopping once their size reaches `bytes`.
    ///
    /// # Errors
    /// Returns what the caller must provide before it tries again.
    pub fn next_part(&mut self, bytes: u64) -> Result<Vec<KeyValue>, Missing<R>> {
        self.catch_up()?;
        // Continue beyond the limit, because a remote shard sends its count after its pairs.
        while (self.part_bytes < bytes || self.left == 0)
            && let Some(Head { item, shard }) = self.heads.pop()
        {
            self.behind.push(shard);
            self.more |= self.left == 0;
            if self.left > 0 {
                self.left -= 1;
                self.part_bytes += item.bytes(self.keys_only);
                self.part.push(item);
            }
            self.catch_up()?;
        }
        let mut needs = ValueNeeds::default();
        let load = |item: &Item| match item {
            Item::Stored(pair) => respond(pair.clone(), self.keys_only, &mut needs),
            Item::Read(kv) => kv.clone(),
        };
        let kvs = self.part.iter().map(load).collect();
        if !needs.is_met() {
            return Err(Missing::Values(needs));
        }
        self.part.clear();
        self.part_bytes = 0;
        Ok(kvs)
    }

    /// Accepts the part that was requested with [`Missing::Part`].
    pub fn on_part(&mut self, part: Bytes) {
        let shard = self.behind.last().and_then(|shard| self.shards.get_mut(*shard));
        if let Some(Cursor::Remote(decoder, _)) = shard {
            decoder.extend(part);
        }
    }

    /// Reads the next pair of every shard that is behind.
    fn catch_up(&mut self) -> Result<(), Missing<R>> {
        while let Some(shard) = self.behind.last().copied() {
            let item = self.next_of(shard)?;
            self.heads.extend(item.map(|item| Head { item, shard }));
            self.behind.pop();
        }
        Ok(())
    }

    fn next_of(&mut self, shard: usize) -> Result<Option<Item>, Missing<R>> {
        let Some(cursor) = self.shards.get_mut(shard) else { return Ok(None) };
        match cursor {
            Cursor::Scan(..) if self.more && self.left == 0 => Ok(None),
            Cursor::Scan(scan, pairs) => {
                if pairs.as_slice().is_empty() {
                    *pairs = scan.next_pairs(SCANNED_PAIRS).into_iter();
                }
                Ok(pairs.next().map(Item::Stored))
            }
            Cursor::Read(kvs) => Ok(kvs.next().map(Item::Read)),
            Cursor::Remote(decoder, rest) => match decoder.decode() {
                Ok(Some(Decoded::Pair(kv))) => Ok(Some(Item::Read(kv))),
                Ok(Some(Decoded::End { more, count })) => {
                    // Drop the handle, which releases the memory of the last part.
                    *cursor = Cursor::Read(IntoIter::default());
                    self.add_totals(more, count);
                    Ok(None)
                }
                Ok(None) => Err(Missing::Part(rest.clone())),
                Err(_) => Err(Missing::Undecodable),
            },
        }
    }
}

impl Item {
    fn key(&self) -> &[u8] {
        match self {
            Self::Stored(pair) => pair.key(),
            Self::Read(kv) => &kv.key,
        }
    }

    /// Returns the approximate size of the pair in a response.
    fn bytes(&self, keys_only: bool) -> u64 {
        PAIR_HEAD_BYTES
            + match self {
                _ if keys_only => self.key().len() as u64,
                Self::Stored(pair) => pair.bytes(),
                Self::Read(kv) => (kv.key.len() + kv.value.len()) as u64,
            }
    }
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        other.item.key().cmp(self.item.key())
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.item.key() == other.item.key()
    }
}

impl Eq for Head {}
