//! Derives a cluster's health and remaining fault tolerance from the status of its members. Uses `address`,
//! `cluster_status`, `size` and `upgrade`.

mod clusters;
pub mod exposure;
mod keyspace;
mod node;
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
use std::collections::BTreeMap;

/// What to do if the members of two clusters are mixed up.
pub const SPLIT_REMEDY: &str = "save a snapshot of each cluster, stop the members of the one that you do not keep \
 (after recover quorum: the old one), and remove their addresses from all clients";

/// What to do if the member list comes from a member that has stopped serving.
pub const INCOMPLETE_REMEDY: &str = "repeat the command with --endpoints of another member";

/// The health of a cluster.
pub struct ClusterHealth {
    /// The overall state.
    pub state: HealthState,
    /// How many arbitrary nodes can fail with the metadata and all shards still writable.
    pub spare: usize,
    /// The upper bound of `spare`, which assumes that every unreported voter and link works.
    pub spare_at_best: usize,
    /// The problems, the worst first.
    pub problems: Vec<String>,
    /// The suggested remedy.
    pub hint: Option<String>,
    /// Whether authentication is enabled, if known.
    pub has_users: Option<bool>,
    /// How far an upgrade is, if known.
    pub upgrade: Option<Upgrade>,
    /// The addresses that answer for each cluster, if there is more than one.
    pub clusters: BTreeMap<String, Vec<String>>,
    /// The name of the member that provided the member list, if it has stopped serving.
    pub stale_source: Option<String>,
    /// Every member.
    pub nodes: Vec<NodeHealth>,
    /// Every keyspace, `default` first.
    pub keyspaces: Vec<KeyspaceHealth>,
    /// The metadata group, if it has no leader.
    pub leaderless_metadata: Option<KeyspaceHealth>,
    /// The status of the shards; `None` if no member could report it.
    pub cluster_status: Option<ClusterStatus>,
    /// Set if the members that respond are cut off from the rest of the cluster.
    pub cut_off: Option<CutOff>,
    /// What is known to work in the metadata group and in each shard.
    pub groups: Vec<Group>,
}

/// The members that respond reach no leader, and the others could have a quorum without them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CutOff {
    /// The names of the members that respond.
    pub responding: Vec<String>,
    /// The names of the voters that do not.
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

    /// Names the members that are cut off, as in `n1 is cut off`.
    pub fn subject(&self) -> String {
        let verb = if self.responding.len() == 1 { "is" } else { "are" };
        format!("{} {verb} cut off", self.responding.join(", "))
    }

    /// States both explanations, because the reports fit either.
    pub fn problem(&self) -> String {
        let others = self.others.join(", ");
        format!("{} from {others}, which may be down or may be serving clients", self.subject())
    }

    /// How to find out which of them is true.
    pub fn remedy(&self) -> String {
        format!(
            "run trimaran status on the machines of {}; start those that are stopped, and check the network to the others",
            self.others.join(", ")
        )
    }
}

