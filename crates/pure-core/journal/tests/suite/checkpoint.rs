//! Tests the format of checkpoint files, and how damaged files are handled.

use crate::kit::{slot_files, write_manifest};
use base::checksum::{content_id, crc32c};
use base::prng::Prng;
use base::{Ballot, ChunkId, ClusterId, GroupId, Incarnation, Index, NodeId};
use bytes::Bytes;
use journal::checkpoint::{
    CHUNK_HEAD_BYTES, CheckpointError, Chunk, ChunkError, Contents, FileDefect, FoundCheckpoint,
    Slot, find, forget, manifest_name,
};
use journal::disk::{Disk, DiskDone, DiskOp};
use journal::memory::MemoryDisk;
use journal::record::Owner;
use std::collections::BTreeSet;

const GROUP: GroupId = GroupId(1);

fn owner() -> Owner {
    crate::kit::options().owner
}

fn plain(at: u64) -> Bytes {
    let mut prng = Prng::new(at);
    (0..100 + 900 * at).map(|_| prng.next() as u8).collect::<Vec<_>>().into()
}

fn chunk(plain: &Bytes) -> Chunk {
    Chunk { id: content_id(plain), bytes: plain.len() as u32 }
}

/// Builds the description of a checkpoint with the given chunks, without writing anything to disk.
fn contents(index: u64, chunks: &[u64]) -> Contents {
    Contents {
        values: Vec::new(),
        group: GROUP,
        index: Index(index),
        ballot: Ballot::new(5, NodeId(3)),
        log_time: 77,
        chunks: chunks.iter().map(|at| chunk(&plain(*at))).collect(),
        service: 1,
        protocol: 3,
        members: Bytes::from("n1 n2 n3"),
    }
}

/// Alternates between the two slots.
const fn slot(index: u64) -> Slot {
    if index.is_multiple_of(2) { Slot::B } else { Slot::A }
}

fn good(contents: Contents) -> FoundCheckpoint {
    FoundCheckpoint::Good {
        slot: slot(contents.index.0),
        key: Default::default(),
        installed: None,
        contents,
    }
}

fn store(disk: &mut MemoryDisk, index: u64, chunks: &[u64]) -> Contents {
    for at in chunks {
        let plain = plain(*at);
        let op = slot_files(&owner(), GROUP, slot(index)).write_chunk(content_id(&plain), &plain);
        disk.sync(op).unwrap();
    }
    let contents = contents(index, chunks);
    disk.sync(write_manifest(&owner(), slot(index), &contents)).unwrap();
    contents
}

fn only(disk: &mut MemoryDisk) -> Vec<FoundCheckpoint> {
    find(disk, &owner(), &Default::default()).unwrap().remove(&GROUP).unwrap_or_default()
}

