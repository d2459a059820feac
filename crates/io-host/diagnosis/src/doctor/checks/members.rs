//! Checks for members that do not respond, report errors or lag.

use crate::cluster_status::{Liveness, STAGING};
use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::health::{HealthState, INCOMPLETE_REMEDY, NodeHealth, SPLIT_REMEDY};
use proto::cause::condition::{MemberCondition, StatusError};
use std::collections::BTreeMap;

/// A member that lags by more entries is not about to catch up.
const LAG: u64 = 10_000;

/// Members that are unreachable, or that may be missing from the member list.
pub(super) fn unreachable(cluster: &ClusterFacts) -> Found {
    let impact = match (cluster.health.state, cluster.health.spare) {
        (HealthState::Split, _) => "it may have joined the other cluster".to_owned(),
        (state, _) if state > HealthState::Unknown => {
            "some or all keys cannot be written".to_owned()
        }
        (HealthState::Unknown, _) => "it is unknown whether all keys can be written".to_owned(),
        (_, 0) if cluster.health.may_have_more_spare() => {
            "it is unknown whether another node can be lost".to_owned()
        }
        (_, 0) => "no other node can be lost".to_owned(),
        (_, spare) => format!("only {spare} more can be lost"),
    };
    let finding = |node: &NodeHealth| {
        let name = node.name();
        let argument = node.argument();
        let id = node.member.id;
        if node.member.name.is_empty() {
            let problem = format!("{name} has never started");
            let endpoint = cluster.endpoint();
            let remedy =
                format!("start it with --join {endpoint}, or: trimaran member remove {id:x}");
            return Severity::Critical.finding(problem, &impact, remedy);
        }
        if node.may_run() {
            let is_heard = node.liveness == Liveness::Heard;
            let severity = if is_heard { Severity::Warning } else { Severity::Critical };
            return severity.finding(
                node.trouble().unwrap_or_default(),
                "it is not checked, and clients here may not reach it",
                node.access_hint().unwrap_or_default(),
            );
        }
        if node.member.is_offline && cluster.health.state <= HealthState::Degraded {
            let remedy = format!("start it, then: trimaran member activate {argument}");
            return Severity::Warning.finding(node.trouble().unwrap_or_default(), &impact, remedy);
        }
        let holds_nothing =
            cluster.health.cluster_status.as_ref().is_some_and(|it| it.shards_at(id) == 0);
        if node.member.is_dead && node.member.is_standby && holds_nothing {
            return replaced(cluster, node);
        }
        // Removing a member needs a majority.
        let remedy = match cluster.health.state {
            _ if node.misrouted_url.is_some() => node.access_hint().unwrap_or_default(),
            _ if node.member.client_urls.is_empty() => {
                "start it; if it is running, add it to --endpoints".to_owned()
            }
            HealthState::NoQuorum => "start it".to_owned(),
            HealthState::Split => "first decide which cluster to keep".to_owned(),
            _ => format!("start it; if it is permanently lost: trimaran member remove {argument}"),
        };
        Severity::Critical.finding(node.trouble().unwrap_or_default(), &impact, remedy)
    };
    let incomplete = cluster.health.incomplete_view().map(|problem| {
        let impact = "members that were added later are not checked";
        Severity::Critical.finding(problem, impact, INCOMPLETE_REMEDY)
    });
    let mut findings = Vec::from_iter(incomplete);
    match &cluster.health.cut_off {
        // Nothing is known about the others, and a member that waits at a new address explains its own isolation.
        Some(_) if cluster.responding().all(|(node, _)| node.awaited_move().is_some()) => {}
        Some(cut_off) => {
            let impact = "writes and linearizable reads fail here";
            findings.push(Severity::Critical.finding(cut_off.problem(), impact, cut_off.remedy()));
        }
        None => findings.extend(cluster.unreachable().map(finding)),
    }
    Some(findings)
}

/// A dead member on which nothing depends any more.
fn replaced(cluster: &ClusterFacts, node: &NodeHealth) -> Finding {
    let argument = node.argument();
    let status = cluster.health.cluster_status.as_ref();
    let remedy = if status.is_some_and(|it| it.drained.contains(&node.member.id)) {
        format!(
            "it is drained, so it stays a member: start it when you need it, or run: trimaran member remove {argument}"
        )
    } else {
        format!(
            "start it before --remove-after removes it; to keep it for longer, run: trimaran member maintenance --drain {argument}; \
             to remove it now: trimaran member remove {argument}"
        )
    };
    let impact = "others have taken over its vote and its shards";
    Severity::Notice.finding(format!("{} is down, and was replaced", node.name()), impact, remedy)
}

