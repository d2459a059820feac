//! Stops an initial member that has bootstrapped a cluster where an earlier one still runs.
//!
//! Initial members ask only each other whether their cluster is new. If all have empty disks, they bootstrap a second
//! cluster with the same ids. Members that joined the first one dial them every few seconds, and their handshakes show
//! that another disk is registered for the node that they dial.
//!
//! [`BOOTSTRAPPED_FILE`] exists while the node watches for such a call. After one it holds the caller's address, and keeps the
//! directory from being started again.

use crate::config::{awaits_peers, files_in, origin_in};
use crate::error::ServerError;
use base::Incarnation;
use node::event::Peer;
use node::lane::boot::{BOOTSTRAPPED_FILE, Origin};
use node::peer::hello::Hello;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::warn;

/// After a run of this length a cluster is in use, and a stray node of an abandoned one must not stop it.
const WATCH_TIME: Duration = Duration::from_secs(600);
/// How often a node without a vote checks whether it has bootstrapped.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The state of a data directory before the node opens it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DirectoryAge {
    /// This process creates it.
    New,
    /// Its node still watched for an earlier cluster when it stopped.
    Recent,
    Established,
}

/// Whether an initial member has bootstrapped its cluster for the second time.
#[derive(Debug)]
pub(crate) struct BootstrapGuard {
    data_dir: PathBuf,
    origin: Origin,
    age: DirectoryAge,
    /// Notified when the node's own cluster has gained a member.
    grown: Notify,
    /// The address of the last caller that belongs to an earlier cluster.
    caller: watch::Sender<Option<IpAddr>>,
}

impl BootstrapGuard {
    /// `None` if the node has joined an existing cluster.
    pub(crate) fn new(data_dir: &Path, age: DirectoryAge) -> Option<Self> {
        let origin = origin_in(data_dir).filter(|it| !it.has_joined)?;
        let guard = Self {
            data_dir: data_dir.into(),
            origin,
            age,
            grown: Notify::new(),
            caller: watch::Sender::new(None),
        };
        if age == DirectoryAge::New {
            guard.mark("");
        }
        Some(guard)
    }

    pub(super) fn on_peers(&self, peers: &[Peer]) {
        if peers.iter().any(|it| it.registered.is_some() && !self.origin.lists(it.id)) {
            self.grown.notify_one();
        }
    }

    /// Records a caller of an earlier cluster, and returns whether to refuse it. A node without a vote does not refuse
    /// it: such a node has bootstrapped nothing, and that cluster will replace it.
    pub(super) fn refuses(&self, hello: &Hello, own: Incarnation, from: IpAddr) -> bool {
        if !self.origin.is_disputed_by(hello, own, self.age == DirectoryAge::New) {
            return false;
        }
        self.caller.send_replace(Some(from));
        !awaits_peers(&self.data_dir)
    }

    /// Waits for a member of an earlier cluster, and marks the directory. `None` if none has called in time.
    pub(crate) async fn detect_earlier_cluster(&self) -> Option<ServerError> {
        if self.age == DirectoryAge::Established {
            return None;
        }
        while awaits_peers(&self.data_dir) {
            sleep(POLL_INTERVAL).await;
        }
        let marker = marker_in(&self.data_dir);
        let mut callers = self.caller.subscribe();
        let caller = tokio::select! {
            biased;
            Ok(caller) = callers.wait_for(Option::is_some) => (*caller)?.to_string(),
            _ = timeout(WATCH_TIME, self.grown.notified()) => {
                // A marker that stays only makes the next start watch again.
                let _ = std::fs::remove_file(&marker);
                return None;
            }
        };
        self.mark(&caller);
        Some(ServerError::BootstrappedTwice { caller, marker })
    }

    /// Writes the marker: empty for a node that watches, or with the address of a caller.
    fn mark(&self, caller: &str) {
        if let Err(why) = std::fs::write(marker_in(&self.data_dir), caller) {
            warn!(%why, "cannot mark the data directory");
        }
    }
}

fn marker_in(data_dir: &Path) -> PathBuf {
    files_in(data_dir).join(BOOTSTRAPPED_FILE)
}

/// Reads the age of a directory that is not open yet.
///
/// # Errors
/// [`BootstrapGuard::detect_earlier_cluster`] has found an earlier cluster.
pub(crate) fn age_of(data_dir: &Path) -> Result<DirectoryAge, ServerError> {
    let marker = marker_in(data_dir);
    match std::fs::read_to_string(&marker) {
        Ok(caller) if caller.is_empty() => Ok(DirectoryAge::Recent),
        Ok(caller) => Err(ServerError::BootstrappedTwice { caller, marker }),
        Err(_) if origin_in(data_dir).is_none() => Ok(DirectoryAge::New),
        Err(_) => Ok(DirectoryAge::Established),
    }
}
