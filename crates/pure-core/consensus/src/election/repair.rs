//! Decides when a replica that lost part of its log may vote again. See docs/decisions/0015.
//!
//! While it is non-voting, the group sees it as a node that stopped when its disk failed. It may vote again once it
//! is in a state that an ordinary follower with its promises could be in. That takes three conditions. First, every
//! other replica has reported its term since this one started. Any candidate that this replica voted for persisted
//! the term first, so no lost promise is above the highest reported term. Second, it follows the leader of that term
//! or a later one. Third, it has that leader's log on disk, up to the end that the leader reported. That covers
//! everything committed before the term and everything this replica can have acknowledged in it.
//!
//! Zab's elections compare the epoch in which a log was accepted, not its entries. So there the third condition also
//! needs the leader's history to be accepted, even if the replica already has every entry of it.

use crate::contract::Status;
use crate::members::Members;
use alloc::collections::BTreeMap;
use base::{Index, NodeId, mutant};

/// The report of a replica that is not a voter expires after so many unanswered polls.
const UNANSWERED_POLLS_MAX: u32 = 10;

/// A peer's report of its term and log end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogReport {
    /// The id of the request.
    pub ctx: u64,
    /// Its term.
    pub term: u64,
    /// The peer has lost its promises, so its term proves nothing.
    pub non_voting: bool,
    /// It leads that term.
    pub leads: bool,
    /// Where its log ends.
    pub last: Index,
}

impl LogReport {
    /// Builds the report for a replica with this status.
    #[must_use]
    pub const fn new(ctx: u64, status: &Status) -> Self {
        let Status { ballot, non_voting, leads, last, .. } = *status;
        Self { ctx, term: ballot.round, non_voting, leads, last }
    }
}

/// The repair state of a non-voting replica.
#[derive(Clone, Debug)]
pub struct LogRepair {
    /// Identifies this incarnation's requests. Responses to earlier incarnations are ignored.
    ctx: u64,
    me: NodeId,
    members: Members,
    heard: BTreeMap<NodeId, LogReport>,
    /// For each of those peers, the polls since its last answer.
    unanswered: BTreeMap<NodeId, u32>,
    is_complete: bool,
}

impl LogRepair {
    /// Starts a repair with no reports yet.
    #[must_use]
    pub const fn new(ctx: u64, me: NodeId, members: Members) -> Self {
        let heard = BTreeMap::new();
        let unanswered = BTreeMap::new();
        Self { ctx, me, members, heard, unanswered, is_complete: false }
    }

    /// Updates the membership.
    pub fn on_members(&mut self, members: &Members) {
        self.members = members.clone();
    }

    /// The id of its requests.
    #[must_use]
    pub const fn ctx(&self) -> u64 {
        self.ctx
    }

    /// Records that all peers are being asked again.
    ///
    /// A removed replica may have campaigned before it was deleted. No leader contacts it again, so the group might never reach the
    /// term that it reported. Only voters have to report, so it is safe to forget one that is not a voter and has stopped answering.
    pub fn on_poll(&mut self) {
        self.unanswered.retain(|peer, polls| {
            *polls = polls.saturating_add(1);
            let has_expired = *polls > UNANSWERED_POLLS_MAX && !self.members.votes(*peer);
            if has_expired {
                self.heard.remove(peer);
            }
            !has_expired
        });
    }

    /// Records a peer's report. Only a leader's first report in a term counts: it covers everything this replica can
    /// have acknowledged, and a growing log would be a moving target.
    pub fn on_report(&mut self, from: NodeId, report: LogReport) {
        let before = self.heard.get(&from);
        let known = before.is_some_and(|it| report.leads && it.leads && it.term == report.term);
        if report.ctx != self.ctx {
            return;
        }
        self.unanswered.insert(from, 0);
        if !known {
            self.heard.insert(from, report);
        }
    }

    /// Whether the repair is complete. Once true, it stays true.
    pub fn is_complete(&mut self, status: &Status) -> bool {
        self.is_complete |=
            mutant!(RepairEndsBeforeCatchUp, self.is_caught_up(status), status.leader.is_some());
        self.is_complete
    }

