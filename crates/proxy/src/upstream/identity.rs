//! Keeps all calls in one cluster, and decides when another takes its place (docs/decisions/0090-startup.md).
//!
//! A process never changes its cluster, so one question for each connection leaves no moment in which a call could reach another.

use super::cluster::Cluster;
use super::member::{Connection, Member, Traffic};
use crate::bounds::DIAL_TIMEOUT;
use base::ClusterIdentity;
use futures_util::stream::{FuturesUnordered, StreamExt};
use ingress::task;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tracing::warn;

/// An identity, or none, that tasks share without a lock.
#[derive(Debug, Default)]
pub(crate) struct IdentityCell(AtomicU64);

impl IdentityCell {
    pub(crate) fn get(&self) -> Option<ClusterIdentity> {
        Some(ClusterIdentity(self.0.load(Relaxed))).filter(|it| it.0 > 0)
    }

    pub(crate) fn set(&self, identity: Option<ClusterIdentity>) {
        self.0.store(identity.unwrap_or_default().0, Relaxed);
    }
}

/// The cluster that gets the calls.
#[derive(Debug, Default)]
pub(crate) struct Followed {
    /// It has none before the first connection, and if the servers show none.
    pub(crate) identity: IdentityCell,
    pub(super) cluster: OnceLock<Weak<Cluster>>,
    /// Held during a [`survey`].
    surveying: Arc<Mutex<()>>,
}

/// What the servers show, in the order of their responses.
#[derive(Default)]
struct Shown {
    configured: Vec<Option<ClusterIdentity>>,
    /// One for each discovered address that has been a server's, also if it is silent now.
    discovered: Vec<Option<ClusterIdentity>>,
}

impl Followed {
    /// Decides whether a connection that has not shown the followed identity may carry a call.
    pub(super) async fn admit(
        &self,
        member: &Member,
        connection: &Connection,
    ) -> Result<(), String> {
        if self.identity.get().is_none() {
            // An address that is not verified gets only the call that verifies it.
            if member.is_verified.load(Relaxed) {
                self.identity.set(connection.identity.get());
            }
            return Ok(());
        }
        // The server may have learned its identity since the connection began.
        if timeout(DIAL_TIMEOUT, connection.ask_identity()).await != Ok(true) {
            return Err("no response in time".into());
        }
        let is_followed = || connection.identity.get() == self.identity.get();
        if !is_followed() {
            if let Ok(guard) = Arc::clone(&self.surveying).try_lock_owned()
                && let Some(cluster) = self.cluster.get().and_then(Weak::upgrade)
            {
                // A heartbeat gives up sooner than the dial of a dead server, and must not take the survey with it.
                task::spawn(async move {
                    survey(&cluster).await;
                    drop(guard);
                });
            }
            drop(self.surveying.lock().await);
        }
        if is_followed() {
            return Ok(());
        }
        let Some(identity) = connection.identity.get() else {
            return Err("it does not show the identity of the cluster".into());
        };
        if !connection.was_reported.swap(true, Relaxed) {
            warn!(url = member.url(), %identity, "a server belongs to another cluster, and gets no calls");
        }
        Err("it belongs to another cluster".into())
    }
}

/// Asks all known addresses, and follows another cluster if no server of the present one answers.
async fn survey(cluster: &Cluster) {
    let Some(former) = cluster.followed.identity.get() else { return };
    let mut asked = FuturesUnordered::new();
    for member in cluster.addresses() {
        asked.push(async move {
            let ask = async {
                let connection = member.pooled(Traffic::Own).await.ok()?;
                connection.ask_identity().await.then_some(connection)
            };
            let connection = timeout(DIAL_TIMEOUT, ask).await.ok().flatten();
            (member, connection)
        });
    }
    let mut shown = Shown::default();
    while let Some((member, connection)) = asked.next().await {
        let identity = connection.as_ref().and_then(|it| it.identity.get());
        if identity == Some(former) {
            // A server that an agent only remembers may be the only way to its cluster.
            member.is_verified.store(true, Relaxed);
            return;
        }
        if cluster.is_configured(&member) {
            shown.configured.extend(connection.map(|_| identity));
        } else if member.is_verified.load(Relaxed) {
            shown.discovered.push(identity);
        }
    }
    let next = shown.successor_of(former);
    if next != Some(former) {
        warn!(%former, ?next, "no server of the cluster answers; following the one that has taken its place");
        cluster.followed.identity.set(next);
    }
}

impl Shown {
    /// The identity to follow while no server shows `former`.
    fn successor_of(&self, former: ClusterIdentity) -> Option<ClusterIdentity> {
        if let Some(identity) = self.configured.iter().flatten().next() {
            return Some(*identity);
        }
        // Any machine may inherit one address. A cluster that has most of them was restored or founded there.
        for identity in self.discovered.iter().flatten() {
            let count = self.discovered.iter().filter(|it| **it == Some(*identity)).count();
            if count > 1 && 2 * count > self.discovered.len() {
                return Some(*identity);
            }
        }
        // A configured server without an identity may be of a cluster at version 1.
        self.configured.is_empty().then_some(former)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_identity_needs_a_configured_address_or_most_of_the_discovered_ones() {
        let [old, new] = [1, 2].map(|it| Some(ClusterIdentity(it)));
        let next = |configured: &[_], discovered: &[_]| {
            let shown = Shown { configured: configured.to_vec(), discovered: discovered.to_vec() };
            shown.successor_of(ClusterIdentity(1))
        };
        assert_eq!(next(&[None, new], &[]), new);
        assert_eq!(next(&[], &[new, new, None]), new);
        assert_eq!(next(&[], &[new]), old);
        assert_eq!(next(&[], &[new, new, None, None]), old);
        assert_eq!(next(&[None], &[new]), None);
    }
}