impl ClusterHealth {
    /// `protocol` is the consensus protocol of `default`.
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
            // Other faults of its voters show in `default`, or in the lines about the members.
            problems.push(format!("{}: a replica has no disk space", metadata.name));
        }
        let metadata = is_leaderless.then_some(metadata);
        problems.extend(lost_zones(&nodes).map(|zone| format!("no member in zone {zone} answers")));
        problems.extend(nodes.iter().filter_map(NodeHealth::trouble));
        problems.extend(left_behind(&nodes, cluster_status.as_ref()));
        problems.extend(errors(&nodes));
        let is_stale = cluster_status.as_ref().is_none_or(|it| it.is_stale);
        if cluster_status.is_none() {
            problems.push("the status of the other keyspaces is unknown".into());
        } else if is_stale && metadata.is_none() {
            problems.push("no member can confirm that its list of keyspaces is current".into());
        }
        // Scripts wait for a healthy cluster before the first bootstrap.
        let locked =
            cluster_status.as_ref().and_then(AwaitedBootstrap::find).filter(|it| it.are_acls_lost);
        problems.extend(locked.as_ref().map(|it| it.problem().into()));
        let least = if is_stale || metadata.is_some() || cut_off.is_some() {
            HealthState::Unknown
        } else if problems.is_empty() {
            HealthState::Healthy
        } else {
            HealthState::Degraded
        };
        let state = keyspaces.iter().map(KeyspaceHealth::state).fold(least, HealthState::max);
        let move_remedy = nodes.iter().find_map(|it| it.awaited_move()?.remedy);
        let hint = match (locked, move_remedy, &cut_off) {
            (_, Some(remedy), _) => Some(remedy.to_owned()),
            (_, _, Some(cut_off)) => Some(cut_off.remedy()),
            (Some(locked), ..) if state == HealthState::Degraded => Some(locked.remedy),
            _ => hint(state, &nodes, cluster_status.as_ref().map_or(&[], |it| &it.drained)),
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

    /// Adds the addresses at which each cluster responds. More than one outweighs every other problem.
    pub fn with_clusters(mut self, responders: &[Responder]) -> Self {
        let clusters = clusters::addresses_by_cluster(responders);
        if clusters.len() > 1 {
            self.state = HealthState::Split;
            self.hint = Some(SPLIT_REMEDY.into());
            self.clusters = clusters;
            self.problems.insert(0, self.split().unwrap_or_default());
        }
        self
    }

    /// Records which member provided the member list. One that has stopped serving learns of no membership changes,
    /// so the cluster may have members that were not queried.
    pub fn with_member_list_from(mut self, id: u64) -> Self {
        let source = self.nodes.iter().find(|node| node.member.id == id && node.has_diverged());
        self.stale_source = source.map(NodeHealth::name);
        if let Some(problem) = self.incomplete_view() {
            self.problems.insert(0, problem);
            self.hint = Some(INCOMPLETE_REMEDY.into());
        }
        self
    }

    /// Why the member list may be incomplete, if it may.
    pub fn incomplete_view(&self) -> Option<String> {
        let name = self.stale_source.as_ref()?;
        Some(format!(
            "this view may be incomplete: the member list comes from {name}, which has stopped serving"
        ))
    }

    /// Names the clusters and their addresses, if there is more than one.
    pub fn split(&self) -> Option<String> {
        let each = self.clusters.iter().map(|(id, at)| format!("{id} at {}", at.join(", ")));
        let count = self.clusters.len();
        let each = each.collect::<Vec<_>>().join("; ");
        (count > 1).then(|| format!("{count} clusters respond: {each}"))
    }

    /// Whether the cluster is open or closed, and what its listeners give to callers without credentials.
    pub fn exposure(&self) -> ClusterExposure {
        ClusterExposure::new(&self.nodes, self.cluster_status.as_ref(), self.has_users)
    }

    /// The names of the members that are not known to vote wherever they should, and the ids of removed ones that still
    /// vote. At cluster version 1 the list of members is ahead of the groups.
    pub fn awaiting_vote(&self) -> Vec<String> {
        let Some(status) = &self.cluster_status else { return Vec::new() };
        let groups = || [METADATA, DEFAULT].into_iter().filter_map(|group| status.of(group));
        let awaits = |node: &&NodeHealth| {
            let id = node.member.id;
            let lacks_vote = |held: &Held| {
                !held.voters.is_empty() && !held.voters.contains(&id)
                    || held.joint.iter().any(|it| !it.members.contains(&id))
            };
            !status.has_its_votes(id) || node.votes() && groups().any(lacks_vote)
        };
        let mut removed = std::collections::BTreeSet::from_iter(groups().flat_map(|it| &it.voters));
        removed.retain(|id| self.nodes.iter().all(|node| node.member.id != **id));
        let names = self.nodes.iter().filter(awaits).map(NodeHealth::name);
        names.chain(removed.iter().map(|id| format!("{id:x}"))).collect()
    }

    /// Whether [`Self::spare`] could be higher, because some voter has not reported its replica.
    pub const fn may_have_more_spare(&self) -> bool {
        self.spare_at_best > self.spare
    }

    /// Whether the metadata and all shards are known to stay writable if these members fail together.
    pub fn survives(&self, is_lost: impl Fn(u64) -> bool) -> bool {
        self.groups.iter().all(|group| group.survives(|node| is_lost(node.0)))
    }

    /// The leader of `default`, if it answers or other members hear it.
    pub fn leader(&self) -> Option<u64> {
        leader(&self.nodes)
    }
}

