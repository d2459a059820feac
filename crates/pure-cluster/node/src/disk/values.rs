//! Loads large values from disk, and tracks the work that is waiting for them.
//!
//! Large values are stored on disk rather than in memory, and reading them in the event loop would
//! block every group in the lane. Work that needs such values is therefore suspended while
//! background jobs read them. If no local copy is intact, the values are requested from peers. The
//! work is then resumed with either the values or a [`LoadFailure`].
//!
//! A *load* is the set of values that one piece of work needs. Loads are scheduled as follows:
//!
//! - A load waits until there is enough memory for it, unless it is for a committed entry, which
//!   must be applied in any case.
//! - Only a few jobs read at a time, and they alternate between small and large loads.
//! - Loads for entries go ahead of other small loads.
//! - Large loads run one after another, so that they do not compete for memory.
//! - An unreadable value is retried for as long as any work is waiting for it.

use super::cache::{CachedWrites, ValueCache};
use super::damage::DamagedChunks;
use crate::event::{Action, Response};
use crate::job::JobKind;
use crate::job::values::{ReadValue, ValueReads};
use crate::peer::wire::{PartId, PeerCall};
use crate::request::admission::QueuedResponse;
use crate::request::response::ValueCounts;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::limits::{LOADED_VALUES_BYTES_MAX, REQUESTS_MAX};
use base::memory::MemoryShares;
use base::{GroupId, NodeId, RequestId, Time};
use bytes::Bytes;
use core::time::Duration;
use journal::checkpoint::ValueFiles;
use model::value::{LoadedBytes, LoadedValue, ValueChunk, ValueHandle, ValueNeeds};
use model::{BadRequest, RequestError, Unavailable, UnknownOutcome};

/// The maximum number of concurrent read jobs.
const JOBS_MAX: usize = 8;

/// The size at which a job stops accepting more values, in bytes. The count is limited too, because
/// a job reads its values sequentially.
const JOB_BYTES: u64 = 256 << 10;
const JOB_VALUES_MAX: usize = 64;

/// The maximum size of a small load, in bytes.
const SMALL_BYTES_MAX: u64 = 1 << 20;

/// The minimum memory budget for loads, regardless of the node's memory limit.
const LOADED_BYTES_MIN: u64 = 16 << 20;

/// The maximum number of values being read for peers at a time. Further requests are dropped, and
/// the peers retry them.
const PEER_VALUES_MAX: usize = 256;

/// The number of times that the retry backoff for an unreadable value doubles. It starts at one
/// eighth of an election timeout.
const PAUSE_DOUBLINGS_MAX: u32 = 4;

/// The number of retries after which the requests and watches that need an unreadable value fail.
/// The retries take about two election timeouts in total.
const FAILURES_MAX: u32 = 4;

/// Work that is suspended until its values are in memory.
#[derive(Clone, Debug)]
pub(crate) enum Suspended {
    /// The next entry that a replica must apply. It has no deadline, and is exempt from the memory
    /// limit.
    Entry(GroupId),
    /// A replica's watch or checkpoint.
    Replica(GroupId),
    /// A response that needs values, with its deadline.
    Response(Box<QueuedResponse>, Time),
    /// A part of a backup or a scan that is being sent to another node.
    Part(PeerCall, PartId),
    /// The response to a peer that cannot read a value. The read is only attempted once, because
    /// two nodes could otherwise request the value from each other forever.
    Peer { to: NodeId, group: GroupId, value: ValueHandle },
}

impl Suspended {
    /// Returns true if the values are for part of a scan or a backup, or for a peer. Such values
    /// are not cached.
    fn is_stream(&self) -> bool {
        match self {
            Self::Response(queued, _) => matches!(queued.response, Response::Values(_)),
            Self::Part(..) | Self::Peer { .. } => true,
            Self::Entry(_) | Self::Replica(_) => false,
        }
    }
}

/// Suspended work whose load has succeeded or failed.
#[derive(Debug)]
pub(crate) struct Resumed {
    pub(crate) work: Suspended,
    pub(crate) outcome: Result<(), LoadFailure>,
    /// The loaded values, unless a [`ValueLoad`] holds them.
    pub(crate) held: Vec<LoadedValue>,
}

/// A handle to a load. Dropping it cancels the load, or allows the loaded values to be evicted in
/// the next turn.
#[derive(Debug)]
pub(crate) struct ValueLoad(Arc<u64>);

