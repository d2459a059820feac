//! Brings large values into memory for those who wait for them: from the disk, and from a peer if no copy has them.
//!
//! A few jobs read at a time. Small and large loads take turns. Entries go before other small ones, and large ones run one after the
//! other, so that none takes the memory of all. A value that cannot be read is tried again for as long as somebody waits.

use super::cache::ValueCache;
use super::damage::DamagedChunks;
use crate::event::Action;
use crate::job::Job;
use crate::job::values::{ReadValue, ValueReads};
use crate::request::response::ValueCounts;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use base::limits::LOADED_VALUES_BYTES_MAX;
use base::{GroupId, RequestId, Time};
use bytes::Bytes;
use core::time::Duration;
use journal::checkpoint::ValueFiles;
use model::value::{LoadedBytes, LoadedValue, ValueChunk, ValueHandle, ValueNeeds};

/// The jobs that read at one time.
const JOBS_MAX: usize = 8;

/// A job takes values until it has so many bytes, or so many values: it reads one after the other.
const JOB_BYTES: u64 = 256 << 10;
const JOB_VALUES_MAX: usize = 64;

/// A load of more is large.
const SMALL_BYTES_MAX: u64 = 1 << 20;

/// However small the memory is, loads may have so many bytes.
const LOADED_BYTES_MIN: u64 = 16 << 20;

/// The pause before an unreadable value is tried again doubles so often, from an eighth of an election timeout.
const PAUSE_DOUBLINGS_MAX: u32 = 4;

/// After so many further attempts, which take about two election timeouts, the requests and watches that need a value fail.
const FAILURES_MAX: u32 = 4;

/// Who waits for a load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoadWaiter {
    /// The next entry of a replica.
    Entry(GroupId),
    /// A watch or a checkpoint of a replica.
    Replica(GroupId),
    /// The response to a read.
    Read(RequestId),
    /// A piece of a list or a backup, with its request unless it is for another node. Its values are not cached.
    Stream(Option<RequestId>),
    /// A peer that cannot read the value. It is tried once, or two nodes would ask each other for ever.
    Peer,
}

/// Values that are being loaded. Dropping it cancels that, or lets them leave the memory in the next turn.
#[derive(Debug)]
pub(crate) struct ValueLoad(Arc<u64>);

#[derive(Debug)]
struct LoadState {
    owner: Weak<u64>,
    waiter: LoadWaiter,
    /// The values that no job has yet, the last one first.
    unread: Vec<ValueHandle>,
    /// How many values are not in `held`.
    missing: usize,
    held: Vec<LoadedValue>,
    /// The memory that it needs; 0 once it has begun.
    bytes: u64,
    is_large: bool,
    /// A single value is cached. More are a list, which would only displace others.
    is_cached: bool,
    failure: Option<LoadFailure>,
}

/// Why the waiter of a load should give up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LoadFailure {
    /// A value could not be read in many attempts.
    Unreadable,
    /// A value was deleted with its replica.
    Deleted,
}

/// A value of a load.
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

/// A value that a peer should be asked for.
#[derive(Debug)]
pub(crate) struct PeerQuestion {
    pub(crate) group: GroupId,
    pub(crate) name: Bytes,
    /// How often that was done before.
    pub(crate) attempt: u32,
}

/// The loads of one node.
#[derive(Debug)]
pub(crate) struct ValueLoader {
    /// It follows the keys of the directory.
    pub(crate) files: ValueFiles,
    cache: ValueCache,
    loaded_bytes: LoadedBytes,
    /// The limit of those bytes beside the cache, for all loads but those of entries.
    pub(crate) loaded_bytes_max: u64,
    loads: BTreeMap<u64, LoadState>,
    small: VecDeque<u64>,
    large: VecDeque<u64>,
    jobs: BTreeMap<u64, Vec<WantedValue>>,
    /// When a tick first saw each job.
    jobs_seen_at: BTreeMap<u64, Time>,
    unreadable: BTreeMap<(GroupId, Bytes), Vec<Unreadable>>,
    retried: VecDeque<WantedValue>,
    last_load: u64,
    last_job: u64,
    /// The loads that have ended, and that somebody may still hold.
    ended: Vec<u64>,
    /// Whether one has ended since the lane last looked.
    pub(crate) has_news: bool,
    /// The replicas among their waiters.
    pub(crate) woken: BTreeSet<GroupId>,
    /// The requests among them.
    pub(crate) completed: Vec<RequestId>,
    pub(crate) questions: Vec<PeerQuestion>,
    /// The chunks of which a copy has failed.
    pub(crate) suspects: Vec<Arc<ValueChunk>>,
    pub(crate) damaged: DamagedChunks,
    reads: u64,
    repaired: u64,
}

