//! Splits responses that are too large for one message into parts, and reassembles them.
//!
//! The receiver requests each part only after it has received the previous one. This keeps a large
//! response from saturating the connection, which it shares with log replication.

use crate::disk::values::{Suspended, ValueLoad, ValueLoader};
use crate::peer::wire::{CallId, PartId, PeerCall, PeerMessage};
use crate::request::snapshot::Snapshot;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::codec::Writer;
use base::limits::{ENTRY_BYTES_MAX, PROTOCOL_MESSAGE_BYTES_MAX};
use base::{NodeId, Time};
use bytes::Bytes;
use model::value::ValueNeeds;

/// The maximum number of response bytes in one message.
pub(super) const PART_BYTES_MAX: usize = 2 << 20;

/// The maximum total size in bytes of the multi-part responses that a node is sending at once. The
/// same limit applies to receiving.
pub(super) const PARTED_BYTES_MAX: usize = 1 << 30;

/// A lower limit for responses to reads. It does not apply if no other multi-part response is being
/// sent.
const PARTED_READ_BYTES_MAX: usize = PARTED_BYTES_MAX / 8;

/// The amount that a snapshot counts toward [`PARTED_BYTES_MAX`]. Its chunks are encoded on demand,
/// but it keeps an old version of the state in memory.
const SNAPSHOT_BYTES: usize = PARTED_BYTES_MAX / 8;

const _: () = assert!(
    PART_BYTES_MAX < PROTOCOL_MESSAGE_BYTES_MAX + ENTRY_BYTES_MAX,
    "a part must fit in a frame"
);

/// The multi-part responses that are being sent or received.
#[derive(Debug, Default)]
pub(super) struct Parts {
    sending: BTreeMap<PeerCall, Sending>,
    receiving: BTreeMap<CallId, Receiving>,
}

#[derive(Debug)]
struct Sending {
    /// The most recently sent part, which may have to be retransmitted.
    part: (PartId, Bytes),
    rest: Bytes,
    /// A snapshot whose chunks are sent after `rest`.
    snapshot: Option<Snapshot>,
    /// The pending load of large values for the snapshot's next chunk.
    load: Option<ValueLoad>,
    bytes: usize,
    /// The time by which the receiver will have given up.
    deadline: Time,
}

impl Sending {
    const fn next_part(&self) -> PartId {
        PartId { number: self.part.0.number + 1, ..self.part.0 }
    }
}

#[derive(Debug)]
struct Receiving {
    from: NodeId,
    next: PartId,
    bytes: Vec<u8>,
}

/// The result of receiving a part.
#[derive(Debug)]
pub(super) enum Received {
    /// The part is a duplicate, or belongs to a response that has been superseded.
    Ignored,
    /// The next part must be requested.
    More(PartId),
    Whole(Bytes),
    /// The response was dropped because it is too large, either on its own (`is_alone`) or together
    /// with other responses.
    Dropped {
        is_alone: bool,
    },
}

impl Parts {
    /// Returns the total accounted size of the responses being sent and received.
    pub(super) fn bytes(&self) -> usize {
        self.sending_bytes() + self.receiving_bytes()
    }

    fn sending_bytes(&self) -> usize {
        self.sending.values().map(|it| it.bytes).sum()
    }

    fn receiving_bytes(&self) -> usize {
        self.receiving.values().map(|it| it.bytes.len()).sum()
    }

    /// Returns the size of the largest response that can currently be sent.
    pub(super) fn capacity(&self, is_write: bool) -> usize {
        // Reads get a lower limit. A read can be retried, but dropping a write's response would
        // lose its outcome.
        let responses = self.sending.values().filter(|it| it.snapshot.is_none());
        let others: usize = responses.map(|it| it.bytes).sum();
        let mut capacity = PARTED_BYTES_MAX.saturating_sub(self.sending_bytes());
        if !is_write && others > 0 {
            capacity = capacity.min(PARTED_READ_BYTES_MAX.saturating_sub(others));
        }
        capacity.max(PART_BYTES_MAX)
    }

    /// Starts sending a response under the random ID `response`. Returns the first part, or `None`
    /// if the memory limit has been reached.
    pub(super) fn send(
        &mut self,
        call: PeerCall,
        response: u64,
        deadline: Time,
        mut rest: Bytes,
        snapshot: Option<Snapshot>,
    ) -> Option<PeerMessage> {
        let bytes = if snapshot.is_some() { SNAPSHOT_BYTES } else { rest.len() };
        self.sending.remove(&call);
        if self.sending_bytes() + bytes > PARTED_BYTES_MAX {
            return None;
        }
        let id = PartId { response, number: 0 };
        let part = (id, rest.split_to(rest.len().min(PART_BYTES_MAX)));
        self.sending.insert(call, Sending { part, rest, snapshot, load: None, bytes, deadline });
        self.part(call, id)
    }

    pub(super) fn is_sending(&self, call: PeerCall) -> bool {
        self.sending.contains_key(&call)
    }

    /// Returns true if the requested part has to wait for large values to be loaded.
    pub(super) fn must_wait(
        &mut self,
        call: PeerCall,
        wanted: PartId,
        values: &mut ValueLoader,
    ) -> bool {
        let is_next = |it: &&mut Sending| it.rest.is_empty() && wanted == it.next_part();
        let Some(Sending { rest, snapshot, load, .. }) =
            self.sending.get_mut(&call).filter(is_next)
        else {
            return false;
        };
        if load.as_ref().is_some_and(|it| !values.has_ended(it)) {
            return true;
        }
        let next = next_chunks(snapshot);
        *load = None;
        match next {
            Ok(chunks) => *rest = chunks,
            Err(needs) => *load = Some(values.load(needs, Suspended::Part(call, wanted))),
        }
        load.is_some()
    }

