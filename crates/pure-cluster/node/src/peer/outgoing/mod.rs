//! Holds outgoing messages until the writes they depend on are durable, then batches them into one
//! frame per connection.
//!
//! If a vote or an acknowledgement were sent before its log record was synced, a crash could erase
//! it after the peer had already counted it. Each protocol message therefore waits until the log
//! sequence number (LSN) that it depends on is durable (I71).
//!
//! Urgent messages, log entries and checkpoints use separate connections, so a heartbeat never
//! queues behind a large transfer.

pub(crate) mod deferred;
mod sender;

pub(crate) use sender::Sender;

use crate::event::{Action, Class};
use crate::peer::outgoing::deferred::DeferredNotices;
use crate::peer::wire;
use crate::peer::wire::{GroupMessage, PeerMessage};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use base::limits::{
    ENTRY_BYTES_MAX, FORWARDED_BYTES_MAX, FRAME_BYTES_MAX, PROTOCOL_MESSAGE_BYTES_MAX,
};
use base::{Lsn, NodeId, Time, sometimes};
use consensus::contract::Parcel;

/// The size at which a frame is closed. It leaves enough space for the largest possible message. It
/// is also low enough that a full batch of entries closes its frame, because appending a second
/// batch would reallocate and copy the buffer.
const FRAME_FULL: usize = PROTOCOL_MESSAGE_BYTES_MAX / 2;
const _: () = assert!(
    FRAME_FULL + PROTOCOL_MESSAGE_BYTES_MAX + ENTRY_BYTES_MAX + 1024 <= FRAME_BYTES_MAX,
    "a frame must have space for one more protocol message"
);
const _: () = assert!(
    FRAME_FULL + FORWARDED_BYTES_MAX + 1024 <= FRAME_BYTES_MAX,
    "a frame must have space for one more request"
);

/// Messages that are waiting for a log sync, and frames that have not been sent yet.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    /// Messages that are waiting for a log sync, in LSN order within each group. None can be sent
    /// early, because [`Parcel::release`] is the only way to access its contents (I71).
    waiting: VecDeque<(Sender, Parcel)>,
    pub(crate) deferred: DeferredNotices,
    /// The open frames, sorted by peer and connection class.
    frames: Vec<Frame>,
    full: Vec<Frame>,
    /// Removed members. They are only sent messages about their removal; everything else is
    /// dropped.
    pub(crate) removed: Vec<NodeId>,
}

/// A frame's recipient, connection class and encoded bytes.
type Frame = (NodeId, Class, Vec<u8>);

impl Outgoing {
    /// Sends a message as soon as the log write that it depends on is durable.
    pub(crate) fn send_when_durable(&mut self, sender: Sender, parcel: Parcel, durable: Lsn) {
        match parcel.release(durable) {
            Ok((to, message)) => {
                if let Some(message) = self.deferred.filter(sender, to, message) {
                    self.send(sender, to, PeerMessage::ProtocolMessage(message));
                }
            }
            Err(parcel) => {
                sometimes!(MessageGated);
                self.waiting.push_back((sender, parcel));
            }
        }
    }

