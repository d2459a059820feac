//! Formats the status of a backup: etcdctl's columns for one keyspace, a row per shard for several.

use super::fields;
use crate::print::format::{Format, Lines};
use crate::print::object::Object;
use crate::print::table::table;
use diagnosis::size::size;
use server::backup::BackupPart;

/// The remark on a partial backup.
const PARTIAL: &str = "partial: may lack writes after this revision";

/// A summary of the restored data.
pub(crate) fn restored(parts: &[BackupPart]) -> String {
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

/// Formats the contents of a backup file of `bytes` bytes.
pub(crate) fn status(format: Format, parts: &[BackupPart], bytes: u64) -> Vec<u8> {
    match parts {
        [one] if one.keyspace == "default" => alone(format, one, bytes),
        parts => several(format, parts),
    }
}

fn alone(format: Format, status: &BackupPart, bytes: u64) -> Vec<u8> {
    let BackupPart { hash, revision, keys, partial, .. } = status;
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
        Format::Lines(Lines::Json) => Object::default()
            .with("hash", *hash)
            .with("revision", *revision)
            .with("totalKey", *keys)
            .with("totalSize", bytes)
            .omit_empty("partial", *partial)
            .line(),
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

fn several(format: Format, parts: &[BackupPart]) -> Vec<u8> {
    let names = ["keyspace", "shard", "hash", "revision", "index", "keys", "size", "partial"];
    let rows = parts.iter().map(|part| {
        let BackupPart { keyspace, number, hash, revision, index, keys, bytes, partial } = part;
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

/// One line per shard.
fn json(part: &BackupPart) -> Vec<u8> {
    Object::default()
        .with("keyspace", &part.keyspace)
        .with("shard", part.number)
        .with("hash", part.hash)
        .with("revision", part.revision)
        .with("index", part.index)
        .with("totalKey", part.keys)
        .with("totalSize", part.bytes)
        .with("partial", part.partial)
        .line()
}