#[derive(Debug)]
struct LoadState {
    /// The load's [`ValueLoad`] handle. `None` if the loader owns the work, in which case the load
    /// is removed when the work is resumed.
    owner: Option<Weak<u64>>,
    work: Suspended,
    /// The values that have not been assigned to a job yet, in reverse order.
    unread: Vec<ValueHandle>,
    /// The number of values that are not in `held`. Until the load fails, each of them is in
    /// `unread`, in a job, or waiting for a retry (I226).
    missing: usize,
    held: Vec<LoadedValue>,
    /// The memory that the load needs in order to start, in bytes. Set to 0 once it has started.
    bytes: u64,
    is_large: bool,
    /// True if the value should be cached. Loads of several values come from scans, which would
    /// only evict more useful values.
    is_cached: bool,
    failure: Option<LoadFailure>,
}

impl LoadState {
    fn is_wanted(&self) -> bool {
        self.owner.as_ref().is_none_or(|it| it.strong_count() > 0)
    }

    fn outcome(&self) -> Option<Result<(), LoadFailure>> {
        if self.missing == 0 { Some(Ok(())) } else { self.failure.map(Err) }
    }
}

/// The reason why a load failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoadFailure {
    /// A value is still unreadable after several attempts. Retries continue for as long as a
    /// [`ValueLoad`] is held.
    Unreadable,
    /// A value was deleted because its replica was removed from this node.
    Moved,
    /// The values exceed the memory budget for reads.
    TooLarge,
    /// Other responses are using the memory budget.
    Busy,
    /// The disk did not return the values before the deadline.
    TimedOut,
}

impl From<LoadFailure> for RequestError {
    fn from(failure: LoadFailure) -> Self {
        match failure {
            LoadFailure::Unreadable => Unavailable::ValueUnreadable.into(),
            LoadFailure::Moved => Unavailable::Moved.into(),
            LoadFailure::TooLarge => BadRequest::TooLarge.into(),
            LoadFailure::Busy => Unavailable::TooManyRequests.into(),
            LoadFailure::TimedOut => UnknownOutcome::TimedOut.into(),
        }
    }
}

/// A value that a load is waiting for.
#[derive(Debug)]
struct WantedValue {
    load: u64,
    value: ValueHandle,
    failures: u32,
}

/// A value that could not be read.
#[derive(Debug)]
struct Unreadable {
    wanted: WantedValue,
    retry_at: Time,
}

/// A request to fetch an unreadable value from a peer.
#[derive(Debug)]
pub(crate) struct PeerValueRequest {
    pub(crate) group: GroupId,
    pub(crate) name: Bytes,
    /// The number of earlier attempts to fetch this value.
    pub(crate) attempt: u32,
}

/// Schedules all large value loads on a node.
#[derive(Debug)]
pub(crate) struct ValueLoader {
    /// The value files. This field is replaced when the encryption keys are rotated.
    pub(crate) files: ValueFiles,
    cache: ValueCache,
    /// The configured size of the cache. It is smaller while the node needs the memory.
    cache_bytes_max: u64,
    loaded_bytes: LoadedBytes,
    /// The memory budget for loaded values outside the cache. Loads for entries are exempt.
    pub(crate) loaded_bytes_max: u64,
    loads: BTreeMap<u64, LoadState>,
    small: VecDeque<u64>,
    large: VecDeque<u64>,
    jobs: BTreeMap<u64, Vec<WantedValue>>,
    /// The time of the first tick after each job started.
    jobs_seen_at: BTreeMap<u64, Time>,
    unreadable: BTreeMap<(GroupId, Bytes), Vec<Unreadable>>,
    retried: VecDeque<WantedValue>,
    last_load: u64,
    last_job: u64,
    /// The completed loads whose handles may still be held.
    ended: Vec<u64>,
    /// The loads whose work is ready to be resumed.
    resumed: BTreeSet<u64>,
    /// The load for each suspended response (I227).
    responses: BTreeMap<RequestId, u64>,
    /// The number of loads on behalf of peers (I227).
    for_peers: usize,
    pub(crate) questions: Vec<PeerValueRequest>,
    /// The chunks for which reading a copy has failed.
    pub(crate) suspects: Vec<Arc<ValueChunk>>,
    pub(crate) damaged: DamagedChunks,
    reads: u64,
    repaired: u64,
}

