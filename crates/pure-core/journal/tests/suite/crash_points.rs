//! Tests recovery at every possible crash point.
//!
//! The test records random runs of a log. For every disk operation in a run, it simulates the ways
//! in which the unsynced data can be lost, torn, zeroed or reordered. Recovery must return every
//! acknowledged record, and no record that was never appended.
//!
//! The runs include background work: creating, recycling and removing segments, writing
//! checkpoints, and advancing the log start. One log operation and one background operation can be
//! in flight at a time. Half of the logs are encrypted, either from the start or after a restart,
//! and their keys are rotated.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic fails the test")]

use crate::kit::{again, choose_mutant, cut, drain, entry, model, restore, slot, vote, watermark};
use crate::kit::{slot_files, write_manifest};
use base::check::Mark;
use base::checksum::content_id;
use base::prng::Prng;
use base::{Ballot, GroupId, Index, Lsn, NodeId, Time};
use bytes::Bytes;
use journal::checkpoint::{Chunk, Contents, FoundCheckpoint, Slot, find};
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use journal::history::GroupRecovered;
use journal::keyring::Keyring;
use journal::memory::{MemoryDisk, OpId, SECTOR_BYTES, SectorFate, TestCipher};
use journal::record::Record;
use journal::recover::{Recovered, recover};
use journal::wal::{Options, Wal};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

const SEEDS: u64 = 16;
const STEPS: usize = 60;
const GROUPS: u64 = 3;
const IMAGES_MAX: usize = 400;

#[test]
#[ignore = "long"]
fn recovery_is_correct_at_every_crash_point() {
    choose_mutant();
    let mut tally = Tally::default();
    for seed in 1..=SEEDS {
        let mut prng = Prng::new(seed);
        let moments = record_lives(seed, &mut prng);
        for (place, moment) in moments.iter().enumerate() {
            let before = format!("seed {seed}, moment {place}, {}", moment.name());
            tally.moments += 1;
            tally.both += u64::from(moment.disk.unsynced().count() > 1);
            for image in images(moment, &mut prng) {
                check(&image, moment, &before, &mut prng, &mut tally);
            }
        }
    }
    println!("{tally:?}");
    let marks = [
        Mark::TornTail,
        Mark::StaleTail,
        Mark::SegmentOpened,
        Mark::SegmentRetired,
        Mark::SegmentReused,
        Mark::SegmentNoSpace,
        Mark::WatermarkWritten,
    ];
    println!("{:?}", marks.map(|mark| (mark, mark.count())));
    assert!(tally.images > 20_000, "{tally:?}");
    assert!(tally.cuts > 1000, "{tally:?}");
    assert!(tally.lost > 1000, "{tally:?}");
    assert!(tally.gone > 1000, "{tally:?}");
    assert!(tally.both > 100, "{tally:?}");
    for mark in marks {
        assert!(mark.count() > 0, "no disk image reached {mark:?}");
    }
}

/// Counts the cases that the test covered.
#[derive(Debug, Default)]
struct Tally {
    /// The number of points at which a power loss was simulated.
    moments: u64,
    /// The number of those points at which both a log operation and a background operation were in
    /// flight.
    both: u64,
    /// The number of post-crash disk images that were checked.
    images: u64,
    /// The number of images with a torn write to erase.
    cuts: u64,
    /// The number of images from a second power loss while a torn write was being erased.
    images_of_cuts: u64,
    /// The number of images that lost an unacknowledged record.
    lost: u64,
    /// The number of images from which released entries had been discarded.
    gone: u64,
}

/// A crash point: a disk with operations in flight, and the guarantees that had been given up to
/// that point.
#[derive(Clone)]
struct Moment {
    disk: MemoryDisk,
    promised: Promised,
}

impl Moment {
    fn name(&self) -> String {
        let names: Vec<_> = self.disk.unsynced().map(name).collect();
        names.join(" and ")
    }
}

