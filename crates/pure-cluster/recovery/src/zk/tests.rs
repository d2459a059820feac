//! Tests reading data files written by ZooKeeper 3.9.5. The server ran the same requests under
//! `/old` and, after a restart, under `/new`. They cover every kind of znode, a failed `multi`, a
//! closed session, and an open session with an ephemeral znode.

use super::{Export, ZkError, ZooKeeperDatabase};
use base::KeyspaceId;
use model::contract::DataModel;
use node::state::machine::GroupMachine;

macro_rules! file {
    ($name:literal) => {
        include_bytes!(concat!("../../../../../tests/golden/zookeeper/version-2/", $name))
    };
}

const EMPTY: &[u8] = file!("snapshot.0");
const SNAPSHOT: &[u8] = file!("snapshot.15");
const FIRST_LOG: &[u8] = file!("log.1");
const LOG: &[u8] = file!("log.16");

fn read(zxid: i64, snapshot: &[u8], logs: &[&[u8]]) -> Result<ZooKeeperDatabase, ZkError> {
    let mut database = ZooKeeperDatabase::read_snapshot(zxid, snapshot)?;
    logs.iter().try_for_each(|log| database.replay(log))?;
    Ok(database)
}

fn hash(database: ZooKeeperDatabase) -> u64 {
    database.into_data().unwrap().hash()
}

/// Returns the length of a log, excluding its trailing zeros.
fn written(log: &[u8]) -> usize {
    log.iter().rposition(|byte| *byte != 0).unwrap() + 1
}

#[test]
fn replay_matches_zookeepers_digest_even_from_a_fuzzy_snapshot() {
    let hashes =
        [(0, EMPTY), (0x15, SNAPSHOT), (0, SNAPSHOT), (9, SNAPSHOT)].map(|(zxid, file)| {
            let database = read(zxid, file, &[FIRST_LOG, LOG]).unwrap();
            assert_eq!((database.zxid, database.sessions(), database.ephemerals()), (42, 2, 2));
            assert_eq!(database.check_digest(), Ok(true));
            hash(database)
        });
    assert_eq!(hashes, [hashes[0]; 4]);
}

#[test]
fn logs_without_a_snapshot_give_the_same_tree() {
    let mut database = ZooKeeperDatabase::initial();
    database.replay(FIRST_LOG).unwrap();
    database.replay(LOG).unwrap();
    assert_eq!(database.check_digest(), Ok(true));
    assert_eq!(hash(database), hash(read(0x15, SNAPSHOT, &[LOG]).unwrap()));
}

#[test]
fn missing_transactions_are_noticed() {
    assert_eq!(read(0, EMPTY, &[LOG]).err(), Some(ZkError::Gap(0)));
    assert_eq!(read(9, SNAPSHOT, &[]).unwrap().into_data().err(), Some(ZkError::Gap(9)));
    assert_eq!(read(0x15, EMPTY, &[LOG]).unwrap().check_digest(), Err(ZkError::Digest));
}

#[test]
fn a_torn_last_record_is_left_out() {
    let cut = &LOG[..written(LOG) - 5];
    for log in [cut, &[cut, &[0; 100]].concat()] {
        let database = read(0x15, SNAPSHOT, &[log]).unwrap();
        assert_eq!((database.zxid, database.has_torn_record), (41, true));
    }
}

#[test]
fn no_flipped_bit_changes_the_tree_unnoticed() {
    let intact = hash(read(0x15, SNAPSHOT, &[LOG]).unwrap());
    let flipped = |file: &[u8], at: usize| {
        let mut file = file.to_vec();
        file[at] ^= 1 << (at % 8);
        file
    };
    let snapshots = (0..SNAPSHOT.len()).map(|at| read(0x15, &flipped(SNAPSHOT, at), &[LOG]));
    let logs = (0..written(LOG)).map(|at| read(0x15, SNAPSHOT, &[&flipped(LOG, at)]));
    for database in snapshots.chain(logs).flatten() {
        assert_eq!(hash(database), intact);
    }
}

#[test]
fn an_export_is_read_back_and_no_other_tree_matches_it() {
    let data = read(0x15, SNAPSHOT, &[LOG]).unwrap().into_data().unwrap();
    let state = zookeeper::Machine::with(KeyspaceId(2), data.clone());
    let export = Export::of(&GroupMachine::Service(Box::new(state.into()))).unwrap().unwrap();
    assert!(export.tree.znodes().eq(data.znodes()));
    assert_eq!(export.zxid(), 2 << 32);
    assert!(export.matches(read(2 << 32, &export.snapshot(), &[&Export::log()]).unwrap()));
    assert!(!export.matches(read(2 << 32, SNAPSHOT, &[]).unwrap()));
}
