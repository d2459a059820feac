//! Raft (Ongaro and Ousterhout, "In search of an understandable consensus algorithm", extended
//! version, and Ongaro's dissertation).
//!
//! Raft divides time into numbered *terms*, each with at most one leader. Only a replica that
//! already has every committed entry can be elected, so a new leader does not need to recover
//! anything from its followers. It simply makes their logs match its own. Section numbers below
//! refer to the paper.
//!
//! # Electing a leader
//!
//! ```text
//!   Follower --timeout--> PreCandidate --pre-votes--> Candidate --votes--> Leader
//!      ^                       |                          |                  |
//!      +-----------------------+--------------------------+------------------+
//!            hears from a leader, sees a higher term, or loses its quorum
//! ```
//!
//! 1. A follower that has lost contact with the leader sends `PreVote`, without changing its term.
//!    A voter grants the pre-vote if it has no live leader either, and the candidate's log is at
//!    least as up to date as its own. Logs are compared by the term of their last entry, and then
//!    by length (5.4.1).
//! 2. With a quorum of pre-votes, the replica increments its term and votes for itself. Once that
//!    vote is on disk, it sends `Vote` to the other voters.
//! 3. Each voter grants at most one vote per term, applies the same log comparison, and syncs the
//!    vote before it responds.
//! 4. With a quorum of votes, the candidate becomes the leader and appends an
//!    [`Open`](crate::entry::EntryKind::Open) entry, which is the no-op from section 8.
//!
//! Two candidates cannot win the same term, because their quorums would share a voter. The winner
//! has every committed entry, because its quorum includes a voter that has the entry, and that
//! voter would have rejected a less up-to-date log.
//!
//! # Committing a write
//!
//! 1. The leader appends the entry to its log and sends `Append` to the followers while its own
//!    write is in progress. The message includes the position of the preceding entry.
//! 2. A follower whose log contains that position appends the entry, and responds with
//!    `AppendResponse` once it is on disk. By induction, the two logs are now identical up to that
//!    entry (5.3).
//! 3. The leader commits the highest index that is on disk on a quorum, provided that the entry at
//!    that index is from its own term. This commits all earlier entries too.
//! 4. The leader announces the commit index in `Commit`, `Append` and `Heartbeat` messages.
//!
//! The condition in step 3 is needed because an entry from an earlier term can be overwritten even
//! after a majority has stored it (5.4.2). The diagrams show the term of each entry:
//!
//! ```text
//!   index   1  2  3
//!   n1      1  2  4     leader of term 4
//!   n2      1  2
//!   n3      1  3        was the leader of term 3
//! ```
//!
//! Entry 2 from term 2 is on a majority. But if n1 fails now, n3 can win with the vote of n2,
//! because its log ends in a later term, and will then overwrite that entry. Once n2 also has entry
//! 3, n3 can no longer win and both entries are committed. This is why a new leader appends an
//! entry immediately.
//!
//! # Resolving conflicts
//!
//! If a follower does not have the preceding position, it responds with `Reject` and a hint, and
//! the leader retries further back. The hint lets the leader skip whole terms at a time.
//!
//! ```text
//!   index      1  2  3  4  5  6
//!   leader     1  1  4  4  5
//!   follower   1  1  2  2  2  2
//!
//!   leader:    Append after (index 4, term 4)
//!   follower:  Reject, the logs may match at (index 4, term 2)
//!   leader:    Append entries 3 to 5 after (index 2, term 1)
//!   follower:  truncates from index 3, appends, and acknowledges index 5
//! ```
//!
//! If the leader has already evicted the entries that a follower needs, it reports the follower in
//! [`Outbox::behind`], and the caller transfers a checkpoint.
//!
//! # Catching up before an election
//!
//! In a partial network partition, the only replica that can still reach a majority may have an
//! outdated log. Standard Raft cannot elect a leader in that situation. Here, when the [election
//! coordinator](crate::coordinator) has picked such a replica and its pre-vote is rejected, it
//! fetches the missing entries from a peer with `Pull` and campaigns again. The voting rule itself
//! is unchanged.
//!
//! ```text
//!   PreCandidate --rejected for its log--> CatchingUp --has the entries--> PreCandidate
//! ```
//!
//! # Invariants
//!
//! - A term has at most one leader (I10).
//! - A replica's term never decreases (I11), and its vote never changes within a term (I12).
//! - A leader only appends to its log (I22).
//! - A follower never truncates entries that are known to match its current leader's log (I23).
//! - No entry in a replica's log has a higher term than the replica's current term (I24).
//!
//! The messages are defined in [`crate::message::raft`].

mod elect;
mod pull;
pub mod recover;
mod replicate;
mod restore;
mod state;

use crate::contract::{Outbox, Status};
use crate::entry::Place;
use crate::log::chain::PulledEntries;
use crate::members::quorum::Tally;
use crate::message::raft::{Content, Message};
use crate::message::{ProtocolMessage, ResponseOrigin};
use crate::replica::Replica;
use crate::replica::progress::Progress;
use crate::replica::replicate::Replicate;
use crate::replica::role::{RoleMut, RoleRef, RoleView, Roles};
use base::{Ballot, Lsn, NodeId, Time, mutant};
use state::{Core, Follower, Following, RaftState, Role};

/// A Raft replica. Use it through [`Protocol`](crate::protocol::Protocol).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Raft {
    core: Core,
    role: Role,
}

