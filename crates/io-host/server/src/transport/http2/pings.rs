//! Detects clients that ping too often. Like other gRPC servers, the server then sends
//! `too_many_pings` and closes the connection, which makes gRPC clients halve their ping rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The minimum ping interval for a client without active calls.
const IDLE_PAUSE: Duration = Duration::from_secs(2 * 60 * 60);

/// The number of early pings that are tolerated. A ping after a response never counts as early,
/// because clients use those to measure the connection.
const EARLY_MAX: u32 = 2;

/// The size of a ping acknowledgement. If more bytes than this were sent, they included other data.
const PONG_BYTES: usize = 17;

/// A GOAWAY frame (RFC 9113 section 6.8) with the code `ENHANCE_YOUR_CALM`. All active calls fail.
pub(crate) const GOAWAY_FRAME: &[u8] =
    b"\0\0\x16\x07\0\0\0\0\0\x7f\xff\xff\xff\0\0\0\x0btoo_many_pings";

/// Tracks the ping rate of one client.
#[derive(Debug)]
pub(crate) struct Pings {
    /// The minimum interval between pings.
    pause: Duration,
    /// True while the client has calls in progress.
    calls: Arc<AtomicBool>,
    last: Option<Instant>,
    early: u32,
    /// The number of bytes sent since the last ping.
    sent_bytes: usize,
}

impl Pings {
    pub(crate) fn new(pause: Duration) -> Self {
        Self { pause, calls: Arc::default(), last: None, early: 0, sent_bytes: 0 }
    }

    /// Returns the flag in which the connection records whether calls are active.
    pub(crate) fn calls(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.calls)
    }

    /// Records bytes sent to the client.
    pub(crate) const fn sent(&mut self, bytes: usize) {
        self.sent_bytes = self.sent_bytes.saturating_add(bytes);
    }

    /// Records a ping. Returns true if the client has exceeded the limit.
    pub(crate) fn is_too_many(&mut self, now: Instant) -> bool {
        let last = self.last.replace(now);
        if std::mem::take(&mut self.sent_bytes) > PONG_BYTES {
            self.early = 0;
            return false;
        }
        let pause = if self.calls.load(Ordering::Relaxed) { self.pause } else { IDLE_PAUSE };
        self.early += u32::from(last.is_some_and(|last| now < last + pause));
        self.early > EARLY_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_secs(5);

    /// Sends up to ten pings, `pause` apart and with `bytes` sent in between. Returns the number of
    /// the first ping that exceeds the limit.
    fn too_many(calls: bool, pause: Duration, bytes: usize) -> Option<usize> {
        let mut pings = Pings::new(PAUSE);
        pings.calls().store(calls, Ordering::Relaxed);
        let mut now = Instant::now();
        (1..=10).find(|_| {
            now += pause;
            pings.sent(bytes);
            pings.is_too_many(now)
        })
    }

    #[test]
    fn the_third_early_ping_is_too_many_unless_something_was_sent() {
        let early = PAUSE - Duration::from_millis(1);
        assert_eq!(too_many(true, early, PONG_BYTES), Some(4), "the first is never early");
        assert_eq!(too_many(true, PAUSE, PONG_BYTES), None);
        assert_eq!(too_many(true, Duration::ZERO, PONG_BYTES + 1), None);
    }

    #[test]
    fn idle_connection_must_ping_less_often() {
        assert_eq!(too_many(false, PAUSE, PONG_BYTES), Some(4));
        assert_eq!(too_many(false, IDLE_PAUSE, PONG_BYTES), None);
    }

    #[test]
    fn goaway_frame_length_matches_its_header() {
        let [a, b, c, ..] = GOAWAY_FRAME else { panic!("no frame") };
        let length = u32::from_be_bytes([0, *a, *b, *c]) as usize;
        assert_eq!(GOAWAY_FRAME.len(), 9 + length);
    }
}
