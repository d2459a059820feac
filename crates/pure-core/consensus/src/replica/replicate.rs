//! Implements what all protocols share once a leader is elected: proposals, acknowledgements, membership changes,
//! linearizable reads, leadership transfer and log eviction.

use crate::contract::{InputResponse, Outbox, Refusal};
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
    /// A leader adds an entry to its log.
    fn append(&mut self, now: Time, kind: EntryKind, body: Bytes, out: &mut Outbox);
    /// A leader sends heartbeats with its current round.
    fn send_ticks(
        leader: &mut Leader<Self::Peer>,
        core: &Core<Self::State>,
        to: impl Fn(NodeId) -> bool,
        out: &mut Outbox,
    );
    /// A leader sends the others what they lack.
    fn send_entries(leader: &mut Leader<Self::Peer>, core: &Core<Self::State>, out: &mut Outbox);

    /// A leader commits what a quorum has on disk.
    fn maybe_commit(
        leader: &mut Leader<Self::Peer>,
        core: &mut Core<Self::State>,
        out: &mut Outbox,
    );

    /// Rejects a body as busy if it exceeds the entry size limit or the limit on uncommitted data.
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
            Some(leader) if !leader.proposes() => Refusal::NotLeader(None),
            Some(_) if full => Refusal::Busy,
            Some(_) => return self.admit(now, id, kind, body, out),
            None => Refusal::NotLeader(self.serving()),
        };
        out.responses.push(InputResponse::Error { id, why });
    }

    /// A change of members, which goes through the log.
    fn change(&mut self, now: Time, id: RequestId, change: Change, out: &mut Outbox) {
        let why = match self.leading() {
            Some(leader) if leader.transfer.is_some() => Refusal::NotLeader(None),
            Some(leader) => match leader.changed(now, self.core(), change) {
                Ok(members) => {
                    return self.admit(now, id, EntryKind::Members, members.encode(), out);
                }
                Err(why) => Refusal::Members(why),
            },
            None => Refusal::NotLeader(self.serving()),
        };
        out.responses.push(InputResponse::Error { id, why });
    }

    fn admit(&mut self, now: Time, id: RequestId, kind: EntryKind, body: Bytes, out: &mut Outbox) {
        self.append(now, kind, body, out);
        let Place { ballot, index } = self.core().newest_place();
        out.responses.push(InputResponse::Accepted { id, index, ballot });
    }

    /// Whether this leader would take that change now.
    fn would(&self, now: Time, change: Change) -> Result<(), ChangeError> {
        let leader = self.leading().ok_or(ChangeError::UnderWay)?;
        leader.changed(now, self.core(), change).map(drop)
    }

    /// The followers whose replication lag exceeds the limit.
    fn behind(&self, now: Time) -> Vec<NodeId> {
        self.leading().map_or_else(Vec::new, |leader| leader.peers.late(now))
    }

    /// See `Protocol::non_voting_peers`.
    fn non_voting_peers(&self) -> Vec<NodeId> {
        self.leading().map_or_else(Vec::new, |leader| leader.peers.non_voting())
    }

    /// See `Protocol::acknowledged`.
    fn acknowledged(&self, peer: NodeId) -> Option<Place> {
        // What it acknowledged during a repair counts for no quorum, but the leader relies on it all the same.
        let progress = self.leading()?.peers.get(&peer)?.as_ref();
        let index = progress.matched().max(progress.acks().matched);
        Some(self.core().log.place(index).unwrap_or(Place { index, ..Place::default() }))
    }

    /// Completes a committed membership change.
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

    /// Ends a turn and sends the messages that its inputs caused.
    fn flush(&mut self, now: Time, out: &mut Outbox) {
        self.follow_members(now, out);
        match self.parts() {
            (RoleView::Leader(leader), core) => {
                if leader.begin_round(now, core, out) {
                    // Only voters can confirm a round, and there may be a thousand learners that each ask for one.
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

    /// Handles a heartbeat tick. Also retries read index requests, in case the network loses single messages.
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

    /// A follower has the leader's log on disk up to `matched`.
    fn on_append_response(&mut self, heard: ResponseOrigin, matched: Index, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not leading");
        };
        let Some(progress) = leader.progress(heard.from) else { return };
        if matched > core.newest_place().index {
            return out.drop_message("matched beyond the log");
        }
        progress.hear(heard.at, heard.non_voting);
        if progress.on_matched(matched) {
            Self::maybe_commit(leader, core, out);
        }
    }

    /// A follower's log does not contain `tried`; the logs may agree at `near`.
    fn on_reject(&mut self, heard: ResponseOrigin, tried: Index, near: Place, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not leading");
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

    /// A follower confirms a round. It has the leader's log up to `held`, and on disk up to `matched`.
    fn on_heartbeat_response(
        &mut self,
        heard: ResponseOrigin,
        held: Index,
        matched: Index,
        round: u64,
        out: &mut Outbox,
    ) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not leading");
        };
        let newest_round = leader.rounds.newest();
        let Some(progress) = leader.progress(heard.from) else { return };
        if held.max(matched) > core.newest_place().index || round > newest_round {
            return out.drop_message("an answer beyond the question");
        }
        progress.hear(heard.at, heard.non_voting);
        progress.on_round(round);
        progress.on_held(held);
        if progress.on_matched(matched) {
            Self::maybe_commit(leader, core, out);
        }
        leader.end_rounds(core, out);
    }

    /// When the next batch of waiting reads may start, if there is one.
    fn read_due(&self) -> Option<Time> {
        match self.role() {
            RoleView::Leader(leader) => leader.rounds.due().filter(|_| leader.established),
            RoleView::Follower(follower) => follower.reads.due(),
            RoleView::Candidate(_) => None,
        }
    }

    /// A linearizable read of this node.
    fn read(&mut self, id: RequestId, out: &mut Outbox) {
        match self.parts() {
            (RoleView::Leader(leader), core) => {
                leader.read(ReadRequester::Local(id), None, core, out)
            }
            (RoleView::Follower(it), _) if it.leader.is_some() => it.reads.wait(id, out),
            _ => out.responses.push(InputResponse::Error { id, why: Refusal::NotLeader(None) }),
        }
    }

    /// Handles a follower's read index request.
    fn on_read_request(&mut self, heard: ResponseOrigin, ctx: u64, out: &mut Outbox) {
        let ResponseOrigin { from, non_voting, .. } = heard;
        let follower = Some(from).filter(|_| mutant!(NonVotingCounts, !non_voting, true));
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("not leading");
        };
        leader.read(ReadRequester::Peer(from, ctx), follower, core, out);
    }

    fn on_read_response(&mut self, from: NodeId, ctx: u64, index: Index, out: &mut Outbox) {
        match self.parts().0 {
            RoleView::Follower(it) if it.leader == Some(from) => it.reads.answer(ctx, index, out),
            _ => out.drop_message("not following"),
        }
    }

    /// Retries read index requests that the connection to the leader may have lost.
    fn resend_read_request(&self, peer: NodeId, out: &mut Outbox) {
        if let RoleView::Follower(follower) = self.role()
            && follower.leader == Some(peer)
        {
            request_read_index(peer, follower.reads.newest(), self.core(), out);
        }
    }

    /// Transfers leadership: proposals stop, the target catches up, and then it campaigns immediately (Ongaro's
    /// dissertation, 3.10). Reads stay safe because they never assume that a live leader cannot be replaced.
    fn transfer(&mut self, now: Time, to: Option<NodeId>, out: &mut Outbox) {
        let (RoleView::Leader(leader), core) = self.parts() else {
            return out.drop_message("only a leader hands over");
        };
        if !leader.proposes() {
            return out.drop_message("a transfer is under way, or nothing to hand over yet");
        }
        if !leader.hand_over_to(now, to, core) {
            out.drop_message("no target for the leadership transfer");
        }
    }

    /// Evicts entries that are no longer needed. `checkpoint` is the index of a new one on this disk.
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
