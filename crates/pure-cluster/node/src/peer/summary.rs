//! Frame inspection for tools: summaries for the simulator's diagrams, and re-encoding for fuzz
//! tests.

use crate::peer::wire;
use crate::peer::wire::PeerMessage;
use crate::request::forwarding::{
    decode_request, decode_response, encode_request, encode_response,
};
use alloc::vec::Vec;
use base::{GroupId, Index, Time};
use bytes::Bytes;
use consensus::message::ProtocolMessage;

/// A summary of one message in a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MessageSummary {
    /// The group that the message belongs to.
    pub group: GroupId,
    /// The encoded size of the message in bytes.
    pub bytes: usize,
    /// The message type.
    pub what: What,
}

/// The type of a message, with the details needed to draw it in a diagram.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum What {
    /// A consensus protocol message.
    ProtocolMessage(ProtocolMessage),
    /// A client command being forwarded to the leader.
    Forward {
        /// The size of the encoded command in bytes.
        bytes: usize,
    },
    /// The leader's response to a forwarded command: its log index, or `None` if it is unknown
    /// whether the command was proposed.
    Forwarded(Option<Index>),
    /// A forwarded command was not proposed and never will be.
    NotProposed,
    /// A lease query or its response.
    Lease,
    /// A quiescence query or its response.
    QuiescentRead,
    /// An offer to send a lagging replica the checkpoint at this index.
    Offer(Index),
    /// A request for part of a checkpoint.
    Want,
    /// Part of a checkpoint.
    Part {
        /// The size of the part in bytes.
        bytes: usize,
    },
    /// The requested part no longer exists.
    Gone,
    /// An incarnation query or its response.
    Eligibility,
    /// A node heartbeat.
    Heartbeat,
    /// A log position query from a node that is repairing its log, or the response to that query.
    Repairing,
    /// A membership message, such as an address announcement or a removal notice.
    Membership,
    /// A forwarded client request or its response.
    RemoteRequest {
        /// The size of the encoded request or response in bytes.
        bytes: usize,
    },
}

/// Summarizes the messages in a frame. Returns an empty list if the frame is invalid.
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

/// Decodes a frame, including any forwarded requests and responses, and encodes it again. Returns
/// `None` if any part is invalid.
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

/// Returns the encoded size of a message. The encoding is canonical, so re-encoding yields the
/// original size.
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
        PeerMessage::MaybeProposed { .. } => What::Forwarded(None),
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
        | PeerMessage::KeyspaceMemory { .. }
        | PeerMessage::Passive { .. }
        | PeerMessage::Progress(_)
        | PeerMessage::LeadersQuery { .. }
        | PeerMessage::LeadersResponse { .. }
        | PeerMessage::LivenessQuery { .. }
        | PeerMessage::LivenessResponse { .. }
        | PeerMessage::Acknowledged(_)
        | PeerMessage::RolledBack { .. }
        | PeerMessage::Timeline(_)
        | PeerMessage::Lost { .. } => What::Heartbeat,
        PeerMessage::PositionQuery { .. } | PeerMessage::PositionResponse(_) => What::Repairing,
        PeerMessage::MemberAddress { .. }
        | PeerMessage::VerifyRemoval { .. }
        | PeerMessage::ReplacementRequest
        | PeerMessage::ReplacementRejected(_)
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
