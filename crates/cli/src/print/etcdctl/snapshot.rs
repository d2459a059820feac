//! Formats the status of a backup. A single keyspace uses etcdctl's columns, and multiple keyspaces
//! use one row per shard.

use super::fields;
use crate::print::format::{Format, Lines};
use crate::print::object::Object;
use crate::print::table::Table;
use diagnosis::text::size::{counted, size};
use offline::backup::{Backup, BackupPart};

/// The note shown for a partial backup.
const PARTIAL: &str = "partial: writes after this revision may be missing";

/// Summarizes the restored data.
pub(crate) fn restored(parts: &[BackupPart]) -> String {
    let keys = counted(parts.iter().map(|part| part.keys).sum::<u64>(), "key");
    match parts {
        [one] if one.keyspace == "default" => format!("revision {} with {keys}", one.revision),
        _ => {
            let mut keyspaces: Vec<&str> = parts.iter().map(|it| &it.keyspace[..]).collect();
            keyspaces.dedup();
            format!("{} with {keys} in {}", keyspaces.join(", "), counted(parts.len(), "shard"))
        }
    }
}

/// Formats the contents of a backup file.
pub(crate) fn status(format: Format, backup: &Backup) -> Vec<u8> {
    match &backup.parts[..] {
        [one] if one.keyspace == "default" => alone(format, one, backup),
        parts => several(format, parts),
    }
}

/// Formats a single-part backup. Only etcd files have a version, and only Trimaran files can be
/// partial.
fn alone(format: Format, part: &BackupPart, backup: &Backup) -> Vec<u8> {
    let BackupPart { hash, revision, keys, partial, .. } = part;
    let version = backup.storage_version.as_ref();
    match format {
        Format::Lines(Lines::Json) => {
            let object = Object::default()
                .with("hash", *hash)
                .with("revision", *revision)
                .with("totalKey", *keys)
                .with("totalSize", backup.size)
                .omit_empty("partial", *partial);
            version.into_iter().fold(object, |object, it| object.with("version", it)).line()
        }
        Format::Lines(Lines::Fields) => {
            let mut out = String::new();
            fields::field(&mut out, "Hash", hash);
            fields::field(&mut out, "Revision", revision);
            fields::field(&mut out, "Keys", keys);
            fields::field(&mut out, "Size", backup.size);
            if let Some(version) = version {
                fields::field(&mut out, "Version", version);
            }
            if *partial {
                fields::field(&mut out, "Partial", partial);
            }
            out.into_bytes()
        }
        _ => {
            let (title, cell) = match version {
                Some(version) => ("version", version.as_str()),
                None => ("partial", PARTIAL),
            };
            let titles = ["hash", "revision", "total keys", "total size", title];
            let row = [
                format!("{hash:x}"),
                revision.to_string(),
                keys.to_string(),
                size(backup.size),
                cell.to_owned(),
            ];
            let mut table = Table::new(titles, [row]);
            if version.is_none() && !partial {
                table.drop_last_column();
            }
            table.print_as_etcdctl(format)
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
        Format::Lines(Lines::Json) => parts.iter().flat_map(json).collect(),
        Format::Lines(Lines::Fields) => {
            let mut out = String::new();
            for row in rows {
                names.iter().zip(&row).for_each(|(name, cell)| fields::field(&mut out, name, cell));
            }
            out.into_bytes()
        }
        _ => Table::new(names, rows).print_as_etcdctl(format),
    }
}

/// Formats one shard as a line of JSON.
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
