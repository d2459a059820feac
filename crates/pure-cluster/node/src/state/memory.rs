//! The memory account of a lane, which every replica draws on.
//!
//! [`MemoryShares`] divides the node's limit. This module tracks how much of each share is in use,
//! and decides who has to give way. As memory gets scarce, the node does the following, in order:
//!
//! 1. **It shrinks its caches.** Applied log entries, changes that are buffered for watches and
//!    cached values only get the memory that nothing else is using (see `host::caches`).
//! 2. **It slows down the keyspace that causes the load.** A keyspace's writes wait while it has
//!    more in flight than remains free, and a follower drops entries that it cannot store as fast
//!    as they arrive. These are dynamic thresholds (Choudhury and Hahne, 1998), so there is always
//!    memory left for the other keyspaces.
//! 3. **It shortens history, and then raises an alarm** (see `host::quota`). Only data that stays in
//!    memory counts towards this, so a burst of writes cannot cause it. The alarm stops the keyspaces
//!    that have filled the node, while the others draw on a small reserve.
//!
//! The totals are updated in each turn, for the replicas that were active in it. They are recounted
//! on every tick, which also removes the charges of replicas that no longer exist.

use crate::request::admission::SMALL_BYTES_MAX;
use alloc::collections::{BTreeMap, BTreeSet};
use base::GroupId;
use base::limits::{ENTRY_BYTES_MAX, REQUEST_BYTES_IN_FLIGHT_MAX, WATCH_BATCH_BYTES_MAX};
use base::memory::MemoryShares;

/// The smallest limit for buffered changes. It fits a batch of events, and a change whose value and
/// previous value both have the largest default size. A single write could otherwise force a watch
/// that is up to date to read from history, even if no other shard is buffering changes.
const CHANGE_BYTES_MIN: u64 = WATCH_BATCH_BYTES_MAX + (3 << 20);

/// The memory that the entries of a quarantined log may use on any node, in bytes.
const QUARANTINE_BYTES_MIN: u64 = 1 << 20;

/// Returns the limit for the entries of a quarantined log, on a node that holds `stored` bytes of
/// data. They displace the caches.
pub(crate) fn quarantine_bytes_max(shares: MemoryShares, stored: u64) -> u64 {
    (shares.caches(stored) + shares.reads()).max(QUARANTINE_BYTES_MIN)
}

/// The memory that a replica, a keyspace or the whole node uses, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Usage {
    /// Keys, small values, history and cached responses.
    pub(crate) stored: u64,
    /// Writes that have been forwarded or proposed, and have not been applied yet.
    pub(crate) in_flight: u64,
    /// Entries that are waiting for the local disk or for their turn to be applied. Unlike
    /// `in_flight`, this memory is released without any further entries.
    pub(crate) queued: u64,
    /// Large values that are waiting for a checkpoint.
    pub(crate) unsaved: u64,
    /// Chunks of a checkpoint that may be on their way from a peer to the disk.
    pub(crate) fetching: u64,
}

impl Usage {
    /// Replaces a part of this total.
    fn replace(&mut self, old: Self, new: Self) {
        let replace =
            |total: &mut u64, old: u64, new: u64| *total = (*total + new).saturating_sub(old);
        replace(&mut self.stored, old.stored, new.stored);
        replace(&mut self.in_flight, old.in_flight, new.in_flight);
        replace(&mut self.queued, old.queued, new.queued);
        replace(&mut self.unsaved, old.unsaved, new.unsaved);
        replace(&mut self.fetching, old.fetching, new.fetching);
    }
}

/// The amount for which one replica is charged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charge {
    /// The first group of the replica's keyspace, which identifies that keyspace.
    keyspace: GroupId,
    usage: Usage,
}

impl Charge {
    pub(crate) fn new(keyspace: GroupId) -> Self {
        Self { keyspace, usage: Usage::default() }
    }

    pub(crate) const fn keyspace(&self) -> GroupId {
        self.keyspace
    }
}

/// The smallest size that each keyspace has had since the node's data was last well below its limit.
/// If the node started with more data than that, there are none, and everything counts as growth.
#[derive(Default, Debug)]
pub(crate) struct Baselines(BTreeMap<GroupId, u64>);