#[derive(Clone, Default)]
struct Promised {
    /// The highest LSN that was reported as durable.
    acknowledged: Lsn,
    /// All records that were appended, and so may be on disk.
    appended: Rc<Vec<Record>>,
    /// The released index of each group.
    released: BTreeMap<GroupId, Index>,
    /// The checkpoints that are durable and must be retained.
    kept: BTreeMap<GroupId, Vec<(Slot, Contents)>>,
    /// True once the log has been created.
    known: bool,
    /// The keys that have been durably stored.
    keys: Keyring,
}

fn options(promised: &Promised) -> Options {
    let Promised { known, keys, .. } = promised;
    Options {
        segment_bytes: 9 << 10,
        must_exist: *known,
        keys: keys.clone(),
        ..crate::kit::options()
    }
}

/// A disk wrapper that records a crash point whenever an operation is in flight.
struct Recorder {
    disk: MemoryDisk,
    promised: Promised,
    moments: Vec<Moment>,
}

impl Recorder {
    fn new(disk: MemoryDisk, promised: Promised) -> Self {
        Self { disk, promised, moments: Vec::new() }
    }

    fn begin(&mut self, op: DiskOp) -> OpId {
        let op_id = self.disk.begin(op);
        self.note();
        op_id
    }

    fn note(&mut self) {
        if self.disk.unsynced().any(|op| sectors_of(op) > 0) {
            let promised = self.promised.clone();
            self.moments.push(Moment { disk: self.disk.clone(), promised });
        }
    }
}

impl Disk for Recorder {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        let op_id = self.begin(op);
        self.disk.finish(op_id)
    }
}

/// A simulated lane, consisting of its log and its background work.
struct Life {
    recorder: Recorder,
    wal: Wal,
    now: Time,
    /// The last index of each group.
    newest: BTreeMap<u64, u64>,
    /// The log operation in flight.
    fore: Option<OpId>,
    /// The queued background steps. The first one is in flight.
    back: VecDeque<Step>,
    flying: Option<OpId>,
    /// True if background work is paused because the disk was full.
    full: bool,
}

enum Step {
    Do(DiskOp),
    /// Reports the completion of a maintenance task to the log.
    Maintenance,
    /// Records that a checkpoint is complete, and releases the log up to the previous checkpoint.
    Kept(Slot, Contents),
}

/// Runs a random workload on one lane and returns its crash points. The workload includes entries,
/// truncations, votes, watermarks, restores, checkpoints and segment rollovers, as well as restarts
/// after a clean shutdown, a killed process and a power loss.
fn record_lives(seed: u64, prng: &mut Prng) -> Vec<Moment> {
    let master = TestCipher::master(1, &[]).current;
    let keys = if seed % 4 == 1 { Keyring::new(&master) } else { Keyring::default() };
    let promised = Promised { keys, ..Promised::default() };
    let first = options(&promised);
    let mut recorder = Recorder::new(MemoryDisk::new(), promised);
    let wal = recover(&mut recorder, &first, &BTreeMap::new()).unwrap().wal;
    recorder.promised.known = true;
    let now = Time(1);
    let newest = BTreeMap::new();
    let fore = None;
    let back = VecDeque::new();
    let flying = None;
    let mut life = Life { recorder, wal, now, newest, fore, back, flying, full: false };
    for step in 0..STEPS {
        if seed % 4 == 3 && step == STEPS / 3 {
            life.recorder.promised.keys = Keyring::default().with_master(&master).rotated();
            life.restart();
        }
        if life.recorder.promised.keys.master().is_some() && prng.chance(1, 12) {
            let keys = &mut life.recorder.promised.keys;
            *keys = keys.clone().rotated();
            life.wal.set_keys(keys);
        }
        life.fill_or_free(prng);
        life.now = Time(life.now.0 + prng.below(1_000_000));
        match prng.below(16) {
            0 => {
                while life.turn(prng) {}
                life.restart();
            }
            1 | 2 => {
                // Kill the process, which leaves the operations in flight in the page cache.
                life.append(prng);
                (0..prng.below(3)).for_each(|_| _ = life.turn(prng));
                life.restart();
            }
            3 | 4 => {
                life.append(prng);
                (0..prng.below(3)).for_each(|_| _ = life.turn(prng));
                life.recorder.disk.crash(prng);
                life.restart();
            }
            5 => {
                life.now += base::limits::WATERMARK_DELAY;
                while life.turn(prng) {}
            }
            6..10 => {
                for group in 0..GROUPS {
                    life.checkpoint(group);
                    (0..prng.below(14)).for_each(|_| _ = life.turn(prng));
                }
            }
            _ => {
                (0..prng.below(7)).for_each(|_| life.append(prng));
                (0..prng.below(16)).for_each(|_| _ = life.turn(prng));
            }
        }
    }
    life.recorder.moments
}

