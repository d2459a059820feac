//! Remembers that a node of another cluster has dialled this one, so that `status` and `doctor` can name both clusters.

use base::ClusterId;
use parking_lot::Mutex;
use proto::cause::condition::OTHER_CLUSTER;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For how long an attempt is reported. A node that keeps running dials more often.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// The last handshake that named another cluster.
#[derive(Clone, Default, Debug)]
pub(crate) struct OtherCluster(Arc<Mutex<Option<(ClusterId, IpAddr, Instant)>>>);

impl OtherCluster {
    pub(crate) fn record(&self, cluster: ClusterId, from: IpAddr) {
        *self.0.lock() = Some((cluster, from, Instant::now()));
    }

    /// The entry for the errors of the member's status, if there was an attempt lately.
    pub(crate) fn report(&self) -> Option<String> {
        let (ClusterId(cluster), from, at) = (*self.0.lock())?;
        (at.elapsed() < REPORTED_FOR)
            .then(|| format!("{OTHER_CLUSTER}, {cluster:x}, dials this member from {from}"))
    }
}
