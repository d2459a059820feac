//! The vote that a node retains after its replica of a group is removed.
//!
//! The shard may return to this node, and a new replica that knew nothing of the old one could vote twice in one term.

use base::{Ballot, Incarnation};
use bytes::Bytes;

/// The incarnation of a record that voids the log of a removed replica. No disk or replica has it.
pub(crate) const TOMBSTONE: Incarnation = Incarnation(0);

/// The state that the log keeps across successive replicas of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RetainedVote {
    /// The incarnation of the newest replica. Its records supersede those of older ones.
    pub(crate) incarnation: Incarnation,
    /// The newest promise. It binds all replicas: a node that holds a shard again must remember its earlier vote.
    pub(crate) promise: Option<(Ballot, Bytes)>,
}
