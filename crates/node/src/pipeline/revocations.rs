//! Delays the response to a change of the users until no shard accepts what the change forbids.
//!
//! Each shard gets a log entry, the *fence*, that names the new revision of the users. After it the shard rejects
//! every request that was authorized against an older revision, whichever node it comes from.

use crate::event::{Response, Served};
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::{Body, Request};
use alloc::collections::BTreeMap;
use base::{GroupId, RequestId, mutant};
use metadata::users::Users;

/// The changes of the users that are applied but not acknowledged. Each is an admitted request.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// All shards are known to have a fence at this revision of the users, or a later one.
    fenced: u64,
    pending: BTreeMap<u64, PendingRevocation>,
    last: u64,
}

#[derive(Debug)]
struct PendingRevocation {
    client: RequestId,
    served: Option<Served>,
    response: Response,
    revision: u64,
    /// The shards that lack the fence, and whether it is in flight to each.
    shards: BTreeMap<GroupId, bool>,
}

impl Revocations {
    /// The metadata group has answered a change of the users. Even one that changed nothing needs fences: an
    /// earlier attempt may not have reached all shards.
    pub(crate) fn on_users_changed(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        client: RequestId,
        served: Option<Served>,
        response: Response,
    ) {
        let revision = host.users().map_or(0, Users::fence);
        let fenced = mutant!(RevokedBeforeFence, self.fenced, u64::MAX);
        if !matches!(response, Response::Users(_)) || fenced >= revision {
            return host.requests.complete(client, served, response);
        }
        let shards = missing_fences(host, revision);
        if shards.is_empty() {
            return host.requests.complete(client, served, response);
        }
        self.last += 1;
        self.pending
            .insert(self.last, PendingRevocation { client, served, response, revision, shards });
        self.send_fences(host, subrequests);
    }

    /// Sends the fences that are missing and not in flight.
    pub(crate) fn send_fences(&mut self, host: &ReplicaHost, subrequests: &mut Subrequests) {
        // The client of an expired request was told that its outcome is unknown.
        self.pending.retain(|_, it| host.requests.has(it.client));
        for (number, PendingRevocation { shards, revision, .. }) in &mut self.pending {
            for (group, in_flight) in shards.iter_mut().filter(|(_, in_flight)| !**in_flight) {
                *in_flight = true;
                let request = Request::of_node(*group, Body::Fence(*revision));
                subrequests.submit_to(*group, request, Continuation::Fence(*number, *group));
            }
        }
    }

    /// Handles a shard's response to a fence.
    pub(crate) fn on_fence(
        &mut self,
        host: &mut ReplicaHost,
        number: u64,
        group: GroupId,
        response: &Response,
    ) {
        let Some(PendingRevocation { shards, .. }) = self.pending.get_mut(&number) else { return };
        let applied = *response == Response::Done;
        // "No such keyspace" proves nothing: the other node may not know of the shard yet.
        if applied || host.metadata().is_some_and(|it| it.keyspaces().is_gone(group)) {
            shards.remove(&group);
        } else if let Some(in_flight) = shards.get_mut(&group) {
            *in_flight = false;
        }
        if shards.is_empty()
            && let Some(done) = self.pending.remove(&number)
        {
            self.fenced = self.fenced.max(done.revision);
            host.requests.complete(done.client, done.served, done.response);
        }
    }
}

/// The fences that shards are not known to have. An attempt that has timed out may have set some, and on slow disks
/// no single attempt has the time for all.
fn missing_fences(host: &ReplicaHost, revision: u64) -> BTreeMap<GroupId, bool> {
    let keyspaces = host.metadata().into_iter().flat_map(|it| it.keyspaces().all());
    keyspaces
        .flat_map(|keyspace| keyspace.shards.iter().map(|shard| shard.group))
        .chain([GroupId::DEFAULT])
        .filter(|group| host.groups.get(*group).is_none_or(|it| it.state.fence() < revision))
        .map(|group| (group, false))
        .collect()
}
