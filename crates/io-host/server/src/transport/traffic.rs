//! State shared between a client's socket and the task that serves it: the bytes transferred, and
//! whether reading is paused.
//!
//! The HTTP/2 library accepts calls even while it cannot write their responses. The socket
//! therefore stops reading when too many calls have arrived since the output was last drained.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// An upper bound on the size of a response's headers and error message.
const RESPONSE_HEAD_BYTES: usize = 1 << 10;

/// The number of backlogged calls at which reading pauses, for authenticated and unauthenticated
/// connections.
const CALLS_MAX: usize = 1024;
const UNAUTHENTICATED_CALLS_MAX: usize = 16;

/// The traffic counters of one connection. Only the connection's own task modifies them.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    read: AtomicUsize,
    written: AtomicUsize,
    /// True if the last write would have blocked.
    blocked: AtomicBool,
    /// The estimated size of the response headers queued behind a blocked write, in bytes.
    backlog: AtomicUsize,
    paused: AtomicBool,
    identified: AtomicBool,
    /// True while the socket buffers output instead of writing it.
    corked: AtomicBool,
    /// True if the socket has buffered output since it was corked.
    collected: AtomicBool,
}

impl Traffic {
    /// Returns the number of bytes read so far.
    pub(crate) fn read(&self) -> usize {
        self.read.load(Relaxed)
    }

    /// Returns the number of bytes written so far.
    pub(crate) fn written(&self) -> usize {
        self.written.load(Relaxed)
    }

    /// Returns true if output is blocked because the client is not reading.
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked.load(Relaxed)
    }

    /// Returns true if the connection has had an authenticated caller.
    pub(crate) fn is_identified(&self) -> bool {
        self.identified.load(Relaxed)
    }

    pub(crate) fn identify(&self) {
        self.identified.store(true, Relaxed);
    }

    /// Makes the socket buffer its output until [`Traffic::uncork`].
    ///
    /// The HTTP/2 library flushes after every frame of 256 bytes or more, which would cost one
    /// system call per response. Nothing is buffered for an unauthenticated caller, or for a client
    /// that is not reading.
    pub(crate) fn cork(&self) {
        self.corked.store(self.is_identified() && !self.is_blocked(), Relaxed);
    }

    /// Stops buffering. Returns true if the socket has buffered output that needs a flush.
    pub(crate) fn uncork(&self) -> bool {
        self.corked.store(false, Relaxed);
        self.collected.swap(false, Relaxed)
    }

    pub(crate) fn is_corked(&self) -> bool {
        self.corked.load(Relaxed)
    }

    pub(crate) fn on_collected(&self) {
        self.collected.store(true, Relaxed);
    }

    /// Records a read of `bytes` bytes that started `calls` calls.
    pub(crate) fn on_read(&self, bytes: usize, calls: usize) {
        self.read.store(self.read().wrapping_add(bytes), Relaxed);
        self.backlog.store(self.backlog.load(Relaxed) + calls * RESPONSE_HEAD_BYTES, Relaxed);
    }

    /// Records a write or flush. `bytes` is `None` if it would have blocked.
    pub(crate) fn on_write(&self, bytes: Option<usize>) {
        self.blocked.store(bytes.is_none(), Relaxed);
        let bytes = bytes.unwrap_or_default();
        self.written.store(self.written().wrapping_add(bytes), Relaxed);
        self.backlog.store(self.backlog.load(Relaxed).saturating_sub(bytes), Relaxed);
    }

    /// Pauses reading if the backlog is too long. Returns true if reading is paused.
    pub(crate) fn maybe_pause(&self) -> bool {
        let pauses = self.is_backlog_full();
        self.paused.store(pauses, Relaxed);
        pauses
    }

    /// Called at the end of each poll of the connection. Returns true if reading was paused and can
    /// now resume.
    pub(crate) fn maybe_resume(&self) -> bool {
        if !self.is_blocked() {
            self.backlog.store(0, Relaxed);
        }
        self.paused.load(Relaxed) && !self.is_backlog_full() && self.paused.swap(false, Relaxed)
    }

    fn is_backlog_full(&self) -> bool {
        let calls = if self.is_identified() { CALLS_MAX } else { UNAUTHENTICATED_CALLS_MAX };
        self.backlog.load(Relaxed) > calls * RESPONSE_HEAD_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_pauses_while_writes_are_blocked_and_many_calls_are_pending() {
        let traffic = Traffic::default();
        traffic.on_write(None);
        traffic.on_read(1000, UNAUTHENTICATED_CALLS_MAX + 1);
        assert!(traffic.maybe_pause() && !traffic.maybe_resume());
        traffic.identify();
        assert!(traffic.maybe_resume());
        traffic.on_read(1000, CALLS_MAX);
        assert!(traffic.maybe_pause() && !traffic.maybe_resume());
        traffic.on_write(Some(0));
        assert!(traffic.maybe_resume() && !traffic.maybe_pause());
    }
}