/// Names that several members have.
pub(super) fn names(cluster: &ClusterFacts) -> Found {
    let mut ids: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for member in cluster.health.nodes.iter().map(|it| &it.member) {
        ids.entry(&member.name).or_default().push(format!("{:x}", member.id));
    }
    ids.retain(|name, ids| !name.is_empty() && ids.len() > 1);
    let finding = |(name, ids): (&str, Vec<String>)| {
        let problem = format!("the members {} have the same name, {name}", ids.join(", "));
        let impact = "reports do not tell them apart, and commands need their ids";
        Severity::Warning.finding(problem, impact, "restart one with another --name")
    };
    Some(ids.into_iter().map(finding).collect())
}

/// Addresses that lead to different clusters, and members that the nodes of another cluster dial.
pub(super) fn clusters(cluster: &ClusterFacts) -> Found {
    let mut problems = Vec::from_iter(cluster.health.split());
    for node in &cluster.health.nodes {
        for error in node.errors().filter(|it| it.condition == MemberCondition::OtherCluster) {
            problems.push(format!("{}: {}", node.name(), error.problem));
        }
    }
    let impact = "each cluster with a quorum accepts writes that the other never receives";
    Some(
        problems
            .into_iter()
            .map(|it| Severity::Critical.finding(it, impact, SPLIT_REMEDY))
            .collect(),
    )
}

/// Members that run and do not reach each other.
pub(super) fn unconnected(cluster: &ClusterFacts) -> Found {
    let links = cluster.health.cluster_status.as_ref()?.broken_links();
    // A member that has stopped serving, or waits at a new address, has cut its links itself.
    let nodes = &cluster.health.nodes;
    let is_fenced = |node: &NodeHealth| node.has_diverged() || node.awaited_move().is_some();
    let serves = |id: u64| !nodes.iter().any(|it| it.member.id == id && is_fenced(it));
    let findings = links.into_iter().filter(|(a, b)| serves(*a) && serves(*b)).map(|(a, b)| {
        let problem =
            format!("{} and {} cannot reach each other", cluster.name(a), cluster.name(b));
        let impact = "both may be needed for a quorum if other nodes fail";
        let remedy = "check that each of the two can connect to the other's peer URL";
        Severity::Notice.finding(problem, impact, remedy)
    });
    Some(findings.collect())
}

/// The suggested remedy.
const LOOK: &str = "check the disk with iostat -x and dmesg";

/// A further remedy, if the others can write without that node.
const STOP: &str = "; if it remains stalled, stop the node: the others have a quorum without it";

/// Members that have no leader while others do: a link works in one direction only, or not at all.
pub(super) fn without_leader(cluster: &ClusterFacts) -> Found {
    let nodes = &cluster.health.nodes;
    let leader = cluster.health.leader();
    let leader = nodes.iter().find(|node| Some(node.member.id) == leader).map(NodeHealth::name);
    let Some(leader) = leader else { return Some(Vec::new()) };
    let without = cluster
        .responding()
        .filter(|(node, _)| node.reports(MemberCondition::NoLeader))
        // Under Zab a member has no leader until it has its copy.
        .filter(|(node, _)| !node.reports(MemberCondition::NoSpace));
    let findings = without.map(|(node, _)| {
        let problem = format!("{} receives nothing from the leader, {leader}", node.name());
        let impact =
            "writes and linearizable reads block on this node, and it may add no fault tolerance";
        let remedy = "check that each of the two can connect to the other's peer URL";
        Severity::Critical.finding(problem, impact, remedy)
    });
    Some(findings.collect())
}

/// The errors that members report about themselves. Alarms and leaders have checks of their own.
pub(super) fn errors(cluster: &ClusterFacts) -> Found {
    let is_led = match cluster.health.state {
        HealthState::Unknown => {
            cluster.health.cut_off.is_none() && cluster.health.leader().is_some()
        }
        state => state < HealthState::NoLeader,
    };
    let mut findings = Vec::new();
    for node in &cluster.health.nodes {
        for error in node.errors() {
            let blocked = blocked_repair(cluster, node, &error);
            findings.extend(blocked.or_else(|| judge_error(node, error, is_led)));
        }
    }
    Some(findings)
}

/// A log repair that cannot finish, because a shard has no quorum without the damaged replica. The other keyspaces work,
/// so the operator only needs to recover that shard.
fn blocked_repair(
    cluster: &ClusterFacts,
    node: &NodeHealth,
    error: &StatusError<'_>,
) -> Option<Finding> {
    let name = node.name();
    let keyspaces = &cluster.health.keyspaces;
    let is_default_led = keyspaces.iter().any(|it| it.name == "default" && it.led > 0);
    if !matches!(error.condition, MemberCondition::LogDamaged) || !is_default_led {
        return None;
    }
    let keyspace = &keyspaces.iter().find(|it| it.lost > 0 && it.awaited.contains(&name))?.name;
    // The new shards of a rebuild are listed as `NAME+new`. Only one rebuild runs at a time, so that one must end first.
    let fix = match keyspace.strip_suffix(STAGING) {
        Some(name) => {
            format!("trimaran keyspace cancel {name}, then trimaran recover shards {name}")
        }
        None => format!("trimaran recover shards {keyspace}"),
    };
    Some(Severity::Critical.finding(
        format!("{name}: {}", error.problem),
        format!(
            "it votes in no keyspace until all its shards are repaired, and a shard of {keyspace} has no quorum to repair it from"
        ),
        format!(
            "start all other members. If they are running, waiting does not help: {fix}"
        ),
    ))
}

