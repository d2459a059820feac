//! Computes a cluster's health and remaining fault tolerance from the status of its members. Uses
//! `address`, `cluster_status`, `size` and `upgrade`.

mod clusters;
pub mod exposure;
mod keyspace;
mod node;
pub(crate) mod revocations;
mod tolerance;

use crate::cluster_status::{ClusterStatus, DEFAULT, METADATA};
use crate::upgrade::Upgrade;
use base::{NodeId, mutant};
pub use clusters::Responder;
use exposure::{AwaitedBootstrap, ClusterExposure};
pub use keyspace::{HealthState, KeyspaceHealth, lock_delay};
use keyspace::{default, listed_voters, metadata, sharded};
use node::leader;
pub use node::{NodeHealth, newest_with_leader};
use placement::tolerance::{Group, VoterSet};
use proto::cause::condition::MemberCondition;
pub use proto::cause::condition::StatusError;
use proto::trimaranpb::Held;
use std::collections::{BTreeMap, BTreeSet};

/// The suggested fix when members of two different clusters are mixed together.
pub const SPLIT_HINT: &str = "save a snapshot of each cluster, stop the members of the cluster you want to discard \
     (after `recover quorum`, this is the old cluster), and remove their addresses from all \
     clients";

/// The suggested fix when the member list came from a member that has stopped serving.
pub const INCOMPLETE_HINT: &str = "run the command again with --endpoints set to another member";

/// The health of a cluster.
pub struct ClusterHealth {
    /// The overall state.
    pub state: HealthState,
    /// The number of arbitrary node failures that the metadata group and all shards can tolerate.
    pub spare: usize,
    /// An upper bound for `spare`, assuming that all unreported voters and links are healthy.
    pub spare_at_best: usize,
    /// Descriptions of all problems, most severe first.
    pub problems: Vec<String>,
    /// The suggested next step for the operator.
    pub hint: Option<String>,
    /// Whether authentication is enabled, if known.
    pub has_users: Option<bool>,
    /// The upgrade progress, if known.
    pub upgrade: Option<Upgrade>,
    /// The responding addresses of each cluster. Empty unless more than one cluster responded.
    pub clusters: BTreeMap<String, Vec<String>>,
    /// The name of the member that provided the member list, if it has stopped serving.
    pub stale_source: Option<String>,
    /// The health of each member.
    pub nodes: Vec<NodeHealth>,
    /// The health of each keyspace, starting with `default`.
    pub keyspaces: Vec<KeyspaceHealth>,
    /// The health of the metadata group. Only set if it has no leader.
    pub leaderless_metadata: Option<KeyspaceHealth>,
    /// The shard status, or `None` if no member could report it.
    pub cluster_status: Option<ClusterStatus>,
    /// Set if the responding members are cut off from the rest of the cluster.
    pub cut_off: Option<CutOff>,
    /// The voters and links that are known to be healthy in the metadata group and in each shard.
    pub groups: Vec<Group>,
}

/// A possible network partition: the responding members cannot reach a leader, and the other
/// members could form a quorum without them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CutOff {
    /// The names of the members that responded.
    pub responding: Vec<String>,
    /// The names of the voters that did not respond.
    pub others: Vec<String>,
}

impl CutOff {
    fn find(nodes: &[NodeHealth], cluster_status: Option<&ClusterStatus>) -> Option<Self> {
        let is_cut_off = cluster_status.map_or_else(
            || {
                let may_run =
                    |id: NodeId| nodes.iter().any(|it| it.member.id == id.0 && it.may_run());
                let voters = VoterSet::majority(listed_voters(nodes).into_iter().map(NodeId));
                nodes.iter().all(|it| it.status.is_none() || it.has_no_leader())
                    && voters.has_quorum(may_run)
            },
            ClusterStatus::is_cut_off,
        );
        let responding = nodes.iter().filter(|it| it.status.is_some());
        let responding: Vec<String> = responding.map(NodeHealth::name).collect();
        let others = nodes.iter().filter(|it| it.status.is_none() && it.votes());
        let others: Vec<String> = others.map(NodeHealth::name).collect();
        (is_cut_off && !responding.is_empty() && !others.is_empty())
            .then_some(Self { responding, others })
    }

    /// Returns a phrase that names the isolated members, such as `n1 is cut off`.
    pub fn subject(&self) -> String {
        let verb = if self.responding.len() == 1 { "is" } else { "are" };
        format!("{} {verb} cut off", self.responding.join(", "))
    }

    /// Describes the problem. The other members may be either down or partitioned away, so the
    /// message mentions both.
    pub fn problem(&self) -> String {
        let others = self.others.join(", ");
        format!(
            "{} from {others}, which may either be down or still serving clients",
            self.subject()
        )
    }

    /// Returns instructions for finding out whether the other members are down or partitioned away.
    pub fn hint(&self) -> String {
        format!(
            "run `trimaran status` on the machines of {}; start any members that are stopped, \
             and check the network to those that are running",
            self.others.join(", ")
        )
    }
}