impl ValueLoader {
    /// `data_bytes_max` is the memory that the node's replicas may hold.
    pub(crate) fn new(files: ValueFiles, cache_bytes: u64, data_bytes_max: Option<u64>) -> Self {
        Self {
            files,
            cache: ValueCache::new(cache_bytes),
            loaded_bytes: LoadedBytes::default(),
            loaded_bytes_max: data_bytes_max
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
            has_news: false,
            woken: BTreeSet::new(),
            completed: Vec::new(),
            questions: Vec::new(),
            suspects: Vec::new(),
            damaged: DamagedChunks::default(),
            reads: 0,
            repaired: 0,
        }
    }

    /// Begins to load the missing values, of which there must be one. All of `needs` stay in memory while the result exists.
    pub(crate) fn load(&mut self, needs: ValueNeeds, waiter: LoadWaiter) -> ValueLoad {
        self.last_load += 1;
        let load = ValueLoad(Arc::new(self.last_load));
        let ValueNeeds { missing: mut unread, held, .. } = needs;
        unread.reverse();
        let bytes = unread.iter().map(ValueHandle::bytes).sum();
        let is_large = bytes > SMALL_BYTES_MAX
            && matches!(waiter, LoadWaiter::Read(_) | LoadWaiter::Replica(_));
        match waiter {
            LoadWaiter::Entry(_) => self.small.push_front(*load.0),
            _ => self.queue(is_large).push_back(*load.0),
        }
        let is_cached =
            unread.len() == 1 && !matches!(waiter, LoadWaiter::Stream(_) | LoadWaiter::Peer);
        let owner = Arc::downgrade(&load.0);
        self.loads.insert(
            self.last_load,
            LoadState {
                owner,
                waiter,
                missing: unread.len(),
                unread,
                held,
                bytes,
                is_large,
                is_cached,
                failure: None,
            },
        );
        load
    }

    /// Whether the values for the response to a write may be read. An entry cannot wait for memory, and its client may never read
    /// the response, so large ones must leave the reserve for small loads free.
    pub(crate) fn has_room_for_response(&self, needs: &ValueNeeds) -> bool {
        let bytes = needs.missing_bytes();
        let taken = if bytes > SMALL_BYTES_MAX { self.bytes_beside_cache() } else { 0 };
        taken + bytes <= self.loaded_bytes_max
    }

    /// Whether one revision has too many values for a watch. They are in memory three times: as read, in the events, and encoded.
    pub(crate) fn is_too_much_for_events(&self, needs: &ValueNeeds) -> bool {
        needs.is_too_large() || needs.missing_bytes() > self.loaded_bytes_max / 3
    }

    /// Bytes that were read from the disk, and that responses hold.
    pub(crate) fn bytes_beside_cache(&self) -> u64 {
        self.loaded_bytes.get().saturating_sub(self.cache.bytes())
    }

    pub(crate) const fn has_loaded(&self) -> bool {
        self.last_load > 0
    }

    /// Whether a load has ended. Its values are then in memory, unless it was for a peer.
    pub(crate) fn has_ended(&self, load: &ValueLoad) -> bool {
        self.loads.get(&*load.0).is_none_or(|it| it.missing == 0)
    }

    /// Whether a job has taken the first value of a load.
    pub(crate) fn has_begun(&self, load: &ValueLoad) -> bool {
        self.loads.get(&*load.0).is_none_or(|it| it.bytes == 0)
    }

    /// Whether a load has not begun, because other responses have the memory that it needs.
    pub(crate) fn waits_for_memory(&self, load: &ValueLoad) -> bool {
        self.loads.get(&*load.0).is_some_and(|it| it.bytes > 0 && !self.has_room(it))
    }

    /// A client may keep a large response unread. Single gets, lists and backups have a higher limit, so that they go on.
    fn has_room(&self, load: &LoadState) -> bool {
        let bytes_max =
            if load.is_large { self.loaded_bytes_max } else { self.loaded_bytes_max * 7 / 4 };
        self.loaded_bytes.get() + load.bytes.min(self.loaded_bytes_max / 2)
            <= self.cache.bytes() + bytes_max
    }

    /// The failure of an unfinished load. Unreadable values are still retried.
    pub(crate) fn failure(&self, load: &ValueLoad) -> Option<LoadFailure> {
        self.loads.get(&*load.0).filter(|it| it.missing > 0)?.failure
    }

    /// Whether one of the values of a load could not be read in many attempts.
    pub(crate) fn is_failing(&self, load: &ValueLoad) -> bool {
        self.failure(load) == Some(LoadFailure::Unreadable)
    }

