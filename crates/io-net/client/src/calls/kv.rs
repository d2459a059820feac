//! Implements the calls of the KV service.

use crate::calls::send::Call;
use crate::client::Client;
use crate::error::Error;
use crate::members::metadata::MemberConnection;
use crate::retry::call::boxed;
use crate::retry::read::Served;
use base::consistency::{Consistency, Level};
use proto::client::KvClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use tonic::Request;
use tonic::metadata::MetadataValue;

/// The maximum response size. Neither a range response nor the events of one revision have a size
/// limit of their own.
pub(super) const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

/// A `RangeRequest` or `TxnRequest` together with the consistency levels that it accepts. The
/// response also reports how the read was served.
#[derive(Clone, Debug)]
pub struct AtLevel<R> {
    /// The request.
    pub request: R,
    /// The acceptable consistency levels. A transaction that may write is always linearizable.
    pub consistency: Consistency,
}

impl Call for PutRequest {
    type Response = PutResponse;

    fn send(self, client: &Client) -> impl Future<Output = Result<PutResponse, Error>> {
        boxed(async move {
            let call = |to| async { stub(to).put(require_leader(self.clone())).await };
            client.write_key(&self.key, call).await
        })
    }
}

impl Call for DeleteRangeRequest {
    type Response = DeleteRangeResponse;

    fn send(self, client: &Client) -> impl Future<Output = Result<DeleteRangeResponse, Error>> {
        boxed(async move {
            let call = |to| async { stub(to).delete_range(require_leader(self.clone())).await };
            client.write_key(&self.key, call).await
        })
    }
}

/// Reads a range at the client's default consistency, or at `eventual` if `serializable` is set.
impl Call for RangeRequest {
    type Response = RangeResponse;

    async fn send(self, client: &Client) -> Result<RangeResponse, Error> {
        let consistency =
            if self.serializable { Consistency::EVENTUAL } else { client.consistency };
        Ok(client.send(AtLevel { request: self, consistency }).await?.0)
    }
}

impl Call for AtLevel<RangeRequest> {
    type Response = (RangeResponse, Served);

    fn send(self, client: &Client) -> impl Future<Output = Result<Self::Response, Error>> {
        boxed(async move {
            let Self { mut request, consistency } = self;
            request.serializable = consistency.first().level == Level::Eventual;
            let call =
                |to| async { stub(to).range(read_request(request.clone(), consistency)).await };
            client.read_key(&request.key, consistency, call).await
        })
    }
}

impl Call for TxnRequest {
    type Response = TxnResponse;

    async fn send(self, client: &Client) -> Result<TxnResponse, Error> {
        Ok(client.send(AtLevel { request: self, consistency: Consistency::LINEARIZABLE }).await?.0)
    }
}

/// Runs a transaction. The [`Served`] value is only returned for read-only transactions.
impl Call for AtLevel<TxnRequest> {
    type Response = (TxnResponse, Option<Served>);

    fn send(self, client: &Client) -> impl Future<Output = Result<Self::Response, Error>> {
        boxed(async move {
            let Self { mut request, mut consistency } = self;
            if let Some(key) = written(&request) {
                let call = |to| async { stub(to).txn(require_leader(request.clone())).await };
                return Ok((client.write_key(key, call).await?, None));
            }
            // etcd has no consistency levels. It serves a transaction locally if all of its ranges
            // are serializable.
            if !consistency.is_weak() && is_serializable(&request) {
                consistency = Consistency::EVENTUAL;
            }
            for op in request.success.iter_mut().chain(&mut request.failure) {
                if consistency.is_weak()
                    && let Some(Op::RequestRange(range)) = &mut op.request
                {
                    range.serializable = consistency.first().level == Level::Eventual;
                }
            }
            let call =
                |to| async { stub(to).txn(read_request(request.clone(), consistency)).await };
            let key = first_read(&request).unwrap_or_default();
            let (response, served) = client.read_key(key, consistency, call).await?;
            Ok((response, Some(served)))
        })
    }
}

/// Wraps a read in a request, which requires a leader unless the read accepts a weaker level.
fn read_request<T>(message: T, consistency: Consistency) -> Request<T> {
    if consistency.is_weak() { Request::new(message) } else { require_leader(message) }
}

/// Returns true if the transaction has at least one operation, and all of them are serializable
/// ranges.
fn is_serializable(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure).peekable();
    ops.peek().is_some()
        && ops.all(|op| matches!(&op.request, Some(Op::RequestRange(range)) if range.serializable))
}

/// Returns the first key read by a read-only transaction.
fn first_read(txn: &TxnRequest) -> Option<&[u8]> {
    let mut ops = txn.success.iter().chain(&txn.failure);
    txn.compare.first().map(|compare| &compare.key[..]).or_else(|| {
        ops.find_map(|op| match op.request.as_ref()? {
            Op::RequestRange(range) => Some(&range.key[..]),
            Op::RequestTxn(inner) => first_read(inner),
            Op::RequestPut(_) | Op::RequestDeleteRange(_) => None,
        })
    })
}

/// Marks a request as requiring a leader. A member that has been without a leader for a while
/// rejects it immediately, which lets the client try another member.
pub(crate) fn require_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

/// Returns a key that the transaction may write, or `None` if it is read-only.
fn written(txn: &TxnRequest) -> Option<&[u8]> {
    txn.success.iter().chain(&txn.failure).find_map(|op| match op.request.as_ref()? {
        Op::RequestPut(put) => Some(&put.key[..]),
        Op::RequestDeleteRange(delete) => Some(&delete.key[..]),
        Op::RequestTxn(inner) => written(inner),
        Op::RequestRange(_) => None,
    })
}

pub(crate) fn stub(connection: MemberConnection) -> KvClient<MemberConnection> {
    KvClient::new(connection).max_decoding_message_size(RESPONSE_BYTES_MAX)
}