impl Baselines {
    /// Records the current sizes.
    pub(crate) fn update(
        &mut self,
        is_near_limit: bool,
        sizes: impl Iterator<Item = (GroupId, u64)>,
    ) {
        let least = |(keyspace, size): (GroupId, u64)| {
            let growth = if is_near_limit { self.growth(keyspace, size) } else { 0 };
            (keyspace, size - growth)
        };
        self.0 = sizes.map(least).collect();
    }

    /// Returns by how much `size` exceeds the keyspace's baseline.
    pub(crate) fn growth(&self, keyspace: GroupId, size: u64) -> u64 {
        size.saturating_sub(self.0.get(&keyspace).copied().unwrap_or(0))
    }
}

/// Tracks the memory that the replicas of a lane use.
#[derive(Debug)]
pub(crate) struct MemoryAccount {
    shares: MemoryShares,
    total: Usage,
    keyspaces: BTreeMap<GroupId, Usage>,
    baselines: Baselines,
    /// The groups with writes that are waiting for memory.
    pub(crate) throttled: BTreeSet<GroupId>,
    /// The size of the entries that have been appended since the caches were last trimmed.
    appended: u64,
}

/// Returns true if a party that holds `own` bytes may take `bytes` more. It may hold `factor` times
/// as much as is free, and can always make progress if it holds nothing.
const fn is_within_threshold(own: u64, bytes: u64, factor: u64, free: u64) -> bool {
    own == 0 || own + bytes <= free.saturating_mul(factor)
}

/// Returns true if more than an eighth of `limit` is free. A shard may only bypass its keyspace's
/// threshold in that case, so that many shards together leave something for other keyspaces.
const fn is_outside_reserve(used: u64, limit: u64) -> bool {
    limit.saturating_sub(used) > limit / 8
}

impl MemoryAccount {
    pub(crate) fn new(shares: MemoryShares) -> Self {
        Self {
            shares,
            total: Usage::default(),
            keyspaces: BTreeMap::new(),
            baselines: Baselines::default(),
            throttled: BTreeSet::new(),
            appended: 0,
        }
    }

    pub(crate) const fn shares(&self) -> MemoryShares {
        self.shares
    }

    pub(crate) const fn total(&self) -> Usage {
        self.total
    }

    /// Sets the amount for which a replica is charged.
    pub(crate) fn update(&mut self, charge: &mut Charge, usage: Usage) {
        if usage != charge.usage {
            self.total.replace(charge.usage, usage);
            self.keyspaces.entry(charge.keyspace).or_default().replace(charge.usage, usage);
            charge.usage = usage;
        }
    }

    /// Removes all charges, so that they can be recounted after [`Self::open`] for each replica.
    pub(crate) fn clear(&mut self) {
        let stored = self.keyspaces.iter().map(|(id, it)| (*id, it.stored));
        self.baselines.update(self.is_near_limit(), stored);
        self.total = Usage::default();
        self.keyspaces.clear();
    }

    /// Returns an empty charge for a replica of `keyspace`.
    pub(crate) fn open(&mut self, keyspace: GroupId) -> Charge {
        self.keyspaces.entry(keyspace).or_default();
        Charge::new(keyspace)
    }

    /// Returns the keyspaces that have a replica on this node.
    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = GroupId> {
        self.keyspaces.keys().copied()
    }

    /// Returns the part of the reserve for data that a keyspace may still use. Its own growth counts
    /// against it, so it gets at most half of what is left, and nothing if it has filled the node.
    pub(crate) fn reserve_for(&self, keyspace: GroupId) -> u64 {
        self.shares.data_reserve().saturating_sub(self.growth_of(keyspace))
    }

    /// Returns how much a keyspace has grown while the data has been close to its limit.
    pub(crate) fn growth_of(&self, keyspace: GroupId) -> u64 {
        let stored = self.keyspaces.get(&keyspace).map_or(0, |it| it.stored);
        self.baselines.growth(keyspace, stored)
    }

    /// Returns true if growth is being counted. That starts early enough for a keyspace to outgrow
    /// the reserve before it fills the node.
    pub(crate) fn is_near_limit(&self) -> bool {
        self.shares.loan(self.total.stored) <= 2 * self.shares.data_reserve()
    }

    fn of_keyspace(&self, charge: &Charge) -> Usage {
        self.keyspaces.get(&charge.keyspace).copied().unwrap_or_default()
    }

