//! What a lane and the start of its node tell each other.

use alloc::string::String;
use alloc::vec::Vec;

/// What a lane may do, by the decisions of its node's start (docs/decisions/0090-startup.md). The default restricts nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartStatus {
    /// The directory may be a copy: the lane exchanges no frames, and serves only its status.
    pub is_fenced: bool,
    /// The node has heard that its cluster exists, and must not found it.
    pub knows_of_cluster: bool,
    /// It still listens for an earlier cluster. It founds none, and does not let the other founders begin without it.
    pub is_listening: bool,
    /// [`Progress::start`]. With 0 the heartbeats carry no progress.
    pub start: u64,
    /// The peer URLs that the metadata is to record for this node; empty if it has not moved.
    pub new_peer_urls: Vec<String>,
    /// The lines of its `zoo.cfg`, if it has read that again since its start.
    pub servers: Option<Vec<model::servers::Server>>,
}

/// How far a data directory has come (docs/decisions/0091-addresses.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// The number of its last start; 0 if that is unknown.
    pub start: u64,
    /// The durable position of its log.
    pub lsn: base::Lsn,
}

base::record!(Progress { start, lsn });

/// What a lane knows of its link to a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LinkStatus {
    /// Whether its heartbeats arrive.
    pub is_heard: bool,
    /// Whether they do, or the connections are open and no heartbeat is due.
    pub is_linked: bool,
    /// When its last heartbeat has arrived.
    pub heard_at: Option<base::Time>,
    /// What its last heartbeat has said.
    pub progress: Option<Progress>,
}
