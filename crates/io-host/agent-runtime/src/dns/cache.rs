//! Caches the last result of each lookup. This limits the load that a flood of queries puts on the
//! servers, and keeps DNS working while no server is reachable.

use api::dns::{Found, Lookup, LookupError};
use consul::{Read, Response};
use futures_util::future::BoxFuture;
use ingress::task;
use model::RequestError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// A response with more than `SMALL_ROWS_MAX` rows is cached for `LARGE_AGE`. Each instance has two
/// rows, plus one per check. After `LARGE_AGE`, a response is also fetched in full rather than
/// revalidated, because a recreated keyspace reuses the indexes of the old one.
const SMALL_ROWS_MAX: usize = 512;
const LARGE_AGE: Duration = Duration::from_secs(1);
/// How long to wait before retrying a failed read.
const FAILURE_AGE: Duration = Duration::from_millis(250);
/// How long a query waits for a read before it falls back to a stale result, and the timeout of the
/// read itself.
const TIMEOUT: Duration = Duration::from_millis(500);
const READ_TIMEOUT: Duration = Duration::from_millis(2500);
/// The limits on cached lookups, on their total number of rows, and on concurrent reads.
const SLOTS_MAX: usize = 8192;
const ROWS_MAX: usize = 256 << 10;
const READS_MAX: usize = 64;
/// The memory that the cache needs to reach the first two limits. With less, they shrink in
/// proportion.
pub const CACHE_BYTES_MAX: usize = 64 << 20;
/// While reads are failing, the maximum number of queries without a stale result that may wait for
/// a read.
const WAITING_MAX: usize = 32;

/// Reads the catalog with the permissions of the DNS token.
pub trait Source: Send + Sync + std::fmt::Debug {
    /// Performs a read on behalf of the client at address `from`.
    fn read(&self, from: IpAddr, read: Read) -> BoxFuture<'_, Result<Response, RequestError>>;
}

/// The maximum age of the data in a DNS response.
#[derive(Clone, Copy, Debug)]
pub struct Freshness {
    /// The maximum age while reads are succeeding.
    pub usual: Duration,
    /// The maximum age while reads are failing.
    pub stale_max: Duration,
}

#[derive(Debug)]
pub(super) struct Cache {
    source: Box<dyn Source>,
    freshness: Freshness,
    slots: Mutex<HashMap<Lookup, Arc<Slot>>>,
    /// An upper bound on the number of rows in `slots`.
    rows: AtomicUsize,
    slots_max: usize,
    rows_max: usize,
    reads: Semaphore,
    /// Whether the last read failed or is overdue.
    is_failing: AtomicBool,
    waiting: Semaphore,
}

#[derive(Default, Debug)]
struct Slot {
    known: Mutex<Known>,
    /// Held during a read.
    reading: tokio::sync::Mutex<()>,
}

#[derive(Clone, Default, Debug)]
struct Known {
    good: Option<CachedResult>,
    /// The completion time and error of the last read, if it failed.
    failure: Option<(Instant, LookupError)>,
    /// Whether the read in flight is overdue.
    is_late: bool,
}

/// The last successful result.
#[derive(Clone, Debug)]
struct CachedResult {
    found: Found,
    rows: usize,
    /// The start times of the last read that revalidated the result, and of the last read that
    /// fetched it in full.
    confirmed: Instant,
    fetched: Instant,
}

impl Freshness {
    /// The default for `stale_max`. One hour is long enough to repair the servers, and short enough
    /// that addresses are unlikely to have been reassigned.
    pub const STALE_MAX: Duration = Duration::from_secs(3600);

    fn stale(self, known: &Known) -> Option<Found> {
        let good = known.good.as_ref().filter(|it| it.confirmed.elapsed() < self.stale_max);
        good.map(|it| it.found.clone())
    }

    /// Returns the cached result for a query that arrived at `arrived`, or `None` if a read is
    /// needed.
    fn current(self, known: &Known, arrived: Instant) -> Option<Result<Found, LookupError>> {
        match known.failure {
            Some((ended, _)) if ended + FAILURE_AGE < arrived => None,
            Some((_, why)) => Some(self.stale(known).ok_or(why)),
            None => {
                let good = known.good.as_ref()?;
                let is_large =
                    good.rows > SMALL_ROWS_MAX || matches!(good.found, Found::Addresses(_));
                let age = if is_large { LARGE_AGE } else { self.usual };
                (arrived < good.confirmed + age).then(|| Ok(good.found.clone()))
            }
        }
    }
}