    fn is_caught_up(&self, status: &Status) -> bool {
        // A commit quorum without this replica intersects every past election quorum.
        let is_voting = |id| self.heard.get(&id).is_some_and(|report| !report.non_voting);
        let enough = self.members.are_enough(is_voting);
        let all = {
            let voters = self.members.voters();
            voters.iter().all(|id| *id == self.me || self.heard.contains_key(id))
        };
        let voting = self.heard.values().filter(|report| !report.non_voting);
        let newest = voting.map(|report| report.term).max().unwrap_or(u64::MAX);
        let term = status.ballot.round;
        let leader = status.leader.and_then(|leader| self.heard.get(&leader));
        let leader = leader.filter(|report| report.leads && report.term == term);
        let bar = mutant!(RepairEndsInOldTerm, newest <= term, true);
        let has_log = leader.is_some_and(|report| report.last <= status.confirmed);
        enough && all && bar && has_log && !status.synchronizing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::quorum::Voters;
    use base::Ballot;

    const L: NodeId = NodeId(1);

    fn report(term: u64) -> LogReport {
        LogReport { ctx: 9, term, non_voting: false, leads: false, last: Index(99) }
    }

    fn status(term: u64, confirmed: u64) -> Status {
        Status {
            ballot: Ballot::new(term, L),
            leader: Some(L),
            leads: false,
            serves: false,
            non_voting: true,
            transfer: None,
            first: Index(1),
            last: Index(50),
            commit: Index(1),
            confirmed: Index(confirmed),
            synchronizing: false,
        }
    }

    fn repair(heard: &[(u64, LogReport)]) -> LogRepair {
        let mut repair =
            LogRepair::new(9, NodeId(2), Members::new(Voters::majority([1, 2, 3].map(NodeId))));
        heard.iter().for_each(|(from, report)| repair.on_report(NodeId(*from), *report));
        repair
    }

    #[test]
    fn repair_needs_the_leaders_log_and_no_higher_term_at_any_peer() {
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let is_complete = |heard: &[(u64, LogReport)], term, confirmed| {
            repair(heard).is_complete(&status(term, confirmed))
        };
        assert!(is_complete(&[(1, leader), (3, report(3))], 4, 7));
        assert!(!is_complete(&[(1, leader), (3, report(3))], 4, 6), "it lacks an entry");
        assert!(!is_complete(&[(1, leader)], 4, 7), "a vote for the silent one may be lost");
        assert!(!is_complete(&[(1, leader), (3, report(5))], 4, 7), "a later term");
        assert!(!is_complete(&[(1, leader), (3, report(3))], 5, 7), "the log of an earlier leader");
        let other = LogReport { ctx: 8, ..report(3) };
        assert!(!is_complete(&[(1, leader), (3, other)], 4, 7), "said to an earlier life");
        let non_voting = LogReport { non_voting: true, ..report(3) };
        assert!(!is_complete(&[(1, leader), (3, non_voting)], 4, 7), "two of three have forgotten");
    }

    #[test]
    fn the_term_of_a_removed_replica_counts_only_while_it_answers() {
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let is_complete = |higher, keeps_answering| {
            let mut repair = repair(&[(1, leader), (3, report(4)), (higher, report(5))]);
            for _ in 0..=UNANSWERED_POLLS_MAX {
                assert!(!repair.is_complete(&status(4, 7)));
                repair.on_poll();
                if keeps_answering {
                    repair.on_report(NodeId(higher), report(5));
                }
            }
            repair.is_complete(&status(4, 7))
        };
        assert!(is_complete(4, false));
        assert!(!is_complete(4, true), "n4 may still be a candidate");
        assert!(!is_complete(3, false), "n3 is a voter");
    }

    #[test]
    fn repair_does_not_wait_for_entries_appended_after_the_first_report() {
        let leader = |last| LogReport { leads: true, last: Index(last), ..report(4) };
        let all = [(1, leader(7)), (3, report(3)), (1, leader(9))];
        assert!(repair(&all).is_complete(&status(4, 7)));
        let again = LogReport { term: 6, ..leader(9) };
        assert!(!repair(&[(1, leader(7)), (3, report(3)), (1, again)]).is_complete(&status(6, 7)));
    }

    #[test]
    fn repair_in_a_group_of_five_tolerates_one_other_non_voting_replica() {
        let mut repair =
            LogRepair::new(9, NodeId(5), Members::new(Voters::majority((1..=5).map(NodeId))));
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let all = [leader, report(1), report(4), LogReport { non_voting: true, ..report(0) }];
        for (from, report) in (1..).zip(all) {
            assert!(!repair.is_complete(&status(4, 7)));
            repair.on_report(NodeId(from), report);
        }
        assert!(repair.is_complete(&status(4, 7)));
        assert!(repair.is_complete(&status(9, 0)), "for good");
    }
}
