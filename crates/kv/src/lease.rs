//! The replicated table of leases and their attached keys.
//!
//! Only log entries create and end leases; the leader tracks their deadlines in `expiry`. The log records just enough
//! about renewals for the next leader: which leases may have been renewed since their last entry, and when the TTL of
//! the others started.

use crate::command::{KeyRange, KvError, LeaseGrant};
use crate::lease_time::{Lease, LeaseTime};
use crate::store::Store;
use crate::tree::{Builder, Edit, Item, Tree};
use alloc::vec::Vec;
use bytes::Bytes;

/// The accounted memory of a lease, and the overhead of each attached key.
const LEASE_COST: u64 = 256;
const KEY_COST: u64 = 128;

/// A lease and its keys. The id is never 0.
#[derive(Clone, Debug)]
struct LeaseEntry {
    time: LeaseTime,
    keys: Tree<AttachedKey>,
}

/// A key attached to a lease. It is a copy, so that it does not keep the value's allocation alive.
#[derive(Clone, Debug)]
struct AttachedKey(Bytes);

impl Item for LeaseEntry {
    type Key = i64;
    type Fence = i64;

    fn key(&self) -> &i64 {
        &self.time.id
    }

    fn fence(&self) -> i64 {
        self.time.id
    }

    fn weight(&self) -> u64 {
        1
    }
}

impl Item for AttachedKey {
    type Key = [u8];
    type Fence = Bytes;

    fn key(&self) -> &[u8] {
        &self.0
    }

    fn fence(&self) -> Bytes {
        self.0.clone()
    }

    fn weight(&self) -> u64 {
        1
    }
}

impl LeaseEntry {
    fn keys(&self) -> Vec<Bytes> {
        self.keys.iter().map(|key| key.0.clone()).collect()
    }
}

/// All leases of a keyspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leases {
    held: Tree<LeaseEntry>,
    /// The number of leases with [`LeaseTime::fixed`] set.
    fixed: u64,
    /// Those that the last entry granted, renewed or ended.
    touched: Vec<i64>,
    digest: u64,
    bytes: u64,
}

impl Leases {
    /// Must be called before each entry is applied.
    pub(crate) fn begin_entry(&mut self) {
        self.touched.clear();
    }

    /// The leases that the last entry granted, renewed or ended.
    pub(crate) fn touched(&self) -> &[i64] {
        &self.touched
    }

    pub(crate) fn grant(&mut self, grant: &LeaseGrant, clock: u64) -> Result<(), KvError> {
        let LeaseGrant { id, ttl_s } = *grant;
        self.restore(LeaseTime { id, ttl_s, since: clock, fixed: false })?;
        self.touched.push(id);
        Ok(())
    }

    /// Adds a lease that was granted before.
    pub(crate) fn restore(&mut self, time: LeaseTime) -> Result<(), KvError> {
        if time.id == 0 || self.holds(time.id) {
            return Err(KvError::LeaseExists);
        }
        self.add(&time);
        self.bytes += LEASE_COST;
        self.held.insert(LeaseEntry { time, keys: Tree::default() });
        Ok(())
    }

    /// Removes a lease and returns its attached keys in order.
    pub(crate) fn end(&mut self, id: i64) -> Option<Vec<Bytes>> {
        let held = self.held.get(&id)?;
        let (keys, time) = (held.keys(), held.time);
        self.held.remove(&id);
        self.subtract(&time);
        self.touched.push(id);
        self.bytes -= LEASE_COST + keys.iter().map(|key| cost(key)).sum::<u64>();
        Some(keys)
    }

    /// Restarts the TTL of a lease that this shard owns. The leader may then renew it without an entry.
    pub(crate) fn renew(&mut self, id: i64, clock: u64) {
        let Some(before) = self.time(id).filter(|time| time.ttl_s > 0) else { return };
        let time = LeaseTime { since: clock, fixed: false, ..before };
        self.held
            .alter(&id, |held| (Edit::Keep, held.into_iter().for_each(|held| held.time = time)));
        self.subtract(&before);
        self.add(&time);
        self.touched.push(id);
    }

