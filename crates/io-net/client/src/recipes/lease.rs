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

/// A lease that is renewed in the background, from [`Client::lease`].
///
/// The cluster deletes the keys that are [attached](crate::Put::lease) to it when it is revoked, or when no renewal
/// has arrived for its TTL. Dropping it revokes it in the background. If the program ends before that is done, the
/// lease expires.
#[derive(Debug)]
#[must_use = "dropping a lease revokes it"]
pub struct Lease {
    pub(crate) client: Client,
    id: i64,
    /// Changes with each renewal. Closes when the lease has expired, or may have.
    validity: watch::Receiver<LeaseValidity>,
    keeper: JoinHandle<()>,
    revoke_on_drop: bool,
}

impl Client {
    /// Grants a lease and keeps it alive. The TTL is rounded up to whole seconds and to the cluster's minimum.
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
    /// Its id, for [`Put::lease`](crate::Put::lease).
    #[must_use]
    pub const fn id(&self) -> i64 {
        self.id
    }

    /// The TTL that the cluster has granted.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.validity.borrow().length
    }

    /// Returns when a renewal finds the lease gone, or when it may have expired because no renewal succeeded for a
    /// whole TTL. A shorter outage has no effect. Cancel safe.
    pub async fn lost(&self) {
        let mut validity = self.validity.clone();
        while validity.changed().await.is_ok() {}
    }

    /// Returns when the lease may expire within `margin`, because renewals have failed. Work that must not outlast
    /// the lease has that long to end. The margin should be well below two thirds of the TTL.
    pub async fn expiring(&self, margin: Duration) {
        loop {
            let left = self.validity.borrow().until - now();
            if left <= margin {
                return;
            }
            sleep(left.saturating_sub(margin)).await;
        }
    }

    /// Revokes the lease, which deletes its keys at once. A lease that is already gone is [`Error::LeaseLost`].
    pub async fn revoke(mut self) -> Result<(), Error> {
        let revoked = self.client.lease_revoke_retried(self.id).await;
        self.revoke_on_drop = false;
        revoked
    }

    /// Stops the renewals without revoking the lease, so that its keys expire after the TTL. Returns its id.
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

/// Renews a lease until it may have expired.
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
