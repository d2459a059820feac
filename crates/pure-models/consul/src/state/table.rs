//! The ordered table: rows with their revisions, links between them, tombstones, topics and timers.
//!
//! It keeps the totals and charges the meter for every write. It does not know what sessions, services or tokens are.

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

/// The accounted memory of a row, beside its key and the footprint of its value.
pub(crate) const ROW_COST: usize = 192;

/// When there are more tombstones, the older half is dropped. Dropping them together raises the floor rarely.
const TOMBSTONES_MAX: u64 = 16_384;

/// The same for their bytes. No client can free them, so they do not count towards the quota.
const TOMBSTONE_BYTES_MAX: usize = 16 << 20;

/// The accounted bytes of the rows in [`Undo::writes`], beyond which a command clones the tree.
const UNDO_BYTES_MAX: usize = 1 << 20;

/// A row in the tree, with the hash of its encoding and its accounted memory.
#[derive(Clone, Debug)]
struct Slot {
    row: Arc<Row>,
    hash: u64,
    bytes: usize,
}

/// The part of the state that is neither a row nor a timer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counters {
    /// The revision before the running command, which writes the next one.
    pub(super) revision: Revision,
    /// The index of a missing row: no dropped tombstone is newer.
    pub(super) floor: Revision,
    /// The revision at which writes were last lost. No index is lower.
    pub(super) restored: Revision,
    pub(super) last_timer: i64,
}

/// The sums over all slots.
#[derive(Clone, Copy, Default, Debug)]
struct Totals {
    hash: u64,
    bytes: usize,
    /// The part of `bytes` that tombstones and their links take.
    tombstone_bytes: usize,
}

/// What a key had before a write.
#[derive(Clone, Debug)]
struct Replaced {
    key: Bytes,
    old: Option<Slot>,
}

/// What takes back the running command.
#[derive(Clone, Debug)]
struct Undo {
    /// Its first writes. A clone would make each of them copy the nodes on its path.
    writes: Vec<Replaced>,
    bytes: usize,
    /// The tree after `writes`, if they reached their bound. A small request can rewrite many rows many times.
    rows: Option<(Tree<Slot>, Totals)>,
    counters: Counters,
    timers: Sessions,
}

/// The rows and timers. A clone is cheap.
#[derive(Clone, Default, Debug)]
pub(crate) struct Table {
    rows: Tree<Slot>,
    counters: Counters,
    timers: Sessions,
    /// That of the running command. It is not part of the state.
    log_time: u64,
    /// The same.
    meter: Meter,
    /// Whether the running command may still fail, so that what it does now is undone.
    may_be_undone: bool,
    /// The pairs and topics that the running command has written.
    changed: Vec<Bytes>,
    /// Whether it may have deleted one of them.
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
        // Clients take the index 0 for "do not block".
        let first = Revision(1);
        Self { revision: first, floor: first, restored: first, last_timer: 0 }
    }
}

impl Table {
    /// A table without rows and timers.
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

    /// The meter of the running command.
    pub(super) const fn meter_mut(&mut self) -> &mut Meter {
        &mut self.meter
    }

    /// Begins a command, which [`Table::commit`] ends.
    pub(super) fn begin(&mut self, log_time: u64, meter: &Meter) {
        self.log_time = log_time;
        self.meter.clone_from(meter);
        self.may_be_undone = false;
        let counters = self.counters;
        let timers = self.timers.clone();
        self.undo = Some(Undo { writes: Vec::new(), bytes: 0, rows: None, counters, timers });
    }

    /// Takes back all that the running command has done. The meter keeps its charges.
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

    /// Skips revisions. Every index rises, since any result may differ from what a client has.
    pub(super) fn skip(&mut self, by: u64) {
        let old = self.revision().0;
        let revision = Revision(old.saturating_add(by).min(i64::MAX as u64 / 2).max(old));
        self.counters = Counters { revision, floor: revision, restored: revision, ..self.counters };
    }

    /// Gives later timers higher ids than `last`.
    pub(super) fn skip_timers_to(&mut self, last: i64) {
        self.counters.last_timer = self.counters.last_timer.max(last.min(i64::MAX / 2));
    }

