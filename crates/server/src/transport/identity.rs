//! Identifies the client of a connection by its address and certificate.

use std::net::IpAddr;
use std::sync::Arc;
use tls::{Peer, Stream};
use tracing::{debug, info};

/// A client's address and its certificate, if it presented one.
#[derive(Clone, Debug)]
pub(crate) struct ClientIdentity {
    peer: Option<Peer>,
    pub(crate) from: IpAddr,
    /// The common name in its certificate, used as the user name.
    pub(crate) common_name: Option<Arc<str>>,
}

impl ClientIdentity {
    pub(crate) fn of(stream: &Stream, from: IpAddr) -> Self {
        let peer = stream.peer().cloned();
        let certificate = peer.as_ref().and_then(Peer::certificate);
        let common_name = certificate.and_then(|certificate| certificate.common_name);
        if let Some(name) = &common_name {
            debug!(name, "a client presented a certificate");
        }
        Self { peer, from, common_name: common_name.map(Into::into) }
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
