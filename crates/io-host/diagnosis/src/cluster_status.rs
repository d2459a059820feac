//! Merges the shard status that the members report.

use base::{NodeId, mutant};
use placement::tolerance::{Group, VoterSet};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{
    EncryptionState, Exposure, Held, Keyspace, KeyspacesResponse, Load, LogEnd, Rebuild, Shard,
};
use std::collections::{BTreeMap, BTreeSet};

/// The group of the cluster's metadata.
pub const METADATA: u64 = 0;

/// The group of the keyspace `default`, which every voter holds.
pub const DEFAULT: u64 = 1;

/// Until the switch, the new shards of a rebuild are listed under the name of their keyspace with this ending.
pub const STAGING: &str = "+new";

/// What the members that answer know of another one. That the caller cannot reach a member says nothing about it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Liveness {
    /// Some member exchanges heartbeats with it.
    Heard,
    /// Some member expects its heartbeats, and none gets them.
    Silent,
    /// No member that answers expects its heartbeats, or those that answer are cut off themselves.
    Unknown,
}

/// One member's list of keyspaces, and its replicas.
pub struct ShardReport {
    /// Whether a leader has confirmed the list.
    pub is_current: bool,
    /// What the member has answered.
    pub response: KeyspacesResponse,
}

/// All keyspaces other than `default`, and the status of their shards.
#[derive(Default)]
pub struct ClusterStatus {
    /// The keyspaces, with the planned placement of their shards.
    pub keyspaces: Vec<Keyspace>,
    /// Whether that list may be outdated, because no leader of the metadata has confirmed it.
    pub is_stale: bool,
    /// The members that were asked.
    pub members: Vec<Member>,
    /// The members that are drained or draining.
    pub drained: Vec<u64>,
    /// The level and the listeners of each member that has reported them.
    pub exposures: BTreeMap<u64, Exposure>,
    /// The encryption of each member that has reported.
    pub encryption: BTreeMap<u64, EncryptionState>,
    /// The room of each member that has reported it.
    pub spare: BTreeMap<u64, proto::trimaranpb::CopySize>,
    /// The members that have not taken their place yet, or lack a vote that they should have.
    joining: BTreeSet<u64>,
    /// The rebuild of a keyspace that runs, or else the last one.
    pub rebuild: Option<Rebuild>,
    /// The replicas that know no leader, by group and member.
    leaderless_replicas: BTreeMap<u64, BTreeMap<u64, Held>>,
    /// The status of each group as reported by its leader, or by any replica if it has none.
    held: BTreeMap<u64, Held>,
    /// The members that have reported.
    reporters: BTreeSet<u64>,
    /// What they know of the members whose heartbeats they get or expect.
    liveness: BTreeMap<u64, Liveness>,
    /// The reported replicas, by (member, group).
    replicas: BTreeMap<(u64, u64), Held>,
    /// The members of release 0.1. They report a joint configuration as if it were a single set of voters.
    legacy_reporters: BTreeSet<u64>,
    /// What the replicas of each group together serve per second.
    loads: BTreeMap<u64, Load>,
    /// The moves that some replica reports as stalled, by group.
    stalled_moves: BTreeMap<u64, proto::trimaranpb::StalledMove>,
}

/// A way into a keyspace that needs no credentials.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Gap {
    /// The anonymous token of this keyspace may read something, and perhaps also write.
    AnonymousToken { keyspace: String, writes: bool },
    /// A peer port verifies no certificates, although this keyspace has ACLs.
    PeerPort { keyspace: String },
}

impl std::fmt::Display for Gap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AnonymousToken { keyspace, writes } => {
                let rights = if *writes { "read and write" } else { "read" };
                write!(f, "the anonymous token of {keyspace} has rights to {rights}")
            }
            Self::PeerPort { keyspace } => {
                write!(f, "a peer port without TLS bypasses the ACLs of {keyspace}")
            }
        }
    }
}

impl ClusterStatus {
    /// Whether the leader of some group says that this member needs more than five seconds for its entries.
    pub fn lags(&self, member: u64) -> bool {
        self.held.values().any(|held| held.behind.contains(&member))
    }

    /// Starts from one member's metadata, without replica status.
    pub fn new(keyspaces: Vec<Keyspace>, members: Vec<Member>, drained: Vec<u64>) -> Self {
        Self { keyspaces, members, drained, ..Self::default() }
    }

