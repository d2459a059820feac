//! The state machine of a shard: a data model, and around it what must hold for every data model. It may use all other
//! modules of the crate.
//!
//! Two machines that applied the same entries are in the same state and gave the same responses, on whatever computer
//! and build.

pub mod entry;
pub mod rebuild;
mod rebuilding;
mod sequences;
pub mod snapshot;

use crate::chunk::value::ValueNeeds;
use crate::contract::{Command, DataModel, Executed, Response};
use crate::digest::digest;
use crate::quota::{Admission, AlarmEffect, Refusal, Shortage, Space};
use crate::request::envelope::Envelope;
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
use core::ops::Deref;
use core::time::Duration;
use entry::Payload;
use placement::sizing::LogRoom;
use rebuild::{RebuildState, ShardPhase};
use sequences::Sequences;

/// Precedes a [`RebuildState`]. A [`Shortage`] begins with the id of a node, which is not 0.
const REBUILT: u8 = 0;

/// The state of one shard. It dereferences to its data model for reading; only log entries change that.
#[derive(Clone, Debug)]
pub struct Machine<M: DataModel> {
    keyspace: KeyspaceId,
    /// Grows with every entry (I54).
    applied: Index,
    /// The newest log time that an entry carried, in milliseconds; never goes back.
    log_time: u64,
    /// The minimum auth revision at which a request must have been authorized.
    fence: u64,
    /// Why the shard last refused a write, until its leader finds free space.
    shortage: Option<Shortage>,
    rebuild: RebuildState,
    sequences: Sequences<M::Response>,
    data: M,
    /// What the last entry cost. It is not part of the state.
    last_work: u64,
}

/// The outcome of a log entry: the data model's response, `None` if it needs none, or why the data model was not asked.
pub type Applied<R> = Result<Option<R>, RequestError>;

/// What a node does for a shard beside applying its log, such as discarding old history. This is not replicated.
pub trait Policy<M: DataModel> {
    /// The policy for these limits.
    fn new(limits: Limits) -> Self;

    /// The next command that the node should propose by itself, at node time `now`.
    fn housekeeping(
        &mut self,
        _machine: &Machine<M>,
        _space: &Space,
        _leads: bool,
        _now: Time,
    ) -> Option<M::Command> {
        None
    }

    /// The longest allowed time between calls to [`Policy::housekeeping`].
    fn interval(&self) -> Duration {
        Duration::MAX
    }

    /// Whether no command waits for the next [`Policy::housekeeping`].
    fn is_idle(&self) -> bool {
        true
    }
}

impl<M: DataModel> Machine<M> {
    /// The state before the first entry.
    #[must_use]
    pub fn new(keyspace: KeyspaceId) -> Self {
        Self::with(keyspace, M::default())
    }

    /// The state before the first entry, with data that comes from elsewhere.
    #[must_use]
    pub fn with(keyspace: KeyspaceId, data: M) -> Self {
        Self {
            keyspace,
            applied: Index::ZERO,
            log_time: 0,
            fence: 0,
            shortage: None,
            rebuild: RebuildState::default(),
            sequences: Sequences::new(),
            data,
            last_work: 0,
        }
    }

    /// The large values that the next entry needs. It can be applied once none is missing, while they are held.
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

    /// Whether an entry has a command whose size bounds its work.
    pub fn has_bounded_work(&self, body: &Bytes) -> bool {
        matches!(self.decode(body), Ok((_, Payload::Command(it))) if it.has_bounded_work())
    }

    /// See [`DataModel::clone_for_reads`].
    #[must_use]
    pub fn clone_for_reads(&self) -> Self {
        Self { sequences: self.sequences.clone(), data: self.data.clone_for_reads(), ..*self }
    }

    /// Calls [`DataModel::set_large_value_bytes`].
    pub fn set_large_value_bytes(&mut self, bytes: usize) {
        self.data.set_large_value_bytes(bytes);
    }