impl Cache {
    pub(super) fn new(source: Box<dyn Source>, freshness: Freshness, bytes: usize) -> Self {
        let scaled = |most: usize| bytes.min(CACHE_BYTES_MAX).div_ceil(CACHE_BYTES_MAX / most);
        let reads = Semaphore::new(READS_MAX);
        Self {
            source,
            freshness,
            slots: Mutex::default(),
            rows: AtomicUsize::new(0),
            slots_max: scaled(SLOTS_MAX),
            rows_max: scaled(ROWS_MAX),
            reads,
            is_failing: AtomicBool::new(false),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }

    /// Looks up the rows for a query. Concurrent queries for the same rows share one read.
    pub(super) async fn look_up(
        self: &Arc<Self>,
        from: IpAddr,
        lookup: &Lookup,
    ) -> Result<Found, LookupError> {
        let arrived = Instant::now();
        let slot = self.slot(lookup);
        let known = slot.known.lock().clone();
        if let Some(result) = self.freshness.current(&known, arrived) {
            return result;
        }
        let refresh = Arc::clone(self).refresh(Arc::clone(&slot), from, lookup.clone(), arrived);
        let Some(stale) = self.freshness.stale(&known) else {
            // Limit the queries that wait for a read that will probably fail, so that they do not
            // crowd out those that can be answered.
            let place = self.is_failing.load(Relaxed).then(|| self.waiting.try_acquire());
            let _place = place.transpose().map_err(|_| LookupError::Unknown)?;
            return refresh.await;
        };
        let is_unreachable =
            known.is_late || known.failure.is_some_and(|(ended, _)| ended.elapsed() < READ_TIMEOUT);
        if is_unreachable && slot.reading.try_lock().is_err() {
            return Ok(stale);
        }
        let mut refresh = Box::pin(refresh);
        let max_wait = if is_unreachable { Duration::ZERO } else { TIMEOUT };
        timeout(max_wait, &mut refresh).await.unwrap_or_else(|_| {
            slot.known.lock().is_late = true;
            self.is_failing.store(true, Relaxed);
            task::spawn(refresh);
            Ok(stale)
        })
    }

    /// Returns the cache slot for a lookup. Nonexistent names are evicted first, because anyone can
    /// query an unlimited number of them.
    fn slot(&self, lookup: &Lookup) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        if self.rows.load(Relaxed) > self.rows_max {
            self.rows.store(0, Relaxed);
            slots.clear();
        }
        if let Some(slot) = slots.get(lookup) {
            return Arc::clone(slot);
        }
        if slots.len() >= self.slots_max {
            slots.retain(|_, it| it.known.lock().good.as_ref().is_some_and(|it| it.rows > 0));
            if slots.len() >= self.slots_max - self.slots_max / 8 {
                self.rows.store(0, Relaxed);
                slots.clear();
            }
        }
        Arc::clone(slots.entry(lookup.clone()).or_default())
    }

    async fn refresh(
        self: Arc<Self>,
        slot: Arc<Slot>,
        from: IpAddr,
        lookup: Lookup,
        arrived: Instant,
    ) -> Result<Found, LookupError> {
        let _reading = slot.reading.lock().await;
        let known = slot.known.lock().clone();
        if let Some(result) = self.freshness.current(&known, arrived) {
            return result;
        }
        let result = timeout(READ_TIMEOUT, self.read(from, &lookup, known.good.as_ref())).await;
        let result = result.unwrap_or(Err(LookupError::Unknown));
        self.is_failing.store(matches!(result, Err(LookupError::Unknown)), Relaxed);
        let new = match result {
            Ok(good) => Known { good: Some(good), ..Known::default() },
            Err(why) => Known {
                // Discard the cached result if the token is no longer allowed to read it.
                good: known.good.clone().filter(|_| why == LookupError::Unknown),
                failure: Some((Instant::now(), why)),
                is_late: false,
            },
        };
        let rows = |it: &Known| it.good.as_ref().map_or(0, |it| it.rows);
        _ = self.rows.try_update(Relaxed, Relaxed, |it| {
            Some((it + rows(&new)).saturating_sub(rows(&known)))
        });
        let result = match (&new.good, new.failure) {
            (Some(good), None) => Ok(good.found.clone()),
            (_, failure) => {
                self.freshness.stale(&new).ok_or(failure.map_or(LookupError::Unknown, |it| it.1))
            }
        };
        *slot.known.lock() = new;
        result
    }

    /// Reads from the servers. They only collect the instances of a service if these have changed
    /// since the last read.
    async fn read(
        &self,
        from: IpAddr,
        lookup: &Lookup,
        last: Option<&CachedResult>,
    ) -> Result<CachedResult, LookupError> {
        let _turn = self.reads.acquire().await;
        let now = Instant::now();
        let mut read = lookup.read();
        let last = last.filter(|it| now < it.fetched + LARGE_AGE);
        let mut unchanged = None;
        if let (
            Read::InstancesUnless(_, known),
            Some(good @ CachedResult { found: Found::Rows(rows), .. }),
        ) = (&mut read, last)
        {
            *known = rows.index;
            unchanged = Some((rows.index, good));
        }
        let result = self.source.read(from, read).await;
        let rows = result.as_ref().map_or(0, |it| it.rows.len());
        let found = lookup.found(result)?;
        Ok(match (&found, unchanged) {
            (Found::Rows(new), Some((index, good))) if new.index == index => {
                CachedResult { confirmed: now, ..good.clone() }
            }
            _ => CachedResult { found, rows, confirmed: now, fetched: now },
        })
    }
}
