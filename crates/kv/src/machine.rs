//! The state machine of one keyspace: applies log entries and answers queries.
//!
//! Everything it does is decided by the entries and their order. Two machines
//! that applied the same entries are in the same state and gave the same
//! replies, on whatever machine and build.

use crate::budget::{ResponseBudget, TxnBudget};
use crate::check::{check, check_range, check_txn};
use crate::command::{
    Alarm, Changes, Command, DeleteRange, Envelope, KeyRange, KvError, Lease, LeaseTime, OpReply,
    Put, RangeQuery, Reply, Txn,
};
use crate::encode;
use crate::hash::digest;
use crate::range;
use crate::run;
use crate::scan::{self, Scan};
use crate::sequence::{SequenceCheck, Sequences};
use crate::state::State;
use crate::store::Store;
use crate::watch::{self, ChangesPage, Compacted, WatchFilter};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::codec::CodecError;
use base::{Index, KeyspaceId, Revision, mutant};
use bytes::Bytes;
use core::fmt;

/// A key that [`Machine::raise`] writes and deletes.
const RAISED: &[u8] = b"trimaran/raised";

/// A log entry that this build cannot decode. The state is unchanged. The replica must stop, because skipping the
/// entry would diverge from replicas that can decode it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnknownCommand {
    /// The entry's index.
    pub index: Index,
    /// The decoding error.
    pub why: CodecError,
}

/// A fingerprint of a sorted set of keys.
#[must_use]
pub fn fingerprint_keys(keys: &[Bytes]) -> u64 {
    keys.iter().fold(0, |sum, key| digest(&[sum, hash64(key)]))
}

impl fmt::Display for UnknownCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the command at {} is unknown: {}", self.index, self.why)
    }
}

impl core::error::Error for UnknownCommand {}

/// The state of a keyspace and its applied index.
#[derive(Clone, Debug)]
pub struct Machine {
    pub(crate) keyspace: KeyspaceId,
    /// Grows with every entry (I54).
    pub(crate) applied: Index,
    /// The newest clock that an entry carried; never goes back.
    pub(crate) clock: u64,
    pub(crate) state: State,
    pub(crate) sequences: Sequences,
}

impl Machine {
    /// The empty keyspace, before the first entry.
    #[must_use]
    pub fn new(keyspace: KeyspaceId) -> Self {
        Self {
            keyspace,
            applied: Index::ZERO,
            clock: 0,
            state: State::new(),
            sequences: Sequences::default(),
        }
    }

    /// Applies the entry at `index`, which the leader stamped with `clock`. A rejected command also counts as
    /// applied; its reply holds the error. A duplicate (same client and sequence number) gets the cached reply.
    pub fn apply(
        &mut self,
        index: Index,
        clock: u64,
        body: &Bytes,
    ) -> Result<Reply, UnknownCommand> {
        self.apply_within(index, clock, body, &mut ResponseBudget::new(&|| true))
    }

