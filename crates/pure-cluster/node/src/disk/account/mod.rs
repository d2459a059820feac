//! Divides the free space on a node's disk among its competing uses.
//!
//! Freeing space requires space: a deletion must first be written to the log, and files are only
//! removed by the next checkpoint. The uses are therefore prioritized, and each one must leave
//! enough space for those with a higher priority:
//!
//! ```text
//! lowest priority                                         highest priority
//! | headroom      | client share | pending checkpoints | reserve        |
//! | shard copies, | new writes   | data that is only   | deletions and  |
//! | rebuilds      |              | in the log so far   | compactions    |
//! ```
//!
//! The *reserve* is an actual file, because other programs could use up space that was merely
//! accounted for. The file is deleted when an operation that frees space needs it, and is recreated
//! afterwards.
//!
//! See docs/design/resources.md.

pub(super) mod state;

use self::state::{DiskState, FullCause};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, Index, Time};
use core::time::Duration;
use journal::disk::{DiskOp, DiskUsage, RESERVE_FILE};
use placement::sizing::{CopySize, REJECTED_MAX};

/// The reserve is limited to the size of the file system divided by this number.
const RESERVE_PARTS: u64 = 8;

/// If the headroom exceeds this multiple of the reserve, the disk is measured once per election
/// timeout instead of on every tick.
const AMPLE_RESERVES: u64 = 16;

/// The number of election timeouts after which a copy that did not fit is retried, even if the
/// headroom is unchanged. The shard may have shrunk in the meantime.
const RETRY_TIMEOUTS: u32 = 10;

/// The number of election timeouts for which a node remembers that a shard did not fit, unless
/// space becomes available earlier. This keeps the planner from assigning the same shard to it
/// again immediately.
const REJECTION_TIMEOUTS: u32 = 3_600;

/// The number of election timeouts after which an idle upload loses its reservation. The upload
/// itself does not time out.
const IDLE_UPLOAD_TIMEOUTS: u32 = 600;

/// The disk space that a node's future writes will need, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct PendingWrites {
    /// The amount that the next checkpoints will add, for data that is only in the log so far.
    pub(crate) checkpoints: u64,
    /// The size of the largest checkpoint. After scattered writes or a key rotation, it must be
    /// rewritten in full while both existing checkpoints are kept.
    pub(crate) largest_checkpoint: u64,
    /// The space for the second checkpoint of each replica that only has one.
    pub(crate) fallbacks: u64,
    /// The space reserved by running fetches.
    pub(crate) reserved: CopySize,
    /// The worst-case growth of the files if no data is added. This is the requirement from the
    /// sizing guide minus the current usage.
    pub(crate) worst_case: u64,
}

/// A shard copy that this node wants to fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedCopy {
    pub(crate) size: CopySize,
    /// The disk space that the copy would use if this node had no files for the shard, in bytes.
    pub(crate) whole_bytes: u64,
    /// The last log index that the copy includes.
    pub(crate) index: Index,
    /// True if the local replica has fallen behind, or if no other member could hold the shard
    /// instead.
    pub(crate) is_needed: bool,
    /// True if the copy may use the space reserved for a rebuild, because it is part of that
    /// rebuild or a quorum may depend on it.
    pub(crate) precedes_rebuild: bool,
}

/// The part of the headroom that is reserved for the running rebuild.
#[derive(Default, Debug)]
pub(crate) struct RebuildReservation {
    /// The metadata index at which this reservation was computed.
    pub(crate) as_of: Index,
    /// The shards of the rebuild that are assigned to this node.
    pub(crate) groups: BTreeSet<GroupId>,
    pub(crate) size: CopySize,
    /// True if the reservation may expire, because the rebuild is waiting for an upload and has not
    /// removed any members.
    pub(crate) may_expire: bool,
}

/// A copy that did not fit.
#[derive(Clone, Copy, Debug)]
struct RejectedCopy {
    copy: WantedCopy,
    at: Time,
}

/// Entries from a leader that did not fit in the log.
#[derive(Clone, Copy, Debug)]
struct RejectedEntries {
    /// The index of the last rejected entry.
    last: Index,
    bytes: u64,
}