impl ClusterHealth {
    /// Computes the cluster health. `protocol` is the consensus protocol of the `default` keyspace.
    pub fn new(
        nodes: Vec<NodeHealth>,
        protocol: &str,
        cluster_status: Option<ClusterStatus>,
    ) -> Self {
        let mut keyspaces = vec![default(&nodes, protocol, cluster_status.as_ref())];
        if let Some(status) = &cluster_status {
            keyspaces.extend(status.keyspaces.iter().map(|it| sharded(it, status, &nodes)));
        }
        let metadata = metadata(&nodes, cluster_status.as_ref());
        let all =
            || keyspaces.iter().chain(mutant!(ToleranceIgnoresMetadata, Some(&metadata), None));
        let spare = all().map(|it| it.spare).min().unwrap_or_default();
        let spare_at_best = all().map(|it| it.spare_at_best).min().unwrap_or_default();
        let groups = all().flat_map(|it| it.groups.clone()).collect();
        let cut_off = CutOff::find(&nodes, cluster_status.as_ref());
        let mut problems = Vec::from_iter(cut_off.as_ref().map(CutOff::problem));
        problems.extend(keyspaces.iter().flat_map(KeyspaceHealth::problems));
        let held = cluster_status.as_ref().and_then(|it| it.of(METADATA));
        let is_leaderless = held.is_some_and(|it| it.leader == 0 && !it.voters.is_empty());
        if is_leaderless {
            problems.extend(metadata.problems());
        } else if metadata.full > 0 && keyspaces.iter().all(|it| it.full == 0) {
            // Other problems with the metadata voters are already reported for `default` or for the
            // individual members.
            problems.push(format!("{}: a replica is out of disk space", metadata.name));
        }
        let metadata = is_leaderless.then_some(metadata);
        problems.extend(member_problems(&nodes, cluster_status.as_ref()));
        let is_stale = cluster_status.as_ref().is_none_or(|it| it.is_stale);
        if cluster_status.is_none() {
            problems.push("the status of the other keyspaces is unknown".into());
        } else if is_stale && metadata.is_none() {
            problems.push(
                "the keyspace list may be out of date, because no member can confirm it".into(),
            );
        }
        // Only report ACLs that were lost. Scripts wait for a healthy cluster before bootstrapping
        // ACLs for the first time.
        let locked =
            cluster_status.as_ref().and_then(AwaitedBootstrap::find).filter(|it| it.are_acls_lost);
        problems.extend(locked.as_ref().map(|it| it.problem().into()));
        let unrevoked = cluster_status.as_ref().map(revocations::mismatches).unwrap_or_default();
        let is_only_problem = !unrevoked.is_empty() && problems.is_empty();
        problems.extend(unrevoked);
        let least = if is_stale || metadata.is_some() || cut_off.is_some() {
            HealthState::Unknown
        } else if problems.is_empty() {
            HealthState::Healthy
        } else {
            HealthState::Degraded
        };
        let state = keyspaces.iter().map(KeyspaceHealth::state).fold(least, HealthState::max);
        let move_hint = nodes.iter().find_map(|it| it.awaited_move()?.hint);
        let drained = cluster_status.as_ref().map_or(&[][..], |it| &it.drained);
        let hint = match (locked, move_hint, &cut_off) {
            (_, Some(hint), _) => Some(hint.to_owned()),
            (_, _, Some(cut_off)) => Some(cut_off.hint()),
            (Some(locked), ..) if state == HealthState::Degraded => Some(locked.hint),
            _ if is_only_problem => Some(revocations::HINT.into()),
            _ => rebuild_hint(state, &keyspaces).or_else(|| hint(state, &nodes, drained)),
        };
        Self {
            state,
            spare,
            spare_at_best,
            problems,
            hint,
            has_users: Default::default(),
            upgrade: Default::default(),
            clusters: Default::default(),
            stale_source: Default::default(),
            nodes,
            keyspaces,
            leaderless_metadata: metadata,
            cluster_status,
            cut_off,
            groups,
        }
    }

    /// Records which cluster responded at each address. If there is more than one cluster, that
    /// takes precedence over all other problems.
    pub fn with_clusters(mut self, responders: &[Responder]) -> Self {
        let clusters = clusters::addresses_by_cluster(responders);
        if clusters.len() > 1 {
            self.state = HealthState::Split;
            self.hint = Some(SPLIT_HINT.into());
            self.clusters = clusters;
            self.problems.insert(0, self.split().unwrap_or_default());
        }
        self
    }

    /// Records which member provided the member list. A member that has stopped serving no longer
    /// sees membership changes, so its list may be incomplete.
    pub fn with_member_list_from(mut self, id: u64) -> Self {
        let source = self.nodes.iter().find(|node| node.member.id == id && node.has_diverged());
        self.stale_source = source.map(NodeHealth::name);
        if let Some(problem) = self.incomplete_view() {
            self.problems.insert(0, problem);
            self.hint = Some(INCOMPLETE_HINT.into());
        }
        self
    }

    /// Returns a warning if the member list may be incomplete.
    pub fn incomplete_view(&self) -> Option<String> {
        let name = self.stale_source.as_ref()?;
        Some(format!(
            "this view may be incomplete: the member list comes from {name}, which has stopped serving"
        ))
    }

    /// Describes the clusters and their addresses, if more than one cluster responded.
    pub fn split(&self) -> Option<String> {
        let each = self.clusters.iter().map(|(id, at)| format!("{id} at {}", at.join(", ")));
        let count = self.clusters.len();
        let each = each.collect::<Vec<_>>().join("; ");
        (count > 1).then(|| format!("the endpoints belong to {count} different clusters: {each}"))
    }

    /// Returns whether the cluster is open or closed, and what unauthenticated clients can do on
    /// each listener.
    pub fn exposure(&self) -> ClusterExposure {
        ClusterExposure::new(&self.nodes, self.cluster_status.as_ref(), self.has_users)
    }

    /// Returns the names of members that are not yet known to be voters in every group where they
    /// should be, followed by the IDs of removed members that are still voters.
    ///
    /// At cluster version 1, the member list is updated before the groups are reconfigured.
    pub fn awaiting_vote(&self) -> Vec<String> {
        let Some(status) = &self.cluster_status else { return Vec::new() };
        let groups = || [METADATA, DEFAULT].into_iter().filter_map(|group| status.of(group));
        let awaits = |node: &&NodeHealth| {
            let id = node.member.id;
            let cannot_vote = |held: &Held| {
                !held.voters.is_empty() && !held.voters.contains(&id)
                    || held.joint.iter().any(|it| !it.members.contains(&id))
            };
            !status.is_fully_joined(id) || node.votes() && groups().any(cannot_vote)
        };
        let mut removed = BTreeSet::from_iter(groups().flat_map(|it| &it.voters));
        removed.retain(|id| self.nodes.iter().all(|node| node.member.id != **id));
        let names = self.nodes.iter().filter(awaits).map(NodeHealth::name);
        names.chain(removed.iter().map(|id| format!("{id:x}"))).collect()
    }

