//! Finds entries in the etcd write-ahead log that have not been applied to its database. etcd syncs
//! the database only ten times per second, so the database of a member that was killed may be
//! missing acknowledged writes.
//!
//! A log file is a sequence of frames. Each frame starts with a 64-bit word that holds the record
//! length in the low 56 bits and the padding in the top byte, followed by the record.

use super::error::BoltError;
use alloc::vec::Vec;
use base::codec::Reader;
use bytes::Bytes;
use prost::Message;

/// The record type for a log entry. Only entry and snapshot records are relevant here.
const ENTRY: i64 = 2;
const SNAPSHOT: i64 = 5;

/// The entry type for a normal command, as opposed to a membership change.
const COMMAND: i32 = 0;

#[derive(Clone, PartialEq, Message)]
struct LogRecord {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct LogEntry {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    index: u64,
}

/// Tracks the commands after the applied index in the log files that have been read so far.
#[derive(Debug)]
pub struct UnappliedEntries {
    applied: u64,
    indexes: Vec<u64>,
}

impl UnappliedEntries {
    /// Creates a tracker for a database that includes all entries up to `applied`.
    #[must_use]
    pub const fn after(applied: u64) -> Self {
        Self { applied, indexes: Vec::new() }
    }

    /// Reads the next log file.
    pub fn add(&mut self, file: Bytes) -> Result<(), BoltError> {
        self.read(Reader::new(file)).ok_or(BoltError::Damaged("a log record"))
    }

    fn read(&mut self, mut file: Reader) -> Option<()> {
        // Zeros follow the last frame.
        while let Ok(frame @ 1..) = file.u64() {
            let record = file.take(usize::try_from(frame << 8 >> 8).ok()?).ok()?;
            file.take((frame >> 56 & 7) as usize).ok()?;
            let LogRecord { kind, data } = LogRecord::decode(record).ok()?;
            let index = match kind {
                ENTRY => {
                    let LogEntry { kind, index, data } = LogEntry::decode(data).ok()?;
                    // An entry overwrites any earlier entries at or after its index.
                    self.indexes.truncate(self.indexes.partition_point(|it| *it < index));
                    if kind == COMMAND && !data.is_empty() { index } else { 0 }
                }
                SNAPSHOT => SnapshotMark::decode(data).ok()?.index,
                _ => 0,
            };
            self.indexes.extend((index > self.applied).then_some(index));
        }
        Some(())
    }

    /// Returns the number of unapplied entries.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.indexes.len()
    }
}
