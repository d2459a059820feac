//! The state machine of a shard, which wraps a data model and enforces the rules common to all data
//! models. It may use any other module in this crate.
//!
//! The state machine is deterministic. Two machines that have applied the same entries have the
//! same state and have returned the same responses, regardless of platform or build.

mod catch_up;
pub mod entry;
pub mod rebuild;
mod rebuilding;
mod sequences;
pub mod snapshot;

use crate::chunk::value::ValueNeeds;
use crate::contract::{Command, DataModel, Executed, Response};
use crate::digest::digest;
use crate::quota::{Admission, AlarmEffect, Rejection, Shortage, Space};
use crate::request::envelope::{ClientId, Envelope};
use crate::request::error::{RequestError, Unavailable, UnknownOutcome};
use crate::request::meter::Meter;
use crate::request::version::Version;
use crate::session::{Sessions, fingerprint_keys};
use crate::summary::{Limits, Summary};
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::{Codec, Read, invalid};
use base::{Index, KeyspaceId, Time, mutant};
use bytes::Bytes;
use catch_up::{CatchUp, ItemId};
use core::ops::Deref;
use core::time::Duration;
use entry::Payload;
use placement::sizing::LogSpace;
use rebuild::{RebuildState, ShardPhase};
use sequences::{LastWrite, Sequences};

/// The tag that precedes an encoded [`RebuildState`]. It cannot be confused with a [`Shortage`],
/// which starts with a nonzero node ID.
const REBUILT: u8 = 0;

/// The state of one shard. It dereferences to the data model for reads, while all writes go through
/// log entries.
#[derive(Clone, Debug)]
pub struct Machine<M: DataModel> {
    keyspace: KeyspaceId,
    /// The index of the last applied entry. It increases with every entry (I54).
    applied: Index,
    /// The highest log time of any applied entry, in milliseconds. It never decreases.
    log_time: u64,
    /// The minimum auth revision at which a request must have been authorized.
    fence: u64,
    /// The reason why the shard last rejected a write for lack of space. Cleared once the leader
    /// sees free space again.
    shortage: Option<Shortage>,
    rebuild: RebuildState,
    catch_up: CatchUp,
    sequences: Sequences<M::Response>,
    data: M,
    /// The cost of applying the last entry. This is not part of the replicated state.
    last_work: u64,
}

/// The result of applying a log entry: the data model's response, `None` if the entry has no
/// response, or an error if the entry was rejected before it reached the data model.
pub type Applied<R> = Result<Option<R>, RequestError>;

/// Background maintenance that a node performs for a shard, such as compacting old history. The
/// policy's own state is not replicated.
pub trait Policy<M: DataModel> {
    /// Creates a policy with the given limits.
    fn new(limits: Limits) -> Self;

    /// Returns the next maintenance command that the node should propose at node time `now`, if
    /// any.
    fn housekeeping(
        &mut self,
        _machine: &Machine<M>,
        _space: &Space,
        _leads: bool,
        _now: Time,
    ) -> Option<M::Command> {
        None
    }

    /// Returns the maximum time allowed between calls to [`Policy::housekeeping`].
    fn interval(&self) -> Duration {
        Duration::MAX
    }

    /// Returns true if no command is waiting for the next call to [`Policy::housekeeping`].
    fn is_idle(&self) -> bool {
        true
    }
}

impl<M: DataModel> Machine<M> {
    /// Creates an empty state machine.
    #[must_use]
    pub fn new(keyspace: KeyspaceId) -> Self {
        Self::with(keyspace, M::default())
    }

    /// Creates a state machine that starts out with the given data and has not applied any entries.
    #[must_use]
    pub fn with(keyspace: KeyspaceId, data: M) -> Self {
        Self {
            keyspace,
            applied: Index::ZERO,
            log_time: 0,
            fence: 0,
            shortage: None,
            rebuild: RebuildState::default(),
            catch_up: CatchUp::Idle,
            sequences: Sequences::new(),
            data,
            last_work: 0,
        }
    }

