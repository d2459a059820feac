//! A read that needs large values which are not in memory.

use super::StateQuery;
use any_model::State;
use model::value::ValueNeeds;

/// A read with the state that it was served from. So waiting changes neither its position in the log nor the values
/// that it needs.
#[derive(Clone, Debug)]
pub struct DeferredRead {
    pub(crate) state: State,
    pub(crate) query: StateQuery,
    pub(crate) needs: ValueNeeds,
}

/// States at the same position of one log are equal.
impl PartialEq for DeferredRead {
    fn eq(&self, other: &Self) -> bool {
        self.state.applied() == other.state.applied() && self.query == other.query
    }
}

impl Eq for DeferredRead {}
