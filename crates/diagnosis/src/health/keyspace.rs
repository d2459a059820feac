//! Derives the health of a keyspace from the replicas and leaders of its shards.

use super::node::{NodeHealth, leader};
use crate::cluster_status::ClusterStatus;
use proto::trimaranpb::{Keyspace, Shard};

/// The group of the keyspace `default`, which every member holds.
pub(super) const DEFAULT: u64 = 1;

/// The most replicas among which losses are tried: the voters of two memberships during a change.
const SEARCHED_MAX: usize = 14;

/// The overall health, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum HealthState {
    /// No problem is known.
    Healthy,
    /// All shards are writable, but there is a problem.
    Degraded,
    /// It is unknown whether all shards are writable.
    Unknown,
    /// Some shard refuses writes that need space.
    ReadOnly,
    /// Some shard has no leader: writes wait for one.
    NoLeader,
    /// Some shard has no responding majority and is not writable.
    NoQuorum,
    /// The addresses lead to more than one cluster, which may each take writes.
    Split,
}

/// The health of a keyspace, as counts of shards.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct KeyspaceHealth {
    /// The name of the keyspace.
    pub name: String,
    /// Its consensus protocol.
    pub protocol: String,
    /// All its shards.
    pub shards: usize,
    /// Shards with a reachable leader.
    pub led: usize,
    /// Shards that are moving to other members.
    pub moving: usize,
    /// Shards with fewer replicas than they should have.
    pub under_replicated: usize,
    /// Shards without a majority that can write.
    pub lost: usize,
    /// The subset of `lost` in which a majority responds but too many disks are stalled.
    pub stalled: usize,
    /// Shards whose quorum is unknown.
    pub unknown: usize,
    /// Shards with a reachable replica that lags.
    pub behind: usize,
    /// Shards with a reachable replica whose disk is full.
    pub full: usize,
    /// Shards that tolerate fewer losses than their size allows, because replicas do not reach each other.
    pub divided: usize,
    /// Shards that refuse writes that need space.
    pub read_only: usize,
    /// How many arbitrary nodes can fail with all shards still writable.
    pub spare: usize,
    /// The data size, as reported by the shard leaders.
    pub bytes: u64,
}

const fn majority(of: usize) -> usize {
    of / 2 + 1
}

/// What is known of the replicas of a shard.
struct Replicas {
    /// The planned number of replicas.
    wanted: usize,
    /// The current number of voters.
    voters: usize,
    /// Voters that are reachable and count towards a quorum.
    there: usize,
    /// Voters whose reachability is unknown.
    unknown: usize,
    /// Further reachable voters whose disks are stalled.
    stalled: usize,
    /// Reachable voters that lag, and need time before they can replace another.
    behind: usize,
    /// How many arbitrary replicas can be lost.
    spare: usize,
    /// Reachable voters whose disks are full.
    full: usize,
    /// Whether broken links between replicas lower `spare`.
    divided: bool,
    led: bool,
    read_only: bool,
}

impl Replicas {
    /// `planned` are the members that should hold the group. During a move the actual voters differ and count
    /// instead: the leader reports them, and which of them it reaches.
    fn of(
        group: u64,
        planned: &[u64],
        cluster_status: Option<&ClusterStatus>,
        nodes: &[NodeHealth],
    ) -> Self {
        let held = cluster_status.and_then(|cluster_status| cluster_status.of(group));
        let reported = held.filter(|held| !held.voters.is_empty());
        let voters = reported.map_or(planned, |held| &held.voters);
        let answers = |id: u64| nodes.iter().any(|it| it.member.id == id && it.status.is_some());
        let unseen = |id: u64| nodes.iter().any(|it| it.member.id == id && it.has_no_usable_url());
        let is_there =
            |id: u64| reported.map_or_else(|| answers(id), |it| it.reached.contains(&id));
        let counts = |id: u64| {
            !cluster_status.is_some_and(|cluster_status| cluster_status.is_non_voting(id, group))
                && !nodes
                    .iter()
                    .any(|it| it.member.id == id && it.has_no_vote() && group == DEFAULT)
        };
        let there = voters.iter().filter(|id| is_there(**id) && counts(**id));
        let is_stalled = |id: &&u64| reported.is_some_and(|held| held.stalled.contains(id));
        let stalled = there.clone().filter(is_stalled).count();
        let is_full = |id: &&u64| reported.is_some_and(|held| held.full.contains(id));
        let full = there.clone().filter(|id| is_full(id) && !is_stalled(id)).count();
        let is_behind = |id: &&u64| reported.is_some_and(|held| held.behind.contains(id));
        let usable = there.clone().filter(|id| !is_full(id) && !is_stalled(id));
        let behind = usable.clone().filter(is_behind).count();
        let is_deaf = |id: &&u64| nodes.iter().any(|it| it.member.id == **id && it.has_no_leader());
        // These can acknowledge a write now: they hear a leader, keep up, and have a working disk with space.
        let in_sync: Vec<u64> =
            usable.filter(|id| !is_behind(id) && !is_deaf(id)).copied().collect();
        let needed = majority(voters.len());
        let reaches =
            |from, to| cluster_status.is_none_or(|status| status.reaches(group, from, to));
        let spare = tolerated_losses(&in_sync, needed, reaches);
        let divided = spare < in_sync.len().saturating_sub(needed);
        let there = there.count() - stalled;
        let unknown = match reported {
            Some(_) => 0,
            None => voters.iter().filter(|id| unseen(**id)).count(),
        };
        let leader = match held {
            None if group == DEFAULT => leader(nodes).unwrap_or_default(),
            _ => held.map_or(0, |held| held.leader),
        };
        Self {
            wanted: planned.len(),
            voters: voters.len(),
            there,
            unknown,
            stalled,
            behind,
            spare,
            full,
            divided,
            led: leader != 0 && is_there(leader),
            read_only: held.is_some_and(|held| held.read_only),
        }
    }
}

