//! The steady-state logic that is common to all protocols: proposals, acknowledgements, membership
//! changes, linearizable reads, leadership transfer and log eviction.

use crate::contract::{InputResponse, Outbox, Rejection};
use crate::election::handover;
use crate::entry::{EntryKind, Place};
use crate::members::{Change, ChangeError, Due};
use crate::message::ResponseOrigin;
use crate::replica::leader::{Leader, PeerState};
use crate::replica::read_index::ReadRequester;
use crate::replica::role::{Follower, RoleView, Roles};
use crate::replica::state::{CommonMessage, Core, ProtocolState};
use alloc::vec::Vec;
use base::limits::ENTRY_BYTES_MAX;
use base::{Index, NodeId, RequestId, Time, mutant, sometimes};
use bytes::Bytes;

/// A replica that replicates a log.
pub(crate) trait Replicate: Roles {
    /// Appends a new entry to the leader's log.
    fn append(&mut self, now: Time, kind: EntryKind, body: Bytes, out: &mut Outbox);
    /// Sends heartbeats with the current confirmation round to the peers selected by `to`.
    fn send_ticks(
        leader: &mut Leader<Self::Peer>,
        core: &Core<Self::State>,
        to: impl Fn(NodeId) -> bool,
        out: &mut Outbox,
    );
    /// Sends each peer the entries that it is missing, as far as flow control allows.
    fn send_entries(leader: &mut Leader<Self::Peer>, core: &Core<Self::State>, out: &mut Outbox);

    /// Advances the commit index over the entries that are durable on a quorum.
    fn maybe_commit(
        leader: &mut Leader<Self::Peer>,
        core: &mut Core<Self::State>,
        out: &mut Outbox,
    );

    /// Handles a proposal. It is rejected with `Busy` if it exceeds the entry size limit, or if the
    /// log has too much uncommitted data.
    fn propose(
        &mut self,
        now: Time,
        id: RequestId,
        kind: EntryKind,
        body: Bytes,
        out: &mut Outbox,
    ) {
        let full = body.len() > ENTRY_BYTES_MAX || ProtocolState::is_full(self.core(), body.len());
        let why = match self.leading() {
            Some(leader) if !leader.proposes() => Rejection::NotLeader(None),
            Some(_) if full => Rejection::Busy,
            Some(_) => return self.admit(now, id, kind, body, out),
            None => Rejection::NotLeader(self.serving()),
        };
        out.responses.push(InputResponse::Error { id, why });
    }

    /// Handles a membership change by proposing the new membership as a log entry.
    fn change(&mut self, now: Time, id: RequestId, change: Change, out: &mut Outbox) {
        let why = match self.leading() {
            Some(leader) if leader.transfer.is_some() => Rejection::NotLeader(None),
            Some(leader) => match leader.changed(now, self.core(), change) {
                Ok(members) => {
                    return self.admit(now, id, EntryKind::Members, members.encode(), out);
                }
                Err(why) => Rejection::Members(why),
            },
            None => Rejection::NotLeader(self.serving()),
        };
        out.responses.push(InputResponse::Error { id, why });
    }

    fn admit(&mut self, now: Time, id: RequestId, kind: EntryKind, body: Bytes, out: &mut Outbox) {
        self.append(now, kind, body, out);
        let Place { ballot, index } = self.core().newest_place();
        out.responses.push(InputResponse::Accepted { id, index, ballot });
    }

    /// Checks whether this leader would accept `change` now, without proposing it.
    fn would(&self, now: Time, change: Change) -> Result<(), ChangeError> {
        let leader = self.leading().ok_or(ChangeError::UnderWay)?;
        leader.changed(now, self.core(), change).map(drop)
    }

    /// Returns the followers whose replication lag exceeds the limit.
    fn behind(&self, now: Time) -> Vec<NodeId> {
        self.leading().map_or_else(Vec::new, |leader| leader.peers.late(now))
    }

    /// See `Protocol::non_voting_peers`.
    fn non_voting_peers(&self) -> Vec<NodeId> {
        self.leading().map_or_else(Vec::new, |leader| leader.peers.non_voting())
    }