impl Roles for Raft {
    type State = RaftState;
    type Following = Following;
    type Peer = Progress;

    fn core(&self) -> &Core {
        &self.core
    }

    fn role(&self) -> RoleRef<'_, Self> {
        match &self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::PreCandidate(it) => RoleView::Candidate(it.deadline),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::CatchingUp(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        }
    }

    fn parts(&mut self) -> (RoleMut<'_, Self>, &mut Core) {
        let role = match &mut self.role {
            Role::Follower(follower) => RoleView::Follower(follower),
            Role::PreCandidate(it) => RoleView::Candidate(it.deadline),
            Role::Candidate(it) => RoleView::Candidate(it.deadline),
            Role::CatchingUp(it) => RoleView::Candidate(it.deadline),
            Role::Leader(leader) => RoleView::Leader(leader),
        };
        (role, &mut self.core)
    }

    fn set_follower(&mut self, mut follower: Follower) {
        follower.state.held = self.core.log.commit();
        self.role = Role::Follower(follower);
    }
}

impl Replica for Raft {
    fn write_recovered(&mut self, out: &mut Outbox) {
        self.core.log.write_pending_restore(out);
        // Only write the term in the first step. A term that is learned from a later message is not
        // written until the replica acts on it.
        if let Role::Follower(Follower { deadline: None, .. }) = self.role {
            self.core.write_pending(out);
        }
    }

    /// Applies the term rules (Raft, 5.1) and dispatches the message.
    fn on_message(&mut self, now: Time, from: NodeId, message: ProtocolMessage, out: &mut Outbox) {
        let ProtocolMessage::Raft(Message { term, non_voting, content }) = message else {
            return out.drop_message("message is for a different protocol");
        };
        match content {
            Content::PreVote { .. } | Content::Vote { .. } | Content::VoteForced { .. }
                if mutant!(NonVotingVotes, self.core.non_voting, false) =>
            {
                return out.drop_message("this replica is non-voting");
            }
            Content::PreVote { last } => return self.on_pre_vote(now, from, term, last, out),
            Content::PreVoteResponse { granted, last }
                if granted || term <= self.core.state.term =>
            {
                return self.on_pre_vote_response(now, from, term, granted, last, out);
            }
            Content::Pull { near } => return self.on_pull(now, from, term, near, out),
            Content::Pulled { prev, last, entries } => {
                return self.on_pulled(now, from, term, PulledEntries { prev, last, entries }, out);
            }
            Content::Vote { .. } if self.has_live_leader(now) => {
                return out.drop_message("current leader is still active");
            }
            _ => {}
        }
        let counts = matches!(content, Content::VoteResponse { .. });
        if term < self.core.state.term && mutant!(StaleVoteCounts, true, !counts) {
            if matches!(content, Content::Heartbeat { .. }) {
                self.on_old_leader(now);
            }
            return self.on_old_term(from, &content, out);
        }
        if term > self.core.state.term
            && !matches!(content, Content::Vote { .. } | Content::VoteForced { .. })
        {
            self.core.observe_term(term);
            self.follow(now, None, out);
        }
        let heard = ResponseOrigin { from, at: now, non_voting };
        match content {
            Content::VoteForced { .. } if mutant!(TransferIgnoresLog, false, true) => {
                let last = Place { ballot: Ballot::new(term, from), ..Place::default() };
                self.on_vote(now, from, term, last, out);
            }
            Content::Vote { last } | Content::VoteForced { last } => {
                self.on_vote(now, from, term, last, out);
            }
            Content::TimeoutNow => self.on_timeout_now(now, from, out),
            Content::VoteResponse { granted, .. } => self.on_vote_response(now, from, granted, out),
            Content::Append { prev, commit, entries } => {
                self.on_append(now, from, prev, commit, entries, out);
            }
            Content::Commit { place } => self.on_commit(now, from, place, out),
            Content::AppendResponse { matched } => self.on_append_response(heard, matched, out),
            Content::Reject { tried, near } => self.on_reject(heard, tried, near, out),
            Content::Heartbeat { commit, round } => {
                self.on_heartbeat(now, from, commit, round, out)
            }
            Content::HeartbeatResponse { held, matched, round } => {
                self.on_heartbeat_response(heard, held, matched, round, out);
            }
            Content::ReadRequest { ctx } => self.on_read_request(heard, ctx, out),
            Content::ReadResponse { ctx, index } => self.on_read_response(from, ctx, index, out),
            Content::PreVoteResponse { .. } | Content::TermOver | Content::PreVote { .. } => {}
            Content::Pull { .. } | Content::Pulled { .. } => {}
        }
    }

    fn normalize(&mut self, now: Time, _: Lsn) {
        match &mut self.role {
            Role::PreCandidate(candidate) => {
                candidate.deadline = now;
                candidate.tally.order();
                candidate.votes.iter_mut().for_each(Tally::order);
            }
            Role::Candidate(candidate) => {
                candidate.deadline = now;
                candidate.tally.order();
            }
            Role::CatchingUp(catching_up) => catching_up.deadline = now,
            Role::Follower(_) | Role::Leader(_) => {}
        }
    }
}

impl Raft {
    pub(crate) fn status(&self) -> Status {
        let log = &self.core.log;
        self.common_status(match &self.role {
            Role::Follower(follower) => follower.state.held.min(log.durable()),
            Role::Leader(_) => log.durable(),
            _ => log.commit().min(log.durable()),
        })
    }
}
