//! Checks for members that do not respond, report errors or lag.

use crate::doctor::facts::Cluster;
use crate::doctor::finding::{Finding, Found, When};
use crate::health::{HealthState, NO_VOTE, NodeHealth, SPLIT_REMEDY};

/// A member that lags by more entries is not about to catch up.
const LAG: u64 = 10_000;

/// Those that do not answer.
pub(super) fn silent(cluster: &Cluster) -> Found {
    let why = match (cluster.cluster_health.state, cluster.cluster_health.spare) {
        (HealthState::Split, _) => "it may belong to the other cluster by now".to_owned(),
        (state, _) if state > HealthState::Unknown => "not everything can be written".to_owned(),
        (_, 0) => "no other node can be lost".to_owned(),
        (_, spare) => format!("only {spare} more can be lost"),
    };
    let finding = |node: &NodeHealth| {
        let (name, id) = (node.name(), node.member.id);
        if node.member.name.is_empty() {
            let (what, endpoint) = (format!("{name} has never started"), cluster.endpoint());
            let remedy =
                format!("start it with --join {endpoint}, or: trimaran member remove {id:x}");
            return Finding::new(When::Now, what, why.clone(), remedy);
        }
        // Removing a member needs a majority.
        let remedy = match cluster.cluster_health.state {
            _ if node.misrouted_url.is_some() => node.misrouting_hint().unwrap_or_default(),
            _ if node.member.client_urls.is_empty() => {
                "start it; if it is running, add it to --endpoints".to_owned()
            }
            HealthState::NoQuorum => "start it".to_owned(),
            HealthState::Split => "first decide which cluster goes on".to_owned(),
            _ => format!("start it; if it is gone for good: trimaran member remove {name}"),
        };
        Finding::new(When::Now, node.trouble().unwrap_or_default(), why.clone(), remedy)
    };
    Some(cluster.silent().map(finding).collect())
}

/// How a member begins its report that it refuses the nodes of another cluster.
const OTHER_CLUSTER: &str = "a node of another cluster";

/// Addresses that lead to different clusters, and members that the nodes of another cluster dial.
pub(super) fn clusters(cluster: &Cluster) -> Found {
    let dialled = cluster.responding().flat_map(|(node, status)| {
        let reports = status.errors.iter().filter(|error| error.starts_with(OTHER_CLUSTER));
        reports.map(|error| format!("{}: {error}", node.name()))
    });
    let why = "each cluster with a majority takes writes that the other never gets";
    let all = cluster.cluster_health.split().into_iter().chain(dialled);
    Some(all.map(|what| Finding::new(When::Now, what, why, SPLIT_REMEDY)).collect())
}

/// Members that answer and do not reach each other.
pub(super) fn unconnected(cluster: &Cluster) -> Found {
    let links = cluster.cluster_health.cluster_status.as_ref()?.broken_links();
    // A member that has stopped serving has cut its links itself.
    let nodes = &cluster.cluster_health.nodes;
    let serves = |id: u64| !nodes.iter().any(|it| it.member.id == id && it.has_diverged());
    let findings = links.into_iter().filter(|(a, b)| serves(*a) && serves(*b)).map(|(a, b)| {
        let what = format!("{} and {} do not reach each other", cluster.name(a), cluster.name(b));
        let why = "after the loss of other nodes they may be needed for one majority";
        let remedy = "try the network between the two, in both directions, at their peer URLs";
        Finding::new(When::OneDay, what, why, remedy)
    });
    Some(findings.collect())
}

/// What a member says while it awaits a repair.
const DAMAGED: &str = "this member lost part of its log";

/// What a member says whose disk has stalled.
const STALLED: &str = "the disk has not answered";

/// What to do about it.
const LOOK: &str = "look there for what keeps it busy or broken, with iostat -x and dmesg";

/// What more, if the others can write without that node.
const STOP: &str = "; if it stays so, stop the node: the others go on without it";

/// How a member ends its complaint that it hears no leader.
const NO_LEADER: &str = "no leader";

