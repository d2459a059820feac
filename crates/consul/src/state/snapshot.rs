//! Writes the state as chunks and reads it back: first the timers by id, then the rows by key.

use super::Data;
use super::table::{Counters, Table};
use crate::row::{Row, Value};
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::Reader;
use bytes::Bytes;
use model::chunk::{self, FIRST_KIND, SnapshotError, refuse_if};
use model::codec::Codec;
use model::contract::Checkpoint;
use model::history::History;
use model::session::SessionTime;

const TIMERS: u8 = FIRST_KIND;
const ROWS: u8 = FIRST_KIND + 1;

/// Where the next chunk starts.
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

impl Checkpoint for Data {
    type Cursor = Cursor;
    type Partial = Self;

    fn freeze(&self) -> Self {
        Self { table: self.table.clone(), history: History::after(self.table.revision()) }
    }

    fn put_head(&self, out: &mut Vec<u8>) {
        let Counters { revision, floor, restored, last_timer } = self.table.counters();
        ((revision, floor), (restored, last_timer)).put(out);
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
        let ((revision, floor), (restored, last_timer)) = Codec::take(head)?;
        let counters = Counters { revision, floor, restored, last_timer };
        let highest = counters.revision.0.max(counters.last_timer.cast_unsigned());
        refuse_if(highest > i64::MAX as u64 / 4 * 3, "a counter is too high")?;
        Ok(Self { history: History::after(revision), table: Table::new(counters) })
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
                    let is_valid =
                        time.ttl_ms > 0 && (1..=table.counters().last_timer).contains(&time.id);
                    refuse_if(
                        !is_valid || !table.timers_mut().restore(time),
                        "a timer is invalid or repeated",
                    )?;
                }
                ROWS => {
                    let row = detach(Row::take(&mut items)?);
                    refuse_if(table.store(row).is_some(), "a row is repeated")?;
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

/// Copies what a row shares with its chunk, so that the chunk can be freed.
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
