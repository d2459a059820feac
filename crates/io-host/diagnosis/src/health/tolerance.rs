//! Converts the reports of a group's replicas into the input of [`placement::tolerance`].

use crate::cluster_status::{ClusterStatus, voter_sets};
use base::{NodeId, mutant};
use placement::tolerance::Group;
use proto::trimaranpb::Held;

/// The pessimistic and optimistic views of a group's state.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Tolerance {
    /// Includes only the voters and links that are reported to be healthy. Any claim that a node
    /// can safely be stopped must be based on this view.
    pub(super) known: Group,
    /// Includes everything that is not reported to be faulty. This is only used in messages, to
    /// distinguish zero fault tolerance from unknown fault tolerance.
    pub(super) at_best: Group,
}

impl Tolerance {
    /// Builds both views. On entry, `at_best` holds the group's configuration and the voters that
    /// are reachable and able to vote.
    pub(super) fn new(group: u64, mut at_best: Group, status: Option<&ClusterStatus>) -> Self {
        let Some((status, newest)) = status.and_then(|it| Some((it, it.of(group)?))) else {
            return Self { known: Group::default(), at_best };
        };
        // A cluster created with release 0.2 may use flexible quorums, in which case counting
        // majorities would give the wrong result.
        if newest.quorums.is_some() {
            return Self { known: Group::default(), at_best };
        }
        // Also check each voter's own report, since it detects its faults before the leader does.
        at_best.available.retain(|voter| {
            let own = status.replica(voter.0, group);
            let is_impaired = is_impaired(newest, voter.0)
                || own.is_some_and(|it| it.leader == 0 || is_impaired(it, voter.0));
            mutant!(ImpairedVoterCounts, !is_impaired, true)
        });
        // Any of these voters could become the next leader, and it would use its own configuration.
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
        // Each voter reports its own links, so a link is known if both ends have reported. The
        // leader's report is also required, because only the leader knows which voters are lagging.
        let has_reported = |voter: &NodeId| status.has_full_report(voter.0, group);
        let mut known = at_best.clone();
        known.available.retain(|voter| {
            let is_confirmed = has_reported(voter) && has_reported(&NodeId(newest.leader));
            mutant!(UnreportedVoterCounts, is_confirmed, true)
        });
        Self { known, at_best }
    }

    /// Returns true if broken links between replicas reduce the group's fault tolerance.
    pub(super) fn is_divided(&self) -> bool {
        let connected = || Group { missing_links: [].into(), ..self.at_best.clone() };
        !self.at_best.missing_links.is_empty() && self.at_best.spare() < connected().spare()
    }
}

/// Returns true if the report shows that the voter cannot currently acknowledge writes.
fn is_impaired(report: &Held, voter: u64) -> bool {
    [&report.behind, &report.full, &report.stalled].iter().any(|it| it.contains(&voter))
}
