//! Checks the leaders, replica counts and placement of shards.

use crate::doctor::facts::{Cluster, host};
use crate::doctor::finding::{Finding, Found, When};
use crate::health::{KeyspaceHealth, NodeHealth};
use proto::trimaranpb::{Keyspace, Shard};
use std::collections::BTreeSet;

/// The replica count that tolerates one failure.
const COPIES: usize = 3;

/// Shards that cannot be written: without a majority, or without a leader.
pub(super) fn leaders(cluster: &Cluster) -> Found {
    let of = |served: &KeyspaceHealth| {
        let KeyspaceHealth { name, shards, lost, stalled, .. } = served;
        let leaderless = served.leaderless();
        let part = |some: usize| match shards {
            1 => name.clone(),
            _ => format!("{some} of {shards} shards of {name}"),
        };
        let back = "start the nodes that do not answer; only if their disks are lost for good: \
                    trimaran unsafe-recover --help";
        let lost = lost - stalled;
        let lost = (lost > 0).then(|| {
            let what = format!("no majority of those who hold {} answers", part(lost));
            Finding::new(When::Now, what, "nothing can be written there", back)
        });
        let stalled = (*stalled > 0).then(|| {
            let what = format!("too few disks answer for a write to {}", part(*stalled));
            let remedy = "wait for the disks that do not answer, or mend them: their data is there";
            Finding::new(When::Now, what, "writes wait there", remedy)
        });
        let leaderless = (leaderless > 0).then(|| {
            let (what, why) = (format!("nobody leads {}", part(leaderless)), "writes wait there");
            Finding::new(When::Now, what, why, "if that lasts: trimaran events --code leaderless")
        });
        lost.into_iter().chain(stalled).chain(leaderless)
    };
    Some(cluster.cluster_health.keyspaces.iter().flat_map(of).collect())
}

/// Members that can hold shards.
fn eligible(cluster: &Cluster) -> Vec<&NodeHealth> {
    let drained = |id| {
        cluster.cluster_health.cluster_status.as_ref().is_some_and(|it| it.drained.contains(&id))
    };
    let nodes = cluster.responding().map(|(node, _)| node);
    nodes.filter(|node| !node.member.is_learner && !drained(node.member.id)).collect()
}

/// Keyspaces with fewer copies than the members could hold, or that wait for one in vain.
pub(super) fn copies(cluster: &Cluster) -> Found {
    let cluster_status = cluster.cluster_health.cluster_status.as_ref()?;
    let eligible = eligible(cluster).len();
    let gone = cluster.silent().count();
    let finding = |keyspace: &Keyspace| {
        let (name, wanted) = (&keyspace.name, copies_of(keyspace)?);
        let served = cluster.cluster_health.keyspaces.iter().find(|it| it.name == *name)?;
        if served.under_replicated > 0 && wanted > eligible {
            let what = format!("{name} wants {wanted} copies, and {eligible} members can hold one");
            let why = "what is lost now is not made again elsewhere";
            let remedy = cluster.join();
            return Some(Finding::new(When::Soon, what, why, remedy));
        }
        if served.under_replicated > 0 && gone == 0 && served.moving == 0 {
            let what = format!("a copy is missing of {} shards of {name}", served.under_replicated);
            let why = "though all members answer: they bear one loss less";
            return Some(Finding::new(When::Soon, what, why, format!("trimaran shard ls {name}")));
        }
        let better = COPIES.min(eligible + gone);
        let what = match wanted {
            1 => format!("there is one copy of {name}"),
            _ => format!("there are {wanted} copies of {name}"),
        };
        let remedy = format!("trimaran keyspace set {name} --replicas {better}");
        let why = "one node down, and part of it cannot be written";
        (wanted < better).then(|| Finding::new(When::OneDay, what, why, remedy))
    };
    Some(cluster_status.keyspaces.iter().filter_map(finding).collect())
}

fn copies_of(keyspace: &Keyspace) -> Option<usize> {
    keyspace.shards.iter().map(|shard| shard.nodes.len()).min()
}

/// Copies of one shard on one machine, while there are others.
pub(super) fn hosts(cluster: &Cluster) -> Found {
    let cluster_status = cluster.cluster_health.cluster_status.as_ref()?;
    let home = |id: &u64| {
        cluster.cluster_health.nodes.iter().find(|it| it.member.id == *id).and_then(host)
    };
    let eligible = eligible(cluster);
    let machines: BTreeSet<&str> = eligible.iter().filter_map(|node| host(node)).collect();
    let is_colocated = |shard: &Shard| {
        let hosts: BTreeSet<_> = shard.nodes.iter().filter_map(home).collect();
        hosts.len() < shard.nodes.len().min(machines.len())
    };
    let finding = |keyspace: &Keyspace| {
        let mut bad = keyspace.shards.iter().enumerate().filter(|(_, shard)| is_colocated(shard));
        let ((number, shard), name) = (bad.next()?, &keyspace.name);
        let what = match bad.count() {
            0 => format!("shard {number} of {name} has copies on one machine"),
            more => format!("{} shards of {name} have copies on one machine", more + 1),
        };
        let why = "that machine takes them together, and others have none";
        // Prefer the current holders, to avoid copying.
        let holds = |node: &&&NodeHealth| shard.nodes.contains(&node.member.id);
        let order =
            eligible.iter().filter(holds).chain(eligible.iter().filter(|node| !holds(node)));
        let mut taken = BTreeSet::new();
        let apart = order.filter(|node| taken.insert(host(node))).take(shard.nodes.len());
        let apart: Vec<String> = apart.map(|node| node.name()).collect();
        let remedy = match apart.len() == shard.nodes.len() {
            true => format!("trimaran shard move {name} {number} {}", apart.join(" ")),
            false => cluster.join(),
        };
        Some(Finding::new(When::OneDay, what, why, remedy))
    };
    Some(cluster_status.keyspaces.iter().filter_map(finding).collect())
}

