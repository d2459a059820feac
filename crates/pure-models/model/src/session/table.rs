//! The replicated table of sessions and their attached keys.
//!
//! Sessions are only created and ended by log entries, while their deadlines are tracked by the
//! leader (see `timers`). The log records just enough about renewals for the next leader to take
//! over: which sessions may have been renewed since their last entry, and when the TTLs of the
//! other sessions started.

use super::time::{ALL_SESSIONS, SessionTime};
use crate::digest::digest;
use crate::request::meter::Meter;
use crate::request::transfer::Fingerprint;
use crate::tree::{Edit, Item, KeyBytes, Tree, Visit};
use alloc::vec::Vec;
use base::checksum::hash64;
use bytes::Bytes;

/// The accounted memory overhead in bytes of a session and of each attached key.
const SESSION_COST: u64 = 256;
const KEY_COST: u64 = 128;

/// A session and its keys. The ID is never 0.
#[derive(Clone, Debug)]
struct SessionEntry {
    time: SessionTime,
    keys: Tree<AttachedKey>,
}

/// A key attached to a session. The key is copied so that it does not keep the value's allocation
/// alive.
#[derive(Clone, Debug)]
struct AttachedKey(Bytes);

impl Item for SessionEntry {
    type Key = i64;
    type Fence = i64;

    fn key(&self) -> &i64 {
        &self.time.id
    }

    fn fence(&self) -> i64 {
        self.time.id
    }
}

impl Item for AttachedKey {
    type Key = [u8];
    type Fence = Bytes;

    fn key(&self) -> &[u8] {
        &self.0
    }

    #[inline]
    fn key_bytes(key: &[u8]) -> Option<KeyBytes<'_>> {
        Some(KeyBytes::new(key))
    }

    fn fence(&self) -> Bytes {
        self.0.clone()
    }
}

impl SessionEntry {
    fn keys(&self) -> Vec<Bytes> {
        self.keys.iter().map(|key| key.0.clone()).collect()
    }
}

/// All sessions in a keyspace.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    held: Tree<SessionEntry>,
    /// The number of sessions with [`SessionTime::fixed`] set.
    fixed: u64,
    /// The sessions granted, renewed or ended by the last entry.
    touched: Vec<i64>,
    /// Maintained incrementally, because a rebuild reads it while writes are paused.
    fingerprint: Fingerprint,
    digest: u64,
    bytes: u64,
}

impl Sessions {
    /// Resets the list of touched sessions. Must be called before each entry is applied.
    pub fn begin_entry(&mut self) {
        self.touched.clear();
    }

    /// Returns the sessions granted, renewed or ended by the last entry.
    pub fn touched(&self) -> &[i64] {
        &self.touched
    }

    /// Adds a session whose TTL starts at `log_time`. Returns `false` if the ID is 0 or already in
    /// use.
    pub fn grant(&mut self, id: i64, ttl_ms: u64, log_time: u64) -> bool {
        let is_new = self.restore(SessionTime { id, ttl_ms, since: log_time, fixed: false });
        self.touched.extend(is_new.then_some(id));
        is_new
    }

    /// Adds a previously granted session. Returns `false` if the ID is 0 or already in use.
    pub fn restore(&mut self, time: SessionTime) -> bool {
        if time.id == ALL_SESSIONS || self.holds(time.id) {
            return false;
        }
        self.add(&time);
        self.fingerprint = self.fingerprint.and(time.fingerprint());
        self.bytes += SESSION_COST;
        self.held.insert(SessionEntry { time, keys: Tree::default() });
        true
    }

    /// Removes a session and returns its attached keys in order.
    pub fn end(&mut self, id: i64) -> Option<Vec<Bytes>> {
        let held = self.held.get(&id)?;
        let keys = held.keys();
        let time = held.time;
        self.held.remove(&id);
        self.subtract(&time);
        self.fingerprint = self.fingerprint.without(time.fingerprint());
        self.touched.push(id);
        self.bytes -= SESSION_COST + keys.iter().map(|key| cost(key)).sum::<u64>();
        Some(keys)
    }

