//! Dispatches peer messages and connection events to the components of a replica.

use super::Replica;
use super::rollback::Rollback;
use crate::disk::fetch::Fetch;
use crate::event::{Action, Class, Note};
use crate::peer::wire::{PeerCall, PeerMessage};
use crate::replica::read::pending::ReadOrigin;
use crate::replica::turn::TurnContext;
use base::{Incarnation, NodeId};
use consensus::contract::Input;
use consensus::repair::LogReport;

impl Replica {
    /// Handles a message from another replica of the group.
    pub(crate) fn on_message(
        &mut self,
        turn: &mut TurnContext<'_>,
        from: NodeId,
        incarnation: Incarnation,
        message: PeerMessage,
    ) -> Option<Rollback> {
        match message {
            PeerMessage::Timeline(timeline) => return self.on_timeline(turn, from, &timeline),
            _ if self.contradicted.contains_key(&from) => {
                let why = "it has committed other entries";
                turn.out.push(Action::Note(Note::Dropped { from, why }));
            }
            PeerMessage::Acknowledged(it) => return self.on_acknowledged(turn, from, it),
            PeerMessage::RolledBack { ballot } => self.on_rolled_back(turn, ballot),
            message => self.dispatch(turn, from, incarnation, message),
        }
        None
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each kind of message")]
    fn dispatch(
        &mut self,
        turn: &mut TurnContext<'_>,
        from: NodeId,
        incarnation: Incarnation,
        message: PeerMessage,
    ) {
        let Self { log, state, writes, reads, checkpoints, .. } = self;
        let applied = state.machine.applied();
        // If the configuration refers to a different incarnation of the sender's replica, the
        // sender has no vote.
        let named = log.members().incarnation(from);
        let another =
            base::mutant!(NewReplicaVotesAsOld, named != 0 && incarnation.0 != named, false);
        match message {
            // The queue of unapplied entries is full because some are waiting for large values.
            // Drop new entries, as if the network had lost them.
            PeerMessage::ProtocolMessage(message)
                if message.is_bulk() && log.unapplied.is_full() && !log.leads() =>
            {
                turn.out.push(Action::Note(Note::Dropped {
                    from,
                    why: "entries wait for large values",
                }));
            }
            PeerMessage::ProtocolMessage(message)
                if !log.admit_entries(turn, &state.machine, message.replicated_entries()) =>
            {
                let why = "the disk has no space for its entries";
                turn.out.push(Action::Note(Note::Dropped { from, why }));
            }
            PeerMessage::ProtocolMessage(message) if !log.has_memory_for(turn, &message) => {
                base::sometimes!(EntriesDroppedForMemory);
                let why = "entries arrive faster than they can be stored";
                turn.out.push(Action::Note(Note::Dropped { from, why }));
            }
            PeerMessage::ProtocolMessage(message) => {
                if let Some(message) =
                    if another { message.for_other_incarnation() } else { Some(message) }
                {
                    log.step(turn, Input::ProtocolMessage { from, message });
                }
            }
            PeerMessage::Forward { call_id, ballot, body } => {
                let call = PeerCall { peer: from, id: call_id };
                writes.on_forward(turn, log, &state.machine, call, ballot, body);
            }
            PeerMessage::Forwarded { call_id, place } => {
                writes.on_forwarded(log, applied, from, call_id, Some(place));
            }
            PeerMessage::MaybeProposed { call_id } => {
                writes.on_forwarded(log, applied, from, call_id, None);
            }
            PeerMessage::NotProposed { call_id, why } => {
                writes.on_not_proposed(turn.group_time, log, from, call_id, why);
            }
            PeerMessage::LeaderQuery { call_id, auth_revision, query } => {
                let origin = ReadOrigin::Peer(from, call_id, auth_revision);
                reads.on_leader_query(turn, log, origin, *query);
            }
            PeerMessage::LeaderResponse { call_id, status } => {
                reads.on_leader_response(turn, log, state, call_id, status)
            }
            PeerMessage::Offer(offer) => {
                let coordinator = &self.leadership.coordinator;
                checkpoints.on_offer(turn, log, coordinator, state, from, offer);
            }
            PeerMessage::ChunkRequest { id } => checkpoints.on_chunk_request(turn, log, from, id),
            PeerMessage::Part { id, plain } => {
                checkpoints.on_part(turn, log, applied, from, id, plain)
            }
            PeerMessage::Gone { id } => checkpoints.on_gone(applied, from, Some(id)),
            PeerMessage::PositionQuery { ctx } => {
                let mut position = LogReport::new(ctx, &log.protocol().status());
                position.non_voting |= self.voter_poll.is_some();
                log.send(turn, from, PeerMessage::PositionResponse(position));
            }
            PeerMessage::PositionResponse(progress) => {
                if let Some(repairing) = self.repairing.as_mut().filter(|_| !another) {
                    repairing.on_report(from, progress);
                }
                if let Some(poll) = &mut self.voter_poll {
                    poll.on_report(from, progress);
                }
            }
            // These are handled by the caller or by the lane.
            PeerMessage::Acknowledged(_)
            | PeerMessage::RolledBack { .. }
            | PeerMessage::Timeline(_)
            | PeerMessage::QuiescenceQuery { .. }
            | PeerMessage::QuiescenceResponse { .. }
            | PeerMessage::LeadersQuery { .. }
            | PeerMessage::LeadersResponse { .. }
            | PeerMessage::LivenessQuery { .. }
            | PeerMessage::LivenessResponse { .. }
            | PeerMessage::IncarnationQuery
            | PeerMessage::IncarnationResponse { .. }
            | PeerMessage::Heartbeat { .. }
            | PeerMessage::Stamp(_)
            | PeerMessage::Headroom(_)
            | PeerMessage::Passive { .. }
            | PeerMessage::Progress(_)
            | PeerMessage::MemberAddress { .. }
            | PeerMessage::Lost { .. }
            | PeerMessage::RemoteRequest { .. }
            | PeerMessage::RemoteResponse { .. }
            | PeerMessage::ResponsePart { .. }
            | PeerMessage::ResponsePartRequest { .. }
            | PeerMessage::ValueRequest { .. }
            | PeerMessage::ValueResponse { .. }
            | PeerMessage::VerifyRemoval { .. }
            | PeerMessage::ReplacementRequest
            | PeerMessage::ReplacementRejected(_)
            | PeerMessage::Successor { .. }
            | PeerMessage::KeyspaceMemory { .. }
            | PeerMessage::RemovalNotice { .. } => {}
        }
        self.advance(turn);
    }

    /// Handles a change in the link to a peer. If the link is down, stops waiting for responses
    /// from that peer.
    pub(crate) fn on_link(&mut self, turn: &mut TurnContext<'_>, peer: NodeId, up: bool) {
        self.step(turn, Input::Link { peer, up });
        if !up {
            self.writes.pending.on_lost(peer, &mut self.writes.outcomes);
            self.advance(turn);
            self.checkpoints.on_gone(self.state.machine.applied(), peer, None);
        }
    }

    /// Resends requests after messages to `peer` on the `class` connection may have been lost.
    pub(crate) fn on_requests_lost(
        &mut self,
        turn: &mut TurnContext<'_>,
        peer: NodeId,
        class: Class,
    ) {
        if class != Class::Checkpoints && self.log.participants().contains(&peer) {
            self.send_timeline(turn, peer, class);
        }
        match class {
            Class::Urgent => {
                self.step(turn, Input::Lost { peer, bulk: false });
                self.reads.resend(turn, &self.log, peer);
                self.request_chunks_again(turn, peer);
            }
            Class::Bulk => {
                self.step(turn, Input::Lost { peer, bulk: true });
                self.writes.resend(turn, &self.log, peer);
            }
            // The peer is notified of the loss, and requests its chunks again.
            Class::Checkpoints => {}
        }
    }

    /// Resends requests after messages from `peer` on the `class` connection may have been lost.
    /// The urgent connection also carries the loss notices for the other connections, so a loss
    /// there affects all of them.
    pub(crate) fn on_responses_lost(
        &mut self,
        turn: &mut TurnContext<'_>,
        peer: NodeId,
        class: Class,
    ) {
        if class == Class::Urgent {
            self.step(turn, Input::Lost { peer, bulk: false });
            self.reads.resend(turn, &self.log, peer);
            self.writes.resend(turn, &self.log, peer);
        }
        if class != Class::Bulk {
            self.request_chunks_again(turn, peer);
        }
    }

    fn request_chunks_again(&mut self, turn: &mut TurnContext<'_>, peer: NodeId) {
        if self.checkpoints.fetch_from(peer).is_some() {
            self.update_fetch(turn, Fetch::on_lost);
        }
    }
}
