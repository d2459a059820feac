//! Derives the health of a keyspace from the replicas and leaders of its shards.

use super::node::{NodeHealth, leader};
use super::quorum::{FLEXIBLE_PROTOCOL, majorities, tolerated_losses, weight};
use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA};
use crate::size::span;
use proto::trimaranpb::{Keyspace, Shard};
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
    /// The upper bound of `spare`, which assumes that every unreported link works.
    pub spare_at_best: usize,
    /// The data size, as reported by the shard leaders.
    pub bytes: u64,
    /// The names of the voters that its shards without a leader or a quorum wait for.
    pub awaited: BTreeSet<String>,
}

/// What is known of the replicas of a shard.
struct Replicas {
    /// The planned number of replicas.
    wanted: usize,
    /// How many voters are not known to be missing.
    present: usize,
    /// The weight that a write needs now: a commit quorum, and without a leader an election quorum too.
    needed: u32,
    /// The weight of the voters that are reachable and count towards a quorum.
    there: u32,
    /// The weight of the voters whose reachability is unknown.
    unknown: u32,
    /// The weight of further reachable voters whose disks are stalled.
    stalled: u32,
    /// Whether a reachable voter lags, and needs time before it can replace another.
    behind: bool,
    /// How many arbitrary replicas can be lost.
    spare: usize,
    /// The upper bound of `spare`, which assumes that every unreported link works.
    spare_at_best: usize,
    /// Whether the disk of a reachable voter is full.
    full: bool,
    /// Whether broken links between replicas lower `spare`.
    divided: bool,
    /// The names of the voters in the reported configuration that are not reached or cannot vote.
    missing: Vec<String>,
    led: bool,
    read_only: bool,
}

impl Replicas {
    /// `planned` are the members that should hold the group. During a move the actual voters differ and count
    /// instead: the leader reports them, and which of them it reaches.
    fn of(
        group: u64,
        planned: &[u64],
        status: Option<&ClusterStatus>,
        nodes: &[NodeHealth],
    ) -> Self {
        let held = status.and_then(|status| status.of(group));
        let reported = held.filter(|held| !held.voters.is_empty());
        let voters = reported.map_or(planned, |held| &held.voters);
        let quorums = held.and_then(|held| held.quorums.clone());
        let quorums = quorums.unwrap_or_else(|| majorities(voters));
        let joint = held.map(|held| held.joint.as_slice()).filter(|it| !it.is_empty());
        let voter_sets = joint.unwrap_or(std::slice::from_ref(&quorums));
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
        let there = voters.iter().filter(|id| is_there(**id) && !is_non_voting(**id));
        let (stalled, there): (Vec<u64>, Vec<u64>) =
            there.partition(|id| reported.is_some_and(|held| held.stalled.contains(id)));
        let (full, usable): (Vec<u64>, Vec<u64>) =
            there.iter().partition(|id| reported.is_some_and(|held| held.full.contains(id)));
        let (behind, mut in_sync): (Vec<u64>, Vec<u64>) =
            usable.iter().partition(|id| reported.is_some_and(|held| held.behind.contains(id)));
        // These can acknowledge a write now: they hear a leader, keep up, and have a working disk with space.
        in_sync.retain(|id| !is(*id, NodeHealth::has_no_leader));
        let reaches = |from, to| status?.reaches(group, from, to);
        let spare_at_best =
            tolerated_losses(&in_sync, voter_sets, |from, to| reaches(from, to) != Some(false));
        // An unreported link counts as working if one of its ends answers, because that end may still be creating its replica.
        let answers = |id| is(id, |node| node.status.is_some());
        let spare = tolerated_losses(&in_sync, voter_sets, |from, to| {
            reaches(from, to).unwrap_or_else(|| answers(from) || answers(to))
        });
        let leader = match held {
            None if group == DEFAULT => leader(nodes).unwrap_or_default(),
            _ => held.map_or(0, |held| held.leader),
        };
        let led = leader != 0 && (held.is_none() || is_there(leader));
        // The leader may reach voters that one of its followers does not.
        let is_from_follower = led && status.is_some_and(|it| !it.holds(leader, group));
        let is_unknown = |id: &u64| match reported {
            Some(_) => is_from_follower && !is_there(*id),
            None => is(*id, NodeHealth::has_no_usable_url) || is(*id, NodeHealth::may_run),
        };
        let unknown: Vec<u64> = voters.iter().copied().filter(is_unknown).collect();
        let mut needed = if led { quorums.commit } else { quorums.elect.max(quorums.commit) };
        if let Some(held) = held.filter(|it| it.reaches_quorum) {
            needed = needed.min(weight(&quorums, &held.reached));
        }
        let configured = reported.iter().flat_map(|held| &held.voters);
        let missing = configured.filter(|id| !is_there(**id) || is_non_voting(**id));
        Self {
            wanted: planned.len(),
            present: there.len() + unknown.len() + stalled.len(),
            needed,
            missing: missing.map(|id| voter_name(*id, nodes)).collect(),
            there: weight(&quorums, &there),
            unknown: weight(&quorums, &unknown),
            stalled: weight(&quorums, &stalled),
            behind: !behind.is_empty(),
            spare,
            spare_at_best,
            full: !full.is_empty(),
            divided: spare_at_best < tolerated_losses(&in_sync, voter_sets, |_, _| true),
            led,
            read_only: held.is_some_and(|held| held.read_only),
        }
    }
}

