//! Requests that a lane makes to itself: for another node, for a part of a range, or as a step of another request.
//!
//! A component queues a request here, with a [`Continuation`] that says who gets the response. The lane runs it
//! through the same pipeline as a client's request before the current event ends.

use crate::peer::wire::PeerCall;

use crate::request::{Request, WatchOpen};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use any_model::sharding::MissingReferences;
use base::{GroupId, KeyspaceId, RequestId, Time, WatchKey};
use model::session::ConnectionId;

/// Set in the id of every subrequest, and in no id of a client's request.
const SUBREQUEST: u64 = 1 << 63;

/// A write that waits for references to other shards.
#[derive(Debug)]
pub(crate) struct ReferringWrite {
    pub(crate) id: RequestId,
    pub(crate) request: Box<Request>,
    pub(crate) missing: MissingReferences,
}

/// A session of a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct KeyspaceSession {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) id: i64,
}

/// What happens with the response to a subrequest.
#[derive(Debug)]
pub(crate) enum Continuation {
    /// It goes to the node that forwarded the request.
    Peer { call: PeerCall, group: GroupId },
    /// It is one part of a range over several shards.
    Part(u64),
    /// A write continues that waits for references to other shards.
    Reference(ReferringWrite),
    /// This shard has verified some of its references.
    Verification(GroupId),
    /// The users have changed as this request wanted; the fences come next.
    UsersChanged(ChangeOfUsers),
    /// The metadata has answered the change of members that this request asks for; the groups come next.
    MembersChanged(RequestId),
    /// A shard has applied the fence of a revocation, or has failed to.
    Fence(u64, GroupId),
    /// Authorizations continue with the keys of this session.
    SessionKeys(KeyspaceSession),
    /// The metadata is now current, so a request for an unknown keyspace is routed again.
    Route { id: RequestId, request: Box<Request> },
    /// The same for a watch.
    Watch { key: WatchKey, open: WatchOpen },
    /// It has changes for the relayed watches of this shard. The number identifies the poll.
    Poll(GroupId, u64),
    /// It answers the oldest requests of an ordered connection.
    Client(ConnectionId),
    /// It confirms the session of an ordered connection.
    Renewal(ConnectionId),
    /// It has the changes for the ordered connections to a keyspace. The number identifies the feed.
    Feed(KeyspaceId, u64),
    /// It ends one attempt of a request to a keyspace that is being rebuilt.
    Attempt(SupervisedRequest),
    /// A shard has its part of this upload, or has allowed its locks for this request.
    Upload(RequestId),
    /// It answers this call of the running rebuild.
    Rebuild(u64),
    /// It tells a starting node whether its access settings fit the cluster.
    AccessCheck,
    /// It is dropped. The sender retries by itself.
    Ignore,
}

/// A request that the lane is to run next.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) id: RequestId,
    pub(crate) request: Box<Request>,
    /// Its shard, if the sender has chosen one. The request is forwarded if this node cannot serve that shard.
    pub(crate) shard: Option<GroupId>,
}

/// The subrequests of a lane. Admission control bounds them: each is admitted or rejected like any request.
#[derive(Debug, Default)]
pub(crate) struct Subrequests {
    last: u64,
    continuations: BTreeMap<RequestId, Continuation>,
    queue: VecDeque<QueuedRequest>,
}

impl Subrequests {
    pub(crate) const fn is_subrequest(id: RequestId) -> bool {
        id.0 & SUBREQUEST != 0
    }

    /// Returns a new id whose response goes to `continuation`.
    pub(crate) fn register(&mut self, continuation: Continuation) -> RequestId {
        self.last += 1;
        let id = RequestId(SUBREQUEST | self.last);
        self.continuations.insert(id, continuation);
        id
    }

    /// Queues a new request, to be routed by its keys.
    pub(crate) fn submit(&mut self, request: Request, continuation: Continuation) {
        let id = self.register(continuation);
        self.resume(id, Box::new(request), None);
    }

    /// Queues a new request for one shard.
    pub(crate) fn submit_to(
        &mut self,
        shard: GroupId,
        request: Request,
        continuation: Continuation,
    ) {
        let id = self.register(continuation);
        self.resume(id, Box::new(request).of_shard(shard), Some(shard));
    }

    /// Queues a request that already has an id.
    pub(crate) fn resume(&mut self, id: RequestId, request: Box<Request>, shard: Option<GroupId>) {
        self.queue.push_back(QueuedRequest { id, request, shard });
    }

    pub(crate) fn pop(&mut self) -> Option<QueuedRequest> {
        self.queue.pop_front()
    }

    /// Ends a subrequest that has its response.
    pub(crate) fn complete(&mut self, id: RequestId) -> Option<Continuation> {
        self.continuations.remove(&id)
    }

    pub(crate) fn continuation(&self, id: RequestId) -> Option<&Continuation> {
        self.continuations.get(&id)
    }

    /// Whether this is an attempt of another request.
    pub(crate) fn is_attempt(&self, id: RequestId) -> bool {
        matches!(self.continuations.get(&id), Some(Continuation::Attempt(_)))
    }

    /// The shards that wait for the verification of their references.
    pub(crate) fn verifying(&self) -> BTreeSet<GroupId> {
        let verifies = |continuation: &Continuation| match continuation {
            Continuation::Verification(group) => Some(*group),
            _ => None,
        };
        self.continuations.values().filter_map(verifies).collect()
    }

    /// Cancels a watch that waits to be opened.
    pub(crate) fn cancel_watch(&mut self, closed: WatchKey) {
        self.continuations
            .retain(|_, it| !matches!(it, Continuation::Watch { key, .. } if *key == closed));
    }
}

/// A request to change the users.
#[derive(Debug)]
pub(crate) struct ChangeOfUsers {
    pub(crate) client: RequestId,
    pub(crate) is_revocation: bool,
    /// The fence when it came. If that has risen afterwards, a grant may have narrowed an earlier one.
    pub(crate) fence_before: u64,
}

/// A request whose attempts run as subrequests.
#[derive(Debug)]
pub(crate) struct SupervisedRequest {
    pub(crate) id: RequestId,
    pub(crate) request: Box<Request>,
    /// No attempt begins after this time.
    pub(crate) until: Time,
}
