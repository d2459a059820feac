//! Routes a request to the shard that holds its keys.
//!
//! A client can connect to any node, but each node holds only some of the shards. The router
//! forwards any request that no local replica can serve:
//!
//! ```text
//!   request --+-- the shard is on this node   --> local replica
//!             +-- the shard is on other nodes --> forwarded by `remote`
//!             +-- the keys span many shards   --> one subrequest per shard, merged into
//!                                                 one response
//! ```
//!
//! Only reads may span shards. Such a read fails if any of its parts fails, so a client never
//! mistakes a partial result for a complete one.
//!
//! The local metadata may be stale, so the router reports that a keyspace does not exist only after
//! confirming it with a linearizable read.

mod gathered;
pub(crate) mod parts;
pub(crate) mod paused;
pub(crate) mod quiescent;
pub(crate) mod references;
pub(crate) mod remote;
pub(crate) mod uploads;

use crate::event::{Consistency, Load, RequestError, Response, Served, WatchOpen};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::peer::wire::CallId;
use crate::pipeline::execute;
use crate::pipeline::subrequests::{Continuation, ReferringWrite, Subrequests};
use crate::replica::Replica;
use crate::replica::read::pending::ReadOrigin;
use crate::request::deferred::Requester;
use crate::request::forwarding::{PART_BYTES_MAX, is_about_replica};
use crate::request::transit::Reservation;
use crate::request::{Body, Request, StateQuery, cost};
use crate::state::budget::WorkKind;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::consistency::{Freshness, Positions};
use base::limits::LOADED_VALUES_BYTES_MAX;
use base::{GroupId, KeyspaceId, NodeId, RequestId, Time};
use gathered::Gathered;
use model::contract::{Command as _, Filter as _, Operation, Query as _};
use model::{BadRequest, KeyRange, Route, Unavailable};
use parts::CallKind;
use paused::PausedRequests;
use quiescent::{QuiescentRead, QuiescentReads, ReadWaiter};
use references::ReferenceResolver;
use remote::RemoteCalls;
use uploads::Uploads;

/// The bit that is set in the ID of a user-created keyspace. It is clear in IDs that address a
/// single shard.
const NAMED: u64 = 1 << 63;

/// Handles the requests that a local replica cannot serve on its own.
#[derive(Debug, Default)]
pub(crate) struct Router {
    pub(crate) remote: RemoteCalls,
    pub(crate) references: ReferenceResolver,
    pub(crate) quiescent: QuiescentReads,
    pub(crate) paused: PausedRequests,
    pub(crate) uploads: Uploads,
    /// Multi-shard range reads that are waiting for their parts. Each is an admitted request.
    merges: BTreeMap<u64, PendingMerge>,
    last_merge: u64,
}

/// The [accounted size](base::limits#accounted-sizes) of a read that spans several shards, in
/// bytes.
const MERGE_COST: usize = 368;
base::assert_cost!(PendingMerge, MERGE_COST);

/// The [accounted size](base::limits#accounted-sizes) of each shard of such a read, in bytes.
const SHARD_COST: usize = 48;
base::assert_cost!(QuiescentRead, SHARD_COST);

/// A query that is waiting for responses from several shards.
#[derive(Debug)]
struct PendingMerge {
    id: RequestId,
    /// The number of shards that have not responded yet.
    left: usize,
    /// The request that is sent to every shard except the first.
    part: Box<Request>,
    served: Option<Served>,
    merge: Gathered,
    /// The size of the responses from other nodes. Local ones share their memory with the state.
    remote_bytes: usize,
    /// The memory for `remote_bytes`, once they exceed the size of one message.
    reserved: Reservation,
}

impl Router {
    /// Creates a router. `process` identifies this process to other nodes.
    pub(crate) fn new(process: u64) -> Self {
        let remote = RemoteCalls::new(process);
        let quiescent = QuiescentReads::new(process);
        Self { remote, quiescent, ..Self::default() }
    }

