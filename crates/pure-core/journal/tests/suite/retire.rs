//! Tests the retirement of segments that are covered by checkpoints. Votes must survive, and stale
//! records in recycled files must never be replayed.

use crate::kit::{choose_mutant, drain, entry, maintenance, restore, vote};
use base::{Ballot, GroupId, Incarnation, Index, Lsn, NodeId, Time};
use bytes::Bytes;
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use journal::record::Record;
use journal::recover::{RecoverError, Recovered, recover};
use journal::segment::{self, HEAD_BYTES};
use journal::wal::{Options, Wal};
use std::collections::BTreeMap;

const ONE: GroupId = GroupId(1);
const TWO: GroupId = GroupId(2);
const FLOOR: &str = "wal-0.floor";

fn options() -> Options {
    Options { segment_bytes: 8 << 10, must_exist: true, ..crate::kit::options() }
}

fn start(disk: &mut MemoryDisk) -> Recovered {
    recover(disk, &options(), &BTreeMap::new()).unwrap()
}

fn begin(disk: &mut MemoryDisk) -> Wal {
    let options = Options { must_exist: false, ..options() };
    recover(disk, &options, &BTreeMap::new()).unwrap().wal
}

/// Writes the entries `from` to `to` of group 1, three per segment.
fn write(wal: &mut Wal, disk: &mut MemoryDisk, from: u64, to: u64) {
    for index in from..=to {
        wal.append(entry(1, index, false, &[index as u8; 1200]));
        drain(wal, disk, Time(1));
    }
}

fn segments(disk: &mut MemoryDisk) -> Vec<u64> {
    let files = disk.list().unwrap();
    files.iter().filter_map(|(name, _)| segment::number_of(0, name)).collect()
}

/// Builds a log whose first segments have been retired, so that it starts at segment 4.
fn retired() -> (MemoryDisk, Wal) {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    wal.append(vote(2, 7));
    write(&mut wal, &mut disk, 1, 11);
    wal.release(ONE, Index(9));
    drain(&mut wal, &mut disk, Time(u64::MAX));
    (disk, wal)
}

#[test]
fn checkpointed_segments_are_deleted_and_votes_are_kept() {
    let (mut disk, wal) = retired();
    assert!(disk.content(FLOOR).is_some());
    let stored = wal.stored_bytes();
    let found = start(&mut disk);
    let one = &found.groups[&ONE];
    let two = &found.groups[&TWO];
    assert!(found.report.log_start > 2, "{:?}", found.report);
    assert_eq!(stored, found.report.segments * (8 << 10));
    assert_eq!(one.first(), Some(one.released.next()));
    assert!(one.released <= Index(9) && one.entries.contains_key(&Index(10)));
    assert_eq!(two.vote, Some((Ballot::new(7, NodeId(3)), Bytes::from("vote 7"))));
    assert_eq!((two.entries.len(), two.released), (0, Index(0)));
    assert_eq!(found.wal.last_lsn(), wal.last_lsn(), "LSNs should continue after a restart");
}

/// After a checkpoint from another node is installed, the entry at its index is the only evidence
/// that the later entries are invalid, until the restore record is durable.
#[test]
fn log_start_advances_only_after_the_restore_record_is_durable() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    write(&mut wal, &mut disk, 1, 11);
    wal.append(restore(1, 9, false));
    wal.release_when_durable(ONE, Index(9));
    maintenance(&mut wal, &mut disk);
    assert_eq!(disk.content(FLOOR), None, "the restore record is not durable yet");
    drain(&mut wal, &mut disk, Time(1));
    assert!(disk.content(FLOOR).is_some());
}

/// A second checkpoint at the same index can be written before the restore record is durable.
#[test]
fn no_release_discards_the_entry_at_an_installed_checkpoint_before_the_restore_record_is_durable() {
    for index in 1..11 {
        let mut disk = MemoryDisk::new();
        let mut wal = begin(&mut disk);
        write(&mut wal, &mut disk, 1, 11);
        wal.append(restore(1, index, false));
        wal.release_when_durable(ONE, Index(index));
        wal.release(ONE, Index(index));
        maintenance(&mut wal, &mut disk);
        assert!(start(&mut disk).groups[&ONE].entries.contains_key(&Index(index)), "{index}");
    }
}

