//! Runs transactions and conditional writes.

use crate::calls::kv::AtLevel;
use crate::client::Client;
use crate::error::Error;
use crate::keys::condition::Condition;
use crate::keys::entry::{Entry, revision};
use crate::keys::get::Get;
use crate::keys::write::{Delete, Put};
use crate::retry::read::Served;
use base::consistency::Consistency;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{RequestOp, TxnRequest};

/// A transaction, created by [`Client::txn`]. Awaiting it sends the request and returns a
/// [`TxnResponse`].
///
/// A transaction atomically evaluates its conditions and then runs one of two branches. In a
/// sharded keyspace, all of its keys must be in the same shard.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
pub struct Txn {
    client: Client,
    request: TxnRequest,
    consistency: Consistency,
}

/// An operation in a [`Txn`], converted from a [`Put`], [`Get`] or [`Delete`] that has not been
/// awaited. It uses the client, timeout and consistency of the transaction.
#[derive(Clone, Debug)]
pub struct Operation(Request);

/// The response to a [`Txn`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TxnResponse {
    /// Whether all conditions held. A failed condition is not an error.
    pub succeeded: bool,
    /// The entries returned by each get in the branch that ran.
    pub gets: Vec<Vec<Entry>>,
    /// The revision of the store after the transaction.
    pub revision: i64,
    /// How a read-only transaction was served. `None` if the transaction contains a put or delete.
    pub served: Option<Served>,
}

impl Client {
    /// Creates a transaction. Transactions are linearizable by default, regardless of the client's
    /// consistency setting.
    pub fn txn(&self) -> Txn {
        let consistency = Consistency::LINEARIZABLE;
        Txn { client: self.clone(), request: TxnRequest::default(), consistency }
    }
}

awaitable!(Txn -> TxnResponse);

impl Txn {
    /// Adds a condition.
    pub fn when(mut self, condition: Condition) -> Self {
        self.request.compare.push(condition.0);
        self
    }

    /// Adds an operation that runs if all conditions hold.
    pub fn then(mut self, operation: impl Into<Operation>) -> Self {
        self.request.success.push(RequestOp { request: Some(operation.into().0) });
        self
    }

    /// Adds an operation that runs if any condition does not hold.
    pub fn otherwise(mut self, operation: impl Into<Operation>) -> Self {
        self.request.failure.push(RequestOp { request: Some(operation.into().0) });
        self
    }

    /// Sets the consistency of a read-only transaction. A transaction that may write is always
    /// linearizable.
    pub fn consistency(mut self, consistency: impl Into<Consistency>) -> Self {
        self.consistency = consistency.into();
        self
    }

    async fn send(mut self) -> Result<TxnResponse, Error> {
        // If a transaction has no operations, etcd evaluates its conditions against possibly stale
        // state. Add a read to prevent that.
        let is_empty = self.request.success.is_empty() && self.request.failure.is_empty();
        if is_empty && let Some(condition) = self.request.compare.first() {
            let read = self.client.get(&condition.key).count_only();
            self = self.then(read);
        }
        let request = AtLevel { request: self.request, consistency: self.consistency };
        let (response, served) = self.client.send(request).await?;
        let revision = revision(response.header);
        let responses = if is_empty { Vec::new() } else { response.responses };
        let gets = responses.into_iter().filter_map(|op| match op.response? {
            Response::ResponseRange(range) => {
                Some(range.kvs.into_iter().map(Entry::from).collect())
            }
            _ => None,
        });
        Ok(TxnResponse { succeeded: response.succeeded, gets: gets.collect(), revision, served })
    }
}

impl Put {
    /// Makes the write conditional. Check [`TxnResponse::succeeded`] to see whether it was applied.
    /// Use [`Condition::value`] or [`Condition::unchanged`] for a compare-and-swap.
    pub fn when(self, condition: Condition) -> Txn {
        self.client.txn().when(condition).then(self)
    }
}

impl Delete {
    /// Makes the deletion conditional. Check [`TxnResponse::succeeded`] to see whether it was
    /// applied.
    pub fn when(self, condition: Condition) -> Txn {
        self.client.txn().when(condition).then(self)
    }
}

impl From<Put> for Operation {
    fn from(put: Put) -> Self {
        Self(Request::RequestPut(put.request))
    }
}

impl From<Get> for Operation {
    fn from(get: Get) -> Self {
        Self(Request::RequestRange(get.request))
    }
}

impl From<Delete> for Operation {
    fn from(delete: Delete) -> Self {
        Self(Request::RequestDeleteRange(delete.request))
    }
}
