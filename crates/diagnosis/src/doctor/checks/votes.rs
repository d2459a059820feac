//! Checks the number and placement of voters, and finds learners to promote.

use crate::doctor::facts::{Cluster, host};
use crate::doctor::finding::{Finding, Found, When};
use std::collections::BTreeMap;

/// A learner within this many entries counts as caught up.
const NEAR: u64 = 1000;

/// One voter, or an even number of them.
pub(super) fn count(cluster: &Cluster) -> Found {
    let (votes, join) = (cluster.voters().count(), cluster.join());
    let found = match votes {
        1 if cluster.is_for_development() => None,
        1 => Some(Finding::new(
            When::OneDay,
            "one node has everything",
            "while it is down nothing works, and with its disk all is gone",
            join,
        )),
        2 => Some(Finding::new(
            When::Soon,
            "2 nodes vote",
            "if either is down nothing can be written: that is worse than one node",
            join,
        )),
        even if even % 2 == 0 => Some(Finding::new(
            When::OneDay,
            format!("{even} nodes vote"),
            format!("no more can be lost than of {}, and each write asks one more", even - 1),
            format!("trimaran member remove NAME, or one more: {join}"),
        )),
        _ => None,
    };
    Some(found.into_iter().collect())
}

/// Voters that share a machine, except in a development cluster.
pub(super) fn machines(cluster: &Cluster) -> Found {
    if cluster.is_for_development() {
        return Some(Vec::new());
    }
    let mut homes: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for node in cluster.voters() {
        homes.entry(host(node)?).or_default().push(node.name());
    }
    let all = cluster.voters().count();
    let shared = homes.into_iter().filter(|(_, names)| names.len() > 1);
    let findings = shared.map(|(home, names)| {
        let what = format!("{} are all at {home}", names.join(", "));
        let (when, why) = match 2 * (all - names.len()) > all {
            true => (When::OneDay, format!("it takes {} of {all} votes with it", names.len())),
            false => (When::Soon, "if that machine is down nothing can be written".to_owned()),
        };
        let last = names.last().cloned().unwrap_or_default();
        let remedy = format!("{}; then: trimaran member remove {last}", cluster.join());
        Finding::new(when, what, why, remedy)
    });
    Some(findings.collect())
}

/// Learners that have everything and were not given a vote.
pub(super) fn learners(cluster: &Cluster) -> Found {
    let newest =
        cluster.responding().map(|(_, status)| status.raft_index).max().unwrap_or_default();
    let ready = cluster.responding().filter(|(node, status)| {
        node.member.is_learner && newest.saturating_sub(status.raft_applied_index) <= NEAR
    });
    let findings = ready.map(|(node, _)| {
        let name = node.name();
        let what = format!("{name} has everything and no vote");
        let why = "it is no help when another node is lost";
        Finding::new(When::OneDay, what, why, format!("trimaran member promote {name}"))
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
    fn odd_numbers_from_three_on_are_well() {
        let told = |votes| {
            let found = count(&cluster(nodes(votes))).unwrap();
            found.first().map(|finding| (finding.when, finding.what.clone()))
        };
        assert_eq!((told(3), told(5)), (None, None));
        assert_eq!(told(1), Some((When::OneDay, "one node has everything".into())));
        assert_eq!(told(2), Some((When::Soon, "2 nodes vote".into())));
        assert_eq!(told(4), Some((When::OneDay, "4 nodes vote".into())));
        let mut alone = nodes(1);
        at(&mut alone, &["127.0.0.1"]);
        assert_eq!(count(&cluster(alone)), Some(Vec::new()));
    }

    #[test]
    fn voters_that_die_together_are_told() {
        let told = |hosts: &[&str]| {
            let mut some = nodes(hosts.len() as u64);
            at(&mut some, hosts);
            let found = machines(&cluster(some)).unwrap();
            found.first().map(|finding| (finding.when, finding.what.clone()))
        };
        assert_eq!(told(&["a", "b", "c"]), None);
        assert_eq!(told(&["127.0.0.1"; 3]), None);
        assert_eq!(told(&["a", "a", "c"]), Some((When::Soon, "n1, n2 are all at a".into())));
        let five = told(&["a", "b", "c", "d", "d"]);
        assert_eq!(five, Some((When::OneDay, "n4, n5 are all at d".into())));
    }

    #[test]
    fn a_learner_that_has_caught_up_should_vote() {
        let mut some = nodes(4);
        some[3].member.is_learner = true;
        let found = learners(&cluster(some.clone())).unwrap();
        assert_eq!(found[0].remedy, "trimaran member promote n4");
        some[3].status.as_mut().unwrap().raft_applied_index = 7;
        assert_eq!(learners(&cluster(some)), Some(Vec::new()));
    }
}
