//! Tests the log through its public API: appending, writing, recovering and appending again.

use crate::kit::{again, cut, drain, entry, maintenance, options, slot, vote};
use base::{Ballot, GroupId, Incarnation, Index, Lsn, NodeId, Time};
use bytes::Bytes;
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use journal::memory::MemoryDisk;
use journal::record::{Record, RecordKind};
use journal::recover::{RecoverError, Recovered, recover};
use journal::wal::Options;
use std::collections::BTreeMap;
use std::time::Duration;

fn start(disk: &mut MemoryDisk) -> Recovered {
    recover(disk, &options(), &BTreeMap::new()).unwrap()
}

#[test]
fn appended_records_are_recovered() {
    let mut disk = MemoryDisk::new();
    let Recovered { mut wal, groups, report } = start(&mut disk);
    assert!(groups.is_empty() && report.fresh);
    assert_eq!(wal.append(entry(1, 1, false, b"one")), Lsn(1));
    assert_eq!(wal.append(entry(1, 2, false, b"two")), Lsn(2));
    assert_eq!(wal.append(vote(1, 9)), Lsn(3));
    assert_eq!(wal.append(entry(2, 4, false, &[9; 3000])), Lsn(4));
    assert_eq!(wal.append(entry(1, 2, true, b"other two")), Lsn(5));
    assert_eq!(wal.durable(), Lsn(0));
    assert_eq!(
        drain(&mut wal, &mut disk, Time(1)).len(),
        1,
        "all records should be batched into one write"
    );
    assert_eq!((wal.durable(), wal.pending_bytes()), (Lsn(5), 0));

    let Recovered { wal, groups, report } = start(&mut disk);
    assert_eq!((wal.last_lsn(), wal.durable(), report.records), (Lsn(5), Lsn(5), 5));
    let one = &groups[&GroupId(1)];
    assert_eq!(one.vote, Some((Ballot::new(9, NodeId(3)), Bytes::from("vote 9"))));
    let bodies: Vec<_> = one.entries.values().map(|entry| &entry.body[..]).collect();
    assert_eq!(bodies, [&b"one"[..], b"other two"]);
    assert_eq!(one.entries[&Index(2)].lsn, Lsn(5));
    assert_eq!(groups[&GroupId(2)].entries[&Index(4)].body, vec![9; 3000]);
}

/// A truncation record removes entries without adding any. Entries written at those indexes
/// afterwards are valid, even across segment rollovers and restarts.
#[test]
fn truncation_record_shortens_the_recovered_log() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    for index in 1..=5 {
        wal.append(entry(1, index, false, &[index as u8; 5000]));
    }
    wal.append(cut(1, 3));
    drain(&mut wal, &mut disk, Time(1));
    let indexes = |disk: &mut MemoryDisk| {
        let groups = start(disk).groups;
        groups[&GroupId(1)].entries.iter().map(|(index, it)| (index.0, it.body[0])).collect()
    };
    let found: Vec<(u64, u8)> = indexes(&mut disk);
    assert_eq!(found, [(1, 1), (2, 2)]);
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 3, false, b"new"));
    drain(&mut wal, &mut disk, Time(1));
    assert_eq!(indexes(&mut disk), [(1, 1), (2, 2), (3, b'n')]);
}

/// In a log that is written in order, the same write would truncate entries 3 and 4.
#[test]
fn slot_record_overwrites_one_index_and_keeps_higher_ones() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    for (index, round, body) in [(1, 4, "a"), (4, 4, "d"), (3, 4, "c"), (2, 4, "b"), (2, 6, "x")] {
        wal.append(slot(1, index, round, index.saturating_sub(2), body.as_bytes()));
    }
    wal.append(slot(1, 7, 6, 0, b"far away"));
    drain(&mut wal, &mut disk, Time(1));
    let groups = start(&mut disk).groups;
    let group = &groups[&GroupId(1)];
    let found = group.entries.iter().map(|(index, it)| (index.0, it.accepted.round, &it.body[..]));
    let expected: [(u64, u64, &[u8]); 5] =
        [(1, 4, b"a"), (2, 6, b"x"), (3, 4, b"c"), (4, 4, b"d"), (7, 6, b"far away")];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    assert!(
        group.entries.values().all(|it| it.ballot.round == 4),
        "all values were first proposed in round 4"
    );
    assert_eq!(
        group.committed,
        Index(2),
        "the commit index should come from the record for slot 4"
    );
}

