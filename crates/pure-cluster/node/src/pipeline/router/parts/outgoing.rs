//! Sends responses in parts.

use crate::disk::values::{Suspended, ValueLoad, ValueLoader};
use crate::peer::wire::{CallId, PartId, PeerCall, PeerMessage};
use crate::request::forwarding::PART_BYTES_MAX;
use crate::request::snapshot::Snapshot;
use crate::request::transit::{Reservation, Shortage, TransitBudget};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use any_model::stream::PartEncoder;
use base::codec::Writer;
use base::{NodeId, Time};
use bytes::Bytes;
use core::ops::ControlFlow;
use core::task::Poll;
use model::value::ValueNeeds;

/// The total size of the current parts of all scans that are being sent to one node. That node
/// holds a part of every shard of a range at once, so the parts shrink as the scans get more
/// numerous.
const SCAN_BYTES_PER_PEER: usize = PART_BYTES_MAX / 4 * 3;

/// The smallest target size of a part. A scan or snapshot always reserves at least this much.
const PART_BYTES_MIN: usize = 32 << 10;

/// The maximum number of snapshots being sent. Each keeps an old version of a state in memory.
const SNAPSHOTS_MAX: usize = 8;

/// A response to send.
#[derive(Debug)]
pub(crate) enum Payload {
    /// A complete response, whose memory is already reserved.
    Encoded(Bytes),
    /// The start of a response, and the source of the rest.
    Lazy(Vec<u8>, Source),
}

/// The part of a response that is encoded on demand.
#[derive(Debug)]
pub(crate) enum Source {
    Snapshot(Snapshot),
    Scan(PartEncoder),
}

/// The responses that are being sent in parts.
#[derive(Debug, Default)]
pub(crate) struct Outgoing(BTreeMap<PeerCall, Sending>);

#[derive(Debug)]
struct Sending {
    /// The most recently sent part, which may have to be retransmitted.
    part: (PartId, Bytes),
    rest: Bytes,
    /// Provides the bytes that follow `rest`.
    source: Option<Source>,
    /// The pending load of large values for the source's next part, and the size of that part.
    load: Option<(ValueLoad, usize)>,
    /// The memory for the bytes that the source has produced last.
    reserved: Reservation,
    /// The time by which the receiver will have given up.
    deadline: Time,
}

impl Outgoing {
    /// Starts sending a response under the random ID `response`, and returns its first part.
    pub(crate) fn send(
        &mut self,
        budget: &TransitBudget,
        call: PeerCall,
        response: u64,
        deadline: Time,
        payload: Payload,
    ) -> Result<PeerMessage, Shortage> {
        self.0.remove(&call);
        let mut reserved = budget.memory.nothing();
        let (mut rest, source) = match payload {
            Payload::Encoded(body) => (body, None),
            Payload::Lazy(_, Source::Snapshot(_)) if self.snapshots() >= SNAPSHOTS_MAX => {
                return Err(Shortage::Busy);
            }
            Payload::Lazy(mut head, mut source) => {
                // If values are missing, they are loaded when the second part is requested.
                let step = source.put_part(self.scan_part_bytes(call.peer), &mut head);
                let has_ended = step.is_ok_and(|it| it.is_break());
                // A response that fits in one message is not kept.
                if !has_ended || head.len() > PART_BYTES_MAX {
                    budget.resize(&mut reserved, head.len().max(PART_BYTES_MIN))?;
                }
                (exact(head), (!has_ended).then_some(source))
            }
        };
        let part = (PartId { response, number: 0 }, rest.split_to(rest.len().min(PART_BYTES_MAX)));
        self.0.insert(call, Sending { part, rest, source, load: None, reserved, deadline });
        self.current_part(call).ok_or(Shortage::Busy)
    }

    fn snapshots(&self) -> usize {
        self.0.values().filter(|it| matches!(it.source, Some(Source::Snapshot(_)))).count()
    }

    /// Returns the target size for the next part of a scan.
    fn scan_part_bytes(&self, peer: NodeId) -> usize {
        let of_peer = self.0.range(PeerCall { peer, id: CallId::default() }..);
        let of_peer = of_peer.take_while(|(call, _)| call.peer == peer);
        let scans = of_peer.filter(|(_, it)| matches!(it.source, Some(Source::Scan(_)))).count();
        (SCAN_BYTES_PER_PEER / scans.max(1)).max(PART_BYTES_MIN)
    }

