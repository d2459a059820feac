//! Creates and verifies references from one shard to state in another, such as a session
//! ([`any_model::sharding`]).
//!
//! A key can be attached to a lease that is stored in a different shard, but there are no atomic
//! operations across shards. Such a write therefore waits until the lease has been found in its
//! shard, and the key's shard has stored a reference to it. The leader of the key's shard then
//! periodically checks that the lease still exists, and deletes the reference when it does not.
//! Without this check, the key would never expire.

use crate::event::{Response, Served};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::subrequests::{Continuation, ReferringWrite, Subrequests};
use crate::request::admission::Requests;
use crate::request::{Body, Request};
use any_model::sharding::{self, MissingReferences, ReferenceStep, References};
use base::{GroupId, Time};
use core::time::Duration;
use model::{Shards, Unavailable};

/// The interval at which a shard's leader verifies its references.
const VERIFY_EVERY: Duration = Duration::from_secs(1);

/// This node's state for cross-shard references.
#[derive(Debug, Default)]
pub(crate) struct ReferenceResolver {
    known: References,
    verify_at: Time,
}

impl ReferenceResolver {
    /// Returns the references that a shard must store before it can execute a request.
    pub(super) fn missing(
        &self,
        spread: &Shards,
        shard: usize,
        group: GroupId,
        request: &Request,
    ) -> Option<MissingReferences> {
        let Body::Write(command) = &request.body else { return None };
        self.known.missing(spread, shard, group, command)
    }

    /// Continues a waiting write after the other shard has responded or the write's own shard has
    /// stored the reference.
    pub(crate) fn on_response(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        mut write: ReferringWrite,
        served: Option<Served>,
        response: Response,
    ) {
        let id = write.id;
        let Response::Service(response) = response else {
            return host.requests.complete(id, served, response);
        };
        match write.missing.on_response(&mut self.known, response) {
            ReferenceStep::Next => {
                resolve_next(&host.groups, &mut host.requests, subrequests, write)
            }
            ReferenceStep::Write(command) => {
                let group = write.request.group();
                let step = step_of(&write.request, group, Body::Write(command));
                subrequests.submit_to(group, step, Continuation::Reference(write));
            }
            ReferenceStep::Rejected(response) => {
                host.requests.complete(id, served, Response::Service(response))
            }
        }
    }

    /// For each shard that this node leads, checks with the other shards that its references are
    /// still valid.
    pub(crate) fn verify(&mut self, groups: &Groups, subrequests: &mut Subrequests, now: Time) {
        if now < self.verify_at {
            return;
        }
        self.verify_at = now + VERIFY_EVERY;
        let Some(metadata) = groups.metadata() else { return };
        // Skip shards whose previous check is still in flight.
        let waiting = subrequests.verifying();
        let shards = groups.range(GroupId::DEFAULT.next()..);
        for (group, replica) in shards.filter(|(group, _)| !waiting.contains(group)) {
            let state = replica.machine().service().filter(|_| replica.log.leads());
            let Some((state, keyspace)) = state.zip(metadata.keyspaces().of_shard(group)) else {
                self.known.stop_verifying(group);
                continue;
            };
            for (shard, query) in self.known.verify(&keyspace.spread(), group, state) {
                let other = keyspace.group(shard).unwrap_or(group);
                let read = Request::of_node(other, Body::Read(query.into()));
                subrequests.submit_to(other, read, Continuation::Verification(group));
            }
        }
    }
}

/// Deletes the references of `group` that another shard has reported as invalid.
pub(crate) fn on_verified(subrequests: &mut Subrequests, group: GroupId, response: &Response) {
    let Response::Service(response) = response else { return };
    for command in sharding::after_verifying(response) {
        base::sometimes!(RemoteLeaseEnded);
        let write = Request::of_node(group, Body::Write(command));
        subrequests.submit_to(group, write, Continuation::Ignore);
    }
}

/// Builds a subrequest on behalf of a client's write. It carries the write's auth revision, so it
/// is subject to the same fence.
fn step_of(write: &Request, group: GroupId, body: Body) -> Request {
    Request { auth_revision: write.auth_revision, ..Request::of_node(group, body) }
}

/// Looks up the next missing reference for an admitted write, or resumes the write if none remain.
pub(super) fn resolve_next(
    groups: &Groups,
    requests: &mut Requests,
    subrequests: &mut Subrequests,
    write: ReferringWrite,
) {
    let id = write.id;
    let group = write.request.group();
    let Some((shard, query)) = write.missing.next() else {
        if requests.finish(id) {
            subrequests.resume(id, write.request, Some(group));
        }
        return;
    };
    match groups.metadata().and_then(|it| it.keyspaces().of_shard(group)?.group(shard)) {
        Some(other) => {
            let read = step_of(&write.request, other, Body::Read(query.into()));
            subrequests.submit_to(other, read, Continuation::Reference(write));
        }
        // The keyspace may have been rebuilt. If it was deleted instead, the next attempt will
        // report that.
        None => requests.fail(id, Unavailable::Rebuilding),
    }
}
