//! Routes a request to the shard that holds its keys.
//!
//! ```text
//!   request --+-- the shard is on this node   --> its replica
//!             +-- it is on other nodes        --> `remote`
//!             +-- the keys span several       --> a subrequest for each, and one merged response
//! ```

pub(crate) mod references;
mod remote;

use crate::event::{Level, RequestError, Response, WatchOpen};
use crate::host::ReplicaHost;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::replica::Replica;
use crate::request::forwarding::is_remote_request;
use crate::request::{Body, Request, StateQuery};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, KeyspaceId, RequestId, Time};
use references::ReferenceResolver;
use remote::RemoteCalls;
use service::merge::Merge;
use service::shards::Route;

/// Set in the id of a keyspace that a user has created, and not in the id of a single shard.
const NAMED: u64 = 1 << 63;

/// The requests that a local replica cannot serve by itself.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) remote: RemoteCalls,
    pub(crate) references: ReferenceResolver,
    /// Ranges over several shards that wait for their parts. Each is an admitted request.
    merges: BTreeMap<u64, Merge>,
    last_merge: u64,
}

impl Router {
    /// `process` identifies this process to other nodes.
    pub(crate) fn new(process: u64) -> Self {
        let (references, merges, last_merge) = Default::default();
        Self { remote: RemoteCalls::new(process), references, merges, last_merge }
    }

    /// Returns the request if this node is to execute it now, and `None` if the router has taken it over.
    pub(crate) fn route(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        match request.target_keyspace() {
            Some(KeyspaceId::DEFAULT) if should_forward_default(host, now, &request) => {
                base::sometimes!(DefaultElsewhere);
                // The other node's state may be older than what this one has shown to its clients.
                let request = request.with(Level::Linearizable);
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
        mut request: Box<Request>,
    ) -> Result<Option<Box<Request>>, RequestError> {
        let Some(spread) = host.keyspace(request.keyspace).map(|it| it.spread()) else {
            subrequests.submit(list_keyspaces(), Continuation::Route { id, request });
            return Ok(None);
        };
        let route = match &mut request.body {
            Body::Write(command) => {
                if spread.count > 1 {
                    command.complete_for_shards(&mut host.prng)?;
                }
                spread.route_command(command)?
            }
            Body::Read(StateQuery::Service(query)) => spread.route_query(query)?,
            _ if spread.count == 1 => Route::One(0),
            _ => return Err(RequestError::SeveralShards),
        };
        let keyspace = host.keyspace(request.keyspace).ok_or(RequestError::NoSuchKeyspace)?;
        match route {
            Route::One(shard) => {
                let group = keyspace.group(shard).ok_or(RequestError::NoSuchKeyspace)?;
                let request = request.of_shard(group);
                if let Some(missing) = self.references.missing(&spread, (shard, group), &request) {
                    host.requests.admit(now, id, GroupId::METADATA, size_of::<Request>())?;
                    references::resolve_next(host, subrequests, id, request, missing);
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

    /// Asks each of these shards for its part of a range.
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
            return Err(RequestError::SeveralShards);
        };
        let merge = Merge::new(id, query, groups.len()).ok_or(RequestError::SeveralShards)?;
        host.requests.admit(now, id, GroupId::METADATA, size_of::<Merge>())?;
        self.last_merge += 1;
        self.merges.insert(self.last_merge, merge);
        for (at, group) in groups.into_iter().enumerate() {
            let part = Request { body: Body::Read(query.part(at == 0).into()), ..request.clone() };
            subrequests.submit_to(group, part, Continuation::Part(self.last_merge));
        }
        Ok(())
    }

    /// Adds one shard's part to a range. The last part, or the first error, completes it.
    pub(crate) fn gather(
        &mut self,
        host: &mut ReplicaHost,
        number: u64,
        term: u64,
        part: Response,
    ) {
        let Some(merge) = self.merges.get_mut(&number) else { return };
        let response = match part {
            Response::Service(answer) => merge.add(term, answer).map(Response::Service),
            error => Some(error),
        };
        if let Some(response) = response {
            host.requests.answer(merge.id, merge.term().max(term), response);
            self.merges.remove(&number);
        }
    }
}

/// Every node has a replica of `default`, but other nodes serve its clients while that replica would keep them
/// waiting.
fn should_forward_default(host: &ReplicaHost, now: Time, request: &Request) -> bool {
    let group = GroupId::DEFAULT;
    if host.can_serve(group) || !is_remote_request(request) {
        return false;
    }
    // The entries that a stalled disk has not taken are in memory.
    let is_current =
        !host.space.is_short() && host.groups.get(group).is_some_and(Replica::is_caught_up);
    let is_isolated = || {
        remote::candidates(host, group).iter().all(|node| !host.connectivity.reaches(now, *node))
    };
    !(request.is_weak() && (is_current || is_isolated()))
}

/// Whether this node must catch up with the metadata to know if the keyspace exists.
pub(crate) fn is_unknown(host: &ReplicaHost, keyspace: KeyspaceId) -> bool {
    keyspace.0 & NAMED != 0 && host.keyspace(keyspace).is_none()
}

/// A linearizable read that brings this node's list of keyspaces up to date.
pub(crate) const fn list_keyspaces() -> Request {
    Request::of_node(GroupId::METADATA, Body::Read(StateQuery::Keyspaces))
}

/// The shard that stands for a keyspace in this node's status: the first one that it holds.
pub(crate) fn first_local_shard(
    host: &ReplicaHost,
    keyspace: KeyspaceId,
) -> Result<GroupId, RequestError> {
    if keyspace.0 & NAMED == 0 {
        return Ok(GroupId(keyspace.0));
    }
    let shards = &host.keyspace(keyspace).ok_or(RequestError::NoSuchKeyspace)?.shards;
    let mut groups = shards.iter().map(|shard| shard.group);
    groups.find(|group| host.groups.get(*group).is_some()).ok_or(RequestError::Elsewhere)
}

/// The shard that holds all keys of a watch. Watches are not forwarded, so it must be on this node.
pub(crate) fn shard_of_watch(
    host: &ReplicaHost,
    open: &WatchOpen,
) -> Result<GroupId, RequestError> {
    if open.keyspace.0 & NAMED == 0 {
        return Ok(GroupId(open.keyspace.0));
    }
    let keyspace = host.keyspace(open.keyspace).ok_or(RequestError::NoSuchKeyspace)?;
    let shard = keyspace.spread().of_filter(&open.filter);
    let group = shard.and_then(|it| keyspace.group(it)).ok_or(RequestError::SeveralShards)?;
    let is_here = host.groups.get(group).is_some_and(Replica::is_caught_up);
    is_here.then_some(group).ok_or(RequestError::Elsewhere)
}
