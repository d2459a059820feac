//! Tests that the in-memory disk behaves like a real one.

use super::*;
use alloc::vec;

/// Runs random sequences of operations, completions and crashes.
#[test]
fn visible_and_durable_state_agree_after_a_crash_or_reopen() {
    for seed in 0..200 {
        let mut prng = Prng::new(seed);
        let mut disk = MemoryDisk::new();
        let mut out: Vec<OpId> = Vec::new();
        for _ in 0..60 {
            let file = String::from(*prng.pick(&["a", "b"]).unwrap());
            let bytes = Bytes::from(vec![prng.below(256) as u8; prng.below(900) as usize]);
            let op = match prng.below(5) {
                0 => DiskOp::Create { file, size: prng.below(2048), prewritten: true },
                1 => DiskOp::Replace { file, content: bytes },
                2 => DiskOp::Write { file, offset: prng.below(900), parts: vec![bytes] },
                3 => DiskOp::remove(file),
                _ => DiskOp::Rename { from: file, to: "b".into() },
            };
            out.push(disk.begin(op));
            while !out.is_empty() && prng.chance(1, 2) {
                drop(disk.finish(out.remove(0)));
            }
            if prng.chance(1, 20) {
                out.clear();
                disk.crash(&mut prng);
                assert_eq!(plain(&disk.seen), plain(&disk.stable), "seed {seed}");
            }
        }
        disk.reopen();
        assert_eq!(plain(&disk.seen), plain(&disk.stable), "seed {seed}");
    }
}

fn plain(files: &FileMap) -> Vec<(&String, &[u8])> {
    files.iter().map(|(name, content)| (name, content.bytes())).collect()
}

fn write_op(offset: u64, bytes: &[u8]) -> DiskOp {
    let parts = vec![Bytes::copy_from_slice(bytes)];
    DiskOp::Write { file: "a".into(), offset, parts }
}

fn disk() -> MemoryDisk {
    let mut disk = MemoryDisk::new();
    let create = DiskOp::Create { file: "a".into(), size: 2048, prewritten: true };
    assert_eq!(disk.perform(create), DiskDone::Synced);
    disk
}

#[test]
fn unsynced_write_is_visible_and_may_be_lost_in_a_crash() {
    let mut disk = disk();
    let op_id = disk.begin(write_op(100, &[1; 1000]));
    assert_eq!(disk.content("a").unwrap()[100..1100], [1; 1000]);
    disk.crash_with(&mut |op, sector| {
        assert_eq!(op, 0);
        [SectorFate::Kept, SectorFate::Lost, SectorFate::Zeroed][sector as usize]
    });
    assert_eq!(disk.content("a").unwrap()[100..512], [1; 412]);
    assert_eq!(disk.content("a").unwrap()[512..], [0; 1536]);
    assert!(matches!(disk.finish(op_id), DiskDone::Failed(_)));
}

#[test]
fn completed_write_makes_earlier_writes_to_the_file_durable() {
    let mut disk = disk();
    disk.begin(write_op(0, &[1; 8]));
    let second = disk.begin(write_op(8, &[2; 8]));
    disk.begin(write_op(16, &[3; 8]));
    assert_eq!(disk.finish(second), DiskDone::Synced);
    assert_eq!(disk.unsynced().count(), 1);
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    let content = disk.content("a").unwrap();
    assert_eq!(content[..24], [[1; 8], [2; 8], [0; 8]].concat());
}

#[test]
fn empty_write_syncs_pending_writes() {
    let mut disk = disk();
    disk.begin(write_op(0, &[1; 8]));
    let sync = DiskOp::Write { file: "a".into(), offset: 0, parts: Vec::new() };
    assert_eq!(disk.perform(sync), DiskDone::Synced);
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!(disk.content("a").unwrap()[..8], [1; 8]);
}

#[test]
fn failed_write_may_be_lost_in_a_crash() {
    let mut disk = disk();
    let op_id = disk.begin(write_op(0, &[1; 8]));
    let DiskDone::Failed(error) = disk.fail(op_id, "EIO") else { panic!("not failed") };
    assert_eq!(error.to_string(), "write a: EIO");
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!(disk.content("a").unwrap()[..8], [0; 8]);
}

#[test]
fn a_small_file_is_replaced_whole_or_not_at_all() {
    let mut disk = MemoryDisk::new();
    let replace =
        |content: &'static str| DiskOp::Replace { file: "b".into(), content: content.into() };
    disk.perform(replace("old"));
    for (fate, left) in
        [(SectorFate::Lost, "old"), (SectorFate::Zeroed, "old"), (SectorFate::Kept, "new")]
    {
        let mut disk = disk.clone();
        disk.begin(replace("new"));
        disk.crash_with(&mut |_, _| fate);
        assert_eq!(disk.content("b").unwrap(), left.as_bytes());
    }
}

