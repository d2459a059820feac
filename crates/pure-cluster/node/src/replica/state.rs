//! The state of one group: the result of applying its log.

use crate::disk::values::ValueLoad;
use crate::event::{RequestError, Response};
use crate::replica::read::pending::ReadOrigin;
use crate::request::StateQuery;
use crate::request::admission::Requests;
use crate::request::rights::check_read;
use crate::request::snapshot::{Snapshot, Source};
use crate::state::machine::GroupMachine;
use crate::state::timeline::Timeline;
use any_model::{Policy, Query, State};
use base::codec::CodecError;
use base::{RequestId, Time};
use consensus::entry::{Entry, Place};
use consensus::kind::ProtocolKind;
use model::machine::rebuild::{RebuildState, ShardPhase};
use model::quota::Space;
use model::session::{SessionLeader, Sessions};
use model::{Limits, Unavailable};

/// A state machine and the position up to which it has applied the log.
#[derive(Debug)]
pub(crate) struct AppliedState {
    pub(super) machine: GroupMachine,
    /// The position of the last applied entry.
    pub(super) place: Place,
    /// The log time of that entry.
    pub(super) log_time: u64,
    /// The leaderships that led there.
    pub(super) timeline: Timeline,
    /// What the node does for the service beside applying its log; `None` for the metadata group.
    pub(super) policy: Option<Policy>,
    /// The timers of the service's sessions while this replica leads, and the queries that wait for them.
    pub(super) sessions: SessionLeader<(ReadOrigin, Query)>,
    pub(super) limits: Limits,
    /// What the shard might hold at the last tick at which it was awake.
    pub(crate) space: Option<Space>,
    /// The large values that the next entry waits for, and since when by the node's clock.
    pub(super) awaited: Option<(ValueLoad, Time)>,
    /// It has waited so long that other replicas should lead and serve.
    pub(super) is_stuck: bool,
    /// When it last began to give up a leadership for that reason.
    pub(super) handed_over: Option<Time>,
}

impl AppliedState {
    pub(super) fn new(
        mut machine: GroupMachine,
        place: Place,
        log_time: u64,
        limits: Limits,
    ) -> Self {
        if let Some(service) = machine.service_mut() {
            service.set_large_value_bytes(limits.large_value_bytes);
        }
        let policy = machine.kind().map(|it| Policy::new(it, limits));
        let sessions = SessionLeader::default();
        Self {
            machine,
            place,
            log_time,
            timeline: Timeline::starting_at(place),
            policy,
            sessions,
            limits,
            space: None,
            awaited: None,
            is_stuck: false,
            handed_over: None,
        }
    }

    /// Applies the next committed entry. Returns the response if the entry is a command. A large response is built
    /// only if `is_awaited` says so.
    pub(super) fn apply(
        &mut self,
        entry: &Entry,
        group_time: Time,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Response>, CodecError> {
        let before = self.service().and_then(State::shortage);
        let response = self.machine.apply(entry, is_awaited)?;
        if self.service().and_then(State::shortage).is_some_and(|it| Some(it) != before) {
            // Only a measurement from after the refusal may clear its alarm.
            self.space = None;
        }
        self.place = entry.place(self.place.ballot);
        self.log_time = entry.log_time;
        self.timeline.push(entry, self.place.ballot);
        if let Some((table, log_time)) = session_table(&self.machine) {
            self.sessions.on_applied(table, log_time, group_time);
        }
        Ok(response)
    }

    /// Replaces the state with that of a checkpoint. Returns the old one.
    pub(super) fn replace(
        &mut self,
        machine: GroupMachine,
        place: Place,
        log_time: u64,
    ) -> GroupMachine {
        let old = base::mutant!(
            InstallKeepsOldState,
            core::mem::replace(&mut self.machine, machine),
            machine
        );
        self.awaited = None;
        if let Some(service) = self.machine.service_mut() {
            service.set_large_value_bytes(self.limits.large_value_bytes);
        }
        // A damaged disk does not record the service of a group. The checkpoint does.
        if self.machine.kind() != old.kind() {
            self.policy = self.machine.kind().map(|it| Policy::new(it, self.limits));
        }
        self.place = place;
        self.log_time = log_time;
        self.timeline = Timeline::starting_at(place);
        old
    }

    /// The state of the group's service; `None` for the metadata group.
    pub(crate) fn service(&self) -> Option<&State> {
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
        is_current.then_some(()).ok_or(RequestError::Unavailable(Unavailable::RightsChanged))
    }

    /// Whether the service has no work that is pending or will become due over time.
    pub(super) fn is_idle(&self) -> bool {
        let RebuildState { phase, lock_delay_ms, .. } = self.machine.rebuild_state();
        self.policy.as_ref().is_none_or(Policy::is_idle)
            // The leader opens the shard, and allows its locks.
            && phase == ShardPhase::Open && lock_delay_ms == 0
            // A higher quota or free memory ends it without a request.
            && self.machine.service().and_then(State::shortage).is_none()
            && session_table(&self.machine).is_none_or(|(table, _)| table.owned().next().is_none())
    }

    /// Whether all discarded history has been freed.
    pub(super) fn is_swept(&self) -> bool {
        self.machine.service().is_none_or(State::is_swept)
    }

    /// The whole state, for a backup.
    pub(super) fn snapshot(&self, protocol: ProtocolKind, is_partial: bool) -> Snapshot {
        let source = match self.machine.metadata() {
            Some(metadata) => Source::Metadata(Some(metadata.for_backup().encode())),
            None => self.machine.freeze(),
        };
        Snapshot { place: self.place, log_time: self.log_time, protocol, is_partial, source }
    }
}

/// The sessions of a loaded service that has any, and its log time.
pub(super) fn session_table(machine: &GroupMachine) -> Option<(&Sessions, u64)> {
    machine.service().and_then(|state| Some((state.sessions()?, state.log_time())))
}
