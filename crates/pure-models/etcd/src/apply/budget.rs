//! Bounds what one transaction reads and copies, and how much of a response a replica builds when nobody waits for it.
//!
//! Nested transactions let a request of a few kilobytes name thousands of ranges, and every replica executes them, also
//! when it replays its log. The cost is therefore counted before anything changes. It depends only on the replicated
//! state, never on a node's flags or on how far it has swept, so all replicas reach the same result.
//!
//! Deletions are not limited: they skip keys that are already deleted, so all of them together visit each key once.

use crate::error::KvError;
use crate::read::range;
use crate::request::{Put, RangeQuery};
use crate::store::Store;
use crate::store::pair::KeyValue;
use crate::store::pair::Pair;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::limits::{
    SEQUENCE_REPLY_BYTES_MAX, TXN_COPY_BYTES_MAX, TXN_OLD_RANGES_MAX, TXN_VALUES_BYTES_MAX,
};
use bytes::Bytes;
use model::value::ValueNeeds;
use model::{KeyRange, Meter};

/// A response with more pairs is too large for the cache of numbered writes, which counts 128 bytes or more for each.
const PAIRS_CACHED_MAX: usize = SEQUENCE_REPLY_BYTES_MAX as usize / 128;

/// A response with at most this many pairs is kept without asking whether somebody waits for it.
const PAIRS_SMALL: usize = 16;

/// See [`TxnBudget::look_ahead`].
const LOOK_AHEAD_BYTES: u64 = 256 << 10;

/// What a transaction may still do.
pub(crate) struct TxnBudget<'a> {
    /// It counts the pairs that its comparisons and ranges visit.
    meter: &'a mut Meter,
    /// Bytes of the values that its puts keep.
    copy: u64,
    /// Bytes of the large values that it compares, sorts by or keeps.
    values: u64,
    /// Bytes of missing values that it may still pass. They grow with those that it finds, so that it reads few in vain, and
    /// needs few attempts.
    look_ahead: u64,
    /// Ranges at a named revision. Each may pass over deleted keys that are not swept yet, which cannot be counted.
    old_ranges: u64,
    /// The bytes that it has put so far, by key: later ranges read them too.
    puts: BTreeMap<&'a [u8], u64>,
}

impl<'a> TxnBudget<'a> {
    pub(crate) const fn new(meter: &'a mut Meter) -> Self {
        Self {
            meter,
            copy: TXN_COPY_BYTES_MAX,
            values: TXN_VALUES_BYTES_MAX,
            look_ahead: LOOK_AHEAD_BYTES,
            old_ranges: TXN_OLD_RANGES_MAX,
            puts: BTreeMap::new(),
        }
    }

    /// Counts the visit of one key, and `bytes` of it that are compared or returned.
    pub(crate) fn visit(&mut self, bytes: usize) -> Result<(), KvError> {
        visit(self.meter, bytes)
    }

    /// The value of a pair, for a comparison. Empty if it is missing: the plan, or the error, is then void.
    pub(crate) fn value(&mut self, kv: &Pair) -> Result<Bytes, KvError> {
        let bytes = kv.large_bytes();
        spend(&mut self.values, bytes)?;
        let value = kv.value(&mut self.meter.needs);
        if value.is_empty() {
            spend(&mut self.look_ahead, bytes)?;
        } else {
            self.look_ahead += bytes;
        }
        Ok(value)
    }

    /// Whether a large value was missing.
    pub(crate) const fn lacks_values(&self) -> bool {
        !self.meter.needs.is_met()
    }

    /// Counts a put.
    pub(crate) fn put(&mut self, store: &Store, put: &'a Put) -> Result<(), KvError> {
        let bytes = match &put.value {
            Some(value) => (put.key.len() + value.len()) as u64,
            None => {
                let Some(kept) = store.get(&put.key, store.revision()) else { return Ok(()) };
                spend(&mut self.copy, kept.bytes())?;
                self.value(kept)?;
                kept.bytes()
            }
        };
        self.puts.insert(&put.key, bytes);
        Ok(())
    }

