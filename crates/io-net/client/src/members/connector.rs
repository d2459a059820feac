//! Opens plaintext or TLS connections for the gRPC library. Also records why a member rejected a
//! connection, because the library discards the reason.

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tls::{Options, Security, Stream, Target, TlsFailure};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::Uri;
use tower_service::Service;

/// The TLS settings for connections to members.
#[derive(Clone, Debug, Default)]
pub struct Transport {
    /// The certificates for `https://` endpoints. `None` uses the system's trusted CAs.
    pub security: Option<Arc<Security>>,
    /// Whether addresses without a scheme use `https://`.
    pub secure: bool,
    /// An alternative route that is tried before dialing a member's client port.
    pub detour: Option<Arc<dyn Detour>>,
}

/// A way to reach members without dialing their client ports.
pub trait Detour: std::fmt::Debug + Send + Sync {
    /// Opens a connection to the member at `url`. Returns `None` if the member should be dialed
    /// directly.
    fn open<'a>(
        &'a self,
        url: &'a str,
    ) -> Pin<Box<dyn Future<Output = io::Result<Option<Stream>>> + Send + 'a>>;
}

impl Transport {
    /// Opens a connection. The caller must enforce a timeout.
    pub async fn dial(&self, target: &Target) -> io::Result<Stream> {
        if let Some(detour) = &self.detour
            && let Some(stream) = detour.open(target.url()).await?
        {
            return Ok(stream);
        }
        let mut security = self.security.clone();
        if security.is_none() && target.is_secure() {
            security = Some(Security::new(Options::default()).map_err(io::Error::other)?);
        }
        tls::dial_target(security.as_deref(), target).await
    }
}

/// Opens connections to one member.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    pub(crate) target: Arc<Target>,
    pub(crate) transport: Transport,
    pub(crate) keepalive: TcpKeepalive,
    pub(crate) rejection: RejectionReason,
}

/// The reason the last connection was closed before its first response, if known. The member did
/// not process any request sent on that connection.
type RejectionReason = Arc<Mutex<Option<String>>>;

impl Service<Uri> for Connector {
    type Response = TokioIo<MonitoredStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Self { target, transport, keepalive, rejection } = self.clone();
        Box::pin(async move {
            let stream = transport.dial(&target).await?;
            if tls::unix::is_tcp(stream.socket()) {
                SockRef::from(stream.socket()).set_tcp_keepalive(&keepalive)?;
            }
            Ok(TokioIo::new(MonitoredStream { stream, rejection: Some(rejection) }))
        })
    }
}

/// A connection whose first read is checked for a rejection.
#[derive(Debug)]
pub(crate) struct MonitoredStream {
    stream: Stream,
    /// Where to record a rejection. `None` after the first read.
    rejection: Option<RejectionReason>,
}

impl AsyncRead for MonitoredStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let outcome = Pin::new(&mut self.stream).poll_read(context, buffer);
        if let Poll::Ready(outcome) = &outcome
            && let Some(rejection) = self.rejection.take()
        {
            let received = buffer.filled().get(before..).unwrap_or_default();
            let reason = match outcome {
                Err(why) => TlsFailure::of(why).map(|fault| fault.to_string()),
                Ok(()) if self.stream.is_secure() || !tls::needs_tls(received) => None,
                Ok(()) => Some("the server requires TLS; use an https:// endpoint".to_owned()),
            };
            if reason.is_some() {
                *rejection.lock() = reason;
            }
        }
        outcome
    }
}

impl AsyncWrite for MonitoredStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
