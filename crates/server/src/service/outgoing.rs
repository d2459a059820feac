//! What a watch is sent: the few bytes that are its own, and behind them events in the memory that
//! all who are told the same share.

use api::etcd::encoded_events::Response;
use bytes::{BufMut, Bytes, BytesMut};
use http::HeaderMap;
use http_body::Frame;
use prost::Message;
use std::convert::Infallible;
use std::mem;
use std::task::Poll;

/// Events that take no more than this are copied behind their head: a frame of
/// their own would cost more. What is small goes out together.
const COPIED_BYTES_MAX: usize = 1 << 10;
const TOGETHER_BYTES: usize = 8 << 10;

/// The messages of one stream that go out next.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    room: BytesMut,
    /// Events that go out behind them, as they are.
    behind: Bytes,
    end: End,
}

/// How far the end of a stream is.
#[derive(Debug, Default)]
enum End {
    #[default]
    NotYet,
    /// These are behind everything that was said.
    Trailers(HeaderMap),
    Over,
}

impl Outgoing {
    /// Whether one more message goes out together with those before it.
    pub(super) fn has_room(&self) -> bool {
        matches!(self.end, End::NotYet)
            && self.behind.is_empty()
            && self.room.len() < TOGETHER_BYTES
    }

    /// The stream ends behind what it has.
    pub(super) fn end(&mut self, trailers: HeaderMap) {
        self.end = End::Trailers(trailers);
    }

    /// A message: a flag, its length, and the response, whose events come last.
    pub(super) fn put(&mut self, response: Response) {
        let Response { head, events } = response;
        let bytes = head.encoded_len();
        // Larger than that is no page of ours.
        let length = u32::try_from(bytes + events.len()).unwrap_or(u32::MAX);
        self.room.reserve(5 + bytes);
        self.room.put_u8(0);
        self.room.put_u32(length);
        head.encode_raw(&mut self.room);
        if events.len() <= COPIED_BYTES_MAX {
            self.room.put_slice(&events);
        } else {
            self.behind = events;
        }
    }

    /// What the body of the answer goes on with.
    pub(super) fn next_frame(&mut self) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if !self.room.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(self.room.split().freeze()))));
        }
        if !self.behind.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(mem::take(&mut self.behind)))));
        }
        match mem::replace(&mut self.end, End::Over) {
            End::NotYet => {
                self.end = End::NotYet;
                Poll::Pending
            }
            End::Trailers(trailers) => Poll::Ready(Some(Ok(Frame::trailers(trailers)))),
            End::Over => Poll::Ready(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::trailers;
    use api::etcd::error::Status;
    use api::etcd::wire::etcdserverpb::WatchResponse;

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
    fn frames(outgoing: &mut Outgoing) -> Vec<Frame<Bytes>> {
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
    fn small_messages_go_out_together_and_large_events_as_they_are() {
        let mut outgoing = Outgoing::default();
        let (small, large) = (Bytes::from(vec![1; 20]), Bytes::from(vec![2; 5000]));
        let all = [(1, &small), (2, &small), (3, &large), (4, &large), (5, &small)];
        let all = all.map(|(id, events)| response(id, events));
        let mut pieces = Vec::new();
        for response in &all {
            if !outgoing.has_room() {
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
    fn the_end_says_how_it_came() {
        for (end, code) in [(trailers::ok(), "0"), (trailers::failed(&Status::NO_LEADER), "14")] {
            let mut outgoing = Outgoing::default();
            outgoing.put(response(1, &Bytes::new()));
            outgoing.end(end);
            assert!(!outgoing.has_room());
            let mut frames = frames(&mut outgoing);
            let trailers = frames.pop().unwrap().into_trailers().unwrap();
            assert_eq!(trailers["grpc-status"], code);
            assert_eq!(data(frames).concat(), message(&response(1, &Bytes::new())));
        }
    }
}
