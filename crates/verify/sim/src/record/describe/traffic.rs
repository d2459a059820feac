//! Describes the requests, watch events, frames and disk results that enter and leave a node.

use super::{exact_error, list, service_response, zk};
use crate::record::history::Operation;
use crate::record::{Link, name, timeline};
use bytes::Bytes;
use journal::disk::DiskDone;
use metadata::keyspace::KeyspaceChange;
use model::contract::Command as _;
use node::event::{
    Body, Change, Class, ClientInput, ClientOutput, CloseReason, Command, Events, MemberChange,
    Query, Request, StateQuery, WatchEvent,
};

/// Describes a request, for example `put k1=v7`.
pub(crate) fn request(request: &Request) -> String {
    match &request.body {
        Body::Write(Command::Etcd(command)) => {
            Operation::Write(command.clone(), request.sequence).to_string()
        }
        Body::Write(Command::ZooKeeper(command)) => zk::command(command),
        Body::Write(command) => format!("{} {}", command.service().name(), command.name()),
        Body::Read(StateQuery::Service(Query::Etcd(query))) => {
            Operation::Read(query.clone(), request.consistency).to_string()
        }
        Body::Read(query) => state_query(query),
        Body::Fence(fence) => format!("raise the fence to {fence}"),
        Body::Rebuild(_) => "run a rebuild step".to_owned(),
        Body::Upload(_) => "upload backup data".to_owned(),
        Body::AllowLocks(keyspace) => format!("allow locks in keyspace {keyspace}"),
        Body::Poll(_) => "poll for changes".to_owned(),
        Body::ChangeMembers(change) => member_change(change),
        Body::ChangeKeyspaces(change) => keyspace_change(change),
        Body::ChangeUsers(_) => "change users or roles".to_owned(),
        Body::MoveLeader(node) => format!("transfer leadership to {node}"),
        Body::Defragment => "defragment".to_owned(),
        Body::Status => "get node status".to_owned(),
        Body::KeyspaceStatus => "get keyspace status".to_owned(),
        Body::Shards { .. } => "get shard status".to_owned(),
        Body::Load => "get load".to_owned(),
        Body::Watches { .. } => "list watches".to_owned(),
    }
}

fn state_query(query: &StateQuery) -> String {
    let text = match query {
        StateQuery::Service(Query::ZooKeeper(query)) => return zk::query(query),
        StateQuery::Service(Query::Consul(query)) => return consul_read(&query.read),
        StateQuery::Service(query) => return format!("{} read", query.service().name()),
        StateQuery::Snapshot { .. } => "take a snapshot",
        StateQuery::Export(_) => "export shard data",
        StateQuery::Rebuild => "get the state of the rebuild",
        StateQuery::Members => "list members",
        StateQuery::Keyspaces => "list keyspaces",
        StateQuery::Acls => "get the ACL record",
        StateQuery::Drained => "list drained members",
        StateQuery::Servers => "list servers",
        StateQuery::Versions => "get versions",
        StateQuery::Users(_) => "query users or roles",
    };
    text.to_owned()
}

/// Describes a read from the Consul state machine.
pub(crate) fn consul_read(read: &consul::Read) -> String {
    use consul::Read;
    match read {
        Read::Pair(key) => format!("get key {key}"),
        Read::Pairs(prefix) | Read::Keys(prefix) => format!("list keys under {prefix:?}"),
        Read::Txn(ops) => format!("read-only txn with {} ops", ops.len()),
        Read::Session(id) => format!("get session {id}"),
        Read::Sessions(_) => "list sessions".to_owned(),
        Read::SessionToRenew(_) | Read::Renew(_) => "renew a session".to_owned(),
        Read::Nodes => "list nodes".to_owned(),
        Read::Services => "list services".to_owned(),
        Read::Checks => "list checks".to_owned(),
        Read::Instances(service)
        | Read::InstancesWithoutChecks(service)
        | Read::InstancesWithOwnChecks(service)
        | Read::InstancesUnless(service, _) => format!("list instances of {service}"),
        Read::Node(node) => format!("get node {node}"),
        Read::Agent(node) | Read::Presence(node) | Read::PresenceAndBoot(node) => {
            format!("get agent {node}")
        }
        Read::Agents => "list agents".to_owned(),
        Read::Events => "list events".to_owned(),
        Read::OwnRights { .. }
        | Read::MayFailChecks { .. }
        | Read::MayControlAgent
        | Read::Permission(..) => "check permissions".to_owned(),
        Read::OwnToken | Read::Tokens(_) => "get ACL tokens".to_owned(),
        Read::Policies | Read::DefaultPolicy => "get ACL policies".to_owned(),
        Read::Roles => "get ACL roles".to_owned(),
    }
}

fn member_change(change: &MemberChange) -> String {
    match change {
        MemberChange::Add { peer_urls, learner: true } => {
            format!("add learner {}", list(peer_urls))
        }
        MemberChange::Add { peer_urls, learner: false }
        | MemberChange::AddIfHealthy { peer_urls }
        | MemberChange::Join { peer_urls } => format!("add member {}", list(peer_urls)),
        MemberChange::Admit(server) => format!("admit server {}", server.peer_url),
        MemberChange::Drain(node) => format!("drain member {node}"),
        MemberChange::Promote(node) => format!("promote member {node}"),
        MemberChange::Remove(node) => format!("remove member {node}"),
        MemberChange::Evict(node) => format!("evict member {node}"),
        MemberChange::Retire { node, .. } => format!("retire member {node}"),
        MemberChange::Readmit { former, .. } => format!("readmit member {former}"),
        MemberChange::Update { node, peer_urls } => {
            format!("move member {node} to {}", list(peer_urls))
        }
        MemberChange::RaiseVersion(version) => format!("raise the cluster version to {version}"),
        MemberChange::Reconfigure(_) => "change the server list".to_owned(),
    }
}