/// A group may still need a voter that has been removed.
fn voter_name(id: u64, nodes: &[NodeHealth]) -> String {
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
    fn add(&mut self, it: &Replicas) {
        let needed = it.needed;
        let perhaps = it.there + it.unknown;
        let lost = perhaps < needed;
        let unknown = it.there < needed && needed <= perhaps;
        self.shards += 1;
        self.lost += usize::from(lost);
        self.stalled += usize::from(lost && needed <= perhaps + it.stalled);
        self.unknown += usize::from(unknown);
        self.led += usize::from(it.led && !lost);
        self.under_replicated += usize::from(it.present < it.wanted);
        self.read_only += usize::from(it.read_only);
        self.behind += usize::from(it.behind);
        self.full += usize::from(it.full);
        self.divided += usize::from(it.divided);
        self.spare = self.spare.min(it.spare);
        self.spare_at_best = self.spare_at_best.min(it.spare_at_best);
        if lost || !it.led {
            self.awaited.extend(it.missing.iter().cloned());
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
    let voters = nodes.iter().filter(|node| node.votes()).map(|node| node.member.id);
    let voters: Vec<u64> = voters.collect();
    let mut replicas = Replicas::of(DEFAULT, &voters, cluster_status, nodes);
    if protocol == FLEXIBLE_PROTOCOL && cluster_status.and_then(|it| it.of(DEFAULT)).is_none() {
        // Any quorums are possible: no loss is known to be safe, and a leader may commit without a majority.
        replicas.spare = 0;
        replicas.spare_at_best = 0;
        if replicas.led {
            replicas.unknown = replicas.needed;
        }
    }
    health.add(&replicas);
    let sizes = nodes.iter().filter_map(|node| Some(node.status.as_ref()?.db_size_in_use));
    health.bytes = sizes.max().unwrap_or_default().try_into().unwrap_or_default();
    health
}

/// The health of the metadata group, if it is known to have no leader, or other voters than `default`. Otherwise the
/// health of `default` stands for it: a standby may have reported the metadata, and it monitors only some of the voters.
pub(super) fn metadata(
    cluster_status: &ClusterStatus,
    nodes: &[NodeHealth],
) -> Option<KeyspaceHealth> {
    let held = cluster_status.of(METADATA).filter(|held| !held.voters.is_empty())?;
    let has_same_voters = cluster_status.of(DEFAULT).is_some_and(|it| it.voters == held.voters);
    if held.leader != 0 && held.joint.is_empty() && has_same_voters {
        return None;
    }
    let mut health = KeyspaceHealth::new("the metadata", "");
    health.add(&Replicas::of(METADATA, &[], Some(cluster_status), nodes));
    Some(health)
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
    health.paused = cluster_status.shards_of(keyspace).filter(|held| held.paused).count();
    health.lock_delay_ms = cluster_status.lock_delay_ms(keyspace);
    health
}

/// Says that a keyspace grants no locks for so many more milliseconds.
pub fn lock_delay(name: &str, ms: u64) -> String {
    format!("{name}: no lock is granted for up to {} more, after a restore or recovery", span(ms))
}
