//! Tracks the requests of actors that send one at a time.

use crate::world::World;
use base::{RequestId, Time};
use node::event::Request;
use std::collections::BTreeMap;

/// A request in flight. `kind` is what its workload needs to check the response.
#[derive(Debug)]
pub(super) struct Sent<T> {
    pub(super) node: usize,
    pub(super) actor: usize,
    pub(super) at: Time,
    pub(super) kind: T,
}

/// The requests in flight of one workload.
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

    /// Whether this actor waits for a response.
    pub(super) fn has(&self, actor: usize) -> bool {
        self.0.values().any(|sent| sent.actor == actor)
    }

    /// Sends a request and returns whether the node is up.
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

    /// Removes the request that a response is for, if it is one of these.
    pub(super) fn take(&mut self, id: RequestId) -> Option<Sent<T>> {
        self.0.remove(&id)
    }

    /// Removes the requests to a node that went down. Their outcomes stay unknown.
    pub(super) fn take_lost(&mut self, node: usize) -> Vec<Sent<T>> {
        let (lost, rest): (BTreeMap<_, _>, _) =
            core::mem::take(&mut self.0).into_iter().partition(|(_, sent)| sent.node == node);
        self.0 = rest;
        lost.into_values().collect()
    }
}
