//! Decides what `etcdctl endpoint health` is told, which is a linearizable read of the key `health`.
//!
//! A new member of etcd serves that read only with its data and its vote, so scripts stop the next member after it. Ours
//! forwards reads much earlier. Of all errors, the command takes only etcd's own "permission denied" for a sign of life.

use super::unary::MessageReader;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::{LACKS_SPACE, LACKS_VOTE, Probe};
use crate::frontend::grpc::frame::decoded;
use crate::transport::budget::share::Share;
use api::etcd::error::{Code, Status};
use base::KeyspaceId;
use node::event::{Body, Consistency, KeyRange, Query, Request, StateQuery};
use proto::etcdserverpb::RangeRequest;

const KEY: &str = "health";

pub(super) fn is_health_check(request: &Request) -> bool {
    let Body::Read(StateQuery::Service(Query::Etcd(etcd::Query::Range(query)))) = &request.body
    else {
        return false;
    };
    matches!(&query.range, KeyRange::One(key) if *key == KEY)
        && request.consistency == Consistency::LINEARIZABLE
}

/// Fails unless this member votes where it should, and has the space to store entries. Clients retry the error, also at other members.
pub(super) async fn require_vote(dispatcher: &Dispatcher) -> Result<(), Status> {
    let probe = Probe { dispatcher: dispatcher.clone(), keyspace: KeyspaceId::DEFAULT };
    let status = probe.node_status().await.map_err(|why| Status::new(Code::Unavailable, why))?;
    if status.disk_missing > 0 {
        return Err(Status::new(Code::Unavailable, LACKS_SPACE));
    }
    if status.lacks_vote { Err(Status::new(Code::Unavailable, LACKS_VOTE)) } else { Ok(()) }
}

/// A closed cluster's error for a health check, after the read that `/health` makes too. `None` for any other request.
pub(super) async fn health_error(
    dispatcher: &Dispatcher,
    call: &Call,
    share: &Share,
    reader: Option<MessageReader>,
) -> Option<Status> {
    let mut charge = share.calls.nothing();
    let range: RangeRequest = decoded(reader?.read(&mut charge, share, None).await?.ok()?).ok()?;
    // Another keyspace may not exist, and a proxy would retry the error of that probe.
    if range.key != KEY || !range.range_end.is_empty() || call.keyspace != call.listener() {
        return None;
    }
    let probe = Probe { dispatcher: dispatcher.clone(), keyspace: call.keyspace };
    Some(match probe.read().await {
        Ok(()) => require_vote(dispatcher).await.err().unwrap_or(Status::PERMISSION_DENIED),
        Err(why) => Status::new(Code::Unavailable, why),
    })
}
