//! Delays reading a response until the request has been written.
//!
//! Simple health endpoints, such as a script behind xinetd, respond without reading the request.
//! `hyper` treats any bytes that arrive before it has sent its request as an error.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that blocks reads until the first write. Reads and writes must happen in the same task.
pub(super) struct WriteFirst {
    stream: Stream,
    has_written: bool,
}

impl WriteFirst {
    pub(super) const fn new(stream: Stream) -> Self {
        Self { stream, has_written: false }
    }
}

impl AsyncRead for WriteFirst {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_written {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for WriteFirst {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !std::mem::replace(&mut self.has_written, true) {
            context.waker().wake_by_ref();
        }
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
