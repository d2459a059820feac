//! The replica logic that is common to all protocols.
//!
//! The `raft`, `paxos` and `zab` modules contain only the parts in which the papers differ. Each of
//! them implements the `Elect`, `Replicate` and `Restore` traits in a file of the same name, and
//! `Roles` and `Replica` in its `mod.rs`.
//!
//! May use every module except those three.

pub(crate) mod elect;
pub(crate) mod leader;
pub(crate) mod open;
pub(crate) mod peer_map;
pub mod progress;
pub(crate) mod read_index;
pub(crate) mod replicate;
pub(crate) mod restore;
pub(crate) mod role;
pub(crate) mod state;
pub(crate) mod trim;

use crate::contract::{Input, Lead, Outbox, Status};
use crate::election::backoff::ElectionBackoff;
use crate::message::ProtocolMessage;
use crate::replica::elect::Elect;
use crate::replica::replicate::Replicate;
use crate::replica::restore::{Restore, RestorePoint};
use crate::replica::role::RoleView;
use crate::replica::state::{Core, ProtocolState};
use base::prng::Prng;
use base::{Index, Lsn, NodeId, Time};

/// The top-level state machine of a replica, which dispatches inputs to the other traits.
pub(crate) trait Replica: Elect + Replicate + Restore {
    /// Writes any records that recovery left pending. A voter that restarted without a promise on
    /// disk would be treated as having lost its promises.
    fn write_recovered(&mut self, out: &mut Outbox);

    /// Dispatches a message from another replica. Implementations check the ballot first, so that
    /// most handlers only see messages from the current ballot.
    fn on_message(&mut self, now: Time, from: NodeId, message: ProtocolMessage, out: &mut Outbox);

    /// Performs the protocol-specific part of `normalize_timing`: normalizes the candidate state,
    /// and renumbers LSNs relative to `zero`.
    fn normalize(&mut self, now: Time, zero: Lsn);

    /// Processes one input.
    fn step(&mut self, now: Time, input: Input, out: &mut Outbox) {
        out.dropped = None;
        self.write_recovered(out);
        self.arm_timer(now);
        self.core_mut().log.report_recovered_commit(&input, out);
        match input {
            Input::Timeout => self.on_timeout(now, out),
            Input::Tick => self.tick(now, out),
            Input::ProtocolMessage { from, .. } if from == self.core().me => {
                out.drop_message("message is from this node");
            }
            Input::ProtocolMessage { from, message } => self.on_message(now, from, message, out),
            Input::Propose { id, kind, body } => self.propose(now, id, kind, body, out),
            Input::Read { id } => self.read(id, out),
            Input::Durable(lsn) => self.on_durable(now, lsn, out),
            Input::Link { peer, up } => self.on_link(now, peer, up, out),
            Input::Lost { peer, bulk } => self.on_lost(now, peer, bulk, out),
            Input::Campaign => self.on_campaign(now, false, out),
            Input::Claim => self.on_campaign(now, true, out),
            Input::Reach { quorum } => self.core_mut().isolated = !quorum,
            Input::Defer(defers) => self.core_mut().backoff.defers = defers,
            Input::Trim { upto } => self.trim(now, Some(upto)),
            Input::Restore { place, log_time, members } if self.takes(place) => {
                self.restore(now, RestorePoint { place, log_time, members }, out);
            }
            Input::Restore { .. } => {
                out.drop_message("checkpoint is stale or conflicts with the log")
            }
            Input::Change { id, change } => self.change(now, id, change, out),
            Input::Transfer { to } => self.transfer(now, to, out),
            Input::PersistVote => self.persist_vote(out),
            Input::LoseVote => self.lose_vote(now, out),
            Input::RegainVote => self.regain_vote(out),
            Input::Flush => self.flush(now, out),
        }
        let lead = Lead { ballot: self.core().state.ballot(), leader: self.serving() };
        if lead != self.core().lead {
            self.core_mut().lead = lead;
            out.lead = Some(lead);
        }
    }

    fn on_durable(&mut self, now: Time, lsn: Lsn, out: &mut Outbox) {
        let (role, core) = self.parts();
        let before = core.durable;
        core.durable = before.max(lsn);
        core.log.on_durable(lsn);
        let promised = core.promise_lsn <= core.durable;
        if promised {
            ProtocolState::on_promise_durable(core);
        }
        match role {
            RoleView::Leader(leader) => Self::maybe_commit(leader, core, out),
            _ if promised && before < core.promise_lsn => self.on_promised(now, out),
            _ => {}
        }
    }

    /// Arranges for messages to `peer` to be resent, because those in flight may have been lost.
    fn on_lost(&mut self, now: Time, peer: NodeId, bulk: bool, out: &mut Outbox) {
        match self.parts().0 {
            RoleView::Leader(leader) => leader.on_lost(peer, bulk),
            RoleView::Candidate(_) => self.resend_requests(now, peer, bulk, out),
            RoleView::Follower(_) if !bulk => self.resend_read_request(peer, out),
            RoleView::Follower(_) => {}
        }
    }

    /// Builds the protocol-independent part of the status. `confirmed` is the value for
    /// `Status::confirmed`.
    fn common_status(&self, confirmed: Index) -> Status {
        let Core { state, log, non_voting, .. } = self.core();
        let leading = self.leading().filter(|leader| leader.established);
        Status {
            ballot: state.ballot(),
            leader: self.leader(),
            leads: leading.is_some(),
            serves: leading.is_some_and(|leader| leader.serves(log)),
            non_voting: *non_voting,
            transfer: leading.and_then(|leader| Some(leader.transfer.as_ref()?.to)),
            first: log.first(),
            last: log.last().index,
            commit: log.commit(),
            confirmed,
            synchronizing: false,
        }
    }

    /// See `Protocol::normalize_timing`. Also sorts and deduplicates waiting reads and votes.
    fn normalize_timing(&mut self, now: Time, seed: u64) -> Lsn {
        let (role, core) = self.parts();
        match role {
            RoleView::Follower(follower) => {
                follower.heard = follower.heard.map(|_| now);
                follower.deadline = follower.deadline.map(|_| now);
                follower.reads.normalize_timing();
            }
            RoleView::Candidate(_) => {}
            RoleView::Leader(leader) => leader.normalize_timing(now),
        }
        core.prng = Prng::new(seed);
        core.backoff = ElectionBackoff::default();
        let zero = core::mem::take(&mut core.durable);
        core.promise_lsn = Lsn(core.promise_lsn.0.saturating_sub(zero.0));
        core.log.rebase_lsns(zero);
        self.normalize(now, zero);
        zero
    }
}
