//! The Keyspaces service: creates, lists and removes keyspaces, and places their shards.

use super::rebuild_messages;
use crate::auth::call::{Authenticated, Call};
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::{CONSUL, acls};
use crate::auth::status::{failure, keyspace_status};
use api::etcd::error::{Code, Status};
use base::{GroupId, KeyspaceId, NodeId};
use config::CONSUL_KEYSPACE;
use config::service_named;
use metadata::keyspace::{KeyspaceChange, NewKeyspace};
use metadata::users::UsersChange;
use node::event::{self, Body, Consistency, MemberChange, ShardStatus, StateQuery};
use node::lane::boot::ProtocolKind;
use proto::trimaranpb as wire;
use recovery::messages::{from_wire, held_to_wire, to_wire};

pub(super) type KeyspacesResult = Result<wire::KeyspacesResponse, Status>;

pub(crate) async fn create(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::CreateKeyspaceRequest,
) -> KeyspacesResult {
    apply(dispatcher, call, KeyspaceChange::Create(new_keyspace(request)?)).await
}

pub(super) fn new_keyspace(request: wire::CreateKeyspaceRequest) -> Result<NewKeyspace, Status> {
    let wire::CreateKeyspaceRequest { name, shards, replicas, partition, protocol } = request;
    let protocol = parse_protocol(&protocol)?;
    let replicas = Some(replicas as usize).filter(|replicas| *replicas > 0);
    let partition = from_wire(partition.unwrap_or_default()).ok_or_else(|| {
        let why = "invalid partition: the delimiter must be a single byte, and the depth must be \
             between 0 and 255";
        Status::new(Code::InvalidArgument, why)
    })?;
    let service = service_named(&name);
    let shards = shards as usize;
    Ok(NewKeyspace { name, service, shards, replicas, partition, protocol })
}

pub(crate) async fn remove(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::RemoveKeyspaceRequest,
) -> KeyspacesResult {
    let id = KeyspaceId::named(&request.name);
    apply(dispatcher, call, KeyspaceChange::Remove(id)).await
}

pub(crate) async fn open(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::OpenClusterRequest,
) -> Result<wire::OpenClusterResponse, Status> {
    dispatcher.users(call.request(Body::ChangeUsers(UsersChange::Open))).await?;
    Ok(wire::OpenClusterResponse {})
}

pub(crate) async fn drain(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::DrainRequest,
) -> KeyspacesResult {
    let wire::DrainRequest { member, on } = request;
    let node = NodeId(member);
    if !on {
        return apply(dispatcher, call, KeyspaceChange::Drain { node, on }).await;
    }
    let drain = call.request(Body::ChangeMembers(MemberChange::Drain(node)));
    if let Some(why) = failure(&dispatcher.request(drain).await?.0) {
        return Err(why);
    }
    list(dispatcher, call, wire::ListKeyspacesRequest { serializable: true, lock_lifetimes: false })
        .await
}

pub(crate) async fn offline(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::OfflineRequest,
) -> KeyspacesResult {
    let wire::OfflineRequest { member, on } = request;
    let node = NodeId(member);
    apply(dispatcher, call, KeyspaceChange::Offline { node, on }).await
}

pub(crate) async fn replicate(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::ReplicateRequest,
) -> KeyspacesResult {
    let wire::ReplicateRequest { name, replicas } = request;
    let keyspace = KeyspaceId::named(&name);
    let replicas = replicas as usize;
    apply(dispatcher, call, KeyspaceChange::Replicate { keyspace, replicas }).await
}

pub(crate) async fn set_quota(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::SetQuotaRequest,
) -> KeyspacesResult {
    let wire::SetQuotaRequest { name, bytes } = request;
    let keyspace = KeyspaceId::named(&name);
    let quota = Some(bytes).filter(|bytes| *bytes > 0);
    apply(dispatcher, call, KeyspaceChange::SetQuota { keyspace, quota }).await
}

pub(crate) async fn place(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::PlaceRequest,
) -> KeyspacesResult {
    let wire::PlaceRequest { group, members } = request;
    let group = GroupId(group);
    let nodes = members.into_iter().map(NodeId).collect();
    apply(dispatcher, call, KeyspaceChange::Place { group, nodes }).await
}

pub(crate) async fn list(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::ListKeyspacesRequest,
) -> KeyspacesResult {
    let level =
        if request.serializable { Consistency::EVENTUAL } else { Consistency::LINEARIZABLE };
    respond(dispatcher, call, call.read(StateQuery::Keyspaces).with(level), request.lock_lifetimes)
        .await
}