/// The entries are not rewritten. A later record for the same slot overrides the ballot again.
#[test]
fn reaccept_record_updates_the_ballot_of_a_slot_range() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    for index in 1..=4 {
        wal.append(slot(1, index, 4, 0, b"once"));
    }
    wal.append(again(1, 2, 4, 7, 1));
    wal.append(slot(1, 4, 9, 0, b"new"));
    drain(&mut wal, &mut disk, Time(1));
    let groups = start(&mut disk).groups;
    let group = &groups[&GroupId(1)];
    let found = group.entries.values().map(|it| (it.accepted.round, it.ballot.round, &it.body[..]));
    let expected: [(u64, u64, &[u8]); 4] =
        [(4, 4, b"once"), (7, 4, b"once"), (7, 4, b"once"), (9, 4, b"new")];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    assert_eq!(group.committed, Index(1));
}

#[test]
fn conflicting_entry_truncates_later_entries_of_its_group_only() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    for index in 1..=5 {
        wal.append(entry(1, index, false, b"old"));
        wal.append(entry(2, index, false, b"other group"));
    }
    wal.append(entry(1, 3, true, b"new"));
    drain(&mut wal, &mut disk, Time(1));
    let groups = start(&mut disk).groups;
    assert_eq!(groups[&GroupId(1)].entries.len(), 3);
    assert_eq!(groups[&GroupId(1)].entries[&Index(3)].body, "new");
    assert_eq!(groups[&GroupId(2)].entries.len(), 5);
}

#[test]
fn new_incarnation_discards_the_entries_and_vote_of_the_old_one() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"old"));
    wal.append(vote(1, 4));
    wal.append(Record { incarnation: Incarnation(2), ..entry(1, 9, false, b"new") });
    drain(&mut wal, &mut disk, Time(1));
    let groups = start(&mut disk).groups;
    let one = &groups[&GroupId(1)];
    assert_eq!((one.incarnation, one.entries.len(), &one.vote), (Incarnation(2), 1, &None));
}

#[test]
fn entries_survive_segment_rollovers_and_restarts() {
    let mut disk = MemoryDisk::new();
    let mut index = 0;
    for life in 0..6 {
        let Recovered { mut wal, groups, .. } = start(&mut disk);
        assert_eq!(groups.get(&GroupId(1)).map_or(0, |group| group.entries.len()), index);
        for _ in 0..20 {
            index += 1;
            wal.append(entry(1, index as u64, false, &vec![life; 40 * index]));
        }
        drain(&mut wal, &mut disk, Time(1));
    }
    let found = start(&mut disk);
    assert!(found.report.segments > 10, "{:?}", found.report);
    let bodies = found.groups[&GroupId(1)].entries.iter();
    assert!(bodies.clone().count() == 120);
    assert!(bodies.into_iter().all(|(at, entry)| entry.body.len() == 40 * at.0 as usize));
}

#[test]
fn record_larger_than_a_segment_is_recovered_intact() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    let large = vec![7; base::limits::ENTRY_BYTES_MAX];
    wal.append(entry(1, 1, false, b"small"));
    wal.append(entry(1, 2, false, &large));
    wal.append(entry(1, 3, false, b"small"));
    let ops = drain(&mut wal, &mut disk, Time(1));
    let sizes: Vec<usize> = ops.iter().map(bytes_of).collect();
    // The writes are: a small record, a segment header, the large record, a segment header and a
    // small record.
    assert_eq!(sizes, [120, 4096, large.len() + 112, 4096, 120]);
    let found = start(&mut disk);
    assert_eq!(found.groups[&GroupId(1)].entries[&Index(2)].body, large);
    assert_eq!(found.wal.durable(), Lsn(3));
}

/// On a disk with slow syncs, the backlog is written with as few syncs as possible.
#[test]
fn pending_records_are_batched_up_to_the_operation_size_limit() {
    let mut disk = MemoryDisk::new();
    let options = Options { segment_bytes: 64 << 20, ..options() };
    let mut wal = recover(&mut disk, &options, &BTreeMap::new()).expect("an empty disk").wal;
    let large = vec![7; base::limits::REQUEST_BYTES];
    for index in 1..=9 {
        wal.append(entry(1, index, false, &large));
    }
    let sizes: Vec<usize> = drain(&mut wal, &mut disk, Time(1)).iter().map(bytes_of).collect();
    let fit = base::limits::DISK_OP_BYTES_MAX / (large.len() + 112);
    assert_eq!(sizes, [fit * (large.len() + 112), (9 - fit) * (large.len() + 112)]);
}

