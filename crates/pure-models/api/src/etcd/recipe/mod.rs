//! Recipes, which implement multi-step RPCs such as locks and elections on top of ordinary
//! requests. A recipe returns the next request or watch, and its driver executes it and passes back
//! the result.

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

/// The maximum number of attempts per request during a leader change.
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

/// A watch requested by a recipe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The key ranges to watch.
    pub ranges: Vec<KeyRange>,
    /// The revision to start watching from.
    pub from: Revision,
    /// Whether to exclude puts and only watch deletions.
    pub no_put: bool,
}

/// The result of an action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The response to the request.
    Response(etcd::Response),
    /// The request or watch failed.
    Error(RequestError),
    /// The watch delivered events.
    Changes(Arc<[Changes]>),
    /// Events may have been missed.
    Lost,
}

/// The last request, kept so that it can be retried after a leader change. Recipes only send
/// requests that are safe to retry.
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

    /// Retries the last request if the error is transient and there are attempts left.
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

/// Returns the key range of the queue for `name`.
pub(super) fn queue(name: &[u8]) -> KeyRange {
    let ending = |end: &[u8]| Bytes::from([name, end].concat());
    // `0` is the byte after `/`.
    KeyRange::Span { start: ending(b"/"), end: ending(b"0") }
}

/// Builds a query for the oldest key in `range`, or for the newest key if `last` is true.
pub(super) fn oldest_or_newest(range: KeyRange, last: bool) -> RangeQuery {
    let sort = Sort { target: SortTarget::Create, descending: last };
    RangeQuery { limit: 1, sort: Some((SortTarget::Create, Some(sort))), ..RangeQuery::of(range) }
}

/// Builds an atomic read. Since it is a transaction, it is rejected if the queue spans several
/// shards, whose revisions cannot be compared.
pub(super) fn read(queries: impl IntoIterator<Item = RangeQuery>) -> KvRequest {
    let success = queries.into_iter().map(TxnOp::Range).collect();
    let query = Query::Txn(Txn { compare: Vec::new(), success, failure: Vec::new() });
    KvRequest::Read { query, level: Consistency::LINEARIZABLE }
}

/// Extracts the result from a transaction response.
pub(super) fn txn_result(response: etcd::Response) -> Result<etcd::TxnResult, Status> {
    match response.result.map_err(failed)? {
        OpResult::Txn(txn) => Ok(txn),
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// Extracts the key found by a [`read`] of a single [`oldest_or_newest`] query.
pub(super) fn found_key(response: etcd::Response) -> Result<Option<etcd::KeyValue>, Status> {
    match txn_result(response)?.results.pop() {
        Some(OpResult::Range(found)) => Ok(found.kvs.into_iter().next()),
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// Checks that a name and value fit within the default request size limit.
pub(super) fn check_size(parts: &[&[u8]]) -> Result<(), Status> {
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    if bytes > REQUEST_BYTES { Err(plain(Status::TOO_LARGE)) } else { Ok(()) }
}

/// Converts a keyspace error for the Lock and Election services.
pub(super) fn failed(why: KvError) -> Status {
    plain(why.into())
}

/// Converts an error to code `Unknown`, which etcd's Lock and Election services use for all inner
/// errors. Only the message is kept.
pub(super) fn plain(status: Status) -> Status {
    // Drop the inner cause. It would claim that the request had no effect, although earlier steps
    // may have had one.
    Status::new(Code::Unknown, status.text)
}

/// Converts a node error for the Lock and Election services. It keeps its usual code so that
/// clients can fail over.
#[must_use]
pub fn rejected(why: RequestError) -> Status {
    match why {
        RequestError::SeveralShards(shards) => Status::of_shards(
            shards,
            "a lock or election requires all keys under its name to be in one shard; use a \
             keyspace with a single shard, or one created with --partition /",
        ),
        why => why.into(),
    }
}
