//! What is left on a node of the replicas that it had of a group.

use base::{Ballot, Incarnation};
use bytes::Bytes;

/// What the log has of the replicas of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RetainedVote {
    /// The newest of them: what it writes voids what older ones wrote.
    pub(crate) incarnation: Incarnation,
    /// The newest promise. It binds all of them: a node that holds a shard again must not have
    /// forgotten for whom it voted when it held it first.
    pub(crate) promise: Option<(Ballot, Bytes)>,
}
