//! Tracks in-flight calls by stream ID.

use super::frame::HIGHEST;
use crate::load::stats::recorder::Kind;
use bytes::Bytes;
use std::collections::VecDeque;
use std::time::Instant;

/// The per-call context that the worker needs when the response arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CallInfo {
    pub(crate) kind: Kind,
    pub(crate) key: u64,
    /// The scheduled start time, which latency is measured from.
    pub(crate) due: Instant,
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) info: CallInfo,
    pub(crate) stage: Stage,
    /// The response body received so far. The buffer is reused by later calls.
    pub(crate) body: Vec<u8>,
    /// The unsent part of the request.
    pub(crate) rest: Bytes,
    pub(crate) sent: bool,
    /// The stream's send window. A SETTINGS frame can make it negative.
    pub(crate) window: i64,
}

/// The part of the response that is expected next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    Head,
    Body,
}

/// The state of a stream (RFC 9113, section 5.1).
#[derive(Debug)]
pub(crate) enum Found<'a> {
    Open(&'a mut Call),
    Closed,
    Idle,
}

/// The ring entry for a closed stream.
const NONE: u32 = u32::MAX;

/// The set of in-flight calls. Client stream IDs are consecutive odd numbers, so a ring buffer that
/// starts at the oldest open call can map each ID to a slab index.
#[derive(Debug)]
pub(crate) struct Calls {
    slab: Vec<Call>,
    free: Vec<u32>,
    ring: VecDeque<u32>,
    /// The stream ID of the first ring entry.
    first: u32,
}

impl Calls {
    pub(crate) fn new() -> Self {
        Self { slab: Vec::new(), free: Vec::new(), ring: VecDeque::new(), first: 1 }
    }

    pub(crate) fn len(&self) -> usize {
        self.slab.len() - self.free.len()
    }

    /// Returns the next stream ID, or `None` if the IDs are exhausted.
    pub(crate) fn next(&self) -> Option<u32> {
        let used = u32::try_from(self.ring.len()).ok()?.checked_mul(2)?;
        self.first.checked_add(used).filter(|next| *next <= HIGHEST)
    }

    /// Opens a call on the next stream.
    pub(crate) fn open(&mut self, info: CallInfo, rest: Bytes, window: i64) -> &mut Call {
        let at = match self.free.pop() {
            Some(at) => at as usize,
            None => {
                self.slab.push(Call {
                    info,
                    stage: Stage::Head,
                    body: Vec::new(),
                    rest: Bytes::new(),
                    sent: false,
                    window,
                });
                self.slab.len() - 1
            }
        };
        self.ring.push_back(u32::try_from(at).unwrap_or(NONE));
        let call = self.slab.get_mut(at).expect("slab index should be valid");
        call.info = info;
        call.stage = Stage::Head;
        call.sent = false;
        call.rest = rest;
        call.window = window;
        call.body.clear();
        call
    }

    fn place(&self, stream: u32) -> Option<usize> {
        usize::try_from(stream.checked_sub(self.first)? / 2).ok()
    }

    pub(crate) fn find(&mut self, stream: u32) -> Found<'_> {
        // Even IDs are reserved for the server, which is not allowed to open streams.
        if stream.is_multiple_of(2) {
            return Found::Idle;
        }
        let Some(place) = self.place(stream) else { return Found::Closed };
        match self.ring.get(place) {
            None => Found::Idle,
            Some(&NONE) => Found::Closed,
            Some(&at) => match self.slab.get_mut(at as usize) {
                Some(call) => Found::Open(call),
                None => Found::Closed,
            },
        }
    }

    /// Closes a call and returns it.
    pub(crate) fn close(&mut self, stream: u32) -> Option<&mut Call> {
        let place = self.place(stream)?;
        let entry = self.ring.get_mut(place).filter(|entry| **entry != NONE)?;
        let at = std::mem::replace(entry, NONE);
        while self.ring.front() == Some(&NONE) {
            let _ = self.ring.pop_front();
            self.first += 2;
        }
        self.free.push(at);
        let call = self.slab.get_mut(at as usize)?;
        call.rest = Bytes::new();
        Some(call)
    }

    /// Returns the IDs of all open streams, oldest first.
    pub(crate) fn streams(&self) -> impl Iterator<Item = u32> + '_ {
        let numbers = (self.first..).step_by(2);
        self.ring.iter().zip(numbers).filter(|(at, _)| **at != NONE).map(|(_, stream)| stream)
    }

    /// Adjusts the send window of every stream.
    pub(crate) fn widen(&mut self, by: i64) {
        self.slab.iter_mut().for_each(|call| call.window = call.window.saturating_add(by));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_stream_id_is_allocated_after_the_highest() {
        let info = CallInfo { kind: Kind::Put, key: 0, due: Instant::now() };
        let mut calls = Calls::new();
        calls.first = HIGHEST - 2;
        let _ = calls.open(info, Bytes::new(), 0);
        assert_eq!(calls.next(), Some(HIGHEST));
        let _ = calls.open(info, Bytes::new(), 0);
        assert_eq!(calls.next(), None);
        assert_eq!(calls.streams().collect::<Vec<u32>>(), [HIGHEST - 2, HIGHEST]);
        for stream in [HIGHEST, HIGHEST - 2] {
            assert!(matches!(calls.find(stream), Found::Open(_)));
            assert!(calls.close(stream).is_some() && calls.close(stream).is_none());
            assert!(matches!(calls.find(stream), Found::Closed));
        }
        assert_eq!((calls.len(), calls.next()), (0, None));
    }

    #[test]
    fn long_running_call_does_not_block_slot_reuse() {
        let info = CallInfo { kind: Kind::Put, key: 0, due: Instant::now() };
        let mut calls = Calls::new();
        let _ = calls.open(info, Bytes::new(), 0);
        for stream in (3..4001).step_by(2) {
            assert_eq!(calls.next(), Some(stream));
            let _ = calls.open(info, Bytes::new(), 0);
            assert!(calls.close(stream).is_some());
        }
        // The slab is reused; only the ring grows.
        assert_eq!((calls.len(), calls.slab.len(), calls.ring.len()), (1, 2, 2000));
        assert!(calls.close(1).is_some());
        assert_eq!((calls.len(), calls.ring.len(), calls.first), (0, 0, 4001));
    }
}