pub(super) async fn apply(
    dispatcher: &Dispatcher,
    call: &Call,
    change: KeyspaceChange,
) -> KeyspacesResult {
    let replaces_acls = match &change {
        KeyspaceChange::Remove(id) => *id == CONSUL.id(),
        KeyspaceChange::BeginRebuild(new, ..) => new.name == CONSUL_KEYSPACE,
        _ => false,
    };
    if replaces_acls {
        Box::pin(acls::remember_stored(dispatcher)).await;
    }
    respond(dispatcher, call, call.request(Body::ChangeKeyspaces(change)), false).await
}

/// Runs a request whose response lists the keyspaces, and adds this node's state to the response.
async fn respond(
    dispatcher: &Dispatcher,
    call: &Call,
    request: Authenticated<event::Request>,
    scans_sessions: bool,
) -> KeyspacesResult {
    let keyspaces: Vec<_> = match dispatcher.request(request).await?.0 {
        event::Response::Keyspaces(all) => all.into_iter().map(to_wire).collect(),
        event::Response::KeyspaceUnchanged(why) => return Err(keyspace_status(why)),
        _ => return Err(Status::WRONG_RESPONSE),
    };
    let shards = call.request(Body::Shards { scans_sessions });
    let event::Response::Shards(held) = dispatcher.request(shards).await?.0 else {
        return Err(Status::WRONG_RESPONSE);
    };
    // Read locally, since this node has already applied the change. A read that needs a leader
    // could make a successful change appear to have failed.
    let drained = call.read(StateQuery::Drained).with(Consistency::EVENTUAL);
    let event::Response::Drained(drained) = dispatcher.request(drained).await?.0 else {
        return Err(Status::WRONG_RESPONSE);
    };
    let rebuild = call.read(StateQuery::Rebuild).with(Consistency::EVENTUAL);
    let event::Response::Rebuild(rebuild) = dispatcher.request(rebuild).await?.0 else {
        return Err(Status::WRONG_RESPONSE);
    };
    let rebuild = rebuild.map(|it| rebuild_messages::to_wire(*it));
    let drained = drained.into_iter().map(|node| node.0).collect();
    let names = || keyspaces.iter().map(|it| it.name.as_str()).chain(["default"]);
    let current = names().find(|it| KeyspaceId::named(it) == call.keyspace);
    let current = current.unwrap_or_default().to_owned();
    let event::Response::Status(status) =
        dispatcher.request(call.about(KeyspaceId::DEFAULT).request(Body::Status)).await?.0
    else {
        return Err(Status::WRONG_RESPONSE);
    };
    // Without a leader, a restarted member cannot tell whether it can vote. Do not report it as
    // joining, because the missing leader is the real problem.
    let joining = status.non_voting || status.cannot_vote && status.leader.is_some();
    let own = own_report(dispatcher, held).await;
    let spare = status.spare.map(|it| wire::CopySize { disk: it.disk, memory: it.memory });
    let usage = status.queues.memory;
    let memory =
        usage.data_max.map(|limit| wire::DataMemory { used: usage.data + usage.history, limit });
    Ok(wire::KeyspacesResponse {
        keyspaces,
        drained,
        current,
        joining,
        rebuild,
        spare,
        memory,
        ..own
    })
}

/// Reports this node's replicas, listeners and encryption state.
pub(in crate::frontend) async fn own_report(
    dispatcher: &Dispatcher,
    replicas: Vec<ShardStatus>,
) -> wire::KeyspacesResponse {
    let exposure = dispatcher.report_exposure().await;
    let mut replicas = replicas.into_iter().map(held_to_wire).peekable();
    wire::KeyspacesResponse {
        metadata: replicas.next_if(|it| it.group == GroupId::METADATA.0),
        held: replicas.collect(),
        exposure,
        encryption: Some(dispatcher.encryption()),
        ..Default::default()
    }
}

/// Parses a protocol name. An empty name selects the cluster's default.
fn parse_protocol(name: &str) -> Result<Option<ProtocolKind>, Status> {
    let unknown = || Status::new(Code::InvalidArgument, "unknown protocol; use raft, paxos or zab");
    match name {
        "" => Ok(None),
        name => ProtocolKind::named(name).map(Some).ok_or_else(unknown),
    }
}
