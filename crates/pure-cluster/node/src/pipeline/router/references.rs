//! Creates and verifies references from one shard to state in another, such as a session ([`any_model::sharding`]).
//!
//! A key may be attached to a lease that another shard stores, and no entry is atomic across two logs. So the write
//! waits until the lease was found there and its own shard has stored a reference to it. The leader of that shard then
//! asks regularly whether the lease still exists, and deletes the reference if not. Otherwise the key would never
//! expire.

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

/// How often the leader of a shard verifies its references.
const VERIFY_EVERY: Duration = Duration::from_secs(1);

/// What this node knows about references between shards.
#[derive(Debug, Default)]
pub(crate) struct ReferenceResolver {
    known: References,
    verify_at: Time,
}

impl ReferenceResolver {
    /// The references that a shard needs before it can execute a request.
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

    /// Continues a waiting write: the other shard has answered, or the write's shard has stored the reference.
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

    /// Asks other shards whether the references of the shards that this node leads are still valid.
    pub(crate) fn verify(&mut self, groups: &Groups, subrequests: &mut Subrequests, now: Time) {
        if now < self.verify_at {
            return;
        }
        self.verify_at = now + VERIFY_EVERY;
        let Some(metadata) = groups.metadata() else { return };
        // A shard does not ask again while its last question is unanswered.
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

/// A subrequest that a client's write needs. A shard's fence rejects it like the write itself.
fn step_of(write: &Request, group: GroupId, body: Body) -> Request {
    Request { auth_revision: write.auth_revision, ..Request::of_node(group, body) }
}

/// Looks up the next missing reference of an admitted write, or resumes the write if none is left.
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
        // The keyspace may have new shards. If it was deleted, the next attempt finds that out.
        None => requests.fail(id, Unavailable::Rebuilding),
    }
}
