//! Iterates over a key range at a fixed revision, using bounded memory.

use bytes::Bytes;
use client::mvccpb::KeyValue;
use client::wire::RangeRequest;
use client::{Client, Code, Error};
use std::collections::VecDeque;

/// Number of keys to list per request. The server counts all remaining keys in the range for every
/// page, so pages should be large.
const KEYS_MAX: i64 = 10_000;

/// Number of values to read per request. Range requests have no byte limit, and each value can be
/// up to 1.5 MiB.
const VALUES_MAX: usize = 32;

/// A key range in a single shard, at a specific revision.
#[derive(Clone)]
pub(super) struct RangeAt {
    pub(super) client: Client,
    pub(super) key: Bytes,
    pub(super) end: Bytes,
    pub(super) revision: i64,
}

impl RangeAt {
    pub(super) fn request(&self) -> RangeRequest {
        let key = self.key.clone();
        let range_end = self.end.clone();
        RangeRequest { key, range_end, revision: self.revision, ..RangeRequest::default() }
    }

    /// Fails if the range cannot be read at its revision.
    pub(super) async fn check_retained(&self) -> Result<(), Error> {
        self.client.send(RangeRequest { count_only: true, ..self.request() }).await.map(drop)
    }

    /// Returns true if the range's revision has not been compacted.
    pub(super) async fn is_retained(&self) -> Result<bool, Error> {
        match self.check_retained().await {
            Ok(()) => Ok(true),
            Err(Error::Compacted { .. } | Error::Rejected { code: Code::OutOfRange, .. }) => {
                Ok(false)
            }
            Err(why) => Err(why),
        }
    }

    /// Returns true if any key in the range was last modified at or after `revision`.
    pub(super) async fn has_write_since(&self, revision: i64) -> Result<bool, Error> {
        let request = RangeRequest {
            min_mod_revision: revision,
            keys_only: true,
            limit: 1,
            ..self.request()
        };
        Ok(!self.client.send(request).await?.kvs.is_empty())
    }

    /// Returns the same range at the latest revision.
    pub(super) async fn newest(self) -> Result<Self, Error> {
        let request = RangeRequest { count_only: true, revision: 0, ..self.request() };
        let revision = self.client.send(request).await?.header.unwrap_or_default().revision;
        Ok(Self { revision, ..self })
    }
}

/// An iterator over the key-value pairs in a range, in key order.
pub(super) struct RangeScan {
    /// The part of the range that has not been listed yet. Only valid if `has_more` is true.
    rest: RangeAt,
    has_more: bool,
    keys: VecDeque<Bytes>,
    pairs: VecDeque<KeyValue>,
}

impl RangeScan {
    pub(super) const fn new(range: RangeAt) -> Self {
        Self { rest: range, has_more: true, keys: VecDeque::new(), pairs: VecDeque::new() }
    }

    /// Returns the key of the next pair without consuming it.
    pub(super) async fn peek(&mut self) -> Result<Option<Bytes>, Error> {
        if self.keys.is_empty() && self.has_more {
            let request = RangeRequest { keys_only: true, limit: KEYS_MAX, ..self.rest.request() };
            let page = self.rest.client.send(request).await?;
            self.has_more = page.more;
            self.keys = page.kvs.into_iter().map(|pair| pair.key).collect();
            if let Some(last) = self.keys.back() {
                self.rest.key = successor(last);
            }
        }
        if self.pairs.is_empty()
            && let Some(key) = self.keys.pop_front()
        {
            let last = self.keys.drain(..self.keys.len().min(VALUES_MAX - 1)).next_back();
            let range_end = last.as_deref().map(successor).unwrap_or_default();
            let request = RangeRequest { key, range_end, ..self.rest.request() };
            self.pairs = self.rest.client.send(request).await?.kvs.into();
        }
        Ok(self.pairs.front().map(|pair| pair.key.clone()))
    }

    /// Consumes the pair found by [`Self::peek`] if it has this key.
    pub(super) fn take(&mut self, key: &[u8]) -> Option<KeyValue> {
        if self.pairs.front()?.key == key { self.pairs.pop_front() } else { None }
    }
}

fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
