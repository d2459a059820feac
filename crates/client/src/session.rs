//! Keeps a lease alive in the background, so that its keys are deleted when the holder dies.

use crate::caller::Client;
use crate::error::Error;
use api::etcd::wire::etcdserverpb::{LeaseGrantRequest, LeaseRevokeResponse};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout_at};

/// Renewals per TTL. All but one may be lost.
const RENEWALS: u32 = 3;

/// The pause after a failed renewal.
const AGAIN: Duration = Duration::from_millis(200);

/// A lease that is renewed until this is dropped or ended.
#[derive(Debug)]
pub struct Session {
    pub(crate) client: Client,
    lease: i64,
    /// Closes when the lease has expired, or may have.
    over: watch::Receiver<()>,
    keeper: JoinHandle<()>,
}

impl Client {
    /// Starts a session with a lease of `ttl` seconds, or of the cluster's minimum if that is longer.
    pub async fn session(&self, ttl: i64) -> Result<Session, Error> {
        let asked = Instant::now();
        let granted = self.lease_grant(LeaseGrantRequest { ttl, id: 0 }).await?;
        let (alive, over) = watch::channel(());
        let (client, lease) = (self.clone(), granted.id);
        let keeper = tokio::spawn(async move {
            keep(client, lease, Life::since(asked, granted.ttl)).await;
            drop(alive);
        });
        Ok(Session { client: self.clone(), lease, over, keeper })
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
        let mut over = self.over.clone();
        while over.changed().await.is_ok() {}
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
struct Life {
    length: Duration,
    until: Instant,
}

impl Life {
    /// Counts from the time of the request, which is safe because the cluster starts counting later.
    fn since(asked: Instant, seconds: i64) -> Self {
        let length = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        Self { length, until: asked + length }
    }
}

/// Renews a lease until it may have expired.
async fn keep(client: Client, lease: i64, mut life: Life) {
    let mut pause = life.length / RENEWALS;
    loop {
        sleep(pause).await;
        let asked = Instant::now();
        match timeout_at(life.until, client.lease_keep_alive(lease)).await {
            Ok(Ok(answer)) if answer.ttl > 0 => {
                life = Life::since(asked, answer.ttl);
                pause = life.length / RENEWALS;
            }
            Ok(Err(_)) if Instant::now() < life.until => pause = AGAIN,
            _ => return,
        }
    }
}
