//! The KV service.
//!
//! Only `Compact` is handled here. The other calls take the fast path through `connection` and
//! `unary`.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use api::etcd::kv as etcd_api;
use api::etcd::kv::response;
use http::Response;
use node::event::{Body, Command};
use proto::etcdserverpb as wire;

pub(crate) const COMPACT_PATH: &str = "/etcdserverpb.KV/Compact";

pub(crate) async fn compact(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::CompactionRequest,
) -> Result<Response<wire::CompactionResponse>, Status> {
    let parsed = etcd_api::compact(request)?;
    let (response, header) = dispatcher.kv(call, parsed).await?;
    let mut response = Response::new(response::compact(response, header)?);
    call.echo_number(response.headers_mut());
    Ok(response)
}

/// Returns the IDs of the leases that a write refers to.
pub(crate) fn leases(request: &node::event::Request) -> Vec<i64> {
    match &request.body {
        Body::Write(Command::Etcd(command)) => command.leases(),
        _ => Vec::new(),
    }
}