    /// Returns the number of messages that are waiting for a log sync, or have been deferred.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len() + self.deferred.count()
    }

    /// Appends a message to the open frame for `to`, choosing the connection class by message type.
    pub(crate) fn send(&mut self, sender: Sender, to: NodeId, message: PeerMessage) {
        let class = match &message {
            PeerMessage::ProtocolMessage(message) if !message.is_bulk() => Class::Urgent,
            PeerMessage::Forwarded { .. } | PeerMessage::NotProposed { .. } => Class::Urgent,
            PeerMessage::MaybeProposed { .. } => Class::Urgent,
            PeerMessage::LeaderQuery { .. } | PeerMessage::LeaderResponse { .. } => Class::Urgent,
            PeerMessage::QuiescenceQuery { .. } | PeerMessage::QuiescenceResponse { .. } => {
                Class::Urgent
            }
            PeerMessage::Offer(_) | PeerMessage::ChunkRequest { .. } | PeerMessage::Gone { .. } => {
                Class::Urgent
            }
            PeerMessage::IncarnationQuery
            | PeerMessage::IncarnationResponse { .. }
            | PeerMessage::Heartbeat { .. }
            | PeerMessage::LeadersQuery { .. }
            | PeerMessage::LeadersResponse { .. }
            | PeerMessage::LivenessQuery { .. }
            | PeerMessage::LivenessResponse { .. }
            | PeerMessage::Stamp(_)
            | PeerMessage::Headroom(_)
            | PeerMessage::KeyspaceMemory { .. }
            | PeerMessage::Passive { .. }
            | PeerMessage::Progress(_) => Class::Urgent,
            PeerMessage::PositionQuery { .. }
            | PeerMessage::PositionResponse(_)
            | PeerMessage::Acknowledged(_)
            | PeerMessage::RolledBack { .. }
            | PeerMessage::Timeline(_)
            | PeerMessage::Lost { .. } => Class::Urgent,
            PeerMessage::MemberAddress { .. }
            | PeerMessage::VerifyRemoval { .. }
            | PeerMessage::ReplacementRequest
            | PeerMessage::ReplacementRejected(_)
            | PeerMessage::Successor { .. }
            | PeerMessage::RemovalNotice { .. } => Class::Urgent,
            PeerMessage::ProtocolMessage(_) | PeerMessage::Forward { .. } => Class::Bulk,
            PeerMessage::RemoteRequest { .. } | PeerMessage::RemoteResponse { .. } => Class::Bulk,
            PeerMessage::ResponsePart { .. } | PeerMessage::ResponsePartRequest { .. } => {
                Class::Bulk
            }
            PeerMessage::Part { .. }
            | PeerMessage::ValueRequest { .. }
            | PeerMessage::ValueResponse { .. } => Class::Checkpoints,
        };
        self.send_over(class, sender, to, message);
    }

    /// Appends a message to the open frame for a specific connection.
    pub(crate) fn send_over(
        &mut self,
        class: Class,
        sender: Sender,
        to: NodeId,
        message: PeerMessage,
    ) {
        if self.removed.contains(&to) && !wire::trust::is_for_removed(&message) {
            return;
        }
        let place = self.frame(to, class);
        let Some((.., frame)) = self.frames.get_mut(place) else { return };
        let Sender { group, era, incarnation } = sender;
        wire::put_envelope(frame, &GroupMessage { group, era, incarnation, message });
        if frame.len() >= FRAME_FULL {
            self.full.push(self.frames.remove(place));
        }
    }

    /// Returns the index of the open frame for a connection, creating the frame if necessary. There
    /// are only a few open frames, so a sorted vector is cheaper than a tree.
    fn frame(&mut self, to: NodeId, class: Class) -> usize {
        let found = self.frames.binary_search_by_key(&(to, class), |it| (it.0, it.1));
        found.unwrap_or_else(|place| {
            self.frames.insert(place, (to, class, wire::begin_frame()));
            place
        })
    }

    /// Releases the messages whose writes are durable.
    pub(crate) fn release(&mut self, durable: Lsn) {
        for _ in 0..self.waiting.len() {
            let Some((sender, parcel)) = self.waiting.pop_front() else { return };
            match parcel.release(durable) {
                Ok((to, message)) => self.send(sender, to, PeerMessage::ProtocolMessage(message)),
                Err(parcel) => self.waiting.push_back((sender, parcel)),
            }
        }
    }

    /// Closes and sends all frames, including any deferred commit notices that are due.
    pub(crate) fn flush(&mut self, now: Time, out: &mut Vec<Action>) {
        for ((_, to), (sender, message)) in self.deferred.take_due(now) {
            self.send(sender, to, PeerMessage::ProtocolMessage(message));
        }
        let all = self.full.drain(..).chain(self.frames.drain(..));
        out.extend(all.map(|(to, class, frame)| Action::Send { to, class, frame: frame.into() }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::{Era, GroupId, Incarnation};

    #[test]
    fn small_messages_share_a_frame_and_large_ones_do_not() {
        let frames = |bytes: usize| {
            let sender = Sender { group: GroupId(1), era: Era(1), incarnation: Incarnation(1) };
            let mut outgoing = Outgoing::default();
            for _ in 0..3 {
                let value = alloc::vec![0; bytes].into();
                let message = PeerMessage::ValueResponse { name: "name".into(), value };
                outgoing.send(sender, NodeId(2), message);
            }
            let mut actions = Vec::new();
            outgoing.flush(Time::ZERO, &mut actions);
            actions.len()
        };
        assert_eq!(frames(10_000), 1);
        assert_eq!(frames(900_000), 3);
    }
}
