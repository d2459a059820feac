//! Holds the members of the upstream cluster, and surveys their cluster identities.

use super::identity::{Followed, Survey};
use super::member::{Member, Traffic};
use crate::bounds::DIAL_TIMEOUT;
use crate::config::{Config, ConfigError};
use crate::metrics::Metrics;
use client::driver::SharedMembers;
use client_core::{IdentitySurvey, Link, Profile};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tls::Security;
use tokio::time::timeout;
use tracing::warn;

/// The cluster behind the proxy.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) members: SharedMembers<Member>,
    pub(crate) metrics: Metrics,
    pub(crate) followed: Arc<Followed>,
    /// Hashes auth tokens, so that the proxy does not have to store them.
    pub(super) hasher: RandomState,
    /// The certificates for connecting to the members, if TLS is used.
    pub(crate) security: Option<Arc<Security>>,
}

impl Cluster {
    pub(crate) fn new(config: &Config) -> Result<Arc<Self>, ConfigError> {
        let followed = Arc::new(Followed::new(config.endpoints.len()));
        let member = |url: &String| {
            let member = Member::new(url, config.upstream_tls.clone(), &followed);
            member.ok_or_else(|| ConfigError::BadEndpoint(url.clone()))
        };
        let endpoints = config.endpoints.iter().map(member).collect::<Result<Vec<_>, _>>()?;
        let members = SharedMembers::new(endpoints, Profile::Proxy, config.policy);
        let hasher = RandomState::new();
        let cluster = Arc::new(Self {
            members,
            metrics: Metrics::default(),
            followed,
            hasher,
            security: config.upstream_tls.clone(),
        });
        _ = cluster.followed.cluster.set(Arc::<Self>::downgrade(&cluster));
        Ok(cluster)
    }

    /// Returns true if connections to the members use TLS.
    pub(crate) fn is_secure(&self) -> bool {
        self.security.is_some()
    }
}

impl Survey for Cluster {
    fn survey(&self) -> BoxFuture<'_, ()> {
        Box::pin(survey(self))
    }

    fn is_trusted(&self, url: &str) -> bool {
        self.members.lock().links().any(|it| it.url() == url)
    }
}

async fn survey(cluster: &Cluster) {
    let former = cluster.followed.identity.get();
    let mut addresses = Vec::new();
    let mut survey = IdentitySurvey::new(former, &cluster.members.lock(), &mut addresses);
    let mut requested = FuturesUnordered::new();
    for member in addresses {
        requested.push(async move {
            let request = async {
                let connection = member.pooled(Traffic::Own).await.ok()?;
                let shown = connection.query_identity().await.then(|| connection.identity.get())?;
                // The host name may no longer point to this server. Close the connection, so that
                // the next dial resolves the name again.
                if connection.has_outdated_address && shown != former {
                    connection.is_closed.store(true, Relaxed);
                    return None;
                }
                Some(shown)
            };
            (member.key, timeout(DIAL_TIMEOUT, request).await.ok().flatten())
        });
    }
    while let Some((key, response)) = requested.next().await {
        if !survey.step(key, response, &mut cluster.members.lock()) {
            break;
        }
    }
    let next = survey.successor();
    if next != former {
        if let (Some(former), Some(next)) = (former, next) {
            warn!(%former, %next, "the cluster has been replaced; switching to the new cluster");
        }
        cluster.followed.identity.set(next);
    }
    cluster.followed.on_survey(next != former, survey.is_undecided());
}