    /// Routes a request. Returns the request if it should be executed locally now, or `None` if the
    /// router has taken ownership of it.
    pub(crate) fn route(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        match request.target_keyspace() {
            Some(KeyspaceId::DEFAULT) if request.shard.is_some_and(|it| it != GroupId::DEFAULT) => {
                Err(BadRequest::NoSuchShard.into())
            }
            Some(KeyspaceId::DEFAULT) if should_forward_default(host, now, &request) => {
                base::sometimes!(DefaultElsewhere);
                self.remote.call(host, now, id, GroupId::DEFAULT, &request).map(|()| None)
            }
            Some(keyspace) if keyspace.0 & NAMED != 0 => {
                self.route_by_key(host, subrequests, now, id, request)
            }
            _ => Ok(Some(request)),
        }
    }

    fn route_by_key(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        let Some(spread) = host.groups.keyspace(request.keyspace).map(|it| it.spread()) else {
            subrequests.submit(list_keyspaces(), Continuation::Route { id, request });
            return Ok(None);
        };
        if host.metadata().is_some_and(|it| it.rebuilds().is_staging(request.keyspace)) {
            return Err(BadRequest::NoSuchKeyspace.into());
        }
        let Some(mut request) = self.paused.supervise(host, subrequests, now, id, request) else {
            return Ok(None);
        };
        distrust_stale_shards(&host.groups, &mut request);
        let named =
            request.shard.map(|it| named_shard(&host.groups, request.keyspace, it)).transpose()?;
        let route = match (&mut request.body, named) {
            _ if spread.count == 1 => Route::One(0),
            (Body::Write(it), Some(shard)) if it.runs_in_any_shard() => Route::One(shard),
            (Body::Read(StateQuery::Service(it)), Some(shard)) if it.runs_in_any_shard() => {
                Route::One(shard)
            }
            (_, Some(_)) => return Err(BadRequest::ShardChosen.into()),
            (Body::Write(command), None) => {
                command.complete_for_shards(&mut host.prng, request.write_rights)?;
                command.route(&spread)?
            }
            (Body::Read(StateQuery::Service(query)), None) => query.route(&spread)?,
            _ => return Err(spread.reject_keyspace().into()),
        };
        let keyspace = host.groups.keyspace(request.keyspace).ok_or(BadRequest::NoSuchKeyspace)?;
        match route {
            Route::One(shard) => {
                let group = keyspace.group(shard).ok_or(BadRequest::NoSuchKeyspace)?;
                let request = request.of_shard(group);
                if let Some(missing) = self.references.missing(&spread, shard, group, &request) {
                    let bytes = cost::REQUEST;
                    host.requests.admit(now, id, &request, GroupId::METADATA, bytes)?;
                    let write = ReferringWrite { id, request, missing };
                    references::resolve_next(&host.groups, &mut host.requests, subrequests, write);
                } else if host.can_serve(group) {
                    return Ok(Some(request));
                } else {
                    self.remote.call(host, now, id, group, &request)?;
                }
            }
            Route::Many(shards) => {
                let groups = shards.into_iter().filter_map(|shard| keyspace.group(shard)).collect();
                self.scatter(host, subrequests, now, id, &request, groups)?;
            }
        }
        Ok(None)
    }

