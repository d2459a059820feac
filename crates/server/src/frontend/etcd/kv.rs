//! The KV service.
//!
//! Only `Compact` comes here. The other calls take `connection` and `unary`.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{mismatch, refusal};
use crate::frontend::grpc::call_of;
use api::etcd::kv as etcd_api;
use api::etcd::kv::response;
use node::event::{Body, Command};
use proto::etcdserverpb as wire;
use proto::server::kv_server::Kv;
use tonic::{Request, Response, Status};

pub(crate) struct KvService {
    pub(crate) dispatcher: Dispatcher,
}

#[tonic::async_trait]
impl Kv for KvService {
    async fn range(
        &self,
        _: Request<wire::RangeRequest>,
    ) -> Result<Response<wire::RangeResponse>, Status> {
        Err(mismatch())
    }

    type RangeStreamStream = tokio_stream::Empty<Result<wire::RangeStreamResponse, Status>>;

    async fn range_stream(
        &self,
        _: Request<wire::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(mismatch())
    }

    async fn put(
        &self,
        _: Request<wire::PutRequest>,
    ) -> Result<Response<wire::PutResponse>, Status> {
        Err(mismatch())
    }

    async fn delete_range(
        &self,
        _: Request<wire::DeleteRangeRequest>,
    ) -> Result<Response<wire::DeleteRangeResponse>, Status> {
        Err(mismatch())
    }

    async fn txn(
        &self,
        _: Request<wire::TxnRequest>,
    ) -> Result<Response<wire::TxnResponse>, Status> {
        Err(mismatch())
    }

    async fn compact(
        &self,
        request: Request<wire::CompactionRequest>,
    ) -> Result<Response<wire::CompactionResponse>, Status> {
        let call = call_of(&request)?.numbered(request.metadata().as_ref()).map_err(refusal)?;
        let parsed = etcd_api::compact(request.into_inner()).map_err(refusal)?;
        let (response, header) = self.dispatcher.kv(&call, parsed).await?;
        let mut response = Response::new(response::compact(response, header).map_err(refusal)?);
        call.echo_number(response.metadata_mut().as_mut());
        Ok(response)
    }
}

/// The leases that a write names.
pub(crate) fn leases(request: &node::event::Request) -> Vec<i64> {
    match &request.body {
        Body::Write(Command::Etcd(command)) => command.leases(),
        _ => Vec::new(),
    }
}
