//! The account of a node's disk: who may use the free space that the file system reports
//! (docs/decisions/0093-space.md).
//!
//! Freeing space needs space: a deletion goes into the log, and only a checkpoint removes the files. So the uses are ranked,
//! and each stops short of what the next one needs:
//!
//! ```text
//!   files | headroom            | clients' share | next checkpoints | reserve
//!           copies and rebuilds   new writes       what the log has   deleting and compacting
//! ```
//!
//! The reserve is a file, because other programs would take space that is only counted. It is removed while work that frees
//! space needs it, and created again afterwards.

pub(super) mod state;

use self::state::{DiskState, FullCause};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, Index, Time};
use core::time::Duration;
use journal::disk::{DiskOp, DiskUsage, RESERVE_FILE};
use placement::sizing::{CopySize, REFUSED_MAX};

/// The reserve takes at most one part in so many of the file system.
const RESERVE_PARTS: u64 = 8;

/// With more headroom than so many reserves, the disk is measured once per election timeout instead of at each tick.
const AMPLE_RESERVES: u64 = 16;

/// Election timeouts until a copy that did not fit is tried again without more headroom. The shard may have shrunk.
const RETRY_TIMEOUTS: u32 = 10;

/// Election timeouts for which a node is not given a shard again that did not fit, unless it gets the room. Otherwise the planner
/// would send it back at once.
const REFUSAL_TIMEOUTS: u32 = 3_600;

/// The reservation of an idle upload expires after so many election timeouts. The upload itself has no timeout.
const IDLE_UPLOAD_TIMEOUTS: u32 = 600;

/// The bytes that a node has yet to write.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct PendingWrites {
    /// What its next checkpoints add, because only the log has it so far.
    pub(crate) checkpoints: u64,
    /// Its largest checkpoint. After scattered writes or under a new key, all of that is written beside the two that are kept.
    pub(crate) largest_checkpoint: u64,
    /// The second checkpoints of replicas that have only one.
    pub(crate) fallbacks: u64,
    /// What its running fetches have reserved.
    pub(crate) reserved: CopySize,
    /// What its files may grow by at worst, without more data: the sizing guide's rule, less what they take now.
    pub(crate) worst_case: u64,
}

/// The copy of a shard that this node wants to fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedCopy {
    pub(crate) size: CopySize,
    /// The bytes of disk that it would take if this node had no files of the shard.
    pub(crate) whole_bytes: u64,
    /// The log index that it covers.
    pub(crate) index: Index,
    /// The local replica has fallen behind, or no other member could take its place.
    pub(crate) is_needed: bool,
    /// The copy may use the reservation of a rebuild, because it belongs to the rebuild or a quorum may depend on it.
    pub(crate) precedes_rebuild: bool,
}

/// The part of the headroom that the running rebuild has yet to fill.
#[derive(Default, Debug)]
pub(crate) struct RebuildReservation {
    /// The entry of the metadata from which this was computed.
    pub(crate) as_of: Index,
    /// Its shards on this node.
    pub(crate) groups: BTreeSet<GroupId>,
    pub(crate) size: CopySize,
    /// The rebuild waits for an upload and has removed no member, so the reservation may expire.
    pub(crate) may_expire: bool,
}

/// A copy that did not fit.
#[derive(Clone, Copy, Debug)]
struct RefusedCopy {
    copy: WantedCopy,
    at: Time,
}

/// Entries from a leader that did not fit in the log.
#[derive(Clone, Copy, Debug)]
struct RefusedEntries {
    /// The index of the last one.
    last: Index,
    bytes: u64,
}