impl Life {
    /// Randomly fills the disk or frees up space.
    fn fill_or_free(&mut self, prng: &mut Prng) {
        if prng.chance(1, 3) {
            let disk = &mut self.recorder.disk;
            let rest = disk.used() + prng.below(12 << 10);
            disk.limit(prng.chance(1, 3).then_some(rest));
            self.full = false;
        }
    }

    fn restart(&mut self) {
        self.fore = None;
        self.flying = None;
        self.back.clear();
        let options = options(&self.recorder.promised);
        let found = recover(&mut self.recorder, &options, &BTreeMap::new()).unwrap();
        self.wal = found.wal;
        let kept = self.wal.last_lsn();
        let promised = &mut self.recorder.promised;
        assert!(kept >= promised.acknowledged);
        Rc::make_mut(&mut promised.appended).truncate(kept.0 as usize);
        promised.acknowledged = self.wal.durable();
        for (group, newest) in &mut self.newest {
            let found = found.groups.get(&GroupId(*group));
            let last = found.and_then(|it| it.entries.keys().next_back().copied());
            let base = found.and_then(|it| it.base).map(|(index, _)| index);
            let released = found.map(|it| it.released);
            *newest = last.max(base).max(released).unwrap_or_default().0;
        }
        for (group, kept) in
            find(&mut self.recorder, &crate::kit::options().owner, &Default::default()).unwrap()
        {
            let good = kept.into_iter().map(|found| match found {
                FoundCheckpoint::Good { slot, contents, .. } => (slot, contents),
                other => panic!("{other:?}"),
            });
            let good: Vec<_> = good.collect();
            if let [_, (_, older)] = &good[..] {
                self.wal.release(group, older.index);
                self.recorder.promised.released.insert(group, older.index);
            }
            self.recorder.promised.kept.insert(group, good);
        }
    }

    /// Starts or completes one operation, if there is any work to do.
    fn turn(&mut self, prng: &mut Prng) -> bool {
        if self.back.is_empty()
            && !self.full
            && let Some(ops) = self.wal.next_maintenance()
        {
            self.back.extend(ops.into_iter().map(Step::Do).chain([Step::Maintenance]));
        }
        let back_first = prng.chance(1, 2);
        let did = |life: &mut Self| if back_first { life.back() } else { life.fore() };
        did(self) || if back_first { self.fore() } else { self.back() }
    }

    fn fore(&mut self) -> bool {
        if let Some(op_id) = self.fore.take() {
            let done = self.recorder.disk.finish(op_id);
            self.recorder.promised.acknowledged = self.wal.on_done(self.now, done).unwrap();
            self.recorder.note();
            return true;
        }
        let op = self.wal.next_op(self.now);
        let appended = &mut self.recorder.promised.appended;
        if self.wal.last_lsn().0 > appended.len() as u64 {
            Rc::make_mut(appended).push(watermark());
        }
        self.fore = op.map(|op| self.recorder.begin(op));
        self.fore.is_some()
    }

