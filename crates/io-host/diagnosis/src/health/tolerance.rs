//! Describes a replication group to [`placement::tolerance`], from the reports of its replicas.

use crate::cluster_status::{ClusterStatus, voter_sets};
use base::{NodeId, mutant};
use placement::tolerance::Group;
use proto::trimaranpb::Held;

/// What the reports prove about a group, and what they leave possible.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Tolerance {
    /// Counts only the voters and links that are reported to work. Every permission to stop a node comes from this.
    pub(super) known: Group,
    /// Counts everything that is not reported to be faulty. It only tells "none" from "unknown" in messages.
    pub(super) at_best: Group,
}

impl Tolerance {
    /// `at_best` has the group's configuration, and the voters that are reachable and may vote.
    pub(super) fn new(group: u64, mut at_best: Group, status: Option<&ClusterStatus>) -> Self {
        let Some((status, newest)) = status.and_then(|it| Some((it, it.of(group)?))) else {
            return Self { known: Group::default(), at_best };
        };
        // A cluster of release 0.2 may have flexible quorums, for which majorities would give the wrong answer.
        if newest.quorums.is_some() {
            return Self { known: Group::default(), at_best };
        }
        // A voter learns of its own faults before its leader does.
        at_best.available.retain(|voter| {
            let own = status.replica(voter.0, group);
            let is_impaired = is_impaired(newest, voter.0)
                || own.is_some_and(|it| it.leader == 0 || is_impaired(it, voter.0));
            mutant!(ImpairedVoterCounts, !is_impaired, true)
        });
        // Any of these voters may be the next leader, and would start from the configuration that it knows.
        let replicas = at_best.available.iter().filter_map(|it| status.replica(it.0, group));
        for held in replicas.chain([newest]) {
            for set in voter_sets(held) {
                if !at_best.voter_sets.contains(&set) {
                    at_best.voter_sets.push(set);
                }
            }
            let reported = Some(held.intended_voters as usize).filter(|it| *it > 0);
            at_best.intended_voters = at_best.intended_voters.into_iter().chain(reported).min();
        }
        for one in &at_best.available {
            for other in &at_best.available {
                if status.reaches(group, one.0, other.0) == Some(false) {
                    at_best.missing_links.insert((*one, *other));
                }
            }
        }
        // Each voter reports its own links, so a link between two that have reported is known. Only the leader knows
        // which voters lag.
        let has_reported = |voter: &NodeId| status.has_full_report(voter.0, group);
        let mut known = at_best.clone();
        known.available.retain(|voter| {
            let is_confirmed = has_reported(voter) && has_reported(&NodeId(newest.leader));
            mutant!(UnreportedVoterCounts, is_confirmed, true)
        });
        Self { known, at_best }
    }

    /// Whether broken links between replicas lower the tolerance.
    pub(super) fn is_divided(&self) -> bool {
        let connected = || Group { missing_links: [].into(), ..self.at_best.clone() };
        !self.at_best.missing_links.is_empty() && self.at_best.spare() < connected().spare()
    }
}

/// Whether a report says that this voter cannot acknowledge a write now.
fn is_impaired(report: &Held, voter: u64) -> bool {
    [&report.behind, &report.full, &report.stalled].iter().any(|it| it.contains(&voter))
}
