//! Implements what all protocols share: proposals, membership changes, linearizable reads, leadership transfer and
//! log eviction. `raft`, `paxos` and `zab` contain the parts in which their papers differ.
//!
//! May use every folder but those three.

pub(crate) mod handover;
pub(crate) mod leader;
pub(crate) mod open;
pub(crate) mod peer_map;
pub(crate) mod probe_timer;
pub mod progress;
pub(crate) mod read_index;
pub(crate) mod trim;

use crate::contract::{Answer, Outbox, Refusal};
use crate::entry::{EntryKind, Place};
use crate::members::{Change, ChangeError, Due};
use crate::message::Responder;
use crate::replica::leader::{CommonMessage, Leader, PeerState, ReplicaCore};
use crate::replica::read_index::{ReadOrigin, ReadRequests};
use alloc::vec::Vec;
use base::limits::ENTRY_BYTES_MAX;
use base::{Index, NodeId, RequestId, Time, mutant};
use bytes::Bytes;

/// One replica of a group.
pub(crate) trait Replica {
    type Core: ReplicaCore;
    type Peer: PeerState;

    fn core(&self) -> &Self::Core;
    /// The leader state, if this replica leads.
    fn leading(&self) -> Option<&Leader<Self::Peer>>;
    /// The leader state and the core, mutably.
    fn parts(&mut self) -> (Option<&mut Leader<Self::Peer>>, &mut Self::Core);
    /// The read index requests, if this replica is a follower.
    fn reads(&self) -> Option<&ReadRequests>;
    /// The leader that it follows, if known, and the read index requests to it.
    fn following(&mut self) -> Option<(NodeId, &mut ReadRequests, &mut Self::Core)>;
    /// The leader that serves requests, if known.
    fn serving(&self) -> Option<NodeId>;
    /// A leader adds an entry to its log.
    fn append(&mut self, now: Time, kind: EntryKind, body: Bytes, out: &mut Outbox);
    /// A leader sends heartbeats with its current round.
    fn send_ticks(&mut self, out: &mut Outbox);
    /// A leader sends the others what they lack.
    fn send_entries(&mut self, out: &mut Outbox);

    /// Rejects a body as busy if it exceeds the entry size limit or the limit on uncommitted data.
    fn propose(
        &mut self,
        now: Time,
        id: RequestId,
        kind: EntryKind,
        body: Bytes,
        out: &mut Outbox,
    ) {
        let full = body.len() > ENTRY_BYTES_MAX || self.core().is_full(body.len());
        let why = match self.leading() {
            Some(leader) if !leader.proposes() => Refusal::NotLeader(None),
            Some(_) if full => Refusal::Busy,
            Some(_) => return self.admit(now, id, kind, body, out),
            None => Refusal::NotLeader(self.serving()),
        };
        out.answers.push(Answer::Error { id, why });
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
        out.answers.push(Answer::Error { id, why });
    }

