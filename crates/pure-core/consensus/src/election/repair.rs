//! Decides when a replica that has lost part of its log may vote again.
//!
//! # The problem
//!
//! The protocols assume that a replica never forgets a vote or an acknowledged entry. A damaged
//! disk breaks that assumption. If the replica simply rejoined, it could vote twice in one term, or
//! help to elect a leader that is missing a committed entry. It cannot even tell which promises it
//! has lost.
//!
//! # The approach
//!
//! The replica restarts as *non-voting*. It follows the leader and receives entries and checkpoints
//! as usual, but it does not vote and its acknowledgements do not count. To the rest of the group
//! it looks like a node that crashed when its disk failed, which the protocols already tolerate.
//!
//! Meanwhile, the node polls its peers for a [`LogReport`] and passes the responses to
//! [`LogRepair`]. The repair is complete when the replica is in a state that an ordinary follower
//! with the lost promises could be in. This requires three conditions:
//!
//! 1. *Every* other voter has reported its term since the repair began, and the *intact* voters
//!    (those that do not report themselves as non-voting) form a quorum without this replica. That
//!    quorum must have been polled after every non-voting peer reported.
//! 2. The replica follows a leader whose term `T` is at least as high as the term that any peer
//!    has reported.
//! 3. The replica has durably stored that leader's log, up to the last index in the leader's
//!    report. Under Zab, it has also accepted the leader's history.
//!
//! The node then steps the replica with `Input::PersistVote` and, once its writes are durable, with
//! `Input::RegainVote`. Under Raft, `PersistVote` records a vote for the leader unless the replica
//! already has a vote in `T`. Under Multi-Paxos and Zab it does nothing, because the replica
//! promised the leader's ballot when it began to follow.
//!
//! # Why this is safe
//!
//! Here, a *term* is the round of a ballot: a Raft term, a Paxos round or a Zab epoch.
//!
//! *Votes.* A candidate persists its term before it requests votes, so an intact candidate reports
//! at least the term of any vote that it received from this replica. A candidate that has lost its
//! own log may report a lower term, but it is no longer campaigning. If it never won, the vote no
//! longer matters. If it won, a quorum had persisted its term by the time it reported. That quorum
//! overlaps the intact quorum of condition 1, which was polled afterwards. (An earlier poll would
//! not do, because the candidate could have won and lost its log since.) A lost vote may therefore
//! be above `T`, but not one that still matters.
//!
//! *Acknowledgements.* The leader has every entry that was committed before `T`, and every entry
//! that it proposed in `T`. Condition 3 therefore restores every lost acknowledgement that still
//! matters.
//!
//! What remains is a lost vote for a rival candidate in `T` itself, and the meaning of "the
//! leader's log". Both depend on the protocol.
//!
//! ## Raft
//!
//! A term has at most one winner, so the rival cannot win even with the lost vote. The replica does
//! not vote in `T` again, because it has recorded a vote for the leader.
//!
//! ## Multi-Paxos
//!
//! In the paper, `(5, A)` and `(5, E)` could both complete phase 1. A report contains only the
//! round, and would not reveal a lost promise to `(5, E)` while the replica follows the lower
//! `(5, A)`. Proposers normally use different rounds, but they can pick the same one while they
//! disagree about the voters. An acceptor therefore promises each round to only one proposer, so a
//! round has at most one winner, as in Raft.
//!
//! The `last` index in a leader's report includes slots that are accepted but not yet chosen. It
//! covers the slots that the leader inherited in phase 1, and all that it has proposed since. The
//! replica counts a slot only if the slot is durable, and is either chosen or accepted under the
//! leader's ballot. It thus reports those slots in any later phase 1.
//!
//! ## Zab
//!
//! Two candidates can pick the same epoch, but a voter promises an epoch to only one of them, so
//! only one can get a quorum. The leader already has that quorum, so a lost promise to its rival is
//! harmless. Even an intact replica switches from the loser of an epoch to the winner.
//!
//! Elections compare the epoch in which a log was accepted before they compare entries. A replica
//! that had all the entries but an old accepted epoch could lose that comparison to a log that is
//! missing committed entries. This is why condition 3 requires it to accept the leader's history.
//!
//! # Example
//!
//! ```text
//!   n1   leader of term 4, log ends at index 7
//!   n2   being repaired, follows n1
//!   n3   reports term 3      n2 may vote again once index 7 is on its disk
//!        reports term 5      n2 must wait for a leader of term 5 or later
//!        does not respond    n2 must wait, because it may have voted for n3 in any term
//! ```
//!
//! `docs/design/repair.md` gives the argument for Raft in more detail.

