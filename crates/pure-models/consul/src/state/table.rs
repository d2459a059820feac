//! The ordered table, which stores versioned rows, links between rows, tombstones, topics and
//! timers.
//!
//! The table maintains running totals and charges the meter for every write. It has no knowledge of
//! sessions, services or tokens.

use crate::key::{self, Topic};
use crate::row::{Row, Value};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::Codec;
use base::{Revision, invariant};
use bytes::Bytes;
use core::ops::Bound::{Excluded, Included};
use model::digest::digest;
use model::session::Sessions;
use model::transfer::Fingerprint;
use model::tree::{Edit, Item, KeyBytes, Tree};
use model::{KeyRange, Meter, Summary};

/// The accounted memory of a row in bytes, excluding its key and value.
pub(crate) const ROW_COST: usize = 192;

/// The maximum number of tombstones. When it is exceeded, the older half is dropped all at once, so
/// that the floor is rarely raised.
const TOMBSTONES_MAX: u64 = 16_384;

/// The maximum total size of tombstones in bytes. Clients cannot free them, so they do not count
/// towards the quota.
const TOMBSTONE_BYTES_MAX: usize = 16 << 20;

/// The maximum accounted size of the rows in [`Undo::writes`]. Beyond this, a command clones the
/// tree instead.
const UNDO_BYTES_MAX: usize = 1 << 20;

/// A row in the tree, along with the hash of its encoding and its accounted memory.
#[derive(Clone, Debug)]
struct Slot {
    row: Arc<Row>,
    hash: u64,
    bytes: usize,
}

/// The part of the state that is not stored in rows or timers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counters {
    /// The current revision. A running command writes at the next one.
    pub(super) revision: Revision,
    /// The index reported for missing rows. It is at least the revision of every dropped tombstone.
    pub(super) floor: Revision,
    /// The revision at which writes were last lost. It is a lower bound for all indexes.
    pub(super) restored: Revision,
    pub(super) last_timer: i64,
}

/// Running totals over all slots.
#[derive(Clone, Copy, Default, Debug)]
struct Totals {
    hash: u64,
    bytes: usize,
    /// The portion of `bytes` taken up by tombstones and their links.
    tombstone_bytes: usize,
}

/// The previous contents of a key that was written.
#[derive(Clone, Debug)]
struct Replaced {
    key: Bytes,
    old: Option<Slot>,
}

/// The information needed to roll back the current command.
#[derive(Clone, Debug)]
struct Undo {
    /// An undo log of the command's first writes. This is cheaper than cloning the tree, which
    /// would force each write to copy the nodes on its path.
    writes: Vec<Replaced>,
    bytes: usize,
    /// A clone of the tree, taken once `writes` reaches its size limit. The limit is needed because
    /// a small request can rewrite many rows many times.
    rows: Option<(Tree<Slot>, Totals)>,
    counters: Counters,
    timers: Sessions,
}

/// The rows and timers of a keyspace. Cloning is cheap.
#[derive(Clone, Default, Debug)]
pub(crate) struct Table {
    rows: Tree<Slot>,
    counters: Counters,
    timers: Sessions,
    /// The log time of the current command. This is not part of the replicated state.
    log_time: u64,
    /// The meter of the current command. This is not part of the replicated state.
    meter: Meter,
    /// Whether the current command can still fail and be rolled back.
    may_be_undone: bool,
    /// The keys of the pairs and topics written by the current command.
    changed: Vec<Bytes>,
    /// Whether the current command may have deleted a pair or topic.
    has_deleted: bool,
    undo: Option<Undo>,
    totals: Totals,
}

/// The result of [`Table::update`].
pub(super) struct Updated {
    pub(super) row: Arc<Row>,
    is_written: bool,
}

fn hash_of(row: &Row) -> u64 {
    let mut bytes = Vec::with_capacity(128 + row.pair().map_or(0, |pair| pair.value.len()));
    row.put(&mut bytes);
    hash64(&bytes)
}

pub(super) fn bytes_of(row: &Row) -> usize {
    ROW_COST + row.key.len() + row.value.footprint()
}

impl Slot {
    fn tombstone_bytes(&self) -> usize {
        let is_tombstone = self.row.value == Value::Deleted
            || self.row.key.starts_with(key::TOMBSTONES.as_bytes());
        if is_tombstone { self.bytes } else { 0 }
    }
}

