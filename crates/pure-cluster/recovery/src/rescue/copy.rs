//! Represents the copy of a group in one data directory, and replays log entries on top of it.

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

/// A group's state, initially loaded from a checkpoint, and the logs from the same data directory.
#[derive(Clone, Debug)]
pub(super) struct GroupCopy {
    pub(super) protocol: ProtocolKind,
    pub(super) machine: GroupMachine,
    pub(super) place: Place,
    pub(super) log_time: u64,
    /// True if the replica was an initial member or has since received the group's state. A newly
    /// added replica that has not received anything has no information about the group's contents.
    pub(super) initialized: bool,
    /// The readable parts of the directory's live and quarantined logs.
    pub(super) logs: Rc<[ReadableLog]>,
    /// The source of the state's large values, or `None` for an empty state.
    values: Option<Rc<SurvivingValues>>,
    /// All copies of the group, used as a fallback for values that this copy cannot read. Only set
    /// on the chosen copy.
    others: Vec<Self>,
    replayed_others: OnceCell<Vec<Self>>,
    /// The number of entries that were skipped because they need a value that is missing from every
    /// copy.
    pub(super) skipped_writes: u64,
}

impl GroupCopy {
    /// Creates a copy from a restored checkpoint. `protocol` is used unless the checkpoint
    /// specifies one.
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

    /// Creates an empty state for a group that has no surviving copy.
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

    /// Sets the data model and protocol if the copy has no checkpoint. A damaged checkpoint
    /// provides neither.
    pub(super) fn adopt(&mut self, group: GroupId, service: ServiceKind, protocol: ProtocolKind) {
        if self.is_untouched() {
            self.machine = GroupMachine::new(group, service);
            self.protocol = protocol;
        }
    }

    /// Returns the name of the node that this copy came from, or an empty string if no copy
    /// survived.
    pub(super) fn node(&self) -> &str {
        self.values.as_ref().map_or("", |it| &it.node)
    }

    /// Returns a clone that falls back to `copies` for any large values that are missing from its
    /// own directory.
    pub(super) fn with_values_of(&self, copies: &[Self]) -> Self {
        Self { others: copies.to_vec(), ..self.clone() }
    }

    /// Loads the requested large values, falling back to the other copies if necessary.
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

    /// Returns the other copies with their own logs replayed. This recovers values that are newer
    /// than their checkpoints.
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

    /// Returns true if no entries have been applied to this copy.
    pub(super) fn is_untouched(&self) -> bool {
        self.place.index == Index::ZERO
    }

    /// Returns true if the replica has ever received the group's state.
    pub(super) fn has_state(&self) -> bool {
        self.initialized || !self.is_untouched()
    }

    /// Returns the latest revision, or zero for the metadata group.
    pub(super) fn revision(&self) -> Revision {
        self.machine.service().map_or(Revision(0), State::revision)
    }

    /// Loads all large values that are needed to apply an entry.
    fn load_for(&self, entry: &Entry) -> Result<ValueNeeds, RescueError> {
        let mut held = self.machine.needs(entry, &|| false);
        while !held.is_met() {
            let _read = self.load(held)?;
            held = self.machine.needs(entry, &|| false);
        }
        Ok(held)
    }

    /// Deletes the keys in `state` whose values are missing from every copy, and returns a
    /// description of each. `state` must not have any history.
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

    /// Applies entries that directly follow the current state.
    pub(super) fn apply(&mut self, entries: &[Entry]) -> Result<(), RescueError> {
        for entry in entries {
            let index = entry.index;
            invariant!(I260, index == self.place.index.next(), "{index} after {}", self.place);
            let unknown = |_| {
                RescueError::Unreadable(format!(
                    "the log entry at index {index} was written by a newer version of Trimaran"
                ))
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
