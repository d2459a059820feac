//! The state of a shard of any service. [`Machine`] and [`DataModel`] document each method in full.

use crate::list::{ServiceKind, each, per_service};
use crate::request::{Change, Command, Events, Filter, Query, ServiceResponse};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::codec::Read;
use base::{Index, KeyspaceId, Revision, Time};
use bytes::Bytes;
use core::time::Duration;
use model::chunk::SnapshotError;
use model::contract::{DataModel, NotRetained, Page};
use model::machine::rebuild::{RebuildState, ShardPhase, ShardReport};
use model::machine::snapshot::{Frozen, Restore as RestoreOf};
use model::machine::{Applied, Machine, Policy as _};
use model::quota::{Admission, Shortage, Space};
use model::session::{SessionChange, Sessions};
use model::transfer::{TransferCursor, TransferPage};
use model::value::{ValueChunk, ValueHandle, ValueNeeds};
use model::{
    LargeValues, Limits, LogRoom, Meter, Metered, Summary, Unavailable, Unfinished, Version,
};

per_service! {
    /// The replicated state of one shard, identical on all replicas at the same applied index.
    #[derive(Clone, Debug)]
    State: Machine<Data>
}

per_service! {
    /// What a node does for a shard beside applying its log.
    #[derive(Debug)]
    Policy: Policy
}

per_service! {
    /// A snapshot of a state, which yields chunks.
    #[derive(Clone, Debug)]
    StateSnapshot: Frozen<Data>
}

per_service! {
    /// A restore in progress.
    #[derive(Debug)]
    Restore: RestoreOf<Data>
}

impl State {
    /// The state before the first entry.
    #[must_use]
    pub fn new(service: ServiceKind, keyspace: KeyspaceId) -> Self {
        each!(service => own::Machine::new(keyspace).into())
    }

    /// Applies the entry at `index`. Fails if this build cannot decode it.
    pub fn apply(
        &mut self,
        index: Index,
        log_time: u64,
        body: &Bytes,
        is_awaited: &dyn Fn() -> bool,
    ) -> Read<Applied<ServiceResponse>> {
        each!(State(it) = self => Ok(it.apply(index, log_time, body, is_awaited)?.map(|it| it.map(Into::into))))
    }

    /// Reads the state as it is; `None` if the query is for another service. Only etcd's API has alarms, so its
    /// query lists those of every service.
    #[must_use]
    pub fn query(
        &self,
        query: &Query,
        interrupt_after: Option<u64>,
    ) -> Option<Metered<Result<ServiceResponse, Unfinished>>> {
        if matches!(query, Query::Etcd(etcd::Query::Alarms)) {
            let value = self.etcd_response(etcd::OpResult::Alarms(self.summary().alarms));
            return Some(Metered { value: Ok(value), work: Meter::VISIT });
        }
        each!(State(it) = self, Query(query) = query => {
            let mut meter = it.meter();
            meter.interrupt_after = interrupt_after;
            let response = it.evaluate(query, &mut meter).into();
            if let Some(most) = interrupt_after.filter(|_| meter.is_interrupted()) {
                // Some work is charged before it is done.
                return Some(Metered { value: Err(Unfinished::Interrupted), work: Meter::VISIT + most });
            }
            let work = Meter::VISIT + meter.work();
            let value = if meter.needs.is_met() { Ok(response) } else { Err(Unfinished::Values(meter.needs)) };
            Some(Metered { value, work })
        }, else None)
    }

    /// A cheap copy that answers every query alike.
    #[must_use]
    pub fn clone_for_reads(&self) -> Self {
        each!(State(it) = self => it.clone_for_reads().into())
    }

    /// The large values that the next entry needs.
    #[must_use]
    pub fn needs(&self, body: &Bytes, is_awaited: &dyn Fn() -> bool) -> ValueNeeds {
        each!(State(it) = self => it.needs(body, is_awaited))
    }

