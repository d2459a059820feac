//! Defines the state that a lane exchanges with the startup state machine in the `startup` crate.

use alloc::string::String;
use alloc::vec::Vec;

/// The restrictions that the startup state machine places on a lane. The default value imposes
/// none.
///
/// The `startup` crate decides whether a node bootstraps a cluster, joins one, or may run at a new
/// address. The lane can already be running while those decisions are pending. See
/// docs/design/membership.md.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartStatus {
    /// True if the data directory may be a copy of another node's. A fenced lane does not
    /// communicate with its peers, and serves only status requests.
    pub is_fenced: bool,
    /// True if the node has learned that its cluster already exists, so it must not bootstrap it
    /// again.
    pub knows_of_cluster: bool,
    /// True while the node is still checking for an existing cluster. Until then, it does not
    /// bootstrap a cluster, and does not let the other initial members bootstrap one without it.
    pub is_listening: bool,
    /// The value to send as [`Progress::start`]. If it is 0, heartbeats do not include the
    /// progress.
    pub start: u64,
    /// The new peer URLs to record in the metadata. Empty unless the node's address has changed.
    pub new_peer_urls: Vec<String>,
    /// The server list from `zoo.cfg`, if the node has reloaded that file since it started.
    pub servers: Option<Vec<model::servers::Server>>,
}

/// A measure of how recent a data directory is, used to tell it apart from an older copy. See
/// docs/design/membership.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// The sequence number of the most recent startup, or 0 if unknown.
    pub start: u64,
    /// The durable LSN of the WAL.
    pub lsn: base::Lsn,
}

base::record!(Progress { start, lsn });

/// The state of a lane's link to a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkStatus {
    /// True if the peer's heartbeats are arriving.
    pub is_heard: bool,
    /// True if the peer's heartbeats are arriving, or if the connections are open and no heartbeat
    /// is overdue.
    pub is_linked: bool,
    /// The arrival time of the last heartbeat.
    pub heard_at: Option<base::Time>,
    /// The progress that the peer reported in its last heartbeat.
    pub progress: Option<Progress>,
}
