//! Wraps a socket for use by the HTTP libraries. On client connections, it replays the bytes that
//! were read to detect the protocol, rewrites `:authority`, and paces reads.

use crate::bounds::BACKLOG_BYTES_MAX;
use ingress::http2::ReadPacer;
use ingress::http2::authority::AuthorityRewriter;
use ingress::sniff::{SniffedPrefix, WireProtocol};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tls::{Peer, Security, Stream};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::TcpStream;
use tokio_util::either::Either;

/// A connection after the TLS handshake.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: Either<Stream, DuplexStream>,
    start: SniffedPrefix,
    /// Set if the client uses HTTP/2.
    authority: Option<AuthorityRewriter>,
    /// Only has an effect if `authority` is set, which counts the frames.
    pub(crate) pacer: Arc<ReadPacer>,
}

impl Socket {
    /// Accepts a client connection and detects its protocol.
    pub(crate) async fn accept(
        security: Option<&Security>,
        socket: TcpStream,
    ) -> io::Result<(Self, WireProtocol)> {
        let mut stream = tls::accept(security, socket).await?;
        let mut start = SniffedPrefix::default();
        let protocol = start.read(&mut stream).await?;
        let authority = (protocol == WireProtocol::Http2).then(AuthorityRewriter::default);
        Ok((
            Self { stream: Either::Left(stream), start, authority, pacer: Arc::default() },
            protocol,
        ))
    }

    /// Wraps a connection to a member.
    pub(crate) fn dialed(stream: Stream) -> Self {
        Self::unchecked(Either::Left(stream))
    }

    /// Wraps an in-memory connection from the JSON gateway.
    pub(crate) fn in_memory(stream: DuplexStream) -> Self {
        Self::unchecked(Either::Right(stream))
    }

    fn unchecked(stream: Either<Stream, DuplexStream>) -> Self {
        Self { stream, start: SniffedPrefix::default(), authority: None, pacer: Arc::default() }
    }

    /// Returns the peer's identity, if it presented a certificate.
    pub(crate) const fn peer(&self) -> Option<&Peer> {
        match &self.stream {
            Either::Left(stream) => stream.peer(),
            Either::Right(_) => None,
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        // The rewriter may buffer everything that was read. Keep reading in that case, because an
        // empty read would signal EOF.
        while buffer.filled().len() == before {
            if self.authority.as_mut().is_some_and(|authority| authority.give(buffer)) {
                break;
            }
            // The connection wakes itself when reading can resume.
            if self.pacer.maybe_pause(BACKLOG_BYTES_MAX) {
                return Poll::Pending;
            }
            if !self.start.give(buffer) {
                ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            }
            let (_, read) = buffer.filled_mut().split_at_mut(before);
            let Some(authority) = self.authority.as_mut().filter(|_| !read.is_empty()) else {
                break;
            };
            let bytes = read.len();
            let ready = authority.rewrite(read);
            buffer.set_filled(before + ready);
            let seen = authority.take_seen();
            self.pacer.on_read(bytes, seen);
        }
        Poll::Ready(Ok(()))
    }
}

/// Vectored writes are deliberately not supported. With them, the library makes a separate system
/// call for every message larger than 256 bytes.
impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.pacer.on_write(if let Poll::Ready(Ok(bytes)) = outcome { Some(bytes) } else { None });
        outcome
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_flush(context);
        self.pacer.on_write(outcome.is_ready().then_some(0));
        outcome
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
