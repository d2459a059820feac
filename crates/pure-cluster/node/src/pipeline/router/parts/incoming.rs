//! Reassembles the responses that are decoded in one piece.

use crate::peer::wire::{CallId, PartId, PeerCall};
use crate::request::forwarding::{RESPONSE_BYTES_MAX, memory_to_decode};
use crate::request::transit::{Reservation, Shortage, TransitBudget};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::NodeId;
use bytes::Bytes;

/// The responses that are being reassembled.
#[derive(Debug, Default)]
pub(crate) struct Incoming(BTreeMap<CallId, Receiving>);

#[derive(Debug)]
struct Receiving {
    from: NodeId,
    next: PartId,
    /// The parts so far. A single growing buffer would briefly need three times their size.
    parts: Vec<Vec<u8>>,
    bytes: usize,
    reserved: Reservation,
}

/// The result of receiving a part.
#[derive(Debug)]
pub(crate) enum Received {
    /// The part is a duplicate, or belongs to a response that has been superseded.
    Ignored,
    /// The next part must be requested.
    More(PartId),
    /// The complete response, whose memory stays reserved until it is dropped.
    Whole(Bytes),
    Dropped(Shortage),
}

impl Incoming {
    /// Appends a part to its response. The first part of a new response discards any partial
    /// response to the same call.
    pub(crate) fn receive(
        &mut self,
        budget: &TransitBudget,
        call: PeerCall,
        part: PartId,
        is_last: bool,
        body: &[u8],
    ) -> Received {
        if part.number == 0
            && self.0.get(&call.id).is_none_or(|it| it.next.response != part.response)
        {
            let reserved = budget.memory.nothing();
            let new =
                Receiving { from: call.peer, next: part, parts: Vec::new(), bytes: 0, reserved };
            self.0.insert(call.id, new);
        }
        if self.wanted(call) != Some(part) {
            return Received::Ignored;
        }
        let Some(mut receiving) = self.0.remove(&call.id) else { return Received::Ignored };
        if let Err(shortage) = receiving.append(budget, body, is_last) {
            return Received::Dropped(shortage);
        }
        if is_last {
            return Received::Whole(receiving.finish());
        }
        self.0.insert(call.id, Receiving { next: part.next(), ..receiving });
        Received::More(part.next())
    }

    /// Returns the next part to request, if the peer has started sending its response.
    pub(crate) fn wanted(&self, call: PeerCall) -> Option<PartId> {
        self.0.get(&call.id).filter(|it| it.from == call.peer).map(|it| it.next)
    }

    /// Drops the responses whose calls are no longer pending.
    pub(crate) fn expire(&mut self, is_pending: impl Fn(CallId) -> bool) {
        self.0.retain(|call_id, _| is_pending(*call_id));
    }
}

impl Receiving {
    fn append(
        &mut self,
        budget: &TransitBudget,
        body: &[u8],
        is_last: bool,
    ) -> Result<(), Shortage> {
        self.bytes += body.len();
        let first = self.parts.first().map_or(body, Vec::as_slice);
        let to_decode = memory_to_decode(first.first().copied().unwrap_or_default(), self.bytes);
        if self.bytes > RESPONSE_BYTES_MAX || to_decode > budget.lone_bytes_max() {
            return Err(Shortage::TooLarge);
        }
        budget.resize(&mut self.reserved, if is_last { to_decode } else { self.bytes })?;
        self.parts.push(body.into());
        Ok(())
    }

    fn finish(self) -> Bytes {
        let mut whole = Vec::with_capacity(self.bytes);
        self.parts.into_iter().for_each(|part| whole.extend_from_slice(&part));
        self.reserved.attach(whole.into())
    }
}
