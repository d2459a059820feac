//! A minimal service: a counter that clients can add to and watch. It serves as an example and a
//! test of [`model::contract`], and is not exposed by any client API.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Codec, Fixed, Reader, decode};
use bytes::Bytes;
use model::transfer::{Fingerprint, ItemHome, PageBuilder, TransferCursor, TransferItem};

use model::chunk::{SnapshotError, reject_if};
use model::contract::{
    self, Checkpoint, DataModel, Executed, NotRetained, Operation, Page, Transfer,
};
use model::{AclCoverage, KeyRange, Limits, LogSpace, Meter, Need, Summary, Version};

/// The number of recent changes retained for watches.
const HISTORY_MAX: usize = 256;

/// The [accounted size](base::limits#accounted-sizes) of a [`Count`], in bytes.
const COUNT_COST: usize = 16;
base::assert_cost!(Count, COUNT_COST);

/// A command that modifies the counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Command {
    /// Adds the given amount to the counter.
    Add(i64),
    /// Resets the counter to zero. The upgrade tests use this as an entry kind introduced by the
    /// next release.
    Reset,
}

/// A query that reads the counter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Query;

/// A watch filter that matches every change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchFilter;

/// The value of the counter at one revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Count {
    /// The revision, which is incremented by every change.
    pub revision: Revision,
    /// The current value of the counter.
    pub sum: i64,
}

/// The state of a counter.
#[derive(Clone, Debug, Default)]
pub struct Data {
    now: Count,
    /// The most recent changes, oldest first.
    history: VecDeque<Count>,
}

/// The housekeeping policy. It does nothing, since a counter needs no housekeeping.
#[derive(Debug)]
pub struct Policy;

pub(crate) type Machine = model::machine::Machine<Data>;
pub(crate) type Response = Count;
pub(crate) type Change = Count;
pub(crate) type Events = Arc<[Count]>;

impl DataModel for Data {
    const SERVICE: u8 = 2;
    const HAS_ACLS: bool = false;
    const RESPONSE_BYTES_MAX: u64 = COUNT_COST as u64;
    type Command = Command;
    type Query = Query;
    type Response = Count;
    type Filter = WatchFilter;

    fn apply(
        &mut self,
        command: &Command,
        _: u64,
        _: &dyn Fn() -> bool,
        meter: &mut Meter,
    ) -> Executed<Count> {
        meter.write(COUNT_COST);
        let sum = match command {
            Command::Add(more) => self.now.sum.wrapping_add(*more),
            Command::Reset => 0,
        };
        self.now = Count { revision: self.now.revision.next(), sum };
        self.history.push_back(self.now);
        if self.history.len() > HISTORY_MAX {
            self.history.pop_front();
        }
        Executed { response: self.now, is_dropped: false }
    }

    fn evaluate(&self, _: &Query, meter: &mut Meter) -> Count {
        meter.visit(COUNT_COST);
        self.now
    }

    fn rejection(&self, _: &Command) -> Option<Count> {
        None
    }

    fn stored_bytes(&self) -> u64 {
        0
    }

    fn growth(&self, command: &Command) -> u64 {
        match command {
            Command::Add(_) | Command::Reset => 0,
        }
    }

    fn no_space(&self) -> Count {
        self.now
    }

    fn changes_since(&self, from: Revision) -> Result<impl Iterator<Item = Count>, NotRetained> {
        let oldest = self.history.front().map_or(self.now.revision.next(), |first| first.revision);
        if from < oldest && from > Revision::ZERO {
            return Err(NotRetained { oldest });
        }
        Ok(self.history.iter().copied().filter(move |change| change.revision >= from))
    }

    fn changes(
        &self,
        _: &WatchFilter,
        from: Revision,
        most: usize,
    ) -> Result<Page<Events>, NotRetained> {
        let events: Events = self.changes_since(from)?.take(most.max(1)).collect();
        let next = events.last().unwrap_or(&self.now).revision.next().max(from);
        Ok(Page { visited: events.len(), events, next })
    }

    fn revision(&self) -> Revision {
        self.now.revision
    }

    fn protection(&self) -> AclCoverage {
        AclCoverage::NONE
    }

    fn summary(&self) -> Summary {
        Summary { revision: self.now.revision, keys: 1, ..Summary::default() }
    }

    fn hash(&self) -> u64 {
        let mut bytes = Vec::new();
        self.put_head(&mut bytes);
        base::checksum::hash64(&bytes)
    }

    fn raise(&mut self, by: u64) {
        self.now.revision = Revision(self.now.revision.0.saturating_add(by));
        self.history.clear();
    }

    fn validate(&self) {
        let ends_now = self.history.back().is_none_or(|last| *last == self.now);
        base::invariant!(I194, ends_now && self.history.len() <= HISTORY_MAX);
    }
}

