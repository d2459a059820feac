//! Simulates a node's disk: latency, failures, torn writes and, optionally, false sync
//! acknowledgements.

use crate::params::DiskParams;
use base::checksum::{content_id, hash64};
use base::cipher::MasterKeys;
use base::prng::Prng;
use base::{GroupId, Time};
use core::time::Duration;
use journal::checkpoint::{Contents, Slot, SlotFiles, group_of_values, manifest_name};
use journal::disk::{Disk, DiskDone, DiskError, DiskOp};
use journal::memory::{CrashLosses, MemoryDisk, OpId};
use model::chunk::holds_places;
use std::collections::{BTreeMap, BTreeSet};

/// The groups that still have data on a node's disk.
#[derive(Clone, Debug, Default)]
pub struct StoredGroups {
    /// Groups with checkpoints.
    pub checkpoints: BTreeSet<GroupId>,
    /// Groups listed in the floor file, which records where the log starts.
    pub floor: BTreeSet<GroupId>,
}

/// The kind of crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Crash {
    /// The process is killed, as by `kill -9`. Unsynced writes survive in the page cache.
    Kill,
    /// The machine loses power. Each unsynced write may be lost, preserved or torn.
    Power,
}

/// The moment at which a node crashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    /// Immediately.
    Now,
    /// During its next turn, after only some of the turn's actions have been performed.
    InTurn,
    /// During its next disk operation.
    InSync,
    /// Right after its next checkpoint manifest becomes durable, possibly before the lane is
    /// notified.
    InCheckpointSwitch,
}

/// A temporary disk fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// Operations take many times longer than usual.
    Slow,
    /// Operations do not complete.
    Hung,
}

/// The factor by which a slow operation is delayed. `SLOW_MAX` limits the added delay.
const SLOW: u32 = 20;
const SLOW_MAX: Duration = Duration::from_secs(2);

/// The maximum normal latency of a read, even on a disk with slow syncs.
const READ_MAX: Duration = Duration::from_millis(10);

/// Byte patterns that occur in long client values and in the metadata. They are used to detect
/// plaintext on an encrypted disk.
const MARKERS: [&[u8; MARKER_BYTES]; 2] = [b"........", b"http://n"];
const MARKER_BYTES: usize = 8;

/// An in-memory disk with latency and fault injection.
#[derive(Clone, Debug)]
pub struct SimDisk {
    memory: MemoryDisk,
    params: DiskParams,
    /// The machine's master keys, which the checkers need to read encrypted files.
    pub(super) master_keys: Option<MasterKeys>,
    /// The files hit by a misdirected write, with the hash of the misplaced data.
    misplaced: BTreeMap<String, u64>,
    /// The most recently written manifest of each group.
    switched: BTreeMap<String, CheckpointSwitch>,
    /// The number of operations left before a crash during startup.
    left: Option<u64>,
    /// The current fault and the time when it ends.
    disk_fault: Option<(DiskFault, Time)>,
    /// The number of reads left before one fails during startup.
    misread: Option<u64>,
    /// The pending reads that will return a flipped bit, each with a random number that selects the
    /// bit.
    flipped: Vec<(OpId, u64)>,
    /// Writes lost or torn by power losses since the last start.
    pub(crate) crash_losses: CrashLosses,
}

/// Identifies a manifest write. The two slots alternate, so the file name alone is ambiguous.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CheckpointSwitch {
    /// The name of the manifest file.
    pub file: String,
    /// The number of manifests written for the group on this disk, including this one.
    pub number: u64,
}

/// A disk operation that has been started.
#[derive(Clone, Copy, Debug)]
pub struct PendingDiskOp {
    /// The ID of the operation.
    pub op_id: OpId,
    /// The delay until its completion is reported.
    pub responded: Duration,
    /// On a lying disk, the delay until the operation really completes.
    pub lie: Option<Duration>,
    /// Whether the operation will fail.
    pub fails: bool,
    /// Whether the operation makes a new checkpoint current.
    pub switches: bool,
}

