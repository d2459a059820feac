//! Formats values from the production crates as text, for traces, timelines and failure reports.

pub(crate) mod traffic;
pub(crate) mod zk;

use base::GroupId;
use core::fmt::Display;
use etcd::{Change, KeyValue, KvError, OpResult};
use metadata::users::UsersError;
use model::{BadRequest, Unavailable};
use node::event::{Halt, MemberError, RequestError, Response, ServiceResponse};

/// The number of characters of a value that are shown. The rest is usually padding.
const VALUE_CHARS_MAX: usize = 12;

/// Joins items with commas. An empty list is shown as `none`.
pub(crate) fn list<T: Display>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}

/// Formats an optional value. `None` is shown as `none`.
pub(crate) fn optional<T: Display>(value: Option<T>) -> String {
    list(value)
}

/// Returns a noun phrase for a consensus group.
pub(crate) fn group(id: GroupId) -> String {
    if id == GroupId::METADATA {
        "the metadata group".to_owned()
    } else if id == GroupId::DEFAULT {
        "the default keyspace".to_owned()
    } else {
        format!("shard {id}")
    }
}

/// Returns the start of a value, without its padding.
pub(crate) fn value(bytes: &[u8]) -> String {
    let start: String = String::from_utf8_lossy(bytes).chars().take(VALUE_CHARS_MAX).collect();
    start.trim_end_matches(['.', '-']).to_owned()
}

/// Describes why a lane stopped.
pub(crate) fn halt(why: &Halt) -> String {
    match why {
        Halt::Disk(error) => format!("disk error: {}: {}", error.what, error.why),
        Halt::UnknownCommand { group: id, index } => {
            format!("unknown command in entry {index} of {}", group(*id))
        }
        Halt::MissingCheckpoints(id) => format!("the checkpoints of {} are missing", group(*id)),
        Halt::Version(unsupported) => unsupported.to_string(),
        Halt::EtcdInUse => "its settings would lock out the existing etcd clients".to_owned(),
        Halt::AuthDisabled => "it requires authentication, which is disabled".to_owned(),
        Halt::Removed => "it was removed from the cluster".to_owned(),
        Halt::Rejoin(_) => "it must rejoin the cluster with a new ID".to_owned(),
    }
}

/// Describes why a request did not get a response from the state machine.
pub(crate) const fn request_error(error: RequestError) -> &'static str {
    match error {
        RequestError::Bad(BadRequest::TooLarge) => "request is too large",
        RequestError::Bad(BadRequest::NoSuchKeyspace) => "keyspace not found",
        RequestError::Bad(BadRequest::SequenceOld) => "sequence number is too old",
        RequestError::Bad(BadRequest::SequenceGap) => "sequence number has a gap",
        RequestError::Bad(_) => "invalid request",
        RequestError::SeveralShards(_) => "request spans several shards",
        RequestError::Forbidden(_) => "permission denied",
        RequestError::Unavailable(Unavailable::NoLeader) => "no leader",
        RequestError::Unavailable(Unavailable::TooManyRequests) => "too many requests",
        RequestError::Unavailable(Unavailable::NoSpace) => "disk is full",
        RequestError::Unavailable(Unavailable::RightsChanged) => "permissions have changed",
        RequestError::Unavailable(Unavailable::RightsUnconfirmed) => "cannot confirm permissions",
        RequestError::Unavailable(_) => "temporarily unavailable",
        RequestError::Unknown(_) => "outcome unknown",
    }
}

/// Describes why the etcd state machine rejected a request.
pub(crate) fn kv_error(error: KvError) -> String {
    let text = match error {
        KvError::Compacted { oldest } => {
            return format!("revision has been compacted (the oldest is {})", oldest.0);
        }
        KvError::EmptyKey => "key is empty",
        KvError::KeyNotFound => "key not found",
        KvError::LeaseNotFound => "lease not found",
        KvError::LeaseExists => "lease already exists",
        KvError::LeaseTtlTooLarge => "lease TTL is too large",
        KvError::NoSpace => "out of space",
        KvError::Corrupt => "the CORRUPT alarm is active",
        KvError::TooManyOps => "too many operations in transaction",
        KvError::TxnTooExpensive => "transaction reads too much data",
        KvError::RangeTooLarge => "range is too large",
        KvError::DuplicateKey => "duplicate key in transaction",
        KvError::FutureRevision => "revision is in the future",
    };
    text.to_owned()
}