    /// Sends a range read to each of the given shards.
    fn scatter(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: &Request,
        groups: Vec<GroupId>,
    ) -> Result<(), RequestError> {
        let Body::Read(StateQuery::Service(query)) = &request.body else {
            return Err(BadRequest::NoSuchKeyspace.into());
        };
        let merge = Gathered::new(query.clone()).ok_or(BadRequest::NoSuchKeyspace)?;
        let bytes = MERGE_COST + groups.len() * SHARD_COST;
        host.requests.admit(now, id, request, GroupId::METADATA, bytes)?;
        self.last_merge += 1;
        let number = self.last_merge;
        let left = groups.len();
        let part =
            |first| Request { body: Body::Read(merge.part(first).into()), ..request.clone() };
        let first = part(true);
        let mut part = Box::new(part(false));
        let reserved = self.remote.memory.nothing();
        let pending = PendingMerge {
            id,
            left,
            part: part.clone(),
            served: None,
            merge,
            remote_bytes: 0,
            reserved,
        };
        self.merges.insert(number, pending);
        let mut groups = groups.into_iter();
        if let Some(group) = groups.next() {
            subrequests.submit_to(group, first, Continuation::Part(number));
        }
        // A subrequest costs several times as much as the query itself, so avoid one wherever
        // possible.
        for group in groups {
            part = part.of_shard(group);
            let is_local = is_plain_read(&part.body) && host.can_serve(group);
            if is_local
                && part.consistency == Consistency::LINEARIZABLE
                && let Some(position) = QuiescentRead::position(&host.groups, group)
            {
                self.quiescent.add(group, position, ReadWaiter::Merge(number));
            } else if is_local
                && let Some((served, response)) =
                    execute::read_if_fresh(&host.groups, &mut host.budget, now, &part)
            {
                host.meter.count(&host.groups, now, &part, Load::ONE_READ);
                self.gather_local(host, subrequests, number, served, response);
            } else {
                subrequests.submit_to(group, (*part).clone(), Continuation::Part(number));
            }
        }
        Ok(())
    }

    /// Takes ownership of a linearizable read of a quiescent shard. Any other request body is
    /// returned unchanged.
    pub(crate) fn read_quiescent(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
        group: GroupId,
        body: Body,
    ) -> Result<Option<Body>, RequestError> {
        let applies = is_plain_read(&body) && request.consistency == Consistency::LINEARIZABLE;
        match (applies.then(|| QuiescentRead::position(&host.groups, group)).flatten(), body) {
            (Some(position), Body::Read(query)) => {
                host.requests.admit(now, id, request, group, cost::QUERY)?;
                self.quiescent.add(group, position, ReadWaiter::Request(id, Box::new(query)));
                Ok(None)
            }
            (_, body) => Ok(Some(body)),
        }
    }

    /// Handles another node's response to a quiescence query.
    pub(crate) fn on_quiescence_response(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        from: NodeId,
        call_id: CallId,
        groups: Vec<GroupId>,
    ) {
        for (read, is_confirmed) in self.quiescent.on_response(&host.groups, from, call_id, groups)
        {
            if is_confirmed && host.budget.allows(read.group, WorkKind::Reads) {
                self.serve_confirmed(host, subrequests, now, &read);
            } else {
                self.read_awake(host, subrequests, now, read);
            }
        }
    }

    /// Falls back to a regular read for quiescence checks that have timed out.
    pub(crate) fn retry_quiescent_reads(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
    ) {
        for read in self.quiescent.take_late(host, now) {
            self.read_awake(host, subrequests, now, read);
        }
    }

    /// Adds a part that was read without a subrequest. If the read was deferred, it is turned into
    /// a subrequest after all.
    fn gather_local(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        number: u64,
        served: Option<Served>,
        response: Response,
    ) {
        if matches!(response, Response::Deferred(_)) {
            let id = subrequests.register(Continuation::Part(number));
            host.requests.respond(id, served, response);
        } else {
            self.gather(host, number, served, response);
        }
    }

    fn serve_confirmed(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        read: &QuiescentRead,
    ) {
        let Some(replica) = host.groups.get(read.group) else { return };
        let budget = &mut host.budget;
        let mut serve = |requester, query| {
            execute::read_state(budget, replica, requester, query, Freshness::LINEARIZABLE)
        };
        match &read.waiter {
            ReadWaiter::Request(id, query) => {
                let (served, response) = serve(host.requests.requester(*id), query);
                host.requests.complete(*id, served, response);
            }
            ReadWaiter::Merge(number) => {
                if let Some(PendingMerge { part, .. }) = self.merges.get_mut(number)
                    && let Body::Read(query) = &part.body
                {
                    let (served, response) = serve(Requester::of(part), query);
                    part.keyspace = KeyspaceId(read.group.0);
                    host.meter.count(&host.groups, now, part, Load::ONE_READ);
                    self.gather_local(host, subrequests, *number, served, response);
                }
            }
        }
    }

