//! Pauses reading from a connection while the HTTP/2 library holds too many unprocessed frames.
//!
//! The library reads until the socket is empty, and keeps accepting frames while it cannot write.
//! Flow control does not bound that memory, because a frame of ten bytes takes up hundreds.

use super::authority::Seen;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The memory that the library and the connection need to track one call. Their tables never
/// shrink, so it stays allocated after the call has ended.
pub const CALL_STATE_BYTES: usize = 1 << 10;

/// The charge for those tables grows in steps of this size.
pub const TABLE_STEP_BYTES: usize = 8 << 10;

/// The memory that any other frame can occupy, either in a queue or by causing a stream reset.
const FRAME_BYTES: usize = 384;

/// Tracks the backlog of one connection. Only the connection's own task modifies it.
#[derive(Debug, Default)]
pub struct ReadPacer {
    read: AtomicUsize,
    /// True if the last write would have blocked.
    blocked: AtomicBool,
    /// The estimated memory of the frames that arrived since the output was last drained.
    backlog: AtomicUsize,
    paused: AtomicBool,
}

impl ReadPacer {
    /// Returns true if output is blocked because the client is not reading.
    pub fn is_blocked(&self) -> bool {
        self.blocked.load(Relaxed)
    }

    /// Returns the estimated memory of the frames that have not been processed yet, in bytes.
    pub fn backlog(&self) -> usize {
        self.backlog.load(Relaxed)
    }

    /// Returns the number of bytes read so far.
    pub fn read(&self) -> usize {
        self.read.load(Relaxed)
    }

    /// Records a read of `bytes` bytes, in which these frames started.
    pub fn on_read(&self, bytes: usize, seen: Seen) {
        self.read.store(self.read().wrapping_add(bytes), Relaxed);
        let bytes = seen.calls * CALL_STATE_BYTES + seen.others * FRAME_BYTES;
        self.backlog.store(self.backlog() + bytes, Relaxed);
    }

    /// Records a write or flush. `bytes` is `None` if it would have blocked.
    pub fn on_write(&self, bytes: Option<usize>) {
        self.blocked.store(bytes.is_none(), Relaxed);
        self.backlog.store(self.backlog().saturating_sub(bytes.unwrap_or_default()), Relaxed);
    }

    /// Pauses reading if the backlog exceeds `bytes_max`. Returns true if reading is paused.
    pub fn maybe_pause(&self, bytes_max: usize) -> bool {
        let pauses = self.backlog() > bytes_max;
        self.paused.store(pauses, Relaxed);
        pauses
    }

    /// Must be called whenever the connection has accepted all calls that have arrived. Returns
    /// true if reading was paused and can now resume, in which case the task must wake itself.
    pub fn maybe_resume(&self, bytes_max: usize) -> bool {
        if !self.is_blocked() {
            self.backlog.store(0, Relaxed);
        }
        self.paused.load(Relaxed) && self.backlog() <= bytes_max && self.paused.swap(false, Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: usize = 16 * CALL_STATE_BYTES;

    #[test]
    fn a_burst_pauses_reading_until_the_connection_has_processed_it() {
        let pacer = ReadPacer::default();
        pacer.on_read(1000, Seen { others: 100, ..Seen::default() });
        assert!(pacer.maybe_pause(LIMIT) && pacer.maybe_resume(LIMIT));
        assert!(!pacer.maybe_pause(LIMIT));
    }

    #[test]
    fn reading_stays_paused_while_writes_are_blocked() {
        let pacer = ReadPacer::default();
        pacer.on_write(None);
        pacer.on_read(1000, Seen { calls: 17, ..Seen::default() });
        assert!(pacer.maybe_pause(LIMIT) && !pacer.maybe_resume(LIMIT));
        pacer.on_write(Some(0));
        assert!(pacer.maybe_resume(LIMIT) && !pacer.maybe_pause(LIMIT));
    }
}
