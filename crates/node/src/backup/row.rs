//! A file of several backups: the directory's first, which says what the others are of, and an
//! end that says how many there are.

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

/// A shard that the directory names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardOf {
    /// The keyspace that it is of.
    pub keyspace: String,
    /// Which of its shards it is, from 0 on.
    pub number: usize,
    /// The group that replicates it.
    pub group: GroupId,
    /// Where clients reach those who hold it, best first.
    pub holders: Vec<String>,
}

/// The shards of all keyspaces beside `default`, as the one chunk of the directory's backup
/// says, and whether there are users.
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
            // Until it has moved, those have it who had it before.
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

/// What stands behind the last of so many backups: as long as the head of another one.
#[must_use]
pub fn end(count: u64) -> Bytes {
    let mut out = Vec::with_capacity(HEAD_BYTES);
    out.extend_from_slice(MAGIC);
    out.put_u64(count);
    out.resize(HEAD_BYTES - 4, 0);
    out.put_u32(crc32c(&out));
    out.into()
}

/// How many backups stand before these bytes, if they are the end and no head.
pub fn read_end(bytes: &Bytes) -> Result<Option<u64>, BackupError> {
    if !bytes.starts_with(MAGIC) {
        return Ok(None);
    }
    let mut reader = Reader::new(bytes.slice(MAGIC.len()..));
    let count = reader.u64()?;
    if *bytes == end(count) { Ok(Some(count)) } else { Err(BackupError::Damaged { what: "end" }) }
}
