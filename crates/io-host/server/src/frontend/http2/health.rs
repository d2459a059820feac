//! Special handling for `etcdctl endpoint health`, which performs a linearizable read of the key
//! `health`.
//!
//! A new etcd member only serves that read once it has caught up and can vote, so scripts stop the
//! next member as soon as the read succeeds. A Trimaran member can forward reads much earlier, so
//! the read must be rejected until the member can vote. The only error that the command treats as
//! healthy is etcd's "permission denied".

use super::unary::MessageReader;
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::probe::{NOT_VOTING, OUT_OF_SPACE, Probe};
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

/// Fails unless this member can vote in all of its groups and has disk space for new entries.
/// Clients retry this error, possibly on another member.
pub(super) async fn require_vote(dispatcher: &Dispatcher) -> Result<(), Status> {
    let probe = Probe { dispatcher: dispatcher.clone(), keyspace: KeyspaceId::DEFAULT };
    let status = probe.node_status().await.map_err(|why| Status::new(Code::Unavailable, why))?;
    if status.disk_missing > 0 {
        return Err(Status::new(Code::Unavailable, OUT_OF_SPACE));
    }
    if status.cannot_vote { Err(Status::new(Code::Unavailable, NOT_VOTING)) } else { Ok(()) }
}

/// Returns the error that a closed cluster gives to a health check, after performing the same read
/// as `/health`. Returns `None` if the request is not a health check.
pub(super) async fn health_error(
    dispatcher: &Dispatcher,
    call: &Call,
    share: &Share,
    reader: Option<MessageReader>,
) -> Option<Status> {
    let mut charge = share.calls.nothing();
    let range: RangeRequest = decoded(reader?.read(&mut charge, share, None).await?.ok()?).ok()?;
    // Only probe the listener's keyspace. Another keyspace may not exist, and a proxy would keep
    // retrying the resulting error.
    if range.key != KEY || !range.range_end.is_empty() || call.keyspace != call.listener() {
        return None;
    }
    let probe = Probe { dispatcher: dispatcher.clone(), keyspace: call.keyspace };
    Some(match probe.read().await {
        Ok(()) => require_vote(dispatcher).await.err().unwrap_or(Status::PERMISSION_DENIED),
        Err(why) => Status::new(Code::Unavailable, why),
    })
}
