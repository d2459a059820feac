//! Fuzzes the importers for etcd and ZooKeeper data files.

use crate::input::{field, parts};
use crate::shard::{self, KEYSPACE};
use base::KeyspaceId;
use bytes::Bytes;
use metadata::state::Metadata;
use recovery::bolt::{EtcdDatabase, UnappliedEntries, is_bolt};
use recovery::zk::ZooKeeperDatabase;

/// Imports the input as either a bbolt database or an etcd WAL file.
pub(crate) fn etcd(input: &[u8]) -> Option<()> {
    if !is_bolt(input) {
        return UnappliedEntries::after(1).add(Bytes::copy_from_slice(input)).ok();
    }
    let mut file = input.to_vec();
    let page_bytes = u32::from_le_bytes(*field(&mut file, 24)?) as usize;
    [0, page_bytes].into_iter().try_for_each(|page| seal_meta_page(file.get_mut(page..)?))?;
    let file = Bytes::from(file);
    let mut read_at =
        |at: u64, length| Some(file.slice_ref(file.get(at as usize..)?.get(..length)?));
    for with_history in [true, false] {
        let mut database = EtcdDatabase::read(&mut read_at, file.len() as u64).ok()?;
        shard::assert_valid_metadata(&Metadata::of_users(database.take_users().ok()?));
        let (machine, _orphans) = database.into_machine(with_history).ok()?;
        shard::assert_valid(&machine.into(), KeyspaceId::DEFAULT);
    }
    Some(())
}

/// Recomputes the FNV-1a checksum of a bbolt meta page.
fn seal_meta_page(page: &mut [u8]) -> Option<()> {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let sum = page.get(16..72)?.iter().fold(0xcbf2_9ce4_8422_2325, step);
    *field(page, 72)? = sum.to_le_bytes();
    Some(())
}

/// Imports the input as a ZooKeeper snapshot and transaction log.
///
/// The first part is a zxid followed by a snapshot without its checksum, and each remaining part is
/// a transaction. A part that starts with the log magic is treated as a complete log file, and its
/// checksums are left unchanged.
pub(crate) fn zookeeper(input: &[u8]) -> Option<()> {
    let checksum = |bytes| u64::from(adler2::adler32_slice(bytes)).to_be_bytes();
    let mut parts = parts(input);
    let (zxid, snapshot) = parts.next()?.split_first_chunk()?;
    let snapshot = [snapshot, &checksum(snapshot)].concat();
    let mut database =
        ZooKeeperDatabase::read_snapshot(i64::from_be_bytes(*zxid), &snapshot).ok()?;
    let mut log = [&b"ZKLG\0\0\0\x02"[..], &[0; 8]].concat();
    for part in parts {
        if part.starts_with(b"ZKLG") {
            database.replay(part).ok()?;
        } else {
            log.extend(
                [&checksum(part)[..], &(part.len() as u32).to_be_bytes(), part, b"B"].concat(),
            );
        }
    }
    database.replay(&log).ok()?;
    // Ignore digest mismatches, since files without a digest can be imported too.
    _ = (database.check_digest(), database.members(), database.ephemerals());
    let machine = zookeeper::Machine::with(KEYSPACE, database.into_data().ok()?);
    shard::assert_valid(&machine.into(), KEYSPACE);
    Some(())
}
