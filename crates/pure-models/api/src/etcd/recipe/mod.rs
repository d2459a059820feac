//! Supports multi-step calls. Locks and elections consist of ordinary requests: a recipe returns the next request or
//! watch, and its driver executes that and passes the result back.

pub mod claim;
pub mod election;
pub mod lock;
pub mod observer;

use crate::etcd::error::{Code, Status};
use crate::etcd::kv::KvRequest;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::limits::REQUEST_BYTES;
use bytes::Bytes;
use etcd::{Changes, KeyRange, KvError, OpResult, Query, RangeQuery, Sort, SortTarget, Txn, TxnOp};
use model::{Consistency, RequestError, Unavailable, UnknownOutcome};

/// The maximum attempts per request during a leader change.
const TRIES_MAX: u32 = 5;

/// A recipe's next action. Every action except `Listen` closes the previous watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next<T> {
    /// Execute this request.
    Send(KvRequest),
    /// Open this watch.
    Watch(Watch),
    /// Wait for the next event of the open watch.
    Listen,
    /// Finish with this result.
    End(Result<T, Status>),
}

/// What a recipe watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// Changes of any of these.
    pub ranges: Vec<KeyRange>,
    /// The first revision whose changes count.
    pub from: Revision,
    /// Only deletions.
    pub no_put: bool,
}

/// The result of an action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The response to the request.
    Response(etcd::Response),
    /// The request or watch failed.
    Error(RequestError),
    /// Events of the watch.
    Changes(Arc<[Changes]>),
    /// Events may have been missed.
    Lost,
}

/// The last request, kept for retries after a leader change. Recipes send only requests that are safe to repeat.
#[derive(Debug, Default)]
pub(super) struct LastRequest {
    last: Option<KvRequest>,
    tries: u32,
}

impl LastRequest {
    pub(super) fn send<T>(&mut self, request: KvRequest) -> Next<T> {
        *self = Self { last: Some(request.clone()), tries: 1 };
        Next::Send(request)
    }

    /// Repeats the last request if the error is transient and attempts remain.
    pub(super) fn retry<T>(&mut self, why: RequestError) -> Option<Next<T>> {
        let transient = matches!(
            why,
            RequestError::Unavailable(Unavailable::NoLeader)
                | RequestError::Unavailable(
                    Unavailable::RightsUnconfirmed | Unavailable::Rebuilding | Unavailable::Moved
                )
                | RequestError::Unknown(UnknownOutcome::LeaderChanged)
                | RequestError::Unknown(UnknownOutcome::TimedOut)
                | RequestError::Unknown(UnknownOutcome::OutcomeLost)
        );
        let request = self.last.clone().filter(|_| transient && self.tries < TRIES_MAX)?;
        self.tries += 1;
        Some(Next::Send(request))
    }
}

/// The key range of the queue for `name`.
pub(super) fn queue(name: &[u8]) -> KeyRange {
    let ending = |end: &[u8]| Bytes::from([name, end].concat());
    // `0` is the byte after `/`.
    KeyRange::Span { start: ending(b"/"), end: ending(b"0") }
}

/// A query for the oldest key in `range`, or the newest if `last`.
pub(super) fn oldest_or_newest(range: KeyRange, last: bool) -> RangeQuery {
    let sort = Sort { target: SortTarget::Create, descending: last };
    RangeQuery { limit: 1, sort: Some((SortTarget::Create, Some(sort))), ..RangeQuery::of(range) }
}

/// Reads atomically. As a transaction, it is rejected if the queue spans several shards, which have no common order.
pub(super) fn read(queries: impl IntoIterator<Item = RangeQuery>) -> KvRequest {
    let success = queries.into_iter().map(TxnOp::Range).collect();
    let query = Query::Txn(Txn { compare: Vec::new(), success, failure: Vec::new() });
    KvRequest::Read { query, level: Consistency::LINEARIZABLE }
}

/// The result in the response to a transaction.
pub(super) fn txn_result(response: etcd::Response) -> Result<etcd::TxnResult, Status> {
    match response.result.map_err(failed)? {
        OpResult::Txn(txn) => Ok(txn),
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// The key that a [`read`] of one [`oldest_or_newest`] has found.
pub(super) fn found_key(response: etcd::Response) -> Result<Option<etcd::KeyValue>, Status> {
    match txn_result(response)?.results.pop() {
        Some(OpResult::Range(found)) => Ok(found.kvs.into_iter().next()),
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// A name and a value must fit in a request of the default size.
pub(super) fn check_size(parts: &[&[u8]]) -> Result<(), Status> {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    if bytes > REQUEST_BYTES { Err(plain(Status::TOO_LARGE)) } else { Ok(()) }
}

/// Converts a keyspace error for the Lock and Election services.
pub(super) fn failed(why: KvError) -> Status {
    plain(why.into())
}

/// etcd's Lock and Election services report all inner errors as `Unknown`; only the text differs.
pub(super) fn plain(status: Status) -> Status {
    // The inner cause would deny the effect of the steps before it.
    Status::new(Code::Unknown, status.text)
}

/// Converts a node error for these services. It keeps its usual code, so that clients fail over.
#[must_use]
pub fn refused(why: RequestError) -> Status {
    match why {
        RequestError::SeveralShards(shards) => Status::of_shards(
            shards,
            "a lock or election needs all keys below its name in one shard; use a keyspace of one \
             shard, or one made with --partition /",
        ),
        why => why.into(),
    }
}