/// The space accounting for one disk. Nothing is rejected until the disk has been measured, which
/// never happens if the file system does not report its size.
#[derive(Debug, Default)]
pub(crate) struct DiskAccount {
    /// The size of the reserve on a large disk, in bytes. If it is 0, the disk is never measured.
    reserve_max: u64,
    election_timeout: Duration,
    usage: Option<DiskUsage>,
    /// The memory that is available for background work, in bytes.
    pub(crate) free_memory: u64,
    rebuild: RebuildReservation,
    /// The space that the rebuild still needs, even if its reservation has expired.
    rebuild_need: CopySize,
    /// The time at which `rebuild_need` last changed.
    rebuild_advanced_at: Time,
    pending: PendingWrites,
    pub(super) state: DiskState,
    rejected: BTreeMap<GroupId, RejectedCopy>,
    rejected_entries: BTreeMap<GroupId, RejectedEntries>,
    /// The time of the next measurement, or `None` while a measurement is running.
    measure_at: Option<Time>,
    /// True if an operation that would free space has itself run out of space.
    needs_reserve: bool,
    /// The earliest time at which the reserve may be recreated.
    refill_at: Time,
}

impl DiskAccount {
    pub(crate) fn new(reserve_max: u64, election_timeout: Duration) -> Self {
        Self {
            reserve_max,
            election_timeout,
            free_memory: u64::MAX,
            measure_at: (reserve_max > 0).then_some(Time::ZERO),
            ..Self::default()
        }
    }

    /// Returns the latest measurement.
    pub(crate) const fn usage(&self) -> Option<DiskUsage> {
        self.usage
    }

    /// Returns the target size of the reserve, from which the other shares are derived. A file
    /// system in a shared pool can shrink, so this is never less than the existing reserve file.
    /// Otherwise the excess would be counted as free space.
    fn reserve_bytes(&self) -> u64 {
        self.usage.map_or(0, |it| self.reserve_max.min(it.size / RESERVE_PARTS).max(it.reserve))
    }

    /// Returns the space that is kept free for small files, such as manifests.
    pub(crate) fn slack_bytes(&self) -> u64 {
        self.reserve_bytes() / 8
    }

    /// Returns the space that would be free if the reserve were deleted.
    fn free_with_reserve(&self) -> u64 {
        self.usage.map_or(0, |it| it.free.saturating_add(it.reserve))
    }

    /// Returns the free space that client writes may use.
    pub(super) fn client_bytes(&self) -> u64 {
        // Cap the estimate. It is far too high for a large shard with a few hot keys, and must not
        // make the disk count as full.
        let checkpoints = self.pending.checkpoints.min(2 * self.reserve_bytes());
        self.free_with_reserve()
            .saturating_sub(self.reserve_bytes() + checkpoints + self.slack_bytes())
    }

    /// Returns the free space that replicas may use to catch up or to rotate their key, or
    /// `u64::MAX` if the disk has not been measured.
    pub(crate) fn recovery_bytes(&self) -> u64 {
        if base::mutant!(BackgroundUsesClientsShare, self.usage.is_none(), true) {
            return u64::MAX;
        }
        if self.state.has(FullCause::ClientShare) { 0 } else { self.recovery_bytes_after(0) }
    }

    /// Returns what [`Self::recovery_bytes`] would be after freeing `freed` bytes of files or
    /// pending checkpoints, assuming that the disk is not full.
    pub(crate) fn recovery_bytes_after(&self, freed: u64) -> u64 {
        let clients_share = self.reserve_bytes();
        let PendingWrites { checkpoints, reserved, .. } = self.pending;
        let kept = self.reserve_bytes() + checkpoints + clients_share + reserved.disk;
        self.free_with_reserve().saturating_add(freed).saturating_sub(kept)
    }

    /// Returns the total size of the new log segments that fit without using the reserve.
    pub(crate) fn new_segment_bytes(&self, segment_bytes: u64) -> u64 {
        if self.state.is_full() { 0 } else { self.client_bytes() / segment_bytes * segment_bytes }
    }

    /// Returns the headroom, which is the space that background work may use permanently. It
    /// includes the space reserved for a rebuild.
    pub(crate) fn spare(&self) -> CopySize {
        CopySize {
            disk: self
                .recovery_bytes()
                .saturating_sub(self.pending.largest_checkpoint + self.pending.fallbacks),
            memory: self.free_memory.saturating_sub(self.pending.reserved.memory),
        }
    }

