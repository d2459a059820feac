//! The send buffer and connection-level flow control.

use super::calls::{Call, Calls, Found};
use super::frame::{END_STREAM, HIGHEST, Kind, put_head};
use std::collections::VecDeque;

/// The number of unwritten bytes above which no more request bodies are buffered.
const FULL: usize = 256 << 10;
/// The hard limit on the buffer size. It can only be reached if the server keeps sending pings or
/// settings without reading our responses.
const BUFFER_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) bytes: Vec<u8>,
    written: usize,
    /// The connection's send window.
    window: i64,
    /// The maximum frame size.
    pub(crate) frame: usize,
    /// The streams whose request bodies have not been fully buffered.
    waiting: VecDeque<u32>,
}

/// The reason why buffering of a request body stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stopped {
    Done,
    /// The stream's window is exhausted, but other streams may continue.
    Stream,
    All,
}

impl Outbox {
    pub(crate) fn new(window: u32, frame: usize) -> Self {
        let bytes = Vec::new();
        let waiting = VecDeque::new();
        Self { bytes, written: 0, window: window.into(), frame, waiting }
    }

    pub(crate) fn pending(&self) -> &[u8] {
        self.bytes.get(self.written..).unwrap_or_default()
    }

    pub(crate) fn wrote(&mut self, count: usize) {
        self.written += count;
        if self.written >= self.bytes.len() {
            self.bytes.clear();
            self.written = 0;
        } else if self.written >= FULL {
            let _ = self.bytes.drain(..self.written);
            self.written = 0;
        }
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.bytes.len() > BUFFER_MAX
    }

    /// Increases the connection's send window. Returns false on overflow.
    pub(crate) fn widen(&mut self, by: u32) -> bool {
        self.window += i64::from(by);
        self.window <= i64::from(HIGHEST)
    }

    /// Buffers as much of a request body as flow control allows.
    pub(crate) fn send(&mut self, stream: u32, call: &mut Call) {
        if !self.waiting.is_empty() || self.put(stream, call) != Stopped::Done {
            self.waiting.push_back(stream);
        }
    }

    /// Resumes buffering the request bodies that were blocked.
    pub(crate) fn resume(&mut self, calls: &mut Calls) {
        for _ in 0..self.waiting.len() {
            let Some(stream) = self.waiting.pop_front() else { return };
            let Found::Open(call) = calls.find(stream) else { continue };
            match self.put(stream, call) {
                Stopped::Done => {}
                Stopped::Stream => self.waiting.push_back(stream),
                Stopped::All => {
                    self.waiting.push_front(stream);
                    return;
                }
            }
        }
    }

    fn put(&mut self, stream: u32, call: &mut Call) -> Stopped {
        loop {
            let wanted = call.rest.len().min(self.frame);
            let allowed = usize::try_from(self.window.min(call.window)).unwrap_or_default();
            let length = wanted.min(allowed);
            if length == 0 && wanted > 0 {
                return if self.window > 0 { Stopped::Stream } else { Stopped::All };
            }
            if self.bytes.len() - self.written > FULL {
                return Stopped::All;
            }
            let piece = call.rest.split_to(length);
            call.sent = call.rest.is_empty();
            let flags = if call.sent { END_STREAM } else { 0 };
            put_head(&mut self.bytes, Kind::Data, flags, stream, length);
            self.bytes.extend_from_slice(&piece);
            let length = i64::try_from(length).unwrap_or(i64::MAX);
            self.window -= length;
            call.window -= length;
            if call.sent {
                return Stopped::Done;
            }
        }
    }
}