/// The node falls back to the earlier checkpoint if the later one is damaged.
#[test]
fn a_second_install_keeps_the_entry_at_the_first_until_its_restore_record_is_durable() {
    for index in 1..11 {
        let mut disk = MemoryDisk::new();
        let mut wal = begin(&mut disk);
        write(&mut wal, &mut disk, 1, 11);
        wal.append(restore(1, index, false));
        wal.release_when_durable(ONE, Index(index));
        wal.release(ONE, Index(index));
        wal.append(restore(1, 20, false));
        wal.release_when_durable(ONE, Index(20));
        maintenance(&mut wal, &mut disk);
        assert!(
            start(&mut disk.clone()).groups[&ONE].entries.contains_key(&Index(index)),
            "{index}"
        );
        drain(&mut wal, &mut disk, Time(1));
        assert!(disk.content(FLOOR).is_some());
    }
}

#[test]
fn one_unreleased_group_blocks_segment_deletion() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    wal.append(entry(2, 1, false, b"idle"));
    write(&mut wal, &mut disk, 1, 11);
    wal.release(ONE, Index(11));
    drain(&mut wal, &mut disk, Time(1));
    assert_eq!(disk.content(FLOOR), None);
    wal.release(TWO, Index(1));
    drain(&mut wal, &mut disk, Time(1));
    assert!(start(&mut disk).report.log_start > 2);
}

/// Regression test: a shard installed a checkpoint and then moved away. After a restart, its
/// entries below that checkpoint prevented the log from ever retiring a segment.
#[test]
fn entries_below_a_restore_do_not_block_segment_deletion_after_restart() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    wal.append(entry(2, 1, false, b"below the checkpoint"));
    wal.append(restore(2, 9, true));
    write(&mut wal, &mut disk, 1, 11);
    let found = start(&mut disk);
    assert!(found.groups[&TWO].entries.is_empty());
    let mut wal = found.wal;
    wal.release_held(TWO);
    wal.release(ONE, Index(11));
    write(&mut wal, &mut disk, 12, 12);
    assert!(start(&mut disk).report.log_start > 2);
}

/// Regression test: a node restarted while it was recreating a shard that it had held before. The
/// log then discarded the new replica's entries.
#[test]
fn earlier_incarnation_does_not_release_entries_of_a_later_one() {
    let of_new_replica = |record| Record { incarnation: Incarnation(2), ..record };
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    wal.append(entry(2, 7, false, b"earlier"));
    write(&mut wal, &mut disk, 1, 11);
    wal.append(of_new_replica(restore(2, 0, false)));
    drain(&mut wal, &mut disk, Time(1));

    let mut wal = start(&mut disk).wal;
    wal.release_held(TWO);
    wal.append(of_new_replica(entry(2, 1, false, b"later")));
    write(&mut wal, &mut disk, 12, 30);
    wal.release(ONE, Index(30));
    write(&mut wal, &mut disk, 31, 31);
    assert_eq!(start(&mut disk).groups[&TWO].entries.len(), 1);
}

/// Otherwise, their votes would be kept forever, and their entries would prevent segments from
/// being retired.
#[test]
fn a_log_start_leaves_out_deleted_groups() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    for group in 2..200 {
        wal.append(vote(group, 7));
    }
    write(&mut wal, &mut disk, 1, 11);
    wal.release(ONE, Index(11));
    drain(&mut wal, &mut disk, Time(1));
    let found = start(&mut disk);
    assert_eq!(found.groups.len(), 199, "the groups have not been deleted yet");
    let mut wal = found.wal;
    wal.append(entry(2, 1, false, b"never released"));
    (2..200).for_each(|group| wal.delete(GroupId(group)));
    write(&mut wal, &mut disk, 12, 20);
    wal.release(ONE, Index(20));
    drain(&mut wal, &mut disk, Time(1));
    let found = start(&mut disk);
    assert!(found.groups.keys().eq([&ONE]), "{:?}", found.groups.keys());
}

