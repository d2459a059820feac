//! Determines the leader of the next epoch and its initial history (DSN 2011, phase 1).
//!
//! Any replica may be a prospective leader, however old its log. It adopts the best history of a quorum: the longest
//! of those accepted in the latest epoch. `ZooKeeper` elects the node that already has that history; this code
//! fetches it, as in the paper (`pull`).
//!
//! An epoch has at most one leader. A leader needs a quorum of promises for (epoch, owner), each durable before it is
//! sent. Two quorums share a replica, and a replica promises an epoch to one owner only: it rejects another claim for
//! the same epoch.

use super::Zab;
use super::state::{Candidate, Core, EpochPromises, Leader, Phase, Role};
use crate::contract::Outbox;
use crate::members::quorum::{Tally, VoteResult};
use crate::message::ResponseOrigin;
use crate::message::zab::{Content, History};
use crate::replica::elect::Elect;
use crate::replica::progress::Progress;
use crate::replica::role::Roles;
use alloc::collections::BTreeMap;
use base::{Ballot, Lsn, NodeId, Time, mutant, sometimes};
use core::cmp::Reverse;

impl Elect for Zab {
    /// A candidate whose epoch was not rejected only resends its requests.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox) {
        let promising = self.core.is_promising();
        match &mut self.role {
            Role::Candidate(Candidate { phase: phase @ Phase::Claiming { .. }, deadline })
                if promising || !phase.is_refused() =>
            {
                if !promising {
                    self.core.backoff.on_failure();
                    phase.request_promises(&self.core, |_| true, out);
                }
                *deadline = now + self.core.retry_timeout();
                return;
            }
            Role::Candidate(Candidate { phase: Phase::Claiming { .. }, .. }) => {
                self.core.backoff.on_failure();
                return self.campaign(now, out);
            }
            // Its source is gone, or has promised another epoch.
            Role::Candidate(Candidate { phase: Phase::Pulling { .. }, .. }) => {}
            _ if !promising => return self.campaign(now, out),
            _ => {}
        }
        self.follow(now, None, out);
    }

    fn maybe_campaign(&mut self, now: Time, _: bool, out: &mut Outbox) {
        match &self.role {
            _ if self.core.is_promising() => out.drop_message("its last promise is being written"),
            Role::Follower(_) => self.campaign(now, out),
            // The promises are split.
            Role::Candidate(candidate) if candidate.phase.is_refused() => self.campaign(now, out),
            Role::Candidate(_) | Role::Leader(_) => out.drop_message("it claims already"),
        }
    }

    fn resend_requests(&mut self, now: Time, peer: NodeId, bulk: bool, out: &mut Outbox) {
        let Role::Candidate(Candidate { phase, .. }) = &self.role else { return };
        if matches!(phase, Phase::Pulling { from, .. } if *from == peer) {
            self.pull_again(now, out);
        } else if !bulk && !self.core.is_promising() {
            phase.request_promises(&self.core, |id| id == peer, out);
        }
    }

    fn on_link_closed(&mut self, now: Time, peer: NodeId) {
        match &mut self.role {
            Role::Follower(follower) if follower.leader.is_none() => {
                follower.state.up_to_date = false
            }
            // Its source is gone.
            Role::Candidate(Candidate { phase: Phase::Pulling { from, .. }, deadline })
                if *from == peer =>
            {
                *deadline = now;
            }
            _ => {}
        }
    }

    fn on_promised(&mut self, now: Time, out: &mut Outbox) {
        let core = &mut self.core;
        let until = match &mut self.role {
            Role::Candidate(Candidate { phase: Phase::Claiming { claimed, .. }, deadline }) => {
                claimed.tally.note(core.me, true);
                *deadline = now + core.retry_timeout() + core.backoff.slack(now);
                *deadline
            }
            // A replica that abandoned its own election has no candidate to wait for.
            Role::Follower(follower)
                if follower.leader.is_none() && core.state.promised.node != core.me =>
            {
                // The candidate waits for others' promises, which may take as long as this one.
                let until = now + core.random(core.timing.election) + core.backoff.slack(now) / 2;
                follower.deadline = Some(until);
                until
            }
            _ => return,
        };
        core.backoff.on_promised(core.state.promised.node, until);
        self.conclude(now, out);
    }

    fn is_candidate(&self, reaches: impl Fn(NodeId) -> bool) -> bool {
        let Role::Candidate(candidate) = &self.role else { return false };
        match &candidate.phase {
            Phase::Asking { .. } => false,
            Phase::Claiming { claimed, .. } => self.core.may_win(&claimed.tally, reaches),
            Phase::Pulling { from, .. } => reaches(*from),
        }
    }
}