    /// Keeps a response until at least `deadline`. Returns false if it no longer exists.
    pub(crate) fn keep_until(&mut self, call: PeerCall, deadline: Time) -> bool {
        self.0.get_mut(&call).map(|it| it.deadline = it.deadline.max(deadline)).is_some()
    }

    /// Returns true if the receiver has not requested a second part yet.
    pub(crate) fn is_at_first_part(&self, call: PeerCall) -> bool {
        self.0.get(&call).is_some_and(|it| it.part.0.number == 0)
    }

    /// Encodes the requested part if necessary. It is pending while its large values are loaded.
    pub(crate) fn prepare(
        &mut self,
        budget: &TransitBudget,
        call: PeerCall,
        wanted: PartId,
        values: &mut ValueLoader,
    ) -> Poll<Result<(), Shortage>> {
        let scan_bytes = self.scan_part_bytes(call.peer);
        let is_next = |it: &&mut Sending| it.rest.is_empty() && wanted == it.part.0.next();
        let Some(sending) = self.0.get_mut(&call).filter(is_next) else {
            return Poll::Ready(Ok(()));
        };
        let Some(source) = &mut sending.source else { return Poll::Ready(Ok(())) };
        let scan_bytes = match &sending.load {
            Some((load, _)) if !values.has_ended(load) => return Poll::Pending,
            Some((_, bytes)) => *bytes,
            None => scan_bytes,
        };
        let mut bytes = Vec::new();
        match source.put_part(scan_bytes, &mut bytes) {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => sending.source = None,
            Err(needs) => {
                sending.load =
                    Some((values.load(needs, Suspended::Part(call, wanted)), scan_bytes));
                return Poll::Pending;
            }
        }
        sending.load = None;
        sending.rest = exact(bytes);
        Poll::Ready(budget.resize(&mut sending.reserved, sending.rest.len().max(PART_BYTES_MIN)))
    }

    /// Drops a response that cannot be continued.
    pub(crate) fn abandon(&mut self, call: PeerCall) {
        self.0.remove(&call);
    }

    /// Returns the requested part if it is the next one, and otherwise retransmits the most recent
    /// part. Returns `None` if the response no longer exists.
    pub(crate) fn part(&mut self, call: PeerCall, wanted: PartId) -> Option<PeerMessage> {
        let Sending { part, rest, .. } = self.0.get_mut(&call)?;
        if wanted == part.0.next() {
            *part = (wanted, rest.split_to(rest.len().min(PART_BYTES_MAX)));
        }
        self.current_part(call)
    }

    /// Returns the most recent part, and drops the response if that is its last.
    pub(crate) fn current_part(&mut self, call: PeerCall) -> Option<PeerMessage> {
        let Sending { part, rest, source, .. } = self.0.get(&call)?;
        let (part, body) = part.clone();
        let is_last = rest.is_empty() && source.is_none();
        if is_last {
            self.0.remove(&call);
        }
        Some(PeerMessage::ResponsePart { call_id: call.id, part, is_last, body })
    }

    /// Drops the responses whose receivers have given up.
    pub(crate) fn expire(&mut self, now: Time) {
        self.0.retain(|_, it| now < it.deadline);
    }
}

/// Converts a buffer without keeping its spare capacity, for which no memory is reserved.
fn exact(bytes: Vec<u8>) -> Bytes {
    bytes.into_boxed_slice().into()
}

impl Source {
    /// Appends the next part, and breaks after the last one. Fails without appending anything if
    /// large values are not in memory.
    fn put_part(
        &mut self,
        scan_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<ControlFlow<()>, ValueNeeds> {
        match self {
            Self::Scan(encoder) => encoder.put_part(scan_bytes, out),
            Self::Snapshot(snapshot) => put_chunks(snapshot, out),
        }
    }
}

/// Appends the next few chunks of a snapshot, each prefixed with its length.
fn put_chunks(snapshot: &mut Snapshot, out: &mut Vec<u8>) -> Result<ControlFlow<()>, ValueNeeds> {
    let start = out.len();
    while out.len() < PART_BYTES_MAX / 4 {
        let needs = snapshot.needs();
        if !needs.is_met() {
            return if out.len() == start { Err(needs) } else { Ok(ControlFlow::Continue(())) };
        }
        let Some(chunk) = snapshot.next_chunk() else { return Ok(ControlFlow::Break(())) };
        out.put_bytes(&chunk);
    }
    Ok(ControlFlow::Continue(()))
}
