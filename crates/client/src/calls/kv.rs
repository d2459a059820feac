//! Calls of the KV service.

use crate::client::Client;
use crate::error::Error;
use crate::members::metadata::MemberConnection;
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

/// The maximum response size. A range has no limit of its own.
const RESPONSE_BYTES_MAX: usize = i32::MAX as usize;

impl Client {
    /// Like [`Client::put`], with the protocol's messages.
    pub async fn send_put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        self.write_key(&request.key, |channel| {
            let request = require_leader(request.clone());
            async move { stub(channel).put(request).await }
        })
        .await
    }

    /// Like [`Client::get`], with the protocol's messages. `serializable` asks for the level `eventual`.
    pub async fn send_range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let levels = if request.serializable { Consistency::EVENTUAL } else { self.consistency };
        Ok(self.send_range_at(request, levels).await?.0)
    }

    /// Like [`Client::send_range`], at one of these levels. Also returns how it was served.
    pub async fn send_range_at(
        &self,
        mut request: RangeRequest,
        consistency: Consistency,
    ) -> Result<(RangeResponse, Served), Error> {
        request.serializable = consistency.first().level == Level::Eventual;
        self.read_key(&request.key, consistency, |channel| {
            let request = read_request(request.clone(), consistency);
            async move { stub(channel).range(request).await }
        })
        .await
    }

    /// Like [`Client::delete`], with the protocol's messages.
    pub async fn send_delete(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        self.write_key(&request.key, |channel| {
            let request = require_leader(request.clone());
            async move { stub(channel).delete_range(request).await }
        })
        .await
    }

    /// Like [`Client::txn`], with the protocol's messages.
    pub async fn send_txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        Ok(self.send_txn_at(request, Consistency::LINEARIZABLE).await?.0)
    }

    /// Like [`Client::send_txn`]. If it only reads, it gets one of these levels and returns how it was served.
    pub async fn send_txn_at(
        &self,
        mut request: TxnRequest,
        mut consistency: Consistency,
    ) -> Result<(TxnResponse, Option<Served>), Error> {
        if let Some(key) = written(&request) {
            let call = |channel| {
                let request = require_leader(request.clone());
                async move { stub(channel).txn(request).await }
            };
            return Ok((self.write_key(key, call).await?, None));
        }
        // etcd knows no levels, and reads from its own state if all ranges say so.
        if !consistency.is_weak() && is_serializable(&request) {
            consistency = Consistency::EVENTUAL;
        }
        for op in request.success.iter_mut().chain(&mut request.failure) {
            if let (Some(Op::RequestRange(range)), true) = (&mut op.request, consistency.is_weak())
            {
                range.serializable = consistency.first().level == Level::Eventual;
            }
        }
        let call = |channel| {
            let request = read_request(request.clone(), consistency);
            async move { stub(channel).txn(request).await }
        };
        let key = first_read(&request).unwrap_or_default();
        let (response, served) = self.read_key(key, consistency, call).await?;
        Ok((response, Some(served)))
    }
}

/// A read needs a leader unless it accepts a weaker level.
fn read_request<T>(message: T, consistency: Consistency) -> Request<T> {
    if consistency.is_weak() { Request::new(message) } else { require_leader(message) }
}

/// Whether a transaction has operations, and all are serializable ranges.
fn is_serializable(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure).peekable();
    ops.peek().is_some()
        && ops.all(|op| matches!(&op.request, Some(Op::RequestRange(range)) if range.serializable))
}

/// A key that a read-only transaction reads.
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

/// Marks a request so that a member that has had no leader for a while rejects it at once, and the client can try
/// another member.
pub(crate) fn require_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    request
}

/// A key that the transaction may write; `None` if it is read-only.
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
