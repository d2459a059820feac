//! Keeps the last result of each lookup. That bounds what a flood of queries costs the servers, and answers while none does.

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

/// A response above so many rows is used again for this long. An instance has two, and one for each check. After this
/// time a response is also read in full: a keyspace that is created again repeats the indexes of the old one.
const SMALL_ROWS_MAX: usize = 512;
const LARGE_AGE: Duration = Duration::from_secs(1);
/// A failed read is not repeated for this long.
const FAILURE_AGE: Duration = Duration::from_millis(250);
/// How long a query waits for a read if an older result can take its place, and the limit on a read.
const PATIENCE: Duration = Duration::from_millis(500);
const READ_TIMEOUT: Duration = Duration::from_millis(2500);
/// The bounds on the lookups that are kept, on the rows in them, and on the reads in flight.
const SLOTS_MAX: usize = 8192;
const ROWS_MAX: usize = 256 << 10;
const READS_MAX: usize = 64;
/// While reads fail, at most so many queries without an older result wait for one.
const WAITING_MAX: usize = 32;

/// Reads the catalog with the rights of the DNS token.
pub trait Source: Send + Sync + std::fmt::Debug {
    /// Reads for a client at this address.
    fn read(&self, from: IpAddr, read: Read) -> BoxFuture<'_, Result<Response, RequestError>>;
}

/// How old the result in an answer may be.
#[derive(Clone, Copy, Debug)]
pub struct Freshness {
    /// While reads succeed.
    pub usual: Duration,
    /// While they do not.
    pub stale_max: Duration,
}

#[derive(Debug)]
pub(super) struct Cache {
    source: Box<dyn Source>,
    freshness: Freshness,
    slots: Mutex<HashMap<Lookup, Arc<Slot>>>,
    /// At least the rows in `slots`.
    rows: AtomicUsize,
    reads: Semaphore,
    /// Whether the last read has failed, or is late.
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
    good: Option<Good>,
    /// The last read, if it has failed, with its end.
    failure: Option<(Instant, LookupError)>,
    /// Whether the read in flight is late.
    is_late: bool,
}

/// The last result.
#[derive(Clone, Debug)]
struct Good {
    found: Found,
    rows: usize,
    /// The beginnings of the last read that has confirmed it, and of the last that has brought it.
    confirmed: Instant,
    fetched: Instant,
}

impl Freshness {
    /// One hour is long enough to repair the servers, and short enough for addresses not to have new owners.
    pub const STALE_MAX: Duration = Duration::from_secs(3600);

    fn stale(self, known: &Known) -> Option<Found> {
        let good = known.good.as_ref().filter(|it| it.confirmed.elapsed() < self.stale_max);
        good.map(|it| it.found.clone())
    }

    /// The result for a query that has arrived at this time, unless it needs a read.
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
    pub(super) fn new(source: Box<dyn Source>, freshness: Freshness) -> Self {
        let reads = Semaphore::new(READS_MAX);
        Self {
            source,
            freshness,
            slots: Mutex::default(),
            rows: AtomicUsize::new(0),
            reads,
            is_failing: AtomicBool::new(false),
            waiting: Semaphore::new(WAITING_MAX),
        }
    }

    /// Queries for the same rows share one read.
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
            // Queries that wait in vain must leave room for those that have an answer.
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
        let patience = if is_unreachable { Duration::ZERO } else { PATIENCE };
        timeout(patience, &mut refresh).await.unwrap_or_else(|_| {
            slot.known.lock().is_late = true;
            self.is_failing.store(true, Relaxed);
            task::spawn(refresh);
            Ok(stale)
        })
    }

    /// Names that do not exist are forgotten first: anybody can ask for any number of them.
    fn slot(&self, lookup: &Lookup) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        if self.rows.load(Relaxed) > ROWS_MAX {
            self.rows.store(0, Relaxed);
            slots.clear();
        }
        if let Some(slot) = slots.get(lookup) {
            return Arc::clone(slot);
        }
        if slots.len() >= SLOTS_MAX {
            slots.retain(|_, it| it.known.lock().good.as_ref().is_some_and(|it| it.rows > 0));
            if slots.len() >= SLOTS_MAX - SLOTS_MAX / 8 {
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
                // What a token may no longer see is not kept.
                good: known.good.clone().filter(|_| why == LookupError::Unknown),
                failure: Some((Instant::now(), why)),
                is_late: false,
            },
        };
        let rows = |it: &Known| it.good.as_ref().map_or(0, |it| it.rows);
        _ = self.rows.fetch_update(Relaxed, Relaxed, |it| {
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

    /// The servers collect the instances of a service only if those differ from the last ones.
    async fn read(
        &self,
        from: IpAddr,
        lookup: &Lookup,
        last: Option<&Good>,
    ) -> Result<Good, LookupError> {
        let _turn = self.reads.acquire().await;
        let now = Instant::now();
        let mut read = lookup.read();
        let last = last.filter(|it| now < it.fetched + LARGE_AGE);
        let mut unchanged = None;
        if let (
            Read::InstancesUnless(_, known),
            Some(good @ Good { found: Found::Rows(rows), .. }),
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
                Good { confirmed: now, ..good.clone() }
            }
            _ => Good { found, rows, confirmed: now, fetched: now },
        })
    }
}
