//! The identity that a replica attaches to its messages.

use base::{Era, GroupId, Incarnation};

/// Identifies the sending replica in every message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Sender {
    /// The replica's group.
    pub(crate) group: GroupId,
    /// The replica's current era.
    pub(crate) era: Era,
    /// The incarnation of the replica's disk.
    pub(crate) incarnation: Incarnation,
}