fn judge_error(node: &NodeHealth, error: StatusError<'_>, is_led: bool) -> Option<Finding> {
    let problem = format!("{}: {}", node.name(), error.problem);
    let finding = |impact, remedy: &str| Some(Severity::Critical.finding(problem, impact, remedy));
    if let Some(remedy) = error.remedy {
        return finding("the cluster cannot resolve this by itself", remedy);
    }
    match error.condition {
        MemberCondition::Alarm { .. }
        | MemberCondition::NoLeader
        | MemberCondition::OtherCluster => None,
        MemberCondition::DiskStalled => finding(
            "it acknowledges no writes, so they depend on the other disks",
            &format!("{LOOK}{}", if is_led { STOP } else { "" }),
        ),
        MemberCondition::NoSpace => finding(
            "it stores no more data",
            "free space on its disk, or enlarge it. If all disks are full: delete keys, then \
             trimaran ctl compaction and trimaran defrag. If a deletion is rejected, retry it",
        ),
        _ if node.has_diverged() => finding(
            "other members have voted with older data or on empty disks, so the cluster \
             has lost acknowledged writes; this member may have the only copy",
            "keep its data directory. Stop it, and read its writes with: trimaran \
             recover quorum DIR --into NEW (see docs/guides/damage.md)",
        ),
        MemberCondition::LogDamaged if !is_led => finding(
            "its repair needs a leader that the others elect",
            "start all other members. If most have lost data, waiting does not help: keep \
             all data directories, and see docs/guides/damage.md",
        ),
        MemberCondition::LogDamaged => finding(
            "it adds no fault tolerance until it has copied the missing data from its peers",
            "wait, and restart no member meanwhile. Unless it discarded a replica for lack of space, \
             check its disk afterwards",
        ),
        MemberCondition::RefusesOwnCertificate => finding(
            "open connections between nodes go on, but new ones may fail: restart no node",
            "its log says why; while a CA is replaced, trust both",
        ),
        MemberCondition::NoVote if !is_led => finding(
            "only a leader that the others elect can give it one",
            "start all other members. If most were emptied, waiting does not help: recover from a remaining \
             directory or a backup (docs/guides/lost-majority.md); or, for a new and empty cluster, stop \
             all members, empty them all, and only then start them",
        ),
        MemberCondition::NoVote => finding(
            "it adds no fault tolerance",
            "start all other members: they replace a member that has lost its disk. If this \
             persists, its log and `trimaran events` at that member say why",
        ),
        _ => finding(
            "it may not count towards a quorum until this is resolved",
            "check its disk, and run: trimaran events",
        ),
    }
}

/// Members that answer and are still in maintenance.
pub(super) fn still_in_maintenance(cluster: &ClusterFacts) -> Found {
    let findings =
        cluster.responding().filter(|(node, _)| node.member.is_offline).map(|(node, _)| {
            let name = node.name();
            let impact = "it is not replaced if it fails, and shards are not balanced";
            Severity::Notice.finding(
                format!("{name} is up, but still in maintenance"),
                impact,
                format!("trimaran member activate {}", node.argument()),
            )
        });
    Some(findings.collect())
}

