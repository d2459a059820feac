//! Formats the status of a backup: etcdctl's columns for one keyspace, a row per shard for several.

use super::fields;
use crate::print::format::{Format, Lines};
use crate::print::object::Object;
use crate::print::table::table;
use diagnosis::size::size;

/// What a backup holds of one shard.
pub(crate) struct SnapshotStatus {
    pub(crate) keyspace: String,
    /// Which shard of the keyspace it is, from 0 on.
    pub(crate) number: usize,
    pub(crate) hash: u32,
    /// The moment of which it is: the newest revision, and the last entry of the shard's log.
    pub(crate) revision: u64,
    pub(crate) index: u64,
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    /// Writes after the revision may be missing.
    pub(crate) partial: bool,
}

/// What stands beside a revision after which there may be more.
const PARTIAL: &str = "partial: may lack writes after this revision";

/// What was restored, for people.
pub(crate) fn restored(parts: &[SnapshotStatus]) -> String {
    let keys: u64 = parts.iter().map(|part| part.keys).sum();
    match parts {
        [one] if one.keyspace == "default" => format!("revision {} with {keys} keys", one.revision),
        _ => {
            let mut keyspaces: Vec<&str> = parts.iter().map(|it| &it.keyspace[..]).collect();
            keyspaces.dedup();
            format!("{} with {keys} keys in {} shards", keyspaces.join(", "), parts.len())
        }
    }
}

/// What a file of `bytes` holds.
pub(crate) fn status(format: Format, parts: &[SnapshotStatus], bytes: u64) -> Vec<u8> {
    match parts {
        [one] if one.keyspace == "default" => alone(format, one, bytes),
        parts => several(format, parts),
    }
}

fn alone(format: Format, status: &SnapshotStatus, bytes: u64) -> Vec<u8> {
    let SnapshotStatus { hash, revision, keys, partial, .. } = status;
    let row = [format!("{hash:x}"), revision.to_string(), keys.to_string(), size(bytes)];
    match format {
        Format::Table if *partial => {
            let [hash, revision, keys, size] = row;
            let names = ["hash", "revision", "total keys", "total size", "partial"];
            table(names, &[[hash, revision, keys, size, PARTIAL.into()]])
        }
        Format::Table => table(["hash", "revision", "total keys", "total size"], &[row]),
        Format::Lines(Lines::Simple) if *partial => {
            format!("{}, {PARTIAL}\n", row.join(", ")).into_bytes()
        }
        Format::Lines(Lines::Simple) => format!("{}\n", row.join(", ")).into_bytes(),
        Format::Lines(Lines::Json) => {
            // Zeros are not left out here.
            let mut object = Object::default();
            object.raw("hash", &hash.to_string());
            object.raw("revision", &revision.to_string());
            object.raw("totalKey", &keys.to_string());
            object.raw("totalSize", &bytes.to_string());
            object.flag("partial", *partial);
            object.line()
        }
        Format::Lines(Lines::Fields) => {
            let mut out = String::new();
            fields::field(&mut out, "Hash", hash);
            fields::field(&mut out, "Revision", revision);
            fields::field(&mut out, "Keys", keys);
            fields::field(&mut out, "Size", bytes);
            if *partial {
                fields::field(&mut out, "Partial", partial);
            }
            out.into_bytes()
        }
    }
}

fn several(format: Format, parts: &[SnapshotStatus]) -> Vec<u8> {
    let names = ["keyspace", "shard", "hash", "revision", "index", "keys", "size", "partial"];
    let rows = parts.iter().map(|part| {
        let SnapshotStatus { keyspace, number, hash, revision, index, keys, bytes, partial } = part;
        [
            keyspace.clone(),
            number.to_string(),
            format!("{hash:x}"),
            revision.to_string(),
            index.to_string(),
            keys.to_string(),
            size(*bytes),
            partial.to_string(),
        ]
    });
    match format {
        Format::Table => table(names, &rows.collect::<Vec<_>>()),
        Format::Lines(Lines::Simple) => {
            rows.map(|row| format!("{}\n", row.join(", "))).collect::<String>().into_bytes()
        }
        Format::Lines(Lines::Json) => parts.iter().flat_map(json).collect(),
        Format::Lines(Lines::Fields) => {
            let mut out = String::new();
            for row in rows {
                names.iter().zip(&row).for_each(|(name, cell)| fields::field(&mut out, name, cell));
            }
            out.into_bytes()
        }
    }
}

/// A line for each shard.
fn json(part: &SnapshotStatus) -> Vec<u8> {
    let mut object = Object::default();
    object.string("keyspace", &part.keyspace);
    object.raw("shard", &part.number.to_string());
    object.raw("hash", &part.hash.to_string());
    object.raw("revision", &part.revision.to_string());
    object.raw("index", &part.index.to_string());
    object.raw("totalKey", &part.keys.to_string());
    object.raw("totalSize", &part.bytes.to_string());
    object.raw("partial", &part.partial.to_string());
    object.line()
}