    /// Applies the entry at `index`, which the leader stamped with `log_time`. A rejected command also counts as
    /// applied. A large response is built only if `is_awaited` says that a client of this node may wait for it.
    ///
    /// # Errors
    /// This build cannot decode the entry. The state is unchanged, and the replica must stop: skipping the entry would
    /// diverge from replicas that can.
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
            Payload::Refusal(_) => self.check_writable(None),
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
        Ok(match payload {
            Payload::Rebuild(step) => self.apply_step(&step).map(|()| None),
            Payload::Fence(auth_revision) => {
                self.fence = self.fence.max(auth_revision);
                Ok(None)
            }
            Payload::ClearAlarm => {
                self.shortage = None;
                Ok(None)
            }
            Payload::Refusal(refusal) if envelope.auth_revision >= self.fence => {
                self.execute_once(&envelope, |it| it.refuse(refusal)).map(Some)
            }
            Payload::Command(command) if self.is_authorized(&envelope, &command) => self
                .execute_once(&envelope, |it| it.execute(&envelope, &command, is_awaited))
                .map(Some),
            Payload::Refusal(_) | Payload::Command(_) => Err(Unavailable::RightsChanged.into()),
        })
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

    /// The [`Meter::work`] of the last entry that was applied or skipped.
    pub const fn last_work(&self) -> u64 {
        self.last_work
    }

    /// Raises the alarm for a write that did not fit.
    fn refuse(&mut self, Refusal { shortage, effect }: Refusal) -> Executed<M::Response> {
        let is_latched = effect == AlarmEffect::Latch && self.data.latch_alarm(shortage.alarm());
        if !is_latched && effect != AlarmEffect::Keep {
            self.shortage = Some(shortage);
        }
        Executed { response: self.data.no_space(), is_dropped: false }
    }

    /// Decides whether a command may be proposed. `in_flight` is the growth of the writes that this node has admitted and
    /// not applied yet.
    pub fn admit(&self, command: &M::Command, space: &Space, in_flight: u64) -> Admission {
        let growth = self.data.growth(command);
        if growth == 0 {
            return Admission::Fits(0);
        }
        let stored = self.data.stored_bytes();
        match space.shortage(stored, growth) {
            Some(shortage) => {
                // A smaller need takes the place of a larger one, because a compaction may meet it.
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
                Admission::Refused(Refusal { shortage, effect })
            }
            None if stored + growth + in_flight > space.quota => Admission::Undecided,
            None => Admission::Fits(growth),
        }
    }

    /// Whether a new shard has space for so many more bytes.
    pub fn has_space_for(&self, bytes: u64, space: &Space) -> bool {
        space.shortage(self.data.stored_bytes(), bytes).is_none()
    }

    /// The entry with which a leader clears the alarm, if the shard has free space again.
    pub fn end_of_shortage(&self, space: &Space) -> Option<Bytes> {
        let has_ended = !space.confirms(self.shortage?, self.data.stored_bytes());
        has_ended.then(|| entry::encode_clear_alarm(&self.own_envelope()))
    }

    /// Why the shard refuses to grow, unless its data model has latched the alarm.
    pub const fn shortage(&self) -> Option<Shortage> {
        self.shortage
    }

    /// Whether the caller's authorization is still valid. A node granted it at some auth revision and, for the end of a
    /// session, for the keys that the session had at the time.
    fn is_authorized(&self, envelope: &Envelope, command: &M::Command) -> bool {
        let same_keys = |(id, authorized)| {
            let keys = self.sessions().map(|it| fingerprint_keys(&it.keys(id)));
            mutant!(LeaseKeysNotCompared, keys == Some(authorized), true)
        };
        mutant!(RevocationFenceIgnored, envelope.auth_revision >= self.fence, true)
            && command.ended_session().zip(envelope.session_keys).is_none_or(same_keys)
    }