/// Like [`request_error`], but tells apart the errors that share a description.
pub(crate) fn exact_error(error: RequestError) -> String {
    let text = request_error(error);
    match error {
        RequestError::Bad(why) => format!("{text} ({})", why.name()),
        RequestError::Forbidden(why) => format!("{text} ({})", why.name()),
        RequestError::Unavailable(why) => format!("{text} ({})", why.name()),
        RequestError::Unknown(why) => format!("{text} ({})", why.name()),
        RequestError::SeveralShards(_) => text.to_owned(),
    }
}

/// Describes a response from a node.
pub(crate) fn response(response: &Response) -> String {
    match response {
        Response::Service(inner) => service_response(inner),
        Response::Error(error) => format!("error: {}", exact_error(*error)),
        Response::Members(members) => format!("a list of {} members", members.len()),
        Response::Joined { node, members } => {
            format!("joined as {node}, one of {} members", members.len())
        }
        Response::Unchanged(why) => format!("membership change rejected: {}", member_error(*why)),
        Response::Blocked(blocked) => format!("membership change blocked: {blocked}"),
        Response::Keyspaces(keyspaces) => format!("a list of {} keyspaces", keyspaces.len()),
        Response::KeyspaceUnchanged(why) => format!("keyspace change rejected: {why}"),
        Response::Rebuild(Some(_)) => "the state of a rebuild".to_owned(),
        Response::Rebuild(None) => "no rebuild".to_owned(),
        Response::Exported(_) => "exported shard data".to_owned(),
        Response::RevocationPending(shards) => {
            format!("revocation pending on {} shards", shards.len())
        }
        Response::Shards(shards) => format!("the status of {} shards", shards.len()),
        Response::Load(keyspaces) => format!("the load of {} keyspaces", keyspaces.len()),
        Response::Watches(_) => "a watch report".to_owned(),
        Response::Drained(nodes) => format!("drained members: {}", list(nodes)),
        Response::Servers(_) => "a server list".to_owned(),
        Response::Versions(_) => "a version report".to_owned(),
        Response::Acls(_) => "an ACL record".to_owned(),
        Response::Users(Ok(_)) => "auth request ok".to_owned(),
        Response::Users(Err(why)) => format!("auth request rejected: {}", users_error(*why)),
        Response::Status(_) => "node status".to_owned(),
        Response::KeyspaceStatus(_) => "keyspace status".to_owned(),
        Response::Snapshot(_) => "a snapshot".to_owned(),
        Response::Changes(poll) => match &poll.changes {
            Ok((changes, _)) => {
                format!("{} changes at revision {}", changes.len(), poll.revision.0)
            }
            Err(_) => "the requested changes are no longer retained".to_owned(),
        },
        Response::Streamed(_) => "a streamed response".to_owned(),
        Response::Part(_) => "a part of a streamed response".to_owned(),
        Response::Values(_) => "large values must be loaded first".to_owned(),
        Response::Deferred(_) => "a deferred read".to_owned(),
        Response::Encoded(bytes) => format!("an encoded response of {} bytes", bytes.len()),
        Response::Done => "ok".to_owned(),
    }
}

const fn member_error(error: MemberError) -> &'static str {
    match error {
        MemberError::Unknown => "member not found",
        MemberError::IdTaken => "member ID already exists",
        MemberError::UrlsTaken => "peer URLs already exist",
        MemberError::NotLearner => "member is not a learner",
        MemberError::TooManyLearners => "too many learners",
        MemberError::TooManyMembers => "too many members",
        MemberError::LastVoter => "member is the last voter",
        MemberError::TooFewStarted => "too few members have started",
        MemberError::LastCopy => "member holds the last copy of a shard",
        MemberError::HoldsShards => "member still holds shards",
        MemberError::TooFewHolders => "too few members would remain to hold the replicas",
        MemberError::DrainCancelled => "the drain was cancelled",
        MemberError::NoMajority => "the cluster would lose its quorum",
        MemberError::NotUpgraded => "not all members are upgraded",
        MemberError::UnderWay => "another change is in progress",
        MemberError::ListChanged => "the server list has changed",
        MemberError::ListChanging => "the server list is being changed",
        MemberError::ListWithoutQuorum => "the new server list has no quorum",
    }
}

