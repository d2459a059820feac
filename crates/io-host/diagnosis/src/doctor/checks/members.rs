//! Checks for members that are unreachable, report errors, or lag behind.

use crate::cluster_status::{Liveness, STAGING};
use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::health::{HealthState, INCOMPLETE_HINT, NodeHealth, SPLIT_HINT};
use crate::text::quote;
use crate::text::size::counted;
use proto::cause::condition::{MemberCondition, StatusError};
use std::collections::BTreeMap;

/// A member that is more than this many entries behind is unlikely to catch up soon.
const LAG: u64 = 10_000;

/// Reports unreachable members, and warns if the member list may be incomplete.
pub(super) fn unreachable(cluster: &ClusterFacts) -> Found {
    let impact = match (cluster.health.state, cluster.health.spare) {
        (HealthState::Split, _) => "the member may have joined the other cluster".to_owned(),
        // An alarm rejects writes whether or not this member is up.
        (state, _) if state > HealthState::ReadOnly => {
            "some or all keys cannot be written".to_owned()
        }
        (HealthState::Unknown, _) => "it is unknown whether all keys can be written".to_owned(),
        (_, 0) if cluster.health.may_have_more_spare() => {
            "the cluster's remaining fault tolerance is unknown".to_owned()
        }
        (_, 0) => "the cluster cannot tolerate another member failure".to_owned(),
        (_, spare) => format!("the cluster can tolerate {}", counted(spare, "more member failure")),
    };
    let finding = |node: &NodeHealth| {
        let name = node.name();
        let argument = node.argument();
        let id = node.member.id;
        if node.member.name.is_empty() {
            let problem = format!("{name} has never started");
            let endpoint = quote(&cluster.endpoint());
            let hint =
                format!("start it with --join {endpoint}, or run: trimaran member remove {id:x}");
            return Severity::Critical.finding(problem, &impact, hint);
        }
        if node.may_run() {
            let is_heard = node.liveness == Liveness::Heard;
            let severity = if is_heard { Severity::Warning } else { Severity::Critical };
            return severity.finding(
                node.trouble().unwrap_or_default(),
                "this member was not checked, and clients on this machine may be unable to reach it",
                node.access_hint().unwrap_or_default(),
            );
        }
        if node.member.is_offline && cluster.health.state <= HealthState::Degraded {
            let hint = format!("start it, then run: trimaran member activate {argument}");
            return Severity::Warning.finding(node.trouble().unwrap_or_default(), &impact, hint);
        }
        let holds_nothing =
            cluster.health.cluster_status.as_ref().is_some_and(|it| it.shards_at(id) == 0);
        if node.member.is_dead && node.member.is_standby && holds_nothing {
            return replaced(cluster, node);
        }
        // Don't suggest removing the member without a quorum, since removal requires one.
        let hint = match cluster.health.state {
            _ if node.misrouted_url.is_some() => node.access_hint().unwrap_or_default(),
            _ if node.member.client_urls.is_empty() => {
                "start the member; if it is already running, add its address to --endpoints"
                    .to_owned()
            }
            HealthState::NoQuorum => "start the member".to_owned(),
            HealthState::Split => "first decide which cluster to keep".to_owned(),
            _ => format!(
                "start it; if it is permanently lost, run: trimaran member remove {argument}"
            ),
        };
        Severity::Critical.finding(node.trouble().unwrap_or_default(), &impact, hint)
    };
    let incomplete = cluster.health.incomplete_view().map(|problem| {
        let impact = "members that were added later were not checked";
        Severity::Critical.finding(problem, impact, INCOMPLETE_HINT)
    });
    let mut findings = Vec::from_iter(incomplete);
    match &cluster.health.cut_off {
        // The state of the other members is unknown. A member that is waiting at a new address
        // already reports why it is isolated.
        Some(_) if cluster.responding().all(|(node, _)| node.awaited_move().is_some()) => {}
        Some(cut_off) => {
            let impact = "writes and linearizable reads fail on the isolated members";
            findings.push(Severity::Critical.finding(cut_off.problem(), impact, cut_off.hint()));
        }
        None => findings.extend(cluster.unreachable().map(finding)),
    }
    Some(findings)
}