    fn admit(&mut self, now: Time, id: RequestId, kind: EntryKind, body: Bytes, out: &mut Outbox) {
        self.append(now, kind, body, out);
        let Place { ballot, index } = self.core().newest_place();
        out.answers.push(Answer::Accepted { id, index, ballot });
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

    /// See `Protocol::acknowledged`.
    fn acknowledged(&self, peer: NodeId) -> Option<Place> {
        // What it acknowledged during a repair counts for no quorum, but the leader relies on it all the same.
        let progress = self.leading()?.peers.get(&peer)?.as_ref();
        let index = progress.matched().max(progress.acks().matched);
        Some(self.core().log().place(index).unwrap_or(Place { index, ..Place::default() }))
    }

    /// Completes a committed membership change.
    fn follow_members(&mut self, now: Time, out: &mut Outbox) {
        let (Some(leader), core) = self.parts() else { return };
        leader.sync_peers(now, core);
        if leader.transfer.is_some() || !leader.serves(core.log()) {
            return;
        }
        match core.named().due(core.log().commit(), core.me()) {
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
        if let (Some(leader), core) = self.parts() {
            if leader.begin_round(now, core, out) {
                self.send_ticks(out);
            }
            self.send_entries(out);
            if let (Some(leader), core) = self.parts() {
                leader.end_turn(now, core, out);
            }
        } else if let Some((leader, reads, core)) = self.following() {
            let ctx = reads.next(now, || core.next_read_ctx(now));
            request_read_index(leader, ctx, core, out);
        }
    }

    /// Handles a heartbeat tick. Also retries read index requests, in case the network loses single messages.
    fn tick(&mut self, now: Time, out: &mut Outbox) {
        if let (Some(leader), core) = self.parts() {
            let timing = core.timing();
            leader.peers.values_mut().for_each(|peer| peer.on_tick(now, timing));
            self.send_ticks(out);
            if let (Some(leader), _) = self.parts() {
                out.behind.extend(leader.peers.behind(now, timing));
                handover::retry_on_tick(&mut leader.transfer);
            }
        } else if let Some((leader, reads, core)) = self.following() {
            let ctx = reads.on_tick();
            request_read_index(leader, ctx, core, out);
        }
        self.forget(now);
    }

    /// When the next batch of waiting reads may start, if there is one.
    fn read_due(&self) -> Option<Time> {
        match self.leading() {
            Some(leader) => leader.rounds.due().filter(|_| leader.established),
            None => self.reads()?.due(),
        }
    }

    /// A linearizable read of this node.
    fn read(&mut self, id: RequestId, out: &mut Outbox) {
        if let (Some(leader), core) = self.parts() {
            leader.read(ReadOrigin::Local(id), None, core, out);
        } else if let Some((_, reads, _)) = self.following() {
            reads.wait(id, out);
        } else {
            out.answers.push(Answer::Error { id, why: Refusal::NotLeader(None) });
        }
    }

    /// Handles a follower's read index request.
    fn on_read_ask(&mut self, heard: Responder, ctx: u64, out: &mut Outbox) {
        let Responder { from, non_voting, .. } = heard;
        let follower = Some(from).filter(|_| mutant!(NonVotingCounts, !non_voting, true));
        let (Some(leader), core) = self.parts() else { return out.drop_message("not leading") };
        leader.read(ReadOrigin::Peer(from, ctx), follower, core, out);
    }

    fn on_read_answer(&mut self, from: NodeId, ctx: u64, index: Index, out: &mut Outbox) {
        match self.following() {
            Some((leader, reads, _)) if leader == from => reads.answer(ctx, index, out),
            _ => out.drop_message("not following"),
        }
    }

    /// Retries read index requests that the connection to the leader may have lost.
    fn resend_read_request(&mut self, peer: NodeId, out: &mut Outbox) {
        if let Some((leader, reads, core)) = self.following()
            && leader == peer
        {
            request_read_index(leader, reads.newest(), core, out);
        }
    }

    /// Transfers leadership: proposals stop, the target catches up, and then it campaigns immediately (Ongaro's
    /// dissertation, 3.10). Reads stay safe because they never assume that a live leader cannot be replaced.
    fn transfer(&mut self, now: Time, to: Option<NodeId>, out: &mut Outbox) {
        let (Some(leader), core) = self.parts() else {
            return out.drop_message("only a leader hands over");
        };
        if !leader.proposes() {
            return out.drop_message("a transfer is under way, or nothing to hand over yet");
        }
        if !leader.hand_over_to(now, to, core) {
            out.drop_message("no target for the leadership transfer");
        }
    }

    /// A checkpoint at `upto` is on this disk.
    fn trim(&mut self, now: Time, upto: Index) {
        let (leader, core) = self.parts();
        let (now, followers) = ((now, core.timing()), leader.map(|leader| &leader.peers));
        let (trim, log) = core.trimmed();
        trim.on_checkpoint(now, upto, followers, log);
    }

    /// Evicts entries that are no longer needed.
    fn forget(&mut self, now: Time) {
        let (leader, core) = self.parts();
        let (now, followers) = ((now, core.timing()), leader.map(|leader| &leader.peers));
        let (trim, log) = core.trimmed();
        trim.forget(now, followers, log);
    }
}

fn request_read_index(leader: NodeId, ctx: Option<u64>, core: &impl ReplicaCore, out: &mut Outbox) {
    if let Some(ctx) = ctx {
        core.send_common(leader, CommonMessage::ReadAsk { ctx }, out);
    }
}