/// The account of one disk. It refuses nothing until the disk is measured, and a file system may not report its size.
#[derive(Debug, Default)]
pub(crate) struct DiskAccount {
    /// The size of the reserve on a large disk. With 0 the disk is never measured.
    reserve_max: u64,
    election_timeout: Duration,
    usage: Option<DiskUsage>,
    /// The memory that the replicas leave for background work.
    pub(crate) free_memory: u64,
    rebuild: RebuildReservation,
    /// The bytes that the rebuild still needs, even if its reservation has expired.
    rebuild_need: CopySize,
    /// When `rebuild_need` last changed.
    rebuild_advanced_at: Time,
    pending: PendingWrites,
    pub(super) state: DiskState,
    refused: BTreeMap<GroupId, RefusedCopy>,
    refused_entries: BTreeMap<GroupId, RefusedEntries>,
    /// When the disk is measured next; `None` while that job runs.
    measure_at: Option<Time>,
    /// Work that frees space has failed for lack of it.
    needs_reserve: bool,
    /// The reserve is not created again before this time.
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

    /// The last measurement.
    pub(crate) const fn usage(&self) -> Option<DiskUsage> {
        self.usage
    }

    /// The size that the reserve should have. The other shares are measured in it. A file system in a shared pool shrinks as
    /// others fill that, and a larger reserve from before is no free space.
    fn reserve_bytes(&self) -> u64 {
        self.usage.map_or(0, |it| self.reserve_max.min(it.size / RESERVE_PARTS).max(it.reserve))
    }

    /// What stays free for small files, such as manifests.
    pub(crate) fn slack_bytes(&self) -> u64 {
        self.reserve_bytes() / 8
    }

    /// The free space if the reserve were removed.
    fn free_with_reserve(&self) -> u64 {
        self.usage.map_or(0, |it| it.free.saturating_add(it.reserve))
    }

    /// The free space that clients may fill.
    pub(super) fn client_bytes(&self) -> u64 {
        // The estimate is far too high for a large shard with a few busy keys, which must not make the disk full.
        let checkpoints = self.pending.checkpoints.min(2 * self.reserve_bytes());
        self.free_with_reserve()
            .saturating_sub(self.reserve_bytes() + checkpoints + self.slack_bytes())
    }

    /// The free space that the replicas may fill to catch up or to change their key; `u64::MAX` if the disk is not measured.
    pub(crate) fn recovery_bytes(&self) -> u64 {
        if base::mutant!(BackgroundUsesClientsShare, self.usage.is_none(), true) {
            return u64::MAX;
        }
        if self.state.has(FullCause::ClientShare) { 0 } else { self.recovery_bytes_after(0) }
    }

    /// What [`Self::recovery_bytes`] would be on a disk that is not full, after `freed` bytes of files or of pending checkpoints
    /// are gone.
    pub(crate) fn recovery_bytes_after(&self, freed: u64) -> u64 {
        let clients_share = self.reserve_bytes();
        let PendingWrites { checkpoints, reserved, .. } = self.pending;
        let kept = self.reserve_bytes() + checkpoints + clients_share + reserved.disk;
        self.free_with_reserve().saturating_add(freed).saturating_sub(kept)
    }

    /// The bytes of the new log segments that the free space pays for, without the reserve.
    pub(crate) fn new_segment_bytes(&self, segment_bytes: u64) -> u64 {
        if self.state.is_full() { 0 } else { self.client_bytes() / segment_bytes * segment_bytes }
    }

    /// The headroom: what background work may add to this node for good. It includes what a rebuild has reserved.
    pub(crate) fn spare(&self) -> CopySize {
        CopySize {
            disk: self
                .recovery_bytes()
                .saturating_sub(self.pending.largest_checkpoint + self.pending.fallbacks),
            memory: self.free_memory.saturating_sub(self.pending.reserved.memory),
        }
    }

    /// The room for a copy. One that `is_needed` may take as much memory as it does on the other holders.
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

    /// The free space with which this node can always catch up.
    pub(crate) fn needed_bytes(&self) -> u64 {
        self.pending.worst_case.saturating_sub(self.usage.map_or(0, |it| it.reserve))
    }

    pub(crate) fn is_measurement_due(&self, now: Time) -> bool {
        self.measure_at.is_some_and(|due| due <= now)
    }