    /// Wakes a shard whose quiescence could not be confirmed, and starts a regular read on it.
    fn read_awake(
        &self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        QuiescentRead { group, waiter, .. }: QuiescentRead,
    ) {
        match waiter {
            // If the replica was removed, its requests have already been failed.
            ReadWaiter::Request(id, query) if host.requests.has(id) => {
                if let Some(Replica { reads, log, .. }) = host.wake(now, group) {
                    reads.read(log, ReadOrigin::Client(id), *query);
                }
            }
            ReadWaiter::Request(id, _) => _ = host.requests.finish(id),
            ReadWaiter::Merge(number) => {
                if let Some(PendingMerge { part, .. }) = self.merges.get(&number) {
                    host.wake(now, group);
                    subrequests.submit_to(group, (**part).clone(), Continuation::Part(number));
                }
            }
        }
    }

    /// Merges one shard's result into a range read. The read completes with the last part or the
    /// first error.
    pub(crate) fn gather(
        &mut self,
        host: &mut ReplicaHost,
        number: u64,
        served: Option<Served>,
        part: Response,
    ) {
        let Entry::Occupied(mut entry) = self.merges.entry(number) else { return };
        // If the earlier parts hold the memory that the next part needs, a retry would fail in the
        // same way.
        let blocks_itself = part == Response::Error(Unavailable::TooManyRequests.into())
            && entry.get().merge.bytes().min(host.disk.values.bytes_beside_cache())
                > host.disk.values.loaded_bytes_max / 2;
        if blocks_itself || entry.get().merge.bytes() > LOADED_VALUES_BYTES_MAX {
            return host.requests.fail(entry.remove().id, BadRequest::TooLarge);
        }
        let pending = entry.get_mut();
        if served.as_ref().is_some_and(|it| !host.can_serve(it.group)) {
            pending.remote_bytes += part.service_bytes();
        }
        if pending.remote_bytes > PART_BYTES_MAX {
            let budget = self.remote.budget(host, CallKind::Read);
            if let Err(shortage) = budget.resize(&mut pending.reserved, pending.remote_bytes) {
                return host.requests.fail(entry.remove().id, shortage);
            }
        }
        if let Some(error) = pending.merge.add(part) {
            return host.requests.complete(entry.remove().id, served, error);
        }
        match (&mut pending.served, served) {
            (Some(all), Some(served)) => all.add(&served),
            (first, served) => *first = served,
        }
        pending.left -= 1;
        if pending.left > 0 {
            return;
        }
        let PendingMerge { id, part, served, merge, .. } = entry.remove();
        // The merged result may meet no level at all, for example if one shard met only `session`
        // and another only `bounded`.
        if served.as_ref().is_some_and(|it| part.consistency.best(it.freshness).is_none()) {
            return host.requests.fail(id, Unavailable::ConsistencyNotMet);
        }
        host.requests.complete(id, served, merge.finish());
    }
}

/// Upgrades a session's reads to linearizable if the session has seen a newer group than any in
/// this node's view of the keyspace. The keyspace may have been rebuilt, and a retired shard
/// rejects linearizable reads rather than returning stale data.
fn distrust_stale_shards(groups: &Groups, request: &mut Request) {
    let newest =
        || groups.keyspace(request.keyspace).and_then(|it| it.shards.last()).map(|it| it.group);
    if request.session.as_ref().is_some_and(|it| it.newest_group() > newest()) {
        request.session = Some(Arc::new(Positions::OVERFLOWED));
    }
}

/// Returns true if any replica can serve the request from its state. Queries about sessions need
/// the leader.
fn is_plain_read(body: &Body) -> bool {
    matches!(body, Body::Read(StateQuery::Service(query)) if query.session().is_none())
}