    /// Returns the large values needed to apply the next entry. The entry can be applied once none
    /// of them are missing, as long as the caller holds on to them.
    pub fn needs(&self, body: &Bytes, is_awaited: &dyn Fn() -> bool) -> ValueNeeds {
        if self.data.large_values().bytes == 0 || self.check_writable(None).is_err() {
            return ValueNeeds::NONE;
        }
        let mut meter = self.data.meter();
        if let Ok((envelope, Payload::Command(command))) = self.decode(body) {
            meter.keeps_response = envelope.number().is_some();
            self.data.rehearse(&command, is_awaited, &mut meter);
        }
        meter.needs
    }

    /// Returns true if the entry contains a command whose cost is bounded by its size.
    pub fn has_bounded_work(&self, body: &Bytes) -> bool {
        matches!(self.decode(body), Ok((_, Payload::Command(it))) if it.has_bounded_work())
    }

    /// See [`DataModel::clone_for_reads`].
    #[must_use]
    pub fn clone_for_reads(&self) -> Self {
        Self {
            sequences: self.sequences.clone(),
            catch_up: self.catch_up.clone(),
            data: self.data.clone_for_reads(),
            ..*self
        }
    }

    /// Calls [`DataModel::set_large_value_bytes`].
    pub fn set_large_value_bytes(&mut self, bytes: usize) {
        self.data.set_large_value_bytes(bytes);
    }

    /// Applies the entry at `index`, which the leader stamped with `log_time`. A rejected command
    /// still counts as applied. Large responses are only built if `is_awaited` reports that a
    /// client of this node may be waiting for them.
    ///
    /// # Errors
    /// Fails if this build cannot decode the entry. The state is left unchanged and the replica
    /// must stop, since skipping the entry would make it diverge from replicas that can decode it.
    pub fn apply(
        &mut self,
        index: Index,
        log_time: u64,
        body: &Bytes,
        is_awaited: &dyn Fn() -> bool,
    ) -> Read<Applied<M::Response>> {
        let (envelope, payload) = self.decode(body)?;
        self.skip(index);
        self.log_time = self.log_time.max(log_time.saturating_add(self.rebuild.time_offset));
        self.last_work = Meter::VISIT + body.len() as u64;
        let writable = match &payload {
            Payload::Command(command) => self.check_writable(Some(command)),
            Payload::Rejection(_) | Payload::EvictClients(_) => self.check_writable(None),
            Payload::Fence(_) | Payload::ClearAlarm | Payload::Rebuild(_) => Ok(()),
        };
        if let (ShardPhase::Sealed, Payload::Command(command)) = (self.rebuild.phase, &payload)
            && let Some(response) = self.data.respond_while_sealed(command)
        {
            return Ok(Ok(Some(response)));
        }
        if let Err(why) = writable {
            return Ok(Err(why.into()));
        }
        let revision_before = self.revision();
        let applied = match payload {
            Payload::Rebuild(step) => self.apply_step(&step).map(|()| None),
            Payload::Fence(auth_revision) => {
                self.fence = self.fence.max(auth_revision);
                Ok(None)
            }
            Payload::ClearAlarm => {
                self.shortage = None;
                Ok(None)
            }
            Payload::EvictClients(upto) => {
                self.last_work += self.sequences.bytes_held();
                let evicted = self.sequences.evict_idle(upto);
                self.on_evicted(&evicted);
                Ok(None)
            }
            Payload::Rejection(rejection) if envelope.auth_revision >= self.fence => {
                self.execute_once(&envelope, |it| it.reject(rejection)).map(Some)
            }
            Payload::Command(command) if self.is_authorized(&envelope, &command) => self
                .execute_once(&envelope, |it| it.execute(&envelope, &command, is_awaited))
                .map(Some),
            Payload::Rejection(_) | Payload::Command(_) => Err(Unavailable::RightsChanged.into()),
        };
        self.track_changes(revision_before);
        Ok(applied)
    }