impl ValueLoader {
    /// Creates a loader. Loaded values are copies of the data, so they may use as much memory as
    /// the data may. They displace the caches.
    pub(crate) fn new(files: ValueFiles, cache_bytes: u64, memory: MemoryShares) -> Self {
        Self {
            files,
            cache: ValueCache::new(cache_bytes),
            cache_bytes_max: cache_bytes,
            loaded_bytes: LoadedBytes::default(),
            loaded_bytes_max: memory
                .data
                .unwrap_or(u64::MAX)
                .clamp(LOADED_BYTES_MIN, LOADED_VALUES_BYTES_MAX),
            loads: BTreeMap::new(),
            small: VecDeque::new(),
            large: VecDeque::new(),
            jobs: BTreeMap::new(),
            jobs_seen_at: BTreeMap::new(),
            unreadable: BTreeMap::new(),
            retried: VecDeque::new(),
            last_load: 0,
            last_job: 0,
            ended: Vec::new(),
            resumed: BTreeSet::new(),
            responses: BTreeMap::new(),
            for_peers: 0,
            questions: Vec::new(),
            suspects: Vec::new(),
            damaged: DamagedChunks::default(),
            reads: 0,
            repaired: 0,
        }
    }

    /// Starts loading the missing values in `needs`, which must include at least one. All values in
    /// `needs` stay in memory until the returned handle is dropped.
    pub(crate) fn load(&mut self, needs: ValueNeeds, work: Suspended) -> ValueLoad {
        let load = ValueLoad(Arc::new(self.last_load + 1));
        self.insert(needs, work, Some(Arc::downgrade(&load.0)));
        load
    }

    /// Suspends a response until its values are in memory or the load fails.
    pub(crate) fn suspend_response(
        &mut self,
        needs: ValueNeeds,
        queued: QueuedResponse,
        deadline: Time,
    ) -> Result<(), LoadFailure> {
        if needs.missing_bytes() > self.loaded_bytes_max {
            return Err(LoadFailure::TooLarge);
        }
        if self.responses.len() >= REQUESTS_MAX {
            return Err(LoadFailure::Busy);
        }
        base::sometimes!(ResponseAwaitedValues);
        self.responses.insert(queued.id, self.last_load + 1);
        self.insert(needs, Suspended::Response(Box::new(queued), deadline), None);
        Ok(())
    }

    /// Starts reading a value for a peer. The request is dropped if too many are already in
    /// progress.
    pub(crate) fn load_for_peer(&mut self, needs: ValueNeeds, work: Suspended) {
        if self.for_peers < PEER_VALUES_MAX {
            self.for_peers += 1;
            self.insert(needs, work, None);
        }
    }

    fn insert(&mut self, needs: ValueNeeds, work: Suspended, owner: Option<Weak<u64>>) {
        self.last_load += 1;
        let load = self.last_load;
        let ValueNeeds { missing: mut unread, held, .. } = needs;
        unread.reverse();
        let bytes = unread.iter().map(ValueHandle::bytes).sum();
        let is_entry = matches!(work, Suspended::Entry(_));
        let is_large = bytes > SMALL_BYTES_MAX && !is_entry && !work.is_stream();
        if is_entry {
            self.small.push_front(load);
        } else {
            self.queue(is_large).push_back(load);
        }
        let missing = unread.len();
        let is_cached = missing == 1 && !work.is_stream();
        let failure = None;
        let state =
            LoadState { owner, work, unread, missing, held, bytes, is_large, is_cached, failure };
        self.loads.insert(load, state);
    }

    /// Returns the next piece of work that can be resumed.
    pub(crate) fn next_resumed(&mut self) -> Option<Resumed> {
        loop {
            let load = self.resumed.pop_first()?;
            let Some(state) = self.loads.get(&load).filter(|it| it.is_wanted()) else { continue };
            let Some(outcome) = state.outcome() else { continue };
            if state.owner.is_some() {
                return Some(Resumed { work: state.work.clone(), outcome, held: Vec::new() });
            }
            let LoadState { work, held, .. } = self.loads.remove(&load)?;
            match &work {
                Suspended::Response(queued, _) => _ = self.responses.remove(&queued.id),
                _ => self.for_peers -= 1,
            }
            return Some(Resumed { work, outcome, held });
        }
    }

    /// Drops the suspended response for a client that has disconnected.
    pub(crate) fn forget(&mut self, id: RequestId) {
        if let Some(load) = self.responses.remove(&id) {
            self.loads.remove(&load);
        }
    }

