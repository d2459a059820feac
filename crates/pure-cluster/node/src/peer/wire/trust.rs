//! Decides which messages a peer may exchange with this node.
//!
//! Members act on behalf of their clients, so a fully trusted peer can read and modify all data. An
//! established connection only proves that the peer once had a node certificate, and the connection
//! can outlive the peer's membership. Every message is therefore checked against the [`Trust`]
//! level that the current metadata assigns to its sender.

use super::PeerMessage;
use crate::event::Trust;
use base::GroupId;

impl Trust {
    /// Returns true if a peer with this trust level may send `message` for `group`.
    pub(crate) fn may_send(self, group: GroupId, message: &PeerMessage) -> bool {
        let is_address = matches!(message, PeerMessage::MemberAddress { .. });
        let is_metadata = group == GroupId::METADATA;
        match self {
            Self::Member => true,
            Self::Announced => {
                let is_notice = matches!(message, PeerMessage::RemovalNotice { .. });
                is_address || is_notice || is_metadata && helps_to_catch_up(message)
            }
            Self::Outsider => is_metadata && matches!(message, PeerMessage::Timeline(_)),
            Self::Unknown => is_address,
            Self::Removed => matches!(message, PeerMessage::VerifyRemoval { .. }),
        }
    }
}

/// Returns true if a message may be sent to a removed member. Other messages are dropped, because
/// they could be responses to requests that the member made before its removal.
pub(crate) const fn is_for_removed(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::RemovalNotice { .. }
            | PeerMessage::Successor { .. }
            | PeerMessage::MemberAddress { .. }
    )
}

/// Returns true if a node with outdated metadata needs this message to catch up with the metadata
/// group or to establish its own membership.
const fn helps_to_catch_up(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::ProtocolMessage(_)
            | PeerMessage::Timeline(_)
            | PeerMessage::Heartbeat { .. }
            | PeerMessage::Stamp(_)
            | PeerMessage::Progress(_)
            | PeerMessage::Lost { .. }
            | PeerMessage::Offer(_)
            | PeerMessage::Part { .. }
            | PeerMessage::Gone { .. }
            | PeerMessage::Forwarded { .. }
            | PeerMessage::MaybeProposed { .. }
            | PeerMessage::NotProposed { .. }
            | PeerMessage::PositionQuery { .. }
            | PeerMessage::PositionResponse(_)
            | PeerMessage::Acknowledged(_)
            | PeerMessage::IncarnationQuery
            | PeerMessage::IncarnationResponse { .. }
            | PeerMessage::ReplacementRejected(_)
            | PeerMessage::Successor { .. }
    )
}