impl Zab {
    /// A leader with a lower ballot is alive, so its followers have ignored this candidate. The response makes it
    /// step down, so the candidate retries soon.
    pub(super) fn on_old_leader(&mut self, now: Time) {
        if let Role::Candidate(Candidate { deadline, phase: Phase::Claiming { .. } }) =
            &mut self.role
        {
            *deadline = (now + self.core.timing.heartbeat * 2).min(*deadline);
        }
    }

    /// Handles a leadership transfer: an ordinary claim of a new epoch, except that it overrides leader stickiness.
    pub(super) fn on_hand_over(&mut self, now: Time, out: &mut Outbox) {
        if self.core.non_voting || !self.core.in_sync() {
            return out.drop_message("this replica is non-voting, or not in sync");
        }
        sometimes!(TransferRequested);
        self.leave_role(None, out);
        self.claim(now, self.core.state.promised.round, true, out);
    }

    /// Follower -> Candidate: asks the peers that have no leader for their promised epochs (Z1). No promise changes,
    /// so a node that cannot win is not disruptive.
    pub(super) fn campaign(&mut self, now: Time, out: &mut Outbox) {
        let Some((tally, deadline)) = self.begin_pre_vote(now, out) else { return };
        let claimed = self.claimed().map(core::mem::take);
        let phase = Phase::Asking { tally, highest: self.core.state.promised.round, claimed };
        self.role = Role::Candidate(Candidate { phase, deadline });
        let history = self.core.history();
        for peer in self.core.peers() {
            self.core.send(peer, Content::Claim { history }, Lsn::ZERO, out);
        }
        self.conclude(now, out);
    }

    /// A replica with a live leader does not respond.
    pub(super) fn on_claim(&mut self, now: Time, from: NodeId, history: History, out: &mut Outbox) {
        if self.core.non_voting {
            return out.drop_message("this replica is non-voting");
        }
        if self.has_live_leader(now) {
            sometimes!(PreVoteRefused);
            return out.drop_message("a leader is alive");
        }
        if self.core.is_promising() || self.core.backoff.is_bound(now, from) {
            // The candidate that has this replica's promise may still win, and a new promise would queue behind that
            // one.
            return out.drop_message("another one has its promise");
        }
        if self.core.is_far_ahead(&history) && self.core.backoff.refuse_lagging() {
            // The candidate would have to fetch its backlog first, while the group is unavailable.
            out.drop_message("its log is too old");
            return self.on_campaign(now, true, out);
        }
        self.core.send(from, Content::CEpoch, Lsn::ZERO, out);
        // Of two candidates, the one with the better history goes first, then the lower id.
        let withdraws =
            matches!(&self.role, Role::Candidate(Candidate { phase: Phase::Asking { .. }, .. }))
                && (history, Reverse(from)) > (self.core.history(), Reverse(self.core.me));
        self.yield_to(now, from, withdraws, out);
    }

    pub(super) fn on_cepoch(
        &mut self,
        now: Time,
        from: NodeId,
        promised: Ballot,
        out: &mut Outbox,
    ) {
        let Role::Candidate(Candidate { phase: Phase::Asking { tally, highest, .. }, .. }) =
            &mut self.role
        else {
            return out.drop_message("nothing was asked");
        };
        tally.note(from, true);
        *highest = promised.round.max(*highest);
        self.conclude(now, out);
    }

