//! Tracks the in-flight requests of actors that send one request at a time.

use crate::world::World;
use base::{RequestId, Time};
use node::event::Request;
use std::collections::BTreeMap;

/// A request in flight. `kind` holds the data that its workload needs to check the response.
#[derive(Debug)]
pub(super) struct Sent<T> {
    pub(super) node: usize,
    pub(super) actor: usize,
    pub(super) at: Time,
    pub(super) kind: T,
}

/// A workload's in-flight requests.
#[derive(Debug)]
pub(super) struct Pending<T>(BTreeMap<RequestId, Sent<T>>);

impl<T> Default for Pending<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Pending<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if this actor is waiting for a response.
    pub(super) fn has(&self, actor: usize) -> bool {
        self.0.values().any(|sent| sent.actor == actor)
    }

    /// Sends a request. Returns false if the node is down.
    pub(super) fn send(
        &mut self,
        actor: usize,
        node: usize,
        kind: T,
        request: Request,
        world: &mut World,
    ) -> bool {
        let Some(id) = world.request(node, request) else { return false };
        self.0.insert(id, Sent { node, actor, at: world.now(), kind });
        true
    }

    /// Removes and returns the request with this ID, if it belongs to this workload.
    pub(super) fn take(&mut self, id: RequestId) -> Option<Sent<T>> {
        self.0.remove(&id)
    }

    /// Removes and returns the requests to a node that went down. Their outcomes remain unknown.
    pub(super) fn take_lost(&mut self, node: usize) -> Vec<Sent<T>> {
        let (lost, rest): (BTreeMap<_, _>, _) =
            core::mem::take(&mut self.0).into_iter().partition(|(_, sent)| sent.node == node);
        self.0 = rest;
        lost.into_values().collect()
    }
}