    /// Restarts the TTL of a session owned by this shard. Afterwards, the leader can renew it
    /// without a log entry.
    pub fn renew(&mut self, id: i64, log_time: u64) {
        let Some(before) = self.time(id).filter(|time| time.ttl_ms > 0) else { return };
        self.set_time(before, SessionTime { since: log_time, fixed: false, ..before });
    }

    fn set_time(&mut self, before: SessionTime, time: SessionTime) {
        self.held.alter(&time.id, |held| {
            (Edit::Keep, held.into_iter().for_each(|held| held.time = time))
        });
        self.subtract(&before);
        self.add(&time);
        if time.ttl_ms != before.ttl_ms {
            let others = self.fingerprint.without(before.fingerprint());
            self.fingerprint = others.and(time.fingerprint());
        }
        self.touched.push(time.id);
    }

    /// Imports a session from another shard. If this shard already has a reference to the session,
    /// its attached keys are kept.
    pub fn import(&mut self, time: SessionTime) {
        match self.time(time.id) {
            Some(reference) => self.set_time(reference, time),
            None => _ = self.restore(time),
        }
    }

    /// Reverses [`Sessions::import`]. If keys are still attached to the session, a reference to it
    /// remains.
    pub fn remove_imported(&mut self, id: i64) {
        if let Some(before) = self.time(id) {
            self.set_time(before, SessionTime::reference(id));
            self.remove_unused_reference(id);
        }
    }

    /// Removes the reference to a remote session if no keys are attached to it.
    pub fn remove_unused_reference(&mut self, id: i64) {
        if self.held.get(&id).is_some_and(|it| it.time.ttl_ms == 0 && it.keys.weight() == 0) {
            self.end(id);
        }
    }

    /// [Renews](Sessions::renew) all sessions that this shard owns. Writes are waiting for this
    /// after a rebuild, so it walks the table once instead of looking up each session.
    pub fn renew_all(&mut self, log_time: u64) {
        let mut held = core::mem::take(&mut self.held);
        held.edit_from(&i64::MIN, |SessionEntry { time, .. }| {
            if time.ttl_ms > 0 {
                self.subtract(time);
                *time = SessionTime { since: log_time, fixed: false, ..*time };
                self.add(time);
                self.touched.push(time.id);
            }
            Visit::Keep
        });
        self.held = held;
    }