/// The first remedy to try. It never risks data: unsafe recovery is only for an operator who knows that the loss is
/// permanent.
fn hint(state: HealthState, nodes: &[NodeHealth], drained: &[u64]) -> Option<String> {
    let silent =
        |node: &&NodeHealth| node.status.is_none() && !node.has_no_usable_url() && !node.may_run();
    let silent: Vec<&NodeHealth> = nodes.iter().filter(silent).collect();
    let names: Vec<String> = silent.iter().map(|node| node.name()).collect();
    let access_hint = nodes.iter().find_map(NodeHealth::access_hint);
    let has_damaged_log = nodes.iter().any(|it| it.reports(MemberCondition::LogDamaged));
    Some(match (state, silent.as_slice()) {
        (HealthState::Healthy, _) => {
            let node = nodes.iter().find(|it| it.member.is_offline)?;
            format!("trimaran member activate {}, when its maintenance is done", node.argument())
        }
        (HealthState::Unknown | HealthState::Degraded, []) if access_hint.is_some() => {
            return access_hint;
        }
        (HealthState::NoQuorum, [_, ..]) => format!("start {}", names.join(", ")),
        // During a change of its voters, a group needs more of them than a majority of the listed ones.
        (HealthState::NoLeader | HealthState::Unknown, [_, ..]) => {
            format!("start {}, then: trimaran status --wait", names.join(", "))
        }
        (HealthState::NoLeader | HealthState::Unknown, []) if !has_damaged_log => {
            "trimaran status --wait".into()
        }
        (HealthState::Degraded, [one, ..])
            if one.member.is_offline || drained.contains(&one.member.id) =>
        {
            format!("start {}, then: trimaran member activate {}", one.name(), one.argument())
        }
        (HealthState::Degraded, [one, ..]) if one.member.is_dead && one.member.is_standby => {
            format!(
                "start {}, or let the cluster replace what is down: trimaran events",
                names.join(", ")
            )
        }
        (HealthState::Degraded, [one, ..]) => format!(
            "start {}; if it is permanently lost: trimaran member remove {:x}",
            one.name(),
            one.member.id
        ),
        _ => "trimaran doctor".into(),
    })
}

