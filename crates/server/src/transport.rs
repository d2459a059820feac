//! The certificates that a node uses: for clients, for those who ask for metrics, and for peers.

use crate::config::{Listen, PeerNames, ServerConfig};
use crate::error::ServerError;
use std::sync::Arc;
use tls::{Options, Role, Security};

/// What every listener and every connection of a node is secured with.
#[derive(Debug)]
pub(crate) struct Transport {
    pub(crate) client: Option<Arc<Security>>,
    /// The same certificate, and none is asked for.
    pub(crate) metrics: Option<Arc<Security>>,
    pub(crate) peer: PeerTls,
}

/// The certificates of nodes among each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerTls {
    pub(crate) security: Option<Arc<Security>>,
    pub(crate) names: PeerNames,
}

impl Transport {
    /// Reads all files. What is wrong with them ends the start before anything else is done.
    pub(crate) fn load(config: &ServerConfig) -> Result<Self, ServerError> {
        let read = |whom, options: Option<Options>| {
            let security = options.map(Security::new).transpose();
            security.map_err(|why| ServerError::Tls { whom, why })
        };
        let needed = config.listen_metrics.iter().any(|Listen { secure, .. }| *secure);
        let metrics = config.client_tls.clone().filter(|_| needed);
        let role = Role::Server { client_certificates: false };
        let security = read("peers", config.peer_tls.clone())?;
        Ok(Self {
            client: read("clients", config.client_tls.clone())?,
            metrics: read("metrics", metrics.map(|options| Options { role, ..options }))?,
            peer: PeerTls { security, names: config.peer_names.clone() },
        })
    }

    /// The certificates that are shown, and to whom.
    pub(crate) fn shown(&self) -> Vec<(&'static str, Arc<Security>)> {
        let both = [("clients", &self.client), ("peers", &self.peer.security)];
        both.into_iter().filter_map(|(whom, it)| Some((whom, it.clone()?))).collect()
    }

    /// Reads files again when they change, for as long as the runtime lives that this is called in.
    pub(crate) fn keep_fresh(&self) {
        let all = [&self.client, &self.metrics, &self.peer.security];
        for security in all.into_iter().flatten() {
            tokio::spawn(Arc::clone(security).keep_fresh());
        }
    }
}