    /// Drops a response whose values cannot be loaded.
    pub(super) fn abandon(&mut self, call: PeerCall) {
        self.sending.remove(&call);
    }

    /// Returns the requested part if it is the next one, and otherwise retransmits the most recent
    /// part. Returns `None` if the response no longer exists.
    pub(super) fn part(&mut self, call: PeerCall, wanted: PartId) -> Option<PeerMessage> {
        let Sending { part: (part, body), rest, snapshot, .. } = self.sending.get_mut(&call)?;
        if wanted == (PartId { number: part.number + 1, ..*part }) {
            *part = wanted;
            *body = rest.split_to(rest.len().min(PART_BYTES_MAX));
        }
        let part = *part;
        let body = body.clone();
        let is_last = rest.is_empty() && snapshot.is_none();
        if is_last {
            self.sending.remove(&call);
        }
        Some(PeerMessage::ResponsePart { call_id: call.id, part, is_last, body })
    }

    /// Drops outgoing responses that have timed out, and incoming responses whose calls are no
    /// longer pending.
    pub(super) fn expire(&mut self, now: Time, is_pending: impl Fn(CallId) -> bool) {
        self.sending.retain(|_, it| now < it.deadline);
        self.receiving.retain(|call_id, _| is_pending(*call_id));
    }

    /// Appends a part to its response. The first part of a new response discards any partial
    /// response to the same call.
    pub(super) fn receive(
        &mut self,
        call: PeerCall,
        part: PartId,
        is_last: bool,
        body: &[u8],
    ) -> Received {
        if part.number == 0
            && self.receiving.get(&call.id).is_none_or(|it| it.next.response != part.response)
        {
            self.receiving
                .insert(call.id, Receiving { from: call.peer, next: part, bytes: Vec::new() });
        }
        if self.wanted(call) != Some(part) {
            return Received::Ignored;
        }
        let Some(mut receiving) = self.receiving.remove(&call.id) else { return Received::Ignored };
        let bytes = receiving.bytes.len() + body.len();
        if self.receiving_bytes() + bytes > PARTED_BYTES_MAX {
            return Received::Dropped { is_alone: bytes > PARTED_BYTES_MAX };
        }
        receiving.bytes.extend_from_slice(body);
        if is_last {
            return Received::Whole(receiving.bytes.into());
        }
        let next = PartId { number: part.number + 1, ..part };
        self.receiving.insert(call.id, Receiving { next, ..receiving });
        Received::More(next)
    }

    /// Returns the next part to request, if the peer has started sending its response.
    pub(super) fn wanted(&self, call: PeerCall) -> Option<PartId> {
        self.receiving.get(&call.id).filter(|it| it.from == call.peer).map(|it| it.next)
    }
}

/// Encodes the next few chunks of a snapshot, each prefixed with its length, and drops the snapshot
/// after its last chunk. Fails if the first chunk needs large values that are not in memory.
fn next_chunks(snapshot: &mut Option<Snapshot>) -> Result<Bytes, ValueNeeds> {
    let mut bytes = Vec::new();
    while bytes.len() < PART_BYTES_MAX / 4
        && let Some(source) = snapshot
    {
        let needs = source.needs();
        if !needs.is_met() {
            return if bytes.is_empty() { Err(needs) } else { Ok(bytes.into()) };
        }
        match source.next_chunk() {
            Some(chunk) => bytes.put_bytes(&chunk),
            None => *snapshot = None,
        }
    }
    Ok(bytes.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: PeerCall = PeerCall { peer: NodeId(1), id: CallId { process: 7, number: 1 } };

    fn receive(parts: &mut Parts, message: Option<PeerMessage>) -> Received {
        let Some(PeerMessage::ResponsePart { part, is_last, body, .. }) = message else {
            panic!("{message:?}")
        };
        parts.receive(CALL, part, is_last, &body)
    }

    #[test]
    fn parts_from_different_executions_are_not_mixed_and_duplicates_are_ignored() {
        let mut sender = Parts::default();
        let mut receiver = Parts::default();
        let response = |byte| Bytes::from(vec![byte; 2 * PART_BYTES_MAX + 1]);
        let first = sender.send(CALL, 1, Time(9), response(1), None);
        let Received::More(old) = receive(&mut receiver, first) else { panic!() };
        // The request is retransmitted, and the first part of the new response is lost.
        sender.send(CALL, 2, Time(9), response(2), None);
        let Received::More(next) = receive(&mut receiver, sender.part(CALL, old)) else { panic!() };
        let Received::More(last) = receive(&mut receiver, sender.part(CALL, next)) else {
            panic!()
        };
        assert!(matches!(receive(&mut receiver, sender.part(CALL, next)), Received::Ignored));
        let whole = receive(&mut receiver, sender.part(CALL, last));
        assert!(matches!(whole, Received::Whole(bytes) if bytes == response(2)));
        assert_eq!((sender.bytes(), receiver.bytes()), (0, 0));
    }

    #[test]
    fn unfetched_responses_are_bounded_in_bytes_and_expire() {
        let mut parts = Parts::default();
        let response = Bytes::from(vec![0; PARTED_BYTES_MAX / 64]);
        let mut send = |node| {
            parts.send(PeerCall { peer: NodeId(node), ..CALL }, 1, Time(9), response.clone(), None)
        };
        assert_eq!((0..100).filter_map(&mut send).count(), 64);
        parts.expire(Time(9), |_| true);
        assert_eq!(parts.bytes(), 0);
    }
}