    /// Whether an entry has a command whose size bounds its work.
    #[must_use]
    pub fn has_bounded_work(&self, body: &Bytes) -> bool {
        each!(State(it) = self => it.has_bounded_work(body))
    }

    /// The part of the state that stays on disk.
    #[must_use]
    pub fn large_values(&self) -> LargeValues {
        each!(State(it) = self => it.large_values())
    }

    /// Sets the size from which a new value stays on disk.
    pub fn set_large_value_bytes(&mut self, bytes: usize) {
        each!(State(it) = self => it.set_large_value_bytes(bytes))
    }

    /// The large value to which another replica gave this name, if it is still kept.
    #[must_use]
    pub fn value_named(&self, name: &[u8]) -> Option<ValueHandle> {
        each!(State(it) = self => it.value_named(name))
    }

    /// That value, in words for an operator.
    #[must_use]
    pub fn describe_value(&self, name: &[u8]) -> alloc::string::String {
        each!(State(it) = self => it.describe_value(name))
    }

    /// Deletes the data that has that value, which is lost.
    pub fn discard_value(&mut self, name: &[u8]) {
        each!(State(it) = self => it.discard_value(name))
    }

    /// How far a rebuild has come with this shard.
    #[must_use]
    pub const fn rebuild_state(&self) -> &RebuildState {
        each!(State(it) = self => it.rebuild_state())
    }

    /// Whether this shard may not grant the lock that a command could take.
    #[must_use]
    pub fn delays_lock(&self, command: &Command) -> bool {
        let delayed = Err(Unavailable::LocksDelayed);
        each!(State(it) = self, Command(command) = command => it.check_writable(Some(command)) == delayed, else false)
    }

    /// The items from `from` on, for the shards of a rebuilt keyspace. The error names large values that must be read first.
    pub fn export(
        &self,
        from: &TransferCursor,
        bytes_max: u64,
    ) -> Result<TransferPage, ValueNeeds> {
        each!(State(it) = self => it.export(from, bytes_max))
    }

    /// What a rebuild must know of this shard.
    #[must_use]
    pub fn report(&self) -> ShardReport {
        each!(State(it) = self => it.report())
    }

    /// Whether a new shard has space for so many more bytes.
    #[must_use]
    pub fn has_space_for(&self, bytes: u64, space: &Space) -> bool {
        each!(State(it) = self => it.has_space_for(bytes, space))
    }

    /// The work of the last entry.
    #[must_use]
    pub fn last_work(&self) -> u64 {
        each!(State(it) = self => it.last_work())
    }

    /// The response to a command of another service. There is one only to etcd's command to disarm: the alarms of other
    /// services clear by themselves, so it succeeds and changes nothing.
    #[must_use]
    pub fn respond_to_other_service(&self, command: &Command) -> Option<ServiceResponse> {
        let disarms = matches!(command, Command::Etcd(etcd::Command::Alarm(it)) if !it.raise);
        disarms.then(|| self.etcd_response(etcd::OpResult::Alarm(Vec::new())))
    }

    fn etcd_response(&self, result: etcd::OpResult) -> ServiceResponse {
        etcd::Response { revision: self.revision(), result: Ok(result) }.into()
    }

    /// The response to a command of this service that needs no log entry, because it is invalid.
    #[must_use]
    pub fn rejection(&self, command: &Command) -> Option<ServiceResponse> {
        each!(State(it) = self, Command(command) = command => it.rejection(command).map(Into::into), else None)
    }

    /// Decides whether a command may be proposed; `None` if it is for another service.
    #[must_use]
    pub fn admit(&self, command: &Command, space: &Space, in_flight: u64) -> Option<Admission> {
        each!(State(it) = self, Command(command) = command => Some(it.admit(command, space, in_flight)), else None)
    }

    /// The response to a command that does not fit.
    #[must_use]
    pub fn no_space(&self) -> ServiceResponse {
        each!(State(it) = self => it.no_space().into())
    }

