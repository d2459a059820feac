//! One data directory's copy of a group, and the merging of several copies.

use super::report::{CopySummary, RescueError};
use super::values::SurvivingValues;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use any_model::State;
use base::{Ballot, GroupId, Index};
use consensus::contract::Stable;
use consensus::entry::{Entry, Place};
use consensus::kind::ProtocolKind;
use core::cell::OnceCell;
use metadata::keyspace::ServiceKind;
use model::value::{LoadedValue, ValueHandle, ValueNeeds};
use node::disk::restore::Restored;
use node::state::machine::GroupMachine;

/// A checkpointed state and the log after it. In a rescue, uncommitted entries count too.
#[derive(Clone, Debug)]
pub(super) struct GroupCopy {
    pub(super) protocol: ProtocolKind,
    pub(super) machine: GroupMachine,
    pub(super) place: Place,
    pub(super) log_time: u64,
    /// Whether the replica was an initial member or has received the group's state since. A newly added replica that
    /// has received nothing does not know what the group held.
    initialized: bool,
    /// The entries, each with the ballot under which it was last accepted.
    entries: Vec<(Ballot, Entry)>,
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
        stable: Stable,
        values: Rc<SurvivingValues>,
    ) -> Self {
        let protocol = state.protocol.unwrap_or(protocol);
        let Restored { machine, place, log_time, members, .. } = state;
        let initialized = members.is_some() || group <= GroupId::DEFAULT;
        let accepted = stable.accepted.iter().copied().map(Some).chain(core::iter::repeat(None));
        let entry =
            |(entry, accepted): (Entry, Option<Ballot>)| (accepted.unwrap_or(entry.ballot), entry);
        let entries = stable.entries.into_iter().zip(accepted).map(entry).collect();
        Self {
            protocol,
            machine,
            place,
            log_time,
            initialized,
            entries,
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
            entries: Vec::new(),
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

    /// The last log position, ordered as in elections.
    fn last(&self) -> Place {
        let last = self.entries.last();
        last.map_or(self.place, |(ballot, entry)| Place { ballot: *ballot, index: entry.index })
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
        self.replayed_others
            .get_or_init(|| self.others.iter().filter_map(|it| it.clone().apply().ok()).collect())
    }

    fn read(&self, value: &ValueHandle) -> Option<LoadedValue> {
        let mut needs = ValueNeeds::default();
        needs.get(value).or_else(|| self.values.as_ref()?.load(needs)?.held.pop())
    }

    /// Whether nothing was ever written.
    pub(super) fn is_untouched(&self) -> bool {
        self.place.index == Index::ZERO
    }

    /// Summarises the state, unless the replica never received any.
    pub(super) fn held(&self, node: &str) -> Option<CopySummary> {
        let state = self.machine.service().filter(|_| self.initialized || !self.is_untouched())?;
        Some(CopySummary {
            node: node.into(),
            index: self.place.index,
            term: self.place.ballot.round,
            revision: state.revision(),
            keys: state.summary().keys,
        })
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

    /// Applies the log as far as it has no gap.
    fn apply(mut self) -> Result<Self, RescueError> {
        for (_, entry) in core::mem::take(&mut self.entries) {
            if entry.index != self.place.index.next() {
                break;
            }
            let index = entry.index;
            let unknown = |_| {
                RescueError::Unreadable(format!("a newer version wrote the command at {index}"))
            };
            match self.load_for(&entry) {
                Ok(_held) => _ = self.machine.apply(&entry, &|| false).map_err(unknown)?,
                Err(_) => {
                    self.machine.service_mut().into_iter().for_each(|it| it.skip(index));
                    self.skipped_writes += 1;
                }
            }
            self.place = entry.place(self.place.ballot);
            self.log_time = self.log_time.max(entry.log_time);
        }
        Ok(self)
    }
}

/// Returns the most up-to-date state and the node that supplied most of it. Without gaps, the election rule picks one
/// copy. Where each index is decided separately, each entry comes from the copy that accepted it under the highest
/// ballot.
pub(super) fn best(
    copies: &[(&str, GroupCopy)],
) -> Result<Option<(String, GroupCopy)>, RescueError> {
    let Some((node, longest)) = copies.iter().max_by_key(|(_, copy)| copy.last()) else {
        return Ok(None);
    };
    let others: Vec<_> = copies.iter().map(|(_, copy)| copy.clone()).collect();
    if !longest.protocol.has_gaps() {
        let best = GroupCopy { others: others.clone(), ..longest.clone() }.apply()?;
        // Otherwise a later checkpoint may have the result of a write that needs a lost value.
        if best.skipped_writes == 0 {
            return Ok(Some(((*node).into(), best)));
        }
    }
    let base = copies.iter().map(|(_, copy)| copy).max_by_key(|copy| copy.place.index);
    let mut best = GroupCopy { others, ..base.unwrap_or(longest).clone() };
    let mut entries: BTreeMap<Index, (Ballot, Entry)> = BTreeMap::new();
    let has_entries =
        |copy: &&GroupCopy| longest.protocol.has_gaps() || core::ptr::eq(*copy, longest);
    for (ballot, entry) in
        copies.iter().map(|(_, copy)| copy).filter(has_entries).flat_map(|copy| &copy.entries)
    {
        let known = entries.get(&entry.index).map(|(known, _)| *known);
        if entry.index > best.place.index && known < Some(*ballot) {
            entries.insert(entry.index, (*ballot, entry.clone()));
        }
    }
    best.entries = entries.into_values().collect();
    Ok(Some(((*node).into(), best.apply()?)))
}