/// Those that hear no leader while others do: a link works in one direction only, or not at all.
pub(super) fn without_leader(cluster: &Cluster) -> Found {
    let nodes = &cluster.cluster_health.nodes;
    let leader = cluster.cluster_health.leader();
    let leader = nodes.iter().find(|node| Some(node.member.id) == leader).map(NodeHealth::name);
    let Some(leader) = leader else { return Some(Vec::new()) };
    let without = cluster
        .responding()
        .filter(|(_, status)| status.errors.iter().any(|it| it.ends_with(NO_LEADER)));
    let findings = without.map(|(node, _)| {
        let what = format!("{} does not hear the leader, {leader}", node.name());
        let why = "writes and linearizable reads wait there, and it may be no help when another node is lost";
        let remedy = "try the network between the two, in both directions, at their peer URLs";
        Finding::new(When::Now, what, why, remedy)
    });
    Some(findings.collect())
}

/// What members say is wrong with themselves. Alarms and leaders have checks of their own.
pub(super) fn troubles(cluster: &Cluster) -> Found {
    let own = |error: &&String| {
        !error.contains(" alarm:")
            && !error.ends_with(NO_LEADER)
            && !error.starts_with(OTHER_CLUSTER)
    };
    let enough = cluster.cluster_health.state < HealthState::NoLeader;
    let findings = cluster.responding().flat_map(|(node, status)| {
        status.errors.iter().filter(own).map(|error| {
            let what = format!("{}: {error}", node.name());
            let (why, remedy) = if error.starts_with(STALLED) {
                let why = "no write can count on it, so the disks of the others have to answer";
                (why, format!("{LOOK}{}", if enough { STOP } else { "" }))
            } else if node.has_diverged() {
                let why = "a member went back to older data and voted, so the cluster has lost \
                           acknowledged writes; this member may have the only copy";
                let remedy = "keep its data directory. Stop it, and read its writes with: trimaran \
                              unsafe-recover DIR --into NEW (see docs/guides/damage.md)";
                (why, remedy.to_owned())
            } else if error.starts_with(DAMAGED) && !enough {
                let remedy = "start all other members. If most have lost data, waiting does not help: keep \
                              all data directories, and see docs/guides/damage.md";
                ("its repair needs a leader that the others elect", remedy.to_owned())
            } else if error.starts_with(NO_VOTE) {
                let remedy = format!(
                    "start all other members; if it stays so, its disk was replaced: trimaran member \
                     remove {}, then join it again with an empty directory",
                    node.name()
                );
                ("it is no help when another node is lost", remedy)
            } else {
                let remedy = "look at its disk and at: trimaran events";
                ("until that is over it may not count", remedy.to_owned())
            };
            Finding::new(When::Now, what, why, remedy)
        })
    });
    Some(findings.collect())
}

