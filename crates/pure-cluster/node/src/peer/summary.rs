//! Decodes frames for tools: into summaries for diagrams of simulated runs, and back into bytes for fuzzing.

use crate::peer::wire;
use crate::peer::wire::PeerMessage;
use crate::request::forwarding::{
    decode_request, decode_response, encode_request, encode_response,
};
use alloc::vec::Vec;
use base::{GroupId, Index, Time};
use bytes::Bytes;
use consensus::message::ProtocolMessage;

/// One message of a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageSummary {
    /// The group that the message belongs to.
    pub group: GroupId,
    /// Its bytes in the frame.
    pub bytes: usize,
    /// The kind of message.
    pub what: What,
}

/// The kind of a message, with the details that diagrams show.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum What {
    /// A message of the group's protocol.
    ProtocolMessage(ProtocolMessage),
    /// A client's command on its way to the leader.
    Forward {
        /// Its encoded bytes.
        bytes: usize,
    },
    /// The index of a forwarded command in the leader's log, if it was appended.
    Forwarded(Option<Index>),
    /// A forwarded command was not proposed and never will be.
    NotProposed,
    /// A question about a lease, or its answer.
    Lease,
    /// A question whether groups are still quiescent, or its answer.
    QuiescentRead,
    /// An offer of a checkpoint at this index to a lagging replica.
    Offer(Index),
    /// A request for part of a checkpoint.
    Want,
    /// A part of a checkpoint.
    Part {
        /// Its bytes.
        bytes: usize,
    },
    /// The requested part no longer exists.
    Gone,
    /// An incarnation query or its response.
    Eligibility,
    /// A node heartbeat.
    Heartbeat,
    /// A log position query from a node under repair, or its response.
    Healing,
    /// A member's address or a removal notice.
    Membership,
    /// A forwarded client request or its response.
    RemoteRequest {
        /// Its encoded bytes.
        bytes: usize,
    },
}

/// Summarizes the messages of a frame. The result is empty if the frame is invalid.
#[must_use]
pub fn frame_summary(frame: &Bytes) -> Vec<MessageSummary> {
    let envelopes = wire::decode_frame(frame.clone()).unwrap_or_default();
    let seen = |envelope: wire::GroupMessage| MessageSummary {
        group: envelope.group,
        bytes: size(&envelope),
        what: what(envelope.message),
    };
    envelopes.into_iter().map(seen).collect()
}

/// Decodes a frame with the forwarded requests and responses in it, and encodes it again; `None` if a part is invalid.
#[must_use]
pub fn reencode(frame: &Bytes) -> Option<Bytes> {
    let mut out = wire::begin_frame();
    for mut envelope in wire::decode_frame(frame.clone()).ok()? {
        match &mut envelope.message {
            PeerMessage::RemoteRequest { body, .. } => {
                let request = decode_request(body, Time::ZERO).ok()?;
                *body = encode_request(&request, Time::ZERO, request.shown)?;
            }
            PeerMessage::RemoteResponse { body, .. } => {
                let (served, response) = decode_response(body.clone()).ok()?;
                *body = encode_response(served.as_ref(), &response);
            }
            _ => {}
        }
        wire::put_envelope(&mut out, &envelope);
    }
    Some(out.into())
}

/// The encoding is canonical, so encoding again gives the original size.
fn size(envelope: &wire::GroupMessage) -> usize {
    let mut bytes = Vec::new();
    wire::put_envelope(&mut bytes, envelope);
    bytes.len()
}

fn what(message: PeerMessage) -> What {
    match message {
        PeerMessage::ProtocolMessage(message) => What::ProtocolMessage(message),
        PeerMessage::Forward { body, .. } => What::Forward { bytes: body.len() },
        PeerMessage::Forwarded { place: (index, _), .. } => What::Forwarded(Some(index)),
        PeerMessage::PerhapsProposed { .. } => What::Forwarded(None),
        PeerMessage::NotProposed { .. } => What::NotProposed,
        PeerMessage::LeaderQuery { .. } | PeerMessage::LeaderResponse { .. } => What::Lease,
        PeerMessage::QuiescenceQuery { .. } | PeerMessage::QuiescenceResponse { .. } => {
            What::QuiescentRead
        }
        PeerMessage::Offer(offer) => What::Offer(offer.index),
        PeerMessage::ChunkRequest { .. } | PeerMessage::ValueRequest { .. } => What::Want,
        PeerMessage::Part { plain, .. } | PeerMessage::ValueResponse { value: plain, .. } => {
            What::Part { bytes: plain.len() }
        }
        PeerMessage::Gone { .. } => What::Gone,
        PeerMessage::IncarnationQuery | PeerMessage::IncarnationResponse { .. } => {
            What::Eligibility
        }
        PeerMessage::Heartbeat { .. }
        | PeerMessage::Stamp(_)
        | PeerMessage::Headroom(_)
        | PeerMessage::Progress(_)
        | PeerMessage::LeadersQuery { .. }
        | PeerMessage::LeadersResponse { .. }
        | PeerMessage::LivenessQuery { .. }
        | PeerMessage::LivenessResponse { .. }
        | PeerMessage::Acknowledged(_)
        | PeerMessage::RolledBack { .. }
        | PeerMessage::Timeline(_)
        | PeerMessage::Lost { .. } => What::Heartbeat,
        PeerMessage::PositionQuery { .. } | PeerMessage::PositionAnswer(_) => What::Healing,
        PeerMessage::MemberAddress { .. }
        | PeerMessage::VerifyRemoval { .. }
        | PeerMessage::ReplacementRequest
        | PeerMessage::ReplacementRefused(_)
        | PeerMessage::Successor { .. }
        | PeerMessage::RemovalNotice { .. } => What::Membership,
        PeerMessage::ResponsePartRequest { .. } => What::RemoteRequest { bytes: 0 },
        PeerMessage::RemoteRequest { body, .. }
        | PeerMessage::RemoteResponse { body, .. }
        | PeerMessage::ResponsePart { body, .. } => What::RemoteRequest { bytes: body.len() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::wire::{GroupMessage, begin_frame, put_envelope};
    use base::{ChunkId, Era, Incarnation};

    #[test]
    fn a_frame_summary_lists_each_message_and_is_empty_for_garbage() {
        let envelope = |message| GroupMessage {
            group: GroupId::DEFAULT,
            era: Era(1),
            incarnation: Incarnation(5),
            message,
        };
        let mut frame = begin_frame();
        let part = PeerMessage::Part { id: ChunkId([9; 32]), plain: Bytes::from_static(b"chunk") };
        [envelope(part), envelope(PeerMessage::IncarnationQuery)]
            .iter()
            .for_each(|envelope| put_envelope(&mut frame, envelope));
        let bytes = frame.len() - begin_frame().len();
        let seen = frame_summary(&frame.into());
        assert_eq!(seen.iter().map(|it| it.bytes).sum::<usize>(), bytes);
        let seen: Vec<What> = seen.into_iter().map(|it| it.what).collect();
        assert_eq!(seen, [What::Part { bytes: 5 }, What::Eligibility]);
        assert_eq!(frame_summary(&Bytes::from_static(b"noise")), []);
    }
}
