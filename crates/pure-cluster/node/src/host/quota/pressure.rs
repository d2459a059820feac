//! Decides which keyspaces give way when a node's data approaches its memory limit.
//!
//! Every replica must apply every committed entry. A follower that is low on memory cannot reject
//! an entry, and would run out of memory instead. Writes must therefore be rejected before they are
//! proposed. Nodes report their memory pressure in heartbeats, along with the keyspaces that it does
//! not apply to, and a shard gives way as soon as any of its holders asks it to.
//!
//! - The keyspaces with the most history lose half of it, however many shards it is spread over.
//!   Those that are not growing keep a little in any case.
//! - At the limit, the keyspaces that have filled the node stop growing. The others share a reserve.
//!
//! Only what stays in memory counts towards the limit. Writes in flight and values that are waiting
//! for a checkpoint only slow down their own keyspace (see [`crate::state::memory`]).

use crate::peer::heartbeat::MemoryHealth;
use crate::state::memory::MemoryAccount;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, NodeId};
use core::cmp::Reverse;
use model::Version;
use model::quota::excess_history;

/// The history that a keyspace has in this node's memory and can compact, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct History {
    total: u64,
    longest_replica: u64,
}

impl History {
    /// Adds the history of a replica.
    pub(super) fn add(&mut self, bytes: u64) {
        self.total += bytes;
        self.longest_replica = self.longest_replica.max(bytes);
    }
}

/// The memory pressure that a peer has reported.
#[derive(Default, Debug)]
struct PeerPressure {
    node: MemoryHealth,
    /// The keyspaces for which this replaces `node`.
    exceptions: BTreeMap<GroupId, MemoryHealth>,
}

/// The memory pressure of this node and its peers. Keyspaces are identified by their first group.
#[derive(Default, Debug)]
pub(crate) struct MemoryPressure {
    /// The history that compactions were about to free at the last tick, in bytes.
    excess_history: u64,
    /// False while members may run 0.3, which applies the node's pressure to all keyspaces.
    has_exceptions: bool,
    /// The keyspaces that must free it, with the most that each of their replicas may keep.
    history_max: BTreeMap<GroupId, u64>,
    /// The reachable peers that are low on memory.
    peers: BTreeMap<NodeId, PeerPressure>,
}

impl MemoryPressure {
    /// Returns the pressure on this node as a whole.
    pub(crate) fn health(&self, memory: &MemoryAccount) -> MemoryHealth {
        let history_max = self.history_max.values().copied().max();
        MemoryHealth { is_full: self.exceeds_limit_by(memory, 0), history_max }
    }

    /// Returns the pressure that this node puts on a keyspace.
    pub(super) fn of_keyspace(&self, memory: &MemoryAccount, keyspace: GroupId) -> MemoryHealth {
        if !self.has_exceptions {
            return self.health(memory);
        }
        MemoryHealth {
            is_full: self.exceeds_limit_by(memory, 0)
                && self.exceeds_limit_by(memory, memory.reserve_for(keyspace)),
            history_max: self.history_max.get(&keyspace).copied(),
        }
    }

    /// Returns the keyspaces whose pressure differs from [`Self::health`], or `None` if this node is
    /// under no pressure.
    pub(crate) fn exceptions(
        &self,
        memory: &MemoryAccount,
    ) -> Option<Vec<(GroupId, MemoryHealth)>> {
        let node = self.health(memory);
        let all = memory.keyspaces().map(|it| (it, self.of_keyspace(memory, it)));
        (self.has_exceptions && node != MemoryHealth::default())
            .then(|| all.filter(|(_, it)| *it != node).collect())
    }

    /// Returns true if the data exceeds its limit by at least `bytes`. History that is being
    /// compacted only counts if the compactions are far behind.
    fn exceeds_limit_by(&self, memory: &MemoryAccount, bytes: u64) -> bool {
        let limit = memory.shares().data.map(|most| most + self.excess_history.min(most / 4));
        limit.is_some_and(|limit| stored_bytes(memory) >= limit + bytes)
    }

    /// Returns the pressure that each peer that is low on memory puts on a keyspace.
    pub(super) fn of_peers(
        &self,
        keyspace: GroupId,
    ) -> impl Iterator<Item = (NodeId, MemoryHealth)> + Clone {
        self.peers
            .iter()
            .map(move |(id, it)| (*id, *it.exceptions.get(&keyspace).unwrap_or(&it.node)))
    }

