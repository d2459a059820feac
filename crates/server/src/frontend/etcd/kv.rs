//! The KV service.
//!
//! Only `Compact` comes here. The other calls take `connection` and `unary`.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::refusal;
use crate::frontend::grpc::call_of;
use api::etcd::kv as etcd_api;
use api::etcd::kv::response;
use node::event::{Body, Command};
use proto::etcdserverpb as wire;
use tonic::{Request, Response, Status};

pub(crate) struct KvService {
    pub(crate) dispatcher: Dispatcher,
}

impl KvService {
    pub(crate) async fn compact(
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
