//! Limits how much a transaction can read and copy, and how much of a response a replica builds
//! when no client is waiting for it.
//!
//! With nested transactions, a request of a few kilobytes can contain thousands of ranges. Every
//! replica has to execute them, and does so again when it replays its log. The cost is therefore
//! computed before any changes are made. It depends only on the replicated state, never on a node's
//! flags or sweep progress, so all replicas reach the same result.
//!
//! Deletions are not limited. They skip keys that are already deleted, so all deletions in a
//! transaction together visit each key at most once.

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

/// The maximum number of pairs in a response that can be cached for idempotent writes. The cache
/// counts at least 128 bytes per pair.
const PAIRS_CACHED_MAX: usize = SEQUENCE_REPLY_BYTES_MAX as usize / 128;

/// Responses with at most this many pairs are kept without checking whether a client is waiting.
const PAIRS_SMALL: usize = 16;

/// See [`TxnBudget::look_ahead`].
const LOOK_AHEAD_BYTES: u64 = 256 << 10;

/// The remaining resource budget of a transaction.
pub(crate) struct TxnBudget<'a> {
    /// Counts the pairs visited by comparisons and ranges.
    meter: &'a mut Meter,
    /// The bytes that may still be copied by puts that keep the existing value.
    copy: u64,
    /// The bytes of large values that may still be compared, sorted by or copied.
    values: u64,
    /// The bytes of missing values that planning may still skip over. The allowance grows with
    /// every value found in memory, which keeps both the number of unnecessary reads and the number
    /// of attempts low.
    look_ahead: u64,
    /// The remaining number of ranges at an explicit revision. These are limited separately because
    /// they may scan deleted keys that have not been swept yet, and that cost differs between
    /// replicas.
    old_ranges: u64,
    /// The size of each put so far, by key. Later ranges in the transaction read these too.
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

    /// Charges for visiting one key and comparing or returning `bytes` of it.
    pub(crate) fn visit(&mut self, bytes: usize) -> Result<(), KvError> {
        visit(self.meter, bytes)
    }

    /// Returns a pair's value for a comparison. If the value is not in memory, returns empty bytes,
    /// and the resulting plan or error must be discarded.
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

    /// Returns true if a large value was not in memory.
    pub(crate) const fn has_missing_values(&self) -> bool {
        !self.meter.needs.is_met()
    }

    /// Charges for a put.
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

    /// Charges for a range, ignoring any deletions earlier in the transaction.
    pub(crate) fn range(&mut self, store: &Store, query: &RangeQuery) -> Result<(), KvError> {
        let RangeQuery { range, revision, .. } = query;
        let at = revision.unwrap_or(store.revision());
        let fetched = range::fetched(query);
        let reads_values = range::reads_values(query);
        let bytes = |kv: &Pair| if reads_values { kv.bytes() as usize } else { kv.key().len() };
        if revision.is_some() && self.meter.interrupt_after.is_some() {
            // The loops below skip some keys without charging for them. A read can safely charge
            // for those keys, since this only interrupts it and never causes a rejection.
            let page = store.range_within(range, at, 0, self.meter.visits_to_interrupt());
            self.meter.charge(Meter::VISIT * page.visited);
            reject_if(self.meter.is_interrupted())?;
        }
        if range::sorts_by_value(query) && store.large_values().bytes > 0 {
            // Load all values, because an earlier deletion could bring any of them within the
            // limit.
            store
                .pairs(range, at)
                .try_for_each(|kv| self.visit(0).and(self.value(kv).map(drop)))?;
        }
        match range {
            KeyRange::One(key) => self.visit(store.get(key, at).map_or(0, bytes))?,
            _ if revision.is_none() => {
                store.pairs(range, at).take(fetched).try_for_each(|kv| self.visit(bytes(kv)))?;
            }
            // Counting at an explicit revision visits every key, regardless of the limit.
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
    reject_if(meter.check().is_err())
}

fn spend(left: &mut u64, cost: u64) -> Result<(), KvError> {
    reject_if(cost > *left)?;
    *left = left.saturating_sub(cost);
    Ok(())
}

fn reject_if(is_over: bool) -> Result<(), KvError> {
    if base::mutant!(TxnUnbounded, is_over, false) { Err(KvError::TxnTooExpensive) } else { Ok(()) }
}

/// Counts the pairs in a response, and truncates the response if it is large and no client of this
/// node is waiting for it.
///
/// A truncated response is still too large to be cached for idempotent writes, so the replicated
/// state does not depend on whether a client is waiting.
pub(crate) struct ResponseBudget<'a> {
    pairs: usize,
    is_awaited: &'a dyn Fn() -> bool,
    /// The cached result of `is_awaited`, which may be slow and is called at most once.
    awaited: Option<bool>,
    /// The large values in the response.
    pub(crate) needs: ValueNeeds,
    /// The bytes of large values to read even if no client is waiting.
    cached_bytes: u64,
    /// Whether any large values were omitted.
    has_missing_values: bool,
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
            has_missing_values: false,
        }
    }

    /// Converts pairs for the response, omitting those that are not needed.
    pub(crate) fn admit(&mut self, mut pairs: Vec<Pair>, keys_only: bool) -> Vec<KeyValue> {
        let capacity = (PAIRS_CACHED_MAX + 1).saturating_sub(self.pairs);
        self.pairs += pairs.len();
        if self.is_cut() {
            pairs.truncate(base::mutant!(TruncatedResponseCached, capacity, 0));
        }
        pairs.into_iter().map(|kv| self.respond(kv, keys_only)).collect()
    }

    /// Converts a single pair. Large values are read until the response is too large to be cached.
    /// After that, they are only read if a client is waiting.
    pub(crate) fn respond(&mut self, kv: Pair, keys_only: bool) -> KeyValue {
        let is_large = !keys_only && kv.large().is_some();
        let is_skipped = is_large && self.needs.bytes() >= self.cached_bytes && !self.is_awaited();
        let kv = range::respond(kv, keys_only || is_skipped, &mut self.needs);
        self.has_missing_values |= is_skipped || self.needs.is_too_large();
        kv
    }

    fn is_awaited(&mut self) -> bool {
        *self.awaited.get_or_insert_with(self.is_awaited)
    }

    /// Returns true if the response is being truncated, so further reads can be skipped.
    pub(crate) fn is_cut(&mut self) -> bool {
        self.pairs > PAIRS_CACHED_MAX && !self.is_awaited()
    }

    /// Returns true if the response will be discarded.
    pub(crate) fn is_dropped(&mut self) -> bool {
        self.has_missing_values || self.pairs > PAIRS_SMALL && !self.is_awaited()
    }
}
