//! Merges the shard reports of individual members into a cluster-wide view.

mod layout;

use base::{NodeId, mutant};
use placement::tolerance::{Group, VoterSet};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{
    EncryptionState, Exposure, Held, Keyspace, KeyspacesResponse, Load, LogEnd, Rebuild, Shard,
};
use std::collections::{BTreeMap, BTreeSet};

/// The ID of the metadata group.
pub const METADATA: u64 = 0;

/// The group ID of the `default` keyspace, which is replicated on every voter.
pub const DEFAULT: u64 = 1;

/// The suffix for the new shards of a keyspace that is being rebuilt. They are listed as `NAME+new`
/// until the keyspace switches over to them.
pub const STAGING: &str = "+new";

/// A member's liveness, as observed by the members that responded. This is independent of whether
/// the caller can reach the member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Liveness {
    /// At least one member is exchanging heartbeats with this member.
    Heard,
    /// At least one member expects heartbeats from this member, but none are arriving.
    Unresponsive,
    /// None of the responding members expects heartbeats from this member, or the responding
    /// members are themselves partitioned from the cluster.
    Unknown,
}

/// The keyspace list and replica status reported by a single member.
pub struct ShardReport {
    /// True if a leader has confirmed that the keyspace list is up to date.
    pub is_current: bool,
    /// The member's response.
    pub response: KeyspacesResponse,
}

/// The status of every keyspace except `default`, including its shards.
#[derive(Default)]
pub struct ClusterStatus {
    /// The keyspaces, with the planned placement of their shards.
    pub keyspaces: Vec<Keyspace>,
    /// True if the keyspace list may be out of date, because no metadata leader has confirmed it.
    pub is_stale: bool,
    /// The members that were queried.
    pub members: Vec<Member>,
    /// The IDs of the members that are draining or already drained.
    pub drained: Vec<u64>,
    /// The protection level and listeners reported by each member, by member ID.
    pub exposures: BTreeMap<u64, Exposure>,
    /// The encryption state reported by each member, by member ID.
    pub encryption: BTreeMap<u64, EncryptionState>,
    /// The free disk space and memory reported by each member, by member ID.
    pub spare: BTreeMap<u64, proto::trimaranpb::CopySize>,
    /// The memory for data on each member that knows its limit, by member ID.
    pub memory: BTreeMap<u64, proto::trimaranpb::DataMemory>,
    /// The members that are still joining, or that are not yet voters in a group where they should
    /// be.
    joining: BTreeSet<u64>,
    /// The keyspace rebuild in progress, or the most recent one if none is running.
    pub rebuild: Option<Rebuild>,
    /// The replicas that have no leader, by group ID and then member ID.
    leaderless_replicas: BTreeMap<u64, BTreeMap<u64, Held>>,
    /// The status of each group. The leader's report is preferred; a leaderless group uses the
    /// report of any replica.
    held: BTreeMap<u64, Held>,
    /// The members that returned a report.
    reporters: BTreeSet<u64>,
    /// The liveness of each member that a reporting member receives or expects heartbeats from.
    liveness: BTreeMap<u64, Liveness>,
    /// The reported replicas, by (member, group).
    replicas: BTreeMap<(u64, u64), Held>,
    /// The members that run release 0.1, which reports a joint configuration as a single set of
    /// voters.
    legacy_reporters: BTreeSet<u64>,
    /// The request rate of each group, summed over its replicas.
    loads: BTreeMap<u64, Load>,
    /// The shard moves that at least one replica reports as stalled, by group ID.
    stalled_moves: BTreeMap<u64, proto::trimaranpb::StalledMove>,
}

/// A way to access a keyspace without credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Gap {
    /// The keyspace's anonymous token has read access, and also write access if `writes` is set.
    AnonymousToken { keyspace: String, writes: bool },
    /// The keyspace has ACLs, but a peer port accepts connections without verifying certificates.
    PeerPort { keyspace: String },
}