    fn back(&mut self) -> bool {
        if let Some(op_id) = self.flying.take() {
            match self.recorder.disk.finish(op_id) {
                DiskDone::Failed(error) if error.full => self.give_up(error),
                done => assert_eq!(done, DiskDone::Synced),
            }
        } else {
            match self.back.pop_front() {
                Some(Step::Do(op)) => {
                    self.flying = Some(self.recorder.begin(op));
                    return true;
                }
                Some(Step::Maintenance) => self.wal.on_maintenance(Ok(())),
                Some(Step::Kept(slot, contents)) => self.keep(slot, contents),
                None => return false,
            }
        }
        self.recorder.note();
        true
    }

    /// Fails the current background task.
    fn give_up(&mut self, error: DiskError) {
        self.full = true;
        if self.back.iter().any(|step| matches!(step, Step::Maintenance)) {
            self.wal.on_maintenance(Err(error));
        }
        self.back.clear();
    }

    /// Queues a background checkpoint of a group's durable entries.
    fn checkpoint(&mut self, group: u64) {
        let group = GroupId(group);
        let durable = self.recorder.promised.acknowledged.0 as usize;
        let groups = model(&self.recorder.promised.appended[..durable]);
        let newest = groups.get(&group).and_then(|it| it.entries.keys().next_back());
        let Some(index) = newest.copied().filter(|index| index.0 > 0) else { return };
        let kept = self.recorder.promised.kept.entry(group).or_default();
        let newest = kept.first();
        if !self.back.is_empty() || newest.is_some_and(|(_, newest)| newest.index >= index) {
            return;
        }
        let slot = newest.map_or(Slot::A, |(slot, _)| slot.other());
        // From this point on, the older checkpoint may be overwritten.
        kept.truncate(1);
        let plain = Bytes::from(format!("{group} at {index}"));
        let chunk = Chunk { id: content_id(&plain), bytes: plain.len() as u32 };
        let ballot = Ballot::new(5, NodeId(3));
        let log_time = 8;
        let chunks = vec![chunk];
        let protocol = 0;
        let members = Bytes::new();
        let contents = Contents {
            group,
            index,
            ballot,
            log_time,
            chunks,
            values: Vec::new(),
            service: 1,
            protocol,
            members,
        };
        let owner = crate::kit::options().owner;
        let write = slot_files(&owner, group, slot).write_chunk(chunk.id, &plain);
        let manifest = write_manifest(&owner, slot, &contents);
        self.back.extend([Step::Do(write), Step::Do(manifest), Step::Kept(slot, contents)]);
    }

    /// Retains the two newest checkpoints, and the log from the older of them on.
    fn keep(&mut self, slot: Slot, contents: Contents) {
        let group = contents.group;
        let files = self.recorder.disk.list().unwrap();
        let left = slot_files(&crate::kit::options().owner, group, slot)
            .leftovers(&files, &contents.chunks)
            .into_iter();
        self.back.extend(left.map(|file| Step::Do(DiskOp::remove(file))));
        let promised = &mut self.recorder.promised;
        let kept = promised.kept.entry(group).or_default();
        kept.insert(0, (slot, contents));
        if let [_, (_, older)] = &kept[..] {
            self.wal.release(group, older.index);
            promised.released.insert(group, older.index);
        }
    }

