//! Files that contain several backups: first that of the metadata group, which describes the others, and last a
//! trailer with their count.

use super::error::BackupError;
use super::head::HEAD_BYTES;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::crc32c;
use base::codec::{Reader, Writer};
use base::{GroupId, KeyspaceId};
use bytes::Bytes;
use metadata::state::Metadata;

/// The keyspace id under which the metadata group is backed up.
pub const DIRECTORY: KeyspaceId = KeyspaceId(0);

const MAGIC: &[u8; 8] = b"TRIMSEND";
const MISSING_MAGIC: &[u8; 8] = b"TRIMLACK";

/// A shard listed in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardOf {
    /// The name of its keyspace.
    pub keyspace: String,
    /// Its zero-based number within the keyspace.
    pub number: usize,
    /// The group that replicates it.
    pub group: GroupId,
    /// The client URLs of its replicas, in order of preference.
    pub holders: Vec<String>,
}

/// Decodes the single chunk of the metadata group's backup. Returns the shards of all keyspaces except `default`, and
/// whether the metadata [restricts access](metadata::state::AccessControl::is_restricted).
pub fn shards(chunk: &Bytes) -> Result<(Vec<ShardOf>, bool), BackupError> {
    let metadata =
        Metadata::decode(chunk).map_err(|_| BackupError::Damaged { what: "directory" })?;
    let reached = |node| metadata.members().get(node)?.client_urls.first().cloned();
    let mut all = Vec::new();
    for keyspace in metadata.keyspaces().all().filter(|it| !metadata.rebuilds().is_staging(it.id)) {
        for (number, shard) in keyspace.shards.iter().enumerate() {
            // Until a move completes, the previous holders have the data.
            let holders = shard.holders.iter().map(|holder| holder.node);
            let mut nodes = Vec::from([shard.leader]);
            for node in shard.nodes.iter().copied().chain(holders) {
                if !nodes.contains(&node) {
                    nodes.push(node);
                }
            }
            let holders = nodes.into_iter().filter_map(reached).collect();
            let keyspace = keyspace.name.clone();
            all.push(ShardOf { keyspace, number, group: shard.group, holders });
        }
    }
    Ok((all, metadata.access().is_restricted()))
}

/// Encodes the trailer that follows `count` backups. It has the same length as a backup header.
#[must_use]
pub fn end(count: u64) -> Bytes {
    marker(MAGIC, count)
}

/// Returns the number of backups if `bytes` are a trailer and not another header.
pub fn read_end(bytes: &Bytes) -> Result<Option<u64>, BackupError> {
    read_marker(MAGIC, bytes, "end")
}

/// Encodes what stands in place of the backup of a shard that no member could provide. It counts as a backup.
#[must_use]
pub fn missing(group: GroupId) -> Bytes {
    marker(MISSING_MAGIC, group.0)
}

/// Returns the group if `bytes` stand for a missing shard and are not another header.
pub fn read_missing(bytes: &Bytes) -> Result<Option<GroupId>, BackupError> {
    Ok(read_marker(MISSING_MAGIC, bytes, "record of a missing shard")?.map(GroupId))
}

fn marker(magic: &[u8; 8], number: u64) -> Bytes {
    let mut out = Vec::with_capacity(HEAD_BYTES);
    out.extend_from_slice(magic);
    out.put_u64(number);
    out.resize(HEAD_BYTES - 4, 0);
    out.put_u32(crc32c(&out));
    out.into()
}

fn read_marker(
    magic: &[u8; 8],
    bytes: &Bytes,
    what: &'static str,
) -> Result<Option<u64>, BackupError> {
    if !bytes.starts_with(magic) {
        return Ok(None);
    }
    let number = Reader::new(bytes.slice(magic.len()..)).u64()?;
    if *bytes == marker(magic, number) {
        Ok(Some(number))
    } else {
        Err(BackupError::Damaged { what })
    }
}
