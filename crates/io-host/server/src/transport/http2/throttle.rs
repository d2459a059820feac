//! Slows down a client whose requests take up too much memory, before any has to be rejected.
//!
//! Not reading the socket would also hold up the client's pings and lease renewals. Closing the
//! connection's flow control window would not work either: many clients send all of their requests
//! interleaved, so the memory would fill up with requests of which none is complete.
//!
//! A throttled connection therefore shrinks the window of every stream. Small requests still fit. A
//! larger one has to wait for its *turn* before its window reopens, and keeps that turn until its
//! call has ended. A few requests then complete at a time, while the rest stay with the client.

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// HTTP/2 flow control windows. A stream window holds several small requests, and a connection
/// window holds a few of the largest.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;
const THROTTLED_WINDOW_BYTES: u32 = 8 << 10;

/// The total size of the requests that may have a turn. A larger request has its turn alone.
const TURN_BYTES: u32 = 4 << 20;

/// How much a connection may read between two checks of its memory.
const CHECK_BYTES: usize = 256 << 10;

/// The throttle of one connection.
#[derive(Debug)]
pub(crate) struct Throttle {
    shared: Arc<Shared>,
    /// The bytes that the connection had read at the last check.
    checked_at: usize,
    /// The windows that the HTTP/2 library is using.
    stream_window: u32,
    connection_window: u32,
}

#[derive(Debug)]
struct Shared {
    is_throttled: AtomicBool,
    turns: Arc<Semaphore>,
    /// The bytes that were received for requests that are waiting for their turn.
    withheld: AtomicUsize,
}

/// The right to receive a large request on a throttled connection.
pub(crate) type Turn = OwnedSemaphorePermit;

/// Decides when the flow control window of one request reopens.
pub(crate) struct Valve {
    shared: Arc<Shared>,
    withheld: usize,
    waiting: Option<BoxFuture<'static, Option<Turn>>>,
    pub(crate) turn: Option<Turn>,
}

impl Throttle {
    pub(crate) fn new() -> Self {
        let turns = Arc::new(Semaphore::new(TURN_BYTES as usize));
        Self {
            shared: Arc::new(Shared { is_throttled: false.into(), turns, withheld: 0.into() }),
            checked_at: 0,
            stream_window: STREAM_WINDOW_BYTES,
            connection_window: CONNECTION_WINDOW_BYTES,
        }
    }

    pub(crate) fn valve(&self) -> Valve {
        Valve { shared: Arc::clone(&self.shared), withheld: 0, waiting: None, turn: None }
    }

    /// Starts or ends throttling, on a connection that has read `read` bytes. `is_needed` is told
    /// whether the connection is throttled already. Returns true if throttling has started.
    pub(crate) fn check(&mut self, read: usize, is_needed: impl FnOnce(bool) -> bool) -> bool {
        let was_throttled = self.shared.is_throttled.load(Relaxed);
        if !was_throttled && read.wrapping_sub(self.checked_at) < CHECK_BYTES {
            return false;
        }
        self.checked_at = read;
        let is_throttled = is_needed(was_throttled);
        self.shared.is_throttled.store(is_throttled, Relaxed);
        is_throttled && !was_throttled
    }

    /// Updates the windows. Returns true if the connection must be polled again to announce them.
    pub(crate) fn apply<T: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        http2: &mut h2::server::Connection<T, Bytes>,
    ) -> bool {
        let before = (self.stream_window, self.connection_window);
        let is_throttled = self.shared.is_throttled.load(Relaxed);
        let window = if is_throttled { THROTTLED_WINDOW_BYTES } else { STREAM_WINDOW_BYTES };
        // This fails until the client has acknowledged the last change, which causes another poll.
        if window != self.stream_window && http2.set_initial_window_size(window).is_ok() {
            self.stream_window = window;
        }
        // Waiting requests must not use up the connection's window, which the others need.
        let withheld = self.shared.withheld.load(Relaxed).min(1 << 30) as u32;
        let window = CONNECTION_WINDOW_BYTES + withheld;
        if window != self.connection_window {
            http2.set_target_window_size(window);
            self.connection_window = window;
        }
        before != (self.stream_window, self.connection_window)
    }
}

impl Valve {
    /// Returns true if the window of a request of `request_bytes` bytes may be reopened for the
    /// `received` bytes. Otherwise, the task is woken when it is the request's turn.
    pub(crate) fn poll_open(
        &mut self,
        context: &mut Context<'_>,
        received: usize,
        request_bytes: usize,
    ) -> bool {
        let is_open = self.poll_turn(context, request_bytes);
        self.withhold(if is_open { 0 } else { received });
        is_open
    }

    fn poll_turn(&mut self, context: &mut Context<'_>, request_bytes: usize) -> bool {
        let is_small = request_bytes <= THROTTLED_WINDOW_BYTES as usize;
        if is_small || self.turn.is_some() || !self.shared.is_throttled.load(Relaxed) {
            self.waiting = None;
            return true;
        }
        let waiting = self.waiting.get_or_insert_with(|| {
            let bytes = request_bytes.min(TURN_BYTES as usize) as u32;
            Arc::clone(&self.shared.turns).acquire_many_owned(bytes).map(Result::ok).boxed()
        });
        let Poll::Ready(turn) = waiting.poll_unpin(context) else { return false };
        (self.turn, self.waiting) = (turn, None);
        true
    }

    fn withhold(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.withheld, bytes);
        if before != bytes {
            self.shared.withheld.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

impl Drop for Valve {
    fn drop(&mut self) {
        self.withhold(0);
    }
}
