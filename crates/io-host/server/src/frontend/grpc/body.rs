//! Reads the request messages of a streaming call.
//!
//! Data is moved out of the HTTP/2 library as soon as it arrives, so that all of it is charged to
//! the caller. The flow control window is reopened only after the service has consumed every
//! complete message.

use super::frame::MessageRules;
use crate::transport::budget::pool::Charge;
use api::etcd::error::Status;
use bytes::Bytes;
use h2::RecvStream;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The request messages of one call. The call's task fills the buffer, and the service reads
/// messages through a clone.
#[derive(Clone, Debug)]
pub(crate) struct MessageStream(Arc<Mutex<Input>>);

#[derive(Debug)]
struct Input {
    /// The HTTP/2 stream, or `None` once it has ended or failed.
    source: Option<RecvStream>,
    rules: MessageRules,
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that have been consumed.
    taken: usize,
    charge: Charge,
    error: Option<Status>,
    service: Option<Waker>,
}

impl MessageStream {
    /// Creates a message stream. `charge` is resized to track the size of the buffer.
    pub(crate) fn new(source: RecvStream, rules: MessageRules, charge: Charge) -> Self {
        let source = Some(source);
        let buffer = Vec::new();
        let input = Input { source, rules, buffer, taken: 0, charge, error: None, service: None };
        Self(Arc::new(Mutex::new(input)))
    }

    /// Runs `call` to completion while buffering incoming data.
    pub(crate) async fn fill_during<T>(&self, mut call: Pin<&mut impl Future<Output = T>>) -> T {
        poll_fn(|context| {
            self.0.lock().fill(context);
            call.as_mut().poll(context)
        })
        .await
    }

    /// Polls for the next message and decompresses it.
    pub(crate) fn poll_message(
        &self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Status>>> {
        let mut input = self.0.lock();
        match input.take() {
            Ok(Some(message)) => Poll::Ready(Some(Ok(message))),
            Ok(None) if input.source.is_none() => Poll::Ready(input.error.take().map(Err)),
            Ok(None) => {
                input.release_window();
                if !input.service.as_ref().is_some_and(|it| it.will_wake(context.waker())) {
                    input.service = Some(context.waker().clone());
                }
                Poll::Pending
            }
            Err(why) => {
                input.close();
                Poll::Ready(Some(Err(why)))
            }
        }
    }
}

impl Input {
    fn fill(&mut self, context: &mut Context<'_>) {
        while let Some(source) = &mut self.source
            && let Poll::Ready(piece) = source.poll_data(context)
        {
            match piece {
                Some(Ok(piece)) => match self.charge.try_resize(self.buffer.len() + piece.len()) {
                    Ok(()) => self.buffer.extend_from_slice(&piece),
                    Err(why) => {
                        self.close();
                        self.error = Some(why);
                    }
                },
                Some(Err(_)) | None => self.source = None,
            }
            if let Some(service) = self.service.take()
                && !service.will_wake(context.waker())
            {
                service.wake();
            }
        }
    }

    /// Removes the first message from the buffer, if it is complete.
    fn take(&mut self) -> Result<Option<Bytes>, Status> {
        let rest = self.buffer.get(self.taken..).unwrap_or_default();
        let Some(end) = self.rules.end(rest)? else { return Ok(None) };
        let Some(whole) = rest.get(..end) else { return Ok(None) };
        let message = self.rules.message(Bytes::copy_from_slice(whole))?;
        self.taken += end;
        if self.taken >= self.buffer.len() / 2 {
            self.buffer = self.buffer.get(self.taken..).unwrap_or_default().to_vec();
            self.taken = 0;
            self.charge.resize(self.buffer.len());
        }
        Ok(Some(message))
    }

    fn release_window(&mut self) {
        if let Some(window) = self.source.as_mut().map(RecvStream::flow_control)
            && let used @ 1.. = window.used_capacity()
        {
            let _ = window.release_capacity(used);
        }
    }

    fn close(&mut self) {
        self.source = None;
        self.buffer = Vec::new();
        self.taken = 0;
        self.charge.resize(0);
    }
}
