//! Responses that a client reads while they are still arriving from other nodes.

use alloc::sync::{Arc, Weak};

/// A response from one or more shards, some of which may have sent only their first part.
pub type Streamed = any_model::stream::Streamed<RemoteParts>;

/// A handle for fetching the remaining parts of a response from another node, with
/// [`crate::event::Event::NextPart`]. Dropping all of its clones cancels the transfer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteParts(Arc<u64>);

impl RemoteParts {
    /// Returns a handle for the call with this number, and a reference that does not keep it alive.
    pub(crate) fn new(call: u64) -> (Self, Weak<u64>) {
        let handle = Arc::new(call);
        let weak = Arc::downgrade(&handle);
        (Self(handle), weak)
    }

    pub(crate) fn call(&self) -> u64 {
        *self.0
    }
}
