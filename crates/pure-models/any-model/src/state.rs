//! The state of a shard, for any service. See [`Machine`] and [`DataModel`] for the full
//! documentation of each method.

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
use model::transfer::{ChangedPage, TransferCursor, TransferPage};
use model::value::{ValueChunk, ValueHandle, ValueNeeds};
use model::{
    LargeValues, Limits, LogSpace, Meter, Metered, Summary, Unavailable, Unfinished, Version,
};

per_service! {
    /// The replicated state of one shard, identical on all replicas at the same applied index.
    #[derive(Clone, Debug)]
    State: Machine<Data>
}

per_service! {
    /// The housekeeping that a node performs for a shard in addition to applying its log.
    #[derive(Debug)]
    Policy: Policy
}

per_service! {
    /// A snapshot of a shard's state that can be read in chunks.
    #[derive(Clone, Debug)]
    StateSnapshot: Frozen<Data>
}

per_service! {
    /// A restore in progress.
    #[derive(Debug)]
    Restore: RestoreOf<Data>
}

impl State {
    /// Creates the initial state, before any entry has been applied.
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

    /// Evaluates a query against the current state. Returns `None` if the query is for a different
    /// service.
    ///
    /// Only the etcd API has alarms, so the etcd alarm query works for every service.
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
                // Cap the reported work, because some work is charged before it is performed.
                return Some(Metered { value: Err(Unfinished::Interrupted), work: Meter::VISIT + most });
            }
            let work = Meter::VISIT + meter.work();
            let value = if meter.needs.is_met() { Ok(response) } else { Err(Unfinished::Values(meter.needs)) };
            Some(Metered { value, work })
        }, else None)
    }

    /// Returns a cheap copy that gives the same result for every query.
    #[must_use]
    pub fn clone_for_reads(&self) -> Self {
        each!(State(it) = self => it.clone_for_reads().into())
    }

    /// Returns the large values needed to apply the next entry.
    #[must_use]
    pub fn needs(&self, body: &Bytes, is_awaited: &dyn Fn() -> bool) -> ValueNeeds {
        each!(State(it) = self => it.needs(body, is_awaited))
    }

    /// Returns true if the work of applying an entry is bounded by the size of its command.
    #[must_use]
    pub fn has_bounded_work(&self, body: &Bytes) -> bool {
        each!(State(it) = self => it.has_bounded_work(body))
    }

    /// Returns the size of the table that deduplicates idempotent writes, in bytes.
    #[must_use]
    pub const fn client_bytes(&self) -> u64 {
        each!(State(it) = self => it.client_bytes())
    }

    /// Returns an entry that evicts the clients that have not written since the index `upto` from
    /// that table, if there are any.
    #[must_use]
    pub fn eviction_of_clients(&self, upto: Index) -> Option<Bytes> {
        each!(State(it) = self => it.eviction_of_clients(upto))
    }

    /// Returns the part of the state that is kept on disk rather than in memory.
    #[must_use]
    pub fn large_values(&self) -> LargeValues {
        each!(State(it) = self => it.large_values())
    }

    /// Sets the size threshold at which new values are kept on disk.
    pub fn set_large_value_bytes(&mut self, bytes: usize) {
        each!(State(it) = self => it.set_large_value_bytes(bytes))
    }

    /// Returns the large value that another replica refers to by `name`, if it is still retained.
    #[must_use]
    pub fn value_named(&self, name: &[u8]) -> Option<ValueHandle> {
        each!(State(it) = self => it.value_named(name))
    }

    /// Returns a description of the named large value for operators.
    #[must_use]
    pub fn describe_value(&self, name: &[u8]) -> alloc::string::String {
        each!(State(it) = self => it.describe_value(name))
    }

    /// Deletes the data that contains the named large value, after the value has been lost.
    pub fn discard_value(&mut self, name: &[u8]) {
        each!(State(it) = self => it.discard_value(name))
    }

    /// Returns this shard's progress in a rebuild.
    #[must_use]
    pub const fn rebuild_state(&self) -> &RebuildState {
        each!(State(it) = self => it.rebuild_state())
    }

    /// Returns true if `command` could take a lock and this shard is still in its lock delay.
    #[must_use]
    pub fn delays_lock(&self, command: &Command) -> bool {
        let delayed = Err(Unavailable::LocksDelayed);
        each!(State(it) = self, Command(command) = command => it.check_writable(Some(command)) == delayed, else false)
    }

    /// Exports the items starting at `from`, for transfer to the shards of a rebuilt keyspace. The
    /// error lists any large values that must be loaded first.
    pub fn export(
        &self,
        from: &TransferCursor,
        bytes_max: u64,
    ) -> Result<TransferPage, ValueNeeds> {
        each!(State(it) = self => it.export(from, bytes_max))
    }

    /// Like [`State::export`], but only exports the items that changed during an online rebuild.
    pub fn export_changes(
        &self,
        from: &TransferCursor,
        bytes_max: u64,
    ) -> Result<ChangedPage, ValueNeeds> {
        each!(State(it) = self => it.export_changes(from, bytes_max))
    }

    /// Returns the rebuild for which this shard is recording its changes, if there is one.
    #[must_use]
    pub fn tracked_rebuild(&self) -> Option<Index> {
        each!(State(it) = self => it.tracked_rebuild())
    }

    /// Returns the information about this shard that a rebuild needs.
    #[must_use]
    pub fn report(&self) -> ShardReport {
        each!(State(it) = self => it.report())
    }

    /// Returns true if a new shard has space for `bytes` more bytes.
    #[must_use]
    pub fn has_space_for(&self, bytes: u64, space: &Space) -> bool {
        each!(State(it) = self => it.has_space_for(bytes, space))
    }

    /// Returns the amount of work that it took to apply the last entry.
    #[must_use]
    pub fn last_work(&self) -> u64 {
        each!(State(it) = self => it.last_work())
    }

    /// Returns the response to a command for a different service.
    ///
    /// Only the etcd command to disarm an alarm gets a response. The alarms of other services clear
    /// automatically, so the command succeeds without changing anything.
    #[must_use]
    pub fn respond_to_other_service(&self, command: &Command) -> Option<ServiceResponse> {
        let disarms = matches!(command, Command::Etcd(etcd::Command::Alarm(it)) if !it.raise);
        disarms.then(|| self.etcd_response(etcd::OpResult::Alarm(Vec::new())))
    }

    fn etcd_response(&self, result: etcd::OpResult) -> ServiceResponse {
        etcd::Response { revision: self.revision(), result: Ok(result) }.into()
    }

    /// Returns the error response for a command that is invalid and can be rejected without a log
    /// entry.
    #[must_use]
    pub fn rejection(&self, command: &Command) -> Option<ServiceResponse> {
        each!(State(it) = self, Command(command) = command => it.rejection(command).map(Into::into), else None)
    }

    /// Decides whether a command may be proposed. Returns `None` if it is for a different service.
    #[must_use]
    pub fn admit(&self, command: &Command, space: &Space, in_flight: u64) -> Option<Admission> {
        each!(State(it) = self, Command(command) = command => Some(it.admit(command, space, in_flight)), else None)
    }

    /// Returns the response to a command for which there is not enough space.
    #[must_use]
    pub fn no_space(&self) -> ServiceResponse {
        each!(State(it) = self => it.no_space().into())
    }

    /// Returns the number of bytes that count toward the quota.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        each!(State(it) = self => it.stored_bytes())
    }

    /// Returns the reason the shard is rejecting writes that need more space, if the condition will
    /// clear automatically.
    #[must_use]
    pub fn shortage(&self) -> Option<Shortage> {
        each!(State(it) = self => it.shortage())
    }

    /// Calls `visit` for every change starting at revision `from`, in order.
    pub fn each_change(
        &self,
        from: Revision,
        mut visit: impl FnMut(Change),
    ) -> Result<(), NotRetained> {
        each!(State(it) = self => it.changes_since(from)?.for_each(|change| visit(change.into())));
        Ok(())
    }

    /// Returns an error if revision `from` is no longer retained, so that a watch cannot start
    /// there.
    pub fn check_retained(&self, from: Revision) -> Result<(), NotRetained> {
        each!(State(it) = self => it.changes_since(from).map(drop))
    }

    /// Returns the changes that match `filter`, starting at revision `from` and covering at most
    /// `most` revisions. A filter for a different service matches nothing.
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

    /// Encodes a session change as the body of a log entry. Returns `None` if the service has no
    /// sessions.
    #[must_use]
    pub fn encode_session_change(&self, change: SessionChange) -> Option<Bytes> {
        each!(State(it) = self => own::Data::session_command(change).map(|command| it.encode_own(&command)))
    }

    /// Takes a cheap snapshot that can be read slowly while the state continues to change.
    #[must_use]
    pub fn freeze(&self) -> StateSnapshot {
        each!(State(it) = self => Frozen::of(it).into())
    }

    /// Skips the entry at `index`, which contains no command.
    pub fn skip(&mut self, index: Index) {
        each!(State(it) = self => it.skip(index))
    }

    /// Returns the index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> Index {
        each!(State(it) = self => it.applied())
    }

    /// Returns the latest log time of any applied command, in milliseconds.
    #[must_use]
    pub fn log_time(&self) -> u64 {
        each!(State(it) = self => it.log_time())
    }

    /// Returns the minimum auth revision at which a request must have been authorized.
    #[must_use]
    pub fn fence(&self) -> u64 {
        each!(State(it) = self => it.fence())
    }

    /// Returns the latest revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        each!(State(it) = self => it.revision())
    }

    /// Returns which data is protected by the data model's ACLs.
    #[must_use]
    pub fn protection(&self) -> model::AclCoverage {
        each!(State(it) = self => it.protection())
    }

    /// Returns true if clients have no keys here.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        each!(State(it) = self => it.is_empty())
    }

    /// Returns the current statistics.
    #[must_use]
    pub fn summary(&self) -> Summary {
        each!(State(it) = self => it.summary())
    }

    /// Returns a hash of the state, which is equal on all replicas at the same applied index.
    #[must_use]
    pub fn hash(&self) -> u64 {
        each!(State(it) = self => it.hash())
    }

    /// Checks the invariants of the entire state, and stops the process if one is violated. Used by
    /// tests and the simulator.
    pub fn validate(&self) {
        each!(State(it) = self => it.validate());
    }

    /// Returns the sessions, or `None` if the service does not support them.
    #[must_use]
    pub fn sessions(&self) -> Option<&Sessions> {
        each!(State(it) = self => it.sessions())
    }

    /// Returns the log space that an encoded entry requires, or `None` if [`State::apply`] would
    /// fail to decode it.
    #[must_use]
    pub fn needed_space(&self, body: &Bytes) -> Option<LogSpace> {
        each!(State(it) = self => it.needed_space(body))
    }

    /// Returns the version that introduced the kind of an encoded entry, or `None` if
    /// [`State::apply`] would fail to decode it.
    #[must_use]
    pub fn since(&self, body: &Bytes) -> Option<Version> {
        each!(State(it) = self => it.since(body))
    }

    /// Frees approximately `budget` changes that are no longer retained. Returns true if more
    /// remain.
    pub fn sweep(&mut self, budget: usize) -> bool {
        each!(State(it) = self => it.sweep(budget))
    }

    /// Returns true if there is nothing left to free.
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
    /// Creates the policy for a service with the given limits.
    #[must_use]
    pub fn new(service: ServiceKind, limits: Limits) -> Self {
        each!(service => own::Policy::new(limits).into())
    }

    /// Returns the body of the next housekeeping entry that the node should propose at node time
    /// `now`, if any.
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

    /// Returns the maximum time between calls to [`Policy::housekeeping`].
    #[must_use]
    pub fn interval(&self) -> Duration {
        each!(Policy(it) = self => it.interval())
    }

    /// Returns true if no command is waiting for the next call to [`Policy::housekeeping`].
    #[must_use]
    pub fn is_idle(&self) -> bool {
        each!(Policy(it) = self => it.is_idle())
    }
}

impl StateSnapshot {
    /// Returns the statistics of the snapshotted state.
    #[must_use]
    pub fn summary(&self) -> &Summary {
        each!(StateSnapshot(it) = self => it.summary())
    }

    /// Returns the large values needed for the next chunk.
    #[must_use]
    pub fn needs(&self) -> ValueNeeds {
        each!(StateSnapshot(it) = self => it.needs())
    }

    /// Skips the next chunk and returns its size.
    pub fn skip_chunk(&mut self) -> Option<usize> {
        each!(StateSnapshot(it) = self => it.skip_chunk())
    }

    /// Returns the next chunk of the in-memory state.
    pub fn next_state_chunk(&mut self) -> Option<Bytes> {
        each!(StateSnapshot(it) = self => it.next_state_chunk())
    }

    /// Takes the large values. Call this after the last chunk of the in-memory state.
    pub fn take_values(&mut self) -> Vec<ValueHandle> {
        each!(StateSnapshot(it) = self => it.take_values())
    }

    /// Returns the next chunk, in canonical order.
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

    /// Adds the next chunk of large values, which are kept on disk.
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