/// Returns the finding for a dead member that the cluster no longer depends on.
fn replaced(cluster: &ClusterFacts, node: &NodeHealth) -> Finding {
    let argument = node.argument();
    let status = cluster.health.cluster_status.as_ref();
    let hint = if status.is_some_and(|it| it.drained.contains(&node.member.id)) {
        format!(
            "drained members are not removed automatically; start it when you need it, or run: \
             trimaran member remove {argument}"
        )
    } else {
        format!(
            "start it before --remove-after expires. To keep it for longer, run `trimaran \
             member maintenance --drain {argument}`; to remove it now, run `trimaran member \
             remove {argument}`"
        )
    };
    let impact = "other members have taken over its vote and its shards";
    Severity::Notice.finding(format!("{} is down and has been replaced", node.name()), impact, hint)
}

/// Reports names that are shared by several members.
pub(super) fn names(cluster: &ClusterFacts) -> Found {
    let mut ids: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for member in cluster.health.nodes.iter().map(|it| &it.member) {
        ids.entry(&member.name).or_default().push(format!("{:x}", member.id));
    }
    ids.retain(|name, ids| !name.is_empty() && ids.len() > 1);
    let finding = |(name, ids): (&str, Vec<String>)| {
        let problem = format!("members {} have the same name, {name}", ids.join(", "));
        let impact = "they are indistinguishable in reports, and commands must refer to them by ID";
        Severity::Warning.finding(problem, impact, "restart one of them with a different --name")
    };
    Some(ids.into_iter().map(finding).collect())
}

/// Reports endpoints that belong to different clusters, and members that receive connections from
/// another cluster.
pub(super) fn clusters(cluster: &ClusterFacts) -> Found {
    let mut problems = Vec::from_iter(cluster.health.split());
    for node in &cluster.health.nodes {
        for error in node.errors().filter(|it| it.condition == MemberCondition::OtherCluster) {
            problems.push(format!("{}: {}", node.name(), error.problem));
        }
    }
    let impact = "each cluster with a quorum accepts writes that the other never receives";
    Some(
        problems.into_iter().map(|it| Severity::Critical.finding(it, impact, SPLIT_HINT)).collect(),
    )
}

/// Reports pairs of running members that cannot reach each other.
pub(super) fn unconnected(cluster: &ClusterFacts) -> Found {
    let links = cluster.health.cluster_status.as_ref()?.broken_links();
    // A member that has stopped serving, or is waiting at a new address, closed its connections
    // deliberately.
    let nodes = &cluster.health.nodes;
    let is_fenced = |node: &NodeHealth| node.has_diverged() || node.awaited_move().is_some();
    let serves = |id: u64| !nodes.iter().any(|it| it.member.id == id && is_fenced(it));
    let findings = links.into_iter().filter(|(a, b)| serves(*a) && serves(*b)).map(|(a, b)| {
        let problem =
            format!("{} and {} cannot reach each other", cluster.name(a), cluster.name(b));
        let impact = "if other members fail, these two may be needed to form a quorum";
        let hint = "check that each member can connect to the other's peer URL";
        Severity::Notice.finding(problem, impact, hint)
    });
    Some(findings.collect())
}

/// The suggested fix for a stalled disk.
const LOOK: &str = "check the disk with `iostat -x` and `dmesg`";

/// Appended to [`LOOK`] if the cluster can accept writes without the stalled member.
const STOP: &str =
    "; if it remains stalled, stop the member, since the others have a quorum without it";

/// Reports members that have no leader even though the cluster has one. This indicates a broken or
/// one-way link.
pub(super) fn without_leader(cluster: &ClusterFacts) -> Found {
    let nodes = &cluster.health.nodes;
    let leader = cluster.health.leader();
    let leader = nodes.iter().find(|node| Some(node.member.id) == leader).map(NodeHealth::name);
    let Some(leader) = leader else { return Some(Vec::new()) };
    let without = cluster
        .responding()
        .filter(|(node, _)| node.reports(MemberCondition::NoLeader))
        // With Zab, a member has no leader until it has stored the leader's state, which a full
        // disk prevents.
        .filter(|(node, _)| !node.reports(MemberCondition::NoSpace));
    let findings = without.map(|(node, _)| {
        let problem = format!("{} is not receiving messages from the leader, {leader}", node.name());
        let impact =
            "writes and linearizable reads block on this member, and it may not contribute to \
             fault tolerance";
        let hint = "check that each member can connect to the other's peer URL";
        Severity::Critical.finding(problem, impact, hint)
    });
    Some(findings.collect())
}