impl std::fmt::Display for Gap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AnonymousToken { keyspace, writes } => {
                let rights = if *writes { "read and write" } else { "read" };
                write!(f, "the anonymous token has {rights} access to keyspace {keyspace}")
            }
            Self::PeerPort { keyspace } => {
                write!(f, "a peer port without TLS bypasses the ACLs of keyspace {keyspace}")
            }
        }
    }
}

impl ClusterStatus {
    /// Returns true if any group leader reports that replication to this member lags by more than
    /// five seconds.
    pub fn lags(&self, member: u64) -> bool {
        self.held.values().any(|held| held.behind.contains(&member))
    }

    /// Creates a status from one member's metadata, with no replica reports yet.
    pub fn new(keyspaces: Vec<Keyspace>, members: Vec<Member>, drained: Vec<u64>) -> Self {
        Self { keyspaces, members, drained, ..Self::default() }
    }

    /// Combines the keyspaces in `listed` with the replica status in `reports`. `reports` must be
    /// in the same order as `members`.
    pub fn merge(
        listed: KeyspacesResponse,
        members: Vec<Member>,
        reports: Vec<Option<ShardReport>>,
    ) -> Self {
        let KeyspacesResponse { keyspaces, held, drained, rebuild, .. } = listed;
        let mut status = Self { keyspaces, drained, rebuild, ..Self::default() };
        status.add(held, None);
        for (member, report) in members.iter().zip(reports) {
            if let Some(report) = report {
                status.add_report(member.id, report.response);
            }
        }
        Self { members, ..status }
    }

    /// Like [`Self::merge`], but takes the keyspace list from the most authoritative report, so it
    /// works without a quorum. Returns `None` if there are no reports.
    pub fn as_reported(members: Vec<Member>, reports: Vec<Option<ShardReport>>) -> Option<Self> {
        // A member that started with an empty disk lists no keyspaces.
        let best = reports
            .iter()
            .flatten()
            .max_by_key(|it| (it.is_current, it.response.keyspaces.len()))?;
        Some(Self {
            is_stale: !best.is_current,
            ..Self::merge(best.response.clone(), members, reports)
        })
    }

