//! Checks the number and placement of voters, and finds learners that are ready for promotion.

use crate::doctor::facts::{ClusterFacts, host};
use crate::doctor::finding::{Found, Severity};
use std::collections::BTreeMap;

/// A learner is considered caught up if it is at most this many entries behind.
const CAUGHT_UP_ENTRIES: u64 = 1000;

/// Reports a cluster with a single voter or an even number of voters.
pub(super) fn count(cluster: &ClusterFacts) -> Found {
    let votes = cluster.voters().count();
    let join = cluster.join();
    let found = match votes {
        1 if cluster.is_for_development() => None,
        1 => Some(Severity::Notice.finding(
            "the cluster has only one voting member",
            "if this member fails, the cluster becomes unavailable, and if its disk fails, all \
             data is lost",
            join,
        )),
        2 => Some(Severity::Warning.finding(
            "the cluster has 2 voting members",
            "writes stop if either member fails, so the cluster is less available than a single \
             member",
            join,
        )),
        even if even % 2 == 0 => Some(Severity::Notice.finding(
            format!("the cluster has {even} voting members"),
            format!(
                "it tolerates no more failures than {} members would, but needs a larger quorum",
                even - 1
            ),
            format!("trimaran member remove NAME, or add a member: {join}"),
        )),
        _ => None,
    };
    Some(found.into_iter().collect())
}

/// Reports voters that share a machine. Development clusters are exempt.
pub(super) fn machines(cluster: &ClusterFacts) -> Found {
    if cluster.is_for_development() {
        return Some(Vec::new());
    }
    let mut homes: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for node in cluster.voters() {
        homes.entry(host(node)?).or_default().push(node);
    }
    let all = cluster.voters().count();
    let shared = homes.into_iter().filter(|(_, nodes)| nodes.len() > 1);
    let findings = shared.map(|(home, nodes)| {
        let names: Vec<String> = nodes.iter().map(|node| node.name()).collect();
        let problem = format!("{} share the host {home}", names.join(", "));
        let is_here = |id| nodes.iter().any(|node| node.member.id == id);
        let (severity, impact) = match cluster.voters_survive(is_here) {
            true => (
                Severity::Notice,
                format!("a failure of this host would take down {} of {all} voters", names.len()),
            ),
            false => (Severity::Warning, "a failure of this host would stop all writes".to_owned()),
        };
        let last = nodes.last().map(|node| node.argument()).unwrap_or_default();
        let hint = format!("{}; then run: trimaran member remove {last}", cluster.join());
        severity.finding(problem, impact, hint)
    });
    Some(findings.collect())
}

/// Reports learners that have caught up but have not been promoted.
pub(super) fn learners(cluster: &ClusterFacts) -> Found {
    let ready = cluster.responding().filter(|(node, status)| {
        node.member.is_learner && cluster.health.entries_behind(status) <= CAUGHT_UP_ENTRIES
    });
    let findings = ready.map(|(node, _)| {
        let name = node.name();
        let problem = format!("learner {name} has caught up but has not been promoted");
        let impact = "learners do not contribute to fault tolerance";
        Severity::Notice.finding(
            problem,
            impact,
            format!("trimaran member promote {}", node.argument()),
        )
    });
    Some(findings.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    fn at(nodes: &mut [crate::health::NodeHealth], hosts: &[&str]) {
        for (node, host) in nodes.iter_mut().zip(hosts) {
            node.member.peer_urls = vec![format!("http://{host}:2380")];
        }
    }

    #[test]
    fn an_odd_number_of_at_least_three_voters_passes() {
        let reported = |votes| {
            let found = count(&cluster(nodes(votes))).unwrap();
            found.first().map(|finding| (finding.severity, finding.problem.clone()))
        };
        assert_eq!((reported(3), reported(5)), (None, None));
        assert_eq!(
            reported(1),
            Some((Severity::Notice, "the cluster has only one voting member".into()))
        );
        assert_eq!(
            reported(2),
            Some((Severity::Warning, "the cluster has 2 voting members".into()))
        );
        assert_eq!(
            reported(4),
            Some((Severity::Notice, "the cluster has 4 voting members".into()))
        );
        let mut alone = nodes(1);
        at(&mut alone, &["127.0.0.1"]);
        assert_eq!(count(&cluster(alone)), Some(Vec::new()));
    }

    #[test]
    fn voters_on_one_host_are_reported() {
        let reported = |hosts: &[&str]| {
            let mut some = nodes(hosts.len() as u64);
            at(&mut some, hosts);
            let found = machines(&cluster(some)).unwrap();
            found.first().map(|finding| (finding.severity, finding.problem.clone()))
        };
        assert_eq!(reported(&["a", "b", "c"]), None);
        assert_eq!(reported(&["127.0.0.1"; 3]), None);
        assert_eq!(
            reported(&["a", "a", "c"]),
            Some((Severity::Warning, "n1, n2 share the host a".into()))
        );
        let five = reported(&["a", "b", "c", "d", "d"]);
        assert_eq!(five, Some((Severity::Notice, "n4, n5 share the host d".into())));
    }

    #[test]
    fn caught_up_learner_is_suggested_for_promotion() {
        let mut some = nodes(4);
        some[3].member.is_learner = true;
        let found = learners(&cluster(some.clone())).unwrap();
        assert_eq!(found[0].hint, "trimaran member promote n4");
        some[3].status.as_mut().unwrap().raft_applied_index = 7;
        assert_eq!(learners(&cluster(some)), Some(Vec::new()));
    }
}
