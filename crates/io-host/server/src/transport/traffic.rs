//! State shared between a client's socket and the task that serves it: the bytes transferred, the
//! memory held, and whether reading is paused.

use ingress::http2::authority::Seen;
use ingress::http2::{CALL_STATE_BYTES, ReadPacer};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The number of backlogged calls at which reading pauses, for authenticated and unauthenticated
/// connections.
const CALLS_MAX: usize = 1024;
const UNAUTHENTICATED_CALLS_MAX: usize = 16;

/// The traffic counters of one connection. Only the connection's own task modifies them.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    written: AtomicUsize,
    pacer: ReadPacer,
    /// The memory that the connection, its streams and its watches hold while it is idle.
    pub(crate) standing_bytes: Arc<AtomicUsize>,
    /// The memory that its keep-alive streams hold in addition.
    pub(crate) lease_bytes: Arc<AtomicUsize>,
    /// The memory that the connection holds without having reserved it. See
    /// [`occupants`](super::budget::occupants).
    pub(crate) spare_bytes: Arc<AtomicUsize>,
    identified: AtomicBool,
    /// True while the socket buffers output instead of writing it.
    corked: AtomicBool,
    /// True if the socket has buffered output since it was corked.
    collected: AtomicBool,
}

impl Traffic {
    /// Returns the counters for this connection's gateway, whose memory counts as this
    /// connection's.
    pub(crate) fn of_gateway(&self) -> Self {
        Self {
            standing_bytes: Arc::clone(&self.standing_bytes),
            lease_bytes: Arc::clone(&self.lease_bytes),
            spare_bytes: Arc::clone(&self.spare_bytes),
            ..Self::default()
        }
    }

    /// See [`ReadPacer::backlog`].
    pub(crate) fn backlog(&self) -> usize {
        self.pacer.backlog()
    }

    /// Returns the number of bytes read so far.
    pub(crate) fn read(&self) -> usize {
        self.pacer.read()
    }

    /// Returns the number of bytes written so far.
    pub(crate) fn written(&self) -> usize {
        self.written.load(Relaxed)
    }

    /// Returns true if output is blocked because the client is not reading.
    pub(crate) fn is_blocked(&self) -> bool {
        self.pacer.is_blocked()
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

    /// Records a read of `bytes` bytes, in which these frames started.
    pub(crate) fn on_read(&self, bytes: usize, seen: Seen) {
        self.pacer.on_read(bytes, seen);
    }

    /// Records a write or flush. `bytes` is `None` if it would have blocked.
    pub(crate) fn on_write(&self, bytes: Option<usize>) {
        self.written.store(self.written().wrapping_add(bytes.unwrap_or_default()), Relaxed);
        self.pacer.on_write(bytes);
    }

    /// Pauses reading if the backlog is too long. Returns true if reading is paused.
    pub(crate) fn maybe_pause(&self) -> bool {
        self.pacer.maybe_pause(self.backlog_bytes_max())
    }

    /// Called at the end of each poll of the connection. Returns true if reading was paused and can
    /// now resume.
    pub(crate) fn maybe_resume(&self) -> bool {
        self.pacer.maybe_resume(self.backlog_bytes_max())
    }

    fn backlog_bytes_max(&self) -> usize {
        CALL_STATE_BYTES * if self.is_identified() { CALLS_MAX } else { UNAUTHENTICATED_CALLS_MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_pauses_while_writes_are_blocked_and_many_calls_are_pending() {
        let traffic = Traffic::default();
        traffic.on_write(None);
        traffic.on_read(1000, Seen { calls: UNAUTHENTICATED_CALLS_MAX + 1, ..Seen::default() });
        assert!(traffic.maybe_pause() && !traffic.maybe_resume());
        traffic.identify();
        assert!(traffic.maybe_resume());
        traffic.on_read(1000, Seen { calls: CALLS_MAX, ..Seen::default() });
        assert!(traffic.maybe_pause() && !traffic.maybe_resume());
        traffic.on_write(Some(0));
        assert!(traffic.maybe_resume() && !traffic.maybe_pause());
    }
}
