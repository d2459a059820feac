//! The Maintenance service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::maintenance::alarm;
use api::etcd::maintenance::alarm::AlarmOperation;
use api::etcd::maintenance::downgrade;
use api::etcd::maintenance::{self as etcd_api, HashOfKv, NodeStatus};
use base::{KeyspaceId, Revision};
use etcd::{AlarmChange, AlarmKind, Command, OpResult, Query};
use http::{HeaderValue, Response};
use metadata::users::{Need, UsersQuery};
use node::event;
use node::event::{Body, Consistency, Summary};
use proto::cause::condition::REJECTS_OWN_CERTIFICATE;
use proto::etcdserverpb as wire;
use proto::metadata::{IDENTITY, PROTOCOL};

pub(crate) async fn status(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::StatusRequest,
) -> Result<Response<wire::StatusResponse>, Status> {
    let keyspace = call.port_keyspace();
    let (mut status, header) = dispatcher.status(&call.about(keyspace)).await?;
    if keyspace != KeyspaceId::DEFAULT {
        // This node may hold only some of the keyspace's shards, or none.
        let health = dispatcher.keyspace_status(keyspace).await;
        status.leader = health.ok().and_then(|it| it.leader);
    }
    let mut response = Response::new(status_to_wire(dispatcher, &status, header));
    let protocol = HeaderValue::from_static(status.protocol.name());
    response.headers_mut().insert(PROTOCOL, protocol);
    if let Some(identity) = status.identity.and_then(|it| it.to_string().parse().ok()) {
        response.headers_mut().insert(IDENTITY, identity);
    }
    Ok(response)
}

pub(crate) async fn alarm(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::AlarmRequest,
) -> Result<wire::AlarmResponse, Status> {
    match alarm::alarm(request) {
        AlarmOperation::List(kind) => alarms(dispatcher, call, kind).await,
        AlarmOperation::Change(change) => change_alarm(dispatcher, call, change).await,
        AlarmOperation::Nothing => {
            dispatcher.permit(call, Need::User, "Alarm", "").await?;
            Ok(alarm::listed(&[], None, dispatcher.header()))
        }
    }
}

pub(crate) async fn defragment(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::DefragmentRequest,
) -> Result<wire::DefragmentResponse, Status> {
    dispatcher.perform(call, Body::Defragment).await?;
    Ok(etcd_api::defragment())
}

pub(crate) async fn hash(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::HashRequest,
) -> Result<wire::HashResponse, Status> {
    let (of, header) = hash_of(dispatcher, call, None).await?;
    Ok(etcd_api::hash(of.hash, header))
}

pub(crate) async fn hash_kv(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::HashKvRequest,
) -> Result<wire::HashKvResponse, Status> {
    let (of, header) = hash_of(dispatcher, call, etcd_api::hash_kv(request)).await?;
    Ok(etcd_api::hashed_kv(of, header))
}

pub(crate) async fn move_leader(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::MoveLeaderRequest,
) -> Result<wire::MoveLeaderResponse, Status> {
    let to = etcd_api::move_leader(request);
    dispatcher.perform(call, Body::MoveLeader(to)).await?;
    Ok(etcd_api::moved_leader())
}

pub(crate) async fn downgrade(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::DowngradeRequest,
) -> Result<wire::DowngradeResponse, Status> {
    let work = async { Err(downgrade::downgrade(&request)) };
    dispatcher
        .administer(call, UsersQuery::Right(Need::Root), "Downgrade", &request.version, work)
        .await
}

async fn alarms(
    dispatcher: &Dispatcher,
    call: &Call,
    kind: Option<AlarmKind>,
) -> Result<wire::AlarmResponse, Status> {
    let alarms = call.read(Query::Alarms);
    let (etcd::Response { result: Ok(OpResult::Alarms(alarms)), .. }, header) =
        dispatcher.etcd(alarms).await?
    else {
        return Err(Status::WRONG_RESPONSE);
    };
    let (status, _) = dispatcher.status(call).await?;
    let state = Summary { alarms, ..Summary::default() };
    Ok(alarm::listed(&state.alarms_with_disks(&status.full_disks), kind, header))
}

async fn change_alarm(
    dispatcher: &Dispatcher,
    call: &Call,
    change: AlarmChange,
) -> Result<wire::AlarmResponse, Status> {
    let change = call.request(Body::Write(Command::Alarm(change).into()));
    let (response, header) = dispatcher.etcd(change).await?;
    alarm::changed(response, header)
}

async fn hash_of(
    dispatcher: &Dispatcher,
    call: &Call,
    revision: Option<Revision>,
) -> Result<(HashOfKv, Header), Status> {
    let hash = call.read(Query::HashKv(revision));
    let (response, header) = dispatcher.etcd(hash.with(Consistency::EVENTUAL)).await?;
    hash_in(response, header)
}

/// Extracts the hash from the response to [`Query::HashKv`].
pub(in crate::frontend) fn hash_in(
    response: etcd::Response,
    header: Header,
) -> Result<(HashOfKv, Header), Status> {
    let OpResult::HashKv { hash, at, compacted } = response.result? else {
        return Err(Status::WRONG_RESPONSE);
    };
    Ok((HashOfKv { hash: short(hash), compacted, revision: at }, header.at(response.revision)))
}

pub(in crate::frontend) fn status_to_wire(
    dispatcher: &Dispatcher,
    status: &event::Status,
    header: Header,
) -> wire::StatusResponse {
    let mut response = etcd_api::status(&to_api(status), header);
    let counted = &dispatcher.metrics().counted;
    response.errors.extend(counted.other_cluster.report());
    response.errors.extend(
        dispatcher.node_view().starter.machine().problems().iter().map(ToString::to_string),
    );
    response.errors.extend(
        (counted.peer_certificate_rejected.get() != 0).then(|| REJECTS_OWN_CERTIFICATE.into()),
    );
    response
}

/// Folds a 64-bit hash into 32 bits.
const fn short(hash: u64) -> u32 {
    (hash >> 32) as u32 ^ hash as u32
}

/// Converts the node status for the etcd API. The state is held in memory, so its size in use
/// equals its total size.
fn to_api(status: &event::Status) -> NodeStatus {
    NodeStatus {
        learner: status.learner,
        non_voting: status.non_voting,
        leader: status.leader,
        term: status.term,
        commit: status.commit,
        applied: status.applied,
        bytes: status.state.bytes,
        bytes_in_use: status.state.bytes,
        bytes_quota: status.quota.unwrap_or(0),
        alarms: status.state.alarms_with_disks(&status.full_disks),
        disk_full: status.disk_full,
        disk_missing: status.disk_missing,
        disk_stalled: status.disk_stalled,
        is_missing_value: status.queues.values.stuck_shards > 0,
        has_unreadable_values: status.queues.values.unreadable > 0
            || status.queues.values.damaged_chunks > 0,
        repairing: status.repairing.as_deref().map(String::from),
        diverged: status.diverged.as_deref().map(String::from),
    }
}
