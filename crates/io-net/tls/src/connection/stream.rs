//! Provides a single stream type for plaintext and TLS connections.

use crate::certificate::{self, Certificate};
use crate::config::options::Loaded;
use crate::error::explained;
use rustls::CommonState;
use rustls::pki_types::CertificateDer;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsStream;

/// A plaintext or TLS connection.
#[derive(Debug)]
pub enum Stream {
    /// A plaintext connection.
    Plain(TcpStream),
    /// A TLS connection, with the peer's identity if its certificate was verified.
    Secure(Box<TlsStream<TcpStream>>, Option<Peer>),
}

/// The identity of the remote side, from its verified certificate.
#[derive(Clone, Debug)]
pub struct Peer {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) loaded: watch::Receiver<Arc<Loaded>>,
}

impl Stream {
    /// Wraps a TLS stream.
    pub(crate) fn secure(
        stream: TlsStream<TcpStream>,
        loaded: watch::Receiver<Arc<Loaded>>,
    ) -> Self {
        let peer = Peer::of(stream.get_ref().1, loaded);
        Self::Secure(Box::new(stream), peer)
    }

    /// Returns the underlying socket, for access to its options and addresses.
    #[must_use]
    pub fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Secure(stream, _) => stream.get_ref().0,
        }
    }

    /// Returns the peer's identity, if its certificate was verified.
    #[must_use]
    pub const fn peer(&self) -> Option<&Peer> {
        match self {
            Self::Plain(_) => None,
            Self::Secure(_, peer) => peer.as_ref(),
        }
    }

    /// Returns true if the connection uses TLS.
    #[must_use]
    pub const fn is_secure(&self) -> bool {
        matches!(self, Self::Secure(..))
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        match self {
            Self::Plain(socket) => Pin::new(socket),
            Self::Secure(stream, _) => Pin::new(stream),
        }
    }
}

impl Peer {
    /// Returns the identity of the remote side. Returns `None` if verification is disabled, because
    /// the remote side could then present any certificate without holding its key.
    pub(crate) fn of(
        connection: &CommonState,
        loaded: watch::Receiver<Arc<Loaded>>,
    ) -> Option<Self> {
        if loaded.borrow().is_unverified {
            return None;
        }
        Some(Self { chain: connection.peer_certificates()?.to_vec(), loaded })
    }

    /// Parses the peer's certificate.
    #[must_use]
    pub fn certificate(&self) -> Option<Certificate> {
        Certificate::read(self.chain.first()?)
    }

    /// Returns true if the peer's certificate is valid for the given DNS name or IP address.
    #[must_use]
    pub fn covers(&self, host: &str) -> bool {
        self.chain.first().is_some_and(|own| certificate::covers(own, host))
    }

    /// Returns true if every certificate in the peer's chain permits server authentication.
    #[must_use]
    pub fn is_for_servers(&self) -> bool {
        self.chain.iter().all(|it| Certificate::read(it).is_some_and(|it| it.is_for_servers))
    }

    /// Waits until a reloaded CRL revokes the peer's certificate. For client connections, also
    /// returns if the CRL can no longer be loaded.
    pub async fn revoked(mut self) {
        while self.loaded.changed().await.is_ok() {
            let Loaded { trust, closes_unchecked, .. } = &**self.loaded.borrow_and_update();
            if trust.is_list_unusable && *closes_unchecked
                || self.chain.iter().any(|it| trust.is_revoked(it))
            {
                return;
            }
        }
        std::future::pending().await
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Self::Secure(stream, _) => {
                Pin::new(stream).poll_read(context, buffer).map_err(explained)
            }
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write(context, bytes).map_err(explained)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer().poll_write_vectored(context, parts).map_err(explained)
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(socket) => socket.is_write_vectored(),
            Self::Secure(stream, _) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_flush(context).map_err(explained)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer().poll_shutdown(context).map_err(explained)
    }
}
