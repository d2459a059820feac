//! Cuts responses that are too large for one message into parts, and joins them again.
//!
//! The receiver requests each part when it has the one before, so a large response does not fill the connection that
//! it shares with the entries of the logs.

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

/// The most bytes of a response in one message.
pub(super) const PART_BYTES_MAX: usize = 2 << 20;

/// Bytes of the responses that a node sends in parts at one time, and of those that it receives.
pub(super) const PARTED_BYTES_MAX: usize = 1 << 30;

/// The response to a read is encoded only if it is the only one, or all together then have no more than this.
const PARTED_READ_BYTES_MAX: usize = PARTED_BYTES_MAX / 8;

/// What a snapshot counts towards [`PARTED_BYTES_MAX`]. Its chunks are encoded as they are requested, but it keeps an old state.
const SNAPSHOT_BYTES: usize = PARTED_BYTES_MAX / 8;

const _: () =
    assert!(PART_BYTES_MAX < PROTOCOL_MESSAGE_BYTES_MAX + ENTRY_BYTES_MAX, "a frame has room");

/// The responses that are on their way in parts.
#[derive(Debug, Default)]
pub(super) struct Parts {
    sending: BTreeMap<PeerCall, Sending>,
    receiving: BTreeMap<CallId, Receiving>,
}

#[derive(Debug)]
struct Sending {
    /// The newest part, which may have to be sent again.
    part: (PartId, Bytes),
    rest: Bytes,
    /// Its chunks follow `rest`.
    snapshot: Option<Snapshot>,
    /// The large values of its next chunk, while they are read for the next part.
    load: Option<ValueLoad>,
    bytes: usize,
    /// The receiver has given up by then.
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

/// What follows from a part that has arrived.
#[derive(Debug)]
pub(super) enum Received {
    /// It is a repetition, or belongs to a response that was replaced.
    Ignored,
    /// The next part must be requested.
    More(PartId),
    Whole(Bytes),
    /// The response is dropped, because it is too large by itself or together with the others.
    Dropped {
        is_alone: bool,
    },
}

impl Parts {
    /// The accounted bytes in both directions.
    pub(super) fn bytes(&self) -> usize {
        self.sending_bytes() + self.receiving_bytes()
    }

    fn sending_bytes(&self) -> usize {
        self.sending.values().map(|it| it.bytes).sum()
    }

    fn receiving_bytes(&self) -> usize {
        self.receiving.values().map(|it| it.bytes.len()).sum()
    }

    /// The size up to which a response is worth encoding.
    pub(super) fn room(&self, is_write: bool) -> usize {
        // A read can be repeated, but a write would lose its outcome.
        let responses = self.sending.values().filter(|it| it.snapshot.is_none());
        let others: usize = responses.map(|it| it.bytes).sum();
        let mut room = PARTED_BYTES_MAX.saturating_sub(self.sending_bytes());
        if !is_write && others > 0 {
            room = room.min(PARTED_READ_BYTES_MAX.saturating_sub(others));
        }
        room.max(PART_BYTES_MAX)
    }

    /// Begins to send a response under a new random id. Returns its first part, or `None` if there is no room.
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

    /// Whether the wanted part must wait for large values.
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

    /// The part that is wanted if it is the next one, and otherwise the newest again. `None` if the response is gone.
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

    /// Drops the responses whose receivers have stopped asking.
    pub(super) fn expire(&mut self, now: Time, is_pending: impl Fn(CallId) -> bool) {
        self.sending.retain(|_, it| now < it.deadline);
        self.receiving.retain(|call_id, _| is_pending(*call_id));
    }

    /// Adds a part to its response. A first part replaces what has come of another response.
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

    /// The next part, if this node has begun to send its response.
    pub(super) fn wanted(&self, call: PeerCall) -> Option<PartId> {
        self.receiving.get(&call.id).filter(|it| it.from == call.peer).map(|it| it.next)
    }
}

/// Encodes some chunks of a snapshot, each with its length. The snapshot is dropped after its last one. Fails if the first
/// needs large values that are not in memory.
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
    fn the_parts_of_two_executions_are_not_mixed_and_a_repeated_part_counts_once() {
        let mut sender = Parts::default();
        let mut receiver = Parts::default();
        let response = |byte| Bytes::from(vec![byte; 2 * PART_BYTES_MAX + 1]);
        let first = sender.send(CALL, 1, Time(9), response(1), None);
        let Received::More(old) = receive(&mut receiver, first) else { panic!() };
        // The request comes again, and the first part of the new response is lost.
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
