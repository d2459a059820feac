//! Keeps all calls in one cluster, until another takes its place (docs/decisions/0090-startup.md).
//!
//! A process never changes its cluster, so one question for each connection leaves no moment in which a call could reach another.

use base::ClusterIdentity;
use client_core::IdentitySurvey;
use futures_util::future::BoxFuture;
use ingress::task;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::sleep;

/// When a provisional choice is surveyed again. The wait grows, because most configured addresses may be gone for good.
const CONFIRM_WAIT_MIN: Duration = Duration::from_secs(2);
const CONFIRM_WAIT_MAX: Duration = Duration::from_secs(30);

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
    /// Whether it was chosen without most of the configured addresses, and those have not agreed since.
    is_provisional: AtomicBool,
    /// Whether the first connection must begin surveys, because enough addresses are configured to overrule it.
    doubts_first_choice: AtomicBool,
}

/// The owner of all addresses, as one of them sees it.
pub(super) trait Survey: Send + Sync {
    /// Asks all addresses, and follows another cluster if that has taken the place of the present one.
    fn survey(&self) -> BoxFuture<'_, ()>;

    /// Whether the address is configured or verified.
    fn is_trusted(&self, url: &str) -> bool;
}

impl Followed {
    /// `configured` counts the configured addresses.
    pub(super) fn new(configured: usize) -> Self {
        let doubts_first_choice = (configured >= IdentitySurvey::VOTING_ADDRESSES_MIN).into();
        Self { doubts_first_choice, ..Self::default() }
    }

    /// The first cluster that responds, or the one that an agent has stored, may be at an outdated address.
    pub(super) fn on_connected(self: &Arc<Self>) {
        if self.doubts_first_choice.swap(false, Relaxed) {
            self.on_survey(true, true);
        }
    }

    /// Takes the result of a [`Survey`]. While another cluster serves the calls, nothing else would notice that the former
    /// one has returned, so a provisional choice is surveyed until it is decided.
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
