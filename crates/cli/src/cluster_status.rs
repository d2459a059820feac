//! How all shards are, as far as those who hold them say it.

use client::own::{Held, Keyspace};
use client::wire::Member;
use std::collections::{BTreeMap, BTreeSet};

/// All keyspaces beside `default`, and how their shards are.
pub(crate) struct ClusterStatus {
    pub(crate) keyspaces: Vec<Keyspace>,
    pub(crate) members: Vec<Member>,
    /// Members that are to hold no shards.
    pub(crate) drained: Vec<u64>,
    /// Of each group what its leader says; of one without a leader what somebody does.
    held: BTreeMap<u64, Held>,
    /// Which member says that it holds which group.
    holders: BTreeSet<(u64, u64)>,
    /// The same of those that no quorum counts.
    non_voting: BTreeSet<(u64, u64)>,
    /// Whom a member reaches of those who have a vote in a group.
    reached: BTreeMap<(u64, u64), Vec<u64>>,
}

impl ClusterStatus {
    /// Whether the leader of some group says that this member needs more than five seconds for its entries.
    pub(crate) fn lags(&self, member: u64) -> bool {
        self.held.values().any(|held| held.behind.contains(&member))
    }

    /// What one member says, and nothing of what it holds yet.
    pub(crate) const fn new(
        keyspaces: Vec<Keyspace>,
        members: Vec<Member>,
        drained: Vec<u64>,
    ) -> Self {
        Self {
            keyspaces,
            members,
            drained,
            held: BTreeMap::new(),
            holders: BTreeSet::new(),
            non_voting: BTreeSet::new(),
            reached: BTreeMap::new(),
        }
    }

    /// What a member holds, or somebody whose name is not known.
    pub(crate) fn add(&mut self, held: Vec<Held>, member: Option<u64>) {
        for held in held {
            let copy = member.map(|member| (member, held.group));
            self.holders.extend(copy);
            self.non_voting.extend(copy.filter(|_| held.non_voting));
            self.reached.extend(copy.map(|copy| (copy, held.reached.clone())));
            let leads = member == Some(held.leader);
            let better = self.held.get(&held.group).is_none_or(|known| {
                (held.leader != 0, held.term, leads) > (known.leader != 0, known.term, false)
            });
            if better {
                self.held.insert(held.group, held);
            }
        }
    }

    /// Whether a member reaches another one that has a vote in a group. One that has not said so does.
    pub(crate) fn reaches(&self, group: u64, from: u64, to: u64) -> bool {
        let reached = self.reached.get(&(from, group)).filter(|reached| !reached.is_empty());
        reached.is_none_or(|reached| reached.contains(&to))
    }

    /// How a group is, if anybody said so.
    pub(crate) fn of(&self, group: u64) -> Option<&Held> {
        self.held.get(&group)
    }

    /// The keyspace of this name.
    pub(crate) fn keyspace(&self, name: &str) -> Option<&Keyspace> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    /// How many keys a keyspace has.
    pub(crate) fn keys(&self, keyspace: &Keyspace) -> u64 {
        keyspace.shards.iter().filter_map(|shard| self.of(shard.group)).map(|held| held.keys).sum()
    }

    fn is_led(&self, group: u64) -> bool {
        self.of(group).is_some_and(|held| held.leader != 0)
    }

    /// How many of its shards have a leader.
    pub(crate) fn led(&self, keyspace: &Keyspace) -> usize {
        keyspace.shards.iter().filter(|shard| self.is_led(shard.group)).count()
    }

    /// The shards that nobody leads: `orders 11`.
    pub(crate) fn leaderless(&self) -> Vec<String> {
        let of = |keyspace: &Keyspace| {
            let shards = keyspace.shards.iter().enumerate();
            let silent = shards.filter(|(_, shard)| !self.is_led(shard.group));
            silent.map(|(number, _)| format!("{} {number}", keyspace.name)).collect::<Vec<_>>()
        };
        self.keyspaces.iter().flat_map(of).collect()
    }

    /// Whether a member says that it holds this group.
    pub(crate) fn holds(&self, id: u64, group: u64) -> bool {
        self.holders.contains(&(id, group))
    }

    /// Whether a member says that its copy of this group counts for no quorum.
    pub(crate) fn is_non_voting(&self, id: u64, group: u64) -> bool {
        self.non_voting.contains(&(id, group))
    }

    /// How many shards a member holds, or is to hold.
    pub(crate) fn shards_at(&self, id: u64) -> usize {
        let shards = self.keyspaces.iter().flat_map(|keyspace| &keyspace.shards);
        let at = |group| self.holders.contains(&(id, group));
        shards.filter(|shard| at(shard.group) || shard.nodes.contains(&id)).count()
    }

    /// How many shards a member leads.
    pub(crate) fn led_by(&self, id: u64) -> usize {
        let shards = self.keyspaces.iter().flat_map(|keyspace| &keyspace.shards);
        shards.filter(|shard| self.of(shard.group).is_some_and(|held| held.leader == id)).count()
    }

    /// What a member is called; its number if it has not said so.
    pub(crate) fn name(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.id == id);
        let name = member.map(|member| member.name.clone()).filter(|name| !name.is_empty());
        name.unwrap_or_else(|| format!("{id:x}"))
    }
}
