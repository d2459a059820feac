//! Loads and reloads a node's TLS certificates for clients, metrics and peers.

use crate::error::ServerError;
use config::{Listen, PeerNames, ServerConfig};
use ingress::task;
use std::sync::Arc;
use tls::{Options, Role, Security};

/// The TLS settings for all of a node's listeners and connections.
#[derive(Debug)]
pub(crate) struct TlsContexts {
    pub(crate) client: Option<Arc<Security>>,
    /// The settings for metrics listeners, which use the client port's certificate without client
    /// authentication.
    pub(crate) metrics: Option<Arc<Security>>,
    /// The settings for Consul HTTPS listeners, if they differ from those of the client port.
    pub(crate) consul: Option<Arc<Security>>,
    pub(crate) peer: PeerTls,
}

/// TLS settings for peer connections.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerTls {
    pub(crate) security: Option<Arc<Security>>,
    /// The settings for outgoing connections, if they use a different certificate.
    pub(crate) dialling: Option<Arc<Security>>,
    pub(crate) names: PeerNames,
    /// The settings of the client port, if it verifies client certificates.
    pub(crate) clients: Option<Arc<Security>>,
}

impl PeerTls {
    pub(crate) fn for_dialling(&self) -> Option<&Security> {
        self.dialling.as_deref().or(self.security.as_deref())
    }
}

impl TlsContexts {
    /// Reads all certificate files, so that an error aborts startup early.
    pub(crate) fn load(config: &ServerConfig) -> Result<Self, ServerError> {
        let read = |whom, options: Option<Options>| {
            let security = options.map(Security::new).transpose();
            security.map_err(|why| ServerError::Tls { whom, why })
        };
        let needed = config.listen_metrics.iter().any(|Listen { secure, .. }| *secure);
        let metrics = config.client_tls.clone().filter(|_| needed);
        let role = Role::Server { client_certificates: false };
        let security = read("peers", config.peer_tls.clone())?;
        let client = read("clients", config.client_tls.clone())?;
        let peer = PeerTls {
            security,
            dialling: read("peers", config.peer_client_tls.clone())?,
            names: config.peer_names.clone(),
            clients: client.clone().filter(|it| !it.authorities().is_empty()),
        };
        let consul = read("Consul clients", config.consul.tls.clone())?;
        tls::check_revocation_lists([&client, &consul, &peer.security].into_iter().flatten())
            .map_err(|why| ServerError::Tls { whom: "this member", why })?;
        Ok(Self {
            client,
            consul,
            metrics: read("metrics", metrics.map(|options| Options { role, ..options }))?,
            peer,
        })
    }

    /// Returns the certificates that this node presents, each with its metric label.
    pub(crate) fn shown(&self) -> Vec<(&'static str, Arc<Security>)> {
        let PeerTls { security, dialling, .. } = &self.peer;
        let all = [
            ("clients", &self.client),
            ("peers", security),
            ("dialled_peers", dialling),
            ("consul", &self.consul),
        ];
        all.into_iter().filter_map(|(whom, it)| Some((whom, it.clone()?))).collect()
    }

    /// Spawns tasks on the current runtime that reload the files when they change.
    pub(crate) fn keep_fresh(&self) {
        let all =
            [&self.client, &self.metrics, &self.consul, &self.peer.security, &self.peer.dialling];
        for security in all.into_iter().flatten() {
            task::spawn(Arc::clone(security).keep_fresh());
        }
    }
}

/// Waits until the other side's certificate is revoked. Never completes if it did not present one.
pub(crate) fn revoked(peer: Option<&tls::Peer>) -> impl Future<Output = ()> + Send + use<> {
    let peer = peer.cloned();
    async move {
        match peer {
            Some(peer) => peer.revoked().await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    /// Regression test: collecting jitter entropy took most of the CPU time of each command over
    /// TLS.
    #[test]
    fn aws_lc_is_built_without_jitter_entropy() {
        assert!(aws_lc_rs::try_fips_cpu_jitter_entropy().is_err(), "see .cargo/config.toml");
    }
}