    /// The responses, if this replica has requested promises for its epoch.
    const fn claimed(&mut self) -> Option<&mut EpochPromises> {
        let Role::Candidate(Candidate { phase, .. }) = &mut self.role else { return None };
        match phase {
            Phase::Claiming { claimed, .. } => Some(claimed),
            Phase::Asking { claimed, .. } => claimed.as_mut(),
            Phase::Pulling { .. } => None,
        }
    }

    /// Moves to the next phase if a quorum has responded.
    fn conclude(&mut self, now: Time, out: &mut Outbox) {
        let Role::Candidate(Candidate { phase, .. }) = &mut self.role else { return };
        let vote_result = |tally: &Tally| self.core.members().vote_result(tally);
        match phase {
            Phase::Asking { claimed: Some(claimed), .. } | Phase::Claiming { claimed, .. }
                if vote_result(&claimed.tally) == VoteResult::Won =>
            {
                let joined = core::mem::take(&mut claimed.joined);
                self.reconcile(now, self.core.history(), joined, out);
            }
            _ if self.core.backoff.defers => {}
            Phase::Asking { tally, highest, .. } if vote_result(tally) == VoteResult::Won => {
                let highest = *highest;
                self.claim(now, highest, false, out);
            }
            _ => {}
        }
    }

    /// Asking -> Claiming: picks an epoch above all that a quorum has promised (Z1). It counts its own promise and
    /// requests others once that is durable. `forced` is set by a leadership transfer.
    pub(super) fn claim(&mut self, now: Time, highest: u64, forced: bool, out: &mut Outbox) {
        let epoch = highest.max(self.core.state.promised.round).max(self.core.state.seen) + 1;
        self.core.promise(Ballot::new(epoch, self.core.me), false, out);
        self.core.backoff.on_written(now);
        let phase = Phase::Claiming { claimed: EpochPromises::default(), forced };
        phase.request_promises(&self.core, |_| true, out);
        self.role = Role::Candidate(Candidate { phase, deadline: now + self.core.retry_timeout() });
    }

    /// Grants one promise per epoch, first come first served (Z2). The promise is durable before it is sent.
    pub(super) fn on_new_epoch(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        forced: bool,
        out: &mut Outbox,
    ) {
        if self.core.non_voting || ballot.node != from {
            return out.drop_message("no promise is given");
        }
        let promised = self.core.state.promised;
        if ballot == promised && self.core.is_promising() {
            return out.drop_message("the promise of it is being written");
        }
        if ballot == promised && !self.core.in_sync() {
            return self.core.ack_epoch(from, out);
        }
        if self.has_live_leader(now) && !forced {
            return out.drop_message("a leader is alive");
        }
        let twice = ballot.round == promised.round && ballot != promised;
        let twice = mutant!(ZabEqualEpochTwice, false, twice && !self.core.in_sync());
        if ballot.round <= promised.round && !twice {
            return self.core.send(from, Content::EpochOver, Lsn::ZERO, out);
        }
        self.core.promise(ballot, twice, out);
        self.core.backoff.on_written(now);
        self.follow(now, None, out);
        self.core.ack_epoch(from, out);
    }

    pub(super) fn on_ack_epoch(
        &mut self,
        heard: ResponseOrigin,
        history: History,
        out: &mut Outbox,
    ) {
        match &mut self.role {
            Role::Leader(leader) => leader.join(heard, history, &self.core, out),
            Role::Candidate(Candidate {
                phase:
                    Phase::Claiming { claimed, .. } | Phase::Asking { claimed: Some(claimed), .. },
                ..
            }) if !heard.non_voting => {
                claimed.tally.note(heard.from, true);
                claimed.joined.insert(heard.from, history);
                self.conclude(heard.at, out);
            }
            Role::Candidate(Candidate { phase: Phase::Pulling { joined, .. }, .. }) => {
                joined.insert(heard.from, history);
            }
            _ => out.drop_message("no epoch is claimed"),
        }
    }

