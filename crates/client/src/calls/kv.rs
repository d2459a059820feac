//! Calls of the KV service.

use crate::client::Client;
use crate::error::Error;
use crate::members::metadata::MemberConnection;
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

    /// Reads a range of keys.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        self.read_at(self.route(&request.key), |channel| {
            let stale = request.serializable;
            let request = request.clone();
            let request = if stale { Request::new(request) } else { require_leader(request) };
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
        let call = |channel| {
            let request = require_leader(request.clone());
            async move { stub(channel).txn(request).await }
        };
        match written(&request) {
            Some(key) => self.write_key(key, call).await,
            None => self.read(call).await,
        }
    }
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
