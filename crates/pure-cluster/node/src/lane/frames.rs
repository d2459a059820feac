//! Decodes frames from peers, and dispatches each message to a lane component or a replica.

use super::Lane;
use crate::control::eligibility::IncarnationResponse;
use crate::control::failure_detector::on_liveness_query;
use crate::control::membership::is_excluded_from_default;
use crate::control::membership::trust::{of_announced, trust_in};
use crate::control::shards::is_stale_sender;
use crate::event::{Action, Class, Note, Trust};
use crate::host::groups::Selection;
use crate::host::space;
use crate::host::status::on_leaders_query;
use crate::peer::wire;
use crate::peer::wire::{GroupMessage, PeerCall, PeerMessage};
use crate::pipeline::router::quiescent;
use crate::pipeline::router::remote::IncomingCall;
use crate::pipeline::values;
use crate::replica::Replica;
use crate::replica::rollback::Rollback;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use bytes::Bytes;

impl Lane {
    pub(super) fn on_frame(
        &mut self,
        now: Time,
        from: NodeId,
        frame: Bytes,
        out: &mut Vec<Action>,
    ) {
        let dropped = |why| Action::Note(Note::Dropped { from, why });
        let Ok(mut envelopes) = wire::decode_frame(frame) else {
            return out.push(dropped("frame cannot be read"));
        };
        self.detector.on_frame(now, from, out);
        self.control.membership.on_frame(&self.host, from);
        let trust = trust_in(&self.host, from);
        let count = envelopes.len();
        envelopes.retain(|it| trust.may_send(it.group, &it.message));
        if envelopes.len() < count {
            out.push(dropped("not a member"));
        }
        if trust == Trust::Outsider {
            // The outsider's timeline may have been dropped earlier. Sending ours makes it resend
            // its own if the two conflict.
            self.host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
                replica.send_timeline(turn, from, Class::Urgent);
            });
        }
        for envelope in envelopes {
            if self.has_diverged() {
                return;
            }
            if let Err(why) = self.on_message(now, from, envelope, out) {
                out.push(dropped(why));
            }
        }
    }

    /// Handles one message from a peer. If the message is dropped, returns the reason as an error.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of message")]
    fn on_message(
        &mut self,
        now: Time,
        from: NodeId,
        envelope: GroupMessage,
        out: &mut Vec<Action>,
    ) -> Result<(), &'static str> {
        let Self { host, router, control, detector, subrequests, .. } = self;
        let GroupMessage { group, incarnation, message, .. } = envelope;
        let call = |id| PeerCall { peer: from, id };
        if matches!(&message, PeerMessage::ProtocolMessage(it) if it.carries_commit_with_entries())
        {
            host.net.passivity.on_append(from);
        }
        match message {
            PeerMessage::Heartbeat { node, groups } => {
                control.replacements.on_heartbeat(now, from, incarnation);
                let registered = host.metadata().and_then(|it| it.members().incarnation(from));
                match registered.is_some_and(|it| it != incarnation) {
                    true => host.net.links.wiped.insert(from),
                    false => host.net.links.wiped.remove(&from),
                };
                let is_new = !host.net.links.hears(now, from);
                detector.on_heartbeat(host, now, from, node, groups, out);
                if is_new {
                    // Remote requests may have been waiting for this peer to become reachable.
                    router.remote.tick(host, subrequests, now);
                    self.run_subrequests(now, out);
                }
            }
            PeerMessage::Progress(progress) => {
                if !host.net.links.wiped.contains(&from) {
                    host.net.links.progress.insert(from, progress);
                }
            }
            PeerMessage::KeyspaceMemory { keyspaces } => {
                host.quotas.pressure.on_keyspace_memory(from, keyspaces)
            }
            PeerMessage::Headroom(headroom) => space::on_headroom(host, now, from, headroom, out),
            PeerMessage::Passive { is_passive } => {
                host.net.outgoing.deferred.on_passive(from, is_passive);
            }
            PeerMessage::Stamp(stamp) => detector.on_stamp(&mut host.net, now, from, stamp),
            PeerMessage::MemberAddress { node, urls } => {
                let is_gone = host.metadata().is_some_and(|it| it.members().gone(node).is_some());
                let is_news = node != host.own.me && !is_gone && !host.net.peers.has(node);
                if is_news && of_announced(host) != Trust::Unknown {
                    host.net.peers.on_member_address(node, urls);
                }
            }
            PeerMessage::Lost { class } => {
                host.for_replicas(Selection::Awake, now, out, |it, turn| {
                    it.on_responses_lost(turn, from, class)
                });
                if class != Class::Checkpoints {
                    router.remote.resend(&mut host.net, from);
                }
            }
            PeerMessage::RemoteRequest { call_id, process, body } => {
                let incoming = IncomingCall { call: call(call_id), group, process, body };
                router.remote.on_call(host, subrequests, now, incoming)?;
                self.run_subrequests(now, out);
            }
            PeerMessage::RemoteResponse { call_id, body } => {
                router.remote.on_response(host, now, from, call_id, body)?;
            }
            PeerMessage::ResponsePart { call_id, part, is_last, body } => {
                router.remote.on_part(host, now, call(call_id), part, is_last, &body)?;
            }
            PeerMessage::ResponsePartRequest { call_id, part } => {
                router.remote.on_part_request(host, now, call(call_id), group, part);
            }
            PeerMessage::ValueRequest { name, stuck_at } => {
                if !values::on_request(host, from, group, &name) && stuck_at.0 > 0 {
                    host.with_replica(now, out, group, |it, turn| {
                        it.offer_state_after(turn, from, stuck_at)
                    });
                }
            }
            PeerMessage::ValueResponse { name, value } => {
                values::on_peer_value(host, now, group, name, &value)
            }
            PeerMessage::QuiescenceQuery { call_id, groups } => {
                quiescent::on_query(host, from, call_id, &groups);
            }
            PeerMessage::QuiescenceResponse { call_id, groups } => {
                router.on_quiescence_response(host, subrequests, now, from, call_id, groups);
                self.run_subrequests(now, out);
            }
            PeerMessage::LeadersQuery { groups } => on_leaders_query(host, now, from, &groups),
            PeerMessage::LeadersResponse { reports } => {
                host.tracked_leaders.on_reports(now, from, reports);
                self.statuses.complete_statuses(host, now);
            }
            PeerMessage::LivenessQuery { nodes } => on_liveness_query(host, now, from, nodes),
            PeerMessage::LivenessResponse { nodes } => {
                host.net.links.on_heard_by_other(now, &nodes)
            }
            PeerMessage::IncarnationQuery => {
                control.repair.on_incarnation_query(host, from, incarnation)
            }
            PeerMessage::IncarnationResponse { requested, known } => {
                let response = IncarnationResponse { from, disk: incarnation, requested, known };
                control.repair.on_incarnation_response(host, now, response, out)
            }
            PeerMessage::ReplacementRequest => {
                control.replacements.on_request(host, now, from, incarnation, out)
            }
            PeerMessage::ReplacementRejected(obstacle) => control.repair.on_rejected(obstacle, out),
            PeerMessage::Successor { node, members } => {
                control.repair.on_successor(host, node, members)
            }
            PeerMessage::VerifyRemoval { nonce } => {
                control.membership.on_verify_removal(host, from, group, nonce)
            }
            PeerMessage::RemovalNotice { nonce } => {
                control.membership.on_removal_notice(host, now, group, nonce, out)
            }
            message => {
                if group == GroupId::DEFAULT && matches!(message, PeerMessage::PositionQuery { .. })
                {
                    control.membership.on_position_query(now, from);
                    // This replica is no longer in the group, so the group will never reach its
                    // term. Do not report that term, or the peer's repair would wait for it
                    // forever.
                    if is_excluded_from_default(host, now) {
                        host.with_replica(now, out, group, Replica::end_campaign);
                        return Ok(());
                    }
                }
                let stale = group > GroupId::DEFAULT
                    && is_stale_sender(&host.groups, group, from, incarnation);
                if base::mutant!(OldReplicaMessageAccepted, stale, false) {
                    return Err("an earlier replica");
                }
                let handled = host.with_replica(now, out, group, |replica, turn| {
                    replica.on_message(turn, from, incarnation, message)
                });
                match handled.ok_or("unknown group")? {
                    Some(Rollback::Own(why)) => {
                        control.repair.on_rollback(host, now, group, why, out)
                    }
                    Some(Rollback::Diverged(why)) => self.on_diverged(now, why, out),
                    None => {}
                }
            }
        }
        Ok(())
    }
}
