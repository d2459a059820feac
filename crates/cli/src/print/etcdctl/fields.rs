//! Implements `-w fields`, which prints each field and its name on a separate line. As in etcdctl,
//! `--hex` only applies to IDs.

use client::mvccpb::KeyValue;
use client::wire::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseHeader, WatchResponse,
};
use std::fmt::Display;

pub(crate) fn put(response: &PutResponse, hex: bool) -> Vec<u8> {
    let mut out = header(response.header.as_ref(), hex);
    if let Some(kv) = &response.prev_kv {
        pair(&mut out, "Prev", kv, hex);
    }
    out.into_bytes()
}

pub(crate) fn range(response: &RangeResponse, hex: bool) -> Vec<u8> {
    let mut out = header(response.header.as_ref(), hex);
    for kv in &response.kvs {
        pair(&mut out, "", kv, hex);
    }
    field(&mut out, "More", response.more);
    field(&mut out, "Count", response.count);
    out.into_bytes()
}

pub(crate) fn delete(response: &DeleteRangeResponse, hex: bool) -> Vec<u8> {
    let mut out = header(response.header.as_ref(), hex);
    field(&mut out, "Deleted", response.deleted);
    for kv in &response.prev_kvs {
        pair(&mut out, "Prev", kv, hex);
    }
    out.into_bytes()
}

pub(crate) fn watch(response: &WatchResponse, hex: bool) -> Vec<u8> {
    let mut out = header(response.header.as_ref(), hex);
    for event in &response.events {
        field(&mut out, "Type", event.r#type().as_str_name());
        if let Some(kv) = &event.prev_kv {
            pair(&mut out, "Prev", kv, hex);
        }
        if let Some(kv) = &event.kv {
            pair(&mut out, "", kv, hex);
        }
    }
    out.into_bytes()
}

pub(crate) fn header(header: Option<&ResponseHeader>, hex: bool) -> String {
    let header = header.cloned().unwrap_or_default();
    let mut out = String::new();
    field(&mut out, "ClusterID", id(header.cluster_id, hex));
    field(&mut out, "MemberID", id(header.member_id, hex));
    if header.revision > 0 {
        field(&mut out, "Revision", header.revision);
    }
    field(&mut out, "RaftTerm", header.raft_term);
    out
}

/// Formats a member or cluster ID.
pub(super) fn id(id: u64, hex: bool) -> String {
    if hex { format!("{id:x}") } else { id.to_string() }
}

pub(super) fn lease_id(id: i64, hex: bool) -> String {
    if hex { format!("{id:016x}") } else { id.to_string() }
}

fn pair(out: &mut String, prefix: &str, pair: &KeyValue, hex: bool) {
    let mut put = |name: &str, value: &dyn Display| field(out, &format!("{prefix}{name}"), value);
    put("Key", &quoted(&pair.key));
    put("CreateRevision", &pair.create_revision);
    put("ModRevision", &pair.mod_revision);
    put("Version", &pair.version);
    put("Value", &quoted(&pair.value));
    put("Lease", &lease_id(pair.lease, hex));
}

pub(crate) fn field(out: &mut String, name: &str, value: impl Display) {
    out.push_str(&format!("\"{name}\" : {value}\n"));
}

/// Quotes bytes like Go's `%q`, which escapes invalid UTF-8 byte by byte.
pub(crate) fn quoted(bytes: &(impl AsRef<[u8]> + ?Sized)) -> String {
    let mut out = String::from("\"");
    for chunk in bytes.as_ref().utf8_chunks() {
        for sign in chunk.valid().chars() {
            push_escaped(&mut out, sign);
        }
        for byte in chunk.invalid() {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out.push('"');
    out
}

fn push_escaped(out: &mut String, sign: char) {
    match sign {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\x07' => out.push_str("\\a"),
        '\x08' => out.push_str("\\b"),
        '\x0c' => out.push_str("\\f"),
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\x0b' => out.push_str("\\v"),
        low if u32::from(low) < 0x20 || low == '\x7f' => {
            out.push_str(&format!("\\x{:02x}", u32::from(low)));
        }
        other => out.push(other),
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn bytes_are_quoted_as_go_does() {
        assert_eq!(quoted(b"b\"a\tz"), r#""b\"a\tz""#);
        assert_eq!(quoted(&[b'a', 0, 0xff, b'\\']), r#""a\x00\xff\\""#);
        assert_eq!(quoted("ü".as_bytes()), "\"ü\"");
    }
}