    /// Returns true if a peer reports that it has reached its memory limit.
    pub(crate) fn is_full(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|it| it.node.is_full)
    }

    /// Returns false if no node can be asking for a shorter history.
    pub(super) fn is_any_short(&self) -> bool {
        !self.history_max.is_empty() || !self.peers.is_empty()
    }

    pub(crate) fn on_heartbeat(&mut self, from: NodeId, node: MemoryHealth) {
        if node == MemoryHealth::default() {
            self.peers.remove(&from);
        } else {
            self.peers.entry(from).or_default().node = node;
        }
    }

    pub(crate) fn on_keyspace_memory(&mut self, from: NodeId, all: Vec<(GroupId, MemoryHealth)>) {
        self.peers.entry(from).or_default().exceptions = all.into_iter().collect();
    }

    /// Decides which histories must be shortened, and forgets the peers that are unreachable.
    pub(super) fn tick(
        &mut self,
        memory: &MemoryAccount,
        mut histories: BTreeMap<GroupId, History>,
        version: Version,
        is_heard: impl Fn(NodeId) -> bool,
    ) {
        self.peers.retain(|peer, _| is_heard(*peer));
        self.has_exceptions = version >= Version::V4;
        if self.has_exceptions {
            spare_quiet_keyspaces(memory, &mut histories);
        }
        let total = histories.values().map(|it| it.total).sum();
        let excess = |most| excess_history(most, stored_bytes(memory), total);
        self.excess_history = memory.shares().data.map_or(0, excess);
        let is_for_all = self.excess_history > 0 && !self.has_exceptions;
        let excess = if is_for_all { total } else { self.excess_history };
        self.history_max = halve_largest(histories, excess);
    }
}

/// Removes the histories of the keyspaces that have hardly grown, unless they exceed the reserve
/// between them. They then count as live data, and a growing keyspace is stopped that much earlier.
fn spare_quiet_keyspaces(memory: &MemoryAccount, histories: &mut BTreeMap<GroupId, History>) {
    let reserve = memory.shares().data_reserve();
    // A keyspace is stopped at half of the reserve, and must be compacted before that.
    let is_quiet = |keyspace: &GroupId| memory.growth_of(*keyspace) < reserve / 4;
    let quiet = histories.iter().filter(|(keyspace, _)| is_quiet(keyspace));
    if quiet.map(|(_, it)| it.total).sum::<u64>() <= reserve {
        histories.retain(|keyspace, _| !is_quiet(keyspace));
    }
}

/// Returns the limits that halve the largest histories, until those hold `excess` bytes between
/// them. If that does not free enough, the next tick repeats it.
fn halve_largest(histories: BTreeMap<GroupId, History>, excess: u64) -> BTreeMap<GroupId, u64> {
    let mut largest_first = Vec::from_iter(histories);
    largest_first.sort_by_key(|(_, it)| Reverse(it.total));
    let mut chosen = 0;
    let needed = largest_first.into_iter().take_while(|(_, it)| {
        let is_needed = chosen < excess;
        chosen += it.total;
        is_needed
    });
    needed.map(|(keyspace, it)| (keyspace, it.longest_replica / 2)).collect()
}

/// Returns the memory that counts towards the node's limit for data.
fn stored_bytes(memory: &MemoryAccount) -> u64 {
    let usage = memory.total();
    base::mutant!(BurstCountsAsData, usage.stored, usage.stored + usage.in_flight + usage.unsaved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_as_many_keyspaces_lose_history_as_it_takes() {
        let history = |total, longest_replica| History { total, longest_replica };
        let all = [(1, history(40, 40)), (2, history(60, 6)), (30, history(2, 2))];
        let all = BTreeMap::from(all.map(|(group, it)| (GroupId(group), it)));
        let limits = |excess| Vec::from_iter(halve_largest(all.clone(), excess));
        assert_eq!(limits(0), []);
        assert_eq!(limits(60), [(GroupId(2), 3)]);
        assert_eq!(limits(61), [(GroupId(1), 20), (GroupId(2), 3)]);
    }
}
