//! Delays the response to a permission change until every shard enforces it.
//!
//! Requests are authorized against each node's own copy of the auth state, which may be stale.
//! Without further measures, a write could succeed after the administrator was told that the
//! permission had been revoked. To prevent this, each shard commits a *fence*, a log entry that
//! contains the new auth revision. From then on, the shard rejects any request that was authorized
//! against an older revision, no matter which node it comes from.
//!
//! ```text
//!   1. Node A authorizes a write at auth revision 7.
//!   2. The metadata group commits a revocation, which creates revision 8.
//!   3. Every shard commits Fence(8), and the administrator gets a response.
//!   4. The write reaches its shard and is rejected, because 7 < 8.
//! ```
//!
//! A shard without a leader cannot commit a fence. In that case a grant still succeeds, but a
//! revocation is reported as pending. The shard's next leader writes the fence.

use crate::event::{Response, Served};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::subrequests::{ChangeOfUsers, Continuation, Subrequests};
use crate::request::admission::Requests;
use crate::request::response::ShardName;
use crate::request::{Body, Request};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, RequestId, Time, mutant};
use metadata::users::Users;

/// The number of election timeouts that a revocation waits for a leaderless shard.
const LEADERLESS_TIMEOUTS: u32 = 3;

/// Permission changes that have been applied but not yet acknowledged. Each is an admitted request.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// The shards led by this node that were missing the latest fence at the last check, and the
    /// time of the next check.
    unfenced: BTreeSet<GroupId>,
    next_look: Time,
    /// The auth revision up to which all shards are known to be fenced.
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
    /// If the change revokes permissions, the deadline for waiting on leaderless shards.
    revokes_until: Option<Time>,
    /// The shards that still need the fence, and whether a fence request is in flight to each.
    shards: BTreeMap<GroupId, bool>,
}

impl Revocations {
    /// Handles the metadata group's response to a permission change. Fences are needed even if the
    /// change was a no-op, because an earlier attempt may not have reached all shards.
    pub(crate) fn on_users_changed(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        ChangeOfUsers { client, is_revocation, fence_before }: ChangeOfUsers,
        served: Option<Served>,
        response: Response,
    ) {
        let revision = host.groups.users().map_or(0, Users::fence);
        let fenced = mutant!(RevokedBeforeFence, self.fenced, u64::MAX);
        if !matches!(response, Response::Users(_)) || fenced >= revision {
            return host.requests.complete(client, served, response);
        }
        let shards = missing_fences(&host.groups, revision);
        if shards.is_empty() {
            return host.requests.complete(client, served, response);
        }
        self.last += 1;
        let revokes_until = (is_revocation || revision > fence_before)
            .then(|| now + host.election_timeout() * LEADERLESS_TIMEOUTS);
        self.pending.insert(
            self.last,
            PendingRevocation { client, served, response, revision, revokes_until, shards },
        );
        self.send_fences(&host.requests, subrequests);
    }

    /// Completes the changes that are only waiting on leaderless shards, and retries all other
    /// fences. Runs once per heartbeat interval.
    pub(crate) fn tick(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        let is_stuck = |it: &PendingRevocation| {
            it.revokes_until.is_none_or(|until| until <= now)
                && it
                    .shards
                    .keys()
                    .all(|group| host.leaders().has_leader(now, *group) == Some(false))
        };
        let numbers: Vec<u64> =
            self.pending.iter().filter(|(_, it)| is_stuck(it)).map(|(number, _)| *number).collect();
        for stuck in numbers.iter().filter_map(|it| self.pending.remove(it)) {
            let names = stuck.shards.keys().map(|it| name_of(&host.groups, *it));
            let response = match stuck.revokes_until {
                Some(_) => Response::RevocationPending(names.collect()),
                None => stuck.response,
            };
            host.requests.complete(stuck.client, stuck.served, response);
        }
        self.send_fences(&host.requests, subrequests);
        if now >= self.next_look {
            self.next_look = now + host.election_timeout();
            self.fence_own_shards(&host.groups, subrequests);
        }
    }

    /// Fences the shards led by this node that missed an earlier revocation.
    fn fence_own_shards(&mut self, groups: &Groups, subrequests: &mut Subrequests) {
        let fence = groups.users().map_or(0, Users::fence);
        let missing = groups.iter().map(|(_, it)| it).filter(|it| {
            it.log.leads() && it.state.service().is_some() && it.state.fence() < fence
        });
        let before =
            core::mem::replace(&mut self.unfenced, missing.map(|it| it.log.sender.group).collect());
        for group in self.unfenced.intersection(&before) {
            let request = Request::of_node(*group, Body::Fence(fence));
            subrequests.submit_to(*group, request, Continuation::Ignore);
        }
    }

    /// Sends the missing fences that are not already in flight.
    fn send_fences(&mut self, requests: &Requests, subrequests: &mut Subrequests) {
        // Drop expired requests. Their clients have already received an unknown outcome.
        self.pending.retain(|_, it| requests.has(it.client));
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
        groups: &Groups,
        requests: &mut Requests,
        number: u64,
        group: GroupId,
        response: &Response,
    ) {
        let Some(PendingRevocation { shards, .. }) = self.pending.get_mut(&number) else { return };
        let applied = *response == Response::Done;
        // A "no such keyspace" error does not prove that the shard is gone, because the other node
        // may not have learned of it yet.
        if applied || groups.is_gone(group) {
            shards.remove(&group);
        } else if let Some(in_flight) = shards.get_mut(&group) {
            *in_flight = false;
        }
        if shards.is_empty()
            && let Some(done) = self.pending.remove(&number)
        {
            self.fenced = self.fenced.max(done.revision);
            requests.complete(done.client, done.served, done.response);
        }
    }
}

/// Returns the shards that are not known to have the fence. Skipping the others lets retries make
/// progress, which matters on slow disks where no single attempt has time to fence every shard.
fn missing_fences(groups: &Groups, revision: u64) -> BTreeMap<GroupId, bool> {
    let keyspaces = groups.metadata().into_iter().flat_map(|it| it.keyspaces().all());
    keyspaces
        .flat_map(|keyspace| keyspace.shards.iter().map(|shard| shard.group))
        .chain([GroupId::DEFAULT])
        .filter(|group| groups.get(*group).is_none_or(|it| it.state.fence() < revision))
        .map(|group| (group, false))
        .collect()
}

fn name_of(groups: &Groups, group: GroupId) -> ShardName {
    let keyspace = groups.metadata().and_then(|it| it.keyspaces().of_shard(group));
    let number = keyspace.and_then(|it| it.shards.iter().position(|shard| shard.group == group));
    ShardName {
        keyspace: keyspace.map_or("default", |it| &it.name).into(),
        number: number.unwrap_or(0),
    }
}
