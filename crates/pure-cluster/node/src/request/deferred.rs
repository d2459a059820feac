//! A read that the event loop cannot finish at once, because it is costly or needs large values which are not in memory.

use super::{Request, StateQuery};
use any_model::State;
use base::Time;
use core::net::IpAddr;
use model::value::ValueNeeds;

/// A read whose consistency level is met. Any later state meets it too.
#[derive(Clone, Debug)]
pub struct DeferredRead {
    pub(crate) query: StateQuery,
    pub(crate) requester: Requester,
    /// Its snapshot; `None` while a costly read waits for its first job. It is kept during a wait for values, so that the read
    /// then needs the same ones.
    pub(crate) state: Option<State>,
    pub(crate) needs: ValueNeeds,
    /// It was interrupted, and only a job may run it.
    pub(crate) is_costly: bool,
}

/// What a deferred read keeps of its [`Request`].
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

/// States at the same position of one log are equal.
impl PartialEq for DeferredRead {
    fn eq(&self, other: &Self) -> bool {
        let position = |it: &Self| it.state.as_ref().map(State::applied);
        position(self) == position(other) && self.query == other.query
    }
}

impl Eq for DeferredRead {}
