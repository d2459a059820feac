//! Frames watch responses: a small prefix per watch, followed by encoded events that all recipients share.

use api::etcd::watch::encoded_events::Response;
use bytes::{BufMut, Bytes, BytesMut};
use http::HeaderMap;
use http_body::Frame;
use prost::Message;
use std::convert::Infallible;
use std::mem;
use std::task::Poll;

/// Events up to the first size are copied after their prefix, which is cheaper than a separate frame. Small messages
/// are batched up to the second.
const COPIED_BYTES_MAX: usize = 1 << 10;
const TOGETHER_BYTES: usize = 8 << 10;

/// The pending output of one watch stream.
#[derive(Debug, Default)]
pub(super) struct WatchOutput {
    buffer: BytesMut,
    /// Events sent after `buffer`, without copying.
    shared_events: Bytes,
    end: StreamEnd,
}

/// Progress of closing the stream.
#[derive(Debug, Default)]
enum StreamEnd {
    #[default]
    NotYet,
    /// Trailers to send after the pending output.
    Trailers(HeaderMap),
    Over,
}

impl WatchOutput {
    /// Whether another message can join the current batch.
    pub(super) fn has_capacity(&self) -> bool {
        matches!(self.end, StreamEnd::NotYet)
            && self.shared_events.is_empty()
            && self.buffer.len() < TOGETHER_BYTES
    }

    /// Ends the stream after the pending output.
    pub(super) fn end(&mut self, trailers: HeaderMap) {
        self.end = StreamEnd::Trailers(trailers);
    }

    /// Appends a message: flag, length and response, with its events last.
    pub(super) fn put(&mut self, response: Response) {
        let Response { head, events } = response;
        let bytes = head.encoded_len();
        // No event batch is that large.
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

    /// The next frame of the response body.
    pub(super) fn next_frame(&mut self) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if !self.buffer.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(self.buffer.split().freeze()))));
        }
        if !self.shared_events.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(mem::take(&mut self.shared_events)))));
        }
        match mem::replace(&mut self.end, StreamEnd::Over) {
            StreamEnd::NotYet => {
                self.end = StreamEnd::NotYet;
                Poll::Pending
            }
            StreamEnd::Trailers(trailers) => Poll::Ready(Some(Ok(Frame::trailers(trailers)))),
            StreamEnd::Over => Poll::Ready(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frontend::grpc::trailers;
    use api::etcd::error::Status;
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

    /// What comes out by now.
    fn frames(outgoing: &mut WatchOutput) -> Vec<Frame<Bytes>> {
        let next = || match outgoing.next_frame() {
            Poll::Ready(Some(Ok(frame))) => Some(frame),
            _ => None,
        };
        std::iter::from_fn(next).collect()
    }

    fn data(frames: Vec<Frame<Bytes>>) -> Vec<Bytes> {
        frames.into_iter().map(|frame| frame.into_data().unwrap()).collect()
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
                pieces.extend(data(frames(&mut outgoing)));
            }
            outgoing.put(response.clone());
        }
        pieces.extend(data(frames(&mut outgoing)));
        let wanted: Vec<u8> = all.iter().flat_map(message).collect();
        assert_eq!(pieces.concat(), wanted);
        assert_eq!(pieces.len(), 5, "three heads, the second with nothing but its own");
        for piece in [&pieces[1], &pieces[3]] {
            assert_eq!(piece.as_ptr(), large.as_ptr(), "shared, not copied");
        }
        assert!(frames(&mut outgoing).is_empty());
    }

    #[test]
    fn stream_ends_with_status_trailers_after_the_pending_data() {
        for (end, code) in [(trailers::ok(), "0"), (trailers::failed(&Status::NO_LEADER), "14")] {
            let mut outgoing = WatchOutput::default();
            outgoing.put(response(1, &Bytes::new()));
            outgoing.end(end);
            assert!(!outgoing.has_capacity());
            let mut frames = frames(&mut outgoing);
            let trailers = frames.pop().unwrap().into_trailers().unwrap();
            assert_eq!(trailers["grpc-status"], code);
            assert_eq!(data(frames).concat(), message(&response(1, &Bytes::new())));
        }
    }
}