    fn append(&mut self, prng: &mut Prng) {
        let group = prng.below(GROUPS);
        let body = body(&mut self.recorder, prng);
        let promised = &mut self.recorder.promised;
        let released = promised.released.get(&GroupId(group)).map_or(0, |index| index.0);
        let newest = self.newest.entry(group).or_insert(0);
        let record = match prng.below(20) {
            0 | 1 => vote(group, prng.below(100)),
            2 | 3 => {
                *newest = prng.between(released + 1, (*newest).max(released) + 1);
                entry(group, *newest, true, &body)
            }
            4 => entry(group, *newest + prng.below(5), false, &body),
            6 if prng.chance(1, 3) => {
                let first = prng.below(*newest + 1);
                again(group, first, first + prng.below(4), prng.between(4, 9), 0)
            }
            6 => slot(group, *newest + prng.below(5), prng.between(4, 6), 0, &body),
            5 if prng.chance(1, 2) => {
                *newest += prng.below(3);
                restore(group, *newest, false)
            }
            // A restore record that keeps the log must not invalidate the entries after the
            // checkpoint.
            5 => {
                let at = prng.between(released.min(*newest), *newest + 1);
                *newest = (*newest).max(at);
                restore(group, at, true)
            }
            7 => {
                // Entries covered by a checkpoint are committed, so they are never truncated.
                let from = prng.between(released + 1, (*newest).max(released) + 2);
                *newest = (*newest).min(from - 1);
                cut(group, from)
            }
            _ => {
                *newest += 1;
                entry(group, *newest, false, &body)
            }
        };
        Rc::make_mut(&mut promised.appended).push(record.clone());
        assert_eq!(self.wal.append(record).0, promised.appended.len() as u64);
    }
}

/// Generates a record body that could confuse recovery, such as a long run of zeros or a copy of
/// the log's own records.
fn body(recorder: &mut Recorder, prng: &mut Prng) -> Vec<u8> {
    let length = prng.below(1400) as usize;
    let files = recorder.disk.list().unwrap();
    match prng.below(5) {
        0 => vec![0; length],
        1 => {
            let content = recorder.disk.content(&files.last().unwrap().0).unwrap();
            let start = 4096.min(content.len());
            content[start..content.len().min(start + length)].to_vec()
        }
        2 => Vec::new(),
        3 => [vec![0; length / 2], vec![1; length / 2]].concat(),
        _ => (0..length).map(|_| prng.next() as u8).collect(),
    }
}

/// Returns the disk images that a power loss at this point can produce.
fn images(moment: &Moment, prng: &mut Prng) -> Vec<MemoryDisk> {
    let ops: Vec<u64> = moment.disk.unsynced().map(sectors_of).collect();
    let mut all: Vec<Vec<Vec<SectorFate>>> = vec![Vec::new()];
    for sectors in ops {
        let fates = fates(sectors as usize, prng);
        let with = |before: &Vec<Vec<SectorFate>>| {
            let fates = fates.clone().into_iter();
            let before = before.clone();
            fates.map(move |it| before.iter().cloned().chain([it]).collect()).collect::<Vec<_>>()
        };
        all = all.iter().flat_map(with).collect();
        // A killed process can leave more than two unsynced operations. That gives too many
        // combinations, so take a sample.
        while all.len() > IMAGES_MAX {
            all.swap_remove(prng.below(all.len() as u64) as usize);
        }
    }
    let crashed = all.into_iter().map(|fates| {
        let mut image = moment.disk.clone();
        image.crash_with(&mut |place, sector| fates[place][sector as usize]);
        image
    });
    crashed.collect()
}

fn sectors_of(op: &DiskOp) -> u64 {
    match op {
        DiskOp::List { .. } | DiskOp::Measure | DiskOp::Read { .. } => 0,
        DiskOp::Create { .. } | DiskOp::Replace { .. } | DiskOp::Rename { .. } => 1,
        // A crash may leave any subset of the files.
        DiskOp::Remove { files } => files.len() as u64,
        DiskOp::CreateAll { files } => files.len() as u64,
        DiskOp::Write { offset, parts, .. } => {
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            (offset + bytes as u64).div_ceil(SECTOR_BYTES) - offset / SECTOR_BYTES
        }
    }
}

