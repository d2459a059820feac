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
use crate::state::memory::{Baselines, MemoryAccount};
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
    overrides: BTreeMap<GroupId, MemoryHealth>,
}

/// The memory pressure of this node and its peers. Keyspaces are identified by their first group.
#[derive(Default, Debug)]
pub(crate) struct MemoryPressure {
    /// The history that compactions were about to free at the last tick, in bytes.
    excess_history: u64,
    /// False while members may run 0.3, which applies the node's pressure to all keyspaces.
    has_overrides: bool,
    /// The keyspaces that must shorten their history, with the most that each of their replicas may keep.
    history_max: BTreeMap<GroupId, u64>,
    history_baselines: Baselines,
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
        if !self.has_overrides {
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
    pub(crate) fn overrides(&self, memory: &MemoryAccount) -> Option<Vec<(GroupId, MemoryHealth)>> {
        let node = self.health(memory);
        let all = memory.keyspaces().map(|it| (it, self.of_keyspace(memory, it)));
        (self.has_overrides && node != MemoryHealth::default())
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
            .map(move |(id, it)| (*id, *it.overrides.get(&keyspace).unwrap_or(&it.node)))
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
        self.peers.entry(from).or_default().overrides = all.into_iter().collect();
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
        self.has_overrides = version >= Version::V4;
        let sizes = histories.iter().map(|(keyspace, it)| (*keyspace, it.total));
        self.history_baselines.update(memory.is_near_limit(), sizes);
        if self.has_overrides {
            self.spare_quiet_keyspaces(memory, &mut histories);
        }
        let total = histories.values().map(|it| it.total).sum();
        let excess = |most| excess_history(most, stored_bytes(memory), total);
        self.excess_history = memory.shares().data.map_or(0, excess);
        // One limit then applies to all keyspaces, so it must come from the longest history of all.
        let is_for_all = self.excess_history > 0 && !self.has_overrides;
        let excess = if is_for_all { total } else { self.excess_history };
        self.history_max = halve_largest(histories, excess);
    }

    /// Removes the histories of the keyspaces that have hardly changed, unless they exceed the reserve
    /// between them. They then count as live data, and a growing keyspace is stopped that much earlier.
    fn spare_quiet_keyspaces(&self, memory: &MemoryAccount, all: &mut BTreeMap<GroupId, History>) {
        let reserve = memory.shares().data_reserve();
        let used = memory.total().stored.saturating_sub(memory.shares().data.unwrap_or(u64::MAX));
        // A keyspace is stopped once it has grown by what is left, and must be compacted before that.
        let growth_max = reserve.saturating_sub(used) / 4;
        // Deletions only add history, and must free memory too.
        let is_quiet = |keyspace: GroupId, history: &History| {
            let new_history = self.history_baselines.growth(keyspace, history.total);
            memory.growth_of(keyspace).max(new_history) < growth_max
        };
        let quiet = all.iter().filter(|(keyspace, it)| is_quiet(**keyspace, it));
        if quiet.map(|(_, it)| it.total).sum::<u64>() <= reserve {
            all.retain(|keyspace, it| !is_quiet(*keyspace, it));
        }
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
    use crate::state::memory::Usage;
    use base::memory::MemoryShares;

    const QUIET: GroupId = GroupId(1);
    const GROWING: GroupId = GroupId(2);
    const UNAFFECTED: MemoryHealth = MemoryHealth { is_full: false, history_max: None };

    /// Ticks a node with a limit of 8,000 bytes and a reserve of 1,000. Each step has the size and
    /// the history of `QUIET`, and the size of `GROWING`. Returns the final pressure on `QUIET`.
    fn pressure_after(version: Version, steps: &[(u64, u64, u64)]) -> MemoryHealth {
        let shares = MemoryShares { data: Some(8_000), ..MemoryShares::UNLIMITED };
        let (mut memory, mut pressure) = (MemoryAccount::new(shares), MemoryPressure::default());
        for (quiet, history, growing) in steps.iter().copied() {
            memory.clear();
            for (keyspace, stored) in [(QUIET, quiet), (GROWING, growing)] {
                let mut charge = memory.open(keyspace);
                memory.update(&mut charge, Usage { stored, ..Usage::default() });
            }
            let history = History { total: history, longest_replica: history };
            pressure.tick(&memory, [(QUIET, history)].into(), version, |_| true);
        }
        assert_eq!(pressure.overrides(&memory).is_some(), version >= Version::V4);
        pressure.of_keyspace(&memory, QUIET)
    }

    #[test]
    fn a_quiet_keyspace_is_only_exempt_once_all_members_understand_that() {
        let steps = [(4_000, 400, 0), (4_000, 400, 4_400)];
        assert_eq!(pressure_after(Version::V4, &steps), UNAFFECTED);
        let all = MemoryHealth { is_full: true, history_max: Some(200) };
        assert_eq!(pressure_after(Version::V3, &steps), all);
    }

    #[test]
    fn deletions_in_a_quiet_keyspace_are_compacted() {
        let steps = [(4_000, 0, 0), (4_000, 0, 4_000), (4_000, 500, 4_000)];
        assert_eq!(pressure_after(Version::V4, &steps).history_max, Some(250));
    }

    #[test]
    fn overwrites_are_compacted_before_they_use_up_the_rest_of_the_reserve() {
        let steps = [(4_000, 0, 0), (4_000, 0, 4_750), (4_100, 100, 4_750)];
        let pressure = pressure_after(Version::V4, &steps);
        assert_eq!(pressure, MemoryHealth { is_full: false, history_max: Some(50) });
    }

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