    /// Charges for a client's write of `bytes` and returns true, unless it has to wait.
    ///
    /// The window narrows for writes that add data as the data approaches its limit. The writes in
    /// flight then barely overshoot the limit, and compactions can keep up with them.
    pub(crate) fn maybe_start_write(
        &mut self,
        charge: &mut Charge,
        bytes: u64,
        adds_data: bool,
    ) -> bool {
        let free_data = self.shares.data.filter(|_| adds_data).map_or(u64::MAX, |most| {
            (most + self.reserve_for(charge.keyspace)).saturating_sub(self.total.stored)
        });
        self.maybe_add_write(charge, bytes, self.shares.writes().min(free_data / 2), 1)
    }

    /// Charges for a client's write to a shard whose window is full of other nodes' writes, and
    /// returns true unless only the reserve is left. Those nodes may have larger windows, and must
    /// not starve this node's clients.
    pub(crate) fn maybe_start_lone_write(&mut self, charge: &mut Charge, bytes: u64) -> bool {
        // A small write to an idle shard qualifies too, since a sibling may have filled the window.
        let fits = (charge.usage.in_flight > 0 || bytes <= SMALL_BYTES_MAX as u64)
            && is_outside_reserve(self.total.in_flight, 2 * self.shares.writes());
        if fits {
            self.update(
                charge,
                Usage { in_flight: charge.usage.in_flight + bytes, ..charge.usage },
            );
        }
        fits
    }

    /// Charges for a write that a follower has forwarded and returns true, unless it must be
    /// rejected. Followers pace their own writes, so this leaves enough space for several of them.
    pub(crate) fn maybe_accept_write(&mut self, charge: &mut Charge, bytes: u64) -> bool {
        self.maybe_add_write(charge, bytes, 2 * self.shares.writes(), 3)
    }

    fn maybe_add_write(
        &mut self,
        charge: &mut Charge,
        bytes: u64,
        limit: u64,
        factor: u64,
    ) -> bool {
        let free = limit.saturating_sub(self.total.in_flight);
        let own = self.of_keyspace(charge).in_flight;
        // A shard that cannot commit must not stop the other shards of its keyspace.
        let is_first =
            charge.usage.in_flight == 0 && is_outside_reserve(self.total.in_flight, limit);
        let fits = is_first || is_within_threshold(own, bytes, factor, free);
        if base::mutant!(WritesNeverThrottled, fits, true) {
            self.update(
                charge,
                Usage { in_flight: charge.usage.in_flight + bytes, ..charge.usage },
            );
            return true;
        }
        false
    }

    /// Returns false if a follower must drop `bytes` of entries from its leader. Uncommitted entries
    /// are no reason to do so, because they may need later entries in order to commit.
    pub(crate) fn can_accept_entries(&self, charge: &Charge, bytes: u64) -> bool {
        let own = self.of_keyspace(charge);
        let limit = 2 * self.shares.writes();
        let free = limit.saturating_sub(self.total.queued);
        // A shard that cannot apply its entries must not stop the other shards of its keyspace.
        // The reserve is small, because two stuck keyspaces already leave only a sixteenth.
        let is_first = charge.usage.queued == 0 && free > limit / 32;
        is_first || is_within_threshold(own.queued, bytes, 3, free)
    }

    pub(crate) fn on_entries_accepted(&mut self, charge: &mut Charge, bytes: u64) {
        self.update(charge, Usage { queued: charge.usage.queued + bytes, ..charge.usage });
    }

    /// Returns true if a keyspace's large writes must wait for a checkpoint.
    pub(crate) fn has_too_many_unsaved(&self, charge: &Charge) -> bool {
        self.has_more_unsaved_than(charge, self.unsaved_bytes_max())
    }

    /// Returns true if this node must also reject the large writes that other nodes have
    /// admitted, because its checkpoints are slower than theirs.
    pub(crate) fn has_far_too_many_unsaved(&self, charge: &Charge) -> bool {
        self.has_more_unsaved_than(charge, 2 * self.unsaved_bytes_max())
    }

    fn has_more_unsaved_than(&self, charge: &Charge, limit: u64) -> bool {
        let free = limit.saturating_sub(self.total.unsaved);
        // Skip the lookup in the usual case, in which no keyspace can be over its threshold.
        self.total.unsaved > free
            && !is_within_threshold(self.of_keyspace(charge).unsaved, 0, 2, free)
    }