/// Simulates a process that is killed in the middle of a write.
#[test]
fn partially_written_large_record_is_discarded_as_a_torn_write() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"small"));
    drain(&mut wal, &mut disk, Time(1));
    wal.append(entry(1, 2, false, &vec![7; base::limits::ENTRY_BYTES_MAX]));
    loop {
        let Some(op) = wal.next_op(Time(1)) else {
            assert_eq!(maintenance(&mut wal, &mut disk).len(), 1);
            continue;
        };
        if let DiskOp::Write { file, offset, mut parts } = op.clone()
            && bytes_of(&op) > 4096
        {
            parts.iter_mut().for_each(|part| part.truncate(part.len().div_ceil(2).max(112)));
            disk.sync(DiskOp::Write { file, offset, parts }).expect("room");
            break;
        }
        assert_eq!(wal.on_done(Time(1), disk.perform(op)), Ok(Lsn(1)));
    }
    let Recovered { mut wal, report, .. } = start(&mut disk);
    assert_eq!(wal.last_lsn(), Lsn(1));
    assert!(
        (1..=512).contains(&report.cut_bytes),
        "only the record header should be erased: {report:?}"
    );
    wal.append(entry(1, 2, false, b"other"));
    drain(&mut wal, &mut disk, Time(1));
    let found = start(&mut disk);
    assert_eq!(found.groups[&GroupId(1)].entries[&Index(2)].body, "other");
    assert_eq!(found.report.cut_bytes, 0);
}

fn bytes_of(op: &DiskOp) -> usize {
    match op {
        DiskOp::Write { parts, .. } => parts.iter().map(Bytes::len).sum(),
        _ => 0,
    }
}

#[test]
fn records_appended_during_a_write_form_the_next_write() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"a"));
    let first = wal.next_op(Time(1)).unwrap();
    assert!(wal.is_busy());
    wal.append(entry(1, 2, false, b"b"));
    wal.append(entry(2, 1, false, b"c"));
    assert_eq!(wal.next_op(Time(1)), None);
    assert_eq!(wal.pending_bytes(), 3 * 120);
    assert_eq!(wal.on_done(Time(2), disk.perform(first)), Ok(Lsn(1)));
    let second = wal.next_op(Time(2)).unwrap();
    assert_eq!(bytes_of(&second), 240);
    assert_eq!(wal.on_done(Time(3), disk.perform(second)), Ok(Lsn(3)));
    assert_eq!(wal.next_op(Time(3)), None);
}

#[test]
fn idle_log_writes_exactly_one_watermark() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    assert_eq!(wal.deadline(), None);
    wal.append(entry(1, 1, false, b"a"));
    drain(&mut wal, &mut disk, Time(0));
    let due = Time::ZERO + base::limits::WATERMARK_DELAY;
    assert_eq!(wal.deadline(), Some(due));
    assert_eq!(wal.next_op(Time(due.0 - 1)), None);
    assert_eq!(drain(&mut wal, &mut disk, due).len(), 1);
    assert_eq!((wal.last_lsn(), wal.durable(), wal.deadline()), (Lsn(2), Lsn(2), None));
    assert_eq!(wal.next_op(Time(u64::MAX)), None);
    let found = start(&mut disk);
    assert_eq!((found.report.watermark, found.wal.deadline()), (Lsn(1), None));
}

/// On a slow disk, a follow-up write should not have to wait behind a watermark record.
#[test]
fn watermark_delay_grows_with_sync_latency() {
    let ms = |count| Time::ZERO + Duration::from_millis(count);
    for (sync, watermark) in [(1, 101), (500, 4_500), (60_000, 70_000)] {
        let mut disk = MemoryDisk::new();
        let mut wal = start(&mut disk).wal;
        wal.append(entry(1, 1, false, b"a"));
        let write = wal.next_op(ms(0)).unwrap();
        wal.on_done(ms(sync), disk.perform(write)).unwrap();
        wal.committed(ms(sync), GroupId(1), Incarnation(1), Index(1));
        assert_eq!(wal.deadline(), Some(ms(watermark)), "with a sync latency of {sync} ms");
    }
}