    /// That of the rows.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        Fingerprint { items: self.rows.weight(), sum: self.totals.hash }
    }

    /// All rows from this key on, with the tombstones.
    pub(super) fn rows_from(&self, key: &[u8]) -> impl Iterator<Item = &Arc<Row>> + use<'_> {
        self.rows.iter_from(key).map(|slot| &slot.row)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Arc<Row>> {
        self.rows.get(key).map(|slot| &slot.row).filter(|row| row.value != Value::Deleted)
    }

    /// The row with this key, as the rows of a response.
    pub(super) fn cloned(&self, key: &[u8]) -> Vec<Arc<Row>> {
        self.get(key).into_iter().cloned().collect()
    }

    /// The rows whose keys have this prefix.
    pub(super) fn scan(&self, prefix: impl AsRef<[u8]>) -> impl Iterator<Item = &Arc<Row>> {
        let rows = self.rows.iter_from(prefix.as_ref()).skip_weightless(true).map(|slot| &slot.row);
        rows.take_while(move |row| row.key.starts_with(prefix.as_ref()))
            .filter(|row| row.value != Value::Deleted)
    }

    /// How many rows [`Table::scan`] gives, in logarithmic time.
    pub(super) fn count(&self, prefix: impl AsRef<[u8]>) -> u64 {
        self.rows.weight_of((Included(prefix.as_ref()), Excluded(&key::end_of(prefix.as_ref()))))
    }

    /// The rows that the links with this prefix lead to.
    pub(super) fn follow(&self, prefix: impl AsRef<[u8]>) -> impl Iterator<Item = &Arc<Row>> {
        self.scan(prefix)
            .filter_map(|row| if let Value::Link(key) = &row.value { self.get(key) } else { None })
    }

    /// The same, for a caller that goes on to change the table.
    pub(super) fn linked(&self, prefix: impl AsRef<[u8]>) -> Vec<Arc<Row>> {
        self.follow(prefix).cloned().collect()
    }

    /// The index of a result that depends on these rows.
    pub(super) fn index(&self, keys: &KeyRange, meter: &mut Meter) -> Revision {
        let mut newest = None;
        for row in self.rows_from(keys.start()).take_while(|row| keys.contains(&row.key)) {
            meter.charge(Meter::STEP);
            newest = newest.max(Some(row.modified));
            if keys.is_one() || meter.is_interrupted() {
                break;
            }
        }
        // A tombstone is dropped only when the floor is at least its revision, so this never falls.
        newest
            .filter(|_| keys.is_one())
            .unwrap_or(self.counters.floor)
            .max(newest.unwrap_or_default())
            .max(self.counters.restored)
    }

    /// Stores a row as it is, and returns the one before.
    pub(super) fn store(&mut self, row: Row) -> Option<Arc<Row>> {
        self.alter(&row.key.clone(), |old| (Edit::Set(row.into()), old.cloned()))
    }

    /// Searches for `key` once, and lets `change` keep, set or remove its row, which may be a tombstone.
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

    /// Writes a row in the running command, unless it has this value. Returns whether it did.
    pub(super) fn set(&mut self, key: Bytes, value: Value) -> bool {
        self.update(&key, |_| value).is_written
    }

    /// The same for a value that depends on the row before.
    pub(super) fn update(
        &mut self,
        key: &Bytes,
        value_after: impl FnOnce(Option<&Row>) -> Value,
    ) -> Updated {
        self.meter.visit(key.len());
        let modified = self.revision().next();
        let mut buried_at = None;
        let updated = self.alter(key, |mut old| {
            buried_at = old.take_if(|it| it.value == Value::Deleted).map(|it| it.modified);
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
        if let Some(revision) = buried_at {
            self.unlink(&key::tombstones(revision.0), key);
        }
        let is_watched =
            matches!(updated.row.value, Value::Pair(_) | Value::Topic | Value::Deleted);
        if updated.is_written && is_watched {
            self.changed.push(updated.row.key.clone());
        }
        updated
    }

    /// Changes the value of a row and keeps its revisions, for what no blocking query waits for.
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

    /// Deletes a pair or a topic, and leaves a tombstone.
    pub(super) fn bury(&mut self, key: &Bytes) {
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

    /// Starts a timer for the row with this key and returns its id. Without a time there is none, and the id is 0.
    pub(super) fn start_timer(&mut self, ms: u64, key: &Bytes) -> i64 {
        if ms == 0 {
            return 0;
        }
        self.counters.last_timer += 1;
        let is_new = self.timers.grant(self.counters.last_timer, ms, self.log_time);
        invariant!(I192, is_new, "the timer {} exists", self.counters.last_timer);
        self.link(&key::timed_by(self.counters.last_timer), key);
        self.counters.last_timer
    }

    /// Starts the time of a timer again, unless it is 0 or has ended.
    pub(super) fn renew_timer(&mut self, timer: i64) {
        self.timers.renew(timer, self.log_time);
    }

    /// Sets the ends of all timers for a new leader: see [`Sessions::fix`].
    pub(super) fn fix_timers(&mut self) {
        self.meter.charge(self.timers.work_of_scan());
        self.timers.fix(self.log_time);
    }

    /// Whether the time of a timer has passed, at the running command.
    pub(super) fn is_over(&self, timer: i64) -> bool {
        self.timers.is_over(timer, self.log_time)
    }

    /// Ends a timer, which may be 0 or have ended, and returns its rows.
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

    /// Deletes each of the rows with `delete`. If that is final, its work causes no refusal: see [`Meter::allowance`].
    /// Otherwise it could be repeated for ever, so it stops once the command [`Table::is_over_limit`].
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

    /// Whether the running command must be refused and undone, because of its work.
    pub(super) const fn is_over_limit(&self) -> bool {
        self.may_be_undone && self.meter.check().is_err()
    }

    /// Ends a command, and returns the keys that blocking queries may wait for. If there are any, it has a revision.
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

    /// The accounted bytes without the tombstones.
    pub(crate) const fn stored_bytes(&self) -> u64 {
        (self.totals.bytes - self.totals.tombstone_bytes) as u64 + self.timers.bytes_held()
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

    /// Stops the process unless the tree and the timers are intact, and the totals match the rows.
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