/// Returns the sector outcomes to test: all lost, all kept, torn at each sector boundary with the
/// rest lost or zeroed, each single sector lost, zeroed or kept on its own, and a few random
/// combinations.
fn fates(sectors: usize, prng: &mut Prng) -> Vec<Vec<SectorFate>> {
    use SectorFate::{Kept, Lost, Zeroed};
    let mut all = vec![vec![Lost; sectors], vec![Kept; sectors], vec![Zeroed; sectors]];
    for at in 0..sectors {
        let split = |a, b| (0..sectors).map(|s| if s < at { a } else { b }).collect::<Vec<_>>();
        let single = |a, b| (0..sectors).map(|s| if s == at { a } else { b }).collect::<Vec<_>>();
        all.extend([split(Kept, Lost), split(Kept, Zeroed), split(Lost, Kept)]);
        all.extend([single(Lost, Kept), single(Zeroed, Kept), single(Kept, Lost)]);
    }
    for _ in 0..sectors.min(6) {
        let pick = |_| *prng.pick(&[Lost, Kept, Zeroed]).unwrap();
        all.push((0..sectors).map(pick).collect());
    }
    all.sort_by_key(|fates| fates.iter().map(|fate| *fate as u8).collect::<Vec<_>>());
    all.dedup();
    all
}

fn check(image: &MemoryDisk, moment: &Moment, before: &str, prng: &mut Prng, tally: &mut Tally) {
    tally.images += 1;
    let promised = &moment.promised;
    let mut recorder = Recorder::new(image.clone(), promised.clone());
    let first = recovered(&mut recorder, promised, before);
    let kept = first.wal.last_lsn();
    tally.lost += u64::from(kept.0 < promised.appended.len() as u64);
    tally.gone += u64::from(first.groups.values().any(|group| group.released > Index(0)));
    if first.report.cut_bytes > 0 {
        tally.cuts += 1;
        crash_while_cutting(&recorder.moments, before, prng, tally);
    }

    let mut disk = recorder.disk;
    let second = recovered(&mut disk, promised, before);
    assert_eq!(
        second.groups, first.groups,
        "{before}: a second recovery returned a different state"
    );
    assert_eq!(second.wal.last_lsn(), kept, "{before}");
    assert_eq!(second.report.cut_bytes, 0, "{before}: the torn write was not completely erased");
    go_on(second, disk, promised, before, prng);
}

/// Recovers the log and checks that it is a prefix of the appended records that includes every
/// acknowledged record. Entries may be missing from the front only if a checkpoint covers them.
fn recovered(disk: &mut dyn Disk, promised: &Promised, before: &str) -> Recovered {
    let found = recover(disk, &options(promised), &BTreeMap::new())
        .unwrap_or_else(|error| panic!("{before}: recovery failed after a torn write: {error}"));
    let kept = found.wal.last_lsn();
    let acknowledged = promised.acknowledged;
    assert!(
        kept >= acknowledged,
        "{before}: recovered up to {kept}, but {acknowledged} was acknowledged"
    );
    assert!(
        kept.0 <= promised.appended.len() as u64,
        "{before}: recovered {kept}, which was never appended"
    );
    assert_eq!(found.wal.durable(), kept, "{before}");
    let whole = model(&promised.appended[..kept.0 as usize]);
    assert!(found.groups.keys().eq(whole.keys()), "{before}: recovered a different set of groups");
    for (group, whole) in whole {
        let found = &found.groups[&group];
        let released = promised.released.get(&group).copied().unwrap_or_default();
        assert!(found.released <= released, "{before}: {group} discarded unreleased entries");
        assert_eq!(found, &without_gone(whole, found), "{before}: {group}");
    }
    check_checkpoints(disk, promised, &found.groups, before);
    found
}

/// Removes the entries before the log start from the expected state. No other entries may be
/// missing.
fn without_gone(mut whole: GroupRecovered, found: &GroupRecovered) -> GroupRecovered {
    let gone = |index: &Index| *index <= found.released && !found.entries.contains_key(index);
    whole.entries.retain(|index, _| !gone(index));
    whole.released = found.released;
    whole
}

