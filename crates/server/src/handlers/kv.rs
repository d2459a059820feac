//! The KV service.
//!
//! Only calls that are compressed or must wait for a leader come here. All others take `connection` and `unary`.

use super::dispatcher::Dispatcher;
use super::grpc::stub::kv_server::Kv;
use super::grpc::{mismatch, refusal};
use super::lease::{LeaseScope, wrong_keyspace_error};
use super::metadata::{CallMetadata, caller};
use api::etcd::header::Header;
use api::etcd::wire::etcdserverpb as wire;
use api::etcd::{answer, kv as etcd_api};
use kv::command::{KvError, Reply};
use node::event::{self, Answer, Body, Command};
use prost::Message;
use tonic::{Request, Response, Status};

pub(super) struct KvService {
    pub(super) dispatcher: Dispatcher,
}

impl KvService {
    async fn execute(
        &self,
        metadata: &CallMetadata,
        parsed: etcd_api::KvRequest,
        bytes: usize,
    ) -> Result<(Reply, Header), Status> {
        let request = metadata.kv(parsed);
        let leases = leases(&request);
        let (event::Response::Service(Answer::Kv(reply)), header) =
            self.dispatcher.request(request, bytes).await?
        else {
            return Err(mismatch());
        };
        if reply.result == Err(KvError::LeaseNotFound) {
            let scope =
                LeaseScope { dispatcher: self.dispatcher.clone(), metadata: metadata.clone() };
            wrong_keyspace_error(&scope, &leases).await.map_or(Ok(()), |why| Err(refusal(why)))?;
        }
        Ok((reply, header))
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        request: Request<wire::RangeRequest>,
    ) -> Result<Response<wire::RangeResponse>, Status> {
        let (metadata, bytes) = (metadata(&request)?, request.get_ref().encoded_len());
        let parsed = etcd_api::range(request.into_inner()).map_err(refusal)?;
        let (reply, header) = self.execute(&metadata, parsed, bytes).await?;
        answered(&metadata, answer::range(reply, header))
    }

    async fn put(
        &self,
        request: Request<wire::PutRequest>,
    ) -> Result<Response<wire::PutResponse>, Status> {
        let (metadata, bytes) = (metadata(&request)?, request.get_ref().encoded_len());
        let parsed = etcd_api::put(request.into_inner()).map_err(refusal)?;
        let (reply, header) = self.execute(&metadata, parsed, bytes).await?;
        answered(&metadata, answer::put(reply, header))
    }

    async fn delete_range(
        &self,
        request: Request<wire::DeleteRangeRequest>,
    ) -> Result<Response<wire::DeleteRangeResponse>, Status> {
        let (metadata, bytes) = (metadata(&request)?, request.get_ref().encoded_len());
        let parsed = etcd_api::delete_range(request.into_inner()).map_err(refusal)?;
        let (reply, header) = self.execute(&metadata, parsed, bytes).await?;
        answered(&metadata, answer::delete_range(reply, header))
    }

    async fn txn(
        &self,
        request: Request<wire::TxnRequest>,
    ) -> Result<Response<wire::TxnResponse>, Status> {
        let (metadata, bytes) = (metadata(&request)?, request.get_ref().encoded_len());
        let parsed = etcd_api::txn(request.into_inner()).map_err(refusal)?;
        let (reply, header) = self.execute(&metadata, parsed, bytes).await?;
        answered(&metadata, answer::txn(reply, header))
    }

    async fn compact(
        &self,
        request: Request<wire::CompactionRequest>,
    ) -> Result<Response<wire::CompactionResponse>, Status> {
        let metadata = metadata(&request)?;
        let parsed = etcd_api::compact(request.into_inner()).map_err(refusal)?;
        let (reply, header) = self.execute(&metadata, parsed, 0).await?;
        answered(&metadata, answer::compact(reply, header))
    }
}

fn metadata<T>(request: &Request<T>) -> Result<CallMetadata, Status> {
    CallMetadata::of(caller(request), request.metadata().as_ref()).map_err(refusal)
}

fn answered<T>(
    metadata: &CallMetadata,
    answer: Result<T, api::etcd::error::Status>,
) -> Result<Response<T>, Status> {
    let mut response = Response::new(answer.map_err(refusal)?);
    metadata.answer(response.metadata_mut().as_mut());
    Ok(response)
}

/// The leases that a write names.
pub(super) fn leases(request: &node::event::Request) -> Vec<i64> {
    match &request.body {
        Body::Write(Command::Etcd(command)) => command.leases(),
        _ => Vec::new(),
    }
}