/// The commit index is stored with the group's next entry or with the watermark, so it never needs
/// a sync of its own.
#[test]
fn commit_index_is_persisted_with_the_next_entry_or_watermark() {
    let mut disk = MemoryDisk::new();
    let group = GroupId(1);
    let life = Incarnation(1);
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"a"));
    wal.append(entry(2, 1, false, b"a"));
    drain(&mut wal, &mut disk, Time(0));
    wal.committed(Time(0), group, life, Index(1));
    let due = Time::ZERO + base::limits::WATERMARK_DELAY;
    assert_eq!((wal.deadline(), wal.next_op(Time(due.0 - 1))), (Some(due), None));
    assert_eq!(
        drain(&mut wal, &mut disk, due).len(),
        1,
        "the watermark record should include the commit index"
    );
    assert_eq!(wal.deadline(), None);
    let found = start(&mut disk);
    assert_eq!(
        (found.groups[&group].committed, found.groups[&GroupId(2)].committed),
        (Index(1), Index(0))
    );

    let mut wal = found.wal;
    let mut next = entry(1, 3, false, b"c");
    if let RecordKind::Entry { distance, .. } = &mut next.kind {
        *distance = 1;
    }
    wal.append(entry(1, 2, false, b"b"));
    wal.committed(due, group, life, Index(2));
    wal.append(next);
    let before = wal.last_lsn();
    drain(&mut wal, &mut disk, due);
    drain(&mut wal, &mut disk, due + base::limits::WATERMARK_DELAY);
    assert_eq!(
        wal.last_lsn(),
        before.next(),
        "expected one watermark record and no separate commit record"
    );
    assert_eq!(start(&mut disk).groups[&group].committed, Index(2));
}

#[test]
fn watermark_is_due_immediately_after_recovering_unconfirmed_records() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"a"));
    drain(&mut wal, &mut disk, Time(0));
    assert_eq!(start(&mut disk).wal.deadline(), Some(Time::ZERO));
}

/// Maintenance creates the next segment's file in advance, so the write path only has to write its
/// header.
#[test]
fn next_segment_is_preallocated() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    let file = "wal-0-0000000000000002.seg".into();
    assert_eq!(
        wal.next_maintenance(),
        Some(vec![DiskOp::Create { file, size: 16 << 10, prewritten: true }])
    );
    assert_eq!(wal.next_maintenance(), None, "only one maintenance task may run at a time");
    wal.append(entry(1, 1, false, &[1; 6000]));
    wal.append(entry(1, 2, false, &[1; 9000]));
    let write = wal.next_op(Time(1)).unwrap();
    wal.on_done(Time(1), disk.perform(write)).unwrap();
    assert_eq!((wal.next_op(Time(1)), wal.waits_for_segment()), (None, true));
    assert_eq!((wal.deadline(), wal.is_busy(), wal.pending_bytes()), (None, false, 9112));
    disk.sync(DiskOp::Create {
        file: "wal-0-0000000000000002.seg".into(),
        size: 16 << 10,
        prewritten: true,
    })
    .unwrap();
    wal.on_maintenance(Ok(()));
    assert!(!wal.waits_for_segment());
    let head = wal.next_op(Time(1)).unwrap();
    assert!(
        matches!(head, DiskOp::Write { offset: 0, .. }),
        "expected a write of the segment header: {head:?}"
    );
    assert_eq!(
        wal.next_maintenance(),
        None,
        "maintenance must wait while the segment is being opened"
    );
    wal.on_done(Time(1), disk.perform(head)).unwrap();
    assert_eq!(wal.stored_bytes(), 32 << 10);
    assert!(
        matches!(&wal.next_maintenance().unwrap()[..], [DiskOp::Create { .. }]),
        "the following segment should be preallocated"
    );
}

/// If a record does not fit in the preallocated file, the file is recreated with a larger size.
#[test]
fn preallocated_segment_is_recreated_for_an_oversized_record() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    assert_eq!(maintenance(&mut wal, &mut disk).len(), 1);
    wal.append(entry(1, 1, false, &[7; 40_000]));
    assert_eq!((wal.next_op(Time(1)), wal.waits_for_segment()), (None, true));
    let size = 4096 + 112 + 40_000;
    let file = "wal-0-0000000000000002.seg".into();
    assert_eq!(maintenance(&mut wal, &mut disk), [DiskOp::Create { file, size, prewritten: true }]);
    drain(&mut wal, &mut disk, Time(1));
    assert_eq!(start(&mut disk).groups[&GroupId(1)].entries[&Index(1)].body, vec![7; 40_000]);
}

#[test]
fn maintenance_io_error_stops_the_log() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"a"));
    wal.next_maintenance().unwrap();
    let error = DiskError { what: "create".into(), why: "EIO".into(), full: false };
    wal.on_maintenance(Err(error.clone()));
    assert_eq!((wal.next_op(Time(1)), wal.next_maintenance()), (None, None));
    assert_eq!((wal.failed(), wal.deadline()), (Some(&error), None));
}

