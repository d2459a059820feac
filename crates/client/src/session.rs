//! Keeps a lease alive in the background, so that its keys are deleted when the holder dies.

use crate::client::Client;
use crate::error::Error;
use api::etcd::wire::etcdserverpb::{LeaseGrantRequest, LeaseRevokeResponse};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Renewals per TTL. All but one may be lost.
const RENEWALS: u32 = 3;

/// The pause after a failed renewal.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A lease that is renewed until this is dropped or ended.
#[derive(Debug)]
pub struct Session {
    pub(crate) client: Client,
    lease: i64,
    /// Closes when the lease has expired, or may have.
    expired: watch::Receiver<()>,
    keeper: JoinHandle<()>,
}

impl Client {
    /// Starts a session with a lease of `ttl` seconds, or of the cluster's minimum if that is longer.
    pub async fn session(&self, ttl: i64) -> Result<Session, Error> {
        let requested_at = Instant::now();
        let granted = self.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await?;
        let (alive, expired) = watch::channel(());
        let (client, lease) = (self.clone(), granted.id);
        let keeper = tokio::spawn(async move {
            keep_alive(client, lease, LeaseValidity::since(requested_at, granted.ttl)).await;
            drop(alive);
        });
        Ok(Session { client: self.clone(), lease, expired, keeper })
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
        let mut expired = self.expired.clone();
        while expired.changed().await.is_ok() {}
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
async fn keep_alive(client: Client, lease: i64, mut validity: LeaseValidity) {
    let mut pause = validity.length / RENEWALS;
    loop {
        sleep_until(validity.until.min(Instant::now() + pause)).await;
        let requested_at = Instant::now();
        match timeout_at(validity.until, client.lease_keep_alive(lease)).await {
            Ok(Ok(response)) if response.ttl > 0 => {
                validity = LeaseValidity::since(requested_at, response.ttl);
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

    /// A slow grant leaves less of the TTL than the pause before the first renewal. The clock is simulated.
    #[tokio::test(start_paused = true)]
    async fn the_loss_of_a_lease_is_reported_when_it_may_have_expired() {
        let client = Client::connect(&["127.0.0.1:1"], crate::Timeouts::default()).unwrap();
        let until = Instant::now() + Duration::from_secs(1);
        keep_alive(client, 1, LeaseValidity { length: Duration::from_secs(30), until }).await;
        assert!(Instant::now() < until + RETRY_PAUSE);
    }
}