use crate::contract::Status;
use crate::members::Members;
use alloc::collections::BTreeMap;
use base::{Index, NodeId, mutant};

/// The number of unanswered polls after which a report from a replica that is not a voter is
/// discarded.
const UNANSWERED_POLLS_MAX: u32 = 10;

/// A peer's response to a poll from a replica that is being repaired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogReport {
    /// The ID of the request.
    pub ctx: u64,
    /// The round of the peer's current ballot, without its owner: a Raft term, a Paxos round or a
    /// Zab epoch.
    pub term: u64,
    /// True if the peer may have lost its own promises, in which case it is not intact. A node
    /// also sets this while it polls its peers before discarding a replica.
    pub non_voting: bool,
    /// True if the peer is the leader of that term.
    pub leads: bool,
    /// The last index in the peer's log, whether or not it is committed. Under Multi-Paxos, every
    /// slot up to this index is either chosen or accepted under the peer's promised ballot. For a
    /// leader, that includes all slots that it has proposed.
    pub last: Index,
}

impl LogReport {
    /// Builds the response to the request `ctx` from a replica's status.
    #[must_use]
    pub const fn new(ctx: u64, status: &Status) -> Self {
        let Status { ballot, non_voting, leads, last, .. } = *status;
        Self { ctx, term: ballot.round, non_voting, leads, last }
    }
}

/// Tracks the progress of a non-voting replica's repair.
#[derive(Clone, Debug)]
pub struct LogRepair {
    /// The ID of the current polls. It changes when a peer turns out to be non-voting. Responses to
    /// earlier polls, including those from before a restart, are ignored.
    ctx: u64,
    me: NodeId,
    members: Members,
    heard: BTreeMap<NodeId, LogReport>,
    /// The number of polls since each peer in `heard` last responded.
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

    /// Returns the request ID to use when polling the peers.
    #[must_use]
    pub const fn ctx(&self) -> u64 {
        self.ctx
    }

    /// Records that all peers are being polled again, and expires stale reports.
    ///
    /// A replica that was removed from the group may have campaigned before it was deleted. No
    /// leader contacts it again, so the group might never reach the term that it reported. Only
    /// voters are required to report, so it is safe to discard the report of a replica that is not
    /// a voter and has stopped responding.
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

    /// Records a peer's report.
    ///
    /// Only the first `last` index from the leader of each term is kept. It already covers
    /// everything that this replica can have acknowledged, and the repair might never catch up with
    /// a log that keeps growing.
    pub fn on_report(&mut self, from: NodeId, mut report: LogReport) {
        if report.ctx != self.ctx {
            return;
        }
        let before = self.heard.get(&from).copied();
        if let Some(first) = before.filter(|it| report.leads && it.leads && it.term == report.term)
        {
            report.last = first.last;
        }
        // This peer may have won an election and forgotten it since the others reported, so they
        // have to be polled again.
        let was_known_non_voting = before.is_some_and(|it| it.non_voting && it.term <= report.term);
        if report.non_voting && !was_known_non_voting {
            self.ctx = self.ctx.wrapping_add(1);
        }
        self.unanswered.insert(from, 0);
        self.heard.insert(from, report);
    }

    /// Returns true if the repair is complete. Once this has returned true, it always does.
    pub fn is_complete(&mut self, status: &Status) -> bool {
        self.is_complete |=
            mutant!(RepairEndsBeforeCatchUp, self.is_caught_up(status), status.leader.is_some());
        self.is_complete
    }

    fn is_caught_up(&self, status: &Status) -> bool {
        // A quorum that excludes this replica still intersects every past election quorum.
        let is_intact = |report: &LogReport| !report.non_voting && report.ctx == self.ctx;
        let enough = self.members.is_quorum(|id| self.heard.get(&id).is_some_and(is_intact));
        let all = {
            let voters = self.members.voters();
            voters.iter().all(|id| *id == self.me || self.heard.contains_key(id))
        };
        // A peer that is about to discard a replica reports itself as non-voting, but it can still
        // campaign, so every term counts.
        let newest = self.heard.values().map(|report| report.term).max().unwrap_or(u64::MAX);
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
        assert!(!is_complete(&[(1, leader), (3, report(3))], 4, 6), "an entry is missing");
        assert!(
            !is_complete(&[(1, leader)], 4, 7),
            "a lost vote may have gone to the unresponsive peer"
        );
        assert!(!is_complete(&[(1, leader), (3, report(5))], 4, 7), "a peer has a later term");
        assert!(
            !is_complete(&[(1, leader), (3, report(3))], 5, 7),
            "the report is from an earlier leader"
        );
        let other = LogReport { ctx: 8, ..report(3) };
        assert!(!is_complete(&[(1, leader), (3, other)], 4, 7), "the report predates the restart");
        let non_voting = LogReport { non_voting: true, ..report(3) };
        let again =
            [(1, LogReport { ctx: 10, ..leader }), (3, LogReport { ctx: 10, ..non_voting })];
        assert!(
            !is_complete(&[(3, non_voting), again[0], again[1]], 4, 7),
            "two of three replicas lost data"
        );
    }