/// For this many seconds after a member starts, leadership may still be unbalanced.
const SETTLING: f64 = 60.0;

/// Members that lead more than twice their share of many shards.
pub(super) fn leader_skew(cluster: &Cluster) -> Found {
    let cluster_status = cluster.cluster_health.cluster_status.as_ref()?;
    if cluster.with_metrics().any(|(_, it)| it.age.is_some_and(|age| age < SETTLING)) {
        return Some(Vec::new());
    }
    let eligible = eligible(cluster);
    let all: usize = eligible.iter().map(|node| cluster_status.led_by(node.member.id)).sum();
    let most = 2 * all.div_ceil(eligible.len().max(1));
    let findings = eligible.iter().filter_map(|node| {
        let led = cluster_status.led_by(node.member.id);
        let what = format!("{} leads {led} of {all} shards", node.name());
        let why = "it does the work of several, and its loss halts them all";
        let remedy = "this should end by itself; if it does not: trimaran events";
        (led > most).then(|| Finding::new(When::OneDay, what, why, remedy))
    });
    Some(findings.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, cluster_status, holding, nodes};

    fn made(nodes: Vec<NodeHealth>, shards: &[(u64, &[u64])]) -> Cluster {
        let cluster_status = cluster_status(&nodes, shards);
        holding(nodes, cluster_status)
    }

    fn what(found: Found) -> Vec<String> {
        found.unwrap().into_iter().map(|finding| finding.what).collect()
    }

    const NONE: Vec<String> = Vec::new();

    #[test]
    fn what_cannot_be_written_is_told() {
        assert_eq!(what(leaders(&cluster(nodes(3)))), NONE);
        let found = leaders(&made(nodes(3), &[(1, &[1, 2, 3]), (0, &[1, 2, 3])]));
        assert_eq!(what(found), ["nobody leads 1 of 2 shards of orders"]);
        let mut some = nodes(5);
        (some[3].status, some[4].status) = (None, None);
        let found = leaders(&made(some, &[(3, &[3, 4, 5])]));
        assert_eq!(what(found), ["no majority of those who hold orders answers"]);
    }

    #[test]
    fn too_few_copies_are_told() {
        assert_eq!(what(copies(&cluster(nodes(3)))), NONE);
        let found = copies(&made(nodes(3), &[(1, &[1])])).unwrap();
        assert_eq!(found[0].what, "there is one copy of orders");
        assert_eq!(found[0].remedy, "trimaran keyspace set orders --replicas 3");
        assert_eq!(what(copies(&made(nodes(1), &[(1, &[1])]))), NONE, "there is nobody else");
    }

    #[test]
    fn copies_that_find_no_new_home_are_told() {
        let mut some = nodes(4);
        some[2].status = None;
        assert_eq!(what(copies(&made(some.clone(), &[(1, &[1, 2, 3])]))), NONE, "n4 takes it");
        some.truncate(3);
        let found = copies(&made(some, &[(1, &[1, 2, 3])]));
        assert_eq!(what(found), ["orders wants 3 copies, and 2 members can hold one"]);
    }

    #[test]
    fn copies_on_one_machine_are_told_if_there_are_others() {
        let mut some = nodes(4);
        some[1].member.peer_urls = some[0].member.peer_urls.clone();
        let found = hosts(&made(some.clone(), &[(1, &[1, 2, 3])])).unwrap();
        assert_eq!(found[0].what, "shard 0 of orders has copies on one machine");
        assert_eq!(found[0].remedy, "trimaran shard move orders 0 n1 n3 n4");
        assert_eq!(what(hosts(&made(some.clone(), &[(1, &[1, 3, 4])]))), NONE);
        some.truncate(2);
        assert_eq!(what(hosts(&made(some, &[(1, &[1, 2])]))), NONE, "there is no other");
    }

    #[test]
    fn who_leads_far_more_than_others_is_told() {
        let all: &[u64] = &[1, 2, 3];
        let even: Vec<_> = (0..12).map(|at| (at % 3 + 1, all)).collect();
        assert_eq!(what(leader_skew(&made(nodes(3), &even))), NONE);
        assert_eq!(
            what(leader_skew(&made(nodes(3), &[(2, all); 12]))),
            ["n2 leads 12 of 12 shards"]
        );
        assert_eq!(what(leader_skew(&made(nodes(3), &[(2, all); 2]))), NONE, "two are no crowd");
        let mut young = made(nodes(3), &[(2, all); 12]);
        young.metrics.get_mut(&3).unwrap().age = Some(5.0);
        assert_eq!(what(leader_skew(&young)), NONE, "n3 has just come back");
    }
}