fn file_of(op: DiskOp) -> (String, Bytes) {
    let DiskOp::Replace { file, content } = op else { panic!("{op:?}") };
    (file, content)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn stored_checkpoints_are_found_newest_first() {
    let mut disk = MemoryDisk::new();
    assert!(find(&mut disk, &owner(), &Default::default()).unwrap().is_empty());
    let old = store(&mut disk, 0xff, &[1, 2]);
    let new = store(&mut disk, 0x100, &[2, 3]);
    let empty = Contents { group: GroupId(0), ..contents(9, &[]) };
    disk.sync(write_manifest(&owner(), Slot::A, &empty)).unwrap();
    disk.put("wal-0-0000000000000001.seg", b"no checkpoint");
    disk.put("state-1-zz.manifest", b"no checkpoint");
    let found = find(&mut disk, &owner(), &Default::default()).unwrap();
    assert_eq!(found[&GROUP], [good(new.clone()), good(old)]);
    assert_eq!(found[&GroupId(0)], [good(empty)]);
    for (chunk, at) in new.chunks.iter().zip([2, 3]) {
        let DiskDone::Read(file) =
            disk.perform(slot_files(&owner(), GROUP, Slot::B).read_chunk(chunk))
        else {
            panic!("gone")
        };
        let opened = slot_files(&owner(), GROUP, Slot::A).open_chunk(chunk, &file).unwrap();
        assert_eq!(opened, plain(at));
        assert_eq!(
            opened.as_ptr(),
            file[CHUNK_HEAD_BYTES..].as_ptr(),
            "the payload should not be copied"
        );
    }
}

/// The format must not change, because later releases have to read existing files.
#[test]
fn chunk_and_manifest_match_their_golden_bytes() {
    let plain = Bytes::from("plain");
    let (file, content) =
        file_of(slot_files(&owner(), GROUP, Slot::A).write_chunk(content_id(&plain), &plain));
    assert_eq!(file, format!("state-1-a-{}.chunk", content_id(&plain)));
    assert_eq!(hex(&content), CHUNK);
    let contents = Contents { chunks: vec![chunk(&plain)], ..contents(42, &[]) };
    let (file, content) = file_of(write_manifest(&owner(), Slot::A, &contents));
    assert_eq!(file, "state-1-a.manifest");
    assert_eq!(hex(&content), MANIFEST);
}

const CHUNK: &str = "\
    5452494d43484e4b0400040000000000000000000000000000000000000000000000000000000000\
    07000000000000000100000000000000050000001f3d7f01706c61696e";

/// The manifest of a group whose membership has changed since it was created.
const MANIFEST: &str = "\
    5452494d434b50540400040000000000000000000000000000000000000000000000000000000000\
    070000000000000003000000000000006300000000000000030001000000000000002a0000000000\
    0000050000000000000003000000000000004d0000000000000001d79b5f7ee0e69d019d7afccda9\
    5c102df18eacb03887726799301021ab5447c6050000000103086e31206e32206e33c0bdd87b";

#[test]
fn every_flipped_bit_and_truncation_of_a_chunk_is_detected() {
    let plain = plain(1);
    let (_, whole) =
        file_of(slot_files(&owner(), GROUP, Slot::A).write_chunk(content_id(&plain), &plain));
    for bit in 0..whole.len() * 8 {
        let mut bytes = whole.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let opened = slot_files(&owner(), GROUP, Slot::A).open_chunk(&chunk(&plain), &bytes.into());
        let what = if bit / 8 < CHUNK_HEAD_BYTES { "head" } else { "content" };
        assert_eq!(opened, Err(ChunkError::Damaged { what }), "bit {bit}");
    }
    for cut in 0..whole.len() {
        let opened =
            slot_files(&owner(), GROUP, Slot::A).open_chunk(&chunk(&plain), &whole.slice(..cut));
        assert_eq!(opened, Err(ChunkError::Damaged { what: "length" }), "cut at {cut}");
    }
}

/// An intact chunk that is stored under another chunk's name must be rejected.
#[test]
fn chunk_whose_content_does_not_match_its_id_is_rejected() {
    let here = plain(1);
    let other = plain(2);
    let (_, file) =
        file_of(slot_files(&owner(), GROUP, Slot::A).write_chunk(content_id(&here), &other));
    let opened = slot_files(&owner(), GROUP, Slot::A).open_chunk(&chunk(&here), &file);
    assert_eq!(opened, Err(ChunkError::Damaged { what: "length" }));
    let alike = Chunk { bytes: other.len() as u32, ..chunk(&here) };
    let opened = slot_files(&owner(), GROUP, Slot::A).open_chunk(&alike, &file);
    assert_eq!(opened, Err(ChunkError::Damaged { what: "content" }));
}

#[test]
fn chunk_is_bound_to_its_cluster_and_group_but_not_to_a_node() {
    let plain = plain(1);
    let (_, file) =
        file_of(slot_files(&owner(), GROUP, Slot::A).write_chunk(content_id(&plain), &plain));
    let neighbour = Owner { node: NodeId(4), incarnation: Incarnation(1), ..owner() };
    assert_eq!(
        slot_files(&neighbour, GROUP, Slot::A).open_chunk(&chunk(&plain), &file),
        Ok(plain.clone())
    );
    let stranger = Owner { cluster: ClusterId(8), ..owner() };
    let foreign = |what, expected, got| Err(ChunkError::Foreign { what, expected, got });
    let opened = slot_files(&stranger, GROUP, Slot::A).open_chunk(&chunk(&plain), &file);
    assert_eq!(opened, foreign("cluster id", 8, 7));
    let opened = slot_files(&owner(), GroupId(2), Slot::A).open_chunk(&chunk(&plain), &file);
    assert_eq!(opened, foreign("group", 2, 1));
}

#[test]
fn newer_chunk_or_manifest_format_is_rejected_with_the_field_name() {
    let plain = plain(1);
    let newer = [(10, "format"), (16, "feature bits"), (24, "cipher"), (32, "key id")];
    for (at, what) in newer {
        let (_, file) =
            file_of(slot_files(&owner(), GROUP, Slot::A).write_chunk(content_id(&plain), &plain));
        let mut bytes = file.to_vec();
        bytes[at] = 9;
        let crc = crc32c(&bytes[..CHUNK_HEAD_BYTES - 4]).to_le_bytes();
        bytes[CHUNK_HEAD_BYTES - 4..CHUNK_HEAD_BYTES].copy_from_slice(&crc);
        let opened = slot_files(&owner(), GROUP, Slot::A).open_chunk(&chunk(&plain), &bytes.into());
        assert_eq!(opened, Err(ChunkError::Newer { what, got: 9 }));

        let mut disk = MemoryDisk::new();
        let (name, file) = file_of(write_manifest(&owner(), Slot::A, &contents(1, &[])));
        let mut bytes = file.to_vec();
        bytes[at] = 9;
        let end = bytes.len() - 4;
        let crc = crc32c(&bytes[..end]).to_le_bytes();
        bytes[end..].copy_from_slice(&crc);
        disk.put(&name, &bytes);
        let error = find(&mut disk, &owner(), &Default::default()).unwrap_err();
        assert!(error.to_string().contains("start that version or a later one"), "{error}");
        assert_eq!(error, CheckpointError::Newer { file: name, what, got: 9 });
    }
}

#[test]
fn manifest_of_another_cluster_node_or_incarnation_is_rejected() {
    let mut disk = MemoryDisk::new();
    store(&mut disk, 7, &[1]);
    let file = manifest_name(GROUP, Slot::A);
    for (owner, what) in [
        (Owner { cluster: ClusterId(8), ..owner() }, "cluster id"),
        (Owner { node: NodeId(4), ..owner() }, "node id"),
        (Owner { incarnation: Incarnation(100), ..owner() }, "incarnation"),
    ] {
        let error = find(&mut disk, &owner, &Default::default()).unwrap_err();
        assert!(error.to_string().contains(&file), "{error}");
        assert!(matches!(error, CheckpointError::Foreign { what: it, .. } if it == what));
    }
}

#[test]
fn corrupt_manifest_is_reported_and_the_older_checkpoint_survives() {
    let mut disk = MemoryDisk::new();
    let old = store(&mut disk, 7, &[1]);
    store(&mut disk, 8, &[1, 2]);
    let name = manifest_name(GROUP, Slot::B);
    let whole = disk.content(&name).unwrap().to_vec();
    let damaged = |content: &[u8]| {
        let mut disk = disk.clone();
        disk.put(&name, content);
        let found = only(&mut disk);
        assert!(
            matches!(&found[0], FoundCheckpoint::Damaged { file, why: FileDefect::Manifest(_), .. } if *file == name),
            "{found:?}"
        );
        assert_eq!(found[1..], [good(old.clone())]);
    };
    for bit in 0..whole.len() * 8 {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        damaged(&bytes);
    }
    (0..whole.len()).for_each(|cut| damaged(&whole[..cut]));
    damaged(&[&whole[..], &[0]].concat());
}

#[test]
fn manifest_under_another_groups_file_name_is_reported_as_misnamed() {
    let mut disk = MemoryDisk::new();
    store(&mut disk, 7, &[1]);
    let content = disk.content(&manifest_name(GROUP, Slot::A)).unwrap().to_vec();
    let other = manifest_name(GroupId(99), Slot::B);
    disk.put(&other, &content);
    let found = find(&mut disk, &owner(), &Default::default()).unwrap();
    let damaged =
        FoundCheckpoint::Damaged { slot: Slot::B, file: other, why: FileDefect::Misnamed };
    assert_eq!(found[&GroupId(99)], [damaged]);
}

#[test]
fn missing_or_truncated_chunk_is_reported_with_its_file_name() {
    let mut disk = MemoryDisk::new();
    let old = store(&mut disk, 7, &[1, 2]);
    store(&mut disk, 8, &[1, 3]);
    let name = slot_files(&owner(), GROUP, Slot::B).chunk_name(content_id(&plain(3)));
    let whole = disk.content(&name).unwrap().to_vec();
    disk.put(&name, &whole[..whole.len() - 1]);
    let expected = whole.len() as u64;
    let got = whole.len() as u64 - 1;
    let why = FileDefect::Length { expected, got };
    let found = FoundCheckpoint::Damaged { slot: Slot::B, file: name.clone(), why };
    assert_eq!(only(&mut disk), [found, good(old.clone())]);
    disk.sync(DiskOp::remove(name.clone())).unwrap();
    let found = FoundCheckpoint::Damaged { slot: Slot::B, file: name, why: FileDefect::Missing };
    assert_eq!(only(&mut disk), [found, good(old)]);
}

#[test]
fn leftovers_lists_the_unreferenced_chunks_of_a_slot() {
    let mut disk = MemoryDisk::new();
    store(&mut disk, 7, &[1, 2]);
    store(&mut disk, 8, &[1, 3]);
    let newest = store(&mut disk, 9, &[2, 4]);
    let other = Contents { group: GroupId(11), ..contents(1, &[]) };
    disk.sync(write_manifest(&owner(), Slot::A, &other)).unwrap();
    disk.put("node.id", b"");
    let files = disk.list().unwrap();
    let left = slot_files(&owner(), GROUP, Slot::A).leftovers(&files, &newest.chunks);
    assert_eq!(left, [slot_files(&owner(), GROUP, Slot::A).chunk_name(content_id(&plain(1)))]);
    assert_eq!(slot_files(&owner(), GROUP, Slot::B).leftovers(&files, &[]).len(), 2);
    assert!(slot_files(&owner(), GroupId(12), Slot::A).leftovers(&files, &[]).is_empty());
}

#[test]
fn deleted_groups_are_removed_in_one_batch_manifests_first() {
    let mut disk = MemoryDisk::new();
    let all = store(&mut disk, 7, &[1, 2]);
    for (group, slot) in [(GROUP.0 + 1, Slot::A), (GROUP.0 * 10, Slot::B)] {
        let other = Contents { group: GroupId(group), ..all.clone() };
        disk.sync(write_manifest(&owner(), slot, &other)).unwrap();
    }
    disk.put("node.id", b"");
    let groups = BTreeSet::from([GROUP, GroupId(GROUP.0 + 1), GroupId(99)]);
    let ops = forget(&disk.list().unwrap(), &groups);
    let counts: Vec<usize> = ops.iter().map(removed).collect();
    assert_eq!(counts, [2, 2], "expected two manifests, then two chunks");
    ops.into_iter().for_each(|op| disk.sync(op).unwrap());
    let left: Vec<String> = disk.list().unwrap().into_iter().map(|(name, _)| name).collect();
    assert_eq!(left, ["node.id".into(), manifest_name(GroupId(GROUP.0 * 10), Slot::B)]);
}

/// Regression test: a crash between removing the manifests and the chunks leaked the chunks
/// permanently, which wasted gigabytes for shards that had moved away.
#[test]
fn orphaned_chunks_of_a_shard_are_removed_at_the_next_start() {
    let mut disk = MemoryDisk::new();
    let all = store(&mut disk, 7, &[1, 2]);
    let shard = GroupId(5);
    for chunk in &all.chunks {
        let write = slot_files(&owner(), shard, Slot::A).write_chunk(chunk.id, &plain(1));
        disk.sync(write).unwrap();
    }
    let other = Contents { group: shard, ..all.clone() };
    disk.sync(write_manifest(&owner(), Slot::A, &other)).unwrap();
    let first = forget(&disk.list().unwrap(), &BTreeSet::from([shard])).remove(0);
    disk.sync(first).unwrap();
    assert_eq!(disk.groups_with_checkpoints(), BTreeSet::from([GROUP, shard]));
    assert_eq!(only(&mut disk), [good(all)]);
    assert_eq!(disk.groups_with_checkpoints(), BTreeSet::from([GROUP]));
}

fn removed(op: &DiskOp) -> usize {
    if let DiskOp::Remove { files } = op { files.len() } else { 0 }
}

/// Simulates a power loss at every step of writing a checkpoint. The new checkpoint must be either
/// complete or absent.
#[test]
fn a_crash_leaves_the_old_checkpoint_or_the_new_one() {
    let mut before = MemoryDisk::new();
    let old = store(&mut before, 7, &[1, 2]);
    let mut ops: Vec<DiskOp> = [2, 3, 4]
        .map(|at| {
            slot_files(&owner(), GROUP, Slot::B).write_chunk(content_id(&plain(at)), &plain(at))
        })
        .into();
    let new = contents(8, &[2, 3, 4]);
    ops.push(write_manifest(&owner(), Slot::B, &new));
    for crashed in 0..ops.len() {
        for prng in 0..8 {
            let mut disk = before.clone();
            for op in &ops[..crashed] {
                disk.sync(op.clone()).unwrap();
            }
            disk.begin(ops[crashed].clone());
            disk.crash(&mut Prng::new(prng));
            let found = only(&mut disk);
            let flipped = crashed + 1 == ops.len() && found.len() == 2;
            let expected = if flipped { vec![new.clone(), old.clone()] } else { vec![old.clone()] };
            assert_eq!(found, expected.into_iter().map(good).collect::<Vec<_>>());
        }
    }
}

#[test]
fn random_bytes_are_never_accepted_as_a_chunk_or_manifest() {
    let mut prng = Prng::new(3);
    for _ in 0..2000 {
        let mut bytes: Vec<u8> = (0..prng.below(300)).map(|_| prng.next() as u8).collect();
        let chunk = Chunk { id: ChunkId([0; 32]), bytes: prng.below(300) as u32 };
        if prng.chance(1, 2) && bytes.len() > CHUNK_HEAD_BYTES {
            let (_, head) =
                file_of(slot_files(&owner(), GROUP, Slot::A).write_chunk(chunk.id, &Bytes::new()));
            bytes[..60].copy_from_slice(&head[..60]);
            let crc = crc32c(&bytes[..60]).to_le_bytes();
            bytes[60..64].copy_from_slice(&crc);
        }
        assert!(
            slot_files(&owner(), GROUP, Slot::A).open_chunk(&chunk, &bytes.clone().into()).is_err()
        );
        let mut disk = MemoryDisk::new();
        let crc = crc32c(&bytes).to_le_bytes();
        bytes.extend_from_slice(&crc);
        disk.put(&manifest_name(GROUP, Slot::A), &bytes);
        let found = find(&mut disk, &owner(), &Default::default());
        assert!(
            !matches!(&found, Ok(all) if matches!(all[&GROUP][0], FoundCheckpoint::Good { .. }))
        );
    }
}