    /// The bytes that count towards the quota.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        each!(State(it) = self => it.stored_bytes())
    }

    /// Why the shard refuses to grow, if that ends by itself.
    #[must_use]
    pub fn shortage(&self) -> Option<Shortage> {
        each!(State(it) = self => it.shortage())
    }

    /// Calls `visit` for every change from revision `from` on, in order.
    pub fn each_change(
        &self,
        from: Revision,
        mut visit: impl FnMut(Change),
    ) -> Result<(), NotRetained> {
        each!(State(it) = self => it.changes_since(from)?.for_each(|change| visit(change.into())));
        Ok(())
    }

    /// Rejects a watch from a revision that is no longer kept.
    pub fn check_retained(&self, from: Revision) -> Result<(), NotRetained> {
        each!(State(it) = self => it.changes_since(from).map(drop))
    }

    /// The changes that match `filter` from revision `from` on, of at most `most` revisions. A filter of another
    /// service matches nothing.
    pub fn changes(
        &self,
        filter: &Filter,
        from: Revision,
        most: usize,
    ) -> Result<Page<Events>, NotRetained> {
        each!(State(it) = self, Filter(filter) = filter => {
            let Page { events, next, visited } = it.changes(filter, from, most)?;
            Ok(Page { events: events.into(), next, visited })
        }, else {
            let events = each!(filter.service() => own::Events::default().into());
            Ok(Page { events, next: self.revision().next(), visited: 0 })
        })
    }

    /// The body of the entry that applies a change of the sessions; `None` if the service has none.
    #[must_use]
    pub fn encode_session_change(&self, change: SessionChange) -> Option<Bytes> {
        each!(State(it) = self => own::Data::session_command(change).map(|command| it.encode_own(&command)))
    }

    /// Takes a cheap snapshot for a slow reader.
    #[must_use]
    pub fn freeze(&self) -> StateSnapshot {
        each!(State(it) = self => Frozen::of(it).into())
    }

    /// Passes over the entry at `index`, which holds no command.
    pub fn skip(&mut self, index: Index) {
        each!(State(it) = self => it.skip(index))
    }

    /// How far the log is applied.
    #[must_use]
    pub fn applied(&self) -> Index {
        each!(State(it) = self => it.applied())
    }

    /// The newest log time of an applied command, in milliseconds.
    #[must_use]
    pub fn log_time(&self) -> u64 {
        each!(State(it) = self => it.log_time())
    }

    /// The minimum auth revision at which a request must have been authorized.
    #[must_use]
    pub fn fence(&self) -> u64 {
        each!(State(it) = self => it.fence())
    }

    /// The newest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        each!(State(it) = self => it.revision())
    }

    /// What the ACLs of its data model protect.
    #[must_use]
    pub fn protection(&self) -> model::AclCoverage {
        each!(State(it) = self => it.protection())
    }

    /// The current statistics.
    #[must_use]
    pub fn summary(&self) -> Summary {
        each!(State(it) = self => it.summary())
    }

    /// A hash of the state, equal on all replicas at the same applied index.
    #[must_use]
    pub fn hash(&self) -> u64 {
        each!(State(it) = self => it.hash())
    }

    /// Checks the invariants of the whole state and stops the process on a violation. For tests and the simulator.
    pub fn validate(&self) {
        each!(State(it) = self => it.validate());
    }

    /// The sessions, if the service has any.
    #[must_use]
    pub fn sessions(&self) -> Option<&Sessions> {
        each!(State(it) = self => it.sessions())
    }

    /// The room that an encoded entry needs in the logs; `None` if [`State::apply`] could not decode it.
    #[must_use]
    pub fn needed_room(&self, body: &Bytes) -> Option<LogRoom> {
        each!(State(it) = self => it.needed_room(body))
    }

    /// The version that introduced an encoded entry; `None` if [`State::apply`] could not decode it.
    #[must_use]
    pub fn since(&self, body: &Bytes) -> Option<Version> {
        each!(State(it) = self => it.since(body))
    }

    /// Frees about `budget` changes that are no longer retained, and returns whether more remain.
    pub fn sweep(&mut self, budget: usize) -> bool {
        each!(State(it) = self => it.sweep(budget))
    }

    /// Whether there is nothing to free.
    #[must_use]
    pub fn is_swept(&self) -> bool {
        each!(State(it) = self => it.is_swept())
    }

    /// Raises the revision by at least `by` after acknowledged writes were lost.
    pub fn raise(&mut self, by: u64) {
        each!(State(it) = self => it.raise(by))
    }

    /// Resets the fence when this state seeds a new cluster.
    pub fn leave_cluster(&mut self) {
        each!(State(it) = self => it.leave_cluster())
    }
}