    /// See `Protocol::acknowledged`.
    fn acknowledged(&self, peer: NodeId) -> Option<Place> {
        // Include entries that the peer acknowledged while it was non-voting. They do not count
        // toward a quorum, but the leader still assumes that the peer has them.
        let progress = self.leading()?.peers.get(&peer)?.as_ref();
        let index = progress.matched().max(progress.acks().matched);
        Some(self.core().log.place(index).unwrap_or(Place { index, ..Place::default() }))
    }

    /// Takes the next step of a membership change once the previous one is committed: leaves the
    /// joint configuration, or transfers leadership if this leader was removed.
    fn follow_members(&mut self, now: Time, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else { return };
        leader.sync_peers(now, core);
        if leader.transfer.is_some() || !leader.serves(&core.log) {
            return;
        }
        match core.named().due(core.log.commit(), core.me) {
            Some(Due::Settle(members)) => {
                self.append(now, EntryKind::Members, members.encode(), out);
                self.follow_members(now, out);
            }
            Some(Due::Leave) => self.transfer(now, None, out),
            None => {}
        }
    }

    /// Ends a turn by sending the entries, heartbeats and read index requests that have
    /// accumulated.
    fn flush(&mut self, now: Time, out: &mut Outbox) {
        self.follow_members(now, out);
        match self.parts() {
            (RoleView::Leader(leader), core) => {
                if leader.begin_round(now, core, out) {
                    // Skip the learners. They cannot confirm a round, and there may be a thousand
                    // of them, each triggering rounds with its own reads.
                    Self::send_ticks(leader, core, |peer| !core.members().learns(peer), out);
                }
                Self::send_entries(leader, core, out);
                leader.end_turn(now, core, out);
            }
            (RoleView::Follower(Follower { leader: Some(leader), reads, .. }), core) => {
                let ctx = reads.next(now, || core.next_read_ctx(now));
                request_read_index(*leader, ctx, core, out);
            }
            _ => {}
        }
    }

    /// Handles a heartbeat tick. A leader sends heartbeats, and a follower retries overdue read
    /// index requests in case the network dropped them.
    fn tick(&mut self, now: Time, out: &mut Outbox) {
        match self.parts() {
            (RoleView::Leader(leader), core) => {
                leader.peers.values_mut().for_each(|peer| peer.on_tick(now, core.timing));
                Self::send_ticks(leader, core, |_| true, out);
                out.behind.extend(leader.peers.behind(now, core.timing));
                handover::retry_on_tick(&mut leader.transfer);
            }
            (RoleView::Follower(Follower { leader: Some(leader), reads, .. }), core) => {
                request_read_index(*leader, reads.on_tick(), core, out);
            }
            _ => {}
        }
        self.trim(now, None);
    }

