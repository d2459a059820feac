//! Shared helpers for the log tests: record builders, a driver for the log, and a naive model of
//! replay.
#![allow(dead_code, reason = "each test file uses only some of the helpers")]

use base::mutant::Mutant;
use base::{Ballot, ClusterId, Era, GroupId, Incarnation, Index, Lsn, NodeId, Time};
use bytes::Bytes;
use journal::checkpoint::{Contents, Slot, SlotFiles};
use journal::disk::{Disk, DiskOp};
use journal::history::{GroupRecovered, RecoveredEntry};
use journal::record::{ORIGIN_BYTES, Owner, Record, RecordKind};
use journal::slot::{self, SlotRecord};
use journal::wal::{Options, Wal};
use std::collections::BTreeMap;

/// Enables the deliberate bug named by `TRIMARAN_MUTANT`, to check that a test detects it. Requires
/// the `mutants` feature of `base`.
pub(crate) fn choose_mutant() {
    let name = std::env::var("TRIMARAN_MUTANT").unwrap_or_default();
    let wanted = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == name);
    wanted.copied().unwrap_or(Mutant::None).choose();
}

pub(crate) fn options() -> Options {
    let owner = Owner { cluster: ClusterId(7), node: NodeId(3), incarnation: Incarnation(99) };
    Options { owner, lane: 0, segment_bytes: 16 << 10, must_exist: false, keys: Default::default() }
}

pub(crate) fn entry(group: u64, index: u64, cut: bool, body: &[u8]) -> Record {
    let index = Index(index);
    let ballot = Ballot::new(5, NodeId(3));
    let entry_kind = 1;
    let log_time = 8;
    let distance = 0;
    Record {
        group: GroupId(group),
        incarnation: Incarnation(1),
        era: Era(1),
        kind: RecordKind::Entry { index, ballot, entry_kind, log_time, distance, cut },
        body: Bytes::copy_from_slice(body),
    }
}

/// Builds a Multi-Paxos entry that was first proposed in round 4 and accepted in `round`.
pub(crate) fn slot(group: u64, index: u64, round: u64, committed: u64, body: &[u8]) -> Record {
    let (kind, body) = SlotRecord {
        index: Index(index),
        ballot: Ballot::new(4, NodeId(3)),
        accepted: Ballot::new(round, NodeId(3)),
        entry_kind: 1,
        log_time: 8,
        committed: Index(committed),
        body: Bytes::copy_from_slice(body),
    }
    .record();
    Record { kind, body, ..entry(group, 0, false, b"") }
}

/// Builds a record that accepts the slots `first..=last` again in `round`.
pub(crate) fn again(group: u64, first: u64, last: u64, round: u64, committed: u64) -> Record {
    let accepted = Ballot::new(round, NodeId(3));
    let kind = slot::reaccept_record(Index(first), Index(last), accepted, Index(committed));
    Record { kind, ..entry(group, 0, false, b"") }
}

pub(crate) fn vote(group: u64, round: u64) -> Record {
    let kind = RecordKind::Vote { ballot: Ballot::new(round, NodeId(3)) };
    Record { kind, body: Bytes::from(format!("vote {round}")), ..entry(group, 0, false, b"") }
}

pub(crate) fn restore(group: u64, index: u64, keep: bool) -> Record {
    let kind = RecordKind::Restore { index: Index(index), ballot: Ballot::new(5, NodeId(3)), keep };
    Record { kind, ..entry(group, 0, false, b"") }
}

pub(crate) fn cut(group: u64, index: u64) -> Record {
    Record { kind: RecordKind::Cut { index: Index(index) }, ..entry(group, 0, false, b"") }
}

pub(crate) fn watermark() -> Record {
    Record {
        group: GroupId(0),
        incarnation: Incarnation(0),
        era: Era(0),
        kind: RecordKind::Watermark,
        body: Bytes::new(),
    }
}

/// Performs disk operations until the log is idle, and returns the log's own operations.
pub(crate) fn drain(wal: &mut Wal, disk: &mut dyn Disk, now: Time) -> Vec<DiskOp> {
    let mut ops = Vec::new();
    loop {
        while let Some(op) = wal.next_op(now) {
            ops.push(op.clone());
            wal.on_done(now, disk.perform(op)).unwrap();
        }
        if maintenance(wal, disk).is_empty() {
            return ops;
        }
    }
}