    /// Returns true if [`Self::spare`] may be an underestimate, because some voter has not reported
    /// its replica.
    pub const fn may_have_more_spare(&self) -> bool {
        self.spare_at_best > self.spare
    }

    /// Returns true if the metadata group and all shards are known to stay writable when the given
    /// members fail at the same time.
    pub fn survives(&self, is_lost: impl Fn(u64) -> bool) -> bool {
        self.groups.iter().all(|group| group.survives(|node| is_lost(node.0)))
    }

    /// Returns true if a member is down already, or if everything is known to stay writable without
    /// it and without the members that an operator has prepared for downtime.
    pub fn can_stop(&self, id: u64) -> bool {
        let node = |id| self.nodes.iter().find(|it| it.member.id == id);
        let is_prepared = |other| {
            node(other).is_some_and(|it| it.member.is_offline)
                || self.cluster_status.as_ref().is_some_and(|it| it.drained.contains(&other))
        };
        node(id).is_some_and(|it| it.status.is_none() && !it.may_run())
            || self.survives(|other| other == id || is_prepared(other))
    }

    /// Returns the leader of `default`, provided that it responded or that other members are
    /// receiving its heartbeats.
    pub fn leader(&self) -> Option<u64> {
        leader(&self.nodes)
    }
}

/// Describes the problems of zones and individual members.
fn member_problems(nodes: &[NodeHealth], cluster_status: Option<&ClusterStatus>) -> Vec<String> {
    let zones = lost_zones(nodes).map(|zone| format!("all members in zone {zone} are unreachable"));
    let mut problems: Vec<String> = zones.collect();
    problems.extend(nodes.iter().filter_map(NodeHealth::trouble));
    problems.extend(lagging_members(nodes, cluster_status));
    problems.extend(errors(nodes));
    problems
}

/// Returns a hint if the cluster serves all keys, but the new shards of a rebuild have no quorum.
/// The missing members cannot be removed until the rebuild has been cancelled.
fn rebuild_hint(state: HealthState, keyspaces: &[KeyspaceHealth]) -> Option<String> {
    let serves_reads = matches!(state, HealthState::Degraded | HealthState::ReadOnly);
    let stuck = keyspaces.iter().filter(|it| serves_reads && it.lost > it.stalled);
    let name = stuck.filter_map(KeyspaceHealth::rebuilt_keyspace).next()?;
    Some(format!("start the missing members, or run: trimaran keyspace cancel {name}"))
}

/// Returns the first fix that the operator should try. The hint never risks data loss, since only
/// the operator can know whether a failure is permanent and justifies an unsafe recovery.
fn hint(state: HealthState, nodes: &[NodeHealth], drained: &[u64]) -> Option<String> {
    let unresponsive =
        |node: &&NodeHealth| node.status.is_none() && !node.has_no_usable_url() && !node.may_run();
    let unresponsive: Vec<&NodeHealth> = nodes.iter().filter(unresponsive).collect();
    let names: Vec<String> = unresponsive.iter().map(|node| node.name()).collect();
    let access_hint = nodes.iter().find_map(NodeHealth::access_hint);
    let has_damaged_log = nodes.iter().any(|it| it.reports(MemberCondition::LogDamaged));
    Some(match (state, unresponsive.as_slice()) {
        (HealthState::Healthy, _) => {
            let node = nodes.iter().find(|it| it.member.is_offline)?;
            format!(
                "when maintenance is complete, run: trimaran member activate {}",
                node.argument()
            )
        }
        (HealthState::Unknown | HealthState::Degraded, []) if access_hint.is_some() => {
            return access_hint;
        }
        (HealthState::NoQuorum, [_, ..]) => format!("start {}", names.join(", ")),
        // During a membership change, a group may need more voters than a simple majority of the
        // member list.
        (HealthState::NoLeader | HealthState::Unknown, [_, ..]) => {
            format!("start {}, then run: trimaran status --wait", names.join(", "))
        }
        (HealthState::NoLeader | HealthState::Unknown, []) if !has_damaged_log => {
            "trimaran status --wait".into()
        }
        (HealthState::Degraded, [one, ..])
            if one.member.is_offline || drained.contains(&one.member.id) =>
        {
            format!("start {}, then run: trimaran member activate {}", one.name(), one.argument())
        }
        (HealthState::Degraded, [one, ..]) if one.member.is_dead && one.member.is_standby => {
            format!(
                "start {}, or wait for automatic replacement (see `trimaran events`)",
                names.join(", ")
            )
        }
        (HealthState::Degraded, [one, ..]) => format!(
            "start {}; if it is permanently lost, run: trimaran member remove {}",
            one.name(),
            one.argument()
        ),
        _ => "trimaran doctor".into(),
    })
}

/// Describes the members that responded but have lost contact with the leader or are lagging behind
/// it.
fn lagging_members(nodes: &[NodeHealth], cluster_status: Option<&ClusterStatus>) -> Vec<String> {
    let leader = leader(nodes).and_then(|id| nodes.iter().find(|it| it.member.id == id));
    let mut problems = Vec::new();
    for node in nodes {
        // Skip members that are down, or that already report why they are not following the leader.
        if node.status.is_none() || node.has_diverged() || node.awaited_move().is_some() {
            continue;
        }
        let id = node.member.id;
        let unreached = leader.filter(|leader| {
            let reaches = cluster_status.and_then(|it| it.reaches(METADATA, id, leader.member.id));
            node.has_no_leader() && reaches == Some(false)
        });
        if let Some(leader) = unreached {
            problems.push(format!("{} is cut off from the leader, {}", node.name(), leader.name()));
        } else if cluster_status.is_some_and(|it| it.lags(id)) {
            problems.push(format!("{} is more than 5 s behind", node.name()));
        }
    }
    problems
}

