//! Derives the health of a keyspace from the replicas and leaders of its shards.

use super::node::{NodeHealth, leader};
use super::tolerance::Tolerance;
use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA};
use crate::size::span;
use base::{NodeId, mutant};
use placement::tolerance::Group;
use proto::trimaranpb::{Held, Keyspace, Shard};
use std::collections::BTreeSet;

/// The overall health, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum HealthState {
    /// No problem is known.
    Healthy,
    /// All shards are writable, but there is a problem, such as a delay of locks.
    Degraded,
    /// It is unknown whether all shards are writable.
    Unknown,
    /// Some shard refuses writes that need space, or all writes while it is copied.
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
    /// Shards that take no writes, because the keyspace is copied.
    pub paused: usize,
    /// For how many more milliseconds some shard grants no locks.
    pub lock_delay_ms: u64,
    /// How many arbitrary nodes are known to be able to fail with all shards still writable.
    pub spare: usize,
    /// The upper bound of `spare`, which assumes that every unreported voter and link works.
    pub spare_at_best: usize,
    /// The data size, as reported by the shard leaders.
    pub bytes: u64,
    /// The names of the voters that its shards without a leader or a quorum wait for.
    pub awaited: BTreeSet<String>,
    /// What is known to work in each shard.
    pub(super) groups: Vec<Group>,
}

/// Whether a shard has a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum QuorumState {
    /// Enough voters are reachable and can vote.
    Present,
    /// That depends on voters about which nothing is known.
    Unknown,
    /// Enough voters are reachable, but too many of their disks are stalled.
    Stalled,
    /// Too few voters are reachable and can vote.
    Lost,
}

/// What is known of the replicas of a shard.
struct Replicas {
    /// The planned number of replicas.
    wanted: usize,
    /// How many voters are not known to be missing.
    present: usize,
    quorum: QuorumState,
    tolerance: Tolerance,
    /// Whether a reachable voter lags, and needs time before it can replace another.
    behind: bool,
    /// Whether the disk of a reachable voter is full.
    full: bool,
    /// The names of the voters in the reported configuration that are not reached or cannot vote.
    missing: Vec<String>,
    led: bool,
    read_only: bool,
}

/// The voters of a shard, sorted by what is known about them. Those that are missing are in no list.
#[derive(Default)]
struct Voters {
    /// They are reachable, and count towards a quorum.
    there: Vec<u64>,
    /// They are reachable, but their disks are stalled.
    stalled: Vec<u64>,
    /// It is unknown whether they are reachable.
    unknown: Vec<u64>,
    /// They have not reported, and may be running. They can also be in another list.
    hidden: Vec<u64>,
}

impl Voters {
    /// `held` is the newest report of the group.
    fn quorum(&self, group: &Group, held: Option<&Held>, is_led: bool) -> QuorumState {
        let suffice = |lists: &[&Vec<u64>]| {
            let counts = |node: NodeId| lists.iter().any(|it| it.contains(&node.0));
            // A leader may already use a newer configuration than the one that its successor would need.
            let is_confirmed = held.is_some_and(|it| {
                let mut reached = it.voters.iter().filter(|id| it.reached.contains(id));
                it.reaches_quorum && reached.all(|id| counts(NodeId(*id)))
            });
            is_confirmed || group.has_quorum(counts)
        };
        let may_be_led_elsewhere = !is_led && group.has_quorum(|it| self.hidden.contains(&it.0));
        if may_be_led_elsewhere {
            QuorumState::Unknown
        } else if suffice(&[&self.there]) {
            QuorumState::Present
        } else if suffice(&[&self.there, &self.unknown]) {
            QuorumState::Unknown
        } else if suffice(&[&self.there, &self.unknown, &self.stalled]) {
            QuorumState::Stalled
        } else {
            QuorumState::Lost
        }
    }
}