/// Performs the next maintenance task, if there is one.
pub(crate) fn maintenance(wal: &mut Wal, disk: &mut dyn Disk) -> Vec<DiskOp> {
    let ops = wal.next_maintenance().unwrap_or_default();
    for op in &ops {
        disk.sync(op.clone()).unwrap();
    }
    if !ops.is_empty() {
        wal.on_maintenance(Ok(()));
    }
    ops
}

/// Computes the expected result of replaying `records`. The model is deliberately naive: for each
/// group, it searches backwards from the end of the log.
pub(crate) fn model(records: &[Record]) -> BTreeMap<GroupId, GroupRecovered> {
    let real = records.iter().filter(|record| record.kind != RecordKind::Watermark);
    let groups: std::collections::BTreeSet<GroupId> = real.map(|record| record.group).collect();
    groups.into_iter().map(|group| (group, model_of(group, records))).collect()
}

fn model_of(group: GroupId, records: &[Record]) -> GroupRecovered {
    let mine: Vec<(Lsn, &Record)> = (1..)
        .map(Lsn)
        .zip(records)
        .filter(|(_, record)| record.group == group && record.kind != RecordKind::Watermark)
        .collect();
    let newest = mine.last().unwrap().1;
    let first = mine.iter().rposition(|(_, record)| record.incarnation != newest.incarnation);
    let mine = mine.split_at(first.map_or(0, |place| place + 1)).1;
    let vote = mine.iter().rev().find_map(|(_, record)| match record.kind {
        RecordKind::Vote { ballot } => Some((ballot, record.body.clone())),
        _ => None,
    });
    let base = mine.iter().rev().find_map(|(_, record)| match record.kind {
        RecordKind::Restore { index, ballot, .. } => Some((index, ballot)),
        _ => None,
    });
    let mut entries = BTreeMap::new();
    let mut bound = Index(u64::MAX);
    let mut log_start = None;
    let mut committed = 0;
    // Go from newest to oldest, because the last record for an index wins.
    let mut again = Vec::new();
    for (lsn, record) in mine.iter().rev() {
        if let RecordKind::Again { first, last, accepted, distance } = record.kind {
            committed = committed.max(if distance == 0 { 0 } else { last.0 - u64::from(distance) });
            again.push((first..=last, accepted));
        }
        let under = |index, accepted| {
            let newest = again.iter().find(|(row, _)| row.contains(&index));
            newest.map_or(accepted, |(_, accepted)| *accepted)
        };
        if let RecordKind::Restore { index, keep, .. } = record.kind {
            log_start = log_start.max(Some(index));
            bound = if keep { bound } else { Index(0) };
        }
        if let RecordKind::Cut { index } = record.kind {
            bound = bound.min(index);
        }
        if let RecordKind::Entry { index, ballot, entry_kind, log_time, cut, .. } = record.kind {
            let era = record.era;
            let body = record.body.clone();
            let lsn = *lsn;
            let accepted = under(index, ballot);
            if log_start < Some(index) && index < bound {
                let entry =
                    RecoveredEntry { ballot, accepted, entry_kind, log_time, era, body, lsn };
                entries.entry(index).or_insert(entry);
            }
            bound = if cut { bound.min(index) } else { bound };
        }
        if let RecordKind::Slot { index, accepted, entry_kind, log_time, distance, inherited } =
            record.kind
        {
            committed =
                committed.max(if distance == 0 { 0 } else { index.0 - u64::from(distance) });
            let era = record.era;
            let lsn = *lsn;
            let body = record.body.slice(if inherited { ORIGIN_BYTES } else { 0 }..);
            let ballot = if inherited { Ballot::new(4, NodeId(3)) } else { accepted };
            let accepted = under(index, accepted);
            if log_start < Some(index) && index < bound {
                let entry =
                    RecoveredEntry { ballot, accepted, entry_kind, log_time, era, body, lsn };
                entries.entry(index).or_insert(entry);
            }
        }
    }
    let Record { incarnation, era, .. } = *newest;

    let committed = Index(committed);
    let released = Index(0);
    GroupRecovered { incarnation, era, vote, base, released, committed, entries, ..<_>::default() }
}

/// Returns the files of an unencrypted checkpoint.
pub(crate) fn slot_files(owner: &Owner, group: GroupId, slot: Slot) -> SlotFiles {
    SlotFiles { owner: *owner, group, slot, key: Default::default(), installed: None }
}

pub(crate) fn write_manifest(
    owner: &Owner,
    slot: Slot,
    contents: &Contents,
) -> journal::disk::DiskOp {
    slot_files(owner, contents.group, slot).write_manifest(contents)
}
