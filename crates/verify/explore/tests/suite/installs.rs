//! Model-checks a single replica's disk while it installs checkpoints
//! (docs/design/storage.md).
//!
//! The model explores every interleaving of two installs, local checkpoints, appends, syncs, log
//! releases and crashes, with any combination of damaged manifests. Unlike the worlds, it does not
//! run production code. Instead, [`State::start`] mirrors the logic in `node/src/lane/boot/log.rs`.

#![allow(clippy::indexing_slicing, reason = "a panic fails the test")]

use std::collections::{HashSet, VecDeque};

/// The highest log index in the model. Index 0 represents the empty state.
const LAST: usize = 3;

/// A deliberate design flaw that the model must detect.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Flaw {
    /// Startup ignores the `installed` index in the manifest.
    NumberIgnored,
    /// A local checkpoint does not inherit the `installed` index from the previous manifest.
    NumberNotInherited,
    /// Startup discards all log entries if an install has no restore record.
    UnloggedInstallVoidsLog,
    /// Startup does not write the missing restore record.
    RecordNotWritten,
    /// The log is released before the restore record is durable (I150).
    ReleaseBeforeRecord,
    /// The log is released once it catches up with a fetched checkpoint in memory, before the
    /// entries are durable (I150).
    ReleaseBeforeCatchUp,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Violation {
    StaleEntryRevived,
    AcknowledgementLost,
    IntactDiskCalledDamaged,
}

#[derive(Clone, Copy)]
struct Design {
    /// True for Multi-Paxos, whose log may have gaps. False for Raft and Zab.
    has_gaps: bool,
    flaw: Option<Flaw>,
}