    /// Handles a follower's acknowledgement that it has the leader's log on disk up to `matched`.
    fn on_append_response(&mut self, heard: ResponseOrigin, matched: Index, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not the leader");
        };
        let Some(progress) = leader.progress(heard.from) else { return };
        if matched > core.newest_place().index {
            return out.drop_message("acknowledged index is beyond the end of the log");
        }
        progress.hear(heard.at, heard.non_voting);
        if progress.on_matched(matched) {
            Self::maybe_commit(leader, core, out);
        }
    }

    /// Handles a follower's report that it does not have the leader's entry at `tried`. `near` is
    /// the last position at which the logs might match.
    fn on_reject(&mut self, heard: ResponseOrigin, tried: Index, near: Place, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not the leader");
        };
        let Some(progress) = leader.progress(heard.from) else { return };
        progress.hear(heard.at, heard.non_voting);
        let log = &core.log;
        let newest = core.trim.checkpoint();
        match log.at_or_below(near).filter(|_| tried >= log.first()) {
            Some(agree) if progress.on_reject(tried, agree.index) => sometimes!(AppendRejected),
            None if progress.on_behind(tried, log.first(), newest) => {
                sometimes!(FollowerBehind);
                out.behind.push((heard.from, progress.matched()));
            }
            _ => {}
        }
    }

    /// Handles a heartbeat response, which confirms `round`. The follower has the leader's log up
    /// to `held`, and has synced it up to `matched`.
    fn on_heartbeat_response(
        &mut self,
        heard: ResponseOrigin,
        held: Index,
        matched: Index,
        round: u64,
        out: &mut Outbox,
    ) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not the leader");
        };
        let newest_round = leader.rounds.newest();
        let Some(progress) = leader.progress(heard.from) else { return };
        if held.max(matched) > core.newest_place().index || round > newest_round {
            return out.drop_message("heartbeat response has an invalid index or round");
        }
        progress.hear(heard.at, heard.non_voting);
        progress.on_round(round);
        progress.on_held(held);
        if progress.on_matched(matched) {
            Self::maybe_commit(leader, core, out);
        }
        leader.end_rounds(core, out);
    }

    /// Returns the earliest time at which the next batch of reads may start, or `None` if no reads
    /// are queued.
    fn read_due(&self) -> Option<Time> {
        match self.role() {
            RoleView::Leader(leader) => leader.rounds.due().filter(|_| leader.established),
            RoleView::Follower(follower) => follower.reads.due(),
            RoleView::Candidate(_) => None,
        }
    }

    /// Handles a linearizable read from the local node.
    fn read(&mut self, id: RequestId, out: &mut Outbox) {
        match self.parts() {
            (RoleView::Leader(leader), core) => {
                leader.read(ReadRequester::Local(id), None, core, out)
            }
            (RoleView::Follower(it), _) if it.leader.is_some() => it.reads.wait(id, out),
            _ => out.responses.push(InputResponse::Error { id, why: Rejection::NotLeader(None) }),
        }
    }

    /// Handles a follower's read index request.
    fn on_read_request(&mut self, heard: ResponseOrigin, ctx: u64, out: &mut Outbox) {
        let ResponseOrigin { from, non_voting, .. } = heard;
        let follower = mutant!(NonVotingCounts, !non_voting, true).then_some(from);
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not the leader");
        };
        leader.read(ReadRequester::Peer(from, ctx), follower, core, out);
    }

    fn on_read_response(&mut self, from: NodeId, ctx: u64, index: Index, out: &mut Outbox) {
        match self.parts().0 {
            RoleView::Follower(it) if it.leader == Some(from) => it.reads.respond(ctx, index, out),
            _ => out.drop_message("sender is not the current leader"),
        }
    }

    /// Resends the latest read index request if `peer` is the leader, in case the connection lost
    /// it.
    fn resend_read_request(&self, peer: NodeId, out: &mut Outbox) {
        if let RoleView::Follower(follower) = self.role()
            && follower.leader == Some(peer)
        {
            request_read_index(peer, follower.reads.newest(), self.core(), out);
        }
    }

    /// Starts a leadership transfer. The leader stops accepting proposals, waits for the transferee
    /// to catch up, and then tells it to campaign immediately (Ongaro's dissertation, 3.10). This
    /// is safe for reads because they do not rely on a leader lease.
    fn transfer(&mut self, now: Time, to: Option<NodeId>, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("only the leader can transfer leadership");
        };
        if !leader.proposes() {
            return out.drop_message("leader is not ready or is already transferring leadership");
        }
        if !leader.transfer_leadership_to(now, to, core) {
            out.drop_message("no suitable transferee");
        }
    }

    /// Evicts the entries that are no longer needed. `checkpoint` is the index of a newly completed
    /// local checkpoint, if there is one.
    fn trim(&mut self, now: Time, checkpoint: Option<Index>) {
        let (role, core) = self.parts();
        let followers =
            if let RoleView::Leader(leader) = role { Some(&leader.peers) } else { None };
        match checkpoint {
            Some(upto) => core.trim.on_checkpoint(now, core.timing, upto, followers, &mut core.log),
            None => core.trim.forget(now, core.timing, followers, &mut core.log),
        }
    }
}

fn request_read_index(
    leader: NodeId,
    ctx: Option<u64>,
    core: &Core<impl ProtocolState>,
    out: &mut Outbox,
) {
    if let Some(ctx) = ctx {
        core.send_common(leader, CommonMessage::ReadRequest { ctx }, out);
    }
}
