//! Wraps a client's socket to replay the bytes that told its protocol, and to rewrite `:authority`.

use ingress::authority::AuthorityRewriter;
use ingress::sniff::{SniffedPrefix, WireProtocol};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tls::{Security, Stream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A client's connection after the TLS handshake.
#[derive(Debug)]
pub(super) struct Socket {
    pub(super) stream: Stream,
    pub(super) protocol: WireProtocol,
    start: SniffedPrefix,
    authority: AuthorityRewriter,
}

impl Socket {
    pub(super) async fn accept(security: Option<&Security>, socket: TcpStream) -> io::Result<Self> {
        let (mut stream, mut start) =
            (tls::accept(security, socket).await?, SniffedPrefix::default());
        let protocol = start.read(&mut stream).await?;
        Ok(Self { stream, protocol, start, authority: AuthorityRewriter::default() })
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        // The rewriter may hold back all that was read, and an empty read would mean the end.
        while buffer.filled().len() == before && !self.authority.give(buffer) {
            if !self.start.give(buffer) {
                ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
            }
            let (_, read) = buffer.filled_mut().split_at_mut(before);
            if read.is_empty() || self.protocol != WireProtocol::Http2 {
                break;
            }
            let ready = self.authority.rewrite(read);
            buffer.set_filled(before + ready);
        }
        Poll::Ready(Ok(()))
    }
}

/// It has no vectored writes: with them, the library sends each message above 256 bytes in a system call of its own.
impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
