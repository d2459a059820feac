//! Tracks which replica a group's log records belong to, and preserves votes across replicas.
//!
//! A shard can move away from a node and later move back. The new replica must not reuse the old
//! replica's entries. It must remember the old replica's vote, however, or the node could vote
//! twice in the same term. Each log record therefore carries an incarnation, and a record with a
//! new incarnation invalidates all earlier entries. [`LogState`] represents the meaning of that
//! number, and all conversions between the two are in this module.

use base::{Ballot, GroupId, Incarnation, Index};
use bytes::Bytes;

/// The stored form of [`LogState::Removed`]. It is unambiguous because no disk has incarnation 0
/// and no shard is assigned at index 0.
const TOMBSTONE: Incarnation = Incarnation(0);

/// The relationship between a group's log and the shard assignments in the metadata.
///
/// ```text
/// new replica --> Assigned
///                    | log is quarantined
///                    v
///               Unassigned --metadata catches up--> Reassigned
///                    |  ^                             |  |
///                    |  +-----------restart-----------+  |
///                    +--removal--> Removed <--removal----+
/// ```
///
/// An `Assigned` log needs no tombstone when its replica is removed, because the metadata already
/// shows that the assignment has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogState {
    /// The log of the metadata group or of `default`. These replicas exist for as long as the data
    /// directory does.
    Permanent,
    /// The log of a shard replica that was created for the assignment at this metadata index.
    Assigned(Index),
    /// The log of a shard replica that restarted from a checkpoint alone, because the previous log
    /// was quarantined or the directory was restored from a backup. Checkpoints do not record the
    /// assignment, so the replica does not know it, and its peers ignore its messages.
    Unassigned,
    /// An `Unassigned` log whose assignment has since been read from the metadata. It is still
    /// stored as `Unassigned`, because a record with a different incarnation would invalidate the
    /// entries written so far.
    Reassigned(Index),
    /// A tombstone that retains only the vote. It is written when a replica with an `Unassigned` log
    /// is removed, or when a replica is discarded to free disk space. Any remaining checkpoints are
    /// obsolete.
    Removed,
}

impl LogState {
    /// Returns the state of a group that has no records in the WAL yet.
    pub(crate) fn without_records(group: GroupId) -> Self {
        if group > GroupId::DEFAULT { Self::Unassigned } else { Self::Permanent }
    }

    /// Decodes the incarnation `stored` in the records of `group`. `disk` is the incarnation of the
    /// data directory.
    pub(crate) fn decode(group: GroupId, stored: Incarnation, disk: Incarnation) -> Self {
        if stored == TOMBSTONE {
            Self::Removed
        } else if stored == disk {
            Self::without_records(group)
        } else {
            Self::Assigned(Index(stored.0))
        }
    }

    /// Returns the incarnation to write in log records.
    pub(crate) const fn in_records(self, disk: Incarnation) -> Incarnation {
        match self {
            Self::Assigned(index) => Incarnation(index.0),
            Self::Permanent | Self::Unassigned | Self::Reassigned(_) => disk,
            Self::Removed => TOMBSTONE,
        }
    }

    /// Returns the incarnation that identifies the replica to its peers.
    pub(crate) const fn in_messages(self, disk: Incarnation) -> Incarnation {
        match self {
            Self::Assigned(index) | Self::Reassigned(index) => Incarnation(index.0),
            Self::Permanent | Self::Unassigned | Self::Removed => disk,
        }
    }

    /// Returns true if removing the replica requires a tombstone. Without one, a restart could
    /// attribute these records to a later replica of the same shard.
    pub(crate) const fn needs_tombstone(self) -> bool {
        match self {
            Self::Unassigned | Self::Reassigned(_) => true,
            Self::Permanent | Self::Assigned(_) | Self::Removed => false,
        }
    }
}

/// The state that the WAL retains across successive replicas of the same group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RetainedVote {
    /// The state of the newest replica's log. Its records supersede those of older replicas.
    pub(crate) state: LogState,
    /// The latest vote. It is binding on all later replicas, in case the shard moves back to this
    /// node.
    pub(crate) promise: Option<(Ballot, Bytes)>,
}

impl RetainedVote {
    /// Returns the initial value for a group that has no records in the WAL yet.
    pub(crate) fn without_records(group: GroupId) -> Self {
        Self { state: LogState::without_records(group), promise: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These values are stored in the data directories of released versions, so they must not
    /// change.
    #[test]
    fn each_state_keeps_its_stored_form() {
        let shard = GroupId::DEFAULT.next();
        let disk = Incarnation(0xd15c);
        let restart =
            |group, state: LogState| LogState::decode(group, state.in_records(disk), disk);
        for (group, state, stored) in [
            (GroupId::METADATA, LogState::Permanent, disk),
            (GroupId::DEFAULT, LogState::Permanent, disk),
            (shard, LogState::Assigned(Index(7)), Incarnation(7)),
            (shard, LogState::Unassigned, disk),
            (shard, LogState::Removed, Incarnation(0)),
        ] {
            assert_eq!(state.in_records(disk), stored);
            assert_eq!(restart(group, state), state);
        }
        let reassigned = LogState::Reassigned(Index(7));
        assert_eq!(reassigned.in_messages(disk), Incarnation(7));
        assert_eq!(restart(shard, reassigned), LogState::Unassigned);
    }
}
