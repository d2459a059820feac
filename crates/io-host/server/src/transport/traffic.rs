//! The state that a client's socket shares with the task that serves it: how much has moved, and whether to read on.
//!
//! The HTTP/2 library accepts calls even while it cannot write their responses. The socket therefore stops reading
//! when too many calls have arrived since the output was last drained.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The headers and the error text of a response, at most.
const RESPONSE_HEAD_BYTES: usize = 1 << 10;

/// Calls after which reading pauses, with and without a known caller.
const CALLS_MAX: usize = 1024;
const UNAUTHENTICATED_CALLS_MAX: usize = 16;

/// The traffic of one connection. Only its task changes it.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    read: AtomicUsize,
    written: AtomicUsize,
    /// The last write had to wait for the client.
    blocked: AtomicBool,
    /// An estimate of the response heads that wait behind a blocked write, in bytes.
    backlog: AtomicUsize,
    paused: AtomicBool,
    identified: AtomicBool,
    /// The socket collects output instead of writing it.
    corked: AtomicBool,
    /// It has collected some.
    collected: AtomicBool,
}

impl Traffic {
    /// Bytes read so far.
    pub(crate) fn read(&self) -> usize {
        self.read.load(Relaxed)
    }

    /// Bytes written so far.
    pub(crate) fn written(&self) -> usize {
        self.written.load(Relaxed)
    }

    /// Whether output waits for the client to read from its socket.
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked.load(Relaxed)
    }

    /// Whether the connection has had an authenticated caller.
    pub(crate) fn is_identified(&self) -> bool {
        self.identified.load(Relaxed)
    }

    pub(crate) fn identify(&self) {
        self.identified.store(true, Relaxed);
    }

    /// Makes the socket collect output until [`Traffic::uncork`]. The HTTP/2 library flushes after every frame of 256
    /// bytes or more, which would cost a system call for each response. Nothing is collected for an unauthenticated caller, or for a
    /// client that does not read.
    pub(crate) fn cork(&self) {
        self.corked.store(self.is_identified() && !self.is_blocked(), Relaxed);
    }

    /// Returns whether the socket has collected output, and needs a flush.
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

    /// Records a read that began so many calls.
    pub(crate) fn on_read(&self, bytes: usize, calls: usize) {
        self.read.store(self.read().wrapping_add(bytes), Relaxed);
        self.backlog.store(self.backlog.load(Relaxed) + calls * RESPONSE_HEAD_BYTES, Relaxed);
    }

    /// Records a write or a flush; `None` if it has to wait.
    pub(crate) fn on_write(&self, bytes: Option<usize>) {
        self.blocked.store(bytes.is_none(), Relaxed);
        let bytes = bytes.unwrap_or_default();
        self.written.store(self.written().wrapping_add(bytes), Relaxed);
        self.backlog.store(self.backlog.load(Relaxed).saturating_sub(bytes), Relaxed);
    }

    /// Pauses reading if the backlog is too long, and returns whether it did.
    pub(crate) fn maybe_pause(&self) -> bool {
        let pauses = self.is_backlog_full();
        self.paused.store(pauses, Relaxed);
        pauses
    }

    /// Ends a turn of the connection. Returns whether reading was paused and can resume.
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
