//! Defines archives, which are files that contain several backups. The first backup is of the
//! metadata group, and describes the others. The archive ends with a trailer that holds the number
//! of backups.

use super::error::BackupError;
use super::head::HEAD_BYTES;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::crc32c;
use base::codec::{Reader, Writer};
use base::{GroupId, KeyspaceId};
use bytes::Bytes;
use metadata::state::Metadata;

/// The keyspace ID under which the metadata group is backed up.
pub const DIRECTORY: KeyspaceId = KeyspaceId(0);

const MAGIC: &[u8; 8] = b"TRIMSEND";
const MISSING_MAGIC: &[u8; 8] = b"TRIMLACK";

/// A shard listed in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardOf {
    /// The name of the shard's keyspace.
    pub keyspace: String,
    /// The shard's zero-based number within the keyspace.
    pub number: usize,
    /// The group that replicates the shard.
    pub group: GroupId,
    /// The client URLs of the shard's replicas, in order of preference.
    pub holders: Vec<String>,
}

/// Decodes the single chunk of the metadata group's backup. Returns the shards of all keyspaces
/// except `default`, and whether the metadata [restricts
/// access](metadata::state::AccessControl::is_restricted).
pub fn shards(chunk: &Bytes) -> Result<(Vec<ShardOf>, bool), BackupError> {
    let metadata =
        Metadata::decode(chunk).map_err(|_| BackupError::Damaged { what: "cluster metadata" })?;
    let reached = |node| metadata.members().get(node)?.client_urls.first().cloned();
    let mut all = Vec::new();
    for keyspace in metadata.keyspaces().all().filter(|it| !metadata.rebuilds().is_staging(it.id)) {
        for (number, shard) in keyspace.shards.iter().enumerate() {
            // Until a move completes, the data is still on the previous replicas.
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

/// Encodes the trailer that follows `count` backups. The trailer has the same length as a backup
/// header.
#[must_use]
pub fn end(count: u64) -> Bytes {
    marker(MAGIC, count)
}

/// Returns the number of backups if `bytes` is a trailer, or `None` if it is something else.
pub fn read_end(bytes: &Bytes) -> Result<Option<u64>, BackupError> {
    read_marker(MAGIC, bytes, "trailer")
}

/// Encodes a placeholder for a shard that no member could provide. The placeholder counts as a
/// backup in the trailer.
#[must_use]
pub fn missing(group: GroupId) -> Bytes {
    marker(MISSING_MAGIC, group.0)
}

/// Returns the group ID if `bytes` is a placeholder for a missing shard, or `None` if it is
/// something else.
pub fn read_missing(bytes: &Bytes) -> Result<Option<GroupId>, BackupError> {
    Ok(read_marker(MISSING_MAGIC, bytes, "placeholder for a missing shard")?.map(GroupId))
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
