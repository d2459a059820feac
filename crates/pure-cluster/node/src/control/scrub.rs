//! The scrubber, which verifies chunks of large values in the background.
//!
//! Checkpoints carry these chunks forward without reading them, and clients may not access a value
//! for months. Its copies could then be damaged one after another, and nothing would notice until
//! the last one was gone. The scrubber slowly reads every chunk that is in use, so that damage is
//! found while an intact copy still exists on this node or on a peer.
//!
//! Chunks that are missing a copy or have failed a read are checked first. Only one job runs at a
//! time, and the periodic pass is paused while the disk is full. If no local copy is intact, the
//! scrubber requests a checkpoint, which moves the values to a new chunk and fetches the unreadable
//! ones from peers.

use crate::event::{Action, Note};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::job::JobKind;
use crate::job::values::{CheckedChunk, ChunkCheck, Copies};
use alloc::collections::BTreeMap;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::{ChunkId, GroupId, Time};
use model::value::ValueChunk;

/// The scrub schedule, in election timeouts: the delay before the first pass, the delay between
/// chunks, and the interval between passes. With the default timeout, the scrubber reads 2 MiB per
/// second and makes one pass per day.
const FIRST_PASS_TIMEOUTS: u32 = 10;
const CHUNK_TIMEOUTS: u32 = 2;
const PASS_TIMEOUTS: u32 = 86_400;

/// A node's scrubber. It runs one job at a time.
#[derive(Default, Debug)]
pub(crate) struct Scrub {
    urgent: BTreeMap<(GroupId, ChunkId), Weak<ValueChunk>>,
    /// Urgent chunks that need two copies and are waiting for free disk space. Chunks that need one
    /// copy are not postponed, because checking them is more likely to delete a file than to write
    /// one.
    postponed: BTreeMap<(GroupId, ChunkId), Weak<ValueChunk>>,
    /// The chunks that remain to be checked in the current pass.
    pass: Vec<Weak<ValueChunk>>,
    next_pass: Option<Time>,
    next_chunk: Time,
    /// The group whose chunk is being checked. That replica, and no other, is marked as being
    /// scrubbed (I229).
    running: Option<GroupId>,
    /// The number of missing copies written since the last report.
    written: usize,
}

impl Scrub {
    /// Returns true if a check is running or any urgent chunks are queued.
    pub(super) fn is_busy(&self) -> bool {
        !self.urgent.is_empty() || !self.postponed.is_empty() || self.running.is_some()
    }

    /// Panics if an invariant is violated. Called by tests and the simulator.
    pub(crate) fn validate(&self, groups: &Groups) {
        let marked = groups.iter().filter(|(_, it)| it.checkpoints.is_being_scrubbed);
        base::invariant!(I229, marked.map(|(group, _)| group).eq(self.running));
    }

    /// Starts the next job, if one is due.
    pub(super) fn advance(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        for chunk in host.disk.values.suspects.drain(..).filter(|it| !it.must_move()) {
            self.urgent.insert((chunk.group, chunk.id), Arc::downgrade(&chunk));
        }
        let timeout = host.election_timeout();
        if *self.next_pass.get_or_insert(now + timeout * FIRST_PASS_TIMEOUTS) <= now
            && self.pass.is_empty()
        {
            self.next_pass = Some(now + timeout * PASS_TIMEOUTS);
            let chunks =
                host.groups.iter().flat_map(|(_, it)| it.checkpoints.stored.value_chunks.in_use());
            self.pass.extend(chunks.map(|it| Arc::downgrade(&it)));
            // Vary the starting point, so that a node that restarts often still checks every chunk
            // eventually.
            let first = now.0.checked_rem(self.pass.len() as u64).unwrap_or(0);
            self.pass.rotate_left(first as usize);
        }
        let is_short = host.disk.space.is_full();
        if !is_short {
            self.urgent.append(&mut self.postponed);
        }
        while self.running.is_none() && (!is_short || !self.urgent.is_empty()) {
            let urgent = self.urgent.pop_first().map(|(_, chunk)| chunk);
            let is_urgent = urgent.is_some();
            let Some(next) = urgent.or_else(|| self.pass.pop_if(|_| self.next_chunk <= now)) else {
                return;
            };
            if let Some(chunk) = next.upgrade().filter(|it| !it.is_deleted())
                && let Some(replica) = host.groups.get_mut(chunk.group)
            {
                if is_short && replica.checkpoints.copies == Copies::Two {
                    self.postponed.insert((chunk.group, chunk.id), next);
                    continue;
                }
                if replica.checkpoints.stored.is_writing_without(host.disk.wal.key().id()) {
                    self.urgent.insert((chunk.group, chunk.id), next);
                    return;
                }
                replica.checkpoints.is_being_scrubbed = true;
                let copies = replica.checkpoints.copies;
                // A second copy must not use space that is reserved for clients. Repairs and key
                // rotations only replace existing files.
                let fits = u64::from(chunk.bytes) <= host.disk.space.spare_bytes();
                let writes_missing = is_urgent && (fits || copies == Copies::One);
                if writes_missing && copies == Copies::Two {
                    host.disk.space.account.spend(u64::from(chunk.bytes));
                }
                self.running = Some(chunk.group);
                self.next_chunk = now + timeout * CHUNK_TIMEOUTS;
                out.push(Action::job(JobKind::Check(ChunkCheck::new(
                    &host.disk.values.files,
                    chunk,
                    copies,
                    writes_missing,
                ))));
            }
        }
    }

    /// Handles the result of a check. `checked` is `None` if the disk was full, in which case the
    /// next checkpoint will queue the chunk again.
    pub(super) fn on_done(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        checked: Option<CheckedChunk>,
        out: &mut Vec<Action>,
    ) {
        if let Some(replica) = self.running.take().and_then(|group| host.groups.get_mut(group)) {
            replica.checkpoints.is_being_scrubbed = false;
        }
        let Some(CheckedChunk { chunk, damaged, missing, is_incomplete, is_intact }) = checked
        else {
            return self.urgent.clear();
        };
        for file in damaged {
            out.push(Action::Note(Note::ValuesDamaged { file, is_repaired: is_intact }));
        }
        if is_intact {
            host.disk.values.damaged.remove(&chunk);
        } else {
            host.disk.values.damaged.insert(&chunk);
        }
        self.written += if is_intact && !is_incomplete { missing } else { 0 };
        if self.written > 0 && self.urgent.is_empty() {
            out.push(Action::Note(Note::ValueCopiesWritten {
                files: core::mem::take(&mut self.written),
            }));
        }
        // Leave it to the checkpoint to decide whether to write the missing copy or to move the
        // values to a new chunk.
        let may_complete = is_incomplete && u64::from(chunk.bytes) <= host.disk.space.spare_bytes();
        let needs_checkpoint =
            if is_intact { may_complete && !chunk.must_move() } else { chunk.request_move() };
        if needs_checkpoint && let Some(replica) = host.wake(now, chunk.group) {
            replica.checkpoints.stored.request();
        }
    }
}