/// The entire state fits in the first chunk.
impl Checkpoint for Data {
    type Cursor = ();
    type Partial = Self;

    fn freeze(&self) -> Self {
        self.clone()
    }

    fn put_head(&self, out: &mut Vec<u8>) {
        self.now.put(out);
        Vec::from(self.history.clone()).put(out);
    }

    fn next_chunk(&mut self, (): &mut ()) -> Option<Bytes> {
        None
    }

    fn take_head(head: &mut Reader, _: u64) -> Result<Self, SnapshotError> {
        let now = Count::take(head)?;
        let history = Vec::take(head)?;
        reject_if(history.len() > HISTORY_MAX, "the history is too long")?;
        Ok(Self { now, history: history.into() })
    }

    fn add_chunk(_: &mut Self, got: u8, _: Reader) -> Result<(), SnapshotError> {
        Err(SnapshotError::Kind { got })
    }

    fn finish(partial: Self) -> Result<Self, SnapshotError> {
        Ok(partial)
    }
}

/// The sum is the only item to transfer, and there are no sessions.
impl Transfer for Data {
    fn export_sessions(&self, _: i64, _: &mut PageBuilder) -> bool {
        true
    }

    fn export_keys(&self, _: &Bytes, page: &mut PageBuilder) {
        let item = |_: &mut _| TransferItem::of(ItemHome::Key(Bytes::new()), &self.now.sum);
        page.add(0, || TransferCursor::Key(Bytes::new()), item);
    }

    fn advance_to(&mut self, revision: Revision) {
        self.raise(revision.0 - self.now.revision.0);
    }

    fn import(&mut self, item: &TransferItem, _: u64) -> Result<(), SnapshotError> {
        self.now.sum = decode(&item.body)?;
        Ok(())
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint { items: 1, sum: self.now.sum.cast_unsigned() }
    }

    fn restart_sessions(&mut self, _: u64) {}

    fn end_sessions(&mut self, _: u64) {}

    fn lock_lifetime_ms(&self) -> u64 {
        0
    }
}

impl model::machine::Policy<Data> for Policy {
    fn new(_: Limits) -> Self {
        Self
    }
}

impl Operation for Command {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        need(Need::User);
    }

    fn has_large_response(&self, _: bool) -> bool {
        false
    }
}

impl contract::Command for Command {
    fn name(&self) -> &'static str {
        match self {
            Self::Add(_) => "Add",
            Self::Reset => "Reset",
        }
    }

    fn since(&self) -> Version {
        match self {
            Self::Add(_) => Version::V1,
            Self::Reset => Version::NEXT,
        }
    }

    fn needed_space(&self) -> LogSpace {
        LogSpace::Deletions
    }

    fn may_take_lock(&self) -> bool {
        false
    }

    fn copied_bytes(&self) -> usize {
        0
    }
}

impl Operation for Query {
    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        need(Need::User);
    }

    fn has_large_response(&self, _: bool) -> bool {
        false
    }
}

impl contract::Query for Query {
    type Response = Count;
}

impl contract::Response for Count {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn is_ok(&self) -> bool {
        true
    }

    fn bytes(&self) -> u64 {
        COUNT_COST as u64
    }
}

impl contract::Change for Count {
    fn key(&self) -> &[u8] {
        &[]
    }

    fn revision(&self) -> Revision {
        self.revision
    }

    fn bytes(&self) -> u64 {
        0
    }
}

impl contract::Filter for WatchFilter {
    type Change = Count;
    type Events = Events;

    fn each_need(&self, need: &mut dyn FnMut(Need)) {
        need(Need::User);
    }

    fn keys(&self) -> KeyRange {
        KeyRange::From(Bytes::new())
    }

    fn select<'a>(&self, changes: impl Iterator<Item = &'a Count>) -> Events {
        changes.copied().collect()
    }

    fn changes(events: &Events) -> Vec<Count> {
        events.to_vec()
    }

    fn cover(&self, _: &Self) -> Self {
        Self
    }
}

base::variants!(Command { 1 => Add(more), 2 => Reset });
base::record!(Query {});
base::record!(WatchFilter {});
base::record!(Count { revision: Fixed, sum });

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_of_an_empty_counter_advances_past_revision_zero() {
        let page = Data::default().changes(&WatchFilter, Revision::ZERO, 9).unwrap();
        assert!(page.events.is_empty() && page.next > Revision::ZERO);
    }

    #[test]
    fn the_history_is_bounded_and_ends_with_the_current_value() {
        let mut data = Data::default();
        for _ in 0..=HISTORY_MAX {
            data.apply(&Command::Add(1), 0, &|| true, &mut data.meter());
            data.validate();
        }
        assert_eq!(data.history.len(), HISTORY_MAX);
    }
}
