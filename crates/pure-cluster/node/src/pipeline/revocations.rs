//! Delays the response to a change of the users until no shard accepts what the change forbids.
//!
//! Each shard gets a log entry, the *fence*, that names the new revision of the users. After it the shard rejects
//! every request that was authorized against an older revision, whichever node it comes from.
//!
//! A shard without a leader gets no fence. That holds up no grant, and a revocation is reported as pending. The shard's next
//! leader writes the fence.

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

/// A revocation waits so many election timeouts for a shard that has no leader.
const LEADERLESS_TIMEOUTS: u32 = 3;

/// The changes of the users that are applied but not acknowledged. Each is an admitted request.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    /// The shards that this node led without the newest fence at the last look, and the time of the next one.
    unfenced: BTreeSet<GroupId>,
    next_look: Time,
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
    /// If it takes rights away: until when it waits for shards without a leader.
    revokes_until: Option<Time>,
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

    /// Ends the changes that wait only for shards without a leader, and repeats the other fences. Runs once per heartbeat interval.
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

    /// Completes the revocations that have missed a shard which this node leads now.
    fn fence_own_shards(&mut self, groups: &Groups, subrequests: &mut Subrequests) {
        let fence = groups.users().map_or(0, Users::fence);
        let lacking = groups.iter().map(|(_, it)| it).filter(|it| {
            it.log.leads() && it.state.service().is_some() && it.state.fence() < fence
        });
        let before =
            core::mem::replace(&mut self.unfenced, lacking.map(|it| it.log.sender.group).collect());
        for group in self.unfenced.intersection(&before) {
            let request = Request::of_node(*group, Body::Fence(fence));
            subrequests.submit_to(*group, request, Continuation::Ignore);
        }
    }

    /// Sends the fences that are missing and not in flight.
    fn send_fences(&mut self, requests: &Requests, subrequests: &mut Subrequests) {
        // The client of an expired request was told that its outcome is unknown.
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
        // "No such keyspace" proves nothing: the other node may not know of the shard yet.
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

/// The fences that shards are not known to have. An attempt that has timed out may have set some, and on slow disks
/// no single attempt has the time for all.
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