    /// Counts a range, as if earlier operations of the transaction had deleted nothing.
    pub(crate) fn range(&mut self, store: &Store, query: &RangeQuery) -> Result<(), KvError> {
        let RangeQuery { range, revision, .. } = query;
        let at = revision.unwrap_or(store.revision());
        let fetched = range::fetched(query);
        let reads_values = range::reads_values(query);
        let bytes = |kv: &Pair| if reads_values { kv.bytes() as usize } else { kv.key().len() };
        if revision.is_some() && self.meter.interrupt_after.is_some() {
            // The passes below skip some keys without a charge. A read may count them: it is only interrupted, not refused.
            let page = store.range_within(range, at, 0, self.meter.visits_to_interrupt());
            self.meter.charge(Meter::VISIT * page.visited);
            refuse_if(self.meter.is_interrupted())?;
        }
        if range::sorts_by_value(query) && store.large_values().bytes > 0 {
            // All of them, because a deletion may bring any one within the limit.
            store
                .pairs(range, at)
                .try_for_each(|kv| self.visit(0).and(self.value(kv).map(drop)))?;
        }
        match range {
            KeyRange::One(key) => self.visit(store.get(key, at).map_or(0, bytes))?,
            _ if revision.is_none() => {
                store.pairs(range, at).take(fetched).try_for_each(|kv| self.visit(bytes(kv)))?;
            }
            // The count at a named revision visits every key, whatever the limit.
            _ => {
                spend(&mut self.old_ranges, 1)?;
                let mut left = fetched;
                for kv in store.retained(range, at) {
                    let kv = kv.filter(|_| left > 0);
                    left -= usize::from(kv.is_some());
                    self.visit(kv.map_or(0, bytes))?;
                }
            }
        }
        self.puts.range::<[u8], _>(range.bounds()).try_for_each(|(key, bytes)| {
            visit(self.meter, if reads_values { *bytes as usize } else { key.len() })
        })
    }
}

fn visit(meter: &mut Meter, bytes: usize) -> Result<(), KvError> {
    meter.visit(bytes);
    refuse_if(meter.check().is_err())
}

fn spend(left: &mut u64, cost: u64) -> Result<(), KvError> {
    refuse_if(cost > *left)?;
    *left = left.saturating_sub(cost);
    Ok(())
}

fn refuse_if(is_over: bool) -> Result<(), KvError> {
    if base::mutant!(TxnUnbounded, is_over, false) { Err(KvError::TxnTooCostly) } else { Ok(()) }
}

/// Counts the pairs of a response, and cuts it short if it is large and nobody on this node waits for it.
///
/// A response that was cut is still too large for the cache of numbered writes, so the replicated state does not depend
/// on who waits.
pub(crate) struct ResponseBudget<'a> {
    pairs: usize,
    is_awaited: &'a dyn Fn() -> bool,
    /// The result of `is_awaited`, which may be slow and is called at most once.
    awaited: Option<bool>,
    /// The large values in the response.
    pub(crate) needs: ValueNeeds,
    /// Up to so many bytes of them are read even if nobody waits.
    cached_bytes: u64,
    /// Some were left out.
    lacks_values: bool,
}

impl<'a> ResponseBudget<'a> {
    pub(crate) fn new(is_awaited: &'a dyn Fn() -> bool, meter: &Meter) -> Self {
        let is_cached = base::mutant!(UnreadValueCached, meter.keeps_response, false);
        let cached_bytes = if is_cached { SEQUENCE_REPLY_BYTES_MAX + 1 } else { 0 };
        Self {
            pairs: 0,
            is_awaited,
            awaited: None,
            needs: ValueNeeds::NONE,
            cached_bytes,
            lacks_values: false,
        }
    }

    /// Converts pairs for the response, and leaves out those that it does not need.
    pub(crate) fn admit(&mut self, mut pairs: Vec<Pair>, keys_only: bool) -> Vec<KeyValue> {
        let room = (PAIRS_CACHED_MAX + 1).saturating_sub(self.pairs);
        self.pairs += pairs.len();
        if self.is_cut() {
            pairs.truncate(base::mutant!(TruncatedResponseCached, room, 0));
        }
        pairs.into_iter().map(|kv| self.answer(kv, keys_only)).collect()
    }

    /// Converts one pair. Large values are read until the response is too large to be cached, and further ones only for a client.
    pub(crate) fn answer(&mut self, kv: Pair, keys_only: bool) -> KeyValue {
        let is_large = !keys_only && kv.large().is_some();
        let is_skipped = is_large && self.needs.bytes() >= self.cached_bytes && !self.is_awaited();
        let kv = range::answer(kv, keys_only || is_skipped, &mut self.needs);
        self.lacks_values |= is_skipped || self.needs.is_too_large();
        kv
    }

    fn is_awaited(&mut self) -> bool {
        *self.awaited.get_or_insert_with(self.is_awaited)
    }

    /// Whether further reads can be skipped.
    pub(crate) fn is_cut(&mut self) -> bool {
        self.pairs > PAIRS_CACHED_MAX && !self.is_awaited()
    }

    /// Whether the response is thrown away.
    pub(crate) fn is_dropped(&mut self) -> bool {
        self.lacks_values || self.pairs > PAIRS_SMALL && !self.is_awaited()
    }
}
