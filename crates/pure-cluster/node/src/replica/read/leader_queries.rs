//! Tracks client queries that are forwarded to the leader because they need its in-memory state. They are safe to
//! repeat.

use crate::peer::wire::CallId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use any_model::Query;
use base::{NodeId, RequestId};

/// The queries of one group.
#[derive(Debug)]
pub(crate) struct LeaderQueries {
    /// Sent to a leader that has not answered yet.
    sent: BTreeMap<CallId, Sent>,
    /// No leader is known.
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
    /// `process` is the random id of this process.
    pub(crate) const fn new(process: u64) -> Self {
        Self { sent: BTreeMap::new(), parked: Vec::new(), last: CallId { process, number: 0 } }
    }

    /// Notes a query that is sent to the leader; its answer has this id.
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

    /// The queries that a node has not answered.
    pub(crate) fn sent_to(&self, node: NodeId) -> Vec<(CallId, u64, Query)> {
        let sent = self.sent.iter().filter(|(_, sent)| sent.to == node);
        sent.map(|(call_id, sent)| (*call_id, sent.auth_revision, sent.query.clone())).collect()
    }

    /// Takes the answered query, if it is still pending.
    pub(crate) fn on_response(&mut self, call_id: CallId) -> Option<(RequestId, Query)> {
        self.sent.remove(&call_id).map(|sent| (sent.id, sent.query))
    }

    /// Keeps a query until a leader is known.
    pub(crate) fn park(&mut self, id: RequestId, query: Query) {
        self.parked.push((id, query));
    }

    /// The queries that can be sent again.
    pub(crate) fn unpark(&mut self) -> Vec<(RequestId, Query)> {
        core::mem::take(&mut self.parked)
    }

    pub(crate) fn any_sent(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Whether any waits for a leader.
    pub(crate) const fn any_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Parks the queries sent to other nodes, so that they go to the new `leader`.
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

    /// Drops the queries of these requests.
    pub(crate) fn forget(&mut self, requests: &BTreeSet<RequestId>) {
        self.sent.retain(|_, sent| !requests.contains(&sent.id));
        self.parked.retain(|(id, _)| !requests.contains(id));
    }
}
