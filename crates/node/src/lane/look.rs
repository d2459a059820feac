//! What can be seen of a lane from outside. Nothing here changes it.

use super::Lane;
use crate::replica::Replica;
use base::checksum::hash64;
use base::{GroupId, Incarnation, Index, NodeId, Revision};
use consensus::contract::Status;
use consensus::entry::Entry;
use consensus::kind::ProtocolKind;
use consensus::members::Members;
use service::state::State;

impl Lane {
    /// How far a group's log is applied here.
    #[must_use]
    pub fn applied(&self, group: GroupId) -> Option<Index> {
        Some(self.groups.get(group)?.machine().applied())
    }

    /// How far the history of the keyspace `default` is here.
    #[must_use]
    pub fn revision(&self) -> Revision {
        let state = self.groups.get(GroupId::DEFAULT).and_then(|it| it.machine().service());
        state.map_or(Revision::ZERO, State::revision)
    }

    /// How far a group's state is here, and a hash of it: equal on every node
    /// that applied as much.
    #[must_use]
    pub fn state_hash(&self, group: GroupId) -> Option<(Index, u64)> {
        let machine = self.groups.get(group)?.machine();
        Some((machine.applied(), machine.state_hash()))
    }

    /// The place of the newest checkpoint of a group on this node's disk, and a
    /// hash of the names of its chunks, which are named by their bytes: the same
    /// on every node that has a checkpoint of this place.
    #[must_use]
    pub fn checkpoint_hash(&self, group: GroupId) -> Option<(Index, u64)> {
        let contents = self.groups.get(group)?.newest_checkpoint()?;
        Some((contents.index, hash64(&contents.encode())))
    }

    /// Who takes part in a group, as far as this node knows that it is chosen.
    #[must_use]
    pub fn members(&self, group: GroupId) -> Option<&Members> {
        self.groups.get(group).map(Replica::members)
    }

    /// The shards of keyspaces beside `default` that are here.
    pub fn shards_here(&self) -> impl Iterator<Item = GroupId> {
        self.groups.range(GroupId::DEFAULT.next()..).map(|(group, _)| group)
    }

    /// Bytes of the log that are not durable yet.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.wal.pending_bytes()
    }

    /// How many groups rest here, because nothing happens in them.
    #[must_use]
    pub fn resting(&self) -> usize {
        self.groups.resting()
    }

    /// What a group speaks, if it is here.
    #[must_use]
    pub fn protocol(&self, group: GroupId) -> Option<ProtocolKind> {
        self.groups.get(group).map(Replica::protocol)
    }

    /// How a group's protocol is here.
    #[must_use]
    pub fn protocol_status(&self, group: GroupId) -> Option<Status> {
        self.groups.get(group).map(Replica::protocol_status)
    }

    /// Whether this node leads a group, as far as it knows.
    #[must_use]
    pub fn leads(&self, group: GroupId) -> bool {
        self.groups.get(group).is_some_and(Replica::leads)
    }

    /// Whether a group has applied here all that an earlier life of this node may
    /// have told of it.
    #[must_use]
    pub fn remembers(&self, group: GroupId) -> bool {
        self.groups.get(group).is_some_and(Replica::remembers)
    }

    /// The life of a node's disk that the directory has, as far as it was applied here.
    #[must_use]
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.groups.get(GroupId::DIRECTORY)?.machine().incarnation(node)
    }

    /// What stands at an index of a group's log, if it was applied here and is
    /// still in the log.
    #[must_use]
    pub fn entry(&self, group: GroupId, index: Index) -> Option<&Entry> {
        self.groups.get(group)?.entry(index)
    }
}