/// Reports the errors in each member's status. Alarms and missing leaders are handled by separate
/// checks.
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
            findings.extend(blocked.or_else(|| finding_for_error(node, error, is_led)));
        }
    }
    Some(findings)
}

/// Returns a finding if a log repair cannot finish because one shard has no quorum without the
/// damaged replica. The other keyspaces are unaffected, so the operator only needs to recover that
/// shard.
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
    // The new shards of a rebuild are listed as `NAME+new`. Only one rebuild can run at a time, so
    // it must be cancelled before the recovery can start.
    let fix = match keyspace.strip_suffix(STAGING) {
        Some(name) => {
            format!("trimaran keyspace cancel {name}, then trimaran recover shards {name}")
        }
        None => format!("trimaran recover shards {keyspace}"),
    };
    Some(Severity::Critical.finding(
        format!("{name}: {}", error.problem),
        format!(
            "the member cannot vote in any keyspace until all its shards are repaired, and a \
             shard of {keyspace} has no quorum to repair from"
        ),
        format!(
            "start all other members. If they are already running, waiting will not help; run: \
             {fix}"
        ),
    ))
}

fn finding_for_error(node: &NodeHealth, error: StatusError<'_>, is_led: bool) -> Option<Finding> {
    let problem = format!("{}: {}", node.name(), error.problem);
    let finding = |impact, hint: &str| Some(Severity::Critical.finding(problem, impact, hint));
    if let Some(hint) = error.hint {
        return finding("this requires manual intervention", hint);
    }
    match error.condition {
        MemberCondition::Alarm { .. }
        | MemberCondition::NoLeader
        | MemberCondition::OtherCluster => None,
        MemberCondition::DiskStalled => finding(
            "the member cannot acknowledge writes, so they depend on the other members' disks",
            &format!("{LOOK}{}", if is_led { STOP } else { "" }),
        ),
        MemberCondition::NoSpace => finding(
            "the member cannot store any more data",
            "free up space on the disk, or enlarge it. If all disks are full, delete keys, then \
             run `trimaran ctl compaction` and `trimaran ctl defrag`. Retry any deletion that \
             is rejected",
        ),
        _ if node.has_diverged() => finding(
            "the cluster has lost acknowledged writes because other members voted with stale \
             data or empty disks; this member may have the only copy",
            "keep the member's data directory. Stop the member, and extract its writes with \
             `trimaran recover quorum DIR --into NEW` (see docs/recover/damaged-disk.md)",
        ),
        MemberCondition::LogDamaged if !is_led => finding(
            "the log cannot be repaired until the other members elect a leader",
            "start all other members. If most of them have lost data, waiting will not help; \
             keep all data directories and see docs/recover/damaged-disk.md",
        ),
        MemberCondition::LogDamaged => finding(
            "the member does not contribute to fault tolerance until it has copied the missing \
             data from its peers",
            "wait for the repair to finish, and do not restart any members in the meantime. \
             Check the disk afterwards, unless the member discarded a replica to free up space",
        ),
        MemberCondition::RejectsOwnCertificate => finding(
            "existing peer connections still work, but new ones may fail; do not restart any \
             members",
            "see the member's log for the cause; when rotating a CA, trust both the old and the \
             new CA",
        ),
        MemberCondition::NoVote if !is_led => finding(
            "the member cannot become a voter until the other members elect a leader",
            "start all other members. If most of their disks were wiped, waiting will not help; \
             recover from a surviving data directory or a backup \
             (docs/recover/lost-quorum.md). To start over with an empty cluster, stop all \
             members and wipe all their data directories before starting any of them",
        ),
        MemberCondition::NoVote => finding(
            "the member does not contribute to fault tolerance",
            "start all other members, which automatically replace a member that has lost its \
             disk. If this persists, check the member's log and `trimaran events` for the reason",
        ),
        _ => finding(
            "the member may not count towards a quorum until this is resolved",
            "check the member's disk, and run: trimaran events",
        ),
    }
}

/// Reports members that are responding but are still in maintenance mode.
pub(super) fn still_in_maintenance(cluster: &ClusterFacts) -> Found {
    let findings =
        cluster.responding().filter(|(node, _)| node.member.is_offline).map(|(node, _)| {
            let name = node.name();
            let impact =
                "the member will not be replaced if it fails, and shard rebalancing is paused";
            Severity::Notice.finding(
                format!("{name} is up, but still in maintenance"),
                impact,
                format!("trimaran member activate {}", node.argument()),
            )
        });
    Some(findings.collect())
}