/// The members that respond, but have lost the leader or do not keep up with it.
fn left_behind(nodes: &[NodeHealth], cluster_status: Option<&ClusterStatus>) -> Vec<String> {
    let leader = leader(nodes).and_then(|id| nodes.iter().find(|it| it.member.id == id));
    let mut problems = Vec::new();
    for node in nodes {
        // These say themselves why they do not follow.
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

/// The zones in which every member is silent.
fn lost_zones(nodes: &[NodeHealth]) -> impl Iterator<Item = &str> {
    let mut answers: BTreeMap<&str, bool> = BTreeMap::new();
    for node in nodes.iter().filter(|node| !node.member.zone.is_empty()) {
        *answers.entry(&node.member.zone).or_default() |= node.status.is_some() || node.may_run();
    }
    answers.into_iter().filter(|(_, answers)| !answers).map(|(zone, _)| zone)
}

/// The errors that members report, grouped by text: `n1, n2: …`.
fn errors(nodes: &[NodeHealth]) -> Vec<String> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for node in nodes {
        for error in node.error_texts() {
            // The remedy for a move becomes the hint.
            let read = StatusError::read(error);
            let is_move = read.condition == MemberCondition::AwaitsMove;
            let mut named = if is_move { read.problem } else { error }.to_owned();
            if let MemberCondition::Alarm { member, kind } = read.condition
                && let Some(raiser) = nodes.iter().find(|it| it.member.id == member)
            {
                named = format!("{} alarm:{kind}", raiser.name());
            }
            all.entry(named).or_default().push(node.name());
        }
    }
    all.into_iter().map(|(error, names)| format!("{}: {error}", names.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_status::Liveness;
    use proto::cause::condition::LOG_DAMAGED;
    use proto::etcdserverpb::Member;
    use proto::etcdserverpb::StatusResponse;
    use proto::trimaranpb::{Keyspace, KeyspacesResponse, Quorums, Shard};

    /// `count` members, of which the first `up` respond; n1 leads.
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
            liveness: Liveness::Silent,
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
                assert!(!status.has_its_votes(id), "it has not reported");
                let joining = joining.contains(&id);
                status.add_report(id, KeyspacesResponse { joining, ..Default::default() });
            }
            ClusterHealth::new(nodes(3, 3), "raft", Some(status)).awaiting_vote()
        };
        assert_eq!(awaiting(&[3], &[1]), ["n2", "n3"]);
        assert_eq!(awaiting(&[3], &[1, 2, 3]), ["n3"]);
        assert!(awaiting(&[], &[1, 2, 3]).is_empty());
    }

    /// A keyspace with one shard that is assigned to `holders`.
    fn planned(holders: &[u64]) -> ClusterStatus {
        let shard = Shard { group: 2, nodes: holders.to_vec(), ..Shard::default() };
        let keyspace =
            Keyspace { name: "orders".into(), shards: vec![shard], ..Keyspace::default() };
        ClusterStatus::new(vec![keyspace], Vec::new(), Vec::new())
    }

    /// The same, with all replicas reported; the first holder leads.
    fn cluster_status(holders: &[u64]) -> ClusterStatus {
        let mut cluster_status = planned(holders);
        for id in holders {
            let held = Held { group: 2, leader: holders[0], ..Held::default() };
            cluster_status.add(vec![held], Some(*id));
        }
        cluster_status
    }

    /// A leader's report of the voters of a group, and of those that it reaches.
    fn led(group: u64, voters: &[u64], reached: &[u64]) -> Held {
        let voters = voters.to_vec();
        let reached = reached.to_vec();
        Held { group, leader: reached[0], voters, reached, ..Held::default() }
    }

    /// The verdict if the members that respond agree with these reports.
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

    /// Five members, of which only n1 answers, with these replicas. n4 and n5 hold `orders`.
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
        // Only the leader of the metadata expects heartbeats from n4 and n5.
        let health = with(&[2, 1, 3]);
        assert_eq!(health.state, HealthState::Unknown);
        let unknown = "n4 cannot be queried, and it is unknown whether it runs";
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
        let waits = "the metadata: no quorum is reachable; it waits for b (not in the member list)";
        assert!(problems.contains(&waits.into()), "{problems:?}");
    }

    #[test]
    fn a_healthy_cluster_reports_its_fault_tolerance() {
        for (count, spare) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2)] {
            let all: Vec<u64> = (1..=count).collect();
            let judged = judged(nodes(count, count), Some(cluster_status(&all)));
            assert_eq!(judged, (HealthState::Healthy, spare, Vec::new()), "{count}");
        }
        // Each shard counts, not only `default`.
        assert_eq!(judged(nodes(5, 5), Some(cluster_status(&[1, 2, 3]))).1, 1);
    }

    /// A report of a group that changes from the `outgoing` to the `incoming` voters, which all run.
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

    /// While a shard grew from two voters to three, "any one node can be lost" was said, and that loss stopped it.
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

    /// The third member voted in all keyspaces, but not yet in the metadata, which the loss of the first one stopped.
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
        assert_eq!(with(led(METADATA, &all, &all)).sentence(), "healthy: any one node can be lost");
        // The metadata was skipped whenever `default` had the same voters.
        let behind = with(Held { behind: vec![3], ..led(METADATA, &all, &all) });
        assert_eq!(behind.sentence(), "degraded: no node can be lost");
        let full = with(Held { full: vec![3], ..led(METADATA, &all, &all) });
        assert_eq!(full.sentence(), "degraded: no node can be lost");
        assert_eq!(full.problems, ["the metadata: a replica has no disk space"]);
        for metadata in [led(METADATA, &[1, 2], &all), changing(METADATA, &[1, 2], &all)] {
            let health = with(metadata);
            assert_eq!(health.sentence(), "healthy: no node can be lost");
            assert_eq!(health.awaiting_vote(), ["n3"]);
        }
    }

    /// The leader heard both others, which refused each other's certificates: "any one node can be lost".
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
        // The shard is lost, though most members are there.
        assert_eq!(judged(nodes(5, 3), Some(cluster_status(&[3, 4, 5]))).0, HealthState::NoQuorum);
    }

    /// At one end of the cut link, "any one node can be lost" was said. Stopping the leader then ended all writes.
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

    /// The leader said "any one node can be lost" while the link between its followers was cut.
    #[test]
    fn a_link_counts_only_if_one_of_its_ends_has_reported_it() {
        let mut status = planned(&[1, 2, 3]);
        for group in [METADATA, DEFAULT, 2] {
            status.add(vec![led(group, &[1, 2, 3], &[1, 2, 3])], Some(1));
        }
        assert!(status.broken_links().is_empty());
        let health = ClusterHealth::new(nodes(3, 1), "raft", Some(status));
        assert_eq!(health.sentence(), "degraded: it is unknown whether a node can be lost");
    }

    /// Three members, which all respond. `edit` changes the report of each, and `orders` wants so many replicas.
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

    /// The link between n2 and n3 counted as working, although neither had reported it.
    #[test]
    fn a_member_that_responds_but_has_not_reported_a_shard_does_not_count() {
        assert_eq!(reported(3, |_, _| ()).spare, 1);
        let health = reported(3, |id, report| report.held.retain(|it| id == 1 || it.group != 2));
        assert_eq!(health.sentence(), "healthy: it is unknown whether a node can be lost");
    }

    #[test]
    fn a_requested_shrink_lowers_the_fault_tolerance_before_it_begins() {
        assert_eq!(reported(2, |_, _| ()).spare, 0);
        // Only one member has applied the removal of a voter so far.
        let removal = |id, report: &mut KeyspacesResponse| {
            report.held[0].intended_voters = if id == 2 { 2 } else { 3 };
        };
        assert_eq!(reported(3, removal).spare, 0);
    }

    /// Release 0.1 reports neither the metadata nor joint configurations.
    #[test]
    fn the_fault_tolerance_is_unknown_with_members_of_release_0_1() {
        let health = reported(3, |_, report| report.metadata = None);
        assert_eq!(health.sentence(), "healthy: it is unknown whether a node can be lost");
    }

    /// It said "no quorum: some or all keys cannot be written" while the others served.
    #[test]
    fn a_member_that_is_cut_off_does_not_declare_the_cluster_down() {
        // A leader takes a moment to step down.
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
        assert_eq!(of_two.state, HealthState::NoQuorum, "n2 cannot serve alone");
    }

    /// Two of three logs were damaged, and the advice was to wait.
    #[test]
    fn waiting_is_not_advised_if_the_damaged_members_have_no_leader() {
        let mut nodes = nodes(3, 3);
        for node in &mut nodes[..2] {
            node.status.as_mut().unwrap().errors = vec![LOG_DAMAGED.into()];
        }
        assert!(hint(HealthState::NoLeader, &nodes, &[]).unwrap().contains("trimaran doctor"));
    }

    /// One of five reached only the leader, and "any 2 nodes can be lost" was said.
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
        // Of any three, one reaches the two others.
        assert_eq!(with(&[(2, 3), (4, 5)]), (HealthState::Healthy, 2));
    }

    /// Two nodes that joined were to hold a shard of which they had nothing yet: "no quorum".
    #[test]
    fn a_moving_shard_is_judged_by_its_current_voters() {
        let mut cluster_status = planned(&[1, 4, 5]);
        cluster_status.add(vec![led(2, &[1, 2, 3], &[1, 2, 3])], Some(1));
        assert_eq!(
            judged(nodes(5, 5), Some(cluster_status)),
            (HealthState::Healthy, 1, Vec::new())
        );
        // A member that was added but has not started does not vote yet.
        let mut joining = nodes(5, 3);
        joining[3..].iter_mut().for_each(|node| node.member.name.clear());
        joining[3..].iter_mut().for_each(|node| node.member.client_urls.clear());
        let (state, spare, problems) = judged(joining, Some(self::cluster_status(&[1, 2, 3])));
        assert_eq!((state, spare, problems.len()), (HealthState::Degraded, 1, 2), "{problems:?}");
    }

    /// Members that had not yet published their client URLs counted as lost.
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

    /// Two of three disks had hung, no write succeeded, and "any one node can be lost" was said.
    #[test]
    fn node_with_a_stalled_disk_does_not_count_towards_fault_tolerance() {
        let with = |stalled: &[u64]| {
            let mut cluster_status = cluster_status(&[1, 2, 3]);
            let held =
                |group| Held { stalled: stalled.to_vec(), ..led(group, &[1, 2, 3], &[1, 2, 3]) };
            cluster_status.add(vec![held(DEFAULT), held(2)], Some(1));
            let mut nodes = nodes(3, 3);
            for id in stalled {
                let status = nodes[*id as usize - 1].status.as_mut().expect("it answers");
                status.errors = vec!["the disk has not answered for 12 s".into()];
            }
            judged(nodes, Some(cluster_status))
        };
        let status = "the disk has not answered for 12 s";
        assert_eq!(with(&[3]), (HealthState::Degraded, 0, vec![format!("n3: {status}")]));
        // The others do without the disk of a leader.
        assert_eq!(with(&[1]), (HealthState::Degraded, 0, vec![format!("n1: {status}")]));
        let (state, _, problems) = with(&[2, 3]);
        let stalled = ["default", "orders"].map(|name| {
            format!("{name}: too many disks are stalled or unreadable to complete a write")
        });
        assert_eq!((state, &problems[..2]), (HealthState::NoQuorum, &stalled[..]));
        assert_eq!(problems[2..], [format!("n2, n3: {status}")]);
    }

    /// A member that the leader heard, but that heard nothing itself, counted as a spare while nobody wrote.
    #[test]
    fn node_without_a_leader_does_not_count_towards_fault_tolerance() {
        let mut nodes = nodes(3, 3);
        nodes[1].status = Some(StatusResponse::default());
        assert_eq!(judged(nodes, Some(cluster_status(&[1, 2, 3]))).1, 0);
    }

    /// One member had 42 writes of 100 kB to get over a link of 50 kB/s, and counted as a spare.
    #[test]
    fn lagging_node_does_not_count_towards_fault_tolerance() {
        let mut cluster_status = cluster_status(&[1, 2, 3]);
        let held = Held { behind: vec![3], ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![held], Some(1));
        let (state, spare, problems) = judged(nodes(3, 3), Some(cluster_status));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        assert_eq!(
            problems,
            ["orders: a replica lacks recent writes", "n3 is more than 5 s behind"]
        );
    }

    /// "any one node can be lost" was said while one disk was full, and the loss of another node stopped writes.
    #[test]
    fn node_with_a_full_disk_does_not_count_towards_fault_tolerance() {
        let mut cluster_status = cluster_status(&[1, 2, 3]);
        let held = Held { full: vec![3], behind: vec![3], ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![held], Some(1));
        let (state, spare, problems) = judged(nodes(3, 3), Some(cluster_status));
        assert_eq!((state, spare), (HealthState::Degraded, 0));
        assert_eq!(problems, ["orders: a replica has no disk space", "n3 is more than 5 s behind"]);
    }

    #[test]
    fn an_unreachable_leader_counts_as_no_leader() {
        let mut nodes = nodes(3, 3);
        nodes[0].status = None;
        let (state, _, problems) = judged(nodes, Some(cluster_status(&[1, 2, 3])));
        assert_eq!(state, HealthState::NoLeader);
        assert_eq!(problems[0], "default: no leader; it waits for n1");
        assert!(problems.contains(&"orders: no leader".into()), "{problems:?}");
    }

    #[test]
    fn shard_that_rejects_writes_makes_the_cluster_read_only() {
        let mut cluster_status = planned(&[1, 2, 3]);
        let full = Held { read_only: true, ..led(2, &[1, 2, 3], &[1, 2, 3]) };
        cluster_status.add(vec![full], Some(1));
        let (state, _, problems) = judged(nodes(3, 3), Some(cluster_status));
        let expected = vec!["orders: writes that need space are refused".to_owned()];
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
        let paused = "orders: writes are paused for a copy into new shards";
        assert_eq!(
            with(|it| Held { paused: true, ..it }),
            (HealthState::ReadOnly, 1, vec![paused.into()])
        );
        let delayed =
            "orders: no lock is granted for up to 1m30s more, after a restore or recovery";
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
            assert!(!hint.contains("unsafe"), "{hint}");
        }
        assert_eq!(ClusterHealth::new(nodes(3, 1), "raft", None).hint, Some("start n2, n3".into()));
    }

    /// The group was stuck in a joint configuration, and the only advice was to wait.
    #[test]
    fn hint_names_the_silent_member_of_a_group_without_a_leader() {
        let hint = hint(HealthState::NoLeader, &nodes(3, 2), &[]);
        assert_eq!(hint, Some("start n3, then: trimaran status --wait".into()));
    }

    /// Three members that all said `localhost` were taken for healthy with two of them dead.
    #[test]
    fn health_is_unknown_if_client_urls_lead_to_another_member() {
        let mut nodes = nodes(3, 1);
        for node in &mut nodes[1..] {
            node.misrouted_url = Some("http://localhost:2379".into());
        }
        let health = ClusterHealth::new(nodes, "raft", None);
        assert_eq!(health.state, HealthState::Unknown);
        let status =
            "n3 cannot be queried: from here, http://localhost:2379 leads to another member";
        assert!(health.problems.contains(&status.into()), "{:?}", health.problems);
        let hint = health.hint.unwrap_or_default();
        assert!(hint.starts_with("start n2 with --advertise-client-urls"), "{hint}");
    }

    #[test]
    fn an_error_of_several_members_is_listed_once() {
        let mut nodes = nodes(3, 3);
        for node in &mut nodes[..2] {
            let status = node.status.as_mut().expect("it answers");
            status.errors = vec!["memberID:3 alarm:NOSPACE".into()];
        }
        let (state, _, problems) = judged(nodes, Some(cluster_status(&[1])));
        assert_eq!(
            (state, problems),
            (HealthState::Degraded, vec!["n1, n2: n3 alarm:NOSPACE".into()])
        );
    }
}