impl Design {
    fn has(self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
enum Entry {
    #[default]
    Absent,
    /// An entry that the replica accepted, but that the group did not choose.
    Stale,
    Chosen,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Record {
    Chosen(usize),
    Restore { index: usize, keep: bool },
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
struct Log {
    entries: [Entry; LAST + 1],
    /// The index of the last restore record or released entry.
    base: usize,
}

impl Log {
    fn write(&mut self, record: Record, design: Design) {
        match record {
            Record::Chosen(index) => {
                if !design.has_gaps {
                    self.entries[index..].fill(Entry::Absent);
                }
                self.entries[index] = Entry::Chosen;
            }
            Record::Restore { index, keep } => {
                self.base = self.base.max(index);
                self.entries[..=if keep { index } else { LAST }].fill(Entry::Absent);
            }
        }
    }
}

/// A checkpoint manifest. The default value represents an empty or damaged manifest slot.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
struct Manifest {
    index: usize,
    installed: usize,
}

#[derive(Clone, PartialEq, Eq, Hash, Default, Debug)]
struct State {
    log: Log,
    newest: Manifest,
    older: Manifest,
    // The next four fields are volatile, and are lost in a crash.
    queue: VecDeque<Record>,
    applied: usize,
    releasable: usize,
    /// True if the newest manifest was fetched from a peer, and the replica has not yet been
    /// notified that it is written.
    is_installing: bool,
    // The remaining fields are ghost state, which only the checker uses.
    first_stale: usize,
    acknowledged: usize,
    installs: usize,
    was_corrupted: bool,
}

impl State {
    fn log_in_memory(&self, design: Design) -> Log {
        let mut log = self.log;
        self.queue.iter().for_each(|record| log.write(*record, design));
        log
    }

    fn is_durable(&self, index: usize) -> bool {
        !self.queue.iter().any(|it| matches!(it, Record::Chosen(at) if *at <= index))
    }

    fn apply_next(&mut self, design: Design) {
        if self.applied < LAST {
            self.applied += 1;
            if self.log_in_memory(design).entries[self.applied] != Entry::Chosen {
                self.queue.push_back(Record::Chosen(self.applied));
            }
        }
    }

    fn sync(&mut self, design: Design) {
        if let Some(record) = self.queue.pop_front() {
            self.log.write(record, design);
        }
    }

    /// Acknowledges entries at the earliest allowed moment. After a restart, the replica may apply
    /// every entry that it has acknowledged.
    fn acknowledge(mut self) -> Self {
        if self.queue.is_empty() {
            self.acknowledged = self.acknowledged.max(self.applied);
        }
        // Normalize the state to merge equivalent states.
        self.releasable = self.releasable.max(self.log.base);
        self
    }

    fn fetch(&mut self, index: usize) {
        if !self.is_installing && self.installs < 2 {
            self.installs += 1;
            self.is_installing = true;
            self.older = self.newest;
            self.newest = Manifest { index, installed: index };
        }
    }

    fn finish_install(&mut self, design: Design) {
        if !std::mem::take(&mut self.is_installing) {
            return;
        }
        let index = self.newest.index;
        if self.applied >= index {
            let is_durable = self.is_durable(self.older.index);
            return self.allow_release(is_durable || design.has(Flaw::ReleaseBeforeCatchUp));
        }
        let keep = design.has_gaps || self.log_in_memory(design).entries[index] == Entry::Chosen;
        self.restore(keep);
    }

    fn restore(&mut self, keep: bool) {
        self.applied = self.newest.index;
        self.queue.push_back(Record::Restore { index: self.applied, keep });
    }

    fn checkpoint(&mut self, design: Design) {
        // After an install, the protocol treats the log as durable up to the installed index.
        if !self.is_installing
            && (self.applied == self.newest.index || self.is_durable(self.applied))
        {
            self.older = self.newest;
            self.newest.index = self.applied;
            if design.has(Flaw::NumberNotInherited) {
                self.newest.installed = 0;
            }
            self.allow_release(self.is_durable(self.older.index));
        }
    }

    fn allow_release(&mut self, includes_older: bool) {
        let index = self.older.index.saturating_sub(usize::from(!includes_older));
        self.releasable = self.releasable.max(index);
    }

    /// Deletes the first log entry, as if each entry were stored in its own segment.
    fn release(&mut self, design: Design) {
        let mut limit = self.releasable;
        for record in &self.queue {
            if let Record::Restore { index, .. } = *record {
                let waits = !design.has_gaps && !design.has(Flaw::ReleaseBeforeRecord);
                limit = if waits { limit.min(index - 1) } else { limit.max(index) };
            }
        }
        if let Some(index) = (1..=limit).find(|it| self.log.entries[*it] != Entry::Absent) {
            self.log.entries[index] = Entry::Absent;
            self.log.base = self.log.base.max(index);
        }
    }

    /// Simulates a crash and restart, and checks the recovered state.
    fn start(mut self, design: Design) -> Result<Self, Violation> {
        let Manifest { index, installed } = self.newest;
        self.queue.clear();
        self.applied = index;
        self.releasable = 0;
        self.is_installing = false;
        let has_later = self.log.entries[index + 1..].iter().any(|it| *it != Entry::Absent);
        let has_hole =
            self.log.base < index && self.log.entries[index] == Entry::Absent && has_later;
        if self.log.base > index || has_hole && !design.has_gaps {
            if !self.was_corrupted {
                return Err(Violation::IntactDiskCalledDamaged);
            }
            // The log is quarantined. Repair then covers for the acknowledgements that were lost
            // with it.
            self.log = Log::default();
            self.acknowledged = 0;
        }
        let is_logged = installed <= self.log.base || design.has(Flaw::NumberIgnored);
        let voids = !is_logged && design.has(Flaw::UnloggedInstallVoidsLog);
        let has_entry = self.log.entries[index] == Entry::Chosen && !voids;
        let continues = self.log.base == index || has_entry && (is_logged || !design.has_gaps);
        self.allow_release(continues);
        if !continues {
            self.restore(design.has_gaps && !voids);
        }
        self.check(design)?;
        if design.has(Flaw::RecordNotWritten) {
            self.queue.clear();
        }
        Ok(self)
    }

    fn check(&self, design: Design) -> Result<(), Violation> {
        let log = self.log_in_memory(design);
        for index in self.applied + 1..=LAST {
            let entry = log.entries[index];
            let follows_conflict = !design.has_gaps && self.first_stale <= self.applied;
            if entry == Entry::Stale && (index <= self.acknowledged || follows_conflict) {
                return Err(Violation::StaleEntryRevived);
            }
            let stored = self.log.entries[index];
            let is_promise = design.has_gaps || stored == Entry::Chosen;
            if is_promise && entry != stored || index <= self.acknowledged && entry != Entry::Chosen
            {
                return Err(Violation::AcknowledgementLost);
            }
        }
        Ok(())
    }

    fn successors(&self, design: Design) -> Result<Vec<Self>, Violation> {
        let mut all = vec![self.clone().start(design)?];
        for newest in [self.newest, self.older] {
            let older = Manifest::default();
            all.push(Self { newest, older, was_corrupted: true, ..self.clone() }.start(design)?);
        }
        for step in
            [Self::apply_next, Self::sync, Self::finish_install, Self::checkpoint, Self::release]
        {
            let mut next = self.clone();
            step(&mut next, design);
            all.push(next);
        }
        for index in self.applied + 1..=LAST {
            let mut next = self.clone();
            next.fetch(index);
            all.push(next);
        }
        Ok(all.into_iter().map(Self::acknowledge).collect())
    }
}

/// Returns the initial states: a replica without a checkpoint, for every log that is valid under
/// the protocol.
fn first_states(design: Design) -> VecDeque<State> {
    let mut all = VecDeque::new();
    for number in 0..3_usize.pow(LAST as u32) {
        let digits: Vec<usize> = (0..LAST as u32).map(|at| number / 3_usize.pow(at) % 3).collect();
        if design.has_gaps || digits.is_sorted() {
            let mut log = Log::default();
            for (entry, digit) in log.entries[1..].iter_mut().zip(digits) {
                *entry = [Entry::Chosen, Entry::Stale, Entry::Absent][digit];
            }
            let first_stale = log
                .entries
                .iter()
                .position(|it| *it == Entry::Stale && !design.has_gaps)
                .unwrap_or(LAST);
            all.push_back(State { log, first_stale, ..State::default() });
        }
    }
    all
}

/// Explores all reachable states and returns their count, or the first violation.
fn explore(design: Design) -> Result<usize, Violation> {
    let mut open = first_states(design);
    let mut seen: HashSet<State> = open.iter().cloned().collect();
    while let Some(state) = open.pop_front() {
        let next =
            state.successors(design).inspect_err(|why| println!("{why:?} after {state:?}"))?;
        open.extend(next.into_iter().filter(|it| *it != state && seen.insert(it.clone())));
    }
    Ok(seen.len())
}

#[test]
fn crashes_during_installs_never_revive_or_lose_entries_even_if_a_manifest_is_lost() {
    for has_gaps in [false, true] {
        let states = explore(Design { has_gaps, flaw: None }).unwrap();
        println!("{states} states");
        assert!(states > 1000);
    }
}

#[test]
fn raft_and_zab_need_the_entry_at_the_checkpoint() {
    let with = |flaw| explore(Design { has_gaps: false, flaw: Some(flaw) });
    assert_eq!(with(Flaw::UnloggedInstallVoidsLog), Err(Violation::AcknowledgementLost));
    assert_eq!(with(Flaw::ReleaseBeforeRecord), Err(Violation::StaleEntryRevived));
    assert_eq!(with(Flaw::ReleaseBeforeCatchUp), Err(Violation::StaleEntryRevived));
    assert!(with(Flaw::RecordNotWritten).is_err());
}

#[test]
fn multi_paxos_needs_the_installed_index_and_its_accepted_slots() {
    let with = |flaw| explore(Design { has_gaps: true, flaw: Some(flaw) });
    for flaw in [
        Flaw::NumberIgnored,
        Flaw::NumberNotInherited,
        Flaw::UnloggedInstallVoidsLog,
        Flaw::RecordNotWritten,
    ] {
        assert!(with(flaw).is_err(), "{flaw:?}");
    }
}