    /// Like [`Machine::apply`], but a large reply is built only if `is_awaited` says that a client of this node may
    /// wait for it; otherwise the result is `None`. The new state is the same in both cases.
    pub fn apply_for(
        &mut self,
        index: Index,
        clock: u64,
        body: &Bytes,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Reply>, UnknownCommand> {
        let mut response = ResponseBudget::new(is_awaited);
        let reply = self.apply_within(index, clock, body, &mut response)?;
        Ok((!response.is_dropped()).then_some(reply))
    }

    fn apply_within(
        &mut self,
        index: Index,
        clock: u64,
        body: &Bytes,
        response: &mut ResponseBudget<'_>,
    ) -> Result<Reply, UnknownCommand> {
        let (envelope, command) = self.decode(body).map_err(|why| UnknownCommand { index, why })?;
        self.skip(index);
        self.clock = self.clock.max(clock);
        if !self.admits(&envelope, &command) {
            return Ok(self.reply(Err(KvError::RightsChanged)));
        }
        let sequence = base::mutant!(RetryNotDeduplicated, envelope.number(), None);
        let Some(sequence) = sequence else { return Ok(self.run(&command, body, response)) };
        Ok(match self.sequences.check_sequence(sequence) {
            SequenceCheck::Duplicate(reply) => {
                base::sometimes!(SequenceRepeated);
                if let Ok(OpReply::LeaseGrant { id, .. }) = &reply.result {
                    // The client sees the repeated reply as a fresh grant and measures the TTL from it.
                    self.state.leases.renew(*id, self.clock);
                }
                reply
            }
            SequenceCheck::Error(why) => self.reply(Err(why)),
            SequenceCheck::New => {
                let reply = self.run(&command, body, response);
                if reply.result.is_ok() || base::mutant!(ErrorNotCached, true, false) {
                    self.sequences.record(sequence, index, &reply);
                }
                reply
            }
        })
    }

    /// Whether the caller's authorisation is still valid. A node granted it at some auth revision and, for a lease
    /// revocation, for the keys that were attached at the time.
    fn admits(&self, envelope: &Envelope, command: &Command) -> bool {
        let current = mutant!(RevocationFenceIgnored, envelope.auth_revision >= self.fence(), true);
        current
            && match command {
                Command::LeaseRevoke { id } if !envelope.extension.is_empty() => {
                    let keys = self.keys_on_lease(*id).to_le_bytes();
                    mutant!(LeaseKeysNotCompared, envelope.extension[..] == keys, true)
                }
                _ => true,
            }
    }

    /// The minimum auth revision at which a read or write must have been authorised.
    #[must_use]
    pub const fn fence(&self) -> u64 {
        self.state.fence
    }

    /// The keys attached to any lease.
    #[must_use]
    pub fn leased_keys(&self) -> Vec<Bytes> {
        self.state.leases.keys()
    }

    /// A fingerprint of the keys attached to a lease.
    #[must_use]
    pub fn keys_on_lease(&self, id: i64) -> u64 {
        fingerprint_keys(&self.lease(id).map(|lease| lease.keys).unwrap_or_default())
    }

    /// The quota cost of an encoded command ([`crate::quota::cost`]), or `None` if [`Machine::apply`] could not
    /// decode it. Call this before proposing a body that another node encoded: an undecodable entry stops every
    /// replica.
    #[must_use]
    pub fn cost(&self, body: &Bytes) -> Option<u64> {
        let (_, command) = self.decode(body).ok()?;
        Some(crate::quota::cost(&command))
    }

    /// Passes over the entry at `index`, which holds no command.
    pub fn skip(&mut self, index: Index) {
        base::invariant!(I54, index > self.applied, "{index} after {}", self.applied);
        self.applied = index;
        self.state.leases.begin_entry();
    }

    /// Reads a range.
    #[must_use]
    pub fn query(&self, query: &RangeQuery) -> Reply {
        let result = check_range(&query.range)
            .and_then(|()| range::check_window(&self.state.store, query))
            .map(|()| OpReply::Range(range::evaluate(&self.state.store, query, self.revision())));
        self.reply(result)
    }

    /// Like [`Machine::query`], but returns a [`Scan`] if the range is large and the caller can read it in parts.
    pub fn query_or_scan(&self, query: &RangeQuery) -> Result<Reply, Box<Scan>> {
        let store = &self.state.store;
        let checked = check_range(&query.range).and_then(|()| range::check_window(store, query));
        let result = match checked {
            Ok(()) => Ok(OpReply::Range(scan::answer_or_scan(store, query)?)),
            Err(why) => Err(why),
        };
        Ok(self.reply(result))
    }

    /// Answers a transaction for which [`Txn::is_read`] holds.
    #[must_use]
    pub fn read_txn(&self, txn: &Txn) -> Reply {
        base::invariant!(I60, txn.is_read());
        // The snapshot costs nothing and lets reads and writes share their code.
        let mut snapshot = self.state.clone();
        let (budget, mut response) =
            (TxnBudget::new(&snapshot.store), ResponseBudget::new(&|| true));
        let result =
            check_txn(txn).and_then(|()| run::run_txn(&mut snapshot, txn, budget, &mut response));
        self.reply(result)
    }

    /// All changes from revision `from` on, in order.
    pub fn changes_since(
        &self,
        from: Revision,
    ) -> Result<impl Iterator<Item = Changes> + '_, Compacted> {
        watch::check_retained(&self.state.store, from).map(|()| self.state.store.since(from))
    }

    /// The changes that match `filter` from revision `from` on, of at most `revisions_max` revisions.
    pub fn changes(
        &self,
        filter: &WatchFilter,
        from: Revision,
        revisions_max: usize,
    ) -> Result<ChangesPage, Compacted> {
        watch::changes(&self.state.store, filter, from, revisions_max)
    }

    /// The keyspace.
    #[must_use]
    pub const fn keyspace(&self) -> KeyspaceId {
        self.keyspace
    }

    /// The newest revision; 1 if nothing was ever written.
    #[must_use]
    pub const fn revision(&self) -> Revision {
        self.state.store.revision()
    }

    /// The last entry that was applied or skipped.
    #[must_use]
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// The newest clock that an applied entry carried.
    #[must_use]
    pub const fn clock(&self) -> u64 {
        self.clock
    }

    /// The revision of the last compaction, if there was one.
    #[must_use]
    pub const fn compacted(&self) -> Option<Revision> {
        self.state.store.compacted()
    }

    /// Bumps the revision by at least `by` and compacts all history, keeping the data. Used when acknowledged writes
    /// were lost, so that revisions which clients have seen are not reused.
    pub fn raise(&mut self, by: u64) {
        self.lift_fence();
        self.forget_history();
        self.state.store.jump_to(Revision(self.revision().0.saturating_add(by)));
        // Every revision needs a change, so write a key and delete it again.
        let key = Bytes::from_static(RAISED);
        let (value, lease) = (Some(Bytes::new()), Some(0));
        let put = Put { key: key.clone(), value, lease, want_previous: false };
        let delete = DeleteRange { range: KeyRange::One(key), want_previous: false };
        for command in [Command::Put(put), Command::DeleteRange(delete)] {
            self.run(&command, &Bytes::new(), &mut ResponseBudget::new(&|| false));
        }
        self.forget_history();
    }

