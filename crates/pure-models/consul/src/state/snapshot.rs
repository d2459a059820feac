//! Serializes the state into chunks and restores it from them. Timers come first, ordered by ID,
//! followed by rows ordered by key. Rebuilds copy them in the same order.

use super::Data;
use super::sessions;
use super::table::{Counters, Table, bytes_of};
use crate::key;
use crate::row::{Row, Value};
use alloc::vec::Vec;
use base::Revision;
use base::checksum::hash64;
use base::codec::{Codec, Reader, decode};
use bytes::Bytes;
use model::chunk::{self, FIRST_KIND, SnapshotError, reject_if};
use model::contract::{Checkpoint, DataModel, Transfer};
use model::history::History;
use model::session::SessionTime;
use model::transfer::{Fingerprint, ItemHome, PageBuilder, TransferCursor, TransferItem};

const TIMERS: u8 = FIRST_KIND;
const ROWS: u8 = FIRST_KIND + 1;

/// The position at which the next chunk starts.
#[derive(Clone, Debug)]
pub struct Cursor {
    timer: Option<i64>,
    key: Option<Bytes>,
}

impl Default for Cursor {
    fn default() -> Self {
        Self { timer: Some(0), key: Some(Bytes::new()) }
    }
}

base::record!(Counters { revision, floor, restored, last_timer });

impl Checkpoint for Data {
    type Cursor = Cursor;
    type Partial = Self;

    fn freeze(&self) -> Self {
        Self { table: self.table.clone(), history: History::after(self.table.revision()) }
    }

    fn put_head(&self, out: &mut Vec<u8>) {
        self.table.counters().put(out);
    }

    fn next_chunk(&mut self, cursor: &mut Cursor) -> Option<Bytes> {
        if let Some(from) = cursor.timer {
            let (chunk, next) =
                chunk::fill(TIMERS, self.table.timers().times_from(from), |out, time, _| {
                    time.put(out);
                    hash64(&time.id.to_le_bytes())
                });
            cursor.timer = next.map(|time| time.id);
            if chunk.is_some() {
                return chunk;
            }
        }
        let (chunk, next) =
            chunk::fill(ROWS, self.table.rows_from(cursor.key.as_ref()?), |out, row, _| {
                row.put(out);
                hash64(&row.key)
            });
        cursor.key = next.map(|row| row.key.clone());
        chunk
    }

    fn take_head(head: &mut Reader, _: u64) -> Result<Self, SnapshotError> {
        let counters = Counters::take(head)?;
        let highest = counters.revision.0.max(counters.last_timer.cast_unsigned());
        reject_if(highest > i64::MAX as u64 / 4 * 3, "a counter is too high")?;
        Ok(Self { history: History::after(counters.revision), table: Table::new(counters) })
    }

    fn add_chunk(
        Self { table, .. }: &mut Self,
        kind: u8,
        mut items: Reader,
    ) -> Result<(), SnapshotError> {
        while items.left() > 0 {
            match kind {
                TIMERS => {
                    let time = SessionTime::take(&mut items)?;

                    reject_if(
                        !is_valid_timer(table, time) || !table.timers_mut().restore(time),
                        "a timer is invalid or duplicated",
                    )?;
                }
                ROWS => {
                    let row = detach(Row::take(&mut items)?);
                    reject_if(table.store(row).is_some(), "a row is duplicated")?;
                }
                got => return Err(SnapshotError::Kind { got }),
            }
        }
        Ok(())
    }

    fn finish(data: Self) -> Result<Self, SnapshotError> {
        Ok(data)
    }
}

/// The reserved ID under which the timer counter is exported. It is never assigned to a timer.
const LAST_TIMER: i64 = 0;

