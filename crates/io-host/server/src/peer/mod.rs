//! Connections between nodes. Each node dials every other node once per traffic class, so that bulk
//! traffic never delays a vote. Connections are one-way: only the dialling side sends.
//!
//! Uses `lane` and the folders that it uses, and `auth` to add a joining node.

mod accept;
pub(crate) mod admission;
mod dial;
mod frame;
mod handshake;
mod link;
mod peers;
pub(crate) mod question;
pub(crate) mod report;
mod send_queue;
pub(crate) mod tunnel;

pub(crate) use accept::PeerAcceptor;
pub(crate) use dial::dial;
pub(crate) use peers::{LocalIdentity, NewPeers, PeerConnections, PeerOptions};
