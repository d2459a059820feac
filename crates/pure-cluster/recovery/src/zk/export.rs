//! Extracts the ZooKeeper data tree from a Trimaran state, and encodes it as ZooKeeper data files.

use super::database::{CONTAINER, COUNTER_BITS, SCHEMES, TTL, ZooKeeperDatabase, import};
use super::error::ZkError;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use any_model::State;
use base::Revision;
use bytes::BufMut;
use model::contract::DataModel;
use node::state::machine::GroupMachine;
use zookeeper::{Acls, Data, Mode, Stat, StoredZnode};

/// A data tree prepared for export to ZooKeeper. Sessions and ephemeral znodes are dropped, and the
/// zxid is advanced by one epoch.
///
/// Advancing the epoch lets clients connect even if they have seen a later zxid than the source
/// has, which can happen if the source is a backup. The counter part of the zxid is kept, because
/// ZooKeeper assumes that servers with equal zxids have identical trees.
#[derive(Debug)]
pub struct Export {
    /// The znodes, at the new zxid.
    pub tree: Data,
    /// The last zxid of the source.
    pub source_zxid: u64,
    /// The number of ephemeral znodes that were dropped.
    pub ephemerals: usize,
}

impl Export {
    /// Prepares an export, or returns `None` if `machine` does not use the ZooKeeper data model.
    ///
    /// # Errors
    /// Fails if the zxid is too high.
    pub fn of(machine: &GroupMachine) -> Result<Option<Self>, ZkError> {
        let Some(State::ZooKeeper(source)) = machine.service() else { return Ok(None) };
        let source: &Data = source;
        let source_zxid = source.revision().0;
        let zxid = Revision(source_zxid.saturating_add(COUNTER_BITS.cast_unsigned() + 1));
        let ephemerals = source.znodes().filter(|it| it.1.mode == Mode::Ephemeral).count();
        Ok(Some(Self { tree: import(zxid, source.znodes())?, source_zxid, ephemerals }))
    }

    /// Returns the zxid to use in the snapshot and log file names.
    #[must_use]
    pub fn zxid(&self) -> u64 {
        self.tree.revision().0
    }

    /// Encodes the snapshot file. The optional digest is omitted.
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        let mut numbers = BTreeMap::<Acls, usize>::new();
        for (_, znode) in self.tree.znodes() {
            let next = numbers.len() + 1;
            numbers.entry(znode.acls).or_insert(next);
        }
        let mut out = header(*b"ZKSN", -1);
        let sessions = 0;
        put_count(&mut out, sessions);
        put_count(&mut out, numbers.len());
        for (acls, number) in &numbers {
            out.put_u64(*number as u64);
            put_acls(&mut out, acls);
        }
        for (path, znode) in self.tree.znodes() {
            // The root is written as an empty path, because "/" terminates the list.
            put_string(&mut out, if path.bytes() == "/" { b"" } else { path.bytes() });
            match &znode.data {
                Some(data) => put_string(&mut out, data),
                None => out.put_i32(-1),
            }
            out.put_u64(numbers.get(&znode.acls).map_or(0, |it| *it as u64));
            put_stat(&mut out, &znode);
        }
        put_string(&mut out, b"/");
        let checksum = adler2::adler32_slice(&out);
        out.put_u64(checksum.into());
        put_string(&mut out, b"/");
        out
    }

    /// Encodes an empty transaction log. Its presence lets a later import confirm that it was given
    /// the right log directory.
    #[must_use]
    pub fn log() -> Vec<u8> {
        header(*b"ZKLG", 0)
    }

    /// Returns true if `read` contains the same tree as this export.
    #[must_use]
    pub fn matches(&self, read: ZooKeeperDatabase) -> bool {
        read.zxid.cast_unsigned() == self.zxid()
            && read.into_data_at(self.tree.revision()).is_ok_and(|it| it.hash() == self.tree.hash())
    }
}

fn header(magic: [u8; 4], database_id: i64) -> Vec<u8> {
    let mut out = Vec::from(magic);
    out.put_i32(2);
    out.put_i64(database_id);
    out
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
}

fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.put_slice(bytes);
}

fn put_acls(out: &mut Vec<u8>, acls: &Acls) {
    put_count(out, acls.len());
    for acl in acls.iter() {
        let scheme = SCHEMES.into_iter().find(|it| it.1 == acl.identity.scheme);
        out.put_i32(acl.permissions);
        put_string(out, scheme.map_or("", |it| it.0).as_bytes());
        put_string(out, &acl.identity.id);
    }
}

fn put_stat(out: &mut Vec<u8>, znode: &StoredZnode) {
    let Stat { czxid, mzxid, ctime, mtime, version, cversion, aversion, pzxid, .. } = znode.stat;
    for number in [czxid, mzxid, ctime, mtime] {
        out.put_i64(number);
    }
    for number in [version, cversion, aversion] {
        out.put_i32(number);
    }
    out.put_i64(match znode.mode {
        Mode::Persistent | Mode::Ephemeral => 0,
        Mode::Container => CONTAINER,
        Mode::Ttl { ms } => TTL | ms.cast_signed(),
    });
    out.put_i64(pzxid);
}