/// Returns the zones in which all members are unresponsive.
fn lost_zones(nodes: &[NodeHealth]) -> impl Iterator<Item = &str> {
    let mut responses: BTreeMap<&str, bool> = BTreeMap::new();
    for node in nodes.iter().filter(|node| !node.member.zone.is_empty()) {
        *responses.entry(&node.member.zone).or_default() |= node.status.is_some() || node.may_run();
    }
    responses.into_iter().filter(|(_, responses)| !responses).map(|(zone, _)| zone)
}

/// Returns the errors reported by members. Identical errors are merged, as in `n1, n2: …`.
fn errors(nodes: &[NodeHealth]) -> Vec<String> {
    let mut alarms = BTreeSet::new();
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for node in nodes {
        for error in node.error_texts() {
            // Strip the suggested fix from an address change error, since it is shown as the hint.
            let read = StatusError::read(error);
            let is_move = read.condition == MemberCondition::AwaitsMove;
            let text = if is_move { read.problem } else { error };
            if let MemberCondition::Alarm { member, kind } = read.condition
                && let Some(raiser) = nodes.iter().find(|it| it.member.id == member)
            {
                // Every member reports the same alarms, so only the one that raised it is named.
                alarms.insert(format!("{} has raised a {kind} alarm", raiser.name()));
            } else {
                all.entry(text.to_owned()).or_default().push(node.name());
            }
        }
    }
    let errors = all.into_iter().map(|(error, names)| format!("{}: {error}", names.join(", ")));
    alarms.into_iter().chain(errors).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_status::Liveness;
    use proto::cause::condition::LOG_DAMAGED;
    use proto::etcdserverpb::Member;
    use proto::etcdserverpb::StatusResponse;
    use proto::trimaranpb::{Keyspace, KeyspacesResponse, Quorums, Shard};

    /// Returns `count` members, of which the first `up` are responding. n1 is the leader.
    fn nodes(count: u64, up: u64) -> Vec<NodeHealth> {
        let node = |id: u64| NodeHealth {
            member: Member {
                id,
                name: format!("n{id}"),
                client_urls: vec![format!("http://n{id}:2379")],
                ..Member::default()
            },
            status: (id <= up).then(|| StatusResponse { leader: 1, ..StatusResponse::default() }),
            misrouted_url: None,
            liveness: Liveness::Unresponsive,
        };
        (1..=count).map(node).collect()
    }

    #[test]
    fn member_awaits_its_vote_while_joining_or_not_yet_a_voter() {
        let awaiting = |joining: &[u64], voters: &[u64]| {
            let mut status = ClusterStatus::new(Vec::new(), Vec::new(), Vec::new());
            let held = Held { group: DEFAULT, leader: 1, voters: voters.into(), ..Held::default() };
            status.add(vec![held], Some(1));
            for id in 1..=3 {
                assert!(!status.is_fully_joined(id), "the member has not reported yet");
                let joining = joining.contains(&id);
                status.add_report(id, KeyspacesResponse { joining, ..Default::default() });
            }
            ClusterHealth::new(nodes(3, 3), "raft", Some(status)).awaiting_vote()
        };
        assert_eq!(awaiting(&[3], &[1]), ["n2", "n3"]);
        assert_eq!(awaiting(&[3], &[1, 2, 3]), ["n3"]);
        assert!(awaiting(&[], &[1, 2, 3]).is_empty());
    }

    /// Returns a status with a single shard assigned to `holders`, and no replica reports.
    fn planned(holders: &[u64]) -> ClusterStatus {
        let shard = Shard { group: 2, nodes: holders.to_vec(), ..Shard::default() };
        let keyspace =
            Keyspace { name: "orders".into(), shards: vec![shard], ..Keyspace::default() };
        ClusterStatus::new(vec![keyspace], Vec::new(), Vec::new())
    }

    /// Like `planned`, but all replicas have reported. The first holder is the leader.
    fn cluster_status(holders: &[u64]) -> ClusterStatus {
        let mut cluster_status = planned(holders);
        for id in holders {
            let held = Held { group: 2, leader: holders[0], ..Held::default() };
            cluster_status.add(vec![held], Some(*id));
        }
        cluster_status
    }

    /// Returns a leader's report with the given voters and reachable voters.
    fn led(group: u64, voters: &[u64], reached: &[u64]) -> Held {
        let voters = voters.to_vec();
        let reached = reached.to_vec();
        Held { group, leader: reached[0], voters, reached, ..Held::default() }
    }

    /// Computes the health, assuming that all responding members agree with the given reports.
    fn judged(
        nodes: Vec<NodeHealth>,
        cluster_status: Option<ClusterStatus>,
    ) -> (HealthState, usize, Vec<String>) {
        let voters = listed_voters(&nodes);
        let responding =
            Vec::from_iter(nodes.iter().filter(|it| it.status.is_some()).map(|it| it.member.id));
        let cluster_status =
            cluster_status.map(|it| it.with_remaining_reports(&voters, &responding));
        let health = ClusterHealth::new(nodes, "raft", cluster_status);
        (health.state, health.spare, health.problems)
    }

    /// Computes the health of a five-member cluster in which only n1 responds, with the given
    /// replicas. `orders` is on n4 and n5.
    fn seen_by_n1(metadata: Held, default: Held) -> ClusterHealth {
        let mut status = planned(&[4, 5]);
        let report = KeyspacesResponse {
            metadata: Some(metadata),
            held: vec![default],
            ..Default::default()
        };
        status.add_report(1, report);
        let mut nodes = nodes(5, 1);
        for node in &mut nodes {
            node.liveness = status.liveness(&node.member);
        }
        ClusterHealth::new(nodes, "raft", Some(status))
    }

    #[test]
    fn a_shard_without_a_report_is_lost_only_if_the_cluster_misses_its_holders() {
        let with = |reached: &[u64]| {
            seen_by_n1(led(METADATA, &[1, 2, 3], reached), led(DEFAULT, &[1, 2, 3], &[1, 2, 3]))
        };
        assert_eq!(with(&[1, 2, 3]).state, HealthState::NoQuorum);
        assert_eq!(with(&[1, 2, 3, 4, 5]).state, HealthState::Unknown);
        // Only the metadata leader expects heartbeats from n4 and n5.
        let health = with(&[2, 1, 3]);
        assert_eq!(health.state, HealthState::Unknown);
        let unknown = "n4 cannot be queried, so its state is unknown";
        assert!(health.problems.contains(&unknown.into()), "{:?}", health.problems);
    }

    #[test]
    fn a_follower_that_reaches_only_its_leader_proves_no_loss_of_the_quorum() {
        let held = |group| led(group, &[1, 2, 3, 4, 5], &[2, 1]);
        let health = seen_by_n1(held(METADATA), held(DEFAULT));
        assert_eq!(health.keyspaces[0].state(), HealthState::Unknown);
    }

    #[test]
    fn two_of_four_voters_can_be_the_quorum_of_a_joint_configuration() {
        let held = |group| Held { reaches_quorum: true, ..led(group, &[1, 2, 3, 4], &[1, 2]) };
        assert_eq!(seen_by_n1(held(METADATA), held(DEFAULT)).keyspaces[0].lost, 0);
    }

    #[test]
    fn a_group_without_a_leader_names_a_removed_voter() {
        let metadata = Held { leader: 0, ..led(METADATA, &[1, 0xb], &[1]) };
        let problems = seen_by_n1(metadata, led(DEFAULT, &[1], &[1])).problems;
        let waits =
            "the metadata group: no quorum is reachable; waiting for b (not in the member list)";
        assert!(problems.contains(&waits.into()), "{problems:?}");
    }

    #[test]
    fn a_healthy_cluster_reports_its_fault_tolerance() {
        for (count, spare) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2)] {
            let all: Vec<u64> = (1..=count).collect();
            let judged = judged(nodes(count, count), Some(cluster_status(&all)));
            assert_eq!(judged, (HealthState::Healthy, spare, Vec::new()), "{count}");
        }
        // Every shard affects the result, not just `default`.
        assert_eq!(judged(nodes(5, 5), Some(cluster_status(&[1, 2, 3]))).1, 1);
    }

    /// Returns the report of a group in a joint configuration, with all `outgoing` and `incoming`
    /// voters running.
    fn changing(group: u64, outgoing: &[u64], incoming: &[u64]) -> Held {
        let mut voters = [outgoing, incoming].concat();
        voters.sort_unstable();
        voters.dedup();
        let majorities = |ids: &[u64]| {
            let needed = ids.len() as u32 / 2 + 1;
            Quorums {
                elect: needed,
                commit: needed,
                members: ids.into(),
                weights: vec![1; ids.len()],
            }
        };
        let joint = vec![majorities(outgoing), majorities(incoming)];
        Held { joint, ..led(group, &voters, &voters) }
    }

    /// Regression test: a shard that was growing from two voters to three was reported to tolerate
    /// one failure, but that failure made it unavailable.
    #[test]
    fn a_change_of_voters_tolerates_only_what_the_old_and_the_new_ones_do() {
        let spare = |outgoing: &[u64], incoming: &[u64]| {
            let mut status = planned(incoming);
            status.add(vec![changing(2, outgoing, incoming)], Some(1));
            judged(nodes(5, 5), Some(status)).1
        };
        assert_eq!(spare(&[1, 2], &[1, 2, 3]), 0);
        assert_eq!(spare(&[1, 2, 3], &[1, 2]), 0);
        assert_eq!(spare(&[1, 2], &[1, 3]), 0);
        assert_eq!(spare(&[1, 2, 3], &[1, 2, 4]), 1);
        assert_eq!(spare(&[1, 2, 3, 4], &[1, 2, 3, 4, 5]), 1);
    }

    /// Regression test: the third member was a voter in every keyspace but not yet in the metadata
    /// group, so losing the first member made the metadata unavailable.
    #[test]
    fn the_metadata_counts_towards_fault_tolerance() {
        let all = [1, 2, 3];
        let with = |metadata: Held| {
            let mut status = ClusterStatus::new(Vec::new(), Vec::new(), Vec::new());
            for id in all {
                let metadata = Some(metadata.clone());
                let held = vec![led(DEFAULT, &all, &all)];
                status.add_report(id, KeyspacesResponse { metadata, held, ..Default::default() });
            }
            ClusterHealth::new(nodes(3, 3), "raft", Some(status))
        };
        assert_eq!(
            with(led(METADATA, &all, &all)).sentence(),
            "healthy: can tolerate 1 member failure"
        );
        // The metadata group used to be skipped if it had the same voters as `default`.
        let behind = with(Held { behind: vec![3], ..led(METADATA, &all, &all) });
        assert_eq!(behind.sentence(), "degraded: cannot tolerate another member failure");
        let full = with(Held { full: vec![3], ..led(METADATA, &all, &all) });
        assert_eq!(full.sentence(), "degraded: cannot tolerate another member failure");
        assert_eq!(full.problems, ["the metadata group: a replica is out of disk space"]);
        for metadata in [led(METADATA, &[1, 2], &all), changing(METADATA, &[1, 2], &all)] {
            let health = with(metadata);
            assert_eq!(health.sentence(), "healthy: cannot tolerate a member failure");
            assert_eq!(health.awaiting_vote(), ["n3"]);
        }
    }

    /// Regression test: the cluster was reported to tolerate one failure because the leader could
    /// reach both followers, even though they rejected each other's certificates.
    #[test]
    fn broken_link_between_followers_reduces_fault_tolerance() {
        let held = |reached: &[u64]| Held { leader: 2, ..led(2, &[1, 2, 3], reached) };
        let mut status = planned(&[1, 2, 3]);
        status.add(vec![held(&[2, 1, 3])], Some(2));
        assert_eq!(judged(nodes(3, 3), Some(status)).1, 1);
        let mut status = planned(&[1, 2, 3]);
        for (id, reached) in [(1, [1, 2].as_slice()), (2, &[2, 1, 3]), (3, &[3, 2])] {
            status.add(vec![held(reached)], Some(id));
        }
        let (state, spare, problems) = judged(nodes(3, 3), Some(status));
        assert_eq!((state, spare, problems.len()), (HealthState::Degraded, 0, 1), "{problems:?}");
    }

    #[test]
    fn a_cluster_is_degraded_until_it_loses_its_quorum() {
        let (state, spare, problems) = judged(nodes(5, 4), Some(cluster_status(&[1, 2, 5])));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        let expected =
            ["default: a replica is missing", "orders: a replica is missing", "n5 is down"];
        assert_eq!(problems, expected);
        let (state, _, problems) = judged(nodes(3, 1), None);
        assert_eq!(state, HealthState::NoQuorum);
        assert_eq!(problems[0], "default: no quorum is reachable");
        // The shard has no quorum, even though most members are up.
        assert_eq!(judged(nodes(5, 3), Some(cluster_status(&[3, 4, 5]))).0, HealthState::NoQuorum);
    }

    /// Regression test: at one end of a broken link, `status` reported that the cluster could
    /// tolerate one failure. Stopping the leader then blocked all writes.
    #[test]
    fn a_cut_link_counts_although_its_other_end_cannot_be_queried() {
        let mut status = planned(&[1, 2, 3]);
        for (id, reached) in [(1, [1, 2].as_slice()), (2, &[2, 1, 3])] {
            status.add(vec![Held { leader: 2, ..led(2, &[1, 2, 3], reached) }], Some(id));
        }
        assert_eq!(Vec::from_iter(status.broken_links()), [(1, 3)]);
        let orders = keyspace::sharded(&status.keyspaces[0], &status, &nodes(3, 2));
        assert_eq!((orders.spare, orders.divided), (0, 1));
    }

    /// Regression test: the leader reported that the cluster could tolerate one failure while the
    /// link between its followers was broken.
    #[test]
    fn a_link_counts_only_if_one_of_its_ends_has_reported_it() {
        let mut status = planned(&[1, 2, 3]);
        for group in [METADATA, DEFAULT, 2] {
            status.add(vec![led(group, &[1, 2, 3], &[1, 2, 3])], Some(1));
        }
        assert!(status.broken_links().is_empty());
        let health = ClusterHealth::new(nodes(3, 1), "raft", Some(status));
        assert_eq!(health.sentence(), "degraded: fault tolerance is unknown");
    }

    /// Computes the health of three responding members. `edit` modifies each member's report, and
    /// `replicas` is the configured replica count of `orders`.
    fn reported(replicas: u32, edit: impl Fn(u64, &mut KeyspacesResponse)) -> ClusterHealth {
        let all = [1, 2, 3];
        let mut status = planned(&all);
        status.keyspaces[0].replicas = replicas;
        for id in all {
            let metadata = Some(led(METADATA, &all, &all));
            let held = vec![led(DEFAULT, &all, &all), led(2, &all, &all)];
            let mut report = KeyspacesResponse { metadata, held, ..Default::default() };
            edit(id, &mut report);
            status.add_report(id, report);
        }
        ClusterHealth::new(nodes(3, 3), "raft", Some(status))
    }

    /// Regression test: the link between n2 and n3 was assumed to work, even though neither member
    /// had reported it.
    #[test]
    fn a_member_that_responds_but_has_not_reported_a_shard_does_not_count() {
        assert_eq!(reported(3, |_, _| ()).spare, 1);
        let health = reported(3, |id, report| report.held.retain(|it| id == 1 || it.group != 2));
        assert_eq!(health.sentence(), "healthy: fault tolerance is unknown");
    }

    #[test]
    fn a_requested_shrink_lowers_the_fault_tolerance_before_it_begins() {
        assert_eq!(reported(2, |_, _| ()).spare, 0);
        // So far, only one member has applied the voter's removal.
        let removal = |id, report: &mut KeyspacesResponse| {
            report.held[0].intended_voters = if id == 2 { 2 } else { 3 };
        };
        assert_eq!(reported(3, removal).spare, 0);
    }

    /// Release 0.1 reports neither the metadata nor joint configurations.
    #[test]
    fn the_fault_tolerance_is_unknown_with_members_of_release_0_1() {
        let health = reported(3, |_, report| report.metadata = None);
        assert_eq!(health.sentence(), "healthy: fault tolerance is unknown");
    }

    /// Regression test: an isolated member reported "no quorum" while the other members were still
    /// serving.
    #[test]
    fn a_member_that_is_cut_off_does_not_declare_the_cluster_down() {
        // A leader does not step down immediately.
        for leader in [0, 1] {
            let held = |group| Held { leader, ..led(group, &[1, 2, 3, 4, 5], &[1]) };
            let health = seen_by_n1(held(METADATA), held(DEFAULT));
            assert!(
                health.sentence().starts_with("unknown: n1 is cut off"),
                "{}",
                health.sentence()
            );
            assert!(health.hint.unwrap().contains("on the machines of n2, n3, n4, n5"));
        }
        let held = |group| Held { leader: 0, ..led(group, &[1, 2], &[1]) };
        let of_two = seen_by_n1(held(METADATA), held(DEFAULT));
        assert_eq!(of_two.state, HealthState::NoQuorum, "n2 has no quorum on its own");
    }

    /// Regression test: with two of three logs damaged, the hint was to wait.
    #[test]
    fn waiting_is_not_advised_if_the_damaged_members_have_no_leader() {
        let mut nodes = nodes(3, 3);
        for node in &mut nodes[..2] {
            node.status.as_mut().unwrap().errors = vec![LOG_DAMAGED.into()];
        }
        assert!(hint(HealthState::NoLeader, &nodes, &[]).unwrap().contains("trimaran doctor"));
    }

    /// Regression test: one of five members could only reach the leader, yet the cluster was
    /// reported to tolerate two failures.
    #[test]
    fn fault_tolerance_considers_every_combination_of_node_failures() {
        let all = [1, 2, 3, 4, 5];
        let with = |cut: &[(u64, u64)]| {
            let mut status = planned(&all);
            for id in all {
                let reaches = |to: &u64| !cut.contains(&(id, *to)) && !cut.contains(&(*to, id));
                let reached: Vec<u64> = all.into_iter().filter(reaches).collect();
                status.add(vec![Held { leader: 1, ..led(2, &all, &reached) }], Some(id));
            }
            assert_eq!(Vec::from_iter(status.broken_links()), cut);
            let (state, spare, _) = judged(nodes(5, 5), Some(status));
            (state, spare)
        };
        assert_eq!(with(&[(2, 5), (3, 5), (4, 5)]), (HealthState::Degraded, 1));
        // In any set of three members, one can reach the other two.
        assert_eq!(with(&[(2, 3), (4, 5)]), (HealthState::Healthy, 2));
    }

    /// Regression test: "no quorum" was reported when a shard was assigned to two new members that
    /// did not have its data yet.
    #[test]
    fn a_moving_shard_is_judged_by_its_current_voters() {
        let mut cluster_status = planned(&[1, 4, 5]);
        cluster_status.add(vec![led(2, &[1, 2, 3], &[1, 2, 3])], Some(1));
        assert_eq!(
            judged(nodes(5, 5), Some(cluster_status)),
            (HealthState::Healthy, 1, Vec::new())
        );
        // A member that was added but has not started is not a voter yet.
        let mut joining = nodes(5, 3);
        joining[3..].iter_mut().for_each(|node| node.member.name.clear());
        joining[3..].iter_mut().for_each(|node| node.member.client_urls.clear());
        let (state, spare, problems) = judged(joining, Some(self::cluster_status(&[1, 2, 3])));
        assert_eq!((state, spare, problems.len()), (HealthState::Degraded, 1, 2), "{problems:?}");
    }

    /// Regression test: members that had not yet published their client URLs were treated as down.
    #[test]
    fn a_member_without_a_url_is_unknown_until_others_report_it() {
        let mut young = nodes(3, 1);
        young[1..].iter_mut().for_each(|node| node.member.client_urls.clear());
        assert_eq!(judged(young.clone(), None).0, HealthState::Unknown);
        let mut cluster_status = ClusterStatus::new(Vec::new(), Vec::new(), Vec::new());
        for group in [METADATA, DEFAULT] {
            cluster_status.add(vec![led(group, &[1, 2, 3], &[2, 1, 3])], Some(1));
        }
        let (state, spare, problems) = judged(young, Some(cluster_status));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        assert_eq!(problems[0], "n2 has no known client URL");
    }

    #[test]
    fn non_voting_replica_does_not_count_towards_fault_tolerance() {
        let mut cluster_status = cluster_status(&[1, 2, 3]);
        let non_voting = |non_voting| Held { non_voting, ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![non_voting(false)], Some(1));
        cluster_status.add(vec![non_voting(true)], Some(3));
        let (state, spare, problems) = judged(nodes(3, 3), Some(cluster_status));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        assert_eq!(problems, ["orders: a replica is missing"]);
    }

    /// Regression test: two of three disks were stalled and all writes blocked, yet the cluster was
    /// reported to tolerate one failure.
    #[test]
    fn node_with_a_stalled_disk_does_not_count_towards_fault_tolerance() {
        let with = |stalled: &[u64]| {
            let mut cluster_status = cluster_status(&[1, 2, 3]);
            let held =
                |group| Held { stalled: stalled.to_vec(), ..led(group, &[1, 2, 3], &[1, 2, 3]) };
            cluster_status.add(vec![held(DEFAULT), held(2)], Some(1));
            let mut nodes = nodes(3, 3);
            for id in stalled {
                let status = nodes[*id as usize - 1].status.as_mut().expect("the member responded");
                status.errors = vec!["the disk has not answered for 12 s".into()];
            }
            judged(nodes, Some(cluster_status))
        };
        let status = "the disk has not answered for 12 s";
        assert_eq!(with(&[3]), (HealthState::Degraded, 0, vec![format!("n3: {status}")]));
        // The other members can make progress without the leader's disk.
        assert_eq!(with(&[1]), (HealthState::Degraded, 0, vec![format!("n1: {status}")]));
        let (state, _, problems) = with(&[2, 3]);
        let stalled = ["default", "orders"].map(|name| {
            format!("{name}: too many disks are stalled or unreadable to complete a write")
        });
        assert_eq!((state, &problems[..2]), (HealthState::NoQuorum, &stalled[..]));
        assert_eq!(problems[2..], [format!("n2, n3: {status}")]);
    }

    /// Regression test: a member that could send to the leader but not receive from it counted
    /// towards fault tolerance while the cluster was idle.
    #[test]
    fn node_without_a_leader_does_not_count_towards_fault_tolerance() {
        let mut nodes = nodes(3, 3);
        nodes[1].status = Some(StatusResponse::default());
        assert_eq!(judged(nodes, Some(cluster_status(&[1, 2, 3]))).1, 0);
    }

    /// Regression test: a member with a backlog of 42 writes of 100 kB on a 50 kB/s link counted
    /// towards fault tolerance.
    #[test]
    fn lagging_node_does_not_count_towards_fault_tolerance() {
        let mut cluster_status = cluster_status(&[1, 2, 3]);
        let held = Held { behind: vec![3], ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![held], Some(1));
        let (state, spare, problems) = judged(nodes(3, 3), Some(cluster_status));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        assert_eq!(problems, ["orders: a replica is lagging", "n3 is more than 5 s behind"]);
    }

    /// Regression test: the cluster was reported to tolerate one failure while one disk was full,
    /// but losing another node blocked writes.
    #[test]
    fn node_with_a_full_disk_does_not_count_towards_fault_tolerance() {
        let mut cluster_status = cluster_status(&[1, 2, 3]);
        let held = Held { full: vec![3], behind: vec![3], ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![held], Some(1));
        let (state, spare, problems) = judged(nodes(3, 3), Some(cluster_status));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        assert_eq!(
            problems,
            ["orders: a replica is out of disk space", "n3 is more than 5 s behind"]
        );
    }

    #[test]
    fn an_unreachable_leader_counts_as_no_leader() {
        let mut nodes = nodes(3, 3);
        nodes[0].status = None;
        let (state, _, problems) = judged(nodes, Some(cluster_status(&[1, 2, 3])));
        assert_eq!(state, HealthState::NoLeader);
        assert_eq!(problems[0], "default: no leader; waiting for n1");
        assert!(problems.contains(&"orders: no leader".into()), "{problems:?}");
    }

    #[test]
    fn shard_that_rejects_writes_makes_the_cluster_read_only() {
        let mut cluster_status = planned(&[1, 2, 3]);
        let full = Held { read_only: true, ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![full], Some(1));
        let (state, _, problems) = judged(nodes(3, 3), Some(cluster_status));
        let expected = vec!["orders: writes that need more space are rejected".to_owned()];
        assert_eq!((state, problems), (HealthState::ReadOnly, expected));
    }

    #[test]
    fn a_sealed_shard_is_read_only_and_a_lock_delay_is_a_problem() {
        let with = |change: fn(Held) -> Held| {
            let mut status = planned(&[1, 2, 3]);
            let group = status.keyspaces[0].shards[0].group;
            status.add(vec![change(led(group, &[1, 2, 3], &[1, 2, 3]))], Some(1));
            judged(nodes(3, 3), Some(status))
        };
        let paused = "orders: writes are paused while data is copied to new shards";
        assert_eq!(
            with(|it| Held { paused: true, ..it }),
            (HealthState::ReadOnly, 1, vec![paused.into()])
        );
        let delayed = "orders: locks cannot be acquired for up to 1m30s because of a recent restore or \
             recovery";
        assert_eq!(
            with(|it| Held { lock_delay_ms: 89_001, ..it }),
            (HealthState::Degraded, 1, vec![delayed.into()])
        );
    }

    #[test]
    fn flexible_quorums_of_an_old_cluster_permit_no_failure() {
        let all = [1, 2, 3, 4, 5];
        let quorums = Quorums { elect: 4, commit: 2, members: all.into(), weights: vec![1; 5] };
        let mut status = ClusterStatus::new(Vec::new(), Vec::new(), Vec::new());
        let held = Held { quorums: Some(quorums), ..led(DEFAULT, &all, &all) };
        status.add(vec![Held { group: METADATA, ..held.clone() }, held], Some(1));
        let status = status.with_remaining_reports(&all, &all);
        let health = ClusterHealth::new(nodes(5, 5), "paxos", Some(status));
        assert_eq!((health.state, health.spare), (HealthState::Healthy, 0));
    }

    #[test]
    fn hint_never_suggests_unsafe_recovery() {
        for up in 0..=3 {
            let hint = ClusterHealth::new(nodes(3, up), "raft", None).hint.unwrap_or_default();
            assert!(!hint.contains("recover"), "{hint}");
        }
        assert_eq!(ClusterHealth::new(nodes(3, 1), "raft", None).hint, Some("start n2, n3".into()));
    }

    /// Regression test: a group was stuck in a joint configuration, and the only hint was to wait.
    #[test]
    fn hint_names_the_unresponsive_member_of_a_leaderless_group() {
        let hint = hint(HealthState::NoLeader, &nodes(3, 2), &[]);
        assert_eq!(hint, Some("start n3, then run: trimaran status --wait".into()));
    }

    /// Regression test: three members that all advertised `localhost` were reported as healthy,
    /// even though two of them were down.
    #[test]
    fn health_is_unknown_if_client_urls_lead_to_another_member() {
        let mut nodes = nodes(3, 1);
        for node in &mut nodes[1..] {
            node.misrouted_url = Some("http://localhost:2379".into());
        }
        let health = ClusterHealth::new(nodes, "raft", None);
        assert_eq!(health.state, HealthState::Unknown);
        let status = "n3 cannot be queried: from this machine, http://localhost:2379 points to another \
             member";
        assert!(health.problems.contains(&status.into()), "{:?}", health.problems);
        let hint = health.hint.unwrap_or_default();
        assert!(hint.starts_with("start n2 with --advertise-client-urls"), "{hint}");
    }

    #[test]
    fn an_error_of_several_members_is_listed_once() {
        let mut nodes = nodes(3, 3);
        for node in &mut nodes[..2] {
            let status = node.status.as_mut().expect("the member responded");
            status.errors = vec!["memberID:3 alarm:NOSPACE".into(), "oops".into()];
        }
        let (state, _, problems) = judged(nodes, Some(cluster_status(&[1])));
        assert_eq!(state, HealthState::Degraded);
        assert_eq!(problems, ["n3 has raised a NOSPACE alarm", "n1, n2: oops"]);
    }

    /// Regression test: `status` reported an outage, although every key was writable.
    #[test]
    fn new_shards_without_a_quorum_only_degrade_the_cluster() {
        let health_with = |name: &str| {
            let mut status = planned(&[3]);
            status.keyspaces[0].name = name.into();
            let status = status.with_remaining_reports(&[1, 2, 3], &[1, 2]);
            ClusterHealth::new(nodes(3, 2), "raft", Some(status))
        };
        assert_eq!(health_with("orders").state, HealthState::NoQuorum);
        let health = health_with("orders+new");
        assert_eq!(health.state, HealthState::Degraded);
        assert!(health.hint.unwrap().ends_with("trimaran keyspace cancel orders"));
    }

    /// Regression test: `status` listed a standby among three members, yet tolerated a failure.
    #[test]
    fn a_standby_that_has_just_become_a_voter_is_shown_as_one() {
        let role = |voters: &[u64]| {
            let mut nodes = nodes(3, 3);
            nodes[2].member.is_standby = true;
            let mut status = ClusterStatus::new(Vec::new(), Vec::new(), Vec::new());
            status.add(vec![led(DEFAULT, voters, voters)], Some(1));
            let health = ClusterHealth::new(nodes, "raft", Some(status));
            health.summarize(&health.nodes[2]).role.word()
        };
        assert_eq!([role(&[1, 2]), role(&[1, 2, 3])], ["standby", "voter"]);
    }
}
