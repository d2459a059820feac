//! Takes a request body out of the HTTP/2 library as it arrives, whether or not it is being read.
//!
//! The library keeps each frame separately, at a cost that no budget would see. Here, the data is
//! stored compactly and charged. The stream's flow control window only reopens when the reader has
//! run out of data, so a stream that is sent faster than it is served slows down. The other streams
//! of its connection do not.

use super::throttle::Valve;
use bytes::{Bytes, BytesMut};
use futures_util::Stream;
use h2::{Reason, RecvStream};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// A request body as a stream of chunks. It only yields data while a clone runs
/// [`Inflow::fill_during`].
#[derive(Clone, Debug)]
pub struct Inflow(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// The HTTP/2 stream, or `None` once it has ended or failed.
    source: Option<RecvStream>,
    valve: Valve,
    /// The next chunk. Most bodies have only one, which is therefore not copied.
    first: Bytes,
    rest: BytesMut,
    /// The bytes that have arrived since the reader last ran out of data. This includes the chunk
    /// that it is working on.
    buffered: usize,
    /// The bytes that the stream's window has not been reopened for.
    unreleased: usize,
    /// See [`Inflow::expect`].
    request_bytes: usize,
    error: Option<h2::Error>,
    reader: Option<Waker>,
}

impl Inflow {
    /// Wraps the body of a request.
    #[must_use]
    pub fn new(source: RecvStream, valve: Valve) -> Self {
        Self(Arc::new(Mutex::new(State {
            source: Some(source),
            valve,
            first: Bytes::new(),
            rest: BytesMut::new(),
            buffered: 0,
            unreleased: 0,
            request_bytes: 0,
            error: None,
            reader: None,
        })))
    }

    /// Returns true if a body failed because its unread data could not be charged.
    #[must_use]
    pub fn is_overflow(why: &h2::Error) -> bool {
        why.reason() == Some(Reason::ENHANCE_YOUR_CALM) && !why.is_reset() && !why.is_go_away()
    }

    /// Declares that the body is a single request of this size. On a throttled connection, the rest
    /// of it then has to wait for its turn, which lasts until all clones are dropped.
    pub fn expect(&self, request_bytes: usize) {
        self.0.lock().request_bytes = request_bytes;
    }

    /// See [`Valve::take_delayed`].
    #[must_use]
    pub fn take_delayed(&self) -> bool {
        self.0.lock().valve.take_delayed()
    }

    /// Runs `call` to completion while buffering incoming data. `charge` receives the size of the
    /// data that the call has left unread. If it returns false, that data is discarded and the body
    /// fails.
    pub async fn fill_during<T>(
        &self,
        mut call: Pin<&mut impl Future<Output = T>>,
        mut charge: impl FnMut(usize) -> bool,
    ) -> T {
        poll_fn(|context| {
            self.0.lock().fill(context);
            let outcome = call.as_mut().poll(context);
            let state = &mut *self.0.lock();
            if outcome.is_ready() {
                state.close();
            } else if !charge(state.buffered) {
                state.fail(Reason::ENHANCE_YOUR_CALM.into());
                state.reader.take().into_iter().for_each(Waker::wake);
                charge(0);
            }
            state.valve.withhold(state.unreleased);
            outcome
        })
        .await
    }
}

impl Stream for Inflow {
    type Item = Result<Bytes, h2::Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let state = &mut *self.0.lock();
        if !state.first.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut state.first))));
        }
        if !state.rest.is_empty() {
            // Give the allocation away, so that an idle stream does not keep it.
            return Poll::Ready(Some(Ok(std::mem::take(&mut state.rest).freeze())));
        }
        state.buffered = 0;
        if state.source.is_none() {
            return Poll::Ready(state.error.take().map(Err));
        }
        if state.valve.poll_turn(context, state.request_bytes) {
            state.release();
        }
        if !state.reader.as_ref().is_some_and(|it| it.will_wake(context.waker())) {
            state.reader = Some(context.waker().clone());
        }
        Poll::Pending
    }
}

impl State {
    fn fill(&mut self, context: &mut Context<'_>) {
        while let Some(source) = &mut self.source
            && let Poll::Ready(piece) = source.poll_data(context)
        {
            match piece {
                Some(Ok(piece)) => self.push(piece),
                Some(Err(why)) => self.fail(why),
                None => self.close(),
            }
            if let Some(reader) = self.reader.take().filter(|it| !it.will_wake(context.waker())) {
                reader.wake();
            }
        }
    }

    fn push(&mut self, piece: Bytes) {
        self.buffered += piece.len();
        self.unreleased += piece.len();
        if self.first.is_empty() && self.rest.is_empty() {
            self.first = piece;
        } else {
            self.rest.extend_from_slice(&piece);
        }
    }

    /// Reopens the windows for everything that has been received.
    fn release(&mut self) {
        if let Some(source) = &mut self.source
            && let bytes @ 1.. = std::mem::take(&mut self.unreleased)
        {
            let _ = source.flow_control().release_capacity(bytes);
            self.valve.withhold(0);
        }
    }

    /// Stops receiving. Without the release, the library would keep this part of the connection's
    /// window closed until the call has ended.
    fn close(&mut self) {
        self.release();
        self.source = None;
    }

    fn fail(&mut self, why: h2::Error) {
        self.close();
        (self.first, self.rest, self.buffered) = Default::default();
        self.error = Some(why);
    }
}
