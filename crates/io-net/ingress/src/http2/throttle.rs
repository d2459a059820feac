//! Applies back pressure to the streams that cause it, and never to a whole connection.
//!
//! Not reading the socket would also hold up a client's pings and lease renewals, and so would
//! closing the connection's flow control window. Besides, many clients send all of their requests
//! interleaved, so the memory would fill up with requests of which none is complete. The
//! connection's window therefore only limits the data that has not been charged to a budget yet.
//!
//! If a connection's requests take up too much memory, it is *throttled*, which shrinks the window
//! of every stream. Small requests still fit. A larger one has to wait for its *turn* before its
//! window reopens, and keeps that turn until its call has ended. A few requests then complete at a
//! time, while the rest stay with the client.

use crate::budget::Account;
use bytes::Buf;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const THROTTLED_WINDOW_BYTES: u32 = 8 << 10;

/// The total size of the requests that may have a turn. A larger request has its turn alone.
const TURN_BYTES: u32 = 4 << 20;

/// How much a connection may read between two checks of its memory.
const CHECK_BYTES: usize = 256 << 10;

/// A connection is throttled once it holds more than this fraction of what it could still reserve.
/// That leaves room for the data that is already on its way. Throttling ends at half as much.
const THROTTLE_DIVISOR: usize = 6;

/// The flow control windows for the requests on a connection, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Windows {
    /// The window of each stream.
    pub stream: u32,
    /// The window of the whole connection.
    pub connection: u32,
}

/// Controls the flow control windows of one connection.
#[derive(Debug)]
pub struct Throttle {
    shared: Arc<Shared>,
    /// The bytes that the connection had read at the last check.
    checked_at: usize,
    usual: Windows,
    /// The windows that the HTTP/2 library is using.
    current: Windows,
}

#[derive(Debug)]
struct Shared {
    is_throttled: AtomicBool,
    turns: Arc<Semaphore>,
    /// The bytes that were received and charged, but whose stream windows have not been reopened.
    /// The library cannot reopen only the connection's window, so that is enlarged by this amount.
    withheld: AtomicUsize,
    connection: AtomicWaker,
}

/// The right to receive a large request on a throttled connection.
pub type Turn = OwnedSemaphorePermit;

/// Decides when the flow control window of one stream reopens.
pub struct Valve {
    shared: Arc<Shared>,
    withheld: usize,
    waiting: Option<BoxFuture<'static, Option<Turn>>>,
    /// See [`Valve::take_delayed`].
    was_delayed: bool,
    turn: Option<Turn>,
}

impl Throttle {
    /// Creates the throttle for a connection that was opened with these windows.
    #[must_use]
    pub fn new(usual: Windows) -> Self {
        let shared = Arc::new(Shared {
            is_throttled: false.into(),
            turns: Arc::new(Semaphore::new(TURN_BYTES as usize)),
            withheld: 0.into(),
            connection: AtomicWaker::new(),
        });
        Self { shared, checked_at: 0, usual, current: usual }
    }

    /// Returns the valve for a new stream.
    #[must_use]
    pub fn valve(&self) -> Valve {
        let shared = Arc::clone(&self.shared);
        Valve { shared, withheld: 0, waiting: None, was_delayed: false, turn: None }
    }

    /// Makes the valves wake this task when the windows need updating. A connection must call this
    /// before [`Self::apply`] if its streams are read on other tasks.
    pub fn register(&self, context: &Context<'_>) {
        self.shared.connection.register(context.waker());
    }

    /// Starts or ends throttling, on a connection that has read `read` bytes and whose requests are
    /// charged to `accounts`. Returns true if throttling has started.
    pub fn check<'a>(
        &mut self,
        read: usize,
        mut accounts: impl Iterator<Item = &'a Account>,
    ) -> bool {
        if read.wrapping_sub(self.checked_at) < CHECK_BYTES {
            return false;
        }
        self.checked_at = read;
        let was_throttled = self.shared.is_throttled.load(Relaxed);
        let divisor = if was_throttled { 2 * THROTTLE_DIVISOR } else { THROTTLE_DIVISOR };
        let is_throttled = accounts.any(|it| it.holds_more_than(divisor));
        self.shared.is_throttled.store(is_throttled, Relaxed);
        is_throttled && !was_throttled
    }

    /// Updates the windows. Returns true if the connection must be polled again to announce them.
    pub fn apply<T: AsyncRead + AsyncWrite + Unpin, B: Buf>(
        &mut self,
        http2: &mut h2::server::Connection<T, B>,
    ) -> bool {
        let before = self.current;
        let is_throttled = self.shared.is_throttled.load(Relaxed);
        let window = if is_throttled { THROTTLED_WINDOW_BYTES } else { self.usual.stream };
        // This fails until the client has acknowledged the last change, which causes another poll.
        if window != self.current.stream && http2.set_initial_window_size(window).is_ok() {
            self.current.stream = window;
        }
        let window = self.usual.connection + self.shared.withheld.load(Relaxed).min(1 << 30) as u32;
        if window != self.current.connection {
            http2.set_target_window_size(window);
            self.current.connection = window;
        }
        before != self.current
    }
}

impl Valve {
    /// Returns true if the window of a request of `request_bytes` bytes may be reopened. Otherwise,
    /// the task is woken when it is the request's turn.
    pub fn poll_turn(&mut self, context: &mut Context<'_>, request_bytes: usize) -> bool {
        let is_small = request_bytes <= THROTTLED_WINDOW_BYTES as usize;
        if is_small || self.turn.is_some() || !self.shared.is_throttled.load(Relaxed) {
            self.waiting = None;
            return true;
        }
        let waiting = self.waiting.get_or_insert_with(|| {
            let bytes = request_bytes.min(TURN_BYTES as usize) as u32;
            Arc::clone(&self.shared.turns).acquire_many_owned(bytes).map(Result::ok).boxed()
        });
        let Poll::Ready(turn) = waiting.poll_unpin(context) else {
            self.was_delayed = true;
            return false;
        };
        (self.turn, self.waiting) = (turn, None);
        true
    }

    /// Records for how many received bytes the stream's window has not been reopened. They must
    /// have been charged, because the other streams get as much more of the connection's window.
    pub fn withhold(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.withheld, bytes);
        if before != bytes {
            self.shared.withheld.fetch_add(bytes.wrapping_sub(before), Relaxed);
            self.shared.connection.wake();
        }
    }

    /// Returns true if the request has been waiting for its turn at any time since the last call.
    /// The client is then not to blame for having been slow.
    pub const fn take_delayed(&mut self) -> bool {
        std::mem::replace(&mut self.was_delayed, self.waiting.is_some())
    }

    /// Returns the request's turn, which must be kept until its memory has been released.
    pub const fn take_turn(&mut self) -> Option<Turn> {
        self.turn.take()
    }
}

impl fmt::Debug for Valve {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Valve").field("withheld", &self.withheld).finish_non_exhaustive()
    }
}

impl Drop for Valve {
    fn drop(&mut self) {
        self.withhold(0);
    }
}
