//! Wraps a client's socket to count traffic, rewrite `:authority` and limit pings.

use super::authority::AuthorityRewriter;
use super::pings::{GOAWAY_FRAME, Pings};
use super::slots::ConnectionSlot;
use super::sniff::SniffedPrefix;
use crate::metrics::Metrics;
use crate::watch_runtime;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// A socket, the bytes read to detect its protocol, and its connection slot.
#[derive(Debug)]
pub(super) struct ClientSocket {
    pub(super) socket: Stream,
    pub(super) start: SniffedPrefix,
    /// Set for HTTP/2.
    pub(super) authority: Option<AuthorityRewriter>,
    pub(super) pings: Pings,
    /// The unsent part of the GOAWAY frame that closes the connection after too many pings.
    pub(super) goaway: Option<&'static [u8]>,
    pub(super) metrics: Arc<Metrics>,
    /// Set for gRPC clients.
    pub(super) slot: Option<ConnectionSlot>,
}

impl ClientSocket {
    /// Reads unmodified bytes, starting with the sniffed prefix.
    fn poll_raw(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.start.give(buffer) {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }

    fn sent(&mut self, outcome: &Poll<io::Result<usize>>) {
        if let Poll::Ready(Ok(bytes)) = outcome {
            self.metrics.sent(*bytes);
            self.pings.sent(*bytes);
            watch_runtime::yield_if_low_priority();
        }
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(self.poll_raw(context, buffer))?;
        let (_, read) = buffer.filled_mut().split_at_mut(before);
        if let Some(authority) = &mut self.authority {
            authority.overwrite(read);
            let pings = authority.take_pings();
            if (0..pings).any(|_| self.pings.is_too_many(Instant::now())) {
                self.goaway.get_or_insert(GOAWAY_FRAME);
            }
        }
        self.metrics.received(read.len());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.socket).poll_write(context, bytes);
        self.sent(&outcome);
        outcome
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.socket).poll_write_vectored(context, parts);
        self.sent(&outcome);
        outcome
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    /// The library flushes only at frame boundaries, so a frame can be inserted here.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(left) = self.goaway {
            let written = ready!(Pin::new(&mut self.socket).poll_write(context, left))?;
            match left.get(written..) {
                Some(left) if written > 0 && !left.is_empty() => self.goaway = Some(left),
                _ => return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
            }
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