    fn execute(
        &mut self,
        envelope: &Envelope,
        command: &M::Command,
        is_awaited: &dyn Fn() -> bool,
    ) -> Executed<M::Response> {
        let mut meter = self.data.meter();
        meter.keeps_response = envelope.number().is_some();
        let executed = self.data.apply(command, self.log_time, is_awaited, &mut meter);
        base::invariant!(I197, meter.needs.is_met(), "{command:?}");
        self.last_work += meter.work();
        executed
    }

    /// Returns the [`Meter::work`] of the last entry that was applied or skipped.
    pub const fn last_work(&self) -> u64 {
        self.last_work
    }

    /// Raises the alarm for a write that did not fit.
    fn reject(&mut self, Rejection { shortage, effect }: Rejection) -> Executed<M::Response> {
        let is_latched = effect == AlarmEffect::Latch && self.data.latch_alarm(shortage.alarm());
        if !is_latched && effect != AlarmEffect::Keep {
            self.shortage = Some(shortage);
        }
        Executed { response: self.data.no_space(), is_dropped: false }
    }

    /// Decides whether a command may be proposed. `in_flight` is the number of bytes added by
    /// writes that this node has admitted but not yet applied.
    pub fn admit(&self, command: &M::Command, space: &Space, in_flight: u64) -> Admission {
        let growth = self.data.growth(command);
        if growth == 0 {
            return Admission::Fits(0);
        }
        let stored = self.data.stored_bytes();
        match space.shortage(stored, growth) {
            Some(shortage) => {
                // Replace the current shortage if the new one needs less space, since a compaction
                // may be enough to resolve it.
                let is_lasting = self.shortage.is_some_and(|it| {
                    space.confirms(it, stored) && it.needed() <= shortage.needed()
                });
                let effect = if is_lasting || self.data.summary().is_read_only() {
                    AlarmEffect::Keep
                } else if !space.is_sharded && matches!(shortage, Shortage::Quota { .. }) {
                    AlarmEffect::Latch
                } else {
                    AlarmEffect::Raise
                };
                Admission::Rejected(Rejection { shortage, effect })
            }
            None if stored + growth + in_flight > space.quota => Admission::Undecided,
            None => Admission::Fits(growth),
        }
    }

    /// Returns true if a new shard has space for the given number of additional bytes.
    pub fn has_space_for(&self, bytes: u64, space: &Space) -> bool {
        space.shortage(self.data.stored_bytes(), bytes).is_none()
    }

    /// Returns an entry for the leader to propose in order to clear the alarm, if the shard has
    /// free space again.
    pub fn end_of_shortage(&self, space: &Space) -> Option<Bytes> {
        let has_ended = !space.confirms(self.shortage?, self.data.stored_bytes());
        has_ended.then(|| entry::encode_clear_alarm(&self.own_envelope()))
    }

    /// Returns the shortage that currently prevents the shard from growing. This does not include
    /// alarms latched by the data model.
    pub const fn shortage(&self) -> Option<Shortage> {
        self.shortage
    }

    /// Returns true if the caller's authorization is still valid. A request is authorized at a
    /// specific auth revision. A request that ends a session is also only authorized for the keys
    /// that the session had at that time.
    fn is_authorized(&self, envelope: &Envelope, command: &M::Command) -> bool {
        let same_keys = |(id, authorized)| {
            let keys = self.sessions().map(|it| fingerprint_keys(&it.keys(id)));
            mutant!(LeaseKeysNotCompared, keys == Some(authorized), true)
        };
        mutant!(RevocationFenceIgnored, envelope.auth_revision >= self.fence, true)
            && command.ended_session().zip(envelope.session_keys).is_none_or(same_keys)
    }

