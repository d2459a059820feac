//! Calls of the KV service.

use crate::client::Client;
use crate::error::Error;
use crate::members::metadata::MemberConnection;
use crate::retry::read::Served;
use base::consistency::{Consistency, Level};
use proto::client::kv_client::KvClient;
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
    /// Writes one key.
    pub async fn put(&self, request: PutRequest) -> Result<PutResponse, Error> {
        self.write_key(&request.key, |channel| {
            let request = require_leader(request.clone());
            async move { stub(channel).put(request).await }
        })
        .await
    }

    /// Reads a range of keys at the client's consistency level, or eventually if `serializable` is set.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        let levels = if request.serializable { Consistency::EVENTUAL } else { self.consistency };
        Ok(self.range_at(request, levels).await?.0)
    }

    /// Reads a range of keys at one of these levels, and says how it was served.
    pub async fn range_at(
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

    /// Deletes a range of keys.
    pub async fn delete(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Error> {
        self.write_key(&request.key, |channel| {
            let request = require_leader(request.clone());
            async move { stub(channel).delete_range(request).await }
        })
        .await
    }

    /// Compares, then does one of two branches, at one revision.
    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        if let Some(key) = written(&request) {
            let call = |channel| {
                let request = require_leader(request.clone());
                async move { stub(channel).txn(request).await }
            };
            return self.write_key(key, call).await;
        }
        let call = |channel| {
            let request = read_request(request.clone(), self.consistency);
            async move { stub(channel).txn(request).await }
        };
        Ok(self.read_key(first_read(&request).unwrap_or_default(), self.consistency, call).await?.0)
    }
}

/// A read needs a leader unless it accepts a weaker level.
fn read_request<T>(message: T, consistency: Consistency) -> Request<T> {
    if consistency.is_weak() { Request::new(message) } else { require_leader(message) }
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