/// Members that lag far behind the others.
pub(super) fn lag(cluster: &ClusterFacts) -> Found {
    let following = cluster
        .responding()
        .filter(|(node, _)| !node.has_diverged() && node.awaited_move().is_none());
    let findings = following.filter_map(|(node, status)| {
        let behind = cluster.health.entries_behind(status);
        let problem = if behind > LAG && !node.member.is_standby {
            format!("{} is {behind} entries behind", node.name())
        } else if cluster.health.cluster_status.as_ref()?.lags(node.member.id) {
            format!("{} needs more than 5 s to store a write", node.name())
        } else {
            return None;
        };
        let impact = "it adds no fault tolerance until it has caught up";
        let remedy = "check its disk and network, then: trimaran status --wait";
        Some(Severity::Warning.finding(problem, impact, remedy))
    });
    Some(findings.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    #[test]
    fn an_unreachable_member_is_reported_with_its_impact() {
        assert_eq!(unreachable(&cluster(nodes(3))), Some(Vec::new()));
        let mut some = nodes(3);
        some[2].status = None;
        let found = unreachable(&cluster(some.clone())).unwrap();
        assert_eq!((found.len(), found[0].severity), (1, Severity::Critical));
        assert_eq!(found[0].problem, "n3 is down");
        assert_eq!(found[0].impact, "no other node can be lost");
        assert!(found[0].remedy.ends_with("trimaran member remove n3"));
        some[1].status = None;
        let found = unreachable(&cluster(some)).unwrap();
        assert_eq!(found[0].impact, "some or all keys cannot be written");
        assert_eq!(found[0].remedy, "start it", "nobody is there to agree to a removal");
    }

    #[test]
    fn members_with_the_same_name_are_reported() {
        let mut some = nodes(3);
        assert_eq!(names(&cluster(some.clone())), Some(Vec::new()));
        some[2].member.name = "n2".into();
        let found = names(&cluster(some)).unwrap();
        assert_eq!(found[0].problem, "the members 2, 3 have the same name, n2");
    }

    #[test]
    fn a_member_that_never_started_is_reported_with_the_join_command() {
        let mut some = nodes(4);
        some[3].status = None;
        some[3].member.name = String::new();
        let found = unreachable(&cluster(some)).unwrap();
        assert_eq!(found[0].problem, "the member at http://10.0.0.4:2380 has never started");
        assert!(found[0].remedy.contains("--join 10.0.0.1:2379, or: trimaran member remove 4"));
    }

    #[test]
    fn the_errors_of_members_are_reported_once() {
        let mut some = nodes(3);
        let status = some[1].status.as_mut().unwrap();
        status.errors = vec!["etcdserver: no leader".into(), "memberID:2 alarm:NOSPACE".into()];
        assert_eq!(errors(&cluster(some.clone())), Some(Vec::new()));
        some[1].status.as_mut().unwrap().errors.push("the disk is full".into());
        assert_eq!(errors(&cluster(some.clone())).unwrap()[0].problem, "n2: the disk is full");
        let status = some[1].status.as_mut().unwrap();
        status.errors = vec!["the disk has not answered for 12 s".into()];
        let found = &errors(&cluster(some)).unwrap()[0];
        assert_eq!(found.problem, "n2: the disk has not answered for 12 s");
        assert!(found.remedy.contains("stop the node"), "{found:?}");
    }

    /// With two of three logs damaged it said "until that is over", of a repair that could never begin.
    #[test]
    fn damaged_log_remedy_points_to_manual_recovery_without_a_leader() {
        let mut some = nodes(3);
        some[0].status.as_mut().unwrap().errors =
            vec!["this member lost part of its log and is left out".into()];
        assert!(!errors(&cluster(some.clone())).unwrap()[0].remedy.contains("damage.md"));
        some.iter_mut().for_each(|node| node.status.as_mut().unwrap().leader = 0);
        assert!(errors(&cluster(some)).unwrap()[0].remedy.contains("damage.md"));
    }

    /// With two of three disks hung it was told to stop the nodes: the third cannot go on alone.
    #[test]
    fn the_remedy_never_stops_a_node_that_the_others_need() {
        let mut some = nodes(3);
        some[2].status = None;
        some[1].status = None;
        some[0].status.as_mut().unwrap().errors = vec!["the disk has not answered for 12 s".into()];
        let found = &errors(&cluster(some)).unwrap()[0];
        assert!(!found.remedy.contains("stop"), "{found:?}");
    }

    #[test]
    fn a_member_that_is_cut_off_from_the_leader_is_reported() {
        assert_eq!(without_leader(&cluster(nodes(3))), Some(Vec::new()));
        let mut some = nodes(3);
        some[1].status.as_mut().unwrap().errors = vec!["etcdserver: no leader".into()];
        let found = without_leader(&cluster(some)).unwrap();
        assert_eq!(found[0].problem, "n2 receives nothing from the leader, n1");
    }

    #[test]
    fn a_lagging_member_is_reported() {
        let mut some = nodes(3);
        some[2].status.as_mut().unwrap().raft_applied_index -= LAG;
        assert_eq!(lag(&cluster(some.clone())), Some(Vec::new()));
        some[2].status.as_mut().unwrap().raft_applied_index -= 1;
        assert_eq!(lag(&cluster(some)).unwrap()[0].problem, "n3 is 10001 entries behind");
    }

    #[test]
    fn a_member_that_lacks_few_large_entries_is_reported_too() {
        let mut cluster = cluster(nodes(3));
        let held =
            proto::trimaranpb::Held { group: 1, leader: 1, behind: vec![3], ..Default::default() };
        cluster.health.cluster_status.as_mut().unwrap().add(vec![held], Some(1));
        assert_eq!(lag(&cluster).unwrap()[0].problem, "n3 needs more than 5 s to store a write");
    }
}