/// Checks that the retained checkpoints are intact and cover the entries that the log has
/// discarded.
fn check_checkpoints(
    disk: &mut dyn Disk,
    promised: &Promised,
    groups: &BTreeMap<GroupId, GroupRecovered>,
    before: &str,
) {
    let found = find(disk, &crate::kit::options().owner, &Default::default()).unwrap();
    let good = |group: &GroupId| {
        let all = found.get(group).into_iter().flatten();
        all.filter_map(|it| match it {
            FoundCheckpoint::Good { contents, .. } => Some(contents),
            FoundCheckpoint::Damaged { .. } => None,
        })
    };
    for (group, kept) in &promised.kept {
        for (_, contents) in kept {
            assert!(
                good(group).any(|it| it == contents),
                "{before}: a retained checkpoint is missing"
            );
        }
    }
    for (group, recovered) in groups {
        let enough = good(group).filter(|it| it.index >= recovered.released).count();
        assert!(
            recovered.released == Index(0) || enough >= 2,
            "{before}: no checkpoint covers the discarded entries of {group}"
        );
    }
}

fn crash_while_cutting(moments: &[Moment], before: &str, prng: &mut Prng, tally: &mut Tally) {
    for moment in moments {
        let mut images = images(moment, prng);
        while images.len() > 4 {
            images.swap_remove(prng.below(images.len() as u64) as usize);
        }
        for mut image in images {
            tally.images_of_cuts += 1;
            let first = recovered(&mut image, &moment.promised, before);
            let second = recovered(&mut image, &moment.promised, before);
            assert_eq!(
                first.groups, second.groups,
                "{before}: the state changed after a crash while erasing a torn write"
            );
            go_on(second, image, &moment.promised, before, prng);
        }
    }
}

/// Checks that the recovered log accepts new records, and that old and new records survive another
/// torn write.
fn go_on(
    found: Recovered,
    mut disk: MemoryDisk,
    promised: &Promised,
    before: &str,
    prng: &mut Prng,
) {
    disk.limit(None);
    let mut wal = found.wal;
    for (group, index) in &promised.released {
        wal.release(*group, *index);
    }
    let mut promised = promised.clone();
    let kept = wal.last_lsn().0 as usize;
    // Use the same size as the record that was lost here, so that any stale record after it is
    // exactly where recovery looks for the next one.
    let lost = promised.appended.get(kept).map_or(300, |record| record.body.len());
    let mut more = vec![entry(9, 1, false, &vec![3; lost])];
    match prng.below(4) {
        0 => {}
        // Write enough to roll over to the next segment, which may contain leftovers from before
        // the crash.
        1 => more.extend((2..10).map(|index| entry(9, index, false, &[index as u8; 1100]))),
        _ => more.extend([vote(9, 1), entry(9, 2, false, &[0; 700])]),
    }
    let appended = Rc::make_mut(&mut promised.appended);
    appended.truncate(kept);
    for record in more {
        appended.push(record.clone());
        wal.append(record);
    }
    if prng.chance(1, 2) {
        drain(&mut wal, &mut disk, Time(1));
    } else {
        (0..prng.below(3)).for_each(|_| _ = crate::kit::maintenance(&mut wal, &mut disk));
        let beside = wal.next_maintenance().and_then(|ops| ops.into_iter().next());
        for op in wal.next_op(Time(1)).into_iter().chain(beside) {
            disk.begin(op);
        }
        disk.crash(prng);
    }
    promised.acknowledged = wal.durable();
    promised.known = true;
    recovered(&mut disk, &promised, before);
}

const fn name(op: &DiskOp) -> &'static str {
    match op {
        DiskOp::List { .. } => "list",
        DiskOp::Measure => "measure",
        DiskOp::Read { .. } => "read",
        DiskOp::Create { .. } | DiskOp::CreateAll { .. } => "create",
        DiskOp::Write { .. } => "write",
        DiskOp::Replace { .. } => "replace",
        DiskOp::Remove { .. } => "remove",
        DiskOp::Rename { .. } => "rename",
    }
}
