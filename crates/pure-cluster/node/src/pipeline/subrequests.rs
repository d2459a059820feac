//! Subrequests, which a lane issues to itself: on behalf of another node, for one shard's part of a
//! range, or as a step in a larger request.
//!
//! The lane cannot block, so a component that needs the result of a request queues it here together
//! with a [`Continuation`], which identifies the receiver of the response. Before the lane finishes
//! the current event, it runs the subrequest through the same pipeline as a client request.

use crate::peer::wire::PeerCall;

use crate::request::{Request, WatchOpen};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use any_model::sharding::MissingReferences;
use base::{GroupId, Index, KeyspaceId, RequestId, Time, WatchKey};
use model::session::ConnectionId;

/// The bit that distinguishes subrequest IDs from client request IDs.
const SUBREQUEST: u64 = 1 << 63;

/// A write that is waiting for its references to other shards to be resolved.
#[derive(Debug)]
pub(crate) struct ReferringWrite {
    pub(crate) id: RequestId,
    pub(crate) request: Box<Request>,
    pub(crate) missing: MissingReferences,
}

/// Identifies a session within a keyspace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct KeyspaceSession {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) id: i64,
}

/// Determines how the response to a subrequest is handled.
#[derive(Debug)]
pub(crate) enum Continuation {
    /// Sends the response to the node that forwarded the request.
    Peer { call: PeerCall, group: GroupId },
    /// Merges the response into the multi-shard range with this number.
    Part(u64),
    /// Continues a write that is waiting for references to other shards.
    Reference(ReferringWrite),
    /// Handles the result of verifying some of this shard's references.
    Verification(GroupId),
    /// Starts fencing the shards after the metadata group has applied a permission change.
    UsersChanged(ChangeOfUsers),
    /// Starts waiting for the groups after the metadata group has applied a membership change.
    MembersChanged(RequestId),
    /// Records whether a shard has applied the fence for a revocation.
    Fence(u64, GroupId),
    /// Continues the authorizations that need this session's keys.
    SessionKeys(KeyspaceSession),
    /// Routes a request for an unknown keyspace again, now that the metadata is current.
    Route { id: RequestId, request: Box<Request> },
    /// Opens a watch, now that the metadata is current.
    Watch { key: WatchKey, open: WatchOpen },
    /// Delivers changes to this shard's relay. The number identifies the poll.
    Poll(GroupId, u64),
    /// Completes the oldest requests on an ordered connection.
    Client(ConnectionId),
    /// Confirms the session of an ordered connection.
    Renewal(ConnectionId),
    /// Delivers changes to a keyspace's ordered connections. The number identifies the feed.
    Feed(KeyspaceId, u64),
    /// Completes one attempt of a request to a keyspace that is being rebuilt.
    Attempt(SupervisedRequest),
    /// Records one shard's result for an upload or an `AllowLocks` request.
    Upload(RequestId),
    /// Completes this call of the rebuild coordinator.
    Rebuild(u64),
    /// Continues the startup check of the node's access settings.
    AccessCheck,
    /// Discards the response. The sender is responsible for retrying.
    Ignore,
}

/// A request that is ready to run.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) id: RequestId,
    pub(crate) request: Box<Request>,
    /// The target shard, if the sender has chosen one. The request is forwarded if this node cannot
    /// serve that shard.
    pub(crate) shard: Option<GroupId>,
}

/// A lane's outstanding subrequests. Their number is bounded, because they go through admission
/// control like any other request.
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

    /// Allocates a subrequest ID whose response will be passed to `continuation`.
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

    /// Queues a new request for a specific shard.
    pub(crate) fn submit_to(
        &mut self,
        shard: GroupId,
        request: Request,
        continuation: Continuation,
    ) {
        let id = self.register(continuation);
        self.resume(id, Box::new(request).of_shard(shard), Some(shard));
    }

    /// Queues a request that already has an ID.
    pub(crate) fn resume(&mut self, id: RequestId, request: Box<Request>, shard: Option<GroupId>) {
        self.queue.push_back(QueuedRequest { id, request, shard });
    }

    pub(crate) fn pop(&mut self) -> Option<QueuedRequest> {
        self.queue.pop_front()
    }

    /// Removes a completed subrequest and returns its continuation.
    pub(crate) fn complete(&mut self, id: RequestId) -> Option<Continuation> {
        self.continuations.remove(&id)
    }

    pub(crate) fn continuation(&self, id: RequestId) -> Option<&Continuation> {
        self.continuations.get(&id)
    }

    /// Returns true if the subrequest is an attempt made on behalf of a paused request.
    pub(crate) fn is_attempt(&self, id: RequestId) -> bool {
        matches!(self.continuations.get(&id), Some(Continuation::Attempt(_)))
    }

    /// Returns the shards that have a reference verification in flight.
    pub(crate) fn verifying(&self) -> BTreeSet<GroupId> {
        let verifies = |continuation: &Continuation| match continuation {
            Continuation::Verification(group) => Some(*group),
            _ => None,
        };
        self.continuations.values().filter_map(verifies).collect()
    }

    /// Cancels a watch that is still waiting to be opened.
    pub(crate) fn cancel_watch(&mut self, closed: WatchKey) {
        self.continuations
            .retain(|_, it| !matches!(it, Continuation::Watch { key, .. } if *key == closed));
    }
}

/// A request to change users, roles or permissions.
#[derive(Debug)]
pub(crate) struct ChangeOfUsers {
    pub(crate) client: RequestId,
    pub(crate) is_revocation: bool,
    /// The fence at the time the request arrived. If the fence is higher afterwards, the change may
    /// have revoked access, for example by narrowing an earlier grant.
    pub(crate) fence_before: u64,
}

/// A request that is executed as a series of attempts, each of which is a subrequest.
#[derive(Debug)]
pub(crate) struct SupervisedRequest {
    pub(crate) id: RequestId,
    pub(crate) request: Box<Request>,
    /// The deadline for starting another attempt.
    pub(crate) until: Time,
    /// The applied index of the metadata when the last attempt was started.
    pub(crate) attempted_as_of: Index,
}