    /// The keyspaces of `listed`, with the replicas of these reports, which are in the order of `members`.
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

    /// Like [`Self::merge`], with the best list among the reports. It needs no quorum; `None` if there is no report.
    pub fn as_reported(members: Vec<Member>, reports: Vec<Option<ShardReport>>) -> Option<Self> {
        // A member on an empty disk lists no keyspaces.
        let best = reports
            .iter()
            .flatten()
            .max_by_key(|it| (it.is_current, it.response.keyspaces.len()))?;
        Some(Self {
            is_stale: !best.is_current,
            ..Self::merge(best.response.clone(), members, reports)
        })
    }

    /// The shards of all keyspaces.
    pub(crate) fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.keyspaces.iter().flat_map(|keyspace| &keyspace.shards)
    }

    /// Adds what a member reports of itself and of its peers.
    pub fn add_report(&mut self, member: u64, report: KeyspacesResponse) {
        if report.metadata.is_none() {
            self.legacy_reporters.insert(member);
        }
        let mut replicas = report.held;
        replicas.extend(report.metadata);
        for held in &replicas {
            self.liveness.extend(held.reached.iter().map(|id| (*id, Liveness::Heard)));
            // The leader may hear a voter that one of its followers does not.
            if held.leader == 0 || held.leader == member {
                for voter in &held.voters {
                    self.liveness.entry(*voter).or_insert(Liveness::Silent);
                }
            }
        }
        self.add(replicas, Some(member));
        self.reporters.insert(member);
        self.encryption.extend(report.encryption.map(|state| (member, state)));
        self.spare.extend(report.spare.map(|spare| (member, spare)));
        self.joining.extend(report.joining.then_some(member));
        self.exposures.extend(report.exposure.map(|it| (member, it)));
    }

    /// Whether a member has reported.
    pub fn has_reported(&self, id: u64) -> bool {
        self.reporters.contains(&id)
    }

    /// Whether a member reports that it votes wherever it should. Without a leader of `default`, it cannot tell.
    pub fn has_its_votes(&self, id: u64) -> bool {
        let is_leaderless =
            self.leaderless_replicas.get(&DEFAULT).is_some_and(|it| it.contains_key(&id));
        self.has_reported(id) && !self.joining.contains(&id) && !is_leaderless
    }

    /// What the members that have reported know of this one.
    pub fn liveness(&self, member: &Member) -> Liveness {
        // The leader of the metadata expects the heartbeats of all members.
        let is_expected = self.of(METADATA).is_some_and(|it| self.has_reported(it.leader));
        match self.liveness.get(&member.id) {
            Some(Liveness::Heard) => Liveness::Heard,
            _ if self.is_cut_off() => Liveness::Unknown,
            Some(known) => *known,
            None if is_expected || member.is_dead => Liveness::Silent,
            None => Liveness::Unknown,
        }
    }

    /// Whether the members that have reported reach no leader, while the others could have a quorum without them.
    ///
    /// A member cannot tell whether its peers have stopped or the network to them has failed. So its reports then
    /// prove nothing about the rest of the cluster.
    pub fn is_cut_off(&self) -> bool {
        let Some(held) = self.of(METADATA).or_else(|| self.of(DEFAULT)) else { return false };
        let group = Group::intact(voter_sets(held));
        let is_reached = |node: NodeId| held.reached.contains(&node.0);
        // A leader that has just lost its followers has not stepped down yet.
        let is_led = if held.leader == 0 {
            // A member that reaches a quorum is waiting for an election, and is not isolated.
            held.reaches_quorum
        } else if self.has_reported(held.leader) {
            held.reaches_quorum || group.has_quorum(is_reached)
        } else {
            is_reached(NodeId(held.leader))
        };
        let others_may_serve = group.has_quorum(|node| !self.has_reported(node.0));
        mutant!(CutOffMemberReportsOutage, !is_led && others_may_serve, false)
    }

    /// The quorums of a group, with all its voters counted as available. If no replica has reported them, they are the
    /// majorities of the `planned` voters.
    pub fn configuration(&self, group: u64, planned: &[u64]) -> Group {
        match self.of(group).map(voter_sets).filter(|it| !it.is_empty()) {
            Some(reported) => Group::intact(reported),
            None => Group::intact(vec![VoterSet::majority(planned.iter().copied().map(NodeId))]),
        }
    }

    /// Adds the replicas that a member reports. `member` is `None` if the sender is unknown.
    pub fn add(&mut self, held: Vec<Held>, member: Option<u64>) {
        for held in held {
            self.replicas.extend(member.map(|member| ((member, held.group), held.clone())));
            // A report from an unknown sender repeats that of a member.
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
            let better = self.held.get(&held.group).is_none_or(|known| {
                (held.leader != 0, held.term, leads) > (known.leader != 0, known.term, false)
            });
            if better {
                self.held.insert(held.group, held);
            }
        }
    }

    /// Whether `from` reaches the voter `to` of a group. If `from` has reported nothing, the report of `to` counts: a cut
    /// link also keeps a command at one end from asking the other. `None` if neither has reported.
    pub fn reaches(&self, group: u64, from: u64, to: u64) -> Option<bool> {
        let report = |member: u64, of: u64| {
            let reached = &self.replica(member, group)?.reached;
            (!reached.is_empty()).then(|| reached.contains(&of))
        };
        report(from, to).or_else(|| report(to, from))
    }

    /// The pairs of members that both run, hold a group together and do not reach each other.
    pub fn broken_links(&self) -> BTreeSet<(u64, u64)> {
        let mut links = BTreeSet::new();
        for (from, group) in self.replicas.keys().copied() {
            if group == METADATA {
                // A standby has this replica too, and needs no link to most voters.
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

    /// The status of a group, if any member reported it.
    pub fn of(&self, group: u64) -> Option<&Held> {
        self.held.get(&group)
    }

    /// The replicas of a group that know no leader, each with its member.
    pub fn survivors(&self, group: u64) -> impl Iterator<Item = (u64, &Held)> {
        let replicas = self.leaderless_replicas.get(&group).into_iter().flatten();
        replicas.map(|(member, held)| (*member, held))
    }

    /// The member with the newest log of a group without a leader, and its replica. An empty log does not count.
    ///
    /// A non-voting replica competes with the voting ones only if it reports that it awaits a repair. Otherwise the
    /// metadata counts it as a voter, and would reject a recovery that keeps it together with a real one.
    pub fn best_survivor(&self, group: u64) -> Option<(u64, &Held)> {
        let written =
            self.survivors(group).filter(|(_, held)| held.log_end.is_some_and(|it| it.index > 0));
        written.max_by_key(|(_, held)| {
            let can_stay = !held.non_voting || held.survivor.is_some_and(|it| it.awaits_repair);
            (can_stay, held.log_end.map(recency), !held.non_voting)
        })
    }

    /// The keyspaces that use the ACLs of their data model, each with the status of its shard.
    pub fn with_acls(&self) -> impl Iterator<Item = (&str, &Held)> {
        let all = self
            .keyspaces
            .iter()
            .filter_map(|it| Some((it.name.as_str(), self.of(it.shards.first()?.group)?)));
        all.filter(|(_, held)| held.has_acls)
    }

    /// What needs no credentials although a keyspace has ACLs or the cluster has users.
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

    /// Whether the keyspace of Consul's clients exists.
    pub fn has_consul(&self) -> bool {
        self.keyspace("consul").is_some()
    }

    /// The status of those shards of a keyspace that were reported.
    pub fn shards_of(&self, keyspace: &Keyspace) -> impl Iterator<Item = &Held> {
        keyspace.shards.iter().filter_map(|shard| self.of(shard.group))
    }

    /// For how many more milliseconds a keyspace grants no locks. The new shards of a rebuild have no clients that could wait.
    pub fn lock_delay_ms(&self, keyspace: &Keyspace) -> u64 {
        let longest = self.shards_of(keyspace).map(|held| held.lock_delay_ms).max();
        longest.filter(|_| !keyspace.name.ends_with(STAGING)).unwrap_or(0)
    }

    /// The quota of a keyspace: its own, or the one that its shards report. `None` if that is unknown.
    pub fn quota(&self, keyspace: &Keyspace) -> Option<u64> {
        let share = self.shards_of(keyspace).map(|held| held.quota).min();
        let reported = share.map(|share| share.saturating_mul(keyspace.shards.len() as u64));
        [Some(keyspace.quota), reported].into_iter().flatten().find(|bytes| *bytes > 0)
    }

    /// How many keys a keyspace has.
    pub fn keys(&self, keyspace: &Keyspace) -> u64 {
        self.shards_of(keyspace).map(|held| held.keys).sum()
    }

    /// What the members that have reported serve of a group, per second.
    pub fn load(&self, group: u64) -> Load {
        self.loads.get(&group).copied().unwrap_or_default()
    }

    /// The reads and writes of that load.
    pub fn requests(&self, group: u64) -> u64 {
        self.load(group).reads + self.load(group).writes
    }

    pub(crate) fn is_led(&self, group: u64) -> bool {
        self.of(group).is_some_and(|held| held.leader != 0)
    }

    /// How many of its shards have a leader.
    pub fn led(&self, keyspace: &Keyspace) -> usize {
        keyspace.shards.iter().filter(|shard| self.is_led(shard.group)).count()
    }

    /// The shards without a known leader, such as `orders 11`.
    pub fn leaderless(&self) -> Vec<String> {
        let of = |keyspace: &Keyspace| {
            let shards = keyspace.shards.iter().enumerate();
            let silent = shards.filter(|(_, shard)| !self.is_led(shard.group));
            silent.map(|(number, _)| format!("{} {number}", keyspace.name)).collect::<Vec<_>>()
        };
        self.keyspaces.iter().flat_map(of).collect()
    }

    /// The moves that have taken no step for long, each with its reason.
    pub fn stalled_moves(&self) -> Vec<String> {
        let mut all = Vec::new();
        for Keyspace { name, shards, .. } in &self.keyspaces {
            for (number, shard) in shards.iter().enumerate() {
                if let Some(it) = self.stalled_moves.get(&shard.group) {
                    all.push(format!(
                        "shard {number} of {name} has not moved on for {} s: {}",
                        it.seconds, it.obstacle
                    ));
                }
            }
        }
        all
    }

    /// A member's own report of its replica of this group.
    pub(crate) fn replica(&self, id: u64, group: u64) -> Option<&Held> {
        self.replicas.get(&(id, group))
    }

    /// Whether a member has reported the whole configuration of its replica, and which voters it reaches.
    pub(crate) fn has_full_report(&self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some_and(|it| !it.voters.is_empty() && !it.reached.is_empty())
            && !self.legacy_reporters.contains(&id)
    }

    /// Whether a member reports a replica of this group.
    pub fn holds(&self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some()
    }

    /// Whether a member reports that its replica of this group does not vote.
    pub fn is_non_voting(&self, id: u64, group: u64) -> bool {
        self.replica(id, group).is_some_and(|it| it.non_voting)
    }

    /// How many shards a member holds or is assigned.
    pub fn shards_at(&self, id: u64) -> usize {
        let at = |group| self.holds(id, group);
        self.shards().filter(|shard| at(shard.group) || shard.nodes.contains(&id)).count()
    }

    /// The size of the shards that a member holds, without `default`.
    pub fn bytes_at(&self, id: u64) -> u64 {
        let held = self.shards().filter(|shard| self.holds(id, shard.group));
        held.filter_map(|shard| self.of(shard.group)).map(|held| held.bytes).sum()
    }

    /// How many shards a member leads.
    pub fn led_by(&self, id: u64) -> usize {
        self.shards()
            .filter(|shard| self.of(shard.group).is_some_and(|held| held.leader == id))
            .count()
    }

    /// A member's name, or its id if it has none yet.
    pub fn name(&self, id: u64) -> String {
        member_name(&self.members, id)
    }
}

/// A member's name, or its id if it has none or is not listed.
pub fn member_name(members: &[Member], id: u64) -> String {
    let member = members.iter().find(|it| it.id == id && !it.name.is_empty());
    member.map_or_else(|| format!("{id:x}"), |it| it.name.clone())
}

/// The sets of voters in which a replica needs a quorum: two during a joint change, and none if it knows no voters.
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

/// Orders the ends of the logs of one group: the newer log has the higher one.
pub(crate) const fn recency(end: LogEnd) -> impl Ord + Copy {
    [end.round, end.proposer, end.index]
}

#[cfg(test)]
impl ClusterStatus {
    /// Adds the reports that a test has left out. Each of the `responding` members agrees with the newest report of a
    /// group, and a group without a reported configuration has its planned voters.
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
