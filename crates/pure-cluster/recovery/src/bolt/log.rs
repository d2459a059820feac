//! Finds the entries of etcd's write-ahead log that its database lacks. etcd syncs its database only ten times a second,
//! so that of a member that was killed may lack acknowledged writes.
//!
//! A file of the log is a sequence of frames: a length in 56 bits and the padding in the top byte, then a record.

use super::error::BoltError;
use alloc::vec::Vec;
use base::codec::Reader;
use bytes::Bytes;
use prost::Message;

/// The kinds of records that matter here.
const ENTRY: i64 = 2;
const SNAPSHOT: i64 = 5;

/// The kind of an entry that is no membership change.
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

/// The commands after an index, in the files that were read so far.
#[derive(Debug)]
pub struct UnappliedEntries {
    applied: u64,
    indexes: Vec<u64>,
}

impl UnappliedEntries {
    /// For a database that reflects the entries up to `applied`.
    #[must_use]
    pub const fn after(applied: u64) -> Self {
        Self { applied, indexes: Vec::new() }
    }

    /// Reads the next file of the log.
    pub fn add(&mut self, file: Bytes) -> Result<(), BoltError> {
        self.read(Reader::new(file)).ok_or(BoltError::Damaged("a record of the log"))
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
                    // An entry replaces those at and after its index.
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

    /// How many there are.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.indexes.len()
    }
}
