//! Records connection attempts from a node of another cluster, so that `status` and `doctor` can
//! report both cluster IDs.

use base::ClusterId;
use parking_lot::Mutex;
use proto::cause::condition::OTHER_CLUSTER;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long an attempt is reported. A node that is still running reconnects more often than this.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// The most recent handshake from another cluster.
#[derive(Clone, Default, Debug)]
pub(crate) struct OtherCluster(Arc<Mutex<Option<(ClusterId, IpAddr, Instant)>>>);

impl OtherCluster {
    pub(crate) fn record(&self, cluster: ClusterId, from: IpAddr) {
        *self.0.lock() = Some((cluster, from, Instant::now()));
    }

    /// Returns the error to include in this member's status, if there was a recent attempt.
    pub(crate) fn report(&self) -> Option<String> {
        let (ClusterId(cluster), from, at) = (*self.0.lock())?;
        (at.elapsed() < REPORTED_FOR).then(|| {
            format!("{OTHER_CLUSTER}, {cluster:x}, is connecting to this member from {from}")
        })
    }
}
