//! Implements `-w json`, which prints one line per response using the field names of etcd's Go
//! structs.

use crate::print::object::{Json, Object};
use client::mvccpb::{Event, KeyValue};
use client::wire::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, WatchResponse,
};

pub(in crate::print) fn put(response: &PutResponse) -> Object {
    with_header(response.header.as_ref()).omit_empty("prev_kv", response.prev_kv.as_ref().map(pair))
}

pub(in crate::print) fn range(response: &RangeResponse) -> Object {
    with_header(response.header.as_ref())
        .omit_empty("kvs", Json::list(response.kvs.iter().map(pair)))
        .omit_empty("more", response.more)
        .omit_empty("count", response.count)
}

pub(in crate::print) fn delete(response: &DeleteRangeResponse) -> Object {
    with_header(response.header.as_ref())
        .omit_empty("deleted", response.deleted)
        .omit_empty("prev_kvs", Json::list(response.prev_kvs.iter().map(pair)))
}

/// Formats a watch response. Unlike other responses, it uses the Go client's field names.
pub(in crate::print) fn watch(response: &WatchResponse) -> Object {
    Object::default()
        .with("Header", header(response.header.as_ref()))
        .with(
            "Events",
            (!response.events.is_empty()).then(|| Json::list(response.events.iter().map(event))),
        )
        .with("CompactRevision", response.compact_revision)
        .with("Canceled", response.canceled)
        .with("Created", response.created)
        .with("CancelReason", &response.cancel_reason)
}

/// Creates an object whose first field is the header, if there is one.
pub(super) fn with_header(from: Option<&ResponseHeader>) -> Object {
    Object::default().omit_empty("header", from.map(|it| header(Some(it))))
}

/// Returns the header's fields. The Go client embeds them directly in lease responses.
pub(super) fn header(from: Option<&ResponseHeader>) -> Object {
    header_with_ids(from, false)
}

pub(super) fn header_with_ids(from: Option<&ResponseHeader>, hex: bool) -> Object {
    let from = from.copied().unwrap_or_default();
    Object::default()
        .omit_empty("cluster_id", id(from.cluster_id, hex))
        .omit_empty("member_id", id(from.member_id, hex))
        .omit_empty("revision", from.revision)
        .omit_empty("raft_term", from.raft_term)
}

/// Formats an ID. In JSON output, `--hex` only applies to the IDs in member responses.
pub(super) fn id(id: u64, hex: bool) -> Json {
    if hex { format!("{id:x}").into() } else { id.into() }
}

fn event(event: &Event) -> Object {
    Object::default()
        .omit_empty("type", event.r#type)
        .omit_empty("kv", event.kv.as_ref().map(pair))
        .omit_empty("prev_kv", event.prev_kv.as_ref().map(pair))
}

fn pair(pair: &KeyValue) -> Object {
    Object::default()
        .omit_empty("key", &pair.key)
        .omit_empty("create_revision", pair.create_revision)
        .omit_empty("mod_revision", pair.mod_revision)
        .omit_empty("version", pair.version)
        .omit_empty("value", &pair.value)
        .omit_empty("lease", pair.lease)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_progress_notification_has_null_for_its_events() {
        let expected = r#"{"Header":{},"Events":null,"CompactRevision":0,"Canceled":false,"Created":false,"CancelReason":""}"#;
        assert_eq!(watch(&WatchResponse::default()).line().trim_ascii_end(), expected.as_bytes());
    }
}
