//! Zab's discovery phase, which determines the leader of the next epoch and its initial history
//! (DSN 2011, phase 1).
//!
//! Any voter can be a prospective leader, however outdated its log is. It adopts the best history
//! in a quorum, which is the longest of those accepted in the latest epoch. `ZooKeeper` elects the
//! node that already has that history. This implementation follows the paper and fetches it instead
//! (see `pull`).
//!
//! An epoch has at most one leader. A leader needs durable promises from a quorum for its (epoch,
//! owner) pair. Any two quorums share a replica, and a replica that has promised an epoch to one
//! candidate rejects all other candidates for that epoch.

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
    /// Starts a new election. A candidate that no voter has rejected keeps its epoch and resends
    /// its requests instead.
    fn on_election_timeout(&mut self, now: Time, out: &mut Outbox) {
        let promising = self.core.is_promising();
        match &mut self.role {
            Role::Candidate(Candidate { phase: phase @ Phase::Claiming { .. }, deadline })
                if promising || !phase.is_rejected() =>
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
            // The peer with the best history is unreachable or has promised another epoch, so give
            // up.
            Role::Candidate(Candidate { phase: Phase::Pulling { .. }, .. }) => {}
            _ if !promising => return self.campaign(now, out),
            _ => {}
        }
        self.follow(now, None, out);
    }

    fn maybe_campaign(&mut self, now: Time, _: bool, out: &mut Outbox) {
        match &self.role {
            _ if self.core.is_promising() => {
                out.drop_message("previous promise is still being synced")
            }
            Role::Follower(_) => self.campaign(now, out),
            // The promises may be split between candidates, so start over.
            Role::Candidate(candidate) if candidate.phase.is_rejected() => self.campaign(now, out),
            Role::Candidate(_) | Role::Leader(_) => out.drop_message("already campaigning"),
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
            // The peer that the history is being fetched from is unreachable, so time out now.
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
            // If the promise was for this replica's own abandoned election, there is no candidate
            // to wait for.
            Role::Follower(follower)
                if follower.leader.is_none() && core.state.promised.node != core.me =>
            {
                // Give the candidate time to collect the other promises, which may take as long to
                // sync as this one did.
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
            Phase::Querying { .. } => false,
            Phase::Claiming { claimed, .. } => self.core.may_win(&claimed.tally, reaches),
            Phase::Pulling { from, .. } => reaches(*from),
        }
    }
}

impl Zab {
    /// Shortens a candidate's retry timeout after a message from a leader of an earlier epoch. That
    /// leader's followers have been ignoring the candidate, but the leader will step down when its
    /// message is rejected, so a prompt retry can succeed.
    pub(super) fn on_old_leader(&mut self, now: Time) {
        if let Role::Candidate(Candidate { deadline, phase: Phase::Claiming { .. } }) =
            &mut self.role
        {
            *deadline = (now + self.core.timing.heartbeat * 2).min(*deadline);
        }
    }

    /// Claims the next epoch as the transferee of a leadership transfer. This skips the pre-vote
    /// and overrides leader stickiness.
    pub(super) fn on_transfer_leadership(&mut self, now: Time, out: &mut Outbox) {
        if self.core.non_voting || !self.core.in_sync() {
            return out.drop_message("this replica is non-voting or not in sync");
        }
        sometimes!(TransferRequested);
        self.leave_role(None, out);
        self.claim(now, self.core.state.promised.round, true, out);
    }

    /// Becomes a candidate and requests the peers' promised epochs. Only peers without a leader
    /// respond, and no promises are made yet, so a node that cannot win does not disrupt the group.
    pub(super) fn campaign(&mut self, now: Time, out: &mut Outbox) {
        let Some((tally, deadline)) = self.begin_pre_vote(now, out) else { return };
        let claimed = self.claimed().map(core::mem::take);
        let phase = Phase::Querying { tally, highest: self.core.state.promised.round, claimed };
        self.role = Role::Candidate(Candidate { phase, deadline });
        let history = self.core.history();
        for peer in self.core.peers() {
            self.core.send(peer, Content::Claim { history }, Lsn::ZERO, out);
        }
        self.conclude(now, out);
    }

    /// Responds to a candidate with this replica's promised epoch. A replica that has a live leader
    /// does not respond.
    pub(super) fn on_claim(&mut self, now: Time, from: NodeId, history: History, out: &mut Outbox) {
        if self.core.non_voting {
            return out.drop_message("this replica is non-voting");
        }
        if self.has_live_leader(now) {
            sometimes!(PreVoteRejected);
            return out.drop_message("current leader is still active");
        }
        if self.core.is_promising() || self.core.backoff.is_bound(now, from) {
            // A candidate that already has this replica's promise may still win, and a new promise
            // would have to wait for that one to sync.
            return out.drop_message("already promised to another candidate");
        }
        if self.core.is_far_ahead(&history) && self.core.backoff.reject_lagging() {
            // The group would be unavailable while the candidate fetched its missing entries, so
            // this replica campaigns instead.
            out.drop_message("candidate is too far behind");
            return self.on_campaign(now, true, out);
        }
        self.core.send(from, Content::CEpoch, Lsn::ZERO, out);
        // If both replicas are candidates, the one with the better history goes first. Ties go to
        // the lower ID.
        let withdraws =
            matches!(&self.role, Role::Candidate(Candidate { phase: Phase::Querying { .. }, .. }))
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
        let Role::Candidate(Candidate { phase: Phase::Querying { tally, highest, .. }, .. }) =
            &mut self.role
        else {
            return out.drop_message("no claim in progress");
        };
        tally.note(from, true);
        *highest = promised.round.max(*highest);
        self.conclude(now, out);
    }

