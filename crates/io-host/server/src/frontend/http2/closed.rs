//! Decides the error of a `Range` that a closed cluster refuses.
//!
//! `etcdctl endpoint health` reads the key `health`, and takes only etcd's own "permission denied" for a sign of life.

use super::unary::MessageReader;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::Probe;
use crate::frontend::grpc::frame::decoded;
use crate::transport::budget::share::Share;
use api::etcd::error::{Code, Status};
use proto::etcdserverpb::RangeRequest;

/// The error for a health check, after the linearizable read that `/health` makes too. `None` for any other request.
pub(super) async fn health_error(
    dispatcher: &Dispatcher,
    call: &Call,
    share: &Share,
    reader: Option<MessageReader>,
) -> Option<Status> {
    let mut charge = share.calls.nothing();
    let range: RangeRequest = decoded(reader?.read(&mut charge, share, None).await?.ok()?).ok()?;
    // Another keyspace may not exist, and a proxy would retry the error of that probe.
    if range.key != "health" || call.keyspace != call.listener() {
        return None;
    }
    let probe = Probe { dispatcher: dispatcher.clone(), keyspace: call.keyspace };
    Some(match probe.read().await {
        Ok(()) => Status::PERMISSION_DENIED,
        Err(why) => Status::new(Code::Unavailable, why),
    })
}