    /// Handles a leader change. The new leader does not know about unlogged renewals, so every lease that may have
    /// had one restarts its TTL and becomes fixed. Leases that were already fixed keep their deadline.
    pub(crate) fn fix(&mut self, clock: u64) {
        let mut all = Builder::default();
        for held in core::mem::take(&mut self.held).iter() {
            let LeaseEntry { mut time, keys } = held.clone();
            if time.ttl_s > 0 && !time.fixed {
                self.subtract(&time);
                let since = base::mutant!(LeaseNotExtended, clock, time.since);
                time = LeaseTime { since, fixed: true, ..time };
                self.add(&time);
            }
            all.push(LeaseEntry { time, keys });
        }
        self.held = all.into();
    }

    fn add(&mut self, time: &LeaseTime) {
        self.fixed += u64::from(time.fixed);
        self.digest = self.digest.wrapping_add(time.digest());
    }

    fn subtract(&mut self, time: &LeaseTime) {
        self.fixed -= u64::from(time.fixed);
        self.digest = self.digest.wrapping_sub(time.digest());
    }

    /// Moves a key from a lease to another; either may be 0, and the first may
    /// have ended.
    pub(crate) fn move_key(&mut self, key: &[u8], from: i64, to: i64) {
        if from == to {
            return;
        }
        if from != 0 && self.change(from, |keys| keys.remove(key)) {
            self.bytes -= cost(key);
        }
        if to != 0 {
            let attached = AttachedKey(Bytes::copy_from_slice(key));
            let done = self.change(to, |keys| {
                keys.insert(attached);
                true
            });
            base::invariant!(I63, done, "{key:?} on {to}");
            self.bytes += cost(key);
        }
    }

    fn change(&mut self, id: i64, change: impl FnOnce(&mut Tree<AttachedKey>) -> bool) -> bool {
        self.held.alter(&id, |held| (Edit::Keep, held.is_some_and(|held| change(&mut held.keys))))
    }

    pub(crate) fn holds(&self, id: i64) -> bool {
        self.held.get(&id).is_some()
    }

    /// Whether the TTL has elapsed on the log clock. This is necessary for expiry but not sufficient, because the
    /// lease may have been renewed since.
    pub(crate) fn is_over(&self, id: i64, clock: u64) -> bool {
        self.time(id).is_some_and(|time| time.end() <= clock)
    }

    pub(crate) fn get(&self, id: i64) -> Option<Lease> {
        self.held.get(&id).map(|held| Lease { time: held.time, keys: held.keys() })
    }

    /// The keys attached to any lease.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.held.iter().flat_map(|held| held.keys.iter().map(|key| key.0.clone())).collect()
    }

    pub(crate) fn time(&self, id: i64) -> Option<LeaseTime> {
        self.held.get(&id).map(|held| held.time)
    }

    /// The leases from this id on.
    pub(crate) fn times_from(&self, id: i64) -> impl Iterator<Item = LeaseTime> + '_ {
        self.held.iter_from(&id).map(|held| held.time)
    }

    /// The number of fixed leases.
    pub(crate) const fn fixed(&self) -> u64 {
        self.fixed
    }

    pub(crate) fn count(&self) -> u64 {
        self.held.weight()
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) const fn bytes_held(&self) -> u64 {
        self.bytes
    }

    /// Asserts that the attached keys are exactly those of the pairs that have a lease.
    pub(crate) fn validate(&self, store: &Store) {
        self.held.validate();
        let (mut attached, mut fixed, mut bytes, mut sum) = (0, 0, 0, 0u64);
        for held in self.held.iter() {
            held.keys.validate();
            attached += held.keys.weight();
            bytes += LEASE_COST;
            fixed += u64::from(held.time.fixed);
            sum = sum.wrapping_add(held.time.digest());
            for key in held.keys.iter() {
                let kv = store.get(&key.0, store.revision());
                base::invariant!(I63, kv.is_some_and(|kv| kv.lease() == held.time.id), "{key:?}");
                bytes += cost(&key.0);
            }
        }
        let everything = KeyRange::From(Bytes::new());
        let pairs = store.range(&everything, store.revision(), usize::MAX).pairs;
        let leased = pairs.iter().filter(|kv| kv.lease() != 0).count() as u64;
        base::invariant!(
            I63,
            attached == leased,
            "{attached} keys are attached to leases, but {leased} keys name one"
        );
        base::invariant!(I58, (bytes, fixed, sum) == (self.bytes, self.fixed, self.digest));
    }
}

const fn cost(key: &[u8]) -> u64 {
    KEY_COST + key.len() as u64
}
