//! Ensures that all calls go to the same cluster, until that cluster is replaced
//! (docs/design/membership.md).
//!
//! A server process never changes clusters, so checking the identity once per connection is enough
//! to guarantee that no call reaches another cluster.

use base::ClusterIdentity;
use client_core::IdentitySurvey;
use futures_util::future::BoxFuture;
use ingress::task;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::sleep;

/// The range of delays before a provisional choice is surveyed again. The delay grows, because most
/// of the configured addresses may be gone permanently.
const CONFIRM_WAIT_MIN: Duration = Duration::from_secs(2);
const CONFIRM_WAIT_MAX: Duration = Duration::from_secs(30);

/// An optional cluster identity that can be shared between tasks without a lock.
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

/// The cluster that calls are currently sent to.
#[derive(Debug, Default)]
pub(crate) struct Followed {
    /// The cluster's identity. It is unset before the first connection, and if the servers do not
    /// report one.
    pub(crate) identity: IdentityCell,
    pub(super) cluster: OnceLock<Weak<dyn Survey>>,
    /// Held during a [`Survey`].
    surveying: Arc<Mutex<()>>,
    /// Whether the cluster was chosen without a majority of the configured addresses, and no
    /// majority has agreed since.
    is_provisional: AtomicBool,
    /// Whether the first connection must trigger surveys, because there are enough configured
    /// addresses to override its choice.
    must_confirm_first_choice: AtomicBool,
}

/// The operations that a single member needs from the cluster that owns all addresses.
pub(super) trait Survey: Send + Sync {
    /// Queries all addresses, and switches to another cluster if it has replaced the current one.
    fn survey(&self) -> BoxFuture<'_, ()>;

    /// Returns true if the address is configured or verified.
    fn is_trusted(&self, url: &str) -> bool;
}

impl Followed {
    /// Creates the state for a proxy with `configured` configured addresses.
    pub(super) fn new(configured: usize) -> Self {
        let must_confirm_first_choice = (configured >= IdentitySurvey::VOTING_ADDRESSES_MIN).into();
        Self { must_confirm_first_choice, ..Self::default() }
    }

    /// Schedules surveys after the first connection. The first cluster to respond, or the one that
    /// an agent has saved, may be at an outdated address.
    pub(super) fn on_connected(self: &Arc<Self>) {
        if self.must_confirm_first_choice.swap(false, Relaxed) {
            self.on_survey(true, true);
        }
    }

    /// Records the result of a [`Survey`]. A provisional choice is surveyed repeatedly until it is
    /// confirmed, because nothing else would notice the previous cluster coming back while another
    /// one is serving calls.
    pub(super) fn on_survey(self: &Arc<Self>, has_changed: bool, is_undecided: bool) {
        if !is_undecided {
            self.is_provisional.store(false, Relaxed);
        } else if has_changed && !self.is_provisional.swap(true, Relaxed) {
            let followed = Arc::downgrade(self);
            task::spawn(async move {
                let mut wait = CONFIRM_WAIT_MIN;
                loop {
                    sleep(wait).await;
                    wait = CONFIRM_WAIT_MAX.min(wait + wait / 4);
                    match followed.upgrade() {
                        Some(it) if it.is_provisional.load(Relaxed) => it.reconsider().await,
                        _ => return,
                    }
                }
            });
        }
    }

    /// Waits for a [`Survey`] to finish, starting one if none is in progress.
    pub(super) async fn reconsider(&self) {
        if let Ok(guard) = Arc::clone(&self.surveying).try_lock_owned()
            && let Some(cluster) = self.cluster.get().and_then(Weak::upgrade)
        {
            // Run the survey in its own task. A heartbeat times out sooner than the dial to a dead
            // server, and must not cancel the survey.
            task::spawn(async move {
                cluster.survey().await;
                drop(guard);
            });
        }
        drop(self.surveying.lock().await);
    }
}
