//! What a connection knows about its client before the first call.

use base::KeyspaceId;
use std::net::IpAddr;
use std::sync::Arc;
use tls::{Peer, Stream};
use tracing::{debug, info};

/// A client's address and certificate, and the keyspace of its listener.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) from: IpAddr,
    pub(crate) keyspace: KeyspaceId,
    peer: Option<Peer>,
    /// Private, so that only a verified certificate can name a user.
    common_name: Option<Arc<str>>,
}

impl Origin {
    /// A client without a certificate.
    pub(crate) const fn plain(from: IpAddr, keyspace: KeyspaceId) -> Self {
        Self { from, keyspace, peer: None, common_name: None }
    }

    /// Adds the certificate that the client of `stream` presented, if any.
    pub(crate) fn with_certificate(self, stream: &Stream) -> Self {
        let peer = stream.peer().cloned();
        let certificate = peer.as_ref().and_then(Peer::certificate);
        let common_name = certificate.and_then(|certificate| certificate.common_name);
        if let Some(name) = &common_name {
            debug!(name, "a client presented a certificate");
        }
        Self { peer, common_name: common_name.map(Into::into), ..self }
    }

    /// The common name in its certificate.
    pub(crate) fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    /// Waits until its certificate is revoked.
    pub(crate) fn revoked(&self) -> impl Future<Output = ()> + Send + use<> {
        let Self { peer, common_name, .. } = self.clone();
        async move {
            match peer {
                Some(peer) => peer.revoked().await,
                None => std::future::pending().await,
            }
            info!(
                name = common_name.as_deref(),
                "a client's certificate is revoked or cannot be checked: its connection is closed"
            );
        }
    }
}