/// Reports members that lag far behind the others.
pub(super) fn lag(cluster: &ClusterFacts) -> Found {
    let following = cluster
        .responding()
        .filter(|(node, _)| !node.has_diverged() && node.awaited_move().is_none());
    let findings = following.filter_map(|(node, status)| {
        let behind = cluster.health.entries_behind(status);
        let problem = if behind > LAG && !node.member.is_standby {
            format!("{} is {behind} entries behind", node.name())
        } else if cluster.health.cluster_status.as_ref()?.lags(node.member.id) {
            format!("{} takes more than 5 s to replicate a write", node.name())
        } else {
            return None;
        };
        let impact = "the member does not contribute to fault tolerance until it has caught up";
        let hint = "check the member's disk and network, then run: trimaran status --wait";
        Some(Severity::Warning.finding(problem, impact, hint))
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
        assert_eq!(found[0].impact, "the cluster cannot tolerate another member failure");
        assert!(found[0].hint.ends_with("trimaran member remove n3"));
        let mut full = cluster(some.clone());
        full.health.state = HealthState::ReadOnly;
        assert_eq!(unreachable(&full).unwrap()[0].impact, found[0].impact);
        some[1].status = None;
        let found = unreachable(&cluster(some)).unwrap();
        assert_eq!(found[0].impact, "some or all keys cannot be written");
        assert_eq!(found[0].hint, "start the member", "a removal requires a quorum");
    }

    #[test]
    fn members_with_the_same_name_are_reported() {
        let mut some = nodes(3);
        assert_eq!(names(&cluster(some.clone())), Some(Vec::new()));
        some[2].member.name = "n2".into();
        let found = names(&cluster(some)).unwrap();
        assert_eq!(found[0].problem, "members 2, 3 have the same name, n2");
    }

    #[test]
    fn a_member_that_never_started_is_reported_with_the_join_command() {
        let mut some = nodes(4);
        some[3].status = None;
        some[3].member.name = String::new();
        let found = unreachable(&cluster(some)).unwrap();
        assert_eq!(found[0].problem, "the member at http://10.0.0.4:2380 has never started");
        assert!(found[0].hint.contains("--join 10.0.0.1:2379, or run: trimaran member remove 4"));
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
        assert!(found.hint.contains("stop the member"), "{found:?}");
    }

    /// Regression test: with two of three logs damaged, `doctor` advised waiting for a repair that
    /// could never start.
    #[test]
    fn damaged_log_hint_points_to_manual_recovery_without_a_leader() {
        let mut some = nodes(3);
        some[0].status.as_mut().unwrap().errors =
            vec!["this member lost part of its log and is left out".into()];
        assert!(!errors(&cluster(some.clone())).unwrap()[0].hint.contains("damaged-disk.md"));
        some.iter_mut().for_each(|node| node.status.as_mut().unwrap().leader = 0);
        assert!(errors(&cluster(some)).unwrap()[0].hint.contains("damaged-disk.md"));
    }

    /// Regression test: with two of three disks stalled, `doctor` advised stopping those members,
    /// although the third has no quorum on its own.
    #[test]
    fn hint_never_suggests_stopping_a_member_needed_for_quorum() {
        let mut some = nodes(3);
        some[2].status = None;
        some[1].status = None;
        some[0].status.as_mut().unwrap().errors = vec!["the disk has not answered for 12 s".into()];
        let found = &errors(&cluster(some)).unwrap()[0];
        assert!(!found.hint.contains("stop"), "{found:?}");
    }

    #[test]
    fn a_member_that_is_cut_off_from_the_leader_is_reported() {
        assert_eq!(without_leader(&cluster(nodes(3))), Some(Vec::new()));
        let mut some = nodes(3);
        some[1].status.as_mut().unwrap().errors = vec!["etcdserver: no leader".into()];
        let found = without_leader(&cluster(some)).unwrap();
        assert_eq!(found[0].problem, "n2 is not receiving messages from the leader, n1");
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
    fn a_member_lagging_by_a_few_large_entries_is_reported() {
        let mut cluster = cluster(nodes(3));
        let held =
            proto::trimaranpb::Held { group: 1, leader: 1, behind: vec![3], ..Default::default() };
        cluster.health.cluster_status.as_mut().unwrap().add(vec![held], Some(1));
        assert_eq!(
            lag(&cluster).unwrap()[0].problem,
            "n3 takes more than 5 s to replicate a write"
        );
    }
}
