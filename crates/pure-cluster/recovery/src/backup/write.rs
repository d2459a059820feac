//! Encodes a state snapshot as a backup stream.

use super::head::{HEAD_BYTES, Head};
use super::layout::{LISTED_BYTES, TOTALS_BYTES, padding};
use alloc::vec;
use alloc::vec::Vec;
use base::checksum::SHA256_BYTES;
use base::codec::Writer;
use base::{ClusterId, GroupId, KeyspaceId};
use bytes::Bytes;
use consensus::entry::Place;
use journal::checkpoint::{Chunk, Contents};
use model::value::ValueNeeds;
use node::request::snapshot::Snapshot;

/// Encodes a file incrementally, so that the whole file is never held in memory. The caller is
/// responsible for appending the final SHA-256.
pub trait Encoder: Send {
    /// Marks the file as coming from a member that uses encryption at rest. Call this at most once,
    /// before measuring.
    fn mark_from_encrypted(&mut self);

    /// Measures the next part. After the last part, returns the size of the whole file including
    /// the final SHA-256.
    fn measure(&mut self) -> Option<u64>;

    /// Returns the large values needed for the next part. The caller must load any that are
    /// missing, and keep all of them in memory until the part has been encoded.
    fn needs(&mut self) -> ValueNeeds;

    /// Returns the next part of the file, which may be empty, or `None` when only the final SHA-256
    /// remains. Call this only after measuring is complete.
    fn next_part(&mut self) -> Option<Bytes>;
}

/// An incremental backup encoder. Each call encodes at most one chunk, and no work happens between
/// calls.
#[derive(Debug)]
pub struct Writing {
    /// A second copy of the snapshot, used for measuring. The receiver needs the size in advance,
    /// and encoding each chunk twice is cheaper than buffering all of them.
    ahead: Option<Snapshot>,
    /// The number of bytes measured so far.
    ahead_bytes: u64,
    snapshot: Snapshot,
    head: Head,
    contents: Contents,
    written: u64,
    stage: WriteStage,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum WriteStage {
    Head,
    Chunks,
    /// A chunk whose length and ID have already been emitted.
    Chunk(Bytes),
    End,
}

impl Writing {
    /// Creates an encoder for a snapshot of `keyspace` that was taken in `cluster`.
    #[must_use]
    pub fn new(cluster: ClusterId, keyspace: KeyspaceId, snapshot: Snapshot) -> Self {
        let head = Head::of(cluster, keyspace, &snapshot);
        let ahead = Some(snapshot.clone());
        let contents = contents(&head);
        let ahead_bytes = HEAD_BYTES as u64;
        Self { ahead, ahead_bytes, snapshot, head, contents, written: 0, stage: WriteStage::Head }
    }
}

impl Encoder for Writing {
    fn mark_from_encrypted(&mut self) {
        self.head.from_encrypted = true;
    }

    fn measure(&mut self) -> Option<u64> {
        if let Some(bytes) = self.ahead.as_mut().and_then(Snapshot::skip_chunk) {
            self.ahead_bytes += (LISTED_BYTES + bytes) as u64;
            return None;
        }
        self.ahead = None;
        let end = self.ahead_bytes + 4 + TOTALS_BYTES as u64;
        Some(end + padding(end) as u64 + SHA256_BYTES as u64)
    }

    fn needs(&mut self) -> ValueNeeds {
        if self.stage == WriteStage::Chunks { self.snapshot.needs() } else { ValueNeeds::NONE }
    }

    fn next_part(&mut self) -> Option<Bytes> {
        let (part, stage) = match core::mem::replace(&mut self.stage, WriteStage::End) {
            WriteStage::Head => (self.head.encode(), WriteStage::Chunks),
            WriteStage::Chunks => match self.snapshot.next_chunk() {
                Some(chunk) => (self.listed(&chunk), WriteStage::Chunk(chunk)),
                None => (self.end(), WriteStage::End),
            },
            WriteStage::Chunk(chunk) => (chunk, WriteStage::Chunks),
            WriteStage::End => return None,
        };
        self.stage = stage;
        self.written += part.len() as u64;
        Some(part)
    }
}

impl Writing {
    fn listed(&mut self, chunk: &Bytes) -> Bytes {
        let listed = Chunk::of(chunk);
        self.contents.chunks.push(listed);
        let mut out = Vec::with_capacity(LISTED_BYTES);
        out.put_u32(listed.bytes);
        out.extend_from_slice(&listed.id.0);
        out.into()
    }

    /// Encodes the totals, preceded by a zero length. Chunks are never empty, so the zero marks the
    /// end of the chunk list.
    fn end(&self) -> Bytes {
        let mut out = vec![0; 4];
        out.put_u64(self.contents.chunks.len() as u64);
        out.put_u64(self.contents.bytes());
        out.extend_from_slice(&self.contents.id().0);
        let padding = padding(self.written + out.len() as u64);
        out.resize(out.len() + padding, 0);
        out.into()
    }
}

/// Returns the checkpoint manifest for a backup, with an empty chunk list. It omits the membership,
/// because a restored cluster has different members.
pub(super) fn contents(head: &Head) -> Contents {
    let Place { ballot, index } = head.place;
    let group = GroupId(head.keyspace.0);
    Contents {
        group,
        index,
        ballot,
        log_time: head.log_time,
        chunks: Vec::new(),
        values: Vec::new(),
        service: head.service.map_or(0, |it| it as u8),
        protocol: head.protocol as u8,
        members: Bytes::new(),
    }
}