    /// Executes a command, unless it is a retry of the client's last command. In that case, returns
    /// the cached response.
    fn execute_once(
        &mut self,
        envelope: &Envelope,
        execute: impl FnOnce(&mut Self) -> Executed<M::Response>,
    ) -> Result<M::Response, RequestError> {
        let number = mutant!(RetryNotDeduplicated, envelope.number(), None);
        if let Some(number) = number
            && let Some(response) = self.sequences.check(number, envelope.user_since)?
        {
            base::sometimes!(SequenceRepeated);
            // The client treats the cached response as a newly opened session and counts the TTL
            // from now, so restart the TTL.
            if let Some((id, sessions)) = M::opened_session(response).zip(self.data.sessions_mut())
            {
                sessions.renew(id, self.log_time);
            }
            return Ok(response.clone());
        }
        let before = self.revision();
        let Executed { response, is_dropped } = execute(self);
        base::invariant!(I55, response.is_ok() || self.revision() == before);
        if let Some(number) = number.filter(|_| mutant!(ErrorNotCached, true, response.is_ok())) {
            let evicted =
                self.sequences.record(number, envelope.user_since, self.applied, &response);
            self.on_evicted(&evicted);
            if let Some(tracker) = self.catch_up.tracker_mut() {
                let ClientId { user, id } = number.client;
                tracker.record(ItemId::Client { user, id });
            }
        }
        if is_dropped { Err(UnknownOutcome::OutcomeLost.into()) } else { Ok(response) }
    }

    /// Records evictions from the deduplication table, for a rebuild that is in progress.
    fn on_evicted(&mut self, evicted: &[LastWrite<M::Response>]) {
        self.rebuild.has_evicted |= !evicted.is_empty() && self.rebuild.rebuild > Index::ZERO;
        if let Some(tracker) = self.catch_up.tracker_mut() {
            // Every shard has a copy of an inherited write. Evicting ours must not delete a newer
            // write that the client has since made to another shard.
            let own = evicted.iter().filter(|it| !it.is_inherited());
            for ClientId { user, id } in own.map(|it| it.client) {
                tracker.record(ItemId::Client { user, id });
            }
        }
    }

    /// Returns an entry for the leader to propose in order to evict the clients that have not
    /// written since the index `upto`, if there are any.
    pub fn eviction_of_clients(&self, upto: Index) -> Option<Bytes> {
        (self.rebuild.phase == ShardPhase::Open && self.sequences.has_idle(upto))
            .then(|| entry::encode_evict_clients(&self.own_envelope(), upto))
    }

    /// Returns the accounted size of the deduplication table, in bytes.
    pub const fn client_bytes(&self) -> u64 {
        self.sequences.bytes_held()
    }

    /// Skips the entry at `index`, which does not contain a command.
    pub fn skip(&mut self, index: Index) {
        base::invariant!(I54, index > self.applied, "{index} after {}", self.applied);
        self.applied = index;
        self.last_work = 0;
        self.data.sessions_mut().into_iter().for_each(Sessions::begin_entry);
    }

    fn decode(&self, body: &Bytes) -> Read<(Envelope, Payload<M::Command>)> {
        match entry::decode::<M>(body.clone())? {
            both if both.0.keyspace == self.keyspace => Ok(both),
            (envelope, _) => invalid("keyspace", envelope.keyspace.0),
        }
    }

    /// Returns the class of log space that an encoded entry requires, or `None` if
    /// [`Machine::apply`] would fail to decode it. An undecodable entry stops every replica, so
    /// call this before proposing a body received from another node.
    #[must_use]
    pub fn needed_space(&self, body: &Bytes) -> Option<LogSpace> {
        self.decode(body).ok().map(|(_, payload)| match payload {
            Payload::Fence(_) | Payload::ClearAlarm | Payload::EvictClients(_) => {
                LogSpace::Compactions
            }
            // Every rejected idempotent write adds one of these entries to the log.
            Payload::Rejection(_) => LogSpace::Deletions,
            Payload::Rebuild(step) if step.needs_no_space() => LogSpace::Deletions,
            Payload::Rebuild(_) => LogSpace::Writes,
            Payload::Command(command) => command.needed_space(),
        })
    }