    /// Caches values that a checkpoint has stored.
    pub(crate) fn cache(&mut self, values: Vec<LoadedValue>) {
        for value in values {
            // That it was written says nothing about how often it is read.
            let _ = value.take_use();
            self.cache.add(value);
        }
    }

    /// Releases the loads that were dropped, and starts the jobs that there is room for.
    pub(crate) fn end_turn(&mut self, out: &mut Vec<Action>) {
        let Self { loads, ended, .. } = self;
        ended.retain(|load| {
            let is_held = loads.get(load).is_some_and(|it| it.owner.strong_count() > 0);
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
            out.push(Action::Job(Job::read_values(self.last_job, reads)));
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

    /// The next value of the first small or large load, unless that must wait for memory.
    fn next_value(&mut self, is_large: bool) -> Option<WantedValue> {
        loop {
            let load = *self.queue(is_large).front()?;
            let is_wanted = |it: &&LoadState| it.owner.strong_count() > 0 && !it.unread.is_empty();
            let Some(state) = self.loads.get(&load).filter(is_wanted) else {
                self.queue(is_large).pop_front();
                continue;
            };
            if state.bytes > 0
                && !self.has_room(state)
                && !matches!(state.waiter, LoadWaiter::Entry(_))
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

    /// Takes the results of a job.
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
            let waiter = self.loads.get(&wanted.load).map(|it| it.waiter);
            match (loaded, &suspect) {
                (None, Some(chunk)) if waiter.is_some_and(|it| it != LoadWaiter::Peer) => {
                    if chunk.is_deleted() {
                        self.on_failure(wanted.load, LoadFailure::Deleted);
                        continue;
                    }
                    if wanted.failures >= FAILURES_MAX {
                        self.on_failure(wanted.load, LoadFailure::Unreadable);
                    }
                    let name = Bytes::copy_from_slice(wanted.value.name());
                    self.questions.push(PeerQuestion {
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

    /// Lets the waiter of a load decide whether to go on waiting.
    fn on_failure(&mut self, load: u64, failure: LoadFailure) {
        let Some(state) = self.loads.get_mut(&load) else { return };
        state.failure = Some(failure);
        if let LoadWaiter::Replica(group) = state.waiter {
            self.woken.insert(group);
        }
    }

    fn on_value(&mut self, load: u64, loaded: Option<LoadedValue>) {
        let Some(state) = self.loads.get_mut(&load) else { return };
        loaded.iter().filter(|_| state.is_cached).for_each(|it| self.cache.add(it.clone()));
        state.held.extend(loaded);
        state.missing -= 1;
        if state.missing == 0 {
            self.ended.push(load);
            self.has_news = true;
            match state.waiter {
                LoadWaiter::Entry(group) | LoadWaiter::Replica(group) => {
                    _ = self.woken.insert(group)
                }
                LoadWaiter::Read(id) | LoadWaiter::Stream(Some(id)) => self.completed.push(id),
                LoadWaiter::Stream(None) | LoadWaiter::Peer => {}
            }
        }
    }

    /// A peer has sent a value. Returns whether it was needed: a checkpoint must then store it.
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

    /// Forgets the loads that were dropped before their end, and tries unreadable values again. Runs once per heartbeat interval.
    pub(crate) fn tick(&mut self, now: Time) {
        let Self { loads, unreadable, retried, .. } = self;
        loads.retain(|_, it| it.owner.strong_count() > 0);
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
        // A queue whose first load waits for memory does not move.
        [&mut self.small, &mut self.large]
            .into_iter()
            .for_each(|queue| queue.retain(|it| loads.contains_key(it)));
    }

    /// Since when the oldest job has been reading, apart from `per_value` for each of its values. Call it once per heartbeat interval.
    pub(crate) fn reading_since(&mut self, now: Time, per_value: Duration) -> Option<Time> {
        let Self { jobs, jobs_seen_at, .. } = self;
        jobs_seen_at.retain(|job, _| jobs.contains_key(job));
        let since = |(job, values): (&u64, &Vec<_>)| {
            *jobs_seen_at.entry(*job).or_insert(now)
                + per_value * u32::try_from(values.len()).unwrap_or(u32::MAX)
        };
        jobs.iter().map(since).min()
    }

    /// How many awaited values have failed to be read.
    pub(crate) fn unreadable(&self) -> usize {
        let is_retried = |it: &&WantedValue| it.failures > 0;
        self.unreadable.len()
            + self.retried.len()
            + self.jobs.values().flatten().filter(is_retried).count()
    }

    /// Its counts, beside those of the replicas.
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
}