/// Regression test: the floor file used to have a size limit. After 20,000 shards had been created
/// and deleted, all nodes of a cluster hit the limit at the same time, and again on every restart.
#[test]
#[ignore = "long"]
fn log_start_handles_250_000_groups_and_shrinks_after_their_deletion() {
    const GROUPS: u64 = 250_000;
    let options = Options { segment_bytes: 1 << 20, must_exist: false, ..options() };
    let mut disk = MemoryDisk::new();
    let mut wal = recover(&mut disk, &options, &BTreeMap::new()).unwrap().wal;
    let fill = |wal: &mut Wal, disk: &mut MemoryDisk, index| {
        wal.append(entry(1, index, false, &vec![1; 1 << 20]));
        wal.release(ONE, Index(index));
        drain(wal, disk, Time(1));
    };
    (2..GROUPS).for_each(|group| _ = wal.append(vote(group, 7)));
    (1..4).for_each(|index| fill(&mut wal, &mut disk, index));
    assert!(disk.content(FLOOR).unwrap().len() > base::limits::DISK_FILE_BYTES_MAX);
    let found = recover(&mut disk, &options, &BTreeMap::new()).unwrap();
    assert_eq!(found.groups.len() as u64, GROUPS - 1);
    let mut wal = found.wal;
    (2..GROUPS).for_each(|group| wal.delete(GroupId(group)));
    (4..7).for_each(|index| fill(&mut wal, &mut disk, index));
    assert!(disk.content(FLOOR).unwrap().len() < 200);
    recover(&mut disk, &options, &BTreeMap::new()).unwrap();
}

/// Entries that are invalidated by a newer segment do not need to be kept. However, the
/// invalidating record must be durable, so it only counts once its segment is closed.
#[test]
fn superseded_entries_do_not_block_segment_deletion() {
    for last in [restore(1, 20, false), entry(1, 1, true, b"cut"), {
        Record { incarnation: Incarnation(2), ..entry(1, 1, false, b"new life") }
    }] {
        let mut disk = MemoryDisk::new();
        let mut wal = begin(&mut disk);
        write(&mut wal, &mut disk, 1, 9);
        wal.append(last.clone());
        drain(&mut wal, &mut disk, Time(1));
        assert_eq!(disk.content(FLOOR), None, "{last:?}");
        for index in 2..6 {
            let incarnation = last.incarnation;
            wal.append(Record { incarnation, ..entry(1, 20 + index, false, &[1; 1800]) });
        }
        drain(&mut wal, &mut disk, Time(1));
        assert!(start(&mut disk).report.log_start > 2, "{last:?}");
    }
}

#[test]
fn base_position_of_a_group_survives_segment_deletion() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    wal.append(restore(2, 40, false));
    write(&mut wal, &mut disk, 1, 11);
    wal.release(ONE, Index(11));
    drain(&mut wal, &mut disk, Time(1));
    let found = start(&mut disk);
    assert!(found.report.log_start > 2);
    assert_eq!(found.groups[&TWO].base, Some((Index(40), Ballot::new(5, NodeId(3)))));
}

#[test]
fn restore_record_sets_the_base_and_keeps_or_discards_later_entries() {
    for (keep, left) in [(true, vec![Index(4), Index(5)]), (false, vec![Index(5)])] {
        let mut disk = MemoryDisk::new();
        let mut wal = begin(&mut disk);
        (1..=4).for_each(|index| _ = wal.append(entry(1, index, false, b"old")));
        wal.append(restore(1, 3, keep));
        wal.append(entry(1, 5, false, b"new"));
        drain(&mut wal, &mut disk, Time(1));
        let found = start(&mut disk);
        let one = &found.groups[&ONE];
        assert_eq!(one.entries.keys().copied().collect::<Vec<_>>(), left);
        assert_eq!(one.base, Some((Index(3), Ballot::new(5, NodeId(3)))));
    }
}

#[test]
fn restore_record_that_keeps_the_log_keeps_the_older_segments() {
    choose_mutant();
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    (1..=4).for_each(|index| _ = wal.append(entry(2, index, false, b"old")));
    write(&mut wal, &mut disk, 1, 11);
    wal.append(restore(2, 3, true));
    write(&mut wal, &mut disk, 12, 22);
    wal.release(TWO, Index(3));
    wal.release(ONE, Index(22));
    drain(&mut wal, &mut disk, Time(1));
    assert!(start(&mut disk).groups[&TWO].entries.contains_key(&Index(4)));
}

