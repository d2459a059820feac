//! Keeps a lease alive in the background, so that its keys are deleted when the holder dies.

use crate::client::Client;
use crate::driver::{instant, now};
use crate::error::Error;
use client_core::{LeaseValidity, Renewal, RenewalAction, RenewalEvent};
use proto::etcdserverpb::LeaseKeepAliveRequest;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, sleep_until, timeout_at};

/// A lease that is kept alive in the background, created by [`Client::lease`].
///
/// The cluster deletes the keys [attached](crate::Put::lease) to the lease when it is revoked, or
/// when it has not been renewed within its TTL.
///
/// Dropping a `Lease` revokes it in the background. If the process exits before the revocation
/// completes, the lease expires after its TTL instead.
#[derive(Debug)]
#[must_use = "dropping a lease revokes it"]
pub struct Lease {
    pub(crate) client: Client,
    id: i64,
    /// Updated on each renewal. The channel closes when the lease has expired or may have expired.
    validity: watch::Receiver<LeaseValidity>,
    keeper: JoinHandle<()>,
    revoke_on_drop: bool,
}

impl Client {
    /// Grants a lease and keeps it alive in the background. The TTL is rounded up to whole seconds,
    /// and to at least the cluster's minimum TTL.
    pub async fn lease(&self, ttl: Duration) -> Result<Lease, Error> {
        let ttl = i64::try_from(ttl.as_nanos().div_ceil(1_000_000_000)).unwrap_or(i64::MAX);
        let requested_at = now();
        let granted = self.lease_grant_retried(ttl).await?;
        let renewal = Renewal::new(requested_at, granted.ttl);
        let (renewed, validity) = watch::channel(renewal.validity);
        let keeper = tokio::spawn(keep_alive(self.clone(), granted.id, renewal, renewed));
        Ok(Lease { client: self.clone(), id: granted.id, validity, keeper, revoke_on_drop: true })
    }
}

impl Lease {
    /// Returns the lease ID, for use with [`Put::lease`](crate::Put::lease).
    #[must_use]
    pub const fn id(&self) -> i64 {
        self.id
    }

    /// Returns the TTL granted by the cluster.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.validity.borrow().length
    }

    /// Waits until the lease is lost.
    ///
    /// The lease is lost when a renewal finds that it no longer exists, or when no renewal has
    /// succeeded for an entire TTL. Shorter outages have no effect. This method is cancel safe.
    pub async fn lost(&self) {
        let mut validity = self.validity.clone();
        while validity.changed().await.is_ok() {}
    }

    /// Waits until failed renewals have left the lease within `margin` of expiring.
    ///
    /// Work that must not outlive the lease then has `margin` left to stop. The margin should be
    /// well below two thirds of the TTL.
    pub async fn expiring(&self, margin: Duration) {
        loop {
            let left = self.validity.borrow().until - now();
            if left <= margin {
                return;
            }
            sleep(left.saturating_sub(margin)).await;
        }
    }

    /// Revokes the lease, which immediately deletes its keys.
    ///
    /// # Errors
    ///
    /// Returns [`Error::LeaseLost`] if the lease has already expired or been revoked.
    pub async fn revoke(mut self) -> Result<(), Error> {
        let revoked = self.client.lease_revoke_retried(self.id).await;
        self.revoke_on_drop = false;
        revoked
    }

    /// Stops renewing the lease without revoking it, and returns its ID. The attached keys expire
    /// after the TTL.
    pub fn detach(mut self) -> i64 {
        self.revoke_on_drop = false;
        self.id
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.keeper.abort();
        if self.revoke_on_drop
            && let Ok(runtime) = Handle::try_current()
        {
            let client = self.client.clone();
            let id = self.id;
            runtime.spawn(async move { drop(client.lease_revoke_retried(id).await) });
        }
    }
}

/// Renews a lease until it is lost.
async fn keep_alive(
    client: Client,
    id: i64,
    mut renewal: Renewal,
    renewed: watch::Sender<LeaseValidity>,
) {
    let _following = client.follow_members();
    let mut event = RenewalEvent::Tick;
    loop {
        let action = renewal.step(now(), event);
        renewed.send_replace(renewal.validity);
        let deadline = instant(renewal.deadline());
        event = RenewalEvent::Tick;
        match action {
            RenewalAction::Lost => return,
            RenewalAction::Wait => sleep_until(deadline).await,
            RenewalAction::Renew => {
                let call = client.send(LeaseKeepAliveRequest { id });
                if let Ok(result) = timeout_at(deadline, call).await {
                    event = result.map_or(RenewalEvent::Failed, |it| RenewalEvent::Renewed(it.ttl));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_holder_is_warned_before_its_lease_may_expire_and_renewals_postpone_that() {
        let client = Client::new(["127.0.0.1:1"]).unwrap();
        let begun = now();
        let seconds = Duration::from_secs;
        let (renewed, validity) = watch::channel(Renewal::new(begun, 10).validity);
        let keeper = tokio::spawn(async move {
            sleep(seconds(3)).await;
            renewed.send_replace(Renewal::new(now(), 10).validity);
        });
        let lease = Lease { client, id: 1, validity, keeper, revoke_on_drop: false };
        lease.expiring(seconds(2)).await;
        assert_eq!((now() - begun).as_secs(), 11);
    }
}
