//! Frames watch responses: a small prefix per watch, followed by encoded events that all recipients
//! share.

use api::etcd::error::Status;
use api::etcd::watch::encoded_events::Response;
use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use std::mem;
use std::task::Poll;

/// Events up to `COPIED_BYTES_MAX` are copied in after their prefix, which is cheaper than sending
/// a separate frame. Small messages are batched up to `TOGETHER_BYTES`.
const COPIED_BYTES_MAX: usize = 1 << 10;
const TOGETHER_BYTES: usize = 8 << 10;

/// The pending output of one watch stream.
#[derive(Debug, Default)]
pub(super) struct WatchOutput {
    buffer: BytesMut,
    /// Encoded events that are sent after `buffer`, without copying.
    shared_events: Bytes,
    /// An error that ends the stream once the pending output has been sent.
    failure: Option<Status>,
}

impl WatchOutput {
    /// Returns true if another message can be added to the current batch.
    pub(super) fn has_capacity(&self) -> bool {
        self.failure.is_none()
            && self.shared_events.is_empty()
            && self.buffer.len() < TOGETHER_BYTES
    }

    /// Ends the stream after the pending output.
    pub(super) fn end(&mut self, why: Status) {
        self.failure = Some(why);
    }

    /// Appends a gRPC message: the compression flag, the length, and the response with its events
    /// last.
    pub(super) fn put(&mut self, response: Response) {
        let Response { head, events } = response;
        let bytes = head.encoded_len();
        // An event batch never exceeds `u32::MAX` bytes.
        let length = u32::try_from(bytes + events.len()).unwrap_or(u32::MAX);
        self.buffer.reserve(5 + bytes);
        self.buffer.put_u8(0);
        self.buffer.put_u32(length);
        head.encode_raw(&mut self.buffer);
        if events.len() <= COPIED_BYTES_MAX {
            self.buffer.put_slice(&events);
        } else {
            self.shared_events = events;
        }
    }

    /// Returns the next frame of the response body.
    pub(super) fn next_frame(&mut self) -> Poll<Result<Bytes, Status>> {
        if !self.buffer.is_empty() {
            return Poll::Ready(Ok(self.buffer.split().freeze()));
        }
        if !self.shared_events.is_empty() {
            return Poll::Ready(Ok(mem::take(&mut self.shared_events)));
        }
        self.failure.clone().map_or(Poll::Pending, |why| Poll::Ready(Err(why)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::WatchResponse;

    fn response(id: i64, events: &Bytes) -> Response {
        let head = WatchResponse { watch_id: id, ..WatchResponse::default() };
        Response { head, events: events.clone() }
    }

    fn message(response: &Response) -> Vec<u8> {
        let body = response.encode_to_vec();
        let length = u32::try_from(body.len()).unwrap().to_be_bytes();
        [&[0], &length[..], &body].concat()
    }

    /// Drains the frames that are ready.
    fn frames(outgoing: &mut WatchOutput) -> Vec<Bytes> {
        let next = || match outgoing.next_frame() {
            Poll::Ready(Ok(frame)) => Some(frame),
            _ => None,
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn small_responses_are_coalesced_and_large_events_are_not_copied() {
        let mut outgoing = WatchOutput::default();
        let small = Bytes::from(vec![1; 20]);
        let large = Bytes::from(vec![2; 5000]);
        let all = [(1, &small), (2, &small), (3, &large), (4, &large), (5, &small)];
        let all = all.map(|(id, events)| response(id, events));
        let mut pieces = Vec::new();
        for response in &all {
            if !outgoing.has_capacity() {
                pieces.extend(frames(&mut outgoing));
            }
            outgoing.put(response.clone());
        }
        pieces.extend(frames(&mut outgoing));
        let wanted: Vec<u8> = all.iter().flat_map(message).collect();
        assert_eq!(pieces.concat(), wanted);
        assert_eq!(pieces.len(), 5, "expected three buffers and two shared event batches");
        for piece in [&pieces[1], &pieces[3]] {
            assert_eq!(piece.as_ptr(), large.as_ptr(), "shared, not copied");
        }
        assert!(frames(&mut outgoing).is_empty());
    }

    #[test]
    fn stream_ends_with_its_status_after_the_pending_data() {
        let mut outgoing = WatchOutput::default();
        outgoing.put(response(1, &Bytes::new()));
        outgoing.end(Status::NO_LEADER);
        assert!(!outgoing.has_capacity());
        assert_eq!(frames(&mut outgoing).concat(), message(&response(1, &Bytes::new())));
        assert_eq!(outgoing.next_frame(), Poll::Ready(Err(Status::NO_LEADER)));
    }
}
