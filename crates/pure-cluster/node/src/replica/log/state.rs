//! Tracks which replica a group's log records belong to, and the vote that outlives that replica.
//!
//! A shard can leave a node and return. The new replica must not reuse the old one's entries, but it must remember the
//! old one's vote, or the node could vote twice in one term. Each log record therefore carries an incarnation, and a
//! record with a new incarnation voids all earlier ones. [`LogState`] says what that number means, and this module is
//! the only place that converts between the two.

use base::{Ballot, GroupId, Incarnation, Index};
use bytes::Bytes;

/// The stored form of [`LogState::Removed`]. No disk has this incarnation, and no shard is assigned at index 0.
const TOMBSTONE: Incarnation = Incarnation(0);

/// How a group's log relates to the shard assignments in the metadata.
///
/// ```text
///   new replica --> Assigned --log is quarantined--> Repaired --metadata is current--> Reassigned
///                                                     |   ^                             |   |
///                                                     |   `----------restart------------'   |
///                                                     `--removal--> Removed <--removal------'
/// ```
///
/// An `Assigned` log needs no tombstone when its replica is removed, because the metadata alone shows that its
/// assignment has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogState {
    /// The log of the metadata group or of `default`. Their replicas last as long as the data directory.
    Permanent,
    /// The log of a shard replica that was created for the assignment at this metadata index.
    Assigned(Index),
    /// The log of a shard replica that resumed from its checkpoint alone, after the previous log was quarantined or the
    /// directory was restored. Checkpoints do not record the assignment, so the replica does not know it, and its peers
    /// ignore its messages.
    Repaired,
    /// A repaired log whose assignment the metadata has since supplied. On disk it stays `Repaired`, because a record
    /// with another incarnation would void the entries written so far.
    Reassigned(Index),
    /// A tombstone: the replica of a repaired log was removed, or a replica was discarded for lack of space, and only its
    /// vote remains. Any checkpoints are leftovers.
    Removed,
}

impl LogState {
    /// The state of a group that has no records in the log yet.
    pub(crate) fn without_records(group: GroupId) -> Self {
        if group > GroupId::DEFAULT { Self::Repaired } else { Self::Permanent }
    }

    /// Decodes the incarnation `stored` in the records of `group`. `disk` is the incarnation of the data directory.
    pub(crate) fn decode(group: GroupId, stored: Incarnation, disk: Incarnation) -> Self {
        if stored == TOMBSTONE {
            Self::Removed
        } else if stored == disk {
            Self::without_records(group)
        } else {
            Self::Assigned(Index(stored.0))
        }
    }

    /// The incarnation to write in log records.
    pub(crate) const fn in_records(self, disk: Incarnation) -> Incarnation {
        match self {
            Self::Assigned(index) => Incarnation(index.0),
            Self::Permanent | Self::Repaired | Self::Reassigned(_) => disk,
            Self::Removed => TOMBSTONE,
        }
    }

    /// The incarnation by which peers identify the replica.
    pub(crate) const fn in_messages(self, disk: Incarnation) -> Incarnation {
        match self {
            Self::Assigned(index) | Self::Reassigned(index) => Incarnation(index.0),
            Self::Permanent | Self::Repaired | Self::Removed => disk,
        }
    }

    /// Whether the replica's removal must be logged. Otherwise a restart could mistake these records for those of a later
    /// replica of the same shard.
    pub(crate) const fn needs_tombstone(self) -> bool {
        match self {
            Self::Repaired | Self::Reassigned(_) => true,
            Self::Permanent | Self::Assigned(_) | Self::Removed => false,
        }
    }
}

/// What the log keeps across successive replicas of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RetainedVote {
    /// The state of the newest replica's log. Its records supersede those of older replicas.
    pub(crate) state: LogState,
    /// The newest promise. It binds all replicas: a node that holds a shard again must remember its earlier vote.
    pub(crate) promise: Option<(Ballot, Bytes)>,
}

impl RetainedVote {
    /// The value for a group that has no records in the log yet.
    pub(crate) fn without_records(group: GroupId) -> Self {
        Self { state: LogState::without_records(group), promise: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These numbers are in released data directories.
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
            (shard, LogState::Repaired, disk),
            (shard, LogState::Removed, Incarnation(0)),
        ] {
            assert_eq!(state.in_records(disk), stored);
            assert_eq!(restart(group, state), state);
        }
        let reassigned = LogState::Reassigned(Index(7));
        assert_eq!(reassigned.in_messages(disk), Incarnation(7));
        assert_eq!(restart(shard, reassigned), LogState::Repaired);
    }
}
