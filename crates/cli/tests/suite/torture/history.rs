//! The history of operations that the clients record during a run.

use std::sync::Mutex;
use std::time::Instant;

/// A time in microseconds since the start of the run.
pub(crate) type Moment = u64;

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The write was acknowledged at this revision.
    Done(i64),
    /// The write may have been applied, or may still be applied later.
    Unknown,
    /// The write was definitely not applied.
    Nothing,
}

/// A put or delete. Every put has a unique value.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) key: String,
    /// The new value, or `None` for a deletion.
    pub(crate) value: Option<String>,
    pub(crate) begun: Moment,
    pub(crate) ended: Moment,
    pub(crate) outcome: Outcome,
}

/// A key's value and the revision that wrote it, or `None` if the key did not exist.
pub(crate) type Held = Option<(String, i64)>;

/// A read of one key.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    pub(crate) key: String,
    pub(crate) linearizable: bool,
    /// The revision at which the read was served.
    pub(crate) revision: i64,
    pub(crate) held: Held,
}

/// A change reported by a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) revision: i64,
    pub(crate) key: String,
    /// The new value, or `None` for a deletion.
    pub(crate) value: Option<String>,
}

/// One step in the history of a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The watcher started or resumed at this revision.
    From(i64),
    Resolved(Event, Moment),
    /// The history before this revision was compacted. This is the only permitted gap.
    Compacted(i64),
}

/// The complete history of one watcher.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched {
    pub(crate) prefix: String,
    pub(crate) steps: Vec<Step>,
    /// The revision up to which all events were delivered.
    pub(crate) upto: i64,
}

/// A lease and the key attached to it.
#[derive(Clone, Debug)]
pub(crate) struct Leased {
    pub(crate) key: String,
    /// The revision at which the key was written. It is written only once.
    pub(crate) revision: i64,
    pub(crate) ttl: Moment,
    /// The start and end times of the grant and of every acknowledged renewal.
    pub(crate) renewals: Vec<(Moment, Moment)>,
}

/// Everything that the clients observed.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) writes: Vec<Write>,
    pub(crate) reads: Vec<Read>,
    pub(crate) watches: Vec<Watched>,
    pub(crate) leases: Vec<Leased>,
}

/// The shared history recorder and its clock.
pub(crate) struct Notes {
    began: Instant,
    history: Mutex<History>,
}

impl Notes {
    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), history: Mutex::new(History::default()) }
    }

    pub(crate) fn now(&self) -> Moment {
        u64::try_from(self.began.elapsed().as_micros()).expect("no run is that long")
    }

    pub(crate) fn with<T>(&self, note: impl FnOnce(&mut History) -> T) -> T {
        note(&mut self.history.lock().expect("no client panics"))
    }
}
