//! Keeps a lease alive in the background, so that its keys are deleted when the holder dies.

use crate::client::Client;
use crate::error::Error;
use crate::members::pool::ClientLifetime;
use proto::etcdserverpb::LeaseKeepAliveRequest;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Renewals per TTL. All but one may be lost.
const RENEWALS: u32 = 3;

/// The pause after a failed renewal.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);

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
        let requested_at = Instant::now();
        let granted = self.lease_grant_retried(ttl).await?;
        self.maybe_discover(ClientLifetime::Long);
        let (renewed, validity) = watch::channel(LeaseValidity::since(requested_at, granted.ttl));
        let keeper = tokio::spawn(keep_alive(self.clone(), granted.id, renewed));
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
            let left = self.validity.borrow().until.saturating_duration_since(Instant::now());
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

/// The period for which a lease is certainly valid.
#[derive(Clone, Copy, Debug)]
struct LeaseValidity {
    length: Duration,
    until: Instant,
}

impl LeaseValidity {
    /// Counts from the time of the request, which is safe because the cluster starts counting later.
    fn since(requested_at: Instant, seconds: i64) -> Self {
        let length = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        Self { length, until: requested_at + length }
    }

    /// The time of the next renewal. It counts from the last request, so that a slow response does not delay it.
    fn renewal(self) -> Instant {
        self.until - self.length + self.length / RENEWALS
    }
}

/// Renews a lease until it may have expired.
async fn keep_alive(client: Client, lease: i64, renewed: watch::Sender<LeaseValidity>) {
    let mut validity = *renewed.borrow();
    let mut next = validity.renewal();
    loop {
        sleep_until(validity.until.min(next)).await;
        let requested_at = Instant::now();
        match timeout_at(validity.until, client.send(LeaseKeepAliveRequest { id: lease })).await {
            Ok(Ok(response)) if response.ttl > 0 => {
                validity = LeaseValidity::since(requested_at, response.ttl);
                renewed.send_replace(validity);
                next = validity.renewal();
            }
            Ok(Err(_)) if Instant::now() < validity.until => next = Instant::now() + RETRY_PAUSE,
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_holder_is_warned_before_its_lease_may_expire_and_renewals_postpone_that() {
        let client = Client::new(["127.0.0.1:1"]).unwrap();
        let begun = Instant::now();
        let seconds = Duration::from_secs;
        let (renewed, validity) = watch::channel(LeaseValidity::since(begun, 10));
        let keeper = tokio::spawn(async move {
            sleep(seconds(3)).await;
            renewed.send_replace(LeaseValidity::since(Instant::now(), 10));
        });
        let lease = Lease { client, id: 1, validity, keeper, revoke_on_drop: false };
        lease.expiring(seconds(2)).await;
        assert_eq!(begun.elapsed().as_secs(), 11);
    }

    /// The pause began with the response, so two slow renewals in a row lost a lock.
    #[test]
    fn the_next_renewal_counts_from_the_request() {
        let requested_at = Instant::now();
        let renewal = LeaseValidity::since(requested_at, 9).renewal();
        assert_eq!(renewal, requested_at + Duration::from_secs(3));
    }

    /// A slow grant leaves less of the TTL than the pause before the first renewal. The clock is simulated.
    #[tokio::test(start_paused = true)]
    async fn the_loss_of_a_lease_is_reported_when_it_may_have_expired() {
        let client = Client::new(["127.0.0.1:1"]).unwrap();
        let until = Instant::now() + Duration::from_secs(1);
        let validity = LeaseValidity { length: Duration::from_secs(30), until };
        keep_alive(client, 1, watch::Sender::new(validity)).await;
        assert!(Instant::now() < until + RETRY_PAUSE);
    }
}