#[test]
fn recovery_omits_entries_below_the_checkpoint() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    write(&mut wal, &mut disk, 3, 9);
    let held = BTreeMap::from([(ONE, Index(6))]);
    let found = recover(&mut disk, &options(), &held).unwrap();
    let one = &found.groups[&ONE];
    assert_eq!((one.below, one.first()), (Some((Index(3), Index(5))), Some(Index(3))));
    assert!(one.entries.keys().copied().eq((6..=9).map(Index)));
    let held = BTreeMap::from([(ONE, Index(20))]);
    let found = recover(&mut disk, &options(), &held).unwrap();
    assert_eq!(found.groups[&ONE].below, Some((Index(3), Index(9))));
    assert!(found.groups[&ONE].entries.is_empty());
}

/// One retired file is kept for use as the next segment and the others are removed, so the
/// directory stops growing.
#[test]
fn retired_segment_files_are_recycled() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    let mut reused = 0;
    for index in 1..=60 {
        wal.append(entry(1, index, false, &[index as u8; 1200]));
        while let Some(op) = wal.next_op(Time(1)) {
            wal.on_done(Time(1), disk.perform(op)).unwrap();
        }
        wal.release(ONE, Index(index - 1));
        loop {
            let ops = maintenance(&mut wal, &mut disk);
            reused += ops.iter().filter(|op| matches!(op, DiskOp::Rename { .. })).count();
            while let Some(op) = wal.next_op(Time(1)) {
                wal.on_done(Time(1), disk.perform(op)).unwrap();
            }
            if ops.is_empty() {
                break;
            }
        }
        assert!(segments(&mut disk).len() <= 4, "{:?}", segments(&mut disk));
    }
    assert!(reused > 10, "{reused}");
    let found = start(&mut disk);
    assert_eq!(found.report.cut_bytes, 0, "a recycled file should not be zeroed");
    assert!(found.groups[&ONE].entries.contains_key(&Index(60)));
    assert_eq!(found.wal.durable(), wal.durable());
}

/// After a restart, the log uses the segment that was already preallocated instead of creating
/// another.
#[test]
fn preallocated_segment_is_reused_after_restart() {
    let (mut disk, _) = retired();
    let before = disk.list().unwrap();
    let mut wal = start(&mut disk).wal;
    while let Some(ops) = wal.next_maintenance() {
        assert!(!ops.iter().any(|op| matches!(op, DiskOp::Create { .. })), "{ops:?}");
        ops.into_iter().for_each(|op| disk.sync(op).unwrap());
        wal.on_maintenance(Ok(()));
    }
    assert!(disk.list().unwrap().len() <= before.len());
}

#[test]
fn corrupt_log_start_fails_recovery_with_its_file_name() {
    let (disk, _) = retired();
    let whole = disk.content(FLOOR).unwrap().to_vec();
    for bit in 0..whole.len() * 8 {
        let mut rotten = disk.clone();
        assert!(rotten.rot(FLOOR, bit as u64 / 8, 1 << (bit % 8)));
        let error = recover(&mut rotten, &options(), &BTreeMap::new()).unwrap_err();
        assert!(matches!(&error, RecoverError::LogStart { file, .. } if file == FLOOR), "{error}");
        assert!(error.to_string().contains(FLOOR));
    }
}

#[test]
fn log_start_of_another_node_is_rejected() {
    let (disk, _) = retired();
    let mut other = options();
    other.owner.node = NodeId(4);
    let error = recover(&mut disk.clone(), &other, &BTreeMap::new()).unwrap_err();
    let RecoverError::Foreign { file, what, .. } = &error else { panic!("{error}") };
    assert_eq!((file.as_str(), *what), (FLOOR, "node id"));
}

#[test]
fn missing_first_segment_or_log_start_is_reported_as_corruption() {
    let (disk, _) = retired();
    let log_start = start(&mut disk.clone()).report.log_start;
    let mut missing = disk.clone();
    missing.sync(DiskOp::remove(segment::file_name(0, log_start))).unwrap();
    let mut headless = disk.clone();
    headless.rot(&segment::file_name(0, log_start), 70, 1);
    for mut rotten in [missing, headless] {
        let error = recover(&mut rotten, &options(), &BTreeMap::new()).unwrap_err();
        let RecoverError::Damage { file, offset, from, .. } = &error else { panic!("{error}") };
        assert_eq!((file, *offset), (&segment::file_name(0, log_start), 0));
        assert!(*from > Lsn(1));
    }
    let mut bare = disk;
    bare.sync(DiskOp::remove(FLOOR)).unwrap();
    let error = recover(&mut bare, &options(), &BTreeMap::new()).unwrap_err();
    assert!(matches!(error, RecoverError::Damage { .. }), "{error}");
}