    /// Returns the shards of all keyspaces.
    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.keyspaces.iter().flat_map(|keyspace| &keyspace.shards)
    }

    /// Adds a member's report about itself and its peers.
    pub fn add_report(&mut self, member: u64, report: KeyspacesResponse) {
        if report.metadata.is_none() {
            self.legacy_reporters.insert(member);
        }
        let mut replicas = report.held;
        replicas.extend(report.metadata);
        for held in &replicas {
            self.liveness.extend(held.reached.iter().map(|id| (*id, Liveness::Heard)));
            // Only infer that a voter is unresponsive from a leader or a leaderless replica. A
            // follower may be unable to reach a voter that its leader can reach.
            if held.leader == 0 || held.leader == member {
                for voter in &held.voters {
                    self.liveness.entry(*voter).or_insert(Liveness::Unresponsive);
                }
            }
        }
        self.add(replicas, Some(member));
        self.reporters.insert(member);
        self.encryption.extend(report.encryption.map(|state| (member, state)));
        self.spare.extend(report.spare.map(|spare| (member, spare)));
        self.memory.extend(report.memory.map(|memory| (member, memory)));
        self.joining.extend(report.joining.then_some(member));
        self.exposures.extend(report.exposure.map(|it| (member, it)));
    }

    /// Returns true if the member returned a report.
    pub fn has_reported(&self, id: u64) -> bool {
        self.reporters.contains(&id)
    }

    /// Returns true if the member reports that it is a voter in every group where it should be. A
    /// member cannot determine this while `default` has no leader.
    pub fn is_fully_joined(&self, id: u64) -> bool {
        let is_leaderless =
            self.leaderless_replicas.get(&DEFAULT).is_some_and(|it| it.contains_key(&id));
        self.has_reported(id) && !self.joining.contains(&id) && !is_leaderless
    }

    /// Returns the member's liveness according to the reports received.
    pub fn liveness(&self, member: &Member) -> Liveness {
        // The metadata leader expects heartbeats from every member.
        let is_expected = self.of(METADATA).is_some_and(|it| self.has_reported(it.leader));
        match self.liveness.get(&member.id) {
            Some(Liveness::Heard) => Liveness::Heard,
            _ if self.is_cut_off() => Liveness::Unknown,
            Some(known) => *known,
            None if is_expected || member.is_dead => Liveness::Unresponsive,
            None => Liveness::Unknown,
        }
    }

    /// Returns true if the reporting members cannot reach a leader, and the remaining members could
    /// form a quorum without them.
    ///
    /// A member cannot distinguish crashed peers from a network partition, so in this situation its
    /// reports prove nothing about the rest of the cluster.
    pub fn is_cut_off(&self) -> bool {
        let Some(held) = self.of(METADATA).or_else(|| self.of(DEFAULT)) else { return false };
        let group = Group::intact(voter_sets(held));
        let is_reached = |node: NodeId| held.reached.contains(&node.0);
        // A leader that has only just lost its followers may not have stepped down yet.
        let is_led = if held.leader == 0 {
            // A member that can reach a quorum is not isolated; it is just waiting for an election.
            held.reaches_quorum
        } else if self.has_reported(held.leader) {
            held.reaches_quorum || group.has_quorum(is_reached)
        } else {
            is_reached(NodeId(held.leader))
        };
        let others_may_serve = group.has_quorum(|node| !self.has_reported(node.0));
        mutant!(CutOffMemberReportsOutage, !is_led && others_may_serve, false)
    }

    /// Returns the quorum configuration of a group, with all voters marked as available. Falls back
    /// to a majority of the `planned` voters if no replica has reported a configuration.
    pub fn configuration(&self, group: u64, planned: &[u64]) -> Group {
        match self.of(group).map(voter_sets).filter(|it| !it.is_empty()) {
            Some(reported) => Group::intact(reported),
            None => Group::intact(vec![VoterSet::majority(planned.iter().copied().map(NodeId))]),
        }
    }

    /// Adds the replica status reported by `member`, which is `None` if the sender is unknown.
    pub fn add(&mut self, held: Vec<Held>, member: Option<u64>) {
        for held in held {
            self.replicas.extend(member.map(|member| ((member, held.group), held.clone())));
            // A report from an unknown sender duplicates a member's report, so don't count its load
            // twice.
            if let Some(load) = held.load.filter(|_| member.is_some()) {
                let sum = self.loads.entry(held.group).or_default();
                sum.reads += load.reads;
                sum.writes += load.writes;
                sum.written_bytes += load.written_bytes;
            }
            self.stalled_moves.extend(held.stalled_move.clone().map(|it| (held.group, it)));
            if let Some(member) = member.filter(|_| held.leader == 0) {
                self.leaderless_replicas
                    .entry(held.group)
                    .or_default()
                    .insert(member, held.clone());
            }
            let leads = member == Some(held.leader);
            // A non-voting replica may have lost the entries that changed the group's voters.
            let rank = |it: &Held| (it.leader != 0, it.leader != 0 || !it.non_voting, it.term);
            let known = self.held.get(&held.group);
            let better = known.is_none_or(|known| (rank(&held), leads) > (rank(known), false));
            if better {
                self.held.insert(held.group, held);
            }
        }
    }

    /// Returns whether `from` can reach the voter `to` in the given group, or `None` if neither has
    /// reported.
    ///
    /// Falls back to the report from `to` if there is none from `from`. This matters because a
    /// broken link also prevents a command that runs at one end from querying the other end.
    pub fn reaches(&self, group: u64, from: u64, to: u64) -> Option<bool> {
        let report = |member: u64, of: u64| {
            let reached = &self.replica(member, group)?.reached;
            (!reached.is_empty()).then(|| reached.contains(&of))
        };
        report(from, to).or_else(|| report(to, from))
    }

    /// Returns the pairs of running members that share a group but cannot reach each other.
    pub fn broken_links(&self) -> BTreeSet<(u64, u64)> {
        let mut links = BTreeSet::new();
        for (from, group) in self.replicas.keys().copied() {
            if group == METADATA {
                // Standbys replicate the metadata too, but don't need a connection to most voters.
                continue;
            }
            let voters = self.of(group).map_or(&[][..], |held| &held.voters);
            let is_heard = |id: u64| self.of(group).is_some_and(|it| it.reached.contains(&id));
            let runs = |id: u64| self.holds(id, group) || is_heard(id);
            let cut = voters.iter().filter(|to| {
                **to != from && runs(**to) && self.reaches(group, from, **to) == Some(false)
            });
            links.extend(cut.map(|to| (from.min(*to), from.max(*to))));
        }
        links
    }

    /// Returns the status of a group, if any member reported it.
    pub fn of(&self, group: u64) -> Option<&Held> {
        self.held.get(&group)
    }

    /// Returns the group's replicas that have no leader, each with its member ID.
    pub fn survivors(&self, group: u64) -> impl Iterator<Item = (u64, &Held)> {
        let replicas = self.leaderless_replicas.get(&group).into_iter().flatten();
        replicas.map(|(member, held)| (*member, held))
    }

    /// Returns the member with the most recent log in a leaderless group, along with its replica.
    /// Empty logs are ignored.
    ///
    /// A non-voting replica ranks below the voting replicas unless it reports that it is awaiting
    /// repair. Otherwise the metadata group still considers it a voter, and would reject a recovery
    /// that keeps it alongside a real voter.
    pub fn best_survivor(&self, group: u64) -> Option<(u64, &Held)> {
        let written =
            self.survivors(group).filter(|(_, held)| held.log_end.is_some_and(|it| it.index > 0));
        written.max_by_key(|(_, held)| {
            let can_stay = !held.non_voting || held.survivor.is_some_and(|it| it.awaits_repair);
            (can_stay, held.log_end.map(recency), !held.non_voting)
        })
    }

    /// Returns the keyspaces that have ZooKeeper or Consul ACLs, each with the status of its shard.
    pub fn with_acls(&self) -> impl Iterator<Item = (&str, &Held)> {
        let all = self
            .keyspaces
            .iter()
            .filter_map(|it| Some((it.name.as_str(), self.of(it.shards.first()?.group)?)));
        all.filter(|(_, held)| held.has_acls)
    }

    /// Returns the ways in which keyspaces with ACLs can still be accessed without credentials.
    pub fn gaps(&self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        for (name, held) in self.with_acls() {
            if held.anonymous_reads {
                gaps.push(Gap::AnonymousToken {
                    keyspace: name.into(),
                    writes: held.anonymous_writes,
                });
            }
        }
        let is_plain = |it: &Member| it.peer_urls.iter().any(|url| url.starts_with("http://"));
        if let Some((name, _)) =
            self.with_acls().next().filter(|_| self.members.iter().any(is_plain))
        {
            gaps.push(Gap::PeerPort { keyspace: name.into() });
        }
        gaps
    }

    /// Looks up a keyspace by name.
    pub fn keyspace(&self, name: &str) -> Option<&Keyspace> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    /// Returns true if the `consul` keyspace exists.
    pub fn has_consul(&self) -> bool {
        self.keyspace("consul").is_some()
    }

    /// Returns the status of each shard in the keyspace, skipping shards that no member reported.
    pub fn shards_of(&self, keyspace: &Keyspace) -> impl Iterator<Item = &Held> {
        keyspace.shards.iter().filter_map(|shard| self.of(shard.group))
    }

    /// Returns the remaining lock delay of a keyspace, in milliseconds. This is always 0 for the
    /// new shards of a rebuild, since they have no clients yet.
    pub fn lock_delay_ms(&self, keyspace: &Keyspace) -> u64 {
        let longest = self.shards_of(keyspace).map(|held| held.lock_delay_ms).max();
        longest.filter(|_| !keyspace.name.ends_with(STAGING)).unwrap_or(0)
    }

    /// Returns the keyspace's quota in bytes, or `None` if it is unknown. If the keyspace has no
    /// explicit quota, it is derived from the quotas that its shards report.
    pub fn quota(&self, keyspace: &Keyspace) -> Option<u64> {
        let share = self.shards_of(keyspace).map(|held| held.quota).min();
        let reported = share.map(|share| share.saturating_mul(keyspace.shards.len() as u64));
        [Some(keyspace.quota), reported].into_iter().flatten().find(|bytes| *bytes > 0)
    }

    /// Returns true if a keyspace is known to fit in a quota of `bytes`, where 0 selects the
    /// members' own setting. Each shard has an equal share, unless the keys are `redistributed`.
    pub fn fits_quota(&self, keyspace: &Keyspace, bytes: u64, redistributed: bool) -> bool {
        let of_members =
            || self.of(base::GroupId::DEFAULT.0).map(|it| it.quota).filter(|it| *it > 0);
        let Some(quota) = Some(bytes).filter(|it| *it > 0).or_else(of_members) else { return true };
        let count = keyspace.shards.len();
        let sizes = Vec::from_iter(self.shards_of(keyspace).map(|it| it.bytes));
        let needed = match redistributed {
            true => sizes.iter().sum(),
            false => sizes.iter().max().map_or(0, |it| it * count as u64),
        };
        let is_raised = self.quota(keyspace).is_some_and(|old| old <= quota);
        is_raised || sizes.len() == count && needed < quota
    }

    /// Returns the number of keys in a keyspace.
    pub fn keys(&self, keyspace: &Keyspace) -> u64 {
        self.shards_of(keyspace).map(|held| held.keys).sum()
    }

    /// Returns the per-second load on a group, summed over the members that reported.
    pub fn load(&self, group: u64) -> Load {
        self.loads.get(&group).copied().unwrap_or_default()
    }

    /// Returns the group's total reads and writes per second.
    pub fn requests(&self, group: u64) -> u64 {
        self.load(group).reads + self.load(group).writes
    }

    pub(crate) fn is_led(&self, group: u64) -> bool {
        self.of(group).is_some_and(|held| held.leader != 0)
    }

    /// Returns the number of shards in the keyspace that have a leader.
    pub fn led(&self, keyspace: &Keyspace) -> usize {
        keyspace.shards.iter().filter(|shard| self.is_led(shard.group)).count()
    }

    /// Returns the names of the shards with no known leader, such as `orders 11`.
    pub fn leaderless(&self) -> Vec<String> {
        let of = |keyspace: &Keyspace| {
            let shards = keyspace.shards.iter().enumerate();
            let unresponsive = shards.filter(|(_, shard)| !self.is_led(shard.group));
            unresponsive
                .map(|(number, _)| format!("{} {number}", keyspace.name))
                .collect::<Vec<_>>()
        };
        self.keyspaces.iter().flat_map(of).collect()
    }

    /// Returns a description of each stalled shard move, including the reason.
    pub fn stalled_moves(&self) -> Vec<String> {
        let mut all = Vec::new();
        for Keyspace { name, shards, .. } in &self.keyspaces {
            for (number, shard) in shards.iter().enumerate() {
                if let Some(it) = self.stalled_moves.get(&shard.group) {
                    all.push(format!(
                        "the move of shard {number} of {name} has been stalled for {} s: {}",
                        it.seconds, it.obstacle
                    ));
                }
            }
        }
        all
    }

    /// Returns the status that a member reported for its own replica of the group.
    pub(crate) fn replica(&self, id: u64, group: u64) -> Option<&Held> {
        self.replicas.get(&(id, group))
    }

    /// Returns true if the member reported both the full configuration of its replica and the
    /// voters it can reach.
    pub(crate) fn has_full_report(&self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some_and(|it| !it.voters.is_empty() && !it.reached.is_empty())
            && !self.legacy_reporters.contains(&id)
    }

    /// Returns true if the member reports a replica of the group.
    pub fn holds(&self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some()
    }

    /// Returns true if the member reports that its replica of the group is non-voting.
    pub fn is_non_voting(&self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some_and(|it| it.non_voting)
    }

    /// Returns the number of shards that are stored on or assigned to the member.
    pub fn shards_at(&self, id: u64) -> usize {
        let at = |group| self.holds(id, group);
        self.shards().filter(|shard| at(shard.group) || shard.nodes.contains(&id)).count()
    }

    /// Returns the total size of the member's shards in bytes, excluding `default`.
    pub fn bytes_at(&self, id: u64) -> u64 {
        let held = self.shards().filter(|shard| self.holds(id, shard.group));
        held.filter_map(|shard| self.of(shard.group)).map(|held| held.bytes).sum()
    }

    /// Returns the number of shards that the member leads.
    pub fn led_by(&self, id: u64) -> usize {
        self.shards()
            .filter(|shard| self.of(shard.group).is_some_and(|held| held.leader == id))
            .count()
    }

    /// Returns the member's name, or its ID if it has no name yet.
    pub fn name(&self, id: u64) -> String {
        member_name(&self.members, id)
    }
}

