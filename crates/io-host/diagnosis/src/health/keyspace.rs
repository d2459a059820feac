//! Computes the health of a keyspace from the replica and leader status of its shards.

use super::node::{NodeHealth, leader};
use super::tolerance::Tolerance;
use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA, STAGING};
use crate::text::size::span;
use base::{NodeId, mutant};
use placement::tolerance::Group;
use proto::trimaranpb::{Held, Keyspace, Shard};
use std::collections::BTreeSet;

/// The overall health of a cluster or keyspace, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum HealthState {
    /// There are no known problems.
    Healthy,
    /// All shards are writable, but there is some other problem, such as an active lock delay.
    Degraded,
    /// It is unknown whether all shards are writable.
    Unknown,
    /// At least one shard is rejecting writes that need more space, or has paused all writes while
    /// it is being copied.
    ReadOnly,
    /// At least one shard has no leader, so its writes block until one is elected.
    NoLeader,
    /// At least one shard is not writable because a majority of its voters is unavailable.
    NoQuorum,
    /// The endpoints belong to more than one cluster, each of which may be accepting writes.
    Split,
}

/// The health of a keyspace. Most fields count the shards in a particular state.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct KeyspaceHealth {
    /// The keyspace name.
    pub name: String,
    /// The keyspace's consensus protocol.
    pub protocol: String,
    /// The total number of shards.
    pub shards: usize,
    /// The number of shards with a reachable leader.
    pub led: usize,
    /// The number of shards that are being moved to other members.
    pub moving: usize,
    /// The number of shards with fewer replicas than configured.
    pub under_replicated: usize,
    /// The number of shards that have no write quorum.
    pub lost: usize,
    /// The number of `lost` shards where a majority is reachable, but too many disks are stalled.
    pub stalled: usize,
    /// The number of shards whose quorum status is unknown.
    pub unknown: usize,
    /// The number of shards with a reachable but lagging replica.
    pub behind: usize,
    /// The number of shards with a reachable replica whose disk is full.
    pub full: usize,
    /// The number of shards whose fault tolerance is reduced because some replicas cannot reach
    /// each other.
    pub divided: usize,
    /// The number of shards that reject writes that need more space.
    pub read_only: usize,
    /// The number of shards that have paused writes while the keyspace is being copied.
    pub paused: usize,
    /// The longest remaining lock delay of any shard, in milliseconds.
    pub lock_delay_ms: u64,
    /// The number of arbitrary node failures that every shard is known to tolerate.
    pub spare: usize,
    /// An upper bound for `spare`, assuming that all unreported voters and links are healthy.
    pub spare_at_best: usize,
    /// The data size in bytes, as reported by the shard leaders.
    pub bytes: u64,
    /// The names of the voters that are missing from shards with no leader or no quorum.
    pub awaited: BTreeSet<String>,
    /// The voters and links that are known to be healthy in each shard.
    pub(super) groups: Vec<Group>,
}

/// Whether a shard has a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum QuorumState {
    /// Enough voters are reachable and can vote.
    Present,
    /// The quorum depends on voters whose state is unknown.
    Unknown,
    /// Enough voters are reachable, but too many of their disks are stalled.
    Stalled,
    /// Too few voters are reachable and can vote.
    Lost,
}

/// The known state of a shard's replicas.
struct Replicas {
    /// The planned number of replicas.
    wanted: usize,
    /// The number of voters that are not known to be missing.
    present: usize,
    quorum: QuorumState,
    tolerance: Tolerance,
    /// True if a reachable voter is lagging, and must catch up before it can stand in for another.
    behind: bool,
    /// True if a reachable voter has a full disk.
    full: bool,
    /// The names of the voters in the reported configuration that are unreachable or cannot vote.
    missing: Vec<String>,
    led: bool,
    read_only: bool,
}

/// The voters of a shard, classified by state. Voters that are known to be missing are not listed.
#[derive(Default)]
struct Voters {
    /// Voters that are reachable and count towards a quorum.
    there: Vec<u64>,
    /// Voters that are reachable but have stalled disks.
    stalled: Vec<u64>,
    /// Voters whose reachability is unknown.
    unknown: Vec<u64>,
    /// Voters that did not report but may be running. These can also appear in one of the other
    /// lists.
    hidden: Vec<u64>,
}

