//! Formats values from the production crates as text, for timelines and failure reports.

use base::GroupId;
use core::fmt::Display;
use etcd::{Change, KeyValue, KvError, OpResult};
use model::{BadRequest, Unavailable};
use node::event::{Halt, RequestError, Response, ServiceResponse};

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

/// Describes a response from a node. The less common kinds are shown in their raw form, because
/// they only appear in the report of a bug, where every field may matter.
pub(crate) fn response(response: &Response) -> String {
    match response {
        Response::Service(ServiceResponse::Etcd(inner)) => etcd_response(inner),
        Response::Error(error) => format!("error: {}", request_error(*error)),
        Response::Members(members) => format!("a list of {} members", members.len()),
        Response::Keyspaces(keyspaces) => format!("a list of {} keyspaces", keyspaces.len()),
        Response::Done => "ok".to_owned(),
        other => format!("{other:?}"),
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
