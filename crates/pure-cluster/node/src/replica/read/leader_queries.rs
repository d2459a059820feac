//! Tracks client queries that are forwarded to the leader because they depend on its in-memory
//! state, such as session timers. These queries are safe to retry.

use crate::peer::wire::CallId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::Query;
use base::{NodeId, RequestId};

/// The pending leader queries of one group.
#[derive(Debug)]
pub(crate) struct LeaderQueries {
    /// Queries that were sent to a leader and are waiting for its response.
    sent: BTreeMap<CallId, Sent>,
    /// Queries that are waiting for a leader to be known.
    parked: Vec<(RequestId, Query)>,
    last: CallId,
}

#[derive(Debug)]
struct Sent {
    id: RequestId,
    /// The auth revision at which the caller was authorized.
    auth_revision: u64,
    query: Query,
    to: NodeId,
}

impl LeaderQueries {
    /// Creates an empty tracker. `process` is the random ID of this process.
    pub(crate) const fn new(process: u64) -> Self {
        Self { sent: BTreeMap::new(), parked: Vec::new(), last: CallId { process, number: 0 } }
    }

    /// Records a query that is being sent to the leader, and returns the call ID that its response
    /// will carry.
    pub(crate) fn send(
        &mut self,
        id: RequestId,
        auth_revision: u64,
        query: Query,
        to: NodeId,
    ) -> CallId {
        self.last.number += 1;
        self.sent.insert(self.last, Sent { id, auth_revision, query, to });
        self.last
    }

    /// Returns the outstanding queries that were sent to `node`.
    pub(crate) fn sent_to(&self, node: NodeId) -> Vec<(CallId, u64, Query)> {
        let sent = self.sent.iter().filter(|(_, sent)| sent.to == node);
        sent.map(|(call_id, sent)| (*call_id, sent.auth_revision, sent.query.clone())).collect()
    }

    /// Removes and returns the query that a response belongs to, if it is still pending.
    pub(crate) fn on_response(&mut self, call_id: CallId) -> Option<(RequestId, Query)> {
        self.sent.remove(&call_id).map(|sent| (sent.id, sent.query))
    }

    /// Parks a query until a leader is known.
    pub(crate) fn park(&mut self, id: RequestId, query: Query) {
        self.parked.push((id, query));
    }

    /// Removes and returns all parked queries, so that they can be retried.
    pub(crate) fn unpark(&mut self) -> Vec<(RequestId, Query)> {
        core::mem::take(&mut self.parked)
    }

    pub(crate) fn any_sent(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Returns true if any query is waiting for a leader.
    pub(crate) const fn any_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Parks the queries that were sent to other nodes, so that they are retried with the new
    /// `leader`.
    pub(crate) fn on_lead(&mut self, leader: NodeId) {
        let Self { sent, parked, .. } = self;
        sent.retain(|_, query| {
            let keep = query.to == leader;
            if !keep {
                parked.push((query.id, query.query.clone()));
            }
            keep
        });
    }

    /// Drops the queries that belong to the given requests.
    pub(crate) fn forget(&mut self, requests: &BTreeSet<RequestId>) {
        self.sent.retain(|_, sent| !requests.contains(&sent.id));
        self.parked.retain(|(id, _)| !requests.contains(id));
    }
}
