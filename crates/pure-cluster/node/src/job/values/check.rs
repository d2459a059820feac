//! The job that gives a chunk of values as many good copies as it should have under the current key, from any good one, and removes
//! its other files. It is the scrub, the repair, the rotation of the key, and what follows a fetch or a change of the voters.
//!
//! Any of the files may be the last good copy. So the job reads all of them first, changes nothing unless one is whole,
//! and removes files only after it has written the new ones.

use super::chunks::{Copies, listed};
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use journal::checkpoint::{ChunkFile, ValueFiles};
use journal::disk::DiskOp;
use model::value::ValueChunk;

/// A chunk whose files are being read.
#[derive(Debug)]
pub(crate) struct ChunkCheck {
    result: CheckedChunk,
    /// The files under the current key, and then those under former ones.
    unread: VecDeque<ChunkFile>,
    /// How many of these should exist.
    wanted: usize,
    /// How many others are under the current key.
    spare: usize,
    /// How many files were found under former keys. They are replaced also if no missing copy is written.
    former: usize,
    plain: Option<Bytes>,
    unwritten: Vec<ChunkFile>,
    /// Whether a copy that does not exist is written.
    writes_missing: bool,
    /// Files under former keys, and a copy too many.
    obsolete: Vec<String>,
}

/// What a check has found.
#[derive(Clone, Debug)]
pub(crate) struct CheckedChunk {
    pub(crate) chunk: Arc<ValueChunk>,
    /// The files that exist and were damaged.
    pub(crate) damaged: Vec<String>,
    /// How many copies did not exist.
    pub(crate) missing: usize,
    /// Whether some of those may have been left so.
    pub(crate) is_incomplete: bool,
    /// Whether a copy was whole.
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

    /// `content` is `None` if the read has failed.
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
