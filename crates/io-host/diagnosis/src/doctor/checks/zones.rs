//! Checks that the cluster can survive the loss of any single zone.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{Keyspace, Shard};
use std::collections::BTreeSet;

/// Reports zones whose loss would leave the voters or a shard without a majority. Also reports
/// members that have no zone when others do.
pub(super) fn majorities(cluster: &ClusterFacts) -> Found {
    let mut members = Vec::from_iter(cluster.health.nodes.iter().map(|node| &node.member));
    members.retain(|it| !it.is_learner && !it.name.is_empty());
    let zones: BTreeSet<&str> =
        members.iter().map(|it| it.zone.as_str()).filter(|zone| !zone.is_empty()).collect();
    if zones.is_empty() {
        return Some(Vec::new());
    }
    let live: BTreeSet<&str> =
        members.iter().filter(|it| !it.is_dead).map(|it| it.zone.as_str()).collect();
    let voters: Vec<u64> = cluster.voters().map(|node| node.member.id).collect();
    let status = cluster.health.cluster_status.as_ref();
    let keyspaces = status.iter().flat_map(|it| &it.keyspaces);
    let mut findings = Vec::new();
    for zone in zones {
        let here: BTreeSet<u64> =
            members.iter().filter(|it| it.zone == zone).map(|it| it.id).collect();
        let is_here = |id: u64| here.contains(&id);
        let mut held = Vec::new();
        if !cluster.voters_survive(is_here) {
            let votes = voters.iter().filter(|it| is_here(**it)).count();
            held.push(format!("{votes} of {} voters", voters.len()));
        }
        // Skip shards with fewer than three replicas. They cannot tolerate any failure, which a
        // separate check reports.
        let is_lost = |shard: &&Shard| {
            let group = status.map(|it| it.configuration(shard.group, &shard.nodes));
            shard.nodes.len() > 2 && group.is_some_and(|it| !it.survives(|node| is_here(node.0)))
        };
        for Keyspace { name, shards, .. } in keyspaces.clone() {
            let count = shards.iter().filter(is_lost).count();
            if count > 0 {
                held.push(format!(
                    "a majority of the replicas in {count} of {} shards of {name}",
                    shards.len()
                ));
            }
        }
        if held.is_empty() {
            continue;
        }
        let hint = match live.len() {
            3.. if voters.len() < 3 => "restart all members with --voters 3 or more".to_owned(),
            ..3 => format!("add members in another zone: {} --zone NAME", cluster.join()),
            _ => format!(
                "wait for voters and shards to be rebalanced, or add members in the other \
                 zones: {} --zone NAME",
                cluster.join()
            ),
        };
        let problem = format!("zone {zone} holds {}", held.join(" and "));
        findings.push(Severity::Warning.finding(
            problem,
            "losing this zone would stop writes to the affected keyspaces",
            hint,
        ));
    }
    findings.extend(without_zone(&members));
    Some(findings)
}

fn without_zone(members: &[&Member]) -> Option<Finding> {
    let names: Vec<&str> =
        members.iter().filter(|it| it.zone.is_empty()).map(|it| it.name.as_str()).collect();
    let problem = format!("no zone is configured for {}", names.join(", "));
    let impact = "each of these members is treated as a separate zone, so replicas may be placed on \
         machines that fail together";
    let hint = "restart each of these members with --zone NAME";
    (!names.is_empty()).then(|| Severity::Notice.finding(problem, impact, hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    fn problems(zones: &[&str]) -> Vec<String> {
        let mut all = nodes(zones.len() as u64);
        for (node, zone) in all.iter_mut().zip(zones) {
            node.member.zone = (*zone).into();
            node.member.is_standby = node.member.id > 3;
        }
        majorities(&cluster(all)).unwrap().into_iter().map(|it| it.problem).collect()
    }

    #[test]
    fn zone_that_holds_a_majority_of_votes_or_replicas_is_reported() {
        assert_eq!(problems(&["", "", ""]), [""; 0]);
        assert_eq!(problems(&["a", "b", "c", "a", "a"]), [""; 0]);
        assert_eq!(
            problems(&["a", "a", "b", "b"]),
            [
                "zone a holds 2 of 3 voters and a majority of the replicas in 1 of 1 shards of orders"
            ]
        );
        assert_eq!(problems(&["a", "b", ""]), ["no zone is configured for n3"]);
    }
}