/// Those that are far behind with what the others have done.
pub(super) fn lag(cluster: &Cluster) -> Found {
    let newest =
        cluster.responding().map(|(_, status)| status.raft_index).max().unwrap_or_default();
    let following = cluster.responding().filter(|(node, _)| !node.has_diverged());
    let findings = following.filter_map(|(node, status)| {
        let behind = newest.saturating_sub(status.raft_applied_index);
        let what = if behind > LAG {
            format!("{} is {behind} entries behind", node.name())
        } else if cluster.cluster_health.cluster_status.as_ref()?.lags(node.member.id) {
            format!("{} needs more than 5 s to store a write", node.name())
        } else {
            return None;
        };
        let why = "until it has caught up it is no help when another node is lost";
        let remedy = "look whether its disk and network keep up: trimaran status --wait";
        Some(Finding::new(When::Soon, what, why, remedy))
    });
    Some(findings.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    #[test]
    fn who_is_silent_is_told_with_what_that_means() {
        assert_eq!(silent(&cluster(nodes(3))), Some(Vec::new()));
        let mut some = nodes(3);
        some[2].status = None;
        let found = silent(&cluster(some.clone())).unwrap();
        assert_eq!((found.len(), found[0].when), (1, When::Now));
        assert_eq!(found[0].what, "n3 does not answer");
        assert_eq!(found[0].why, "no other node can be lost");
        assert!(found[0].remedy.ends_with("trimaran member remove n3"));
        some[1].status = None;
        let found = silent(&cluster(some)).unwrap();
        assert_eq!(found[0].why, "not everything can be written");
        assert_eq!(found[0].remedy, "start it", "nobody is there to agree to a removal");
    }

    #[test]
    fn who_was_let_in_and_never_came_is_told_how_to_come() {
        let mut some = nodes(4);
        (some[3].status, some[3].member.name) = (None, String::new());
        let found = silent(&cluster(some)).unwrap();
        assert_eq!(found[0].what, "the member at http://10.0.0.4:2380 has never started");
        assert!(found[0].remedy.contains("--join 10.0.0.1:2379, or: trimaran member remove 4"));
    }

    #[test]
    fn what_members_complain_of_is_passed_on_once() {
        let mut some = nodes(3);
        let status = some[1].status.as_mut().unwrap();
        status.errors = vec!["etcdserver: no leader".into(), "memberID:2 alarm:NOSPACE".into()];
        assert_eq!(troubles(&cluster(some.clone())), Some(Vec::new()));
        some[1].status.as_mut().unwrap().errors.push("the disk is full".into());
        assert_eq!(troubles(&cluster(some.clone())).unwrap()[0].what, "n2: the disk is full");
        let status = some[1].status.as_mut().unwrap();
        status.errors = vec!["the disk has not answered for 12 s".into()];
        let found = &troubles(&cluster(some)).unwrap()[0];
        assert_eq!(found.what, "n2: the disk has not answered for 12 s");
        assert!(found.remedy.contains("stop the node"), "{found:?}");
    }

    /// With two of three logs damaged it said "until that is over", of a repair that could never begin.
    #[test]
    fn a_repair_without_a_leader_is_not_promised() {
        let mut some = nodes(3);
        some[0].status.as_mut().unwrap().errors = vec![format!("{DAMAGED} and is left out")];
        assert!(!troubles(&cluster(some.clone())).unwrap()[0].remedy.contains("damage.md"));
        some.iter_mut().for_each(|node| node.status.as_mut().unwrap().leader = 0);
        assert!(troubles(&cluster(some)).unwrap()[0].remedy.contains("damage.md"));
    }

    /// With two of three disks hung it was told to stop the nodes: the third cannot go on alone.
    #[test]
    fn nobody_is_told_to_stop_a_node_that_the_others_need() {
        let mut some = nodes(3);
        (some[2].status, some[1].status) = (None, None);
        some[0].status.as_mut().unwrap().errors = vec!["the disk has not answered for 12 s".into()];
        let found = &troubles(&cluster(some)).unwrap()[0];
        assert!(!found.remedy.contains("stop"), "{found:?}");
    }

    #[test]
    fn who_does_not_hear_a_leader_that_others_follow_is_told() {
        assert_eq!(without_leader(&cluster(nodes(3))), Some(Vec::new()));
        let mut some = nodes(3);
        some[1].status.as_mut().unwrap().errors = vec!["etcdserver: no leader".into()];
        let found = without_leader(&cluster(some)).unwrap();
        assert_eq!(found[0].what, "n2 does not hear the leader, n1");
    }

    #[test]
    fn who_is_far_behind_is_told() {
        let mut some = nodes(3);
        some[2].status.as_mut().unwrap().raft_applied_index -= LAG;
        assert_eq!(lag(&cluster(some.clone())), Some(Vec::new()));
        some[2].status.as_mut().unwrap().raft_applied_index -= 1;
        assert_eq!(lag(&cluster(some)).unwrap()[0].what, "n3 is 10001 entries behind");
    }

    #[test]
    fn a_member_that_lacks_few_large_entries_is_reported_too() {
        let mut cluster = cluster(nodes(3));
        let held =
            proto::trimaranpb::Held { group: 1, leader: 1, behind: vec![3], ..Default::default() };
        cluster.cluster_health.cluster_status.as_mut().unwrap().add(vec![held], Some(1));
        assert_eq!(lag(&cluster).unwrap()[0].what, "n3 needs more than 5 s to store a write");
    }
}