impl Policy {
    /// The policy of a service for these limits.
    #[must_use]
    pub fn new(service: ServiceKind, limits: Limits) -> Self {
        each!(service => own::Policy::new(limits).into())
    }

    /// The body of the next entry that the node should propose by itself, at node time `now`.
    pub fn housekeeping(
        &mut self,
        state: &State,
        space: &Space,
        leads: bool,
        now: Time,
    ) -> Option<Bytes> {
        if state.rebuild_state().phase != ShardPhase::Open {
            return None;
        }
        each!(Policy(it) = self, State(state) = state => {
            state.end_of_shortage(space).filter(|_| leads).or_else(|| {
                it.housekeeping(state, space, leads, now).map(|command| state.encode_own(&command))
            })
        }, else None)
    }

    /// The longest allowed time between calls to [`Policy::housekeeping`].
    #[must_use]
    pub fn interval(&self) -> Duration {
        each!(Policy(it) = self => it.interval())
    }

    /// Whether no command waits for the next [`Policy::housekeeping`].
    #[must_use]
    pub fn is_idle(&self) -> bool {
        each!(Policy(it) = self => it.is_idle())
    }
}

impl StateSnapshot {
    /// The statistics of the state.
    #[must_use]
    pub fn summary(&self) -> &Summary {
        each!(StateSnapshot(it) = self => it.summary())
    }

    /// The large values of the next chunk.
    #[must_use]
    pub fn needs(&self) -> ValueNeeds {
        each!(StateSnapshot(it) = self => it.needs())
    }

    /// Passes over the next chunk, and returns its size.
    pub fn skip_chunk(&mut self) -> Option<usize> {
        each!(StateSnapshot(it) = self => it.skip_chunk())
    }

    /// The next chunk of what a node keeps in memory.
    pub fn next_state_chunk(&mut self) -> Option<Bytes> {
        each!(StateSnapshot(it) = self => it.next_state_chunk())
    }

    /// The large values, after the last of those chunks.
    pub fn take_values(&mut self) -> Vec<ValueHandle> {
        each!(StateSnapshot(it) = self => it.take_values())
    }

    /// The next chunk, in canonical order.
    pub fn next_chunk(&mut self) -> Option<Bytes> {
        each!(StateSnapshot(it) = self => it.next_chunk())
    }
}

impl Restore {
    /// Starts restoring `keyspace`.
    #[must_use]
    pub fn new(service: ServiceKind, keyspace: KeyspaceId) -> Self {
        each!(service => RestoreOf::<own::Data>::new(keyspace).into())
    }

    /// Adds the next chunk, in canonical order.
    pub fn add(&mut self, chunk: &Bytes) -> Result<(), SnapshotError> {
        each!(Restore(it) = self => it.add(chunk))
    }

    /// Adds the next chunk of large values, which stay on disk.
    pub fn add_stored(
        &mut self,
        chunk: &Arc<ValueChunk>,
        content: Option<&[u8]>,
    ) -> Result<(), SnapshotError> {
        each!(Restore(it) = self => it.add_stored(chunk, content))
    }

    /// Verifies that the snapshot is complete and returns the state.
    pub fn finish(self) -> Result<State, SnapshotError> {
        each!(Restore(it) = self => it.finish().map(State::from))
    }
}
