//! Keeps all calls in one cluster, and decides when another takes its place (docs/decisions/0090-startup.md).
//!
//! A process never changes its cluster, so one question for each connection leaves no moment in which a call could reach another.

use base::ClusterIdentity;
use futures_util::future::BoxFuture;
use ingress::task;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::Mutex;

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
    pub(super) cluster: OnceLock<Weak<dyn Survey>>,
    /// Held during a [`Survey`].
    surveying: Arc<Mutex<()>>,
}

/// The owner of all addresses, as one of them sees it.
pub(super) trait Survey: Send + Sync {
    /// Asks all addresses, and follows another cluster if that has taken the place of the present one.
    fn survey(&self) -> BoxFuture<'_, ()>;
}

/// What the servers show, in the order of their responses.
#[derive(Default)]
pub(super) struct Shown {
    /// Whether any shows the identity that is followed.
    pub(super) has_former: bool,
    /// How many addresses are configured, with the silent ones.
    pub(super) configured_count: usize,
    pub(super) configured: Vec<Option<ClusterIdentity>>,
    /// One for each discovered address that has been a server's, also if it is silent now.
    pub(super) discovered: Vec<Option<ClusterIdentity>>,
}

impl Followed {
    /// Waits for a [`Survey`], and begins one if none is under way.
    pub(super) async fn reconsider(&self) {
        if let Ok(guard) = Arc::clone(&self.surveying).try_lock_owned()
            && let Some(cluster) = self.cluster.get().and_then(Weak::upgrade)
        {
            // A heartbeat gives up sooner than the dial of a dead server, and must not take the survey with it.
            task::spawn(async move {
                cluster.survey().await;
                drop(guard);
            });
        }
        drop(self.surveying.lock().await);
    }
}

impl Shown {
    /// The identity to follow in place of `former`, which may be that of one emptied server.
    pub(super) fn successor_of(&self, former: ClusterIdentity) -> Option<ClusterIdentity> {
        let of_most = majority(&self.configured, self.configured_count);
        if of_most.is_some() || self.has_former {
            return of_most.or(Some(former));
        }
        if let Some(identity) = self.configured.iter().flatten().next() {
            return Some(*identity);
        }
        // Any machine may inherit one address. A cluster that has most of them was restored or founded there.
        if let Some(identity) = majority(&self.discovered, self.discovered.len()) {
            return Some(identity);
        }
        // A configured server without an identity may be of a cluster at version 1.
        self.configured.is_empty().then_some(former)
    }
}

/// The identity that most of `total` addresses show, and at least two.
fn majority(shown: &[Option<ClusterIdentity>], total: usize) -> Option<ClusterIdentity> {
    shown.iter().flatten().copied().find(|identity| {
        let count = shown.iter().filter(|it| **it == Some(*identity)).count();
        count > 1 && 2 * count > total
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_identity_needs_a_configured_address_or_most_of_the_discovered_ones() {
        let [old, new] = [1, 2].map(|it| Some(ClusterIdentity(it)));
        let next = |configured: &[_], discovered: &[_]| {
            let shown = Shown {
                configured: configured.to_vec(),
                discovered: discovered.to_vec(),
                has_former: configured.contains(&old),
                configured_count: configured.len(),
            };
            shown.successor_of(ClusterIdentity(1))
        };
        assert_eq!(next(&[old, new, new], &[]), new);
        assert_eq!(next(&[old, new, None], &[new, new]), old);
        assert_eq!(next(&[None, new], &[]), new);
        assert_eq!(next(&[], &[new, new, None]), new);
        assert_eq!(next(&[], &[new]), old);
        assert_eq!(next(&[], &[new, new, None, None]), old);
        assert_eq!(next(&[None], &[new]), None);
    }
}