    /// Begins a measurement, and returns the change of the reserve that comes before it. `is_idle` says that no work is
    /// under way for which the reserve may have been removed.
    pub(crate) fn begin_measurement(&mut self, now: Time, is_idle: bool) -> Option<DiskOp> {
        self.measure_at = None;
        let usage = self.usage?;
        if core::mem::take(&mut self.needs_reserve) && usage.reserve > 0 {
            base::sometimes!(ReserveReleased);
            self.refill_at = now + self.election_timeout;
            return Some(DiskOp::remove(RESERVE_FILE));
        }
        // A part of the reserve is better than none. The new file is complete before it replaces a smaller one.
        let size = self.reserve_bytes().min(usage.free.saturating_sub(self.slack_bytes() / 2));
        let is_larger = size > usage.reserve + self.slack_bytes();
        let is_spare = is_idle || self.client_bytes() > self.reserve_bytes() / 2;
        if !is_larger || !is_spare || now < self.refill_at {
            return None;
        }
        self.refill_at = now + self.election_timeout;
        Some(DiskOp::Create { file: RESERVE_FILE.into(), size, prewritten: false })
    }

    /// Takes a measurement. Returns whether the reserve was removed since the last one, so that failed work may succeed.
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
            self.refused_entries.clear();
            self.measure_at = Some(now + self.election_timeout);
            return false;
        };
        let was_full = self.state.has(FullCause::ClientShare);
        // A quota can refuse space that is reported as free. The reserve shows that some can be had.
        let has_seen_space = usage.reserve > 0 && self.client_bytes() > self.reserve_bytes() / 2;
        if self.client_bytes() == 0 {
            self.state.add(FullCause::ClientShare);
        }
        if base::mutant!(FullEndsUnseen, has_seen_space, was_full) {
            self.state.resolve(|it| it == FullCause::ClientShare);
        }
        if !self.state.is_full() {
            let free = self.client_bytes();
            self.refused_entries.retain(|_, it| it.bytes > free);
        }

        let age_max = self.election_timeout * REFUSAL_TIMEOUTS;
        let mut refused = core::mem::take(&mut self.refused);
        refused.retain(|_, it| !self.fits(it.copy) && now.since(it.at) < age_max);
        self.refused = refused;
        let is_ample =
            self.spare().disk > AMPLE_RESERVES * self.reserve_bytes() && usage.reserve > 0;
        let pause = self.election_timeout / if is_ample { 1 } else { 10 };
        self.measure_at = Some(now + pause);
        had_reserve && usage.reserve == 0
    }

    /// Takes the measurement of a start. The next one is due at once, because the log is not applied yet.
    pub(crate) fn open(&mut self, now: Time, usage: Option<DiskUsage>) {
        self.on_measured(now, usage, PendingWrites::default());
        self.measure_at = Some(now);
    }

    /// A write has failed for lack of space. If it `frees_space`, it gets the reserve.
    pub(crate) fn on_no_space(&mut self, frees_space: bool) {
        if self.usage.is_some() {
            self.state.add(FullCause::ClientShare);
        }
        self.needs_reserve |= base::mutant!(ReserveNeverReleased, frees_space, false);
    }

    /// Whether so many bytes can be written without making the disk full.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.usage.is_none() || bytes <= self.client_bytes()
    }

    /// Whether the log may have another file of this size. One that `is_last_resort`, because soon not even a deletion could be
    /// written, may take a part of the reserve. The rest is for the checkpoint that follows the deletion.
    pub(crate) fn admits_segment(&self, bytes: u64, is_last_resort: bool) -> bool {
        let fits_in_reserve = bytes + 2 * self.slack_bytes() <= self.free_with_reserve();
        self.has_room_for(bytes) || is_last_resort && fits_in_reserve
    }

    /// Counts a new segment until the next measurement has it. Otherwise the same free space could admit a second one.
    pub(crate) const fn on_segment_created(&mut self, bytes: u64) {
        if let Some(usage) = &mut self.usage
            && bytes <= usage.free
        {
            usage.free -= bytes;
        }
    }

    /// Reserves the space for a fetched checkpoint. It replaces files of `replaced` bytes, but only once it is complete.
    pub(crate) fn reserve_copy(&mut self, group: GroupId, copy: WantedCopy, replaced: u64) -> bool {
        let bytes = copy.size.disk;
        // Only such a copy frees a full disk whose log has missed the deletions.
        let frees_space = bytes <= replaced / 2
            && bytes + self.pending.reserved.disk + self.slack_bytes() <= self.free_with_reserve();
        // A node that cannot follow the metadata cannot even give up its shards.
        let is_small = match group {
            GroupId::METADATA => bytes <= self.slack_bytes(),
            _ if self.state.has(FullCause::ClientShare) => false,
            _ => bytes + self.pending.reserved.disk <= self.slack_bytes(),
        };
        let disk = if frees_space || is_small { 0 } else { bytes };
        let fits = self.fits(WantedCopy { size: CopySize { disk, ..copy.size }, ..copy });
        if fits {
            self.pending.reserved += copy.size;
            self.refused.remove(&group);
        }
        fits
    }

    pub(crate) const fn rebuild(&self) -> &RebuildReservation {
        &self.rebuild
    }

    /// Replaces the reservation of the rebuild. Returns whether it has ended.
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

    /// Counts bytes that are about to be written, until the next measurement has them.
    pub(crate) const fn spend(&mut self, bytes: u64) {
        self.pending.reserved.disk += bytes;
    }

    /// Records that a copy does not fit, and returns whether that is news.
    pub(crate) fn on_refused(&mut self, now: Time, group: GroupId, copy: WantedCopy) -> bool {
        base::sometimes!(CopyRefused);
        self.refused.insert(group, RefusedCopy { copy, at: now }).is_none()
    }

    /// Records that the log has no room for `bytes` of a group's entries, which end at `last`.
    pub(crate) fn on_entries_refused(&mut self, group: GroupId, last: Index, bytes: u64) {
        base::sometimes!(EntriesRefused);
        self.refused_entries.insert(group, RefusedEntries { last, bytes });
    }

    pub(crate) fn on_entries_admitted(&mut self, group: GroupId) {
        self.refused_entries.remove(&group);
    }

    /// Forgets the refusals of replicas that have caught up in another way. `applied` gives the index of each.
    pub(crate) fn forget_caught_up(&mut self, applied: impl Fn(GroupId) -> Option<Index>) {
        self.refused.retain(|group, it| applied(*group) < Some(it.copy.index));
        self.refused_entries.retain(|group, it| applied(*group).is_some_and(|at| at < it.last));
    }

    /// Whether it is worth asking for the list of a checkpoint's chunks.
    pub(crate) fn may_fetch(&self, now: Time, group: GroupId) -> bool {
        let pause = self.election_timeout * RETRY_TIMEOUTS;
        self.refused.get(&group).is_none_or(|it| now.since(it.at) >= pause)
    }

    /// Whether the last copy of this group did not fit.
    pub(crate) fn has_refused_copy(&self, group: GroupId) -> bool {
        self.refused.contains_key(&group)
    }

    /// Whether this node does not follow a group, because its copy or its entries did not fit.
    pub(crate) fn has_refused(&self, group: GroupId) -> bool {
        self.has_refused_copy(group) || self.refused_entries.contains_key(&group)
    }

    /// Those groups, as many as a heartbeat carries. Refused entries come first, because a leader must react to them.
    pub(crate) fn refused_groups(&self) -> Vec<GroupId> {
        let of_copies = self.refused.keys().filter(|it| !self.refused_entries.contains_key(it));
        self.refused_entries.keys().chain(of_copies).copied().take(REFUSED_MAX).collect()
    }

    /// The refused copies with which local replicas must catch up. A replica that still needs its copy is offered it again and
    /// again, so an old refusal does not count.
    pub(crate) fn needed_copies(&self, now: Time) -> impl Iterator<Item = (GroupId, WantedCopy)> {
        let recent = self.election_timeout * RETRY_TIMEOUTS * 3;
        let is_waiting = move |it: &RefusedCopy| it.copy.is_needed && now.since(it.at) < recent;
        self.refused
            .iter()
            .filter(move |(_, it)| is_waiting(it))
            .map(|(group, it)| (*group, it.copy))
    }

    /// The least number of bytes that are missing for the replicas of the groups that `count` to catch up. `is_log_blocked` says
    /// that records wait for a segment which does not fit.
    pub(crate) fn missing_bytes(
        &self,
        now: Time,
        is_log_blocked: bool,
        counts: impl Fn(GroupId) -> bool,
    ) -> u64 {
        let copies = self.needed_copies(now).filter(|(group, _)| counts(*group));
        let of_copies: u64 = copies.map(|(_, copy)| copy.size.disk).sum();
        let of_copies = of_copies.saturating_sub(self.recovery_bytes());
        if !is_log_blocked && !self.refused_entries.keys().any(|group| counts(*group)) {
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
    fn a_disk_is_full_until_space_is_seen_beside_the_reserve() {
        let mut account = measured(0, RESERVE);
        assert!(account.state.is_full());
        measure(&mut account, RESERVE, 0);
        assert!(account.state.is_full(), "the removed reserve is no free space");
        measure(&mut account, 200, RESERVE);
        assert!(account.state.is_full(), "the next writes would fill it again");
        measure(&mut account, 5_000, 0);
        assert!(account.state.is_full(), "a quota may refuse that space");
        measure(&mut account, 5_000, RESERVE);
        assert!(!account.state.is_full());
    }

    #[test]
    fn only_work_that_frees_space_gets_the_reserve_and_it_returns_afterwards() {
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
    fn copies_share_the_headroom_and_leave_the_clients_their_share() {
        let mut account = measured(3_800, RESERVE);
        assert_eq!(account.spare().disk, 3_000);
        assert!(account.reserve_copy(GROUP, on_disk(2_000), 0));
        assert!(!account.reserve_copy(GroupId(2), on_disk(2_000), 2_000));
        assert!(account.on_refused(Time::ZERO, GroupId(2), on_disk(2_000)));
        assert_eq!(account.missing_bytes(Time::ZERO, false, |_| true), 1_000);
        assert!(!account.may_fetch(Time::ZERO, GroupId(2)) && account.may_fetch(Time::ZERO, GROUP));
        measure(&mut account, 3_800, RESERVE);
        assert!(account.may_fetch(Time::ZERO, GroupId(2)) && !account.has_refused(GroupId(2)));
    }

    #[test]
    fn only_a_needed_copy_may_take_the_room_of_the_largest_checkpoint() {
        let mut account = measured(3_800, RESERVE);
        account.pending.largest_checkpoint = 2_000;
        assert!(!account.reserve_copy(GROUP, WantedCopy { is_needed: false, ..on_disk(2_000) }, 0));
        assert!(account.reserve_copy(GROUP, on_disk(2_000), 0));
    }

    #[test]
    fn new_replicas_leave_a_rebuild_its_room_and_follow_when_it_has_ended() {
        let mut account = measured(3_800, RESERVE);
        account.rebuild.size.disk = 2_000;
        assert!(account.fits(WantedCopy { precedes_rebuild: true, ..on_disk(2_000) }));
        assert!(!account.reserve_copy(GROUP, on_disk(2_000), 0));
        account.on_refused(Time::ZERO, GROUP, on_disk(2_000));
        account.rebuild = RebuildReservation::default();
        measure(&mut account, 3_800, RESERVE);
        assert!(account.may_fetch(Time::ZERO, GROUP));
    }

    #[test]
    fn an_abandoned_upload_reserves_nothing_until_its_next_page() {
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
    fn a_full_disk_takes_a_copy_that_frees_space_and_one_last_segment() {
        let mut account = measured(0, RESERVE);
        assert!(!account.admits_segment(400, false) && account.admits_segment(400, true));
        assert!(!measured(400, 0).admits_segment(400, true), "the rest is for a checkpoint");
        assert!(!account.reserve_copy(GROUP, on_disk(500), 600));
        assert!(account.reserve_copy(GROUP, on_disk(500), 50_000));
    }
}