    #[test]
    fn removed_replicas_term_counts_only_while_it_responds() {
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let is_complete = |higher, keeps_responding| {
            let mut repair = repair(&[(1, leader), (3, report(4)), (higher, report(5))]);
            for _ in 0..=UNANSWERED_POLLS_MAX {
                assert!(!repair.is_complete(&status(4, 7)));
                repair.on_poll();
                if keeps_responding {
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

    /// Regression test: a peer that is about to discard a replica reports itself as non-voting, but
    /// may still be a candidate that holds the lost vote.
    #[test]
    fn the_term_of_a_non_voting_peer_counts() {
        let mut repair =
            LogRepair::new(9, NodeId(5), Members::new(Voters::majority((1..=5).map(NodeId))));
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let all = [leader, report(4), report(4), LogReport { non_voting: true, ..report(5) }];
        for (from, report) in (1..=4).cycle().zip(all.repeat(2)) {
            repair.on_report(NodeId(from), LogReport { ctx: repair.ctx(), ..report });
        }
        assert!(!repair.is_complete(&status(4, 7)));
    }

    /// Regression test: n4 received this replica's lost vote for term 5. After n3 had reported term
    /// 4, n4 won with n3's vote and then lost its own log. The repair completed in term 4, although
    /// n3 could later overwrite what that term committed.
    #[test]
    fn reports_from_before_a_peer_lost_its_log_do_not_count_towards_the_quorum() {
        let mut repair =
            LogRepair::new(9, NodeId(5), Members::new(Voters::majority((1..=5).map(NodeId))));
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let all = [leader, report(4), report(4), LogReport { non_voting: true, ..report(0) }];
        for (from, report) in (1..).zip(all) {
            repair.on_report(NodeId(from), report);
        }
        assert!(!repair.is_complete(&status(4, 7)));
        // A delayed duplicate of n3's first response is no better than the original.
        for (from, report) in (1..).zip([leader, report(4)]) {
            repair.on_report(NodeId(from), LogReport { ctx: repair.ctx(), ..report });
        }
        repair.on_report(NodeId(3), report(4));
        assert!(!repair.is_complete(&status(4, 7)));
    }

    /// A peer that was already non-voting can still lose its log, and its term with it.
    #[test]
    fn a_non_voting_peer_whose_term_decreases_starts_another_poll() {
        let mut repair =
            LogRepair::new(9, NodeId(5), Members::new(Voters::majority((1..=5).map(NodeId))));
        let leader = LogReport { leads: true, last: Index(7), ..report(4) };
        let non_voting = |term| LogReport { non_voting: true, ..report(term) };
        let reports =
            [(4, non_voting(5)), (1, leader), (2, report(4)), (3, report(4)), (4, non_voting(0))];
        for (from, report) in reports {
            repair.on_report(NodeId(from), LogReport { ctx: repair.ctx(), ..report });
        }
        assert!(!repair.is_complete(&status(4, 7)));
    }

    #[test]
    fn repair_in_a_group_of_five_tolerates_one_other_non_voting_replica() {
        let mut repair =
            LogRepair::new(9, NodeId(5), Members::new(Voters::majority((1..=5).map(NodeId))));
        let leader = |last| LogReport { leads: true, last: Index(last), ..report(4) };
        let non_voting = LogReport { non_voting: true, ..report(0) };
        // The second poll is needed because the first one revealed a non-voting peer.
        for last in [7, 9] {
            assert!(!repair.is_complete(&status(4, 7)));
            let ctx = repair.ctx();
            for (from, report) in (1..).zip([leader(last), report(1), report(4), non_voting]) {
                repair.on_report(NodeId(from), LogReport { ctx, ..report });
            }
        }
        assert!(repair.is_complete(&status(4, 7)));
        assert!(repair.is_complete(&status(9, 0)), "a completed repair should stay complete");
    }
}