/// Returns true if a request for the `default` keyspace should be forwarded. Every node has a
/// replica of that group, but the replica may be dormant or unable to serve the request promptly.
fn should_forward_default(host: &ReplicaHost, now: Time, request: &Request) -> bool {
    let group = GroupId::DEFAULT;
    if !host.groups.holds(group) {
        return true;
    }
    if host.can_serve(group) || is_about_replica(request) {
        return false;
    }
    // A stalled disk does not make the replica stale, because unwritten entries are still in
    // memory.
    let is_current = !host.disk.space.is_full_for(host.own.me, host.own.me, group)
        && host.groups.get(group).is_some_and(Replica::is_caught_up);
    let is_isolated = || {
        host.leaders().candidates(now, group).iter().all(|node| !host.net.links.reaches(now, *node))
    };
    !(request.consistency.is_weak() && (is_current || is_isolated()))
}

/// Returns true if this node has to refresh its metadata to find out whether the keyspace exists.
pub(crate) fn is_unknown(groups: &Groups, keyspace: KeyspaceId) -> bool {
    keyspace.0 & NAMED != 0 && groups.keyspace(keyspace).is_none()
}

/// Returns a linearizable read that brings this node's list of keyspaces up to date.
pub(crate) const fn list_keyspaces() -> Request {
    Request::of_node(GroupId::METADATA, Body::Read(StateQuery::Keyspaces))
}

/// Returns the shard that represents a keyspace in this node's status, which is the first one that
/// the node holds. If it holds none, returns the metadata group, which has a leader but no keys.
pub(crate) fn first_local_shard(
    groups: &Groups,
    keyspace: KeyspaceId,
) -> Result<GroupId, RequestError> {
    if keyspace.0 & NAMED == 0 {
        return Ok(GroupId(keyspace.0));
    }
    let shards = &groups.keyspace(keyspace).ok_or(BadRequest::NoSuchKeyspace)?.shards;
    let mut all = shards.iter().map(|shard| shard.group);
    Ok(all.find(|group| groups.has(*group)).unwrap_or(GroupId::METADATA))
}

/// Returns the number of the shard that a caller has identified by group ID. Group IDs are never
/// reused, so a shard of a deleted keyspace is rejected even if a new keyspace has the same name.
fn named_shard(groups: &Groups, keyspace: KeyspaceId, group: GroupId) -> Result<usize, BadRequest> {
    let shards = groups.keyspace(keyspace).map_or(&[][..], |it| &it.shards);
    shards.iter().position(|shard| shard.group == group).ok_or(BadRequest::NoSuchShard)
}

/// Returns the shard that holds all of a watch's keys.
pub(crate) fn shard_of_watch(groups: &Groups, open: &WatchOpen) -> Result<GroupId, RequestError> {
    if open.keyspace.0 & NAMED == 0 {
        let is_own = open.shard.is_none_or(|group| group.0 == open.keyspace.0);
        return is_own.then_some(GroupId(open.keyspace.0)).ok_or(BadRequest::NoSuchShard.into());
    }
    match open.shard {
        Some(group) => {
            groups.keyspace(open.keyspace).ok_or(BadRequest::NoSuchKeyspace)?;
            named_shard(groups, open.keyspace, group)?;
            Ok(group)
        }
        None => shard_of_keys(groups, open.keyspace, &open.filter.keys()),
    }
}

/// Returns the shard of a named keyspace that holds all of the given keys.
pub(crate) fn shard_of_keys(
    groups: &Groups,
    keyspace: KeyspaceId,
    keys: &KeyRange,
) -> Result<GroupId, RequestError> {
    let keyspace = groups.keyspace(keyspace).ok_or(BadRequest::NoSuchKeyspace)?;
    let shard = match keyspace.spread() {
        spread if spread.count == 1 => 0,
        spread => spread.of_range(keys).ok_or(spread.reject_range())?,
    };
    keyspace.group(shard).ok_or(BadRequest::NoSuchKeyspace.into())
}
