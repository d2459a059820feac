//! Takes a request body out of the HTTP/2 library as it arrives, whether or not it is being read.
//!
//! The library keeps each frame separately, at a cost that no budget would see. Here, the data is
//! stored compactly and charged. The flow control window only reopens as the data is consumed, so a
//! client that sends faster than it is served is slowed down.

use super::authority::FRAME_BYTES_MAX;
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
    /// The next chunk. Most bodies have only one, which is therefore not copied.
    first: Bytes,
    rest: BytesMut,
    error: Option<h2::Error>,
    reader: Option<Waker>,
}

impl Inflow {
    /// Wraps the body of a request.
    #[must_use]
    pub fn new(source: RecvStream) -> Self {
        let (first, rest) = Default::default();
        let state = State { source: Some(source), first, rest, error: None, reader: None };
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns true if a body failed because its unread data could not be charged.
    #[must_use]
    pub fn is_overflow(why: &h2::Error) -> bool {
        why.reason() == Some(Reason::ENHANCE_YOUR_CALM) && !why.is_reset() && !why.is_go_away()
    }

    /// Runs `call` to completion while buffering incoming data. `charge` receives the size of the
    /// unread data. If it returns false, that data is discarded and the body fails.
    pub async fn fill_during<T>(
        &self,
        mut call: Pin<&mut impl Future<Output = T>>,
        mut charge: impl FnMut(usize) -> bool,
    ) -> T {
        poll_fn(|context| {
            self.0.lock().fill(context);
            let outcome = call.as_mut().poll(context);
            let mut state = self.0.lock();
            if outcome.is_pending() && !charge(state.first.len() + state.rest.len()) {
                state.fail(Reason::ENHANCE_YOUR_CALM.into());
                charge(0);
            }
            outcome
        })
        .await
    }
}

impl Stream for Inflow {
    type Item = Result<Bytes, h2::Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.0.lock();
        let piece = state.take();
        match &mut state.source {
            Some(_) if piece.is_empty() => {
                state.reader = Some(context.waker().clone());
                return Poll::Pending;
            }
            Some(source) => drop(source.flow_control().release_capacity(piece.len())),
            None if piece.is_empty() => return Poll::Ready(state.error.take().map(Err)),
            None => {}
        }
        Poll::Ready(Some(Ok(piece)))
    }
}

impl State {
    fn fill(&mut self, context: &mut Context<'_>) {
        while let Some(source) = &mut self.source
            && let Poll::Ready(piece) = source.poll_data(context)
        {
            match piece {
                Some(Ok(piece)) if self.first.is_empty() && self.rest.is_empty() => {
                    self.first = piece;
                }
                Some(Ok(piece)) => self.rest.extend_from_slice(&piece),
                Some(Err(why)) => self.fail(why),
                None => self.source = None,
            }
            if let Some(reader) = self.reader.take().filter(|it| !it.will_wake(context.waker())) {
                reader.wake();
            }
        }
    }

    fn take(&mut self) -> Bytes {
        match self.rest.len() {
            _ if !self.first.is_empty() => std::mem::take(&mut self.first),
            length if length > FRAME_BYTES_MAX as usize => {
                self.rest.split_to(FRAME_BYTES_MAX as usize).freeze()
            }
            // Give the allocation away, so that an idle stream does not keep it.
            _ => std::mem::take(&mut self.rest).freeze(),
        }
    }

    fn fail(&mut self, why: h2::Error) {
        (self.source, self.first, self.rest) = Default::default();
        self.error = Some(why);
        self.reader.take().into_iter().for_each(Waker::wake);
    }
}