/// A full disk loses no data. The log fills the space that it has already allocated, and then waits
/// and retries creating the next segment.
#[test]
fn log_waits_on_a_full_disk_and_resumes_when_space_is_free() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    disk.limit(Some(disk.used()));
    let rejected = |wal: &mut journal::wal::Wal, disk: &mut MemoryDisk| {
        let ops = wal.next_maintenance().unwrap();
        let DiskDone::Failed(error) = disk.perform(ops[0].clone()) else { panic!("{ops:?}") };
        assert!(error.full, "{error}");
        wal.on_maintenance(Err(error));
        ops
    };
    let first = rejected(&mut wal, &mut disk);
    assert_eq!((wal.failed(), wal.free_bytes()), (None, 12 << 10));
    wal.append(entry(1, 1, false, &[1; 9000]));
    let op = wal.next_op(Time(1)).unwrap();
    assert_eq!(wal.on_done(Time(1), disk.perform(op)), Ok(Lsn(1)));
    assert_eq!(wal.free_bytes(), (12 << 10) - 9112);
    wal.append(entry(1, 2, false, &[2; 9000]));
    assert_eq!((wal.next_op(Time(1)), wal.waits_for_segment(), wal.free_bytes()), (None, true, 0));
    assert_eq!(
        maintenance(&mut wal, &mut disk).len(),
        1,
        "updating the durable position needs no free space"
    );
    assert_eq!(rejected(&mut wal, &mut disk), first);
    assert_eq!(
        start(&mut disk.clone()).groups[&GroupId(1)].entries.len(),
        1,
        "recovery should succeed on a full disk"
    );
    disk.limit(None);
    drain(&mut wal, &mut disk, Time(1));
    assert_eq!((wal.durable(), wal.waits_for_segment()), (Lsn(2), false));
    assert_eq!(start(&mut disk).groups[&GroupId(1)].entries.len(), 2);
}

/// A failed attempt keeps both the existing next segment and the spare file that could not be
/// renamed.
#[test]
fn segment_creation_that_fails_on_a_full_disk_is_retried() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    assert_eq!(maintenance(&mut wal, &mut disk).len(), 1);
    let capacity = wal.free_bytes();
    wal.append(entry(1, 1, false, &[7; 40_000]));
    assert_eq!((wal.next_op(Time(1)), wal.waits_for_segment()), (None, true));
    disk.limit(Some(disk.used() + 100));
    let ops = wal.next_maintenance().unwrap();
    let DiskDone::Failed(error) = disk.perform(ops[0].clone()) else { panic!("{ops:?}") };
    wal.on_maintenance(Err(error));
    assert_eq!((wal.free_bytes(), capacity), (0, (12 << 10) + (12 << 10)));
    assert_eq!(wal.next_maintenance(), Some(ops), "the same operations should be retried");
}

#[test]
fn write_error_stops_the_log_permanently() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"a"));
    wal.next_op(Time(1)).unwrap();
    let error = DiskError { what: "write".into(), why: "EIO".into(), full: false };
    assert_eq!(wal.on_done(Time(1), DiskDone::Failed(error.clone())), Err(error.clone()));
    wal.append(entry(1, 2, false, b"b"));
    assert_eq!((wal.next_op(Time(u64::MAX)), wal.deadline()), (None, None));
    assert_eq!((wal.failed(), wal.durable()), (Some(&error), Lsn(0)));
}

#[test]
fn log_of_another_node_is_rejected() {
    let mut disk = MemoryDisk::new();
    start(&mut disk);
    let mut other = options();
    other.owner.node = NodeId(4);
    let error = recover(&mut disk, &other, &BTreeMap::new()).unwrap_err();
    let RecoverError::Foreign { what, expected, got, .. } = &error else { panic!("{error}") };
    assert_eq!((*what, *expected, *got), ("node id", 4, 3));
}

#[test]
fn recovery_fails_if_a_required_log_is_missing() {
    let known = Options { must_exist: true, ..options() };
    assert_eq!(
        recover(&mut MemoryDisk::new(), &known, &BTreeMap::new()).unwrap_err(),
        RecoverError::Gone
    );
}

#[test]
fn logs_of_different_lanes_are_independent() {
    let mut disk = MemoryDisk::new();
    let mut wal = start(&mut disk).wal;
    wal.append(entry(1, 1, false, b"a"));
    drain(&mut wal, &mut disk, Time(1));
    let other = recover(&mut disk, &Options { lane: 1, ..options() }, &BTreeMap::new()).unwrap();
    assert!(other.report.fresh && other.groups.is_empty());
    assert_eq!(start(&mut disk).wal.last_lsn(), Lsn(1));
}