    /// Resets the auth fence when this state seeds a new cluster, which gets no requests authorised by the old one.
    pub const fn lift_fence(&mut self) {
        self.state.fence = 0;
    }

    fn forget_history(&mut self) {
        let newest = self.revision();
        if self.compacted() < Some(newest) {
            self.state.store.compact(newest);
        }
        while self.sweep(usize::MAX) {}
    }

    /// Frees about `budget` compacted changes and returns whether more remain. Replicas may sweep at any time and
    /// rate: no reply or hash depends on it.
    pub fn sweep(&mut self, budget: usize) -> bool {
        self.state.store.sweep(budget)
    }

    /// Whether all compacted versions have been freed.
    #[must_use]
    pub fn is_swept(&self) -> bool {
        self.state.store.is_swept()
    }

    /// The lease with this id.
    #[must_use]
    pub fn lease(&self, id: i64) -> Option<Lease> {
        self.state.leases.get(id)
    }

    /// Whether there is a lease with this id.
    #[must_use]
    pub fn has_lease(&self, id: i64) -> bool {
        self.state.leases.holds(id)
    }

    /// The leases that this shard owns, in id order.
    pub fn leases(&self) -> impl Iterator<Item = LeaseTime> + '_ {
        self.state.leases.times_from(i64::MIN).filter(|lease| lease.ttl_s > 0)
    }

    /// The timing of a lease according to the log.
    #[must_use]
    pub fn lease_time(&self, id: i64) -> Option<LeaseTime> {
        self.state.leases.time(id)
    }

    /// The number of leases with [`LeaseTime::fixed`] set.
    #[must_use]
    pub const fn fixed_leases(&self) -> u64 {
        self.state.leases.fixed()
    }

    /// The leases that the last entry granted, renewed or ended.
    #[must_use]
    pub fn touched_leases(&self) -> &[i64] {
        self.state.leases.touched()
    }

    /// The ids of other shards' leases that this shard references, ascending from `from`.
    pub fn remote_leases(&self, from: i64) -> impl Iterator<Item = i64> + '_ {
        self.state.leases.times_from(from).filter(|lease| lease.ttl_s == 0).map(|lease| lease.id)
    }

    /// The active alarms.
    #[must_use]
    pub fn alarms(&self) -> Vec<Alarm> {
        self.state.alarms.list()
    }

    /// A hash of all client-visible state: versions, current and compacted revision, leases, alarms, sequence numbers
    /// and the auth fence.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        digest(&[
            self.state.store.hash(self.revision()),
            self.state.leases.digest(),
            self.state.alarms.digest(),
            self.sequences.digest(),
        ])
        .wrapping_add(self.fence())
    }

    /// A hash of the pairs alone, as of a revision that can be read. It stays the same when
    /// that revision is compacted.
    pub fn hash_at(&self, at: Revision) -> Result<u64, KvError> {
        range::check_revision(&self.state.store, at)?;
        Ok(self.state.store.hash_of_pairs(at))
    }

    /// The accounted bytes of data, history, leases and cached replies. Compacted versions do not count, even before
    /// they are swept.
    #[must_use]
    pub const fn bytes_held(&self) -> u64 {
        self.state.bytes_held() + self.sequences.bytes_held()
    }

    /// The part of [`Machine::bytes_held`] that a compaction at the newest revision would free.
    #[must_use]
    pub const fn bytes_of_history(&self) -> u64 {
        self.state.store.bytes_of_history()
    }

    /// The revision whose compaction halves the history, by its bytes.
    #[must_use]
    pub fn middle(&self) -> Revision {
        self.state.store.middle()
    }

    /// How many keys exist.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.state.store.keys()
    }

    /// A copy-on-write snapshot of the store, for a slow reader.
    #[must_use]
    pub fn snapshot(&self) -> Store {
        self.state.store.clone()
    }

    /// Checks the invariants of the whole state and stops the process on a violation. For tests and the simulator.
    pub fn validate(&self) {
        self.state.validate();
        self.sequences.validate();
    }

    /// The command and its envelope, if it is for this keyspace.
    fn decode(&self, body: &Bytes) -> Result<(Envelope, Command), CodecError> {
        let both = encode::decode(body.clone())?;
        if both.0.keyspace == self.keyspace {
            Ok(both)
        } else {
            Err(CodecError::Invalid { what: "keyspace", got: both.0.keyspace.0 })
        }
    }

    fn run(&mut self, command: &Command, body: &Bytes, response: &mut ResponseBudget<'_>) -> Reply {
        let before = self.revision();
        let budget = TxnBudget::new(&self.state.store);
        let mut run = |budget| run::run(&mut self.state, command, self.clock, budget, response);
        let result = match check(command).and_then(|()| run(budget)) {
            Err(KvError::TxnTooCostly) if encode::is_unbounded_txn(body) => {
                run(TxnBudget::unlimited())
            }
            result => result,
        };
        base::invariant!(I55, result.is_ok() || self.revision() == before);
        self.reply(result)
    }

    const fn reply(&self, result: Result<OpReply, KvError>) -> Reply {
        Reply { revision: self.revision(), result }
    }
}