    /// Returns true if a checkpoint should start early, so that large writes do not have to wait.
    pub(crate) fn should_save_values(&self) -> bool {
        self.total.unsaved > self.shares.data.map_or(self.shares.writes() / 2, |most| most / 8)
    }

    /// Returns the limit for the values that are waiting for a checkpoint. Part of it comes from the
    /// share for copies of the data.
    fn unsaved_bytes_max(&self) -> u64 {
        self.shares.writes() + self.shares.data.unwrap_or(0) / 4
    }

    /// Charges for a fetch that buffers up to `bytes` and returns true, unless it has to wait for
    /// other fetches.
    pub(crate) fn maybe_start_fetch(&mut self, charge: &mut Charge, bytes: u64) -> bool {
        let others = self.total.fetching.saturating_sub(charge.usage.fetching);
        let fits = others == 0 || others + bytes <= self.shares.writes();
        if fits {
            self.update(charge, Usage { fetching: bytes, ..charge.usage });
        }
        fits
    }

    /// Returns the limit for the requests that are pending in the lane. They displace the caches.
    pub(crate) fn request_bytes_max(&self) -> usize {
        let bytes = usize::try_from(self.shares.caches(self.total.stored)).unwrap_or(usize::MAX);
        bytes.clamp(2 * ENTRY_BYTES_MAX, REQUEST_BYTES_IN_FLIGHT_MAX)
    }

    /// Returns the limit for each of the four kinds of buffered changes: those of local watches, of
    /// relays, of ordered connections, and the events that those connections have not sent yet.
    pub(crate) fn change_bytes_max(&self) -> u64 {
        (self.shares.reads() / 6 + self.shares.loan(self.total.stored) / 8).max(CHANGE_BYTES_MIN)
    }

    /// Returns the memory for the caches, given that the lane also holds `other_bytes` outside its
    /// replicas. The caches keep their own share, and get whatever is unused of the others.
    pub(crate) fn cache_bytes_max(&self, other_bytes: u64) -> u64 {
        let Usage { stored, in_flight, queued, unsaved, fetching } = self.total;
        let shared = self.shares.writes() + self.shares.reads() + self.shares.loan(stored);
        let used = in_flight.max(queued) + unsaved + fetching + other_bytes;
        self.shares.caches(u64::MAX) + shared.saturating_sub(used)
    }

    /// Counts an entry that a log has appended.
    pub(crate) const fn on_appended(&mut self, bytes: u64) {
        self.appended += bytes;
    }

    /// Returns true if the logs have grown too much for the caches to wait for the next tick.
    pub(crate) const fn is_trim_due(&self) -> bool {
        self.appended > self.shares.writes() / 4
    }

