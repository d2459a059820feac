//! The job that restores the required number of intact copies of a value chunk, encrypted with the
//! current key, and deletes any other copies.
//!
//! This one job implements scrubbing, local repair, key rotation, and the adjustment of copies
//! after a fetch or a voter change.
//!
//! Any of the files may be the last good copy. The job therefore reads all of them first, changes
//! nothing unless one is intact, and deletes files only after writing the new ones.

use super::chunks::{Copies, listed};
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use journal::checkpoint::{ChunkFile, ValueFiles};
use journal::disk::DiskOp;
use model::value::ValueChunk;

/// A check of one value chunk in progress.
#[derive(Debug)]
pub(crate) struct ChunkCheck {
    result: CheckedChunk,
    /// The files that remain to be read. Those for the current key come first, followed by those
    /// for old keys.
    unread: VecDeque<ChunkFile>,
    /// The number of remaining files that should exist.
    wanted: usize,
    /// The number of remaining files for the current key that should not exist.
    spare: usize,
    /// The number of files found for old keys. These are replaced even if `writes_missing` is
    /// false.
    former: usize,
    plain: Option<Bytes>,
    unwritten: Vec<ChunkFile>,
    /// True if missing copies should be written.
    writes_missing: bool,
    /// The files to delete: those for old keys, and any surplus copy.
    obsolete: Vec<String>,
}

/// The result of checking a value chunk.
#[derive(Clone, Debug)]
pub(crate) struct CheckedChunk {
    pub(crate) chunk: Arc<ValueChunk>,
    /// The files that existed but were damaged.
    pub(crate) damaged: Vec<String>,
    /// The number of copies that were missing.
    pub(crate) missing: usize,
    /// True if some missing copies may not have been written.
    pub(crate) is_incomplete: bool,
    /// True if at least one copy was intact.
    pub(crate) is_intact: bool,
}

impl ChunkCheck {
    pub(crate) fn new(
        files: &ValueFiles,
        chunk: Arc<ValueChunk>,
        copies: Copies,
        writes_missing: bool,
    ) -> Self {
        Self {
            writes_missing,
            unread: files.all(chunk.group, listed(&chunk)).collect(),
            wanted: copies.count(),
            spare: Copies::Two.count() - copies.count(),
            former: 0,
            plain: None,
            unwritten: Vec::new(),
            obsolete: Vec::new(),
            result: CheckedChunk {
                chunk,
                damaged: Vec::new(),
                missing: 0,
                is_incomplete: false,
                is_intact: false,
            },
        }
    }

    pub(crate) fn next(&mut self) -> Option<DiskOp> {
        if let Some(file) = self.unread.front() {
            return Some(file.read());
        }
        self.result.is_incomplete =
            !self.writes_missing && self.result.missing > 0 && self.result.damaged.is_empty();
        let plain =
            self.plain.as_ref().filter(|_| !self.result.is_incomplete || self.former > 0)?;
        if self.result.is_incomplete {
            self.unwritten.truncate(self.former);
        }
        if let Some(file) = self.unwritten.pop() {
            base::sometimes!(ValueCopyWritten);
            return Some(file.write(plain));
        }
        (!self.obsolete.is_empty())
            .then(|| DiskOp::Remove { files: core::mem::take(&mut self.obsolete) })
    }

    pub(crate) fn is_reading(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Verifies one copy. `content` is `None` if the read failed.
    pub(crate) fn on_read(&mut self, content: Option<&Bytes>) {
        let Some(file) = self.unread.pop_front() else { return };
        let plain = content.and_then(|it| file.open(it).ok());
        let is_missing = content.is_some_and(Bytes::is_empty);
        if plain.is_none() && !is_missing {
            self.result.damaged.push(file.name().into());
        }
        if self.wanted > 0 {
            self.wanted -= 1;
            self.result.missing += usize::from(is_missing);
            self.unwritten.extend(plain.is_none().then_some(file));
        } else if self.spare > 0 {
            self.spare -= 1;
            self.obsolete.extend((!is_missing).then(|| file.name().into()));
        } else {
            self.former += usize::from(!is_missing);
            self.obsolete.push(file.name().into());
        }
        self.plain = self.plain.take().or(plain);
    }

    pub(crate) fn finish(self) -> CheckedChunk {
        CheckedChunk { is_intact: self.plain.is_some(), ..self.result }
    }
}