    /// Returns the cluster version that introduced an encoded entry, or `None` if it cannot be
    /// decoded.
    #[must_use]
    pub fn since(&self, body: &Bytes) -> Option<Version> {
        self.decode(body).ok().map(|(_, payload)| match payload {
            Payload::Fence(_) | Payload::Rejection(_) | Payload::ClearAlarm => Version::V1,
            Payload::EvictClients(_) => Version::V4,
            Payload::Rebuild(step) => step.since(),
            Payload::Command(command) => command.since(),
        })
    }

    /// Encodes a command that a node proposes on its own behalf.
    pub fn encode_own(&self, command: &M::Command) -> Bytes {
        entry::encode::<M>(&self.own_envelope(), command)
    }

    fn own_envelope(&self) -> Envelope {
        Envelope {
            keyspace: self.keyspace,
            auth_revision: Envelope::OF_NODE,
            ..Envelope::default()
        }
    }

    /// Returns the index of the last entry that was applied or skipped.
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the highest log time of any applied entry, in milliseconds.
    pub const fn log_time(&self) -> u64 {
        self.log_time
    }

    /// Returns the minimum auth revision at which a read or write must have been authorized.
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// Prepares this state to seed a new cluster. The old cluster's auth revisions and rebuilds are
    /// meaningless there, so the fence and the rebuild phase are reset.
    pub fn leave_cluster(&mut self) {
        self.enter(Index::ZERO, ShardPhase::Open);
        self.catch_up = CatchUp::Idle;
        self.fence = 0;
    }

    /// Resets the fence and calls [`DataModel::raise`].
    pub fn raise(&mut self, by: u64) {
        self.leave_cluster();
        self.data.raise(by);
    }

    /// Calls [`DataModel::discard_value`].
    pub fn discard_value(&mut self, name: &[u8]) {
        self.data.discard_value(name);
    }

    /// Returns mutable access to the data. This is only for states read from a backup; a replica's
    /// data must only be changed through its log.
    pub const fn data_mut(&mut self) -> &mut M {
        &mut self.data
    }

    /// Calls [`DataModel::sweep`].
    pub fn sweep(&mut self, budget: usize) -> bool {
        self.data.sweep(budget)
    }

    /// Returns true if clients have no keys here.
    pub fn is_empty(&self) -> bool {
        self.data.summary().keys <= self.data.builtin_keys()
    }

    /// Returns the data model's statistics, adding the size of the cached responses and the alarm
    /// for the current shortage, if any.
    pub fn summary(&self) -> Summary {
        let mut summary = self.data.summary();
        summary.bytes += self.cached_bytes();
        let alarm = self.shortage.map(Shortage::alarm).filter(|it| !summary.alarms.contains(it));
        summary.alarms.extend(alarm);
        summary
    }

    /// Returns the accounted size in bytes of the cached responses, and of the changes recorded for
    /// a rebuild. Clients cannot free either, so they do not count towards the quota.
    pub fn cached_bytes(&self) -> u64 {
        self.sequences.bytes_held() + self.catch_up.bytes_held()
    }

    /// Returns a hash of the entire state, which is equal on all replicas at the same applied
    /// index.
    pub fn hash(&self) -> u64 {
        let hash = digest(&[self.data.hash(), self.sequences.digest(), self.fence]);
        let hash = self.catch_up.digest().map_or(hash, |it| digest(&[hash, it]));
        let mut rare = Vec::new();
        self.put_rare_fields(&mut rare);
        if rare.is_empty() { hash } else { digest(&[hash, hash64(&rare)]) }
    }

    /// Appends the optional fields that most shards do not have: the rebuild state (tagged with
    /// [`REBUILT`]) and the shortage.
    fn put_rare_fields(&self, out: &mut Vec<u8>) {
        if self.rebuild != RebuildState::default() {
            out.push(REBUILT);
            self.rebuild.put(out);
        }
        self.shortage.iter().for_each(|it| it.put(out));
    }

    /// Checks the invariants of the entire state, and stops the process on a violation. Used by
    /// tests and the simulator.
    pub fn validate(&self) {
        self.data.validate();
        self.sequences.validate();
    }
}

impl<M: DataModel> Deref for Machine<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.data
    }
}