    pub(crate) const fn on_trimmed(&mut self) {
        self.appended = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share for writes is 1,000 bytes.
    const SHARES: MemoryShares = MemoryShares { data: Some(100_000), working: 8_000 };

    fn fill(account: &mut MemoryAccount, charge: &mut Charge) -> u64 {
        while account.maybe_start_write(charge, 10, true) {}
        charge.usage.in_flight
    }

    #[test]
    fn a_busy_keyspace_leaves_memory_for_others_however_many_shards_it_has() {
        let mut account = MemoryAccount::new(SHARES);
        let mut shards = [Charge::new(GroupId(2)); 500];
        let busy: u64 = shards.iter_mut().map(|it| fill(&mut account, it)).sum();
        assert!((500..=880).contains(&busy), "{busy}");
        assert!(fill(&mut account, &mut Charge::new(GroupId(900))) >= 60);
        assert!(account.total().in_flight <= SHARES.writes());
    }

    #[test]
    fn a_keyspace_with_nothing_in_flight_can_always_write() {
        let mut account = MemoryAccount::new(SHARES);
        assert!(account.maybe_start_write(&mut Charge::new(GroupId(2)), 5_000, true));
        let mut other = Charge::new(GroupId(3));
        assert!(account.maybe_start_write(&mut other, 5_000, true));
        assert!(!account.maybe_start_write(&mut other, 1, true));
    }

    #[test]
    fn writes_that_add_data_slow_down_near_the_limit_and_deletions_do_not() {
        let mut account = MemoryAccount::new(SHARES);
        let mut charge = Charge::new(GroupId(2));
        account.update(&mut charge, Usage { stored: 99_800, ..Usage::default() });
        assert_eq!(fill(&mut account, &mut charge), 50);
        assert!(account.maybe_start_write(&mut charge, 10, false));
    }

    #[test]
    fn only_the_keyspace_that_has_grown_is_denied_the_reserve() {
        let mut account = MemoryAccount::new(SHARES);
        let (large, growing) = (GroupId(1), GroupId(2));
        for grown in [0, 29_500, 30_000] {
            account.clear();
            for (keyspace, stored) in [(large, 70_000), (growing, grown)] {
                let mut charge = account.open(keyspace);
                account.update(&mut charge, Usage { stored, ..Usage::default() });
            }
        }
        assert_eq!([large, growing].map(|it| account.reserve_for(it)), [500, 0]);
        assert_eq!(fill(&mut account, &mut Charge::new(large)), 130);
        assert_eq!(fill(&mut account, &mut Charge::new(growing)), 10);
    }

    #[test]
    fn growth_is_counted_from_the_smallest_size_near_the_limit() {
        let mut account = MemoryAccount::new(SHARES);
        for sizes in [[50_000, 0], [50_000, 50_000], [49_600, 50_000], [49_900, 50_000]] {
            account.clear();
            for (keyspace, stored) in [GroupId(1), GroupId(2)].into_iter().zip(sizes) {
                let mut charge = account.open(keyspace);
                account.update(&mut charge, Usage { stored, ..Usage::default() });
            }
        }
        assert_eq!(account.growth_of(GroupId(1)), 300);
    }

    #[test]
    fn forwarded_writes_do_not_starve_the_clients_of_the_leader() {
        let mut account = MemoryAccount::new(SHARES);
        let mut charge = Charge::new(GroupId(2));
        account.update(&mut charge, Usage { stored: 99_000, ..Usage::default() });
        while account.maybe_accept_write(&mut charge, 10) {}
        assert!(!account.maybe_start_write(&mut charge, 10, true));
        assert!(account.maybe_start_lone_write(&mut charge, 10));
        assert!(account.maybe_start_lone_write(&mut Charge::new(GroupId(2)), 10), "an idle shard");
    }

    #[test]
    fn the_first_writes_of_many_shards_leave_memory_for_other_keyspaces() {
        let mut account = MemoryAccount::new(SHARES);
        for shard in &mut [Charge::new(GroupId(2)); 500] {
            account.maybe_accept_write(shard, 10);
            (0..10).for_each(|_| _ = account.maybe_start_lone_write(shard, 10));
            if account.can_accept_entries(shard, 10) {
                account.on_entries_accepted(shard, 10);
            }
        }
        let mut other = Charge::new(GroupId(900));
        assert!((0..10).all(|_| account.maybe_accept_write(&mut other, 10)));
        for _ in 0..4 {
            assert!(account.can_accept_entries(&other, 10));
            account.on_entries_accepted(&mut other, 10);
        }
    }

    #[test]
    fn stuck_shards_in_two_keyspaces_do_not_stop_their_siblings() {
        let mut account = MemoryAccount::new(SHARES);
        for stuck in &mut [Charge::new(GroupId(2)), Charge::new(GroupId(9))] {
            while account.can_accept_entries(stuck, 10) {
                account.on_entries_accepted(stuck, 10);
            }
        }
        assert!(account.can_accept_entries(&Charge::new(GroupId(2)), 10));
    }

    #[test]
    fn a_follower_only_drops_the_entries_of_the_keyspace_that_fills_its_queue() {
        let mut account = MemoryAccount::new(SHARES);
        let mut busy = Charge::new(GroupId(2));
        while account.can_accept_entries(&busy, 10) {
            account.on_entries_accepted(&mut busy, 10);
        }
        assert_eq!(account.total().queued, 1_500);
        assert!(account.can_accept_entries(&Charge::new(GroupId(3)), 10));
        assert!(account.can_accept_entries(&Charge::new(GroupId(2)), 10), "another shard");
        account.update(&mut busy, Usage { in_flight: 1 << 30, ..Usage::default() });
        assert!(account.can_accept_entries(&busy, 10), "only later entries can commit these");
    }
}