fn keyspace_change(change: &KeyspaceChange) -> String {
    match change {
        KeyspaceChange::Create(new) => format!("create keyspace {}", new.name),
        KeyspaceChange::BeginRebuild(new, ..) => format!("rebuild keyspace {}", new.name),
        KeyspaceChange::UpdateRebuild(rebuild, _) => format!("update rebuild {}", rebuild.0),
        KeyspaceChange::Remove(keyspace) => format!("delete keyspace {keyspace}"),
        KeyspaceChange::Drain { node, on: true } => format!("drain member {node}"),
        KeyspaceChange::Drain { node, on: false } => format!("stop draining member {node}"),
        KeyspaceChange::Offline { node, on: true } => format!("mark member {node} as offline"),
        KeyspaceChange::Offline { node, on: false } => format!("mark member {node} as online"),
        KeyspaceChange::Replicate { keyspace, replicas } => {
            format!("give keyspace {keyspace} {replicas} replicas")
        }
        KeyspaceChange::RememberAcls(_) => "update the ACL record".to_owned(),
        KeyspaceChange::SetQuota { keyspace, quota } => {
            format!("set the quota of keyspace {keyspace} to {}", super::optional(*quota))
        }
        KeyspaceChange::Place { group, nodes } => format!("place shard {group} on {}", list(nodes)),
    }
}

/// Describes an event on a watch.
pub(crate) fn watch_event(event: &WatchEvent) -> String {
    match event {
        WatchEvent::Opened { revision } => format!("opened at revision {}", revision.0),
        WatchEvent::Changes { revision, changes } => {
            format!("[{}] at revision {}", events(changes), revision.0)
        }
        WatchEvent::Moved { revision } => format!("moved to new shards at revision {}", revision.0),
        WatchEvent::Progress { revision, .. } => format!("progress to revision {}", revision.0),
        WatchEvent::NotRetained { oldest } => {
            format!("compacted (the oldest revision is {})", oldest.0)
        }
        WatchEvent::Error(error) => format!("error: {}", exact_error(*error)),
    }
}

fn events(events: &Events) -> String {
    match events {
        Events::Etcd(all) => list(all.iter().flat_map(|it| it.changes.iter()).map(super::change)),
        Events::ZooKeeper(all) => list(all.iter().map(zk::change)),
        Events::Consul(all) => format!("{} changes", all.len()),
        Events::Counter(all) => format!("{} changes", all.len()),
    }
}

/// Describes input from an ordered client connection.
pub(crate) fn client_input(input: &ClientInput) -> String {
    match input {
        ClientInput::Open(keyspace) => format!("open keyspace {keyspace}"),
        ClientInput::Request(inner) => request(inner),
        ClientInput::Ping => "ping".to_owned(),
        ClientInput::Credit(credit) => format!("credit {credit}"),
        ClientInput::Close => "close".to_owned(),
    }
}

/// Describes output to an ordered client connection.
pub(crate) fn client_output(output: &ClientOutput) -> String {
    match output {
        ClientOutput::Response(Ok(response)) => service_response(response),
        ClientOutput::Response(Err(error)) => format!("error: {}", exact_error(*error)),
        ClientOutput::Event(Change::ZooKeeper(change)) => format!("event: {}", zk::change(change)),
        ClientOutput::Event(change) => format!("{} event", change.service().name()),
        ClientOutput::Pong => "pong".to_owned(),
        ClientOutput::Closed(why) => format!("closed: {}", close_reason(*why)),
    }
}

const fn close_reason(why: CloseReason) -> &'static str {
    match why {
        CloseReason::Unconfirmed => "the session could not be confirmed",
        CloseReason::Detached => "the session has ended or moved",
        CloseReason::OutcomeUnknown => "the outcome of a write is unknown",
        CloseReason::EventsLost => "watch events were lost",
        CloseReason::RightsChanged => "permissions have changed",
        CloseReason::LeaderFound => "a leader is available again",
        CloseReason::Stopped => "the node is stopping",
        CloseReason::Removed => "the node was removed",
    }
}

/// Returns the trace line for a frame that is being sent, including the messages in it.
pub(crate) fn send(Link { from, to }: Link, class: Class, frame: &Bytes) -> String {
    let class = match class {
        Class::Urgent => "urgent",
        Class::Bulk => "bulk",
        Class::Checkpoints => "checkpoints",
    };
    let messages = timeline::frame_text(frame);
    format!("send  {} to {} ({class}, {} bytes) {messages}", name(from), name(to), frame.len())
}

/// Describes the result of a disk operation.
pub(crate) fn disk_result(done: &DiskDone) -> String {
    match done {
        DiskDone::Listed(files) => format!("listed {} files", files.len()),
        DiskDone::Read(bytes) => format!("read {} bytes", bytes.len()),
        DiskDone::Measured(_) => "measured free space".to_owned(),
        DiskDone::Synced => "synced".to_owned(),
        DiskDone::Failed(error) => format!("failed: {}: {}", error.what, error.why),
    }
}
