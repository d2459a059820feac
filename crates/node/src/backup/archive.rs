//! Files that contain several backups: first that of the metadata group, which describes the others, and last a
//! trailer with their count.

use super::error::BackupError;
use super::head::HEAD_BYTES;
use crate::metadata::Metadata;
use crate::response::Member;
use alloc::string::String;
use alloc::vec::Vec;
use base::GroupId;
use base::checksum::crc32c;
use base::codec::{Reader, Writer};
use bytes::Bytes;

const MAGIC: &[u8; 8] = b"TRIMSEND";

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
/// whether there are users.
pub fn shards(chunk: &Bytes) -> Result<(Vec<ShardOf>, bool), BackupError> {
    let metadata =
        Metadata::decode(chunk).map_err(|_| BackupError::Damaged { what: "directory" })?;
    let members = metadata.members();
    let reached = |node| {
        let member = members.iter().find(|member: &&Member| member.id == node);
        member.and_then(|member| member.client_urls.first().cloned())
    };
    let all = metadata.keyspaces().all().flat_map(|keyspace| {
        keyspace.shards.iter().enumerate().map(|(number, shard)| {
            // Until a move completes, the previous holders have the data.
            let holders = shard.holders.iter().map(|holder| holder.node);
            let mut nodes = Vec::from([shard.leader]);
            for node in shard.nodes.iter().copied().chain(holders) {
                if !nodes.contains(&node) {
                    nodes.push(node);
                }
            }
            let holders = nodes.into_iter().filter_map(reached).collect();
            ShardOf { keyspace: keyspace.name.clone(), number, group: shard.group, holders }
        })
    });
    Ok((all.collect(), !metadata.users().is_untouched()))
}

/// Encodes the trailer that follows `count` backups. It has the same length as a backup header.
#[must_use]
pub fn end(count: u64) -> Bytes {
    let mut out = Vec::with_capacity(HEAD_BYTES);
    out.extend_from_slice(MAGIC);
    out.put_u64(count);
    out.resize(HEAD_BYTES - 4, 0);
    out.put_u32(crc32c(&out));
    out.into()
}

/// Returns the number of backups if `bytes` are a trailer and not another header.
pub fn read_end(bytes: &Bytes) -> Result<Option<u64>, BackupError> {
    if !bytes.starts_with(MAGIC) {
        return Ok(None);
    }
    let mut reader = Reader::new(bytes.slice(MAGIC.len()..));
    let count = reader.u64()?;
    if *bytes == end(count) { Ok(Some(count)) } else { Err(BackupError::Damaged { what: "end" }) }
}