impl SimDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new(params: DiskParams) -> Self {
        let memory = MemoryDisk::new();
        let switched = BTreeMap::new();
        let crash_losses = CrashLosses::default();
        Self {
            memory,
            params,
            master_keys: None,
            misplaced: BTreeMap::new(),
            switched,
            left: None,
            disk_fault: None,
            misread: None,
            flipped: Vec::new(),
            crash_losses,
        }
    }

    /// Makes the disk slow or hung until `until`.
    pub const fn degrade_disk(&mut self, disk_fault: DiskFault, until: Time) {
        self.disk_fault = Some((disk_fault, until));
    }

    /// Returns true if the disk is hung, so that no operation completes.
    #[must_use]
    pub fn hangs(&self, now: Time) -> bool {
        self.disk_fault
            .is_some_and(|(disk_fault, until)| disk_fault == DiskFault::Hung && now < until)
    }

    /// Returns true if the disk is slow or hung.
    #[must_use]
    pub fn is_degraded(&self, now: Time) -> bool {
        self.disk_fault.is_some_and(|(_, until)| now < until)
    }

    /// Makes one read fail during recovery, after `after` successful reads.
    pub const fn misread(&mut self, after: u64) {
        self.misread = Some(after);
    }

    /// Returns true if a read failure is scheduled.
    #[must_use]
    pub const fn reads_badly(&self) -> bool {
        self.misread.is_some()
    }

    /// Cancels the scheduled read failure. Returns true if there was one.
    pub const fn read_well(&mut self) -> bool {
        self.misread.take().is_some()
    }

    /// Starts an operation, and decides when and how it will complete.
    pub fn begin(&mut self, op: DiskOp, now: Time, prng: &mut Prng) -> PendingDiskOp {
        let is_slow = self.disk_fault.is_some_and(|(_, until)| now < until);
        let slow = if is_slow || prng.chance(self.params.slow, 10_000) { SLOW } else { 1 };
        let usual = prng.span(self.params.min, self.params.max);
        let reads = matches!(op, DiskOp::Read { .. } | DiskOp::List { .. } | DiskOp::Measure);
        let usual = if reads { usual.min(READ_MAX) } else { usual };
        let responded = (usual * slow).min(usual + SLOW_MAX);
        let lie = (self.params.lies && matches!(op, DiskOp::Write { .. })).then(|| responded * 100);
        let mut fails = prng.chance(self.params.fails, 10_000);
        let switches = self.note_switch(&op);
        let mut flipped = None;
        if let DiskOp::Read { file, offset, length } = &op
            && self.params.bad_value_reads > 0
            && group_of_values(file).is_some()
            && prng.chance(self.params.bad_value_reads, 10_000)
        {
            match prng.below(3) {
                0 => fails = true,
                1 => flipped = Some(prng.next()),
                _ => self.rot_one_copy(file, offset + prng.below(*length as u64)),
            }
        }
        let op_id = self.memory.begin(op);
        self.flipped.extend(flipped.map(|it| (op_id, it)));
        PendingDiskOp { op_id, responded, lie, fails, switches }
    }

    /// Permanently damages the first copy of a value chunk, provided that the second copy is
    /// intact. A single remaining copy is never damaged, because other faults may take out the
    /// peers that would be needed to repair it.
    fn rot_one_copy(&mut self, file: &str, at: u64) {
        let other = file.replace("-values-a-", "-values-b-");
        if other != file
            && self.memory.content(file).is_some_and(|it| Some(it) == self.memory.content(&other))
        {
            self.memory.rot(file, at, 1);
        }
    }

    fn note_switch(&mut self, op: &DiskOp) -> bool {
        match op {
            DiskOp::Replace { file, .. } => self.note_manifest(file),
            DiskOp::CreateAll { files } => {
                files.iter().filter(|(file, _)| self.note_manifest(file)).count() > 0
            }
            _ => false,
        }
    }

    fn note_manifest(&mut self, file: &str) -> bool {
        let name = file.strip_suffix(".manifest").and_then(|it| it.rsplit_once('-'));
        if let Some((group, _)) = name {
            let number = self.switched.get(group).map_or(0, |switch| switch.number) + 1;
            self.switched.insert(group.into(), CheckpointSwitch { file: file.into(), number });
        }
        name.is_some()
    }

    /// Returns the group's most recently written manifest, whether or not it is synced.
    #[must_use]
    pub fn switched(&self, group: GroupId) -> Option<&CheckpointSwitch> {
        self.switched.get(&format!("state-{}", group.0))
    }

    /// Returns a hash that can be compared between replicas, for the stored checkpoint whose full
    /// hash is `whole`. It excludes large values and their locations, which differ between
    /// replicas. The values are still covered, because the key chunks contain their checksums.
    #[must_use]
    pub fn canonical_hash(&self, group: GroupId, whole: u64) -> Option<u64> {
        Slot::ALL.into_iter().find_map(|slot| {
            let (files, mut contents) =
                self.memory.checkpoint(self.master_keys.as_ref(), group, slot)?;
            (hash64(&contents.encode()) == whole).then_some(())?;
            contents.values.clear();
            contents.chunks.retain(|chunk| {
                let file = self.memory.content(&files.chunk_name(chunk.id)).unwrap_or_default();
                !files.open_chunk(chunk, &file.to_vec().into()).is_ok_and(|it| holds_places(&it))
            });
            Some(hash64(&contents.encode()))
        })
    }

    /// Corrupts a file whose name starts with `begin`, using a bit flip or a misdirected write.
    /// Returns a description of the affected file.
    pub fn corrupt(&mut self, begin: &str, prng: &mut Prng) -> Option<String> {
        let files: Vec<(String, u64)> = self.memory.list().ok()?;
        // Skip chunks left over from a checkpoint that ran out of space. They are never read.
        let checkpoint = self.checkpoint_at(begin);
        let listed = |name: &str| {
            let (files, contents) = checkpoint.as_ref()?;
            Some((files, contents.chunks.iter().find(|it| files.chunk_name(it.id) == name)?))
        };
        let is_read = |name: &str| !name.ends_with(".chunk") || listed(name).is_some();
        let ours = files.into_iter().filter(|(name, _)| name.starts_with(begin) && is_read(name));
        let ours: Vec<(String, u64)> = ours.collect();
        let (file, bytes) = prng.pick(&ours)?.clone();
        if prng.chance(1, 3) {
            let others = self.memory.list().ok()?;
            let (other, _) = prng.pick(&others)?;
            // Overwriting a chunk with the same chunk from the other slot is harmless, even though
            // the ciphertext differs.
            let content: bytes::Bytes =
                self.memory.content(other).unwrap_or_default().to_vec().into();
            let is_as_good = listed(&file).is_some_and(|(files, it)| {
                files.open_chunk(it, &content).is_ok_and(|plain| content_id(&plain) == it.id)
            });
            if !is_as_good && self.memory.misplace(other, &file) {
                self.misplaced.insert(file.clone(), hash64(&content));
                return Some(format!("{file} (overwritten with {other})"));
            }
        }
        let at = prng.below(bytes.max(1));
        let bit = prng.below(8);
        self.memory.rot(&file, at, 1 << bit).then_some(file)
    }

    /// Returns true if some checkpoint of the group has an intact manifest.
    pub(crate) fn has_manifest(&self, group: GroupId) -> bool {
        let keys = self.master_keys.as_ref();
        Slot::ALL.into_iter().any(|slot| self.memory.checkpoint(keys, group, slot).is_some())
    }

    /// Returns the checkpoint whose file names start with `begin`.
    fn checkpoint_at(&self, begin: &str) -> Option<(SlotFiles, Contents)> {
        let places = self
            .memory
            .groups_with_checkpoints()
            .into_iter()
            .flat_map(|group| Slot::ALL.map(|slot| (group, slot)));
        let mut places = places
            .filter(|(group, slot)| manifest_name(*group, *slot) == format!("{begin}.manifest"));
        places.find_map(|(group, slot)| {
            self.memory.checkpoint(self.master_keys.as_ref(), group, slot)
        })
    }

    /// Returns a file that contains a client value or a member address in plaintext, if there is
    /// one. The identity files are exempt, and so are the targets of misdirected writes, which the
    /// node cannot know about.
    #[must_use]
    pub fn file_with_plaintext(&self) -> Option<&str> {
        let has_marker = |content: &[u8]| {
            content.windows(MARKER_BYTES).any(|it| MARKERS.iter().any(|marker| it == *marker))
        };
        let is_exempt = |name: &str, content| {
            matches!(name, "node.id" | "node.next")
                || self.misplaced.get(name).is_some_and(|it| *it == hash64(content))
        };
        let mut files = self.memory.contents().filter(|(name, content)| !is_exempt(name, content));
        files.find(|(_, content)| has_marker(content)).map(|(name, _)| name)
    }

    /// Returns true if the node has been a voter, and has not lost its disk since.
    #[must_use]
    pub fn votes(&self) -> bool {
        let is_there = |file| self.memory.content(file).is_some();
        is_there("node.id") && !is_there("node.mute")
    }

    /// Returns the groups that have data on this disk.
    #[must_use]
    pub fn held(&self) -> StoredGroups {
        let checkpoints = self.memory.groups_with_checkpoints();
        let floor = self.memory.groups_in_log_start(0);
        StoredGroups { checkpoints, floor }
    }

    /// Returns the underlying files, for injecting corruption.
    pub(crate) const fn memory(&mut self) -> &mut MemoryDisk {
        &mut self.memory
    }

    /// Replaces the disk with an empty one.
    pub fn lose(&mut self) {
        self.memory = MemoryDisk::new();
        self.switched.clear();
        self.disk_fault = None;
        self.crash_losses = CrashLosses::default();
    }

    /// Rolls the files back to those of an earlier clone.
    pub fn restore(&mut self, copy: Self) {
        self.memory = copy.memory;
        self.switched = copy.switched;
    }

    /// Completes an operation.
    pub fn finish(&mut self, op_id: OpId) -> DiskDone {
        let flipped = self.flipped.extract_if(.., |(it, _)| *it == op_id).next();
        match (self.memory.finish(op_id), flipped) {
            (DiskDone::Read(bytes), Some((_, number))) if !bytes.is_empty() => {
                let mut bytes = bytes.to_vec();
                let at = (number % bytes.len() as u64) as usize;
                bytes.get_mut(at).into_iter().for_each(|it| *it ^= 1);
                DiskDone::Read(bytes.into())
            }
            (done, _) => done,
        }
    }

    /// Completes an operation with an error.
    pub fn fail(&mut self, op_id: OpId) -> DiskDone {
        self.memory.fail(op_id, "broken")
    }

    /// Clears all faults, so that no new operation fails.
    pub const fn heal(&mut self) {
        self.params.fails = 0;
        self.params.bad_value_reads = 0;
        self.disk_fault = None;
        self.misread = None;
        self.free();
    }

    /// Fills the disk, leaving `rest` bytes free.
    pub fn fill(&mut self, rest: u64) {
        self.memory.limit(Some(self.memory.used() + rest));
    }

    /// Returns the number of files and their total size in bytes.
    #[must_use]
    pub fn size(&self) -> (u32, u64) {
        let files = self.memory.files();
        (u32::try_from(files).unwrap_or(u32::MAX), self.memory.used())
    }

    /// Returns the maximum sync latency in the absence of faults.
    #[must_use]
    pub const fn sync(&self) -> Duration {
        self.params.max
    }

    /// Returns true if the disk has a space limit.
    #[must_use]
    pub const fn is_limited(&self) -> bool {
        self.memory.is_limited()
    }

    /// Removes the space limit.
    pub const fn free(&mut self) {
        self.memory.limit(None);
    }

    /// Applies a crash. A power loss may discard or tear unsynced writes.
    pub fn crash(&mut self, crash: Crash, prng: &mut Prng) {
        self.flipped.clear();
        if crash == Crash::Power {
            let CrashLosses { lost, torn } = self.memory.crash(prng);
            self.crash_losses = CrashLosses {
                lost: self.crash_losses.lost + lost,
                torn: self.crash_losses.torn + torn,
            };
        }
    }

    /// Opens the data directory for a new process.
    pub fn reopen(&mut self) {
        self.memory.reopen();
    }

    /// Limits the number of synchronous operations. The one that reaches the limit is interrupted
    /// by a crash.
    pub fn limit(&mut self, left: Option<u64>) {
        self.left = left;
    }

    /// Returns true if the operation limit was reached.
    #[must_use]
    pub fn ran_out(&self) -> bool {
        self.left == Some(0)
    }
}

impl Disk for SimDisk {
    fn perform(&mut self, op: DiskOp) -> DiskDone {
        if let DiskOp::Read { file, .. } = &op
            && let Some(left) = &mut self.misread
        {
            if *left == 0 {
                self.misread = None;
                return failed(&format!("read {file}"), "input/output error");
            }
            *left -= 1;
        }
        match &mut self.left {
            Some(0) => return failed("disk", "crashed"),
            Some(left) => *left -= 1,
            None => {}
        }
        let op_id = self.memory.begin(op);
        if self.left == Some(0) {
            return self.memory.fail(op_id, "crashed");
        }
        self.memory.finish(op_id)
    }
}

fn failed(what: &str, why: &str) -> DiskDone {
    DiskDone::Failed(DiskError { what: what.into(), why: why.into(), full: false })
}