    /// Returns the promises collected so far, if this replica has requested promises for its
    /// current epoch.
    const fn claimed(&mut self) -> Option<&mut EpochPromises> {
        let Role::Candidate(Candidate { phase, .. }) = &mut self.role else { return None };
        match phase {
            Phase::Claiming { claimed, .. } => Some(claimed),
            Phase::Querying { claimed, .. } => claimed.as_mut(),
            Phase::Pulling { .. } => None,
        }
    }

    /// Moves to the next phase if a quorum has responded.
    fn conclude(&mut self, now: Time, out: &mut Outbox) {
        let Role::Candidate(Candidate { phase, .. }) = &mut self.role else { return };
        let vote_result = |tally: &Tally| self.core.members().vote_result(tally);
        match phase {
            Phase::Querying { claimed: Some(claimed), .. } | Phase::Claiming { claimed, .. }
                if vote_result(&claimed.tally) == VoteResult::Won =>
            {
                let joined = core::mem::take(&mut claimed.joined);
                self.reconcile(now, self.core.history(), joined, out);
            }
            _ if self.core.backoff.defers => {}
            Phase::Querying { tally, highest, .. } if vote_result(tally) == VoteResult::Won => {
                let highest = *highest;
                self.claim(now, highest, false, out);
            }
            _ => {}
        }
    }

    /// Picks an epoch above any that the quorum has promised, and enters the `Claiming` phase. The
    /// candidate's own promise is counted, and the requests are sent, only once that promise is
    /// durable. `forced` is true for a leadership transfer.
    pub(super) fn claim(&mut self, now: Time, highest: u64, forced: bool, out: &mut Outbox) {
        let epoch = highest.max(self.core.state.promised.round).max(self.core.state.seen) + 1;
        self.core.promise(Ballot::new(epoch, self.core.me), false, out);
        self.core.backoff.on_written(now);
        let phase = Phase::Claiming { claimed: EpochPromises::default(), forced };
        phase.request_promises(&self.core, |_| true, out);
        self.role = Role::Candidate(Candidate { phase, deadline: now + self.core.retry_timeout() });
    }

    /// Handles NEWEPOCH. A replica promises each epoch to one candidate on a first-come,
    /// first-served basis. The response waits until the promise is durable.
    pub(super) fn on_new_epoch(
        &mut self,
        now: Time,
        from: NodeId,
        ballot: Ballot,
        forced: bool,
        out: &mut Outbox,
    ) {
        if self.core.non_voting || ballot.node != from {
            return out
                .drop_message("this replica is non-voting or the sender does not own the epoch");
        }
        let promised = self.core.state.promised;
        if ballot == promised && self.core.is_promising() {
            return out.drop_message("requested promise is still being synced");
        }
        if ballot == promised && !self.core.in_sync() {
            return self.core.ack_epoch(from, out);
        }
        if self.has_live_leader(now) && !forced {
            return out.drop_message("current leader is still active");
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
                    Phase::Claiming { claimed, .. } | Phase::Querying { claimed: Some(claimed), .. },
                ..
            }) if !heard.non_voting => {
                claimed.tally.note(heard.from, true);
                claimed.joined.insert(heard.from, history);
                self.conclude(heard.at, out);
            }
            Role::Candidate(Candidate { phase: Phase::Pulling { joined, .. }, .. }) => {
                joined.insert(heard.from, history);
            }
            _ => out.drop_message("no election in progress"),
        }
    }

    /// Handles a peer's rejection, which reports the epoch that the peer has promised.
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
            // The peer can never follow this leader, so step down and let both of them join a later
            // epoch.
            Role::Leader(_) if later => self.follow(now, None, out),
            _ => out.drop_message("stale rejection"),
        }
    }

    /// Becomes the leader and accepts the local log as the epoch's initial history. The leader
    /// starts serving once a quorum has accepted the history too.
    ///
    /// The history may contain a new membership in which the replicas that promised are not a
    /// quorum. In that case, the replica campaigns again under that membership.
    pub(super) fn lead(&mut self, now: Time, joined: BTreeMap<NodeId, History>, out: &mut Outbox) {
        let promised = |id| id == self.core.me || joined.contains_key(&id);
        if !self.core.members().is_quorum(promised) {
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
            // The promise may have arrived a while ago, so it does not prove that the peer is still
            // live.
            if let Some(peer) = leader.peers.get_mut(&from) {
                peer.progress.mark_unheard();
            }
        }
        // Ping the peers that have not promised, so that they learn about the leader and join.
        leader.send_pings(core, out);
        self.role = Role::Leader(leader);
    }
}

impl Phase {
    /// Returns true if a peer has promised the claimed epoch, or a later one, to another node.
    const fn is_rejected(&self) -> bool {
        matches!(self, Self::Claiming { claimed, .. } if claimed.tally.is_rejected())
    }

    /// Requests promises from the selected peers that have not responded yet. The requests wait
    /// until the candidate's own promise is durable.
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
    /// Returns true if this replica is able to lead and its log is far ahead of the history
    /// `other`.
    fn is_far_ahead(&self, other: &History) -> bool {
        if self.isolated || !self.may_lead() || self.history() <= *other {
            return false;
        }
        self.log
            .at_or_below(other.last)
            .is_none_or(|near| self.log.has_large_suffix_after(near.index))
    }

    /// Sends ACKEPOCH to `to`, with the local history. The message waits until both the promise and
    /// the log are durable.
    pub(super) fn ack_epoch(&self, to: NodeId, out: &mut Outbox) {
        self.send(to, Content::AckEpoch { history: self.history() }, self.after_history(), out);
    }

    /// Returns the LSN that must be durable before the history is reported. It covers both the
    /// promise and the log.
    pub(super) fn after_history(&self) -> Lsn {
        self.after_promise().max(self.log.written(self.log.last().index))
    }
}