    /// Executes a command, unless it repeats its client's last one: that gets the cached response.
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
            // The client takes the repeated response for a new session, and measures the TTL from it.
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
            let has_evicted =
                self.sequences.record(number, envelope.user_since, self.applied, &response);
            self.rebuild.has_evicted |= has_evicted && self.rebuild.rebuild > Index::ZERO;
        }
        if is_dropped { Err(UnknownOutcome::OutcomeLost.into()) } else { Ok(response) }
    }

    /// Passes over the entry at `index`, which holds no command.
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

    /// The room that an encoded entry needs in the logs; `None` if [`Machine::apply`] could not decode it. An undecodable entry
    /// stops every replica, so call this before proposing a body from another node.
    #[must_use]
    pub fn needed_room(&self, body: &Bytes) -> Option<LogRoom> {
        self.decode(body).ok().map(|(_, payload)| match payload {
            Payload::Fence(_) | Payload::ClearAlarm => LogRoom::Compactions,
            // Each refused write that has a number adds one.
            Payload::Refusal(_) => LogRoom::Deletions,
            Payload::Rebuild(step) if step.needs_no_space() => LogRoom::Deletions,
            Payload::Rebuild(_) => LogRoom::Writes,
            Payload::Command(command) => command.needed_room(),
        })
    }

    /// The version that introduced an encoded entry; `None` if it cannot be decoded.
    #[must_use]
    pub fn since(&self, body: &Bytes) -> Option<Version> {
        self.decode(body).ok().map(|(_, payload)| match payload {
            Payload::Fence(_) | Payload::Refusal(_) | Payload::ClearAlarm => Version::V1,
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

    /// The last entry that was applied or skipped.
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// The newest log time that an applied entry carried, in milliseconds.
    pub const fn log_time(&self) -> u64 {
        self.log_time
    }

    /// The minimum auth revision at which a read or write must have been authorized.
    pub const fn fence(&self) -> u64 {
        self.fence
    }

    /// Prepares this state to seed a new cluster, which knows neither the authorizations nor the rebuilds of the old one.
    pub fn leave_cluster(&mut self) {
        self.enter(Index::ZERO, ShardPhase::Open);
        self.fence = 0;
    }

    /// Lifts the fence, and calls [`DataModel::raise`].
    pub fn raise(&mut self, by: u64) {
        self.leave_cluster();
        self.data.raise(by);
    }

    /// Calls [`DataModel::discard_value`].
    pub fn discard_value(&mut self, name: &[u8]) {
        self.data.discard_value(name);
    }

    /// The data of a state that was read from a backup. That of a replica must change only through its log.
    pub const fn data_mut(&mut self) -> &mut M {
        &mut self.data
    }

    /// Calls [`DataModel::sweep`].
    pub fn sweep(&mut self, budget: usize) -> bool {
        self.data.sweep(budget)
    }

    /// The data model's statistics, with the cached responses counted as data, and the alarm of a shortage.
    pub fn summary(&self) -> Summary {
        let mut summary = self.data.summary();
        summary.bytes += self.cached_bytes();
        let alarm = self.shortage.map(Shortage::alarm).filter(|it| !summary.alarms.contains(it));
        summary.alarms.extend(alarm);
        summary
    }

    /// The accounted bytes of the cached responses. No client can free them, so they do not count towards the quota.
    pub const fn cached_bytes(&self) -> u64 {
        self.sequences.bytes_held()
    }

    /// A hash of the whole state, equal on all replicas at the same applied index.
    pub fn hash(&self) -> u64 {
        let hash = digest(&[self.data.hash(), self.sequences.digest(), self.fence]);
        let mut rare = Vec::new();
        self.put_rare_fields(&mut rare);
        if rare.is_empty() { hash } else { digest(&[hash, hash64(&rare)]) }
    }

    /// Appends what most shards do not have: [`REBUILT`] and the state of a rebuild, and a shortage.
    fn put_rare_fields(&self, out: &mut Vec<u8>) {
        if self.rebuild != RebuildState::default() {
            out.push(REBUILT);
            self.rebuild.put(out);
        }
        self.shortage.iter().for_each(|it| it.put(out));
    }

    /// Checks the invariants of the whole state and stops the process on a violation. For tests and the simulator.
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