    /// A peer rejected a message's epoch and reported its own.
    pub(super) fn on_epoch_over(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        out: &mut Outbox,
    ) {
        self.core.state.seen = self.core.state.seen.max(ballot.round);
        let later = ballot.round > self.core.state.promised.round;
        match &mut self.role {
            Role::Follower(follower) if later && follower.leader == Some(from) => {
                self.follow(now, None, out);
            }
            Role::Candidate(Candidate { phase: Phase::Claiming { claimed, .. }, .. })
                if ballot.round >= self.core.state.promised.round =>
            {
                claimed.tally.note(from, false);
                self.core.backoff.end_grace(self.core.me);
            }
            // It could never follow this leader; both will follow the next.
            Role::Leader(_) if later => self.follow(now, None, out),
            _ => out.drop_message("nothing is over here"),
        }
    }

    /// Candidate -> Leader: accepts its log as the epoch's initial history. It serves once a quorum has accepted that
    /// too.
    ///
    /// The history may contain a membership in which the promises are no quorum. The replica then campaigns among
    /// those members in a new epoch.
    pub(super) fn lead(&mut self, now: Time, joined: BTreeMap<NodeId, History>, out: &mut Outbox) {
        let promised = |id| id == self.core.me || joined.contains_key(&id);
        if !self.core.members().are_enough(promised) {
            self.follow(now, None, out);
            return self.campaign(now, out);
        }
        sometimes!(ElectionWon);
        self.core.backoff.on_leader();
        self.core.accept(out);
        let core = &self.core;
        let history = core.log.last();
        let peer = |id| (id, Progress::new(history.index.next(), now).into());
        let peers = core.peers().into_iter().map(peer).collect();
        let mut leader = Leader::new(peers, history, false, core.log.log_time(), now);
        for (from, history) in joined {
            leader.join(ResponseOrigin { from, at: now, non_voting: false }, history, core, out);
            // The promise may be old.
            if let Some(peer) = leader.peers.get_mut(&from) {
                peer.progress.mark_unheard();
            }
        }
        // Peers that have not promised learn of the leader and join.
        leader.send_pings(core, out);
        self.role = Role::Leader(leader);
    }
}

impl Phase {
    /// Whether a peer has promised the claimed epoch, or a later one, to another node.
    const fn is_refused(&self) -> bool {
        matches!(self, Self::Claiming { claimed, .. } if claimed.tally.is_refused())
    }

    /// Requests promises from the selected peers that have not responded, once the local promise is durable.
    fn request_promises(&self, core: &Core, selected: impl Fn(NodeId) -> bool, out: &mut Outbox) {
        let Self::Claiming { claimed, forced } = self else { return };
        for peer in core
            .peers()
            .into_iter()
            .filter(|id| selected(*id) && claimed.tally.vote_of(*id).is_none())
        {
            core.send(peer, Content::NewEpoch { forced: *forced }, core.after_promise(), out);
        }
    }
}

impl Core {
    /// Whether this replica may lead, and a log with the history `other` lacks much of this one.
    fn is_far_ahead(&self, other: &History) -> bool {
        if self.isolated || !self.may_lead() || self.history() <= *other {
            return false;
        }
        self.log.at_or_below(other.last).is_none_or(|near| self.log.has_much_after(near.index))
    }

    /// Sends the promise to `to`, with the local history, which was written before the promise.
    pub(super) fn ack_epoch(&self, to: NodeId, out: &mut Outbox) {
        self.send(to, Content::AckEpoch { history: self.history() }, self.after_history(), out);
    }

    /// The write that a report of the history waits for. It covers both the promise and the log.
    pub(super) fn after_history(&self) -> Lsn {
        self.after_promise().max(self.log.written(self.log.last().index))
    }
}