impl Item for Slot {
    type Key = [u8];
    type Fence = Bytes;

    #[inline]
    fn key(&self) -> &[u8] {
        &self.row.key
    }

    #[inline]
    fn key_bytes(key: &[u8]) -> Option<KeyBytes<'_>> {
        Some(KeyBytes::new(key))
    }

    fn fence(&self) -> Bytes {
        self.row.key.clone()
    }

    fn weight(&self) -> u64 {
        (!matches!(self.row.value, Value::Deleted)).into()
    }
}

impl Totals {
    fn replace(&mut self, old: Option<&Slot>, new: Option<&Slot>) {
        if let Some(old) = old {
            self.hash = self.hash.wrapping_sub(old.hash);
            self.bytes -= old.bytes;
            self.tombstone_bytes -= old.tombstone_bytes();
        }
        if let Some(new) = new {
            self.hash = self.hash.wrapping_add(new.hash);
            self.bytes += new.bytes;
            self.tombstone_bytes += new.tombstone_bytes();
        }
    }
}

impl Default for Counters {
    fn default() -> Self {
        // Start at 1, because clients treat index 0 as "do not block".
        let first = Revision(1);
        Self { revision: first, floor: first, restored: first, last_timer: 0 }
    }
}

impl Table {
    /// Creates an empty table with the given counters.
    pub(super) fn new(counters: Counters) -> Self {
        Self { counters, ..Self::default() }
    }

    pub(super) const fn counters(&self) -> Counters {
        self.counters
    }

    pub(crate) const fn revision(&self) -> Revision {
        self.counters.revision
    }

    pub(crate) const fn timers(&self) -> &Sessions {
        &self.timers
    }

    pub(crate) const fn timers_mut(&mut self) -> &mut Sessions {
        &mut self.timers
    }

    /// Returns the meter of the current command.
    pub(super) const fn meter_mut(&mut self) -> &mut Meter {
        &mut self.meter
    }

    /// Begins a command. It must be ended with [`Table::commit`].
    pub(super) fn begin(&mut self, log_time: u64, meter: &Meter) {
        self.log_time = log_time;
        self.meter.clone_from(meter);
        self.may_be_undone = false;
        let counters = self.counters;
        let timers = self.timers.clone();
        self.undo = Some(Undo { writes: Vec::new(), bytes: 0, rows: None, counters, timers });
    }

    /// Rolls back all changes made by the current command. Charges to the meter are kept.
    pub(super) fn roll_back(&mut self) {
        let Some(undo) = self.undo.take() else { return };
        if let Some((rows, totals)) = undo.rows {
            self.rows = rows;
            self.totals = totals;
        }
        for Replaced { key, old } in undo.writes.into_iter().rev() {
            self.rows.alter(&key, |written| {
                self.totals.replace(written.as_deref(), old.as_ref());
                (old.map_or(Edit::Remove, Edit::Set), ())
            });
        }
        self.counters = undo.counters;
        self.timers = undo.timers;
        self.changed.clear();
    }

    /// Skips ahead by `by` revisions. This raises every index, since any result may now differ from
    /// what clients have seen.
    pub(super) fn skip(&mut self, by: u64) {
        let old = self.revision().0;
        let revision = Revision(old.saturating_add(by).min(i64::MAX as u64 / 2).max(old));
        self.counters = Counters { revision, floor: revision, restored: revision, ..self.counters };
    }

    /// Ensures that future timer IDs are greater than `last`.
    pub(super) fn skip_timers_to(&mut self, last: i64) {
        self.counters.last_timer = self.counters.last_timer.max(last.min(i64::MAX / 2));
    }