impl Transfer for Data {
    fn export_sessions(&self, from: i64, page: &mut PageBuilder) -> bool {
        let counter = |_: &mut _| {
            TransferItem::of(ItemHome::Session(LAST_TIMER), &self.table.counters().last_timer)
        };
        (from > LAST_TIMER || page.add(0, || TransferCursor::Session(LAST_TIMER), counter))
            && self.table.timers().times_from(from).all(|it| it.export(page))
    }

    /// A Consul keyspace has only one shard, so items do not need a routing key.
    fn export_keys(&self, from: &Bytes, page: &mut PageBuilder) {
        self.table.rows_from(from).all(|row| {
            let cursor = || TransferCursor::Key(row.key.clone());
            page.add(bytes_of(row) as u64, cursor, |_| {
                TransferItem::of(ItemHome::Key(Bytes::new()), row)
            })
        });
    }

    fn advance_to(&mut self, revision: Revision) {
        self.skip(revision.0 - self.revision().0);
    }

    fn import(&mut self, item: &TransferItem, _: u64) -> Result<(), SnapshotError> {
        match item.home {
            ItemHome::Session(LAST_TIMER) => self.table.skip_timers_to(decode(&item.body)?),
            ItemHome::Session(_) => {
                let time = decode(&item.body)?;
                reject_if(!is_valid_timer(&self.table, time), "a timer is invalid")?;
                self.table.timers_mut().import(time);
            }
            ItemHome::Key(_) | ItemHome::EveryShard { .. } => {
                _ = self.table.store(detach(decode(&item.body)?))
            }
        }
        Ok(())
    }

    fn fingerprint(&self) -> Fingerprint {
        self.table.fingerprint().and(self.table.timers().fingerprint())
    }

    /// Token expiry timers are never renewed, so they keep their deadlines.
    fn restart_sessions(&mut self, log_time: u64) {
        let is_of_token = |id: &i64| {
            self.table.follow(key::timed_by(*id)).any(|row| matches!(row.value, Value::Token(_)))
        };
        let ids: Vec<i64> =
            self.table.timers().owned().map(|it| it.id).filter(|id| !is_of_token(id)).collect();
        ids.into_iter().for_each(|id| self.table.timers_mut().renew(id, log_time));
    }

    fn end_sessions(&mut self, log_time: u64) {
        self.table.begin(log_time, &self.meter());
        // Clients may still try to renew timers that this state has lost, so skip ahead to avoid
        // reusing their IDs.
        self.table.skip_timers_to(
            self.table.counters().last_timer.saturating_add_unsigned(self.revision().0),
        );
        let all: Vec<_> =
            self.table.scan(key::SESSIONS).filter_map(|row| row.session().cloned()).collect();
        all.iter().for_each(|session| sessions::end(&mut self.table, session));
        self.table.commit();
        self.skip(1);
    }

    fn lock_lifetime_ms(&self) -> u64 {
        let all = self.table.scan(key::SESSIONS).filter_map(|row| row.session());
        all.map(|it| {
            // Without a TTL, nothing bounds how long the holder takes to notice.
            let life_ms = match it.ttl_ms {
                0 => base::limits::UNKNOWN_LOCK_LIFETIME_MS,
                ttl_ms => ttl_ms.saturating_mul(2),
            };
            life_ms.saturating_add(it.lock_delay_ns.div_ceil(1_000_000))
        })
        .max()
        .unwrap_or(0)
    }
}

fn is_valid_timer(table: &Table, time: SessionTime) -> bool {
    time.ttl_ms > 0 && (1..=table.counters().last_timer).contains(&time.id)
}

/// Copies any bytes that a row shares with its chunk, so that the chunk can be freed.
fn detach(mut row: Row) -> Row {
    row.key = Bytes::copy_from_slice(&row.key);
    match &mut row.value {
        Value::Pair(pair) => pair.value = Bytes::copy_from_slice(&pair.value),
        Value::Event(event) => event.payload = Bytes::copy_from_slice(&event.payload),
        Value::Link(key) => *key = Bytes::copy_from_slice(key),
        _ => {}
    }
    row
}