    /// Returns the space available for a copy. A copy with `is_needed` set is exempt from the
    /// memory check, because it only needs as much memory as the other replicas already use.
    pub(crate) fn spare_for(&self, copy: WantedCopy) -> CopySize {
        let waits = !copy.precedes_rebuild && self.rebuild.size != CopySize::default();
        if waits {
            self.spare().less(self.rebuild.size)
        } else if copy.is_needed {
            CopySize { disk: self.recovery_bytes(), memory: u64::MAX }
        } else {
            self.spare()
        }
    }

    fn fits(&self, copy: WantedCopy) -> bool {
        let spare = self.spare_for(copy);
        copy.size.disk <= spare.disk && copy.size.memory <= spare.memory
    }

    /// Returns the free space that guarantees that this node can always catch up.
    pub(crate) fn needed_bytes(&self) -> u64 {
        self.pending.worst_case.saturating_sub(self.usage.map_or(0, |it| it.reserve))
    }

    pub(crate) fn is_measurement_due(&self, now: Time) -> bool {
        self.measure_at.is_some_and(|due| due <= now)
    }

    /// Starts a measurement. Returns an operation to perform first if the reserve should be created
    /// or deleted. `is_idle` is true if no running operation could be relying on the released
    /// reserve.
    pub(crate) fn begin_measurement(&mut self, now: Time, is_idle: bool) -> Option<DiskOp> {
        self.measure_at = None;
        let usage = self.usage?;
        if core::mem::take(&mut self.needs_reserve) && usage.reserve > 0 {
            base::sometimes!(ReserveReleased);
            self.refill_at = now + self.election_timeout;
            return Some(DiskOp::remove(RESERVE_FILE));
        }
        // A partial reserve is better than none. The new file is fully written before it replaces a
        // smaller one.
        let size = self.reserve_bytes().min(usage.free.saturating_sub(self.slack_bytes() / 2));
        let is_larger = size > usage.reserve + self.slack_bytes();
        let is_spare = is_idle || self.client_bytes() > self.reserve_bytes() / 2;
        if !is_larger || !is_spare || now < self.refill_at {
            return None;
        }
        self.refill_at = now + self.election_timeout;
        Some(DiskOp::Create { file: RESERVE_FILE.into(), size, prewritten: false })
    }

    /// Records a measurement. Returns true if the reserve was deleted since the previous
    /// measurement, so that failed operations are worth retrying.
    pub(crate) fn on_measured(
        &mut self,
        now: Time,
        usage: Option<DiskUsage>,
        pending: PendingWrites,
    ) -> bool {
        let had_reserve = self.usage.is_some_and(|it| it.reserve > 0);
        self.usage = usage;
        self.pending = pending;
        let Some(usage) = usage else {
            self.state.resolve(|it| it == FullCause::ClientShare);
            self.rejected_entries.clear();
            self.measure_at = Some(now + self.election_timeout);
            return false;
        };
        let was_full = self.state.has(FullCause::ClientShare);
        // A quota can deny space that the file system reports as free. An existing reserve proves
        // that allocations succeed.
        let has_seen_space = usage.reserve > 0 && self.client_bytes() > self.reserve_bytes() / 2;
        if self.client_bytes() == 0 {
            self.state.add(FullCause::ClientShare);
        }
        if base::mutant!(FullEndsUnseen, has_seen_space, was_full) {
            self.state.resolve(|it| it == FullCause::ClientShare);
        }
        if !self.state.is_full() {
            let free = self.client_bytes();
            self.rejected_entries.retain(|_, it| it.bytes > free);
        }

        let age_max = self.election_timeout * REJECTION_TIMEOUTS;
        let mut rejected = core::mem::take(&mut self.rejected);
        rejected.retain(|_, it| !self.fits(it.copy) && now.since(it.at) < age_max);
        self.rejected = rejected;
        let is_ample =
            self.spare().disk > AMPLE_RESERVES * self.reserve_bytes() && usage.reserve > 0;
        let pause = self.election_timeout / if is_ample { 1 } else { 10 };
        self.measure_at = Some(now + pause);
        had_reserve && usage.reserve == 0
    }

    /// Records the measurement taken at startup. The next one is due immediately, because the log
    /// has not been applied yet.
    pub(crate) fn open(&mut self, now: Time, usage: Option<DiskUsage>) {
        self.on_measured(now, usage, PendingWrites::default());
        self.measure_at = Some(now);
    }