impl KeyspaceHealth {
    fn new(name: &str, protocol: &str) -> Self {
        let (name, protocol) = (name.to_owned(), protocol.to_owned());
        Self { name, protocol, spare: usize::MAX, ..Self::default() }
    }

    /// Adds a shard to the counts.
    fn add(&mut self, it: &Replicas) {
        let (needed, perhaps) = (majority(it.voters), it.there + it.unknown);
        let (lost, unknown) = (perhaps < needed, it.there < needed && needed <= perhaps);
        self.shards += 1;
        self.lost += usize::from(lost);
        self.stalled += usize::from(lost && needed <= perhaps + it.stalled);
        self.unknown += usize::from(unknown);
        self.led += usize::from(it.led && !lost);
        self.under_replicated += usize::from(perhaps + it.stalled < it.wanted);
        self.read_only += usize::from(it.read_only);
        self.behind += usize::from(it.behind > 0);
        self.full += usize::from(it.full > 0);
        self.divided += usize::from(it.divided);
        self.spare = self.spare.min(it.spare);
    }

    /// The number of shards with a quorum but no leader.
    pub const fn leaderless(&self) -> usize {
        (self.shards - self.led).saturating_sub(self.lost + self.unknown)
    }

    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        let of = |some: usize, what: &str| {
            let Self { name, shards, .. } = self;
            let text = match shards {
                1 => format!("{name}: {what}"),
                _ => format!("{name}: {what} in {some} of {shards} shards"),
            };
            (some > 0).then_some(text)
        };
        [
            of(self.lost - self.stalled, "no quorum is reachable"),
            of(self.stalled, "too many disks are stalled to commit a write"),
            of(self.leaderless(), "no leader"),
            of(self.read_only, "writes that need space are refused"),
            of(self.unknown, "it is unknown whether a quorum is reachable"),
            of(
                self.under_replicated.saturating_sub(self.lost - self.stalled),
                "a replica is missing",
            ),
            of(self.behind, "a replica lacks recent writes"),
            of(self.full, "a replica has no disk space"),
            of(self.divided, "some replicas cannot reach each other, so fewer nodes can be lost"),
        ]
        .into_iter()
        .flatten()
    }

    pub(super) fn state(&self) -> HealthState {
        match self {
            Self { lost: 1.., .. } => HealthState::NoQuorum,
            _ if self.leaderless() > 0 => HealthState::NoLeader,
            Self { read_only: 1.., .. } => HealthState::ReadOnly,
            Self { unknown: 1.., .. } => HealthState::Unknown,
            _ => HealthState::Healthy,
        }
    }
}

/// How many arbitrary `replicas` can be lost while one remains that reaches `needed` of the remaining ones. The leader
/// alone cannot tell: it reaches all of them, but does not know whether they reach each other.
fn tolerated_losses(replicas: &[u64], needed: usize, reaches: impl Fn(u64, u64) -> bool) -> usize {
    // Sets are bit masks over `replicas`. A group has few voters, so every set of losses is tried.
    let replicas = replicas.get(..SEARCHED_MAX).unwrap_or(replicas);
    let reached = |from: &u64| {
        let all = replicas.iter().enumerate().filter(|(_, to)| from == *to || reaches(*from, **to));
        all.fold(0_u32, |set, (at, _)| set | 1 << at)
    };
    let reached: Vec<u32> = replicas.iter().map(reached).collect();
    let stops = |lost: &u32| {
        let mut remaining = reached.iter().enumerate().filter(|(at, _)| lost & 1 << at == 0);
        !remaining.any(|(_, set)| (set & !lost).count_ones() as usize >= needed)
    };
    let fewest = (0..1_u32 << replicas.len()).filter(stops).map(u32::count_ones).min();
    fewest.unwrap_or_default().saturating_sub(1) as usize
}

/// The health of `default`, which every voter holds.
pub(super) fn default(
    nodes: &[NodeHealth],
    protocol: &str,
    cluster_status: Option<&ClusterStatus>,
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new("default", protocol);
    let voters = nodes.iter().filter(|node| node.votes()).map(|node| node.member.id);
    let voters: Vec<u64> = voters.collect();
    health.add(&Replicas::of(DEFAULT, &voters, cluster_status, nodes));
    let sizes = nodes.iter().filter_map(|node| Some(node.status.as_ref()?.db_size_in_use));
    health.bytes = sizes.max().unwrap_or_default().try_into().unwrap_or_default();
    health
}

/// The health of a keyspace other than `default`.
pub(super) fn sharded(
    keyspace: &Keyspace,
    cluster_status: &ClusterStatus,
    nodes: &[NodeHealth],
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new(&keyspace.name, &keyspace.protocol);
    for Shard { group, nodes: planned, moving, .. } in &keyspace.shards {
        health.add(&Replicas::of(*group, planned, Some(cluster_status), nodes));
        health.bytes += cluster_status.of(*group).map_or(0, |held| held.bytes);
        health.moving += usize::from(*moving);
    }
    health
}
