//! Stops a node that has founded a cluster of one where an earlier cluster still runs.
//!
//! The founder of a cluster that began with one member asks nobody before it founds. On an empty disk it founds a second
//! cluster, with the same ids. It learns that only when a member of the first one calls, as each does every few seconds.

use crate::auth::probe::Probe;
use crate::error::ServerError;
use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

/// The file that keeps such a directory from being started again. It holds the address of the caller.
const MARKER_FILE: &str = "node.refounded";

/// After this time a cluster is in use, and a stray node of an abandoned one must not stop it.
const WATCH_TIME: Duration = Duration::from_secs(600);

/// Whether this process may have founded a cluster for the second time.
#[derive(Debug, Default)]
pub(crate) struct Founding {
    /// It has founded a cluster lately, which has never had another member.
    is_alone: AtomicBool,
    /// The address of the last caller that belongs to a cluster with the same id.
    caller: watch::Sender<Option<IpAddr>>,
}

impl Founding {
    pub(crate) fn set_alone(&self, is_alone: bool) {
        self.is_alone.store(is_alone, Ordering::Relaxed);
    }

    pub(super) fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Relaxed)
    }

    pub(super) fn on_caller(&self, from: IpAddr) {
        self.caller.send_replace(Some(from));
    }

    /// Waits for a member of an earlier cluster, and marks the directory. `None` if none has called in time.
    pub(crate) async fn find_earlier(&self, probe: &Probe, data_dir: &Path) -> Option<ServerError> {
        let mut callers = self.caller.subscribe();
        let find = async {
            loop {
                callers.changed().await.ok()?;
                // A member that was just added may call before the transport knows it.
                let is_only = probe.members().await.is_ok_and(|(_, members)| members.len() == 1);
                if is_only && self.is_alone() {
                    return *callers.borrow();
                }
            }
        };
        let caller = timeout(WATCH_TIME, find).await;
        // It stays set after a call, so that no message of the other cluster reaches this one.
        let caller = caller.inspect_err(|_| self.set_alone(false)).ok()??.to_string();
        if let Err(why) = std::fs::write(data_dir.join(MARKER_FILE), &caller) {
            warn!(%why, "cannot mark the data directory");
        }
        Some(ServerError::FoundedTwice { caller, marker: data_dir.join(MARKER_FILE) })
    }
}

/// Fails for a directory that [`Founding::find_earlier`] has marked.
pub(crate) fn check_marker(data_dir: &Path) -> Result<(), ServerError> {
    let marker = data_dir.join(MARKER_FILE);
    match std::fs::read_to_string(&marker) {
        Ok(caller) => Err(ServerError::FoundedTwice { caller, marker }),
        Err(_) => Ok(()),
    }
}
