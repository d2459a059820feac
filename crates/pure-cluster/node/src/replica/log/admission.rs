//! Decides whether a follower that is low on disk space or memory accepts new entries from its
//! leader.
//!
//! All groups on a node share one WAL, which writes records in order. If one record has to wait for
//! a segment that does not fit on the disk, it blocks every record behind it. That includes votes,
//! metadata entries, and the record that would install a smaller checkpoint. A local checkpoint
//! cannot start either, because the log is not durable. The node would never be able to free any
//! space.
//!
//! To avoid this, a follower drops entries before the WAL fills up, as if the network had lost
//! them, and reports the group in its heartbeats. This is safe because it has not acknowledged
//! them. It later catches up from the log when space is available, or from a checkpoint that the
//! leader offers once the data has shrunk.

use super::ReplicatedLog;
use crate::replica::turn::TurnContext;
use crate::state::machine::GroupMachine;
use base::GroupId;
use base::limits::LARGE_VALUE_BYTES;
use consensus::contract::Lead;
use consensus::entry::{Entry, EntryKind};
use consensus::message::ProtocolMessage;
use placement::sizing::LogSpace;

/// The memory that the entries of one message need.
#[derive(Debug)]
pub(super) struct Batch {
    /// The leader that this replica was following when they arrived.
    lead: Lead,
    bytes: u64,
    has_large_values: bool,
}

impl ReplicatedLog {
    /// Returns true if there is enough space to append these entries. Otherwise records that they
    /// were rejected.
    pub(crate) fn admit_entries(
        &self,
        turn: &mut TurnContext<'_>,
        machine: &GroupMachine,
        entries: &[Entry],
    ) -> bool {
        let group = self.sender.group;
        // Always accept metadata entries, which the node needs in order to move its shards away. If
        // the disk has not been measured, there is no reserve to protect.
        let is_exempt = group == GroupId::METADATA || turn.space.account.usage().is_none();
        let Some(last) = entries.last().filter(|_| !is_exempt) else { return true };
        let bytes = entries.iter().map(|it| journal::record::stored_bytes(it.body.len()) as u64);
        let bytes = bytes.sum();
        let fits = self.has_space_for_entries(turn, machine, entries, bytes);
        if base::mutant!(FullFollowerAppendsAll, fits, true) {
            turn.space.account.on_entries_admitted(group);
            return true;
        }
        turn.space.account.on_entries_rejected(group, last.index, bytes);
        false
    }

    /// Charges the memory account for a message's entries and returns true, unless earlier entries
    /// must be stored or applied first.
    ///
    /// After a drop, the leader's later appends are dropped too, until the first one would fit.
    /// Rejecting them would make the leader resend that one on every round trip.
    pub(crate) fn has_memory_for(
        &mut self,
        turn: &mut TurnContext<'_>,
        message: &ProtocolMessage,
    ) -> bool {
        if !message.is_bulk() || self.sender.group == GroupId::METADATA {
            return true;
        }
        let fits = |batch: &Batch| {
            !(batch.has_large_values && turn.memory.has_far_too_many_unsaved(&self.charge))
                && turn.memory.can_accept_entries(&self.charge, batch.bytes)
        };
        self.dropped.take_if(|it| it.lead != self.lead || fits(it));
        // A replica without a leader may be a candidate that is collecting entries from the voters.
        if self.dropped.is_some() && self.lead.leader.is_some() {
            return false;
        }
        let entries = message.replicated_entries();
        let batch = Batch {
            lead: self.lead,
            bytes: entries.iter().map(|it| it.cost() as u64).sum(),
            has_large_values: entries.iter().any(|it| it.body.len() >= LARGE_VALUE_BYTES),
        };
        if !entries.is_empty() && !fits(&batch) {
            self.dropped = Some(batch);
            return false;
        }
        turn.memory.on_entries_accepted(&mut self.charge, batch.bytes);
        true
    }

    fn has_space_for_entries(
        &self,
        turn: &TurnContext<'_>,
        machine: &GroupMachine,
        entries: &[Entry],
        bytes: u64,
    ) -> bool {
        let segment_bytes = turn.wal.segment_bytes();
        let capacity = assured_log_bytes(turn);
        // The last half segment is set aside for deletions, and only deletions may take a new
        // segment from the reserve.
        if bytes + segment_bytes / 2 <= capacity {
            return true;
        }
        let needed = entries.iter().map(|it| needed_space(machine, it)).max();
        let needed = needed.unwrap_or(LogSpace::Internal);
        if self.can_others_commit(turn) {
            // Multi-Paxos would store entries after a gap, even though it cannot apply them.
            let next = self.protocol().status().last.next();
            let has_gap = entries.first().is_some_and(|it| it.index > next);
            let left = LogSpace::of(capacity.saturating_sub(bytes), segment_bytes);
            return !has_gap && needed.max(LogSpace::Compactions) <= left;
        }
        // The quorum depends on this replica. No deletion can commit until it has stored the
        // preceding writes, so accept anything that fits.
        let has_last_segment = turn.space.account.admits_segment(segment_bytes, true);
        let capacity = capacity + if has_last_segment { segment_bytes } else { 0 };
        capacity.checked_sub(bytes).is_some_and(|left| {
            needed == LogSpace::Internal || LogSpace::of(left, segment_bytes) > LogSpace::Internal
        })
    }

    /// Returns true if the other voters include a quorum that is reachable and able to store
    /// entries.
    fn can_others_commit(&self, turn: &TurnContext<'_>) -> bool {
        self.members().is_quorum(|id| {
            id != self.me
                && turn.space.follows_log(id, self.sender.group)
                && !turn.stall.has(self.me, id)
        })
    }
}

/// Returns the number of bytes that can be appended without using the reserve. This is the space
/// left in the existing segments, plus any new segments that fit on the disk.
fn assured_log_bytes(turn: &TurnContext<'_>) -> u64 {
    let in_new_segments = turn.space.account.new_segment_bytes(turn.wal.segment_bytes());
    match turn.wal.free_bytes() {
        // Some pending records are already waiting for a new segment.
        0 => in_new_segments.saturating_sub(turn.wal.pending_bytes() as u64),
        free => free + in_new_segments,
    }
}

fn needed_space(machine: &GroupMachine, entry: &Entry) -> LogSpace {
    match entry.kind {
        EntryKind::Command => machine.needed_space(&entry.body).unwrap_or(LogSpace::Writes),
        _ => LogSpace::Internal,
    }
}
