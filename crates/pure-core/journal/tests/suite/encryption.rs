//! Tests that encrypted files reveal no data, and that damage, tampering and a wrong key are
//! reported as different errors.

use crate::kit::{drain, entry, model, options, slot_files, vote};
use base::checksum::{content_id, crc32c};
use base::cipher::UnsealError;
use base::{Ballot, GroupId, Index, NodeId, Time};
use bytes::Bytes;
use journal::checkpoint::{
    CheckpointError, Chunk, Contents, FoundCheckpoint, Slot, SlotFiles, find, manifest_name,
};
use journal::disk::Disk;
use journal::keyring::{FILE, Keyring};
use journal::keys::{self, KeysError};
use journal::memory::{MemoryDisk, TestCipher};
use journal::record::{ALIGN, DecodedRecord, HEADER_BYTES, Record, Seal, decode, encode_header};
use journal::recover::{RecoverError, Recovered, recover};
use journal::segment::{self, HEAD_BYTES};
use journal::wal::Options;
use std::collections::BTreeMap;

const SECRET: &[u8] = b"a secret of a client";
const GROUP: GroupId = GroupId(1);

fn open(disk: &mut MemoryDisk, keys: &Keyring) -> Result<Recovered, RecoverError> {
    recover(disk, &Options { keys: keys.clone(), ..options() }, &BTreeMap::new())
}

/// Creates a directory that is encrypted with master key 1, and appends the given records to its
/// log.
fn encrypted(records: &[Record]) -> (MemoryDisk, Keyring) {
    let mut disk = MemoryDisk::new();
    let keys = keys::open(&mut disk, Some(&TestCipher::master(1, &[]))).unwrap();
    let mut wal = open(&mut disk, &keys).unwrap().wal;
    for record in records {
        wal.append(record.clone());
        drain(&mut wal, &mut disk, Time(1));
    }
    (disk, keys)
}

fn files(disk: &MemoryDisk) -> Vec<(String, Vec<u8>)> {
    disk.contents().map(|(name, content)| (name.into(), content.into())).collect()
}

fn shows_secret(disk: &MemoryDisk) -> bool {
    disk.contents().any(|(_, content)| content.windows(SECRET.len()).any(|it| it == SECRET))
}

/// Writes a checkpoint with a single chunk, and returns the chunk.
fn checkpoint(disk: &mut MemoryDisk, files: &SlotFiles) -> Chunk {
    let chunk = Chunk { id: content_id(SECRET), bytes: SECRET.len() as u32 };
    let contents = Contents {
        values: Vec::new(),
        group: files.group,
        index: Index(1),
        ballot: Ballot::new(5, NodeId(3)),
        log_time: 8,
        chunks: vec![chunk],
        service: 1,
        protocol: 0,
        members: Bytes::from_static(SECRET),
    };
    disk.sync(files.write_chunk(chunk.id, &Bytes::from_static(SECRET))).unwrap();
    disk.sync(files.write_manifest(&contents)).unwrap();
    chunk
}

fn encrypted_slot(keys: &Keyring, group: GroupId, slot: Slot) -> SlotFiles {
    SlotFiles { key: keys.current().clone(), ..slot_files(&options().owner, group, slot) }
}

#[test]
fn records_of_every_size_are_recovered_and_never_stored_in_plaintext() {
    let body = |count: u64| [SECRET.repeat(count as usize * 40), vec![0; count as usize]].concat();
    let entries = (1..30).map(|index| entry(1, index, false, &body(index - 1)));
    let records: Vec<_> = entries.chain([vote(1, 7)]).collect();
    let (mut disk, keys) = encrypted(&records);
    assert!(!shows_secret(&disk));
    assert_eq!(open(&mut disk, &keys).unwrap().groups, model(&records));
}

#[test]
fn chunk_names_reveal_neither_ids_nor_equal_contents() {
    let (mut disk, keys) = encrypted(&[]);
    let places = [(GROUP, Slot::A), (GROUP, Slot::B), (GroupId(2), Slot::A)];
    let mut endings = std::collections::BTreeSet::new();
    for (group, slot) in places {
        let files = encrypted_slot(&keys, group, slot);
        let chunk = checkpoint(&mut disk, &files);
        let name = files.chunk_name(chunk.id);
        let content = Bytes::copy_from_slice(disk.content(&name).unwrap());
        assert_eq!(files.open_chunk(&chunk, &content).unwrap(), SECRET);
        assert!(!name.contains(&chunk.id.to_string()[48..]), "{name}");
        assert!(endings.insert(name[name.len() - 22..].to_owned()), "{name}");
    }
    assert!(!shows_secret(&disk));
    let found = find(&mut disk, &options().owner, &keys).unwrap();
    assert!(found.values().flatten().all(|it| matches!(it, FoundCheckpoint::Good { .. })));
}