/// Simulates a power loss after the floor file is written, but before the segments below it are
/// removed.
#[test]
fn segments_below_the_log_start_are_ignored_and_removed() {
    let (disk, _) = retired();
    let log_start = start(&mut disk.clone()).report.log_start;
    let mut disk = disk;
    for number in 1..log_start {
        disk.put(&segment::file_name(0, number), &[number as u8; 5000]);
    }
    let mut wal = start(&mut disk).wal;
    drain(&mut wal, &mut disk, Time(u64::MAX));
    assert!(segments(&mut disk).iter().filter(|number| **number < log_start).count() <= 1);
    start(&mut disk);
}

/// A recycled file that still has its old header is harmless until it contains a record of the new
/// generation. From then on, it indicates that the new header was lost.
#[test]
fn recycled_segment_with_its_old_header_is_reported_as_corruption() {
    let (mut disk, mut wal) = retired();
    let number_in = |file: &[u8]| segment::decode(&file[..HEAD_BYTES]).ok().map(|head| head.number);
    let mut index = 11;
    let (name, old) = loop {
        assert!(index < 10_000, "no segment file was recycled");
        let before: BTreeMap<u64, Vec<u8>> = segments(&mut disk)
            .into_iter()
            .map(|it| (it, disk.content(&segment::file_name(0, it)).unwrap().to_vec()))
            .collect();
        let next = *before.keys().next_back().unwrap();
        let old = before[&next].clone();
        let used = number_in(&old).is_some_and(|number| number != next);
        index += 1;
        write(&mut wal, &mut disk, index, index);
        wal.release(ONE, Index(index - 1));
        let name = segment::file_name(0, next);
        if used && number_in(disk.content(&name).unwrap()) == Some(next) {
            break (name, old);
        }
    };
    let mut content = disk.content(&name).unwrap().to_vec();
    content[..HEAD_BYTES].copy_from_slice(&old[..HEAD_BYTES]);
    let mut rotten = disk.clone();
    rotten.put(&name, &content);
    let error = recover(&mut rotten, &options(), &BTreeMap::new()).unwrap_err();
    assert!(matches!(&error, RecoverError::Damage { file, offset: 0, .. } if *file == name));
}

/// Discards the log of group 1 and restarts it with the same incarnation, as happens when a replica
/// is discarded.
fn discard(wal: &mut Wal, disk: &mut MemoryDisk) {
    wal.append(Record { incarnation: Incarnation(0), ..vote(1, 7) });
    wal.append(vote(1, 7));
    drain(wal, disk, Time(1));
}

/// Fills several segments with entries of group 2, and releases them.
fn roll_segments(wal: &mut Wal, disk: &mut MemoryDisk) {
    for index in 1..=12 {
        wal.append(entry(2, index, false, &[1; 1200]));
        drain(wal, disk, Time(1));
    }
    wal.release(TWO, Index(12));
    drain(wal, disk, Time(u64::MAX));
}

/// Regression test: the floor file kept the old replica's released index, so the new, empty replica
/// appeared to have lost entries.
#[test]
fn floor_file_drops_the_old_state_of_a_recreated_replica() {
    let (mut disk, mut wal) = retired();
    discard(&mut wal, &mut disk);
    let last_segment_of_discard = segments(&mut disk).into_iter().max().unwrap();
    roll_segments(&mut wal, &mut disk);
    let found = start(&mut disk);
    assert!(found.report.log_start >= last_segment_of_discard, "{:?}", found.report);
    let one = &found.groups[&ONE];
    assert_eq!((one.released, one.entries.len()), (Index::ZERO, 0));
    assert!(one.vote.is_some());
}

#[test]
fn release_held_keeps_future_entries_of_a_recreated_replica() {
    let mut disk = MemoryDisk::new();
    let mut wal = begin(&mut disk);
    write(&mut wal, &mut disk, 1, 11);
    discard(&mut wal, &mut disk);
    wal.release_held(ONE);
    write(&mut wal, &mut disk, 1, 2);
    roll_segments(&mut wal, &mut disk);
    assert_eq!(start(&mut disk).groups[&ONE].entries.len(), 2);
}