impl Voters {
    /// Returns the quorum state of the group. `held` is the group's most recent report.
    fn quorum(&self, group: &Group, held: Option<&Held>, is_led: bool) -> QuorumState {
        let suffice = |lists: &[&Vec<u64>]| {
            let counts = |node: NodeId| lists.iter().any(|it| it.contains(&node.0));
            // Trust a leader that reports a quorum. It may already be using a newer configuration
            // than its successor would need.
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
    /// Evaluates the replicas of a group.
    ///
    /// `planned` lists the members that the group is assigned to. During a move the actual voters
    /// differ from these, so the leader's report of the voters and their reachability takes
    /// precedence. `intended` is the group's target number of voters, if the caller knows it.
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
        // A follower's report is not conclusive, since the leader may reach voters that the
        // follower cannot.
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

/// Returns the display name of a voter. A group may still depend on a voter that has been removed
/// from the member list.
fn voter_name(id: u64, nodes: &[NodeHealth]) -> String {
    if id == u64::MAX {
        // A replica that does not know its assignment uses this placeholder ID for its own node.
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

    /// Appends the missing voters, if any, to a problem description.
    pub(crate) fn with_awaited(&self, problem: String) -> String {
        if self.awaited.is_empty() {
            return problem;
        }
        let names: Vec<&str> = self.awaited.iter().map(String::as_str).collect();
        format!("{problem}; waiting for {}", names.join(", "))
    }

    /// Returns the number of shards that have a quorum but no leader.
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
            of(self.read_only, "writes that need more space are rejected"),
            of(self.paused, "writes are paused while data is copied to new shards"),
            (self.lock_delay_ms > 0).then(|| lock_delay(&self.name, self.lock_delay_ms)),
            of(self.unknown, "it is unknown whether a quorum is reachable"),
            of(
                self.under_replicated.saturating_sub(self.lost - self.stalled),
                "a replica is missing",
            ),
            of(self.behind, "a replica is lagging"),
            of(self.full, "a replica is out of disk space"),
            of(
                self.divided,
                "fault tolerance is reduced because some replicas cannot reach each other",
            ),
        ]
        .into_iter()
        .flatten()
    }

    /// If these are the new shards of a rebuild, returns the name of the keyspace being rebuilt.
    pub(crate) fn rebuilt_keyspace(&self) -> Option<&str> {
        self.name.strip_suffix(STAGING)
    }

    pub(super) fn state(&self) -> HealthState {
        match self {
            // Clients do not use these shards yet, so their problems only degrade the cluster.
            _ if self.rebuilt_keyspace().is_some() => HealthState::Healthy,
            Self { lost: 1.., .. } => HealthState::NoQuorum,
            _ if self.leaderless() > 0 => HealthState::NoLeader,
            Self { read_only: 1.., .. } | Self { paused: 1.., .. } => HealthState::ReadOnly,
            Self { unknown: 1.., .. } => HealthState::Unknown,
            _ => HealthState::Healthy,
        }
    }
}

/// Returns the health of the `default` keyspace, which is replicated on every voter.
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

/// Returns the health of the metadata group.
pub(super) fn metadata(
    nodes: &[NodeHealth],
    cluster_status: Option<&ClusterStatus>,
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new("the metadata group", "");
    let replicas = Replicas::of(METADATA, &listed_voters(nodes), None, cluster_status, nodes);
    // Don't report missing replicas here. `default` has the same voters and already reports them.
    health.add(Replicas { wanted: 0, ..replicas });
    health
}

/// Returns the IDs of the voters in the member list.
pub(super) fn listed_voters(nodes: &[NodeHealth]) -> Vec<u64> {
    nodes.iter().filter(|node| node.votes()).map(|node| node.member.id).collect()
}

/// Returns the health of a keyspace other than `default`.
pub(super) fn sharded(
    keyspace: &Keyspace,
    cluster_status: &ClusterStatus,
    nodes: &[NodeHealth],
) -> KeyspaceHealth {
    let mut health = KeyspaceHealth::new(&keyspace.name, &keyspace.protocol);
    for Shard { group, nodes: planned, moving, .. } in &keyspace.shards {
        // Release 0.2 does not report the intended group size. Also, a request to reduce the
        // replica count is visible before the planner acts on it.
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

/// Returns the message for a keyspace whose lock delay has `ms` milliseconds remaining.
pub fn lock_delay(name: &str, ms: u64) -> String {
    format!(
        "{name}: locks cannot be acquired for up to {} because of a recent restore or recovery",
        span(ms)
    )
}