impl Replicas {
    /// `planned` are the members that should hold the group. During a move the actual voters differ and count
    /// instead: the leader reports them, and which of them it reaches. `intended` is the number of voters that the
    /// group will have, if the caller knows it.
    fn of(
        group: u64,
        planned: &[u64],
        intended: Option<usize>,
        status: Option<&ClusterStatus>,
        nodes: &[NodeHealth],
    ) -> Self {
        let held = status.and_then(|status| status.of(group));
        let reported = held.filter(|held| !held.voters.is_empty());
        let mut configuration =
            status.unwrap_or(&ClusterStatus::default()).configuration(group, planned);
        let is = |id: u64, has: fn(&NodeHealth) -> bool| {
            nodes.iter().any(|node| node.member.id == id && has(node))
        };
        let is_there = |id: u64| match reported {
            Some(held) => held.reached.contains(&id),
            None => is(id, |node| node.status.is_some()),
        };
        let is_non_voting = |id: u64| {
            status.is_some_and(|status| status.is_non_voting(id, group))
                || group == DEFAULT && is(id, NodeHealth::has_no_vote)
        };
        let leader = match held {
            None if group == DEFAULT => leader(nodes).unwrap_or_default(),
            _ => held.map_or(0, |held| held.leader),
        };
        let led = leader != 0 && (held.is_none() || is_there(leader));
        // The leader may reach voters that one of its followers does not.
        let is_from_follower = led && status.is_some_and(|it| !it.holds(leader, group));
        let cut_off = status.filter(|it| it.is_cut_off());
        let mut voters = Voters::default();
        let mut missing = Vec::new();
        for id in reported.map_or(planned, |held| &held.voters).iter().copied() {
            let is_hidden =
                is(id, NodeHealth::may_run) || cut_off.is_some_and(|it| !it.has_reported(id));
            voters.hidden.extend(is_hidden.then_some(id));
            let is_unknown = match reported {
                Some(_) => is_from_follower || is_hidden && (!led || cut_off.is_some()),
                None => is_hidden || is(id, NodeHealth::has_no_usable_url),
            };
            let is_stalled = reported.is_some_and(|held| held.stalled.contains(&id));
            if !is_there(id) || is_non_voting(id) {
                voters.unknown.extend((is_unknown && !is_there(id)).then_some(id));
                missing.extend(reported.map(|_| voter_name(id, nodes)));
            } else if mutant!(ImpairedVoterCounts, is_stalled, false) {
                voters.stalled.push(id);
            } else {
                voters.there.push(id);
            }
        }
        let quorum = voters.quorum(&configuration, held, led);
        configuration.intended_voters = intended;
        configuration
            .available
            .retain(|it| voters.there.contains(&it.0) && !is(it.0, NodeHealth::has_no_leader));
        let is_full = |id: &u64| reported.is_some_and(|held| held.full.contains(id));
        let is_behind = |id: &u64| reported.is_some_and(|held| held.behind.contains(id));
        Self {
            wanted: planned.len(),
            present: voters.there.len() + voters.unknown.len() + voters.stalled.len(),
            quorum,
            tolerance: Tolerance::new(group, configuration, status),
            behind: voters.there.iter().any(|id| is_behind(id) && !is_full(id)),
            full: voters.there.iter().any(is_full),
            missing,
            led,
            read_only: held.is_some_and(|held| held.read_only),
        }
    }
}

/// A group may still need a voter that has been removed.
fn voter_name(id: u64, nodes: &[NodeHealth]) -> String {
    if id == u64::MAX {
        // A replica that does not know its assignment lists its own node under this placeholder.
        return "a replica under repair".to_owned();
    }
    let node = nodes.iter().find(|node| node.member.id == id);
    node.map_or_else(|| format!("{id:x} (not in the member list)"), NodeHealth::name)
}

impl KeyspaceHealth {
    fn new(name: &str, protocol: &str) -> Self {
        let name = name.to_owned();
        let protocol = protocol.to_owned();
        Self { name, protocol, spare: usize::MAX, spare_at_best: usize::MAX, ..Self::default() }
    }