    /// Records that a write ran out of space. If `frees_space` is true, the reserve is released for
    /// it.
    pub(crate) fn on_no_space(&mut self, frees_space: bool) {
        if self.usage.is_some() {
            self.state.add(FullCause::ClientShare);
        }
        self.needs_reserve |= base::mutant!(ReserveNeverReleased, frees_space, false);
    }

    /// Returns true if `bytes` can be written without filling the disk.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        self.usage.is_none() || bytes <= self.client_bytes()
    }

    /// Returns true if a log segment of this size may be created. `is_last_resort` means that even
    /// deletions will soon be impossible without it. Such a segment may use part of the reserve,
    /// and the rest is left for the checkpoint after the deletion.
    pub(crate) fn admits_segment(&self, bytes: u64, is_last_resort: bool) -> bool {
        let fits_in_reserve = bytes + 2 * self.slack_bytes() <= self.free_with_reserve();
        self.has_space_for(bytes) || is_last_resort && fits_in_reserve
    }

    /// Deducts a new segment from the free space until the next measurement includes it. Otherwise
    /// the same space could be granted twice.
    pub(crate) const fn on_segment_created(&mut self, bytes: u64) {
        if let Some(usage) = &mut self.usage
            && bytes <= usage.free
        {
            usage.free -= bytes;
        }
    }

    /// Reserves space for a fetched checkpoint, and returns false if it does not fit. The
    /// checkpoint replaces `replaced` bytes of files, but only after it is complete.
    pub(crate) fn reserve_copy(&mut self, group: GroupId, copy: WantedCopy, replaced: u64) -> bool {
        let bytes = copy.size.disk;
        // Let a much smaller copy use the reserve. It is the only way to free a full disk whose log
        // has missed the deletions.
        let frees_space = bytes <= replaced / 2
            && bytes + self.pending.reserved.disk + self.slack_bytes() <= self.free_with_reserve();
        // Always allow a small metadata copy, because a node needs current metadata to move its
        // shards away.
        let is_small = match group {
            GroupId::METADATA => bytes <= self.slack_bytes(),
            _ if self.state.has(FullCause::ClientShare) => false,
            _ => bytes + self.pending.reserved.disk <= self.slack_bytes(),
        };
        let disk = if frees_space || is_small { 0 } else { bytes };
        let fits = self.fits(WantedCopy { size: CopySize { disk, ..copy.size }, ..copy });
        if fits {
            self.pending.reserved += copy.size;
            self.rejected.remove(&group);
        }
        fits
    }

    pub(crate) const fn rebuild(&self) -> &RebuildReservation {
        &self.rebuild
    }

    /// Updates the rebuild's reservation. Returns true if the reservation has just ended.
    pub(crate) fn reserve_rebuild(&mut self, now: Time, mut new: RebuildReservation) -> bool {
        if new.size != self.rebuild_need {
            self.rebuild_need = new.size;
            self.rebuild_advanced_at = now;
        }
        let idle_max = self.election_timeout * IDLE_UPLOAD_TIMEOUTS;
        let is_abandoned = new.may_expire && now.since(self.rebuild_advanced_at) > idle_max;
        if base::mutant!(RebuildReservesNothing, is_abandoned, true) {
            new.size = CopySize::default();
        }
        let has_ended = self.rebuild.size.disk > 0 && new.size.disk == 0;
        self.rebuild = new;
        has_ended
    }

    /// Accounts for bytes that are about to be written, until the next measurement includes them.
    pub(crate) const fn spend(&mut self, bytes: u64) {
        self.pending.reserved.disk += bytes;
    }

    /// Records that a copy does not fit. Returns true if this was not already recorded for the
    /// group.
    pub(crate) fn on_rejected(&mut self, now: Time, group: GroupId, copy: WantedCopy) -> bool {
        base::sometimes!(CopyRejected);
        self.rejected.insert(group, RejectedCopy { copy, at: now }).is_none()
    }

    /// Records that `bytes` of a group's entries, ending at index `last`, did not fit in the log.
    pub(crate) fn on_entries_rejected(&mut self, group: GroupId, last: Index, bytes: u64) {
        base::sometimes!(EntriesRejected);
        self.rejected_entries.insert(group, RejectedEntries { last, bytes });
    }

    pub(crate) fn on_entries_admitted(&mut self, group: GroupId) {
        self.rejected_entries.remove(&group);
    }

    /// Clears the rejections for replicas that have caught up by other means. `applied` returns the
    /// applied index of a group.
    pub(crate) fn forget_caught_up(&mut self, applied: impl Fn(GroupId) -> Option<Index>) {
        self.rejected.retain(|group, it| applied(*group) < Some(it.copy.index));
        self.rejected_entries.retain(|group, it| applied(*group).is_some_and(|at| at < it.last));
    }

    /// Returns true if a fetch may be attempted, because the group has not had a copy rejected
    /// recently.
    pub(crate) fn may_fetch(&self, now: Time, group: GroupId) -> bool {
        let pause = self.election_timeout * RETRY_TIMEOUTS;
        self.rejected.get(&group).is_none_or(|it| now.since(it.at) >= pause)
    }

    /// Returns true if the last copy of this group did not fit.
    pub(crate) fn has_rejected_copy(&self, group: GroupId) -> bool {
        self.rejected.contains_key(&group)
    }

    /// Returns true if this node cannot keep up with a group because its copy or its entries did
    /// not fit.
    pub(crate) fn has_rejected(&self, group: GroupId) -> bool {
        self.has_rejected_copy(group) || self.rejected_entries.contains_key(&group)
    }

    /// Returns the groups whose copy or entries did not fit, up to the limit for a heartbeat.
    /// Groups with rejected entries come first, because their leader must react.
    pub(crate) fn rejected_groups(&self) -> Vec<GroupId> {
        let of_copies = self.rejected.keys().filter(|it| !self.rejected_entries.contains_key(it));
        self.rejected_entries.keys().chain(of_copies).copied().take(REJECTED_MAX).collect()
    }

    /// Returns the rejected copies that local replicas need in order to catch up. Old rejections
    /// are ignored, because a replica that still needs a copy keeps receiving offers.
    pub(crate) fn needed_copies(&self, now: Time) -> impl Iterator<Item = (GroupId, WantedCopy)> {
        let recent = self.election_timeout * RETRY_TIMEOUTS * 3;
        let is_waiting = move |it: &RejectedCopy| it.copy.is_needed && now.since(it.at) < recent;
        self.rejected
            .iter()
            .filter(move |(_, it)| is_waiting(it))
            .map(|(group, it)| (*group, it.copy))
    }

    /// Returns the minimum additional space that the groups selected by `counts` need in order to
    /// catch up, in bytes. `is_log_blocked` is true if records are waiting for a segment that does
    /// not fit.
    pub(crate) fn missing_bytes(
        &self,
        now: Time,
        is_log_blocked: bool,
        counts: impl Fn(GroupId) -> bool,
    ) -> u64 {
        let copies = self.needed_copies(now).filter(|(group, _)| counts(*group));
        let of_copies: u64 = copies.map(|(_, copy)| copy.size.disk).sum();
        let of_copies = of_copies.saturating_sub(self.recovery_bytes());
        if !is_log_blocked && !self.rejected_entries.keys().any(|group| counts(*group)) {
            return of_copies;
        }
        let until_not_full = (self.reserve_bytes() / 2).saturating_sub(self.client_bytes());
        of_copies.max(until_not_full).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESERVE: u64 = 800;
    const SECOND: Duration = Duration::from_secs(1);
    const GROUP: GroupId = GroupId::DEFAULT;

    fn measure(account: &mut DiskAccount, free: u64, reserve: u64) -> bool {
        let usage = DiskUsage { size: 100_000, free, reserve };
        account.on_measured(Time::ZERO, Some(usage), PendingWrites::default())
    }

    const fn on_disk(bytes: u64) -> WantedCopy {
        WantedCopy {
            size: CopySize { disk: bytes, memory: 0 },
            whole_bytes: bytes,
            index: Index(1),
            is_needed: true,
            precedes_rebuild: false,
        }
    }

    fn measured(free: u64, reserve: u64) -> DiskAccount {
        let mut account = DiskAccount::new(RESERVE, SECOND);
        measure(&mut account, free, reserve);
        account
    }

    #[test]
    fn a_disk_is_full_until_it_has_both_the_reserve_and_free_space() {
        let mut account = measured(0, RESERVE);
        assert!(account.state.is_full());
        measure(&mut account, RESERVE, 0);
        assert!(account.state.is_full(), "the released reserve is not free space");
        measure(&mut account, 200, RESERVE);
        assert!(account.state.is_full(), "too little space for new writes");
        measure(&mut account, 5_000, 0);
        assert!(account.state.is_full(), "a quota may deny that space");
        measure(&mut account, 5_000, RESERVE);
        assert!(!account.state.is_full());
    }

    #[test]
    fn the_reserve_is_released_only_to_free_space_and_is_recreated_afterwards() {
        let mut account = measured(0, RESERVE);
        account.on_no_space(false);
        assert_eq!(account.begin_measurement(Time::ZERO, true), None);
        account.on_no_space(true);
        assert_eq!(account.begin_measurement(Time::ZERO, true), Some(DiskOp::remove(RESERVE_FILE)));
        assert!(measure(&mut account, 500, 0));
        let later = Time::ZERO + SECOND;
        assert_eq!(account.begin_measurement(later, false), None);
        let part = DiskOp::Create { file: RESERVE_FILE.into(), size: 450, prewritten: false };
        assert_eq!(account.begin_measurement(later, true), Some(part));
    }

    #[test]
    fn copies_share_the_headroom_but_not_the_space_for_client_writes() {
        let mut account = measured(3_800, RESERVE);
        assert_eq!(account.spare().disk, 3_000);
        assert!(account.reserve_copy(GROUP, on_disk(2_000), 0));
        assert!(!account.reserve_copy(GroupId(2), on_disk(2_000), 2_000));
        assert!(account.on_rejected(Time::ZERO, GroupId(2), on_disk(2_000)));
        assert_eq!(account.missing_bytes(Time::ZERO, false, |_| true), 1_000);
        assert!(!account.may_fetch(Time::ZERO, GroupId(2)) && account.may_fetch(Time::ZERO, GROUP));
        measure(&mut account, 3_800, RESERVE);
        assert!(account.may_fetch(Time::ZERO, GroupId(2)) && !account.has_rejected(GroupId(2)));
    }

    #[test]
    fn only_a_needed_copy_may_use_the_space_kept_for_the_largest_checkpoint() {
        let mut account = measured(3_800, RESERVE);
        account.pending.largest_checkpoint = 2_000;
        assert!(!account.reserve_copy(GROUP, WantedCopy { is_needed: false, ..on_disk(2_000) }, 0));
        assert!(account.reserve_copy(GROUP, on_disk(2_000), 0));
    }

    #[test]
    fn new_replicas_wait_for_the_space_that_a_rebuild_has_reserved() {
        let mut account = measured(3_800, RESERVE);
        account.rebuild.size.disk = 2_000;
        assert!(account.fits(WantedCopy { precedes_rebuild: true, ..on_disk(2_000) }));
        assert!(!account.reserve_copy(GROUP, on_disk(2_000), 0));
        account.on_rejected(Time::ZERO, GROUP, on_disk(2_000));
        account.rebuild = RebuildReservation::default();
        measure(&mut account, 3_800, RESERVE);
        assert!(account.may_fetch(Time::ZERO, GROUP));
    }

    #[test]
    fn an_abandoned_upload_reserves_nothing_until_its_next_page() {
        if std::env::var("TRIMARAN_MUTANT").is_ok_and(|name| name == "RebuildReservesNothing") {
            base::mutant::Mutant::RebuildReservesNothing.choose();
        }
        let upload = |bytes| RebuildReservation {
            size: on_disk(bytes).size,
            may_expire: true,
            ..Default::default()
        };
        let mut account = measured(3_800, RESERVE);
        account.reserve_rebuild(Time::ZERO, upload(2_000));
        assert!(!account.fits(on_disk(2_000)));
        let later = Time::ZERO + SECOND * (IDLE_UPLOAD_TIMEOUTS + 1);
        assert!(account.reserve_rebuild(later, upload(2_000)));
        assert!(account.fits(on_disk(2_000)));
        account.reserve_rebuild(later, upload(1_900));
        assert!(!account.fits(on_disk(2_000)));
    }

    #[test]
    fn a_full_disk_accepts_a_copy_that_frees_space_and_one_last_segment() {
        let mut account = measured(0, RESERVE);
        assert!(!account.admits_segment(400, false) && account.admits_segment(400, true));
        assert!(!measured(400, 0).admits_segment(400, true), "the rest is kept for a checkpoint");
        assert!(!account.reserve_copy(GROUP, on_disk(500), 600));
        assert!(account.reserve_copy(GROUP, on_disk(500), 50_000));
    }
}