#[test]
fn a_wrong_or_missing_master_key_changes_nothing() {
    let (mut disk, _) = encrypted(&[entry(1, 1, false, SECRET)]);
    let before = files(&disk);
    let wrong = keys::open(&mut disk, Some(&TestCipher::master(2, &[3])));
    assert!(matches!(wrong, Err(KeysError::Locked(UnsealError::WrongKey { .. }))), "{wrong:?}");
    let missing = keys::open(&mut disk, None);
    assert!(matches!(missing, Err(KeysError::Locked(UnsealError::NoKey(_)))), "{missing:?}");
    assert!(files(&disk) == before);
}

#[test]
fn start_with_a_new_and_the_old_master_key_switches_to_the_new_one() {
    let (mut disk, old) = encrypted(&[]);
    keys::open(&mut disk, Some(&TestCipher::master(2, &[1]))).unwrap();
    assert!(keys::read(&mut disk, Some(&TestCipher::master(1, &[]))).is_err());
    let new = keys::read(&mut disk, Some(&TestCipher::master(2, &[]))).unwrap();
    assert!(new.current() == old.current() && !new.is_rotating());
}

#[test]
fn one_damaged_copy_of_the_keys_is_repaired() {
    let master = TestCipher::master(1, &[]);
    let (intact, keys) = encrypted(&[]);
    for offset in (0..128).chain(4096..4224) {
        let mut disk = intact.clone();
        assert!(disk.rot(FILE, offset, 4));
        assert_eq!(keys::open(&mut disk, Some(&master)).as_ref(), Ok(&keys), "byte {offset}");
        let (first, second) = disk.content(FILE).unwrap().split_at(4096);
        assert!(first == second, "byte {offset}");
    }
}

#[test]
fn missing_key_file_is_not_mistaken_for_an_unencrypted_or_new_directory() {
    let master = TestCipher::master(1, &[]);
    let (mut disk, _) = encrypted(&[entry(1, 1, false, SECRET)]);
    assert!(disk.rot(FILE, 30, 1) && disk.rot(FILE, 4096 + 30, 1));
    let damaged = keys::open(&mut disk, Some(&master));
    assert_eq!(damaged, Err(KeysError::Unusable(UnsealError::Damaged)));
    disk.sync(journal::disk::DiskOp::remove(FILE)).unwrap();
    let before = files(&disk);
    for given in [None, Some(&master)] {
        assert!(matches!(keys::open(&mut disk, given), Err(KeysError::Missing(_))));
    }
    let others = Keyring::new(&master.current).rotated().without_former();
    assert!(matches!(open(&mut disk, &others), Err(RecoverError::Key { .. })));
    assert!(files(&disk) == before);
}

/// The attacker recomputes both checksums, so only authentication can detect the change.
#[test]
fn forged_record_prevents_startup() {
    let (intact, keys) = encrypted(&[entry(1, 1, false, SECRET)]);
    let name = segment::file_name(0, 1);
    let content = intact.content(&name).unwrap();
    let seal = Seal::new(&options().owner, 0, 1);
    let decoded = decode(&Bytes::copy_from_slice(&content[HEAD_BYTES..]), &seal);
    let DecodedRecord::Good { link, record, .. } = decoded else { panic!("{decoded:?}") };
    let mut flipped = record.body.to_vec();
    flipped[0] ^= 1;
    let forgeries = [
        Record { body: flipped.into(), ..record.clone() },
        Record { body: Bytes::from_static(SECRET), ..record.clone() },
        Record { group: GroupId(2), ..record },
    ];
    for forged in forgeries {
        let mut stored = Vec::new();
        encode_header(&forged, &link, &seal, &mut stored);
        stored.extend_from_slice(&forged.body);
        stored.resize(HEADER_BYTES + forged.body.len().next_multiple_of(ALIGN), 0);
        let mut disk = intact.clone();
        let rest = &content[HEAD_BYTES + stored.len()..];
        disk.put(&name, &[&content[..HEAD_BYTES], &stored, rest].concat());
        let error = open(&mut disk, &keys).map(drop).unwrap_err();
        assert!(matches!(error, RecoverError::Forged { .. }), "{error}");
    }
}

#[test]
fn damaged_manifest_is_skipped_and_forged_manifest_prevents_startup() {
    let (mut disk, keys) = encrypted(&[]);
    checkpoint(&mut disk, &encrypted_slot(&keys, GROUP, Slot::A));
    let name = manifest_name(GROUP, Slot::A);
    assert!(disk.rot(&name, 100, 1));
    let found = find(&mut disk, &options().owner, &keys).unwrap();
    assert!(matches!(found[&GROUP][..], [FoundCheckpoint::Damaged { .. }]), "{found:?}");
    let fields = disk.content(&name).unwrap().split_last_chunk::<4>().unwrap().0.to_vec();
    disk.put(&name, &[&fields[..], &crc32c(&fields).to_le_bytes()].concat());
    assert_eq!(find(&mut disk, &options().owner, &keys), Err(CheckpointError::Forged(name)));
}
