//! Holds a replica's state machine, which is the result of applying its log.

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
    /// The log time of the last applied entry.
    pub(super) log_time: u64,
    /// The recent leaderships in the applied part of the log.
    pub(super) timeline: Timeline,
    /// The data model's maintenance policy, such as automatic compaction. `None` for the metadata
    /// group.
    pub(super) policy: Option<Policy>,
    /// The session timers, which only run on the leader, and the queries that are waiting for them.
    pub(super) sessions: SessionLeader<(ReadOrigin, Query)>,
    pub(super) limits: Limits,
    /// The shard's space limits, as of the last tick at which it was awake.
    pub(crate) space: Option<Space>,
    /// The large values that the next entry is waiting for, and the node time at which the wait
    /// started.
    pub(super) awaited: Option<(ValueLoad, Time)>,
    /// True if the wait has lasted so long that other replicas should lead and serve requests
    /// instead.
    pub(super) is_stuck: bool,
    /// The time at which this replica last started a leadership transfer because it was stuck.
    pub(super) last_transfer_at: Option<Time>,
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
            last_transfer_at: None,
        }
    }

    /// Applies the next committed entry, and returns the response if the entry is a command. A
    /// large response is only built if `is_awaited` returns true.
    pub(super) fn apply(
        &mut self,
        entry: &Entry,
        group_time: Time,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Response>, CodecError> {
        let before = self.service().and_then(State::shortage);
        let response = self.machine.apply(entry, is_awaited)?;
        if self.service().and_then(State::shortage).is_some_and(|it| Some(it) != before) {
            // A new alarm was raised. Discard the old measurement, because only a later one may
            // clear the alarm.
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

    /// Replaces the state machine with one from a checkpoint, and returns the old one.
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
        // After disk damage, the replica may have started with the wrong data model. The checkpoint
        // has the right one.
        if self.machine.kind() != old.kind() {
            self.policy = self.machine.kind().map(|it| Policy::new(it, self.limits));
        }
        self.place = place;
        self.log_time = log_time;
        self.timeline = Timeline::starting_at(place);
        old
    }

    /// Returns the shard's state, or `None` for the metadata group.
    pub(crate) fn service(&self) -> Option<&State> {
        self.machine.service()
    }

    /// Returns the minimum auth revision at which a request must have been authorized.
    pub(crate) fn fence(&self) -> u64 {
        base::mutant!(RevocationFenceIgnored, self.machine.fence(), 0)
    }

    /// Authorizes a pending read again just before it is served. The metadata group checks the
    /// caller's permissions, and a shard checks the read's auth revision against its fence.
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

    /// Returns true if the state machine has no pending work, and none that will become due as time
    /// passes.
    pub(super) fn is_idle(&self) -> bool {
        let RebuildState { phase, lock_delay_ms, .. } = self.machine.rebuild_state();
        self.policy.as_ref().is_none_or(Policy::is_idle)
            // After a rebuild, the leader still has to open the shard and enable its locks.
            && phase == ShardPhase::Open && lock_delay_ms == 0
            && self.machine.service().and_then(State::tracked_rebuild).is_none()
            // A space alarm must clear without any request once the quota is raised or memory is
            // freed.
            && self.machine.service().and_then(State::shortage).is_none()
            && session_table(&self.machine).is_none_or(|(table, _)| table.owned().next().is_none())
    }

    /// Returns true if all compacted history has been freed.
    pub(super) fn is_swept(&self) -> bool {
        self.machine.service().is_none_or(State::is_swept)
    }

    /// Returns a snapshot of the entire state, for a backup.
    pub(super) fn snapshot(&self, protocol: ProtocolKind, is_partial: bool) -> Snapshot {
        let source = match self.machine.metadata() {
            Some(metadata) => Source::Metadata(Some(metadata.for_backup().encode())),
            None => self.machine.freeze(),
        };
        Snapshot { place: self.place, log_time: self.log_time, protocol, is_partial, source }
    }
}

/// Returns the session table and the log time, if the state is loaded and its data model has
/// sessions.
pub(super) fn session_table(machine: &GroupMachine) -> Option<(&Sessions, u64)> {
    machine.service().and_then(|state| Some((state.sessions()?, state.log_time())))
}
