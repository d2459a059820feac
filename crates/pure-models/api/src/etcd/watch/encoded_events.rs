//! Encodes watch events once for all watches that receive them. Only the short response prefix is
//! encoded per watch.

use crate::etcd::header::pair;
use crate::etcd::watch::fragment;
use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use bytes::{Buf, BufMut, Bytes};
use core::ops::Deref;
use etcd::{Change, Changes};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message, encoding};
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::{self, event::EventType};

/// The protobuf field number of a response's events. It is the highest field number in the message.
const EVENTS: u32 = 11;

/// The events of several revisions, encoded as the tail of a response. Slices share the same
/// buffer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EncodedEvents {
    bytes: Bytes,
    /// The revisions that have events in ascending order, each with the end offset of its events.
    ends: Box<[(Revision, usize)]>,
}

impl EncodedEvents {
    /// Encodes changes that have already been filtered.
    #[must_use]
    pub fn new(changes: &[Changes]) -> Self {
        let non_empty = changes.iter().filter(|changes| !changes.changes.is_empty());
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        for Changes { revision, changes } in non_empty {
            let events = changes.iter().map(event);
            events.for_each(|event| encoding::message::encode(EVENTS, &event, &mut bytes));
            ends.push((*revision, bytes.len()));
        }
        // The buffer lives as long as the slowest watch needs it, so release spare capacity.
        bytes.shrink_to_fit();
        Self { bytes: bytes.into(), ends: ends.into() }
    }

    /// Returns the newest revision that has events.
    #[must_use]
    pub fn last(&self) -> Option<Revision> {
        self.ends.last().map(|(revision, _)| *revision)
    }

    /// Returns the number of revisions with events, starting at `from`.
    #[must_use]
    pub fn count(&self, from: Revision) -> usize {
        self.ends.len() - self.position(from)
    }

    /// Returns the encoded events of all revisions starting at `from`.
    #[must_use]
    pub fn since(&self, from: Revision) -> Bytes {
        self.bytes.slice(self.start(self.position(from))..)
    }

    /// Iterates over the encoded events of each revision, starting at `from`.
    pub fn per_revision(&self, from: Revision) -> impl Iterator<Item = (Revision, Bytes)> + '_ {
        let ends = self.ends.iter().enumerate().skip(self.position(from));
        ends.map(|(at, (revision, end))| (*revision, self.bytes.slice(self.start(at)..*end)))
    }

    fn position(&self, from: Revision) -> usize {
        self.ends.partition_point(|(revision, _)| *revision < from)
    }

    fn start(&self, at: usize) -> usize {
        let before = at.checked_sub(1).and_then(|before| self.ends.get(before));
        before.map_or(0, |(_, end)| *end)
    }
}

/// A watch response, consisting of per-watch fields and shared, pre-encoded events.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Response {
    /// All fields except the events.
    pub head: WatchResponse,
    /// The encoded events, which come last in the response.
    pub events: Bytes,
}

impl Response {
    /// Splits a large response into fragments.
    pub(super) fn split(self) -> Vec<Self> {
        if self.encoded_len() <= fragment::PART_BYTES_MAX {
            return vec![self];
        }
        match WatchResponse::decode(Bytes::from(self.encode_to_vec())) {
            Ok(whole) => {
                let parts = fragment::split(whole, fragment::PART_BYTES_MAX);
                parts.into_iter().map(Self::from).collect()
            }
            Err(_) => vec![self],
        }
    }
}

impl From<WatchResponse> for Response {
    fn from(head: WatchResponse) -> Self {
        Self { head, events: Bytes::new() }
    }
}

impl Deref for Response {
    type Target = WatchResponse;

    fn deref(&self) -> &WatchResponse {
        &self.head
    }
}

/// The encoding is identical to that of a regular response, because the events have the highest
/// field number.
impl Message for Response {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.head.encode_raw(buffer);
        buffer.put_slice(&self.events);
    }

    fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events.len()
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.head.merge_field(tag, wire_type, buffer, context)
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Converts a change to an etcd event.
fn event(change: &Change) -> mvccpb::Event {
    let mut kv = pair(change.kv.clone().into());
    if change.deleted {
        kv = mvccpb::KeyValue { key: kv.key, mod_revision: kv.mod_revision, ..Default::default() };
    }
    let kind = if change.deleted { EventType::Delete } else { EventType::Put };
    let previous = change.previous.clone().map(|kv| pair(kv.into()));
    mvccpb::Event { r#type: kind.into(), kv: Some(kv), prev_kv: previous }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd::KeyValue;

    fn changes(revision: u64, deleted: bool) -> Changes {
        let kv = KeyValue {
            key: Bytes::from_static(b"k"),
            create: Revision(2),
            modified: Revision(revision),
            version: 4,
            lease: 6,
            value: Bytes::from_static(b"v"),
            extension: Bytes::new(),
        };
        let change = Change { kv: kv.into(), deleted, previous: None };
        Changes { revision: Revision(revision), changes: vec![change].into() }
    }

    fn revisions(events: Bytes) -> Vec<i64> {
        let whole = WatchResponse::decode(events).unwrap();
        whole.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision).collect()
    }

    #[test]
    fn pre_encoded_events_match_the_encoding_of_a_whole_response() {
        let head = WatchResponse { watch_id: 300, fragment: true, ..WatchResponse::default() };
        let encoded = EncodedEvents::new(&[changes(7, false), changes(9, true)]);
        let response = Response { head, events: encoded.since(Revision(0)) };
        let bytes = response.encode_to_vec();
        assert_eq!(bytes.len(), response.encoded_len());
        let whole = WatchResponse::decode(&bytes[..]).unwrap();
        assert_eq!(revisions(response.events), [7, 9]);
        assert_eq!((whole.watch_id, whole.fragment), (300, true));
        assert_eq!(whole.encode_to_vec(), bytes);
        assert_eq!(Response::decode(&bytes[..]).unwrap().head, whole);
    }

    #[test]
    fn since_returns_whole_revisions_from_the_given_one() {
        let nothing = Changes { revision: Revision(8), changes: Vec::new().into() };
        let encoded = EncodedEvents::new(&[changes(7, false), nothing, changes(9, true)]);
        assert_eq!(encoded.last(), Some(Revision(9)));
        let table: [(u64, &[i64]); 5] =
            [(0, &[7, 9]), (7, &[7, 9]), (8, &[9]), (9, &[9]), (10, &[])];
        for (from, wanted) in table {
            let from = Revision(from);
            assert_eq!(encoded.count(from), wanted.len(), "{from:?}");
            assert_eq!(revisions(encoded.since(from)), wanted, "{from:?}");
            let per_revision = encoded.per_revision(from).flat_map(|(_, events)| revisions(events));
            assert_eq!(per_revision.collect::<Vec<_>>(), wanted, "{from:?}");
        }
    }

    #[test]
    fn revision_without_changes_encodes_to_nothing() {
        let none = Changes { revision: Revision(3), changes: Vec::new().into() };
        assert_eq!(EncodedEvents::new(&[none]), EncodedEvents::default());
    }
}