    /// Returns the fingerprint of the sessions owned by this shard, ignoring their deadlines.
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }

    /// Returns the longest TTL of any session, in milliseconds.
    pub fn longest_ttl_ms(&self) -> u64 {
        self.owned().map(|it| it.ttl_ms).max().unwrap_or(0)
    }

    /// Handles a leader change. The new leader does not know about unlogged renewals, so every
    /// session that may have been renewed restarts its TTL and becomes fixed. Sessions that were
    /// already fixed keep their deadline.
    pub fn fix(&mut self, log_time: u64) {
        let mut held = core::mem::take(&mut self.held);
        held.edit_from(&i64::MIN, |SessionEntry { time, .. }| {
            if time.ttl_ms > 0 && !time.fixed {
                self.subtract(time);
                let since = base::mutant!(LeaseNotExtended, log_time, time.since);
                *time = SessionTime { since, fixed: true, ..*time };
                self.add(time);
            }
            Visit::Keep
        });
        self.held = held;
    }

    /// Returns the cost of visiting every session, as [`Sessions::fix`] does.
    pub fn work_of_scan(&self) -> u64 {
        Meter::VISIT * self.held.weight()
    }

    fn add(&mut self, time: &SessionTime) {
        self.fixed += u64::from(time.fixed);
        self.digest = self.digest.wrapping_add(time.digest());
    }

    fn subtract(&mut self, time: &SessionTime) {
        self.fixed -= u64::from(time.fixed);
        self.digest = self.digest.wrapping_sub(time.digest());
    }

    /// Moves a key from one session to another. Either ID may be 0 for no session, and the `from`
    /// session may already have ended.
    pub fn move_key(&mut self, key: &[u8], from: i64, to: i64) {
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

    /// Returns true if a session or a remote reference with this ID exists.
    pub fn holds(&self, id: i64) -> bool {
        self.held.get(&id).is_some()
    }

    /// Returns true if the TTL has elapsed in log time. This is necessary but not sufficient for
    /// expiry, because the session may have had an unlogged renewal.
    pub fn is_over(&self, id: i64, log_time: u64) -> bool {
        self.time(id).is_some_and(|time| time.end() <= log_time)
    }

    /// Returns the cost of calling [`Self::keys`].
    pub fn work_of_keys(&self, id: i64) -> u64 {
        match id {
            ALL_SESSIONS => self.work_of_scan() + Meter::VISIT * (self.bytes / cost(&[])),
            _ => Meter::VISIT * self.held.get(&id).map_or(0, |it| it.keys.weight()),
        }
    }

    /// Returns the keys attached to a session, in order. Pass [`ALL_SESSIONS`] for the keys of
    /// every session.
    pub fn keys(&self, id: i64) -> Vec<Bytes> {
        match id {
            ALL_SESSIONS => self.held.iter().flat_map(SessionEntry::keys).collect(),
            _ => self.held.get(&id).map(SessionEntry::keys).unwrap_or_default(),
        }
    }

    /// Returns a session's timing information.
    pub fn time(&self, id: i64) -> Option<SessionTime> {
        self.held.get(&id).map(|held| held.time)
    }

    /// Returns the sessions owned by this shard, in ID order.
    pub fn owned(&self) -> impl Iterator<Item = SessionTime> + '_ {
        self.times_from(i64::MIN).filter(|session| session.ttl_ms > 0)
    }

    /// Returns the IDs of the remote sessions that this shard references, in ascending order
    /// starting at `from`.
    pub fn references(&self, from: i64) -> impl Iterator<Item = i64> + '_ {
        self.times_from(from).filter(|session| session.ttl_ms == 0).map(|session| session.id)
    }

    /// Returns the sessions in ID order, starting at `id`.
    pub fn times_from(&self, id: i64) -> impl Iterator<Item = SessionTime> + '_ {
        self.held.iter_from(&id).map(|held| held.time)
    }

    /// Returns the number of fixed sessions.
    pub const fn fixed(&self) -> u64 {
        self.fixed
    }

    /// Returns a hash of all sessions, excluding their keys.
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the accounted size of the sessions and their keys in bytes.
    pub const fn bytes_held(&self) -> u64 {
        self.bytes
    }

    /// Asserts that the attached keys exactly match `owned`, which yields pairs of key and session
    /// ID.
    pub fn validate<'a>(&self, owned: impl Iterator<Item = (&'a [u8], i64)>) {
        self.held.validate();
        let mut attached = 0;
        let mut fixed = 0;
        let mut bytes = 0;
        let mut sum = 0u64;
        for held in self.held.iter() {
            held.keys.validate();
            attached += held.keys.weight();
            bytes += SESSION_COST;
            fixed += u64::from(held.time.fixed);
            sum = sum.wrapping_add(held.time.digest());
            bytes += held.keys.iter().map(|key| cost(&key.0)).sum::<u64>();
        }
        for (key, id) in owned {
            let is_attached = self.held.get(&id).is_some_and(|held| held.keys.get(key).is_some());
            base::invariant!(I63, is_attached, "{key:?}");
            attached -= 1;
        }
        base::invariant!(
            I63,
            attached == 0,
            "{attached} attached keys do not refer back to their session"
        );
        base::invariant!(I58, (bytes, fixed, sum) == (self.bytes, self.fixed, self.digest));
        let fingerprints = self.held.iter().map(|it| it.time.fingerprint());
        let fingerprint = fingerprints.fold(Fingerprint::default(), Fingerprint::and);
        base::invariant!(I58, fingerprint == self.fingerprint);
    }
}

const fn cost(key: &[u8]) -> u64 {
    KEY_COST + key.len() as u64
}

/// Returns a fingerprint of a sorted set of keys.
#[must_use]
pub fn fingerprint_keys(keys: &[Bytes]) -> u64 {
    keys.iter().fold(0, |sum, key| digest(&[sum, hash64(key)]))
}
