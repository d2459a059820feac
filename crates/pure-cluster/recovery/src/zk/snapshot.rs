//! Reads a ZooKeeper snapshot.
//!
//! ```text
//! snapshot  "ZKSN" | 2 | database id | sessions | ACLs by number | znodes, parents first
//!           | "/" | Adler-32 | "/" | …
//! znode     path | data | number of its ACL | Stat
//! ```

use super::database::{Znode, ZooKeeperDatabase};
use super::error::{ZkError, check};
use super::jute::{self, File, RawAcl};
use alloc::collections::BTreeMap;
use zookeeper::Stat;
use zookeeper::jute::Input;

/// The ID of the ACL that allows everything. It is not included in the snapshot's ACL table.
const OPEN_ACL: i64 = -1;

impl ZooKeeperDatabase {
    /// Reads a snapshot, given the zxid from its file name. The snapshot may include some effects
    /// of later transactions, because ZooKeeper keeps processing writes while it takes a snapshot.
    ///
    /// # Errors
    /// Fails if the file is truncated or damaged.
    pub fn read_snapshot(zxid: i64, file: &[u8]) -> Result<Self, ZkError> {
        let mut input = Input(file);
        // Start from the initial tree. A ZooKeeper 3.4 snapshot has no `/zookeeper/config`, but a
        // log from a later release may set its ACL.
        let mut database = Self { zxid, ..Self::initial() };
        jute::header(&mut input, *b"ZKSN")?;
        let sessions = input.list(|it| Ok((it.long()?, it.int()?)))?;
        database.sessions.extend(sessions.into_iter().map(|(id, _timeout)| id));
        let mut acls = BTreeMap::from([(OPEN_ACL, RawAcl::default())]);
        acls.extend(input.list(|it| Ok((it.long()?, jute::acl(it)?)))?);
        loop {
            let mut ahead = input;
            if ahead.string()? == "/" {
                let covered = file.get(..file.len() - ahead.0.len()).unwrap_or_default();
                check(ahead.long()? == adler2::adler32_slice(covered).into(), "the checksum")?;
                return Ok(database);
            }
            let path = jute::path(&mut input)?;
            let data = input.buffer()?;
            let acl = input.long()?;
            let acl = acls.get(&acl).cloned();
            let stat = stat(&mut input)?;
            database.insert(path, Znode { data, acl, stat });
        }
    }
}

fn stat(input: &mut File<'_>) -> Result<Stat, ZkError> {
    Ok(Stat {
        czxid: input.long()?,
        mzxid: input.long()?,
        ctime: input.long()?,
        mtime: input.long()?,
        version: input.int()?,
        cversion: input.int()?,
        aversion: input.int()?,
        ephemeral_owner: input.long()?,
        pzxid: input.long()?,
        ..Stat::default()
    })
}
