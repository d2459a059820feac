//! Decides which messages a peer may exchange with this node.
//!
//! Members act on behalf of their clients, so a peer that is believed can read and change everything. A link only shows that
//! the peer once had a node's certificate, and it outlives the peer's membership. So every message is checked against the
//! [`Trust`] that the current metadata gives its sender.

use super::PeerMessage;
use crate::event::Trust;
use base::GroupId;

impl Trust {
    /// Whether a peer with this trust may send a message about `group`.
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

/// Whether a message may be sent to a removed member. Anything else could be the response to a request from before its removal.
pub(crate) const fn is_for_removed(message: &PeerMessage) -> bool {
    matches!(
        message,
        PeerMessage::RemovalNotice { .. }
            | PeerMessage::Successor { .. }
            | PeerMessage::MemberAddress { .. }
    )
}

/// Whether an outdated node needs this message in order to follow the metadata group, or to find its place in the cluster.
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
            | PeerMessage::PerhapsProposed { .. }
            | PeerMessage::NotProposed { .. }
            | PeerMessage::PositionQuery { .. }
            | PeerMessage::PositionAnswer(_)
            | PeerMessage::Acknowledged(_)
            | PeerMessage::IncarnationQuery
            | PeerMessage::IncarnationResponse { .. }
            | PeerMessage::ReplacementRefused(_)
            | PeerMessage::Successor { .. }
    )
}
