//! Decides whether a follower that is short of disk space appends the entries that its leader sends.
//!
//! All groups of a node share one log, which writes its records in order. If a record waits for a segment that the disk has no space
//! for, so does everything behind it: votes, the metadata, and the record that installs a smaller checkpoint. No local checkpoint can
//! begin either, because the log is not durable. The node could then never free its disk.
//!
//! So a follower drops entries before that happens, as if the network had lost them, and reports the group in its heartbeats. It
//! has acknowledged none of them, so this is safe. It catches up from the log when it has space again, or from a checkpoint that the
//! leader offers once the data has shrunk.

use super::ReplicatedLog;
use crate::replica::turn::TurnContext;
use crate::state::machine::GroupMachine;
use base::GroupId;
use consensus::entry::{Entry, EntryKind};
use placement::sizing::LogRoom;

impl ReplicatedLog {
    /// Returns whether to append these entries from the leader, and records a refusal.
    pub(crate) fn admit_entries(
        &self,
        turn: &mut TurnContext<'_>,
        machine: &GroupMachine,
        entries: &[Entry],
    ) -> bool {
        let group = self.sender.group;
        // A node must follow the metadata to give up its shards. Without a measurement it has no reserve to protect.
        let is_exempt = group == GroupId::METADATA || turn.space.account.usage().is_none();
        let Some(last) = entries.last().filter(|_| !is_exempt) else { return true };
        let bytes = entries.iter().map(|it| journal::record::stored_bytes(it.body.len()) as u64);
        let bytes = bytes.sum();
        let fits = self.has_room_for(turn, machine, entries, bytes);
        if base::mutant!(FullFollowerAppendsAll, fits, true) {
            turn.space.account.on_entries_admitted(group);
            return true;
        }
        turn.space.account.on_entries_refused(group, last.index, bytes);
        false
    }

    fn has_room_for(
        &self,
        turn: &TurnContext<'_>,
        machine: &GroupMachine,
        entries: &[Entry],
        bytes: u64,
    ) -> bool {
        let segment_bytes = turn.wal.segment_bytes();
        let room = assured_log_bytes(turn);
        // The last half segment is kept for deletions, and only they may make the log take a segment from the reserve.
        if bytes + segment_bytes / 2 <= room {
            return true;
        }
        let needed = entries.iter().map(|it| needed_room(machine, it)).max();
        let needed = needed.unwrap_or(LogRoom::Internal);
        if self.can_others_commit(turn) {
            // Multi-Paxos stores entries after a gap, although it cannot apply them.
            let next = self.protocol().status().last.next();
            let has_gap = entries.first().is_some_and(|it| it.index > next);
            let left = LogRoom::of(room.saturating_sub(bytes), segment_bytes);
            return !has_gap && needed.max(LogRoom::Compactions) <= left;
        }
        // No deletion can commit until this replica has the writes before it, so it takes whatever its log can hold.
        let has_last_segment = turn.space.account.admits_segment(segment_bytes, true);
        let room = room + if has_last_segment { segment_bytes } else { 0 };
        room.checked_sub(bytes).is_some_and(|left| {
            needed == LogRoom::Internal || LogRoom::of(left, segment_bytes) > LogRoom::Internal
        })
    }

    /// Whether a quorum without this replica is reachable and stores entries.
    fn can_others_commit(&self, turn: &TurnContext<'_>) -> bool {
        self.members().are_enough(|id| {
            id != self.me
                && turn.space.follows_log(id, self.sender.group)
                && !turn.stall.has(self.me, id)
        })
    }
}

/// The bytes that can be appended to the log without the reserve: what its files have left, and the segments that the free space
/// pays for.
fn assured_log_bytes(turn: &TurnContext<'_>) -> u64 {
    let in_new_segments = turn.space.account.new_segment_bytes(turn.wal.segment_bytes());
    match turn.wal.free_bytes() {
        // Some of the pending records already wait for a new segment.
        0 => in_new_segments.saturating_sub(turn.wal.pending_bytes() as u64),
        free => free + in_new_segments,
    }
}

fn needed_room(machine: &GroupMachine, entry: &Entry) -> LogRoom {
    match entry.kind {
        EntryKind::Command => machine.needed_room(&entry.body).unwrap_or(LogRoom::Writes),
        _ => LogRoom::Internal,
    }
}