#[test]
fn rename_and_remove_are_atomic_in_a_crash() {
    let rename = || DiskOp::Rename { from: "a".into(), to: "b".into() };
    let remove = || DiskOp::remove("a");
    let names = |disk: &mut MemoryDisk| {
        let files = disk.list().unwrap();
        files.into_iter().map(|(name, _)| name).collect::<Vec<_>>()
    };
    let crashed = |op: DiskOp, fate: SectorFate| {
        let mut disk = disk();
        disk.begin(op);
        disk.crash_with(&mut |_, _| fate);
        names(&mut disk)
    };
    assert_eq!(crashed(rename(), SectorFate::Lost), ["a"]);
    assert_eq!(crashed(rename(), SectorFate::Kept), ["b"]);
    assert_eq!(crashed(remove(), SectorFate::Zeroed), ["a"]);
    assert!(crashed(remove(), SectorFate::Kept).is_empty());

    let mut disk = disk();
    disk.put("b", b"old");
    assert_eq!(disk.perform(rename()), DiskDone::Synced);
    assert_eq!(disk.content("b").map(<[u8]>::len), Some(2048));
    assert!(
        matches!(disk.perform(rename()), DiskDone::Failed(_)),
        "the source file no longer exists"
    );
    assert_eq!(disk.perform(remove()), DiskDone::Synced, "removing a missing file should succeed");
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!(names(&mut disk), ["b"]);
}

#[test]
fn crash_during_a_multi_file_remove_may_leave_some_files() {
    let mut disk = disk();
    disk.put("b", b"");
    disk.put("c", b"");
    let remove = || DiskOp::Remove { files: vec!["a".into(), "b".into(), "c".into()] };
    let mut crashed = disk.clone();
    crashed.begin(remove());
    crashed.crash_with(&mut |_, file| if file == 1 { SectorFate::Lost } else { SectorFate::Kept });
    assert_eq!(crashed.list().unwrap().len(), 1);
    assert!(crashed.content("b").is_some());
    assert_eq!(disk.perform(remove()), DiskDone::Synced);
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!(disk.list(), Ok(Vec::new()));
}

/// Completing an operation on one file does not make operations on other files durable.
#[test]
fn operations_on_different_files_complete_in_any_order() {
    let mut disk = disk();
    let write = disk.begin(write_op(0, &[1; 8]));
    let replace = DiskOp::Replace { file: "b".into(), content: "new".into() };
    let replace = disk.begin(replace);
    let remove = disk.begin(DiskOp::remove("c"));
    assert_eq!(disk.finish(remove), DiskDone::Synced);
    assert_eq!(disk.finish(replace), DiskDone::Synced);
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!(disk.content("a").unwrap()[..8], [0; 8]);
    assert_eq!(disk.content("b").unwrap(), b"new");
    assert!(matches!(disk.finish(write), DiskDone::Failed(_)));
}

#[test]
fn reopen_makes_visible_state_durable() {
    let mut disk = disk();
    disk.begin(write_op(0, &[1; 8]));
    disk.begin(DiskOp::Rename { from: "a".into(), to: "b".into() });
    disk.reopen();
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!((disk.content("a"), disk.content("b").unwrap()[0]), (None, 1));
}

#[test]
fn reads_stop_at_end_of_file_and_writes_to_a_missing_file_fail() {
    let mut disk = disk();
    let read = |file: &str, offset| DiskOp::Read { file: file.into(), offset, length: 100 };
    assert_eq!(disk.perform(read("a", 2000)), DiskDone::Read(Bytes::from(vec![0; 48])));
    assert_eq!(disk.perform(read("a", 5000)), DiskDone::Read(Bytes::new()));
    assert_eq!(disk.perform(read("c", 0)), DiskDone::Read(Bytes::new()));
    let lost = DiskOp::Write { file: "c".into(), offset: 0, parts: Vec::new() };
    assert!(matches!(disk.perform(lost), DiskDone::Failed(_)));
    assert_eq!(disk.perform(DiskOp::LIST), DiskDone::Listed(vec![("a".into(), 2048)]));
}

#[test]
fn crash_reports_lost_and_torn_writes() {
    let losses = |seed| {
        let mut disk = disk();
        disk.begin(write_op(0, &[1; 2048]));
        let losses = disk.crash(&mut Prng::new(seed));
        let left = disk.content("a").unwrap().iter().filter(|byte| **byte == 1).count();
        assert_eq!(losses.torn, u64::from(left > 0 && left < 2048));
        assert_eq!(losses.lost, u64::from(left == 0));
        losses
    };
    assert!((0..40).any(|seed| losses(seed).lost > 0) && (0..40).any(|seed| losses(seed).torn > 0));
}

#[test]
fn misdirected_write_replaces_a_file_with_another_files_content() {
    let mut disk = disk();
    disk.put("b", b"other");
    assert!(disk.misplace("b", "a") && !disk.misplace("b", "a") && !disk.misplace("c", "a"));
    disk.crash_with(&mut |_, _| SectorFate::Lost);
    assert_eq!(disk.content("a").unwrap(), b"other");
}

/// The same seed always gives the same outcome, and different seeds give a variety of outcomes.
#[test]
fn crash_outcome_is_determined_by_the_seed() {
    let crash = |seed| {
        let mut disk = disk();
        disk.begin(write_op(0, &[1; 2048]));
        disk.crash(&mut Prng::new(seed));
        disk.content("a").unwrap().to_vec()
    };
    let ends: std::collections::BTreeSet<_> = (0..40).map(crash).collect();
    assert!(ends.len() > 8, "{}", ends.len());
    assert_eq!(crash(3), crash(3));
}
