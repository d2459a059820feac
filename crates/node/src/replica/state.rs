//! The state of one group: the result of applying its log.

use crate::event::{RequestError, Response};
use crate::replica::read::pending::ReadOrigin;
use crate::request::StateQuery;
use crate::request::admission::Requests;
use crate::request::rights::check_read;
use crate::request::snapshot::{Snapshot, Source};
use crate::state::machine::GroupMachine;
use crate::state::timeline::Timeline;
use base::{RequestId, Time};
use consensus::entry::{Entry, Place};
use service::request::Command;
use service::state::{State, UnknownCommand};
use service::volatile::{Limits, Volatile};

/// A state machine and the position up to which it has applied the log.
#[derive(Debug)]
pub(crate) struct AppliedState {
    pub(super) machine: GroupMachine,
    /// The position of the last applied entry.
    pub(super) place: Place,
    /// The log time of that entry.
    pub(super) clock: u64,
    /// The leaderships that led there.
    pub(super) timeline: Timeline,
    /// What the service keeps in memory beside its replicated state.
    pub(super) volatile: Volatile<ReadOrigin>,
    pub(super) limits: Limits,
}

impl AppliedState {
    pub(super) fn new(machine: GroupMachine, place: Place, clock: u64, limits: Limits) -> Self {
        let volatile = machine.service().map_or(Volatile::None, |it| Volatile::new(it, limits));
        Self { machine, place, clock, timeline: Timeline::starting_at(place), volatile, limits }
    }

    /// Applies the next committed entry. Returns the response if the entry is a command. A large response is built
    /// only if `is_awaited` says so.
    pub(super) fn apply(
        &mut self,
        entry: &Entry,
        now: Time,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Response>, UnknownCommand> {
        let response = self.machine.apply(entry, is_awaited)?;
        (self.place, self.clock) = (entry.place(self.place.ballot), entry.clock);
        self.timeline.push(entry, self.place.ballot);
        if let Some(state) = self.machine.service() {
            self.volatile.on_applied(state, now);
        }
        Ok(response)
    }

    /// Replaces the state with that of a checkpoint. Returns the old one.
    pub(super) fn replace(
        &mut self,
        machine: GroupMachine,
        place: Place,
        clock: u64,
    ) -> GroupMachine {
        let old = base::mutant!(
            InstallKeepsOldState,
            core::mem::replace(&mut self.machine, machine),
            machine
        );
        // A damaged disk does not record the service of a group. The checkpoint does.
        if let Some(state) = self.machine.service().filter(|state| !self.volatile.is_for(state)) {
            self.volatile = Volatile::new(state, self.limits);
        }
        (self.place, self.clock) = (place, clock);
        self.timeline = Timeline::starting_at(place);
        old
    }

    /// The state of the group's service; `None` for the metadata group.
    pub(crate) const fn service(&self) -> Option<&State> {
        self.machine.service()
    }

    /// The lowest revision of the users against which a request must have been authorized.
    pub(crate) fn fence(&self) -> u64 {
        base::mutant!(RevocationFenceIgnored, self.machine.fence(), 0)
    }

    /// Checks a pending read again before this state answers it: the metadata checks its caller, a shard its fence.
    pub(super) fn authorize_read(
        &self,
        requests: &Requests,
        id: RequestId,
        query: &StateQuery,
    ) -> Result<(), RequestError> {
        if let Some(metadata) = self.machine.metadata() {
            let allowed = check_read(metadata.users(), requests.caller(id), query);
            return base::mutant!(NoUsersAssumed, allowed, Ok(()));
        }
        let fence = self.fence();
        let is_current = fence == 0 || requests.auth_revision(id) >= fence;
        is_current.then_some(()).ok_or(RequestError::RightsChanged)
    }

    /// Whether a command fits the quota. If it does not, the service will want to raise an alarm.
    pub(crate) fn check_quota(&mut self, command: &Command) -> bool {
        self.machine.service().is_none_or(|state| self.volatile.has_space(state, command))
    }

    /// Whether all compacted history has been freed.
    pub(super) fn is_swept(&self) -> bool {
        self.machine.service().is_none_or(State::is_swept)
    }

    /// The whole state, for a backup.
    pub(super) fn snapshot(&self, partial: bool) -> Snapshot {
        let source = match self.machine.metadata() {
            Some(metadata) => Source::Metadata(Some(metadata.for_backup().encode())),
            None => self.machine.freeze(),
        };
        Snapshot::new(self.place, self.clock, partial, source)
    }
}
