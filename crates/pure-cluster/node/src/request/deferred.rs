//! Reads that cannot finish on the event loop, because they are expensive or need large values that
//! are not in memory.

use super::{Request, StateQuery};
use any_model::State;
use base::Time;
use core::net::IpAddr;
use model::value::ValueNeeds;

/// A read that has met its consistency level but has not been executed yet. It can run on any later
/// state, since that meets the level too.
#[derive(Clone, Debug)]
pub struct DeferredRead {
    pub(crate) query: StateQuery,
    pub(crate) requester: Requester,
    /// The snapshot to read from, or `None` while an expensive read is waiting for its first job.
    /// The snapshot is kept while large values are loaded, so that the next attempt needs the same
    /// values.
    pub(crate) state: Option<State>,
    pub(crate) needs: ValueNeeds,
    /// Whether the read was interrupted for being too expensive, and must run in a background job.
    pub(crate) is_expensive: bool,
}

/// The fields of a [`Request`] that a deferred read still needs.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Requester {
    pub(crate) from: Option<IpAddr>,
    pub(crate) auth_revision: u64,
    pub(crate) deadline: Option<Time>,
}

impl Requester {
    pub(crate) fn of(request: &Request) -> Self {
        let auth_revision = request.auth_revision.unwrap_or_default();
        Self { from: request.from, auth_revision, deadline: Some(request.deadline) }
    }
}

/// Compares snapshots by position, since two states at the same position in a log are identical.
impl PartialEq for DeferredRead {
    fn eq(&self, other: &Self) -> bool {
        let position = |it: &Self| it.state.as_ref().map(State::applied);
        position(self) == position(other) && self.query == other.query
    }
}

impl Eq for DeferredRead {}