    /// Returns the fingerprint of the rows.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        Fingerprint { items: self.rows.weight(), sum: self.totals.hash }
    }

    /// Iterates over all rows starting at `key`, including tombstones.
    pub(super) fn rows_from(&self, key: &[u8]) -> impl Iterator<Item = &Arc<Row>> + use<'_> {
        self.rows.iter_from(key).map(|slot| &slot.row)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Arc<Row>> {
        self.rows.get(key).map(|slot| &slot.row).filter(|row| row.value != Value::Deleted)
    }

    /// Returns the row with the given key as a list of zero or one rows, for use in a response.
    pub(super) fn cloned(&self, key: &[u8]) -> Vec<Arc<Row>> {
        self.get(key).into_iter().cloned().collect()
    }

    /// Iterates over the rows whose keys start with `prefix`.
    pub(super) fn scan(&self, prefix: impl AsRef<[u8]>) -> impl Iterator<Item = &Arc<Row>> {
        let rows = self.rows.iter_from(prefix.as_ref()).skip_weightless(true).map(|slot| &slot.row);
        rows.take_while(move |row| row.key.starts_with(prefix.as_ref()))
            .filter(|row| row.value != Value::Deleted)
    }

    /// Returns the number of rows that [`Table::scan`] would yield, in logarithmic time.
    pub(super) fn count(&self, prefix: impl AsRef<[u8]>) -> u64 {
        self.rows.weight_of((Included(prefix.as_ref()), Excluded(&key::end_of(prefix.as_ref()))))
    }

    /// Follows the links that start with `prefix`, and yields the rows they point to.
    pub(super) fn follow(&self, prefix: impl AsRef<[u8]>) -> impl Iterator<Item = &Arc<Row>> {
        self.scan(prefix)
            .filter_map(|row| if let Value::Link(key) = &row.value { self.get(key) } else { None })
    }

    /// Like [`Table::follow`], but collects the rows so that the caller can modify the table.
    pub(super) fn linked(&self, prefix: impl AsRef<[u8]>) -> Vec<Arc<Row>> {
        self.follow(prefix).cloned().collect()
    }

    /// Returns the index of a result that depends on the given rows.
    pub(super) fn index(&self, keys: &KeyRange, meter: &mut Meter) -> Revision {
        let mut newest = None;
        for row in self.rows_from(keys.start()).take_while(|row| keys.contains(&row.key)) {
            meter.charge(Meter::STEP);
            newest = newest.max(Some(row.modified));
            if keys.is_one() || meter.is_interrupted() {
                break;
            }
        }
        // The index never decreases, because dropping a tombstone raises the floor to at least its
        // revision.
        newest
            .filter(|_| keys.is_one())
            .unwrap_or(self.counters.floor)
            .max(newest.unwrap_or_default())
            .max(self.counters.restored)
    }

    /// Stores a row without changing its revisions, and returns the previous row.
    pub(super) fn store(&mut self, row: Row) -> Option<Arc<Row>> {
        self.alter(&row.key.clone(), |old| (Edit::Set(row.into()), old.cloned()))
    }

    /// Looks up `key` and calls `change` to keep, set or remove its row, using a single traversal.
    /// The existing row may be a tombstone.
    fn alter<R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(Option<&Arc<Row>>) -> (Edit<Arc<Row>>, R),
    ) -> R {
        if let Some(undo) = self.undo.as_mut().filter(|it| it.bytes > UNDO_BYTES_MAX) {
            undo.rows.get_or_insert_with(|| (self.rows.clone(), self.totals));
        }
        self.rows.alter(key, |old| {
            let old = old.as_deref();
            let (edit, output) = change(old.map(|slot| &slot.row));
            let new = match edit {
                Edit::Set(row) => Some(Slot { hash: hash_of(&row), bytes: bytes_of(&row), row }),
                Edit::Remove if old.is_some() => None,
                Edit::Remove | Edit::Keep => return (Edit::Keep, output),
            };
            self.meter.write(new.as_ref().map_or(key.len(), |slot| slot.bytes));
            self.totals.replace(old, new.as_ref());
            self.has_deleted |= new.as_ref().is_none_or(|slot| slot.weight() == 0);
            if let Some(undo @ Undo { rows: None, .. }) = &mut self.undo
                && let Some(slot) = old.or(new.as_ref())
            {
                undo.bytes += slot.bytes;
                undo.writes.push(Replaced { key: slot.row.key.clone(), old: old.cloned() });
            }
            (new.map_or(Edit::Remove, Edit::Set), output)
        })
    }

    /// Writes a row as part of the current command, unless it already has this value. Returns true
    /// if the row was written.
    pub(super) fn set(&mut self, key: Bytes, value: Value) -> bool {
        self.update(&key, |_| value).is_written
    }

    /// Like [`Table::set`], but computes the new value from the previous row.
    pub(super) fn update(
        &mut self,
        key: &Bytes,
        value_after: impl FnOnce(Option<&Row>) -> Value,
    ) -> Updated {
        self.meter.visit(key.len());
        let modified = self.revision().next();
        let mut deleted_at = None;
        let updated = self.alter(key, |mut old| {
            deleted_at = old.take_if(|it| it.value == Value::Deleted).map(|it| it.modified);
            let value = value_after(old.map(Arc::as_ref));
            if let Some(old) = old
                && old.value == value
                && (value != Value::Topic || old.modified == modified)
            {
                return (Edit::Keep, Updated { row: Arc::clone(old), is_written: false });
            }
            let key = old.map_or(key, |old| &old.key).clone();
            let created = old.map_or(modified, |old| old.created);
            let row = Arc::new(Row { key, created, modified, value });
            (Edit::Set(Arc::clone(&row)), Updated { row, is_written: true })
        });
        if let Some(revision) = deleted_at {
            self.unlink(&key::tombstones(revision.0), key);
        }
        let is_watched =
            matches!(updated.row.value, Value::Pair(_) | Value::Topic | Value::Deleted);
        if updated.is_written && is_watched {
            self.changed.push(updated.row.key.clone());
        }
        updated
    }

    /// Changes a row's value without updating its revisions, for changes that should not wake
    /// blocking queries.
    pub(super) fn amend(&mut self, row: &Row, value: Value) {
        self.store(Row {
            key: row.key.clone(),
            created: row.created,
            modified: row.modified,
            value,
        });
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        self.alter(key, |_| (Edit::Remove, ()));
    }

    /// Deletes a pair or topic, leaving a tombstone.
    pub(super) fn delete_with_tombstone(&mut self, key: &Bytes) {
        if self.get(key).is_some() {
            self.set(key.clone(), Value::Deleted);
            self.link(&key::tombstones(self.revision().next().0), key);
        }
    }

    pub(super) fn touch(&mut self, topic: Topic) {
        self.set(topic.key(), Value::Topic);
    }

    pub(super) fn link(&mut self, prefix: &[u8], key: &Bytes) {
        self.set([prefix, key].concat().into(), Value::Link(key.clone()));
    }

    pub(super) fn unlink(&mut self, prefix: &[u8], key: &[u8]) {
        self.remove(&[prefix, key].concat());
    }

    /// Starts a timer for the row with the given key, and returns the timer's ID. If `ms` is 0, no
    /// timer is started and 0 is returned.
    pub(super) fn start_timer(&mut self, ms: u64, key: &Bytes) -> i64 {
        if ms == 0 {
            return 0;
        }
        self.counters.last_timer += 1;
        let is_new = self.timers.grant(self.counters.last_timer, ms, self.log_time);
        invariant!(I192, is_new, "timer {} already exists", self.counters.last_timer);
        self.link(&key::timed_by(self.counters.last_timer), key);
        self.counters.last_timer
    }

    /// Restarts a timer. Does nothing if the ID is 0 or the timer has ended.
    pub(super) fn renew_timer(&mut self, timer: i64) {
        self.timers.renew(timer, self.log_time);
    }

    /// Fixes the deadlines of all timers after a leader change. See [`Sessions::fix`].
    pub(super) fn fix_timers(&mut self) {
        self.meter.charge(self.timers.work_of_scan());
        self.timers.fix(self.log_time);
    }

    /// Returns true if a timer has elapsed as of the current command's log time.
    pub(super) fn is_over(&self, timer: i64) -> bool {
        self.timers.is_over(timer, self.log_time)
    }

    /// Stops a timer and returns the rows that used it. Does nothing if the ID is 0 or the timer
    /// has already ended.
    pub(super) fn stop_timer(&mut self, timer: i64) -> Vec<Arc<Row>> {
        if self.timers.end(timer).is_none() {
            return Vec::new();
        }
        let rows = self.linked(key::timed_by(timer));
        let links: Vec<Bytes> =
            self.scan(key::timed_by(timer)).map(|link| link.key.clone()).collect();
        links.iter().for_each(|link| self.remove(link));
        rows
    }

    pub(super) const fn set_may_be_undone(&mut self, may_be_undone: bool) {
        self.may_be_undone = may_be_undone;
    }

    /// Calls `delete` on each row. If the deletions are final, their cost cannot cause a rejection
    /// (see [`Meter::allowance`]). Deletions that may be rolled back could be repeated
    /// indefinitely, so they stop once [`Table::is_over_limit`] returns true.
    pub(super) fn delete_each(
        &mut self,
        rows: &[Arc<Row>],
        mut delete: impl FnMut(&mut Self, &Row),
    ) {
        let allowance = self.meter.allowance();
        for row in rows {
            if self.is_over_limit() {
                return;
            }
            delete(self, row);
        }
        if !self.may_be_undone {
            self.meter.restore(allowance);
        }
    }

    /// Returns true if the current command has exceeded its work limit, and must be rejected and
    /// rolled back.
    pub(super) const fn is_over_limit(&self) -> bool {
        self.may_be_undone && self.meter.check().is_err()
    }

    /// Returns the keys that the current command has changed so far.
    pub(super) fn changed(&self) -> &[Bytes] {
        &self.changed
    }

    /// Ends a command, and returns the changed keys that blocking queries may be waiting on. The
    /// revision only advances if there are any.
    pub(super) fn commit(&mut self) -> Vec<Bytes> {
        self.undo = None;
        let has_deleted = core::mem::take(&mut self.has_deleted);
        let mut changed = core::mem::take(&mut self.changed);
        if changed.is_empty() {
            return changed;
        }
        self.counters.revision = self.revision().next();
        if has_deleted && changed.iter().any(|key| self.get(key).is_none()) {
            self.drop_old_tombstones();
        }
        changed.sort_unstable();
        changed.dedup();
        changed
    }

    fn drop_old_tombstones(&mut self) {
        let count = self.count(key::TOMBSTONES);
        let is_over = count > TOMBSTONES_MAX || self.totals.tombstone_bytes > TOMBSTONE_BYTES_MAX;
        let excess = if is_over { count - count.min(TOMBSTONES_MAX) / 2 } else { 0 };
        for link in self.scan(key::TOMBSTONES).take(excess as usize).cloned().collect::<Vec<_>>() {
            if let Value::Link(key) = &link.value {
                self.remove(key);
            }
            self.remove(&link.key);
            self.counters.floor = self.counters.floor.max(link.modified);
        }
    }

    /// Returns the accounted size in bytes, excluding tombstones.
    pub(crate) const fn stored_bytes(&self) -> u64 {
        (self.totals.bytes - self.totals.tombstone_bytes) as u64 + self.timers.bytes_held()
    }

    /// Returns the number of instances of the servers' own service.
    pub(crate) fn server_count(&self) -> u64 {
        self.count(key::instances(crate::catalog::MEMBERS))
    }

    pub(crate) fn summary(&self) -> Summary {
        let keys = [key::PAIRS, key::SERVICES].map(|table| self.count(table)).iter().sum();
        let bytes = self.totals.bytes as u64 + self.timers.bytes_held();
        Summary { revision: self.revision(), keys, bytes, ..Summary::default() }
    }

    pub(crate) fn digest(&self) -> u64 {
        let Counters { revision, floor, restored, last_timer } = self.counters;
        digest(&[
            revision.0,
            floor.0,
            restored.0,
            last_timer.cast_unsigned(),
            self.totals.hash,
            self.timers.digest(),
        ])
    }

    /// Asserts that the tree and timers are consistent, and that the totals match the rows.
    pub(super) fn validate(&self) {
        self.rows.validate();
        self.timers.validate(core::iter::empty());
        for Slot { row, hash, bytes } in self.rows.iter() {
            invariant!(I196, *hash == hash_of(row) && *bytes == bytes_of(row), "{row:?}");
        }
        let slots = || self.rows.iter();
        invariant!(I196, self.totals.hash == slots().map(|it| it.hash).fold(0, u64::wrapping_add));
        invariant!(I196, self.totals.bytes == slots().map(|it| it.bytes).sum::<usize>());
        invariant!(
            I196,
            self.totals.tombstone_bytes == slots().map(Slot::tombstone_bytes).sum::<usize>()
        );
    }
}
