//! The peer protocol: the messages that nodes exchange, and the state of the connections between
//! them.
//!
//! A node may host hundreds of consensus groups, so it cannot afford a connection or a heartbeat
//! for each group. Instead, all groups share the connections to a peer. Their messages are batched
//! into *frames*, and a single node-level heartbeat carries the state of every active group.
//!
//! ```text
//!   replicas         outgoing                   connections to one peer
//!
//!   group 0 --+      hold each message     +--> urgent:      votes, heartbeats
//!   group 1 --+----> until its log write --+--> bulk:        entries, forwarded requests
//!   group 7 --+      is durable, batch     +--> checkpoints: chunks, large values
//! ```
//!
//! The three connection classes ([`crate::event::Class`]) prevent head-of-line blocking:
//! replication never delays an election, and a checkpoint transfer never delays a write. Each
//! connection starts with a handshake ([`hello`]) that verifies the cluster ID and both node IDs.
//!
//! # Delivery
//!
//! An open connection is assumed to deliver every frame eventually. Messages are therefore
//! retransmitted when a connection is replaced, rather than on a timer. A retransmission can
//! produce a duplicate, so the receiver deduplicates forwarded writes (`duplicates`).
//!
//! # Failure detection
//!
//! Three independent mechanisms watch each link:
//!
//! - `connectivity` decides whether a peer is reachable, based on heartbeats and closed sockets.
//! - `suspicion` learns a timeout for each link, so that followers can replace a failed leader
//!   before the election timeout expires.
//! - `redial` replaces connections that are open but no longer deliver anything.
//!
//! The `control::failure_detector` module drives them and notifies the replicas.
//!
//! This module uses `event` and the modules below it. It does not depend on replicas.

pub(crate) mod addresses;
pub(crate) mod connectivity;
pub(crate) mod duplicates;
pub(crate) mod heartbeat;
pub mod hello;
pub(crate) mod outgoing;
pub(crate) mod redial;
pub(crate) mod round_trip;
pub mod summary;
pub(crate) mod suspicion;
pub(crate) mod wire;

pub use wire::forge;