    /// Returns the IDs of the requests whose responses are suspended.
    pub(crate) fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.responses.keys().copied()
    }

    /// Returns true if there is enough memory to load the values for a write's response. An entry
    /// cannot wait for memory, and its client might never read the response. Large responses must
    /// therefore not use the memory that is set aside for small loads.
    pub(crate) fn has_space_for_response(&self, needs: &ValueNeeds) -> bool {
        let bytes = needs.missing_bytes();
        let taken = if bytes > SMALL_BYTES_MAX { self.bytes_beside_cache() } else { 0 };
        taken + bytes <= self.loaded_bytes_max
    }

    /// Returns true if the values of one revision are too large to deliver to a watch. They would
    /// be in memory three times: as loaded, in the events, and encoded.
    pub(crate) fn is_too_much_for_events(&self, needs: &ValueNeeds) -> bool {
        needs.is_too_large() || needs.missing_bytes() > self.loaded_bytes_max / 3
    }

    /// Returns the size of the loaded values that are held by responses rather than by the cache.
    pub(crate) fn bytes_beside_cache(&self) -> u64 {
        self.loaded_bytes.get().saturating_sub(self.cache.bytes())
    }

    pub(crate) const fn has_loaded(&self) -> bool {
        self.last_load > 0
    }

    /// Returns the result of a load, or `None` if it is still in progress.
    pub(crate) fn outcome(&self, load: &ValueLoad) -> Option<Result<(), LoadFailure>> {
        self.loads.get(&*load.0).map_or(Some(Ok(())), LoadState::outcome)
    }

    /// Returns true if all values of a load are in memory.
    pub(crate) fn has_ended(&self, load: &ValueLoad) -> bool {
        self.outcome(load) == Some(Ok(()))
    }

    /// Returns true if there is enough memory to start a load. A client can hold on to memory by
    /// not reading a large response, so gets, scans and backups have a higher limit that lets them
    /// continue.
    fn has_space(&self, load: &LoadState) -> bool {
        let bytes_max =
            if load.is_large { self.loaded_bytes_max } else { self.loaded_bytes_max * 7 / 4 };
        self.loaded_bytes.get() + load.bytes.min(self.loaded_bytes_max / 2)
            <= self.cache.bytes() + bytes_max
    }

    /// Offers the values that a checkpoint has just stored to the cache. `shard_bytes` is the size of
    /// their shard's value files.
    pub(crate) fn cache(
        &mut self,
        values: Vec<LoadedValue>,
        shard_bytes: u64,
        cached: &mut CachedWrites,
    ) {
        self.cache.on_written(values, shard_bytes, cached);
    }

    /// Shrinks the cache to `bytes_max`, or lets it grow back towards its configured size.
    pub(crate) fn limit_cache(&mut self, bytes_max: u64) {
        self.cache.limit(bytes_max.min(self.cache_bytes_max));
    }

    /// Releases the loads whose handles were dropped, and starts as many read jobs as the limits
    /// allow.
    pub(crate) fn end_turn(&mut self, out: &mut Vec<Action>) {
        let Self { loads, ended, .. } = self;
        ended.retain(|load| {
            let is_held = loads.get(load).is_some_and(LoadState::is_wanted);
            if !is_held {
                loads.remove(load);
            }
            is_held
        });
        while self.jobs.len() < JOBS_MAX {
            let wanted = self.next_job();
            if wanted.is_empty() {
                return;
            }
            self.last_job += 1;
            let values = wanted.iter().map(|it| it.value.clone());
            let reads = ValueReads::new(self.files.clone(), self.loaded_bytes.clone(), values);
            out.push(Action::job(JobKind::ReadValues(self.last_job, Box::new(reads))));
            self.jobs.insert(self.last_job, wanted);
        }
    }

    fn next_job(&mut self) -> Vec<WantedValue> {
        let mut job = Vec::new();
        let mut bytes = 0;
        let prefers_large = self.last_job % 2 == 1;
        while bytes < JOB_BYTES && job.len() < JOB_VALUES_MAX {
            let next = self.retried.pop_front().or_else(|| self.next_value(prefers_large));
            let Some(wanted) = next.or_else(|| self.next_value(!prefers_large)) else { break };
            bytes += wanted.value.bytes();
            job.push(wanted);
        }
        job
    }

    /// Returns the next value from the first small or large load, unless that load must wait for
    /// memory.
    fn next_value(&mut self, is_large: bool) -> Option<WantedValue> {
        loop {
            let load = *self.queue(is_large).front()?;
            let is_wanted = |it: &&LoadState| it.is_wanted() && !it.unread.is_empty();
            let Some(state) = self.loads.get(&load).filter(is_wanted) else {
                self.queue(is_large).pop_front();
                continue;
            };
            if state.bytes > 0
                && !self.has_space(state)
                && !matches!(state.work, Suspended::Entry(_))
            {
                return None;
            }
            let state = self.loads.get_mut(&load)?;
            state.bytes = 0;
            return state.unread.pop().map(|value| WantedValue { load, value, failures: 0 });
        }
    }

    const fn queue(&mut self, is_large: bool) -> &mut VecDeque<u64> {
        if is_large { &mut self.large } else { &mut self.small }
    }

    /// Handles the results of a read job.
    pub(crate) fn on_read(
        &mut self,
        now: Time,
        election_timeout: Duration,
        job: u64,
        values: Vec<ReadValue>,
    ) {
        let mut wanted: Vec<_> = self.jobs.remove(&job).into_iter().flatten().map(Some).collect();
        for ReadValue { number, loaded, suspect } in values {
            let Some(wanted) = wanted.get_mut(number).and_then(Option::take) else { continue };
            self.reads += 1;
            if let (None, Some(chunk)) = (&loaded, &suspect) {
                self.damaged.insert(chunk);
            }
            let work = self.loads.get(&wanted.load).map(|it| &it.work);
            match (loaded, &suspect) {
                (None, Some(chunk)) if !matches!(work, None | Some(Suspended::Peer { .. })) => {
                    if chunk.is_deleted() {
                        self.on_failure(wanted.load, LoadFailure::Moved);
                        continue;
                    }
                    if wanted.failures >= FAILURES_MAX {
                        self.on_failure(wanted.load, LoadFailure::Unreadable);
                    }
                    let name = Bytes::copy_from_slice(wanted.value.name());
                    self.questions.push(PeerValueRequest {
                        group: chunk.group,
                        name: name.clone(),
                        attempt: wanted.failures,
                    });
                    let retry_at = now
                        + election_timeout / 8 * (1 << wanted.failures.min(PAUSE_DOUBLINGS_MAX));
                    self.unreadable
                        .entry((chunk.group, name))
                        .or_default()
                        .push(Unreadable { wanted, retry_at });
                }
                (loaded, _) => self.on_value(wanted.load, loaded),
            }
            self.suspects.extend(suspect);
        }
    }

    fn on_failure(&mut self, load: u64, failure: LoadFailure) {
        let Some(state) = self.loads.get_mut(&load) else { return };
        state.failure = Some(failure);
        self.resumed.insert(load);
    }

    fn on_value(&mut self, load: u64, loaded: Option<LoadedValue>) {
        let Some(state) = self.loads.get_mut(&load) else { return };
        loaded.iter().filter(|_| state.is_cached).for_each(|it| self.cache.add(it.clone()));
        state.held.extend(loaded);
        base::invariant!(I226, state.missing > 0, "a value was delivered twice");
        state.missing -= 1;
        if state.missing == 0 {
            self.ended.push(load);
            self.resumed.insert(load);
        }
    }

    /// Handles a value received from a peer. Returns true if the value was needed, in which case a
    /// checkpoint must store it.
    pub(crate) fn on_peer_value(&mut self, group: GroupId, name: Bytes, bytes: &[u8]) -> bool {
        let key = (group, name);
        let mut is_repaired = false;
        for unreadable in self.unreadable.remove(&key).unwrap_or_default() {
            let WantedValue { load, value, .. } = &unreadable.wanted;
            let supplied =
                if value.place().is_some() { value.supply(bytes) } else { value.loaded() };
            match supplied {
                Some(loaded) => {
                    is_repaired = true;
                    self.on_value(*load, Some(loaded));
                }
                None => self.unreadable.entry(key.clone()).or_default().push(unreadable),
            }
        }
        if is_repaired {
            base::sometimes!(ValueRepairedByPeer);
            self.repaired += 1;
        }
        is_repaired
    }

    /// Fails the responses that have waited too long. `timeout` is the total time that each
    /// response was allowed.
    fn expire(&mut self, now: Time, timeout: Duration, is_disk_stalled: bool) {
        let overdue = |load: &u64| {
            let state = self.loads.get(load).filter(|it| it.failure.is_none())?;
            let Suspended::Response(queued, deadline) = &state.work else { return None };
            let has_begun = state.bytes == 0;
            if !has_begun && !self.has_space(state) && deadline.since(now) < timeout / 2 {
                return Some((*load, LoadFailure::Busy));
            }
            // Let a poll exceed its deadline while its values are being read, because a retry would
            // only repeat the same reads.
            let is_advancing_poll =
                matches!(queued.response, Response::Changes(_)) && has_begun && !is_disk_stalled;
            (*deadline <= now && !is_advancing_poll).then_some((*load, LoadFailure::TimedOut))
        };
        for (load, failure) in self.responses.values().filter_map(overdue).collect::<Vec<_>>() {
            self.on_failure(load, failure);
        }
    }

    /// Removes cancelled loads and retries unreadable values. Called once per heartbeat interval.
    pub(crate) fn tick(&mut self, now: Time, timeout: Duration, is_disk_stalled: bool) {
        self.expire(now, timeout, is_disk_stalled);
        let Self { loads, unreadable, retried, .. } = self;
        loads.retain(|_, it| it.is_wanted());
        retried.retain(|it| loads.contains_key(&it.load));
        unreadable.retain(|_, all| {
            all.retain(|it| loads.contains_key(&it.wanted.load));
            let due = all.extract_if(.., |it| it.retry_at <= now);
            retried.extend(due.map(|it| WantedValue {
                failures: it.wanted.failures.saturating_add(1),
                ..it.wanted
            }));
            !all.is_empty()
        });
        // Remove cancelled loads here, because a queue does not advance while its first load is
        // waiting for memory.
        [&mut self.small, &mut self.large]
            .into_iter()
            .for_each(|queue| queue.retain(|it| loads.contains_key(it)));
    }

    /// Returns the start time of the oldest running job, adjusted by an allowance of `per_value`
    /// for each of its values. Must be called once per heartbeat interval.
    pub(crate) fn reading_since(&mut self, now: Time, per_value: Duration) -> Option<Time> {
        let Self { jobs, jobs_seen_at, .. } = self;
        jobs_seen_at.retain(|job, _| jobs.contains_key(job));
        let since = |(job, values): (&u64, &Vec<_>)| {
            *jobs_seen_at.entry(*job).or_insert(now)
                + per_value * u32::try_from(values.len()).unwrap_or(u32::MAX)
        };
        jobs.iter().map(since).min()
    }

    /// Returns the number of values that are still needed and have failed to load at least once.
    pub(crate) fn unreadable(&self) -> usize {
        let is_retried = |it: &&WantedValue| it.failures > 0;
        self.unreadable.len()
            + self.retried.len()
            + self.jobs.values().flatten().filter(is_retried).count()
    }

    /// Returns the loader's statistics, combined with two values that the caller computes from the
    /// replicas.
    pub(crate) fn counts(&self, stored_bytes: u64, stuck_shards: usize) -> ValueCounts {
        ValueCounts {
            stored_bytes,
            stuck_shards,
            damaged_chunks: self.damaged.count(),
            cache_bytes: self.cache.bytes(),
            loaded_bytes: self.loaded_bytes.get(),
            waiting: self.small.len() + self.large.len(),
            reads: self.reads,
            unreadable: self.unreadable(),
            repaired: self.repaired,
        }
    }

    /// Panics if an invariant is violated. Used by tests and the simulator.
    pub(crate) fn validate(&self) {
        self.cache.validate();
        let mut begun: BTreeMap<u64, usize> = BTreeMap::new();
        let paused = self.unreadable.values().flatten().map(|it| &it.wanted);
        for wanted in self.jobs.values().flatten().chain(&self.retried).chain(paused) {
            *begun.entry(wanted.load).or_default() += 1;
        }
        let queued: BTreeSet<&u64> = self.small.iter().chain(&self.large).collect();
        let mut responses = BTreeMap::new();
        let mut for_peers = 0;
        for (load, state) in self.loads.iter().filter(|(_, it)| it.is_wanted()) {
            let coming = state.unread.len() + begun.get(load).unwrap_or(&0);
            base::invariant!(I226, coming == state.missing || state.failure.is_some());
            base::invariant!(I226, state.unread.is_empty() || queued.contains(load));
            match &state.work {
                Suspended::Response(queued, _) => _ = responses.insert(queued.id, *load),
                Suspended::Peer { .. } => for_peers += 1,
                _ => {}
            }
        }
        base::invariant!(I227, responses == self.responses && for_peers == self.for_peers);
    }
}
