//! Keeps a lease alive in the background, so that its keys are deleted when the holder dies.

use crate::client::Client;
use crate::error::Error;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeResponse};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Renewals per TTL. All but one may be lost.
const RENEWALS: u32 = 3;

/// The pause after a failed renewal.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A lease that is renewed until this is dropped or ended.
#[derive(Debug)]
pub struct Session {
    pub(crate) client: Client,
    lease: i64,
    /// Changes with each renewal. Closes when the lease has expired, or may have.
    validity: watch::Receiver<LeaseValidity>,
    keeper: JoinHandle<()>,
}

impl Client {
    /// Starts a session with a lease of `ttl` seconds, or of the cluster's minimum if that is longer.
    pub async fn session(&self, ttl: i64) -> Result<Session, Error> {
        let requested_at = Instant::now();
        let granted = self.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await?;
        let (renewed, validity) = watch::channel(LeaseValidity::since(requested_at, granted.ttl));
        let keeper = tokio::spawn(keep_alive(self.clone(), granted.id, renewed));
        Ok(Session { client: self.clone(), lease: granted.id, validity, keeper })
    }
}

impl Session {
    /// The lease.
    #[must_use]
    pub const fn lease(&self) -> i64 {
        self.lease
    }

    /// Returns when the lease has expired, or may have because no renewal succeeded for a whole TTL. From then on
    /// another client may hold its locks. A shorter outage has no effect.
    pub async fn lost(&self) {
        let mut validity = self.validity.clone();
        while validity.changed().await.is_ok() {}
    }

    /// The TTL that the cluster has granted.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.validity.borrow().length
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

    /// Revokes the lease, which deletes its keys at once.
    pub async fn end(self) -> Result<LeaseRevokeResponse, Error> {
        self.client.lease_revoke(self.lease).await
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.keeper.abort();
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
}

/// Renews a lease until it may have expired.
async fn keep_alive(client: Client, lease: i64, renewed: watch::Sender<LeaseValidity>) {
    let mut validity = *renewed.borrow();
    let mut pause = validity.length / RENEWALS;
    loop {
        sleep_until(validity.until.min(Instant::now() + pause)).await;
        let requested_at = Instant::now();
        match timeout_at(validity.until, client.lease_keep_alive(lease)).await {
            Ok(Ok(response)) if response.ttl > 0 => {
                validity = LeaseValidity::since(requested_at, response.ttl);
                renewed.send_replace(validity);
                pause = validity.length / RENEWALS;
            }
            Ok(Err(_)) if Instant::now() < validity.until => pause = RETRY_PAUSE,
            _ => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_holder_is_warned_before_its_lease_may_expire_and_renewals_postpone_that() {
        let client = Client::connect(&["127.0.0.1:1"], crate::Timeouts::default()).unwrap();
        let (begun, seconds) = (Instant::now(), Duration::from_secs);
        let (renewed, validity) = watch::channel(LeaseValidity::since(begun, 10));
        let keeper = tokio::spawn(async move {
            sleep(seconds(3)).await;
            renewed.send_replace(LeaseValidity::since(Instant::now(), 10));
        });
        Session { client, lease: 1, validity, keeper }.expiring(seconds(2)).await;
        assert_eq!(begun.elapsed().as_secs(), 11);
    }

    /// A slow grant leaves less of the TTL than the pause before the first renewal. The clock is simulated.
    #[tokio::test(start_paused = true)]
    async fn the_loss_of_a_lease_is_reported_when_it_may_have_expired() {
        let client = Client::connect(&["127.0.0.1:1"], crate::Timeouts::default()).unwrap();
        let until = Instant::now() + Duration::from_secs(1);
        let validity = LeaseValidity { length: Duration::from_secs(30), until };
        keep_alive(client, 1, watch::Sender::new(validity)).await;
        assert!(Instant::now() < until + RETRY_PAUSE);
    }
}
