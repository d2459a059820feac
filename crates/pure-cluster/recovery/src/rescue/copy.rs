//! One data directory's copy of a group, and the replay of log entries on it.

use super::report::RescueError;
use super::values::SurvivingValues;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use any_model::State;
use base::{GroupId, Index, Revision, invariant};
use consensus::entry::{Entry, Place};
use consensus::kind::ProtocolKind;
use core::cell::OnceCell;
use metadata::keyspace::ServiceKind;
use model::value::{LoadedValue, ValueHandle, ValueNeeds};
use node::disk::restore::Restored;
use node::disk::stable::readable::ReadableLog;
use node::state::machine::GroupMachine;

/// A state, initially that of a checkpoint, and the logs that were found beside it.
#[derive(Clone, Debug)]
pub(super) struct GroupCopy {
    pub(super) protocol: ProtocolKind,
    pub(super) machine: GroupMachine,
    pub(super) place: Place,
    pub(super) log_time: u64,
    /// Whether the replica was an initial member or has received the group's state since. A newly added replica that
    /// has received nothing does not know what the group held.
    pub(super) initialized: bool,
    /// The readable parts of the directory's live and quarantined logs.
    pub(super) logs: Rc<[ReadableLog]>,
    /// Where the large values of the state are; `None` for an empty one.
    values: Option<Rc<SurvivingValues>>,
    /// In the chosen copy: all copies of the group, which may have a value that this one cannot read.
    others: Vec<Self>,
    replayed_others: OnceCell<Vec<Self>>,
    /// The entries that were not applied, because they need a value that no copy has.
    pub(super) skipped_writes: u64,
}

impl GroupCopy {
    /// `protocol` applies unless the checkpoint records another.
    pub(super) fn new(
        group: GroupId,
        protocol: ProtocolKind,
        state: Restored,
        logs: Vec<ReadableLog>,
        values: Rc<SurvivingValues>,
    ) -> Self {
        let protocol = state.protocol.unwrap_or(protocol);
        let Restored { machine, place, log_time, members, .. } = state;
        let initialized = members.is_some() || group <= GroupId::DEFAULT;
        Self {
            protocol,
            machine,
            place,
            log_time,
            initialized,
            logs: logs.into(),
            values: Some(values),
            others: Vec::new(),
            replayed_others: OnceCell::new(),
            skipped_writes: 0,
        }
    }

    /// An empty state, for a group of which no copy survived.
    pub(super) fn empty(group: GroupId, service: ServiceKind, protocol: ProtocolKind) -> Self {
        let mut machine = GroupMachine::new(group, service);
        let index = machine.applied().next();
        machine.service_mut().into_iter().for_each(|it| it.skip(index));
        let place = Place { index, ..Place::default() };
        Self {
            protocol,
            machine,
            place,
            log_time: 0,
            initialized: false,
            logs: Rc::default(),
            values: None,
            others: Vec::new(),
            replayed_others: OnceCell::new(),
            skipped_writes: 0,
        }
    }

    /// Sets the data model and the protocol, unless a checkpoint has entries. A damaged checkpoint names neither.
    pub(super) fn adopt(&mut self, group: GroupId, service: ServiceKind, protocol: ProtocolKind) {
        if self.is_untouched() {
            self.machine = GroupMachine::new(group, service);
            self.protocol = protocol;
        }
    }

    /// The name of the node whose directory it is from; empty if no copy survived.
    pub(super) fn node(&self) -> &str {
        self.values.as_ref().map_or("", |it| &it.node)
    }

    /// A clone that reads a large value from `copies` if its own directory has lost it.
    pub(super) fn with_values_of(&self, copies: &[Self]) -> Self {
        Self { others: copies.to_vec(), ..self.clone() }
    }

    /// Reads large values of the state.
    pub(super) fn load(&self, needs: ValueNeeds) -> Result<ValueNeeds, RescueError> {
        let Some(values) = &self.values else { return Ok(needs) };
        if let Some(held) = values.load(needs.clone()) {
            return Ok(held);
        }
        let mut held = needs;
        for value in core::mem::take(&mut held.missing) {
            let of_other = |other: &Self| {
                value.supply(
                    other.read(&other.machine.service()?.value_named(value.name())?)?.as_ref(),
                )
            };
            let found = self
                .read(&value)
                .or_else(|| self.others.iter().find_map(of_other))
                .or_else(|| self.replayed_others().iter().find_map(of_other));
            held.held
                .push(found.ok_or_else(|| RescueError::LostValue { node: values.node.clone() })?);
        }
        Ok(held)
    }

    /// The other copies after their own logs, which have the values that are newer than their checkpoints.
    fn replayed_others(&self) -> &[Self] {
        let replayed = |other: &Self| {
            let logs =
                other.logs.iter().filter_map(|it| it.continuation(other.protocol, other.place));
            let log = logs.max_by_key(|it| it.rank)?;
            let mut copy = other.clone();
            copy.apply(log.entries).ok().map(|()| copy)
        };
        self.replayed_others.get_or_init(|| self.others.iter().filter_map(replayed).collect())
    }

    fn read(&self, value: &ValueHandle) -> Option<LoadedValue> {
        let mut needs = ValueNeeds::default();
        needs.get(value).or_else(|| self.values.as_ref()?.load(needs)?.held.pop())
    }

    /// Whether nothing was ever written.
    pub(super) fn is_untouched(&self) -> bool {
        self.place.index == Index::ZERO
    }

    /// Whether the replica has ever received the group's state.
    pub(super) fn has_state(&self) -> bool {
        self.initialized || !self.is_untouched()
    }

    /// The newest revision; zero for the metadata.
    pub(super) fn revision(&self) -> Revision {
        self.machine.service().map_or(Revision(0), State::revision)
    }

    /// Reads all values that an entry needs.
    fn load_for(&self, entry: &Entry) -> Result<ValueNeeds, RescueError> {
        let mut held = self.machine.needs(entry, &|| false);
        while !held.is_met() {
            let _read = self.load(held)?;
            held = self.machine.needs(entry, &|| false);
        }
        Ok(held)
    }

    /// Deletes the keys of `state` whose values no copy has, and returns them in words. It must have no history.
    pub(super) fn drop_lost_values(&self, state: &mut State) -> Vec<String> {
        let mut frozen = state.freeze();
        while frozen.next_state_chunk().is_some() {}
        let mut dropped = Vec::new();
        for value in frozen.take_values() {
            let mut needs = ValueNeeds::default();
            if needs.get(&value).is_none() && self.load(needs).is_err() {
                dropped.push(state.describe_value(value.name()));
                state.discard_value(value.name());
            }
        }
        if !dropped.is_empty() {
            state.raise(1);
        }
        dropped
    }

    /// Applies entries that follow the state.
    pub(super) fn apply(&mut self, entries: &[Entry]) -> Result<(), RescueError> {
        for entry in entries {
            let index = entry.index;
            invariant!(I260, index == self.place.index.next(), "{index} after {}", self.place);
            let unknown = |_| {
                RescueError::Unreadable(format!("a newer version wrote the command at {index}"))
            };
            match self.load_for(entry) {
                Ok(_held) => _ = self.machine.apply(entry, &|| false).map_err(unknown)?,
                Err(_) => {
                    self.machine.service_mut().into_iter().for_each(|it| it.skip(index));
                    self.skipped_writes += 1;
                }
            }
            self.place = entry.place(self.place.ballot);
            self.log_time = self.log_time.max(entry.log_time);
        }
        Ok(())
    }
}
