//! Transfers responses that are too large for one message in parts.
//!
//! The receiver requests each part only after it has received the previous one. This keeps a large
//! response from saturating the connection, which it shares with log replication.
//!
//! `outgoing` sends the parts, and encodes those of a scan or a snapshot on demand. At the other
//! end, `incoming` reassembles a response, and `streams` passes it on at its client's pace. The
//! messages are the same in every case.
//!
//! All three share one memory account, whose limit is set here.

pub(super) mod incoming;
pub(super) mod outgoing;
pub(super) mod streams;

use crate::host::ReplicaHost;
use crate::host::network::Network;
use crate::peer::wire::{PartId, PeerCall, PeerMessage};
use crate::request::forwarding::{PART_BYTES_MAX, RESPONSE_BYTES_MAX};
use crate::request::transit::Shortage;
use base::GroupId;
use base::limits::{ENTRY_BYTES_MAX, PROTOCOL_MESSAGE_BYTES_MAX};
use model::{RequestError, UnknownOutcome};

const _: () = assert!(
    PART_BYTES_MAX < PROTOCOL_MESSAGE_BYTES_MAX + ENTRY_BYTES_MAX,
    "a part must fit in a frame"
);

/// Whether a forwarded request changes anything.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum CallKind {
    #[default]
    Read,
    Write,
}

impl CallKind {
    /// Returns the error for a response that does not fit in memory. A write has already taken
    /// effect, so it must not appear to have been rejected.
    pub(super) fn error(self, shortage: Shortage) -> RequestError {
        match self {
            Self::Read => shortage.into(),
            Self::Write => UnknownOutcome::OutcomeLost.into(),
        }
    }
}

/// Returns the memory limit for responses in transit.
///
/// It is a third of the share for reads, plus the unused share for data, from which it displaces
/// the caches. A node without replicas, which forwards everything, therefore has the most.
pub(super) fn bytes_max(host: &ReplicaHost, kind: CallKind) -> usize {
    let shares = host.memory.shares();
    let own = shares.reads() / 3;
    let unused = match shares.data {
        Some(_) => shares.loan(host.memory.total().stored),
        None => 2 * RESPONSE_BYTES_MAX as u64,
    };
    // A read can be retried, but dropping a write's response would lose its outcome.
    let kept_for_writes = if kind == CallKind::Read { own / 4 } else { 0 };
    usize::try_from(unused.saturating_add(own - kept_for_writes)).unwrap_or(usize::MAX)
}

/// Returns the additional memory for a response that is alone in transit. Decoding copies it, and
/// that copy is the client's response, so it comes from the memory that is lent to clients.
pub(super) fn lone_extra_bytes(host: &ReplicaHost) -> usize {
    usize::try_from(host.memory.shares().loan(host.memory.total().stored)).unwrap_or(usize::MAX)
}

pub(super) fn request_part(net: &mut Network, call: PeerCall, group: GroupId, part: PartId) {
    let message = PeerMessage::ResponsePartRequest { call_id: call.id, part };
    net.send_about(group, call.peer, message);
}

#[cfg(test)]
mod tests {
    use super::incoming::{Incoming, Received};
    use super::outgoing::{Outgoing, Payload};
    use super::*;
    use crate::peer::wire::CallId;
    use crate::request::transit::{TransitBudget, TransitMemory};
    use base::{NodeId, Time};
    use bytes::Bytes;

    const CALL: PeerCall = PeerCall { peer: NodeId(1), id: CallId { process: 7, number: 1 } };

    fn budget(bytes_max: usize) -> TransitBudget {
        TransitBudget { memory: TransitMemory::default(), bytes_max, lone_extra_bytes: 0 }
    }

    #[test]
    fn parts_from_different_executions_are_not_mixed_and_duplicates_are_ignored() {
        let budget = budget(64 << 20);
        let mut sender = Outgoing::default();
        let mut receiver = Incoming::default();
        let mut receive = |message: Option<PeerMessage>| {
            let Some(PeerMessage::ResponsePart { part, is_last, body, .. }) = message else {
                panic!("{message:?}")
            };
            receiver.receive(&budget, CALL, part, is_last, &body)
        };
        let response = |byte| Bytes::from(vec![byte; 2 * PART_BYTES_MAX + 1]);
        let first = sender.send(&budget, CALL, 1, Time(9), Payload::Encoded(response(1)));
        let Received::More(old) = receive(first.ok()) else { panic!() };
        // The request is retransmitted, and the first part of the new response is lost.
        sender.send(&budget, CALL, 2, Time(9), Payload::Encoded(response(2))).unwrap();
        let Received::More(next) = receive(sender.part(CALL, old)) else { panic!() };
        let Received::More(last) = receive(sender.part(CALL, next)) else { panic!() };
        assert!(matches!(receive(sender.part(CALL, next)), Received::Ignored));
        let whole = receive(sender.part(CALL, last));
        assert!(matches!(&whole, Received::Whole(bytes) if *bytes == response(2)));
        drop(whole);
        assert_eq!(budget.memory.used(), 0);
    }

    #[test]
    fn an_unfetched_response_holds_its_memory_until_it_expires() {
        let budget = budget(64 << 20);
        let mut sender = Outgoing::default();
        let bytes = 2 * PART_BYTES_MAX;
        let response = budget.reserve(bytes).unwrap().attach(vec![0; bytes].into());
        sender.send(&budget, CALL, 1, Time(9), Payload::Encoded(response)).unwrap();
        sender.expire(Time(8));
        assert_eq!(budget.memory.used(), bytes);
        sender.expire(Time(9));
        assert_eq!(budget.memory.used(), 0);
    }
}