    /// Adds a shard to the counts.
    fn add(&mut self, it: Replicas) {
        let lost = matches!(it.quorum, QuorumState::Lost | QuorumState::Stalled);
        self.shards += 1;
        self.lost += usize::from(lost);
        self.stalled += usize::from(it.quorum == QuorumState::Stalled);
        self.unknown += usize::from(it.quorum == QuorumState::Unknown);
        self.led += usize::from(it.led && !lost);
        self.under_replicated += usize::from(it.present < it.wanted);
        self.read_only += usize::from(it.read_only);
        self.behind += usize::from(it.behind);
        self.full += usize::from(it.full);
        self.divided += usize::from(it.tolerance.is_divided());
        self.spare = self.spare.min(it.tolerance.known.spare());
        self.spare_at_best = self.spare_at_best.min(it.tolerance.at_best.spare());
        self.groups.push(it.tolerance.known);
        if lost || !it.led {
            self.awaited.extend(it.missing);
        }
    }

    /// Adds the voters that it waits for, if any, to the text of a problem.
    pub(crate) fn with_awaited(&self, problem: String) -> String {
        if self.awaited.is_empty() {
            return problem;
        }
        let names: Vec<&str> = self.awaited.iter().map(String::as_str).collect();
        format!("{problem}; it waits for {}", names.join(", "))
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
            of(self.lost - self.stalled, "no quorum is reachable").map(|it| self.with_awaited(it)),
            of(self.stalled, "too many disks are stalled or unreadable to complete a write"),
            of(self.leaderless(), "no leader").map(|it| self.with_awaited(it)),
            of(self.read_only, "writes that need space are refused"),
            of(self.paused, "writes are paused for a copy into new shards"),
            (self.lock_delay_ms > 0).then(|| lock_delay(&self.name, self.lock_delay_ms)),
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
            Self { read_only: 1.., .. } | Self { paused: 1.., .. } => HealthState::ReadOnly,
            Self { unknown: 1.., .. } => HealthState::Unknown,
            _ => HealthState::Healthy,
        }
    }
}

/// The health of `default`, which every voter holds.
pub(super) fn default(
    nodes: &[NodeHealth],
    protocol: &str,
    cluster_status: Option<&ClusterStatus>,
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new("default", protocol);
    let replicas = Replicas::of(DEFAULT, &listed_voters(nodes), None, cluster_status, nodes);
    health.add(replicas);
    let sizes = nodes.iter().filter_map(|node| Some(node.status.as_ref()?.db_size_in_use));
    health.bytes = sizes.max().unwrap_or_default().try_into().unwrap_or_default();
    health
}

/// The health of the metadata group.
pub(super) fn metadata(
    nodes: &[NodeHealth],
    cluster_status: Option<&ClusterStatus>,
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new("the metadata", "");
    let replicas = Replicas::of(METADATA, &listed_voters(nodes), None, cluster_status, nodes);
    // `default` has the same voters, and reports those that are missing.
    health.add(Replicas { wanted: 0, ..replicas });
    health
}

/// The members that the member list shows as voters.
pub(super) fn listed_voters(nodes: &[NodeHealth]) -> Vec<u64> {
    nodes.iter().filter(|node| node.votes()).map(|node| node.member.id).collect()
}

/// The health of a keyspace other than `default`.
pub(super) fn sharded(
    keyspace: &Keyspace,
    cluster_status: &ClusterStatus,
    nodes: &[NodeHealth],
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new(&keyspace.name, &keyspace.protocol);
    for Shard { group, nodes: planned, moving, .. } in &keyspace.shards {
        // Members of release 0.2 do not report the intended size, and a smaller one is requested before it is planned.
        let requested = Some(keyspace.replicas as usize).filter(|it| *it > 0);
        let intended = requested.unwrap_or(usize::MAX).min(planned.len());
        health.add(Replicas::of(*group, planned, Some(intended), Some(cluster_status), nodes));
        health.bytes += cluster_status.of(*group).map_or(0, |held| held.bytes);
        health.moving += usize::from(*moving);
    }
    health.paused = cluster_status.shards_of(keyspace).filter(|held| held.paused).count();
    health.lock_delay_ms = cluster_status.lock_delay_ms(keyspace);
    health
}

/// Says that a keyspace grants no locks for so many more milliseconds.
pub fn lock_delay(name: &str, ms: u64) -> String {
    format!("{name}: no lock is granted for up to {} more, after a restore or recovery", span(ms))
}