const fn users_error(error: UsersError) -> &'static str {
    match error {
        UsersError::NoRoot => "the root user does not exist",
        UsersError::RootWithoutRole => "the root user does not have the root role",
        UsersError::UserUnnamed => "user name is empty",
        UsersError::UserExists => "user already exists",
        UsersError::UserUnknown => "user not found",
        UsersError::RoleUnnamed => "role name is empty",
        UsersError::RoleExists => "role already exists",
        UsersError::RoleUnknown => "role not found",
        UsersError::RoleNotGranted => "role is not granted",
        UsersError::PermissionNotGranted => "permission is not granted",
        UsersError::Invalid => "invalid request",
        UsersError::Disabled => "authentication is disabled",
        UsersError::TooMany => "too many users, roles or permissions",
        UsersError::ClosedByMember => "a member's settings forbid unauthenticated access",
    }
}

/// Describes a response from the state machine of any service.
pub(crate) fn service_response(response: &ServiceResponse) -> String {
    match response {
        ServiceResponse::Etcd(inner) => etcd_response(inner),
        ServiceResponse::ZooKeeper(inner) => zk::response(inner),
        ServiceResponse::Consul(inner) => match inner.rejection() {
            Some(consul::Rejection::Conflict(text)) => format!("error: {text}"),
            Some(why) => format!("error: {}", why.name()),
            None => format!("{} rows at index {}", inner.rows.len(), inner.index.0),
        },
        ServiceResponse::Counter(_) => "the counter's value".to_owned(),
    }
}

/// Describes a response that is not valid for its request.
pub(crate) fn unexpected(received: &Response) -> String {
    format!("unexpected response: {}", response(received))
}

/// Describes a response from the etcd state machine.
pub(crate) fn etcd_response(response: &etcd::Response) -> String {
    let text = match &response.result {
        Ok(result) => op_result(result),
        Err(error) => format!("error: {}", kv_error(*error)),
    };
    format!("{text} at revision {}", response.revision.0)
}

/// Describes the result of a successful etcd operation.
pub(crate) fn op_result(result: &OpResult) -> String {
    match result {
        OpResult::Range(range) => format!("{} keys [{}]", range.count, pairs(&range.kvs)),
        OpResult::Put { previous: None } => "put ok".to_owned(),
        OpResult::Put { previous: Some(kv) } => format!("put ok, replacing {}", pair(kv)),
        OpResult::DeleteRange { deleted, previous } => {
            format!("deleted {deleted} keys [{}]", pairs(previous))
        }
        OpResult::Txn(txn) => {
            let branch = if txn.succeeded { "success" } else { "failure" };
            format!("txn took the {branch} branch [{}]", list(txn.results.iter().map(op_result)))
        }
        OpResult::LeaseGrant { id, ttl_s } => format!("granted lease {id:x} with TTL {ttl_s}s"),
        OpResult::Lease { status, keys } => format!(
            "TTL {}s, {}ms remaining, {} keys",
            status.ttl_s,
            status.remaining_ms,
            keys.len()
        ),
        OpResult::Leases(ids) => format!("leases [{}]", lease_ids(ids)),
        OpResult::Alarm(alarms) | OpResult::Alarms(alarms) => format!("{} alarms", alarms.len()),
        _ => "ok".to_owned(),
    }
}

/// Lists lease IDs in hexadecimal, as etcdctl does.
pub(crate) fn lease_ids(ids: &[i64]) -> String {
    list(ids.iter().map(|id| format!("{id:x}")))
}

/// Describes a key-value pair and its metadata.
pub(crate) fn pair(kv: &KeyValue) -> String {
    format!(
        "{}={} (create revision {}, mod revision {}, version {}, lease {:x})",
        String::from_utf8_lossy(&kv.key),
        value(&kv.value),
        kv.create.0,
        kv.modified.0,
        kv.version,
        kv.lease
    )
}

fn pairs(kvs: &[KeyValue]) -> String {
    kvs.iter().map(pair).collect::<Vec<_>>().join(", ")
}

/// Describes a watch event.
pub(crate) fn change(change: &Change) -> String {
    let verb = if change.deleted { "delete" } else { "put" };
    let current = pair(&KeyValue::from(change.kv.clone()));
    let previous = change.previous.clone().map(|it| pair(&KeyValue::from(it)));
    format!("{verb} {current}, previously {}", optional(previous))
}
