//! Wraps a client's socket to count traffic, rewrite `:authority`, and limit pings and outstanding
//! calls.

use super::http2::pings::{GOAWAY_FRAME, Pings};
use super::traffic::Traffic;
use crate::metrics::Metrics;
use ingress::http2::authority::AuthorityRewriter;
use ingress::sniff::SniffedPrefix;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::time::Instant;
use tokio_util::either::Either;

/// The read size until the caller has authenticated. It is small because a few bytes are enough to
/// start a call.
const UNAUTHENTICATED_READ_BYTES: usize = 1 << 10;

/// Maximum bytes of output that a corked socket buffers.
const COLLECTED_BYTES_MAX: usize = 64 << 10;

/// A socket, and the bytes read to detect its protocol.
#[derive(Debug)]
pub(crate) struct ClientSocket {
    /// A network socket, or the in-memory stream of a network connection's JSON gateway.
    pub(crate) socket: Either<Stream, DuplexStream>,
    pub(crate) start: SniffedPrefix,
    /// The `:authority` rewriter. Only set for HTTP/2.
    pub(crate) authority: Option<AuthorityRewriter>,
    pub(crate) pings: Pings,
    /// The unsent part of the GOAWAY frame that closes the connection after too many pings.
    pub(crate) goaway: Option<&'static [u8]>,
    /// Output that was buffered while the socket was corked ([`Traffic::cork`]) and has not been
    /// written yet.
    pub(crate) collected: Vec<u8>,
    /// The metrics to update, or `None` for an in-memory connection.
    pub(crate) metrics: Option<Arc<Metrics>>,
    pub(crate) traffic: Arc<Traffic>,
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
        if self.traffic.is_identified() || buffer.remaining() <= UNAUTHENTICATED_READ_BYTES {
            return Pin::new(&mut self.socket).poll_read(context, buffer);
        }
        let mut small = [0; UNAUTHENTICATED_READ_BYTES];
        let mut small = ReadBuf::new(&mut small);
        ready!(Pin::new(&mut self.socket).poll_read(context, &mut small))?;
        buffer.put_slice(small.filled());
        Poll::Ready(Ok(()))
    }

    fn poll_write_collected(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.collected.is_empty() {
            let outcome = Pin::new(&mut self.socket).poll_write(context, &self.collected);
            self.sent(&outcome);
            match ready!(outcome)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.collected.drain(..written)),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn sent(&mut self, outcome: &Poll<io::Result<usize>>) {
        if outcome.is_pending() {
            self.traffic.on_write(None);
        }
        if let Poll::Ready(Ok(bytes)) = outcome {
            self.traffic.on_write(Some(*bytes));
            if let Some(metrics) = &self.metrics {
                metrics.counted.sent.inc_by(*bytes as u64);
            }
            self.pings.sent(*bytes);
        }
    }
}

impl AsyncRead for ClientSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        // Loop, because the rewriter may hold back everything that was read, and an empty read
        // would signal EOF.
        while buffer.filled().len() == before {
            if this.authority.as_mut().is_some_and(|authority| authority.give(buffer)) {
                break;
            }
            // The connection wakes itself when reading can resume.
            if this.traffic.maybe_pause() {
                return Poll::Pending;
            }
            ready!(this.poll_raw(context, buffer))?;
            let (_, read) = buffer.filled_mut().split_at_mut(before);
            let bytes = read.len();
            if let Some(metrics) = &this.metrics {
                metrics.counted.received.inc_by(bytes as u64);
            }
            let Some(authority) = this.authority.as_mut().filter(|_| bytes > 0) else { break };
            let ready = authority.rewrite(read);
            buffer.set_filled(before + ready);
            let seen = authority.take_seen();
            this.traffic.on_read(bytes, seen);
            if (0..seen.pings).any(|_| this.pings.is_too_many(Instant::now())) {
                this.goaway.get_or_insert(GOAWAY_FRAME);
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let collects = self.traffic.is_corked() && bytes <= COLLECTED_BYTES_MAX / 2;
        if !collects || self.collected.len() + bytes > COLLECTED_BYTES_MAX {
            ready!(self.poll_write_collected(context))?;
        }
        if collects {
            parts.iter().for_each(|part| self.collected.extend_from_slice(part));
            self.traffic.on_collected();
            return Poll::Ready(Ok(bytes));
        }
        let outcome = match parts {
            [only] => Pin::new(&mut self.socket).poll_write(context, only),
            _ => Pin::new(&mut self.socket).poll_write_vectored(context, parts),
        };
        self.sent(&outcome);
        outcome
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    /// Flushes the output. The HTTP/2 library only flushes at frame boundaries, so this is where
    /// the GOAWAY frame is inserted.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.traffic.is_corked() && !self.collected.is_empty() && self.goaway.is_none() {
            self.traffic.on_collected();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_write_collected(context))?;
        // Free the buffer, so that an idle connection does not keep it.
        self.collected = Vec::new();
        while let Some(left) = self.goaway {
            let written = ready!(Pin::new(&mut self.socket).poll_write(context, left))?;
            match left.get(written..) {
                Some(left) if written > 0 && !left.is_empty() => self.goaway = Some(left),
                _ => return Poll::Ready(Err(io::Error::other("the client sent too many pings"))),
            }
        }
        let flushed = Pin::new(&mut self.socket).poll_flush(context);
        self.traffic.on_write(flushed.is_ready().then_some(0));
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_write_collected(context))?;
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn a_corked_socket_reuses_its_buffer_until_the_last_flush() {
        let (near, _far) = tokio::io::duplex(1 << 20);
        let mut socket = ClientSocket {
            socket: Either::Right(near),
            start: SniffedPrefix::default(),
            authority: None,
            pings: Pings::new(Duration::ZERO),
            goaway: None,
            collected: Vec::new(),
            metrics: None,
            traffic: Arc::default(),
        };
        socket.traffic.identify();
        socket.traffic.cork();
        for _ in 0..5 {
            socket.write_all(&[0; COLLECTED_BYTES_MAX / 4]).await.unwrap();
            socket.flush().await.unwrap();
        }
        assert_eq!(socket.traffic.written(), COLLECTED_BYTES_MAX);
        assert_eq!(socket.collected.capacity(), COLLECTED_BYTES_MAX);
        assert!(socket.traffic.uncork());
        socket.flush().await.unwrap();
        assert_eq!(socket.collected.capacity(), 0);
    }
}