/// Returns the member's name, or its ID if it has no name or is not in `members`.
pub fn member_name(members: &[Member], id: u64) -> String {
    let member = members.iter().find(|it| it.id == id && !it.name.is_empty());
    member.map_or_else(|| format!("{id:x}"), |it| it.name.clone())
}

/// Returns the voter sets in which a replica needs a quorum. There are two sets during a joint
/// configuration, and none if the replica does not know the voters.
pub(crate) fn voter_sets(held: &Held) -> Vec<VoterSet> {
    let set = |voters: &[u64]| VoterSet::majority(voters.iter().copied().map(NodeId));
    if !held.joint.is_empty() {
        return held.joint.iter().map(|it| set(&it.members)).collect();
    }
    if held.voters.is_empty() {
        return Vec::new();
    }
    vec![set(&held.voters)]
}

/// Returns a sort key for comparing logs within a group. The more recent log has the greater key.
pub(crate) const fn recency(end: LogEnd) -> impl Ord + Copy {
    [end.round, end.proposer, end.index]
}

#[cfg(test)]
impl ClusterStatus {
    /// Fills in the reports that a test omitted. Each member in `responding` repeats the group's
    /// latest report. A group with no reported configuration uses its planned voters.
    pub(crate) fn with_remaining_reports(mut self, voters: &[u64], responding: &[u64]) -> Self {
        let mut groups = vec![(METADATA, voters.to_vec()), (DEFAULT, voters.to_vec())];
        groups.extend(self.shards().map(|it| (it.group, it.nodes.clone())));
        for (group, planned) in groups {
            let mut newest =
                self.of(group).cloned().unwrap_or(Held { group, leader: 1, ..Held::default() });
            if newest.voters.is_empty() {
                newest.reached =
                    planned.iter().copied().filter(|it| responding.contains(it)).collect();
                newest.voters = planned;
            }
            for id in newest.voters.iter().filter(|it| responding.contains(it)) {
                if !self.has_full_report(*id, group) {
                    self.add(vec![newest.clone()], Some(*id));
                }
            }
            self.reporters.extend(responding);
        }
        self
    }
}
