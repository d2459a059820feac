//! Writes a replica's checkpoints, offers them to lagging followers, and fetches one when the
//! replica itself falls behind.
//!
//! A checkpoint is a Raft snapshot stored on disk, and allows the log to be truncated. It consists
//! of content-addressed *chunks* and a *manifest* that lists them. Checkpoints follow these rules:
//!
//! - A checkpoint contains exactly the applied state (I80).
//! - It starts only when the local log is durable up to the applied index, so a crash cannot leave
//!   it ahead of the log.
//! - It is offered only if the log continues from it. Otherwise the follower would still be behind
//!   after installing it.
//! - A fetch cancels a local checkpoint in progress, because both would write to the same slot
//!   (I221).
//!
//! Unlike Raft's `InstallSnapshot`, the transfer is driven by the receiver, which requests only the
//! chunks that it does not have yet. See [`crate::disk::fetch`].

use super::log::ReplicatedLog;
use super::state::AppliedState;
use crate::disk::account::WantedCopy;
use crate::disk::cache::CachedWrites;
use crate::disk::checkpoints::{StoredCheckpoints, is_clearly_less};
use crate::disk::fetch::{Fetch, FetchStep, FetchedPart};
use crate::disk::values::{Suspended, ValueLoad};
use crate::event::{Action, Note};
use crate::job::values::{Copies, StoredValues, ValueChunks, ValueContext};
use crate::job::{self, InstallError, InstallSteps, JobKind, StoredCheckpoint};
use crate::peer::wire::{Offer, PeerMessage};
use crate::replica::turn::TurnContext;
use crate::state::machine::GroupMachine;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::GroupId;
use base::{ChunkId, Index, NodeId, Time};
use bytes::Bytes;
use consensus::coordinator::ElectionCoordinator;
use consensus::entry::Place;
use consensus::members::Members;
use core::time::Duration;
use journal::checkpoint::{Chunk, Contents, Slot, SlotFiles};
use model::Version;
use model::value::{ValueHandle, ValueNeeds};
use placement::sizing::CopySize;

/// Large writes are throttled while the log since the newest checkpoint exceeds the checkpoint
/// threshold by this factor.
const BEHIND_FACTOR: u64 = 4;

/// The amount of log growth, or of garbage in value chunks, that is always tolerated, in bytes.
const SLACK_BYTES: u64 = 4 << 10;

/// Manages the checkpoints of one replica.
#[derive(Debug, Default)]
pub(crate) struct Checkpointer {
    pub(crate) stored: StoredCheckpoints,
    /// True if a follower needs entries that are in neither the in-memory log nor the newest
    /// checkpoint.
    pub(super) needed_by_follower: bool,
    /// The fetch in progress, if any. While it is set, any local checkpoint that is still running
    /// has been cancelled (I221).
    pub(super) fetch: Option<Fetch>,
    /// True if the fetch started while an entry was blocked on a large value. The checkpoint then
    /// replaces the state, even if the log already has the entries that it covers.
    is_for_stuck_state: bool,
    /// The log growth that triggers a checkpoint, in bytes.
    interval_bytes: u64,
    /// The size of the state when the fetch started, in bytes.
    state_bytes: u64,
    /// The memory used by the state when the last checkpoint started, or `u64::MAX` before the
    /// first checkpoint.
    memory_before: u64,
    /// Like `memory_before`, but excluding history. Deletions reduce this value even if their
    /// tombstones use more memory than the deleted values did.
    live_memory_before: u64,
    /// The large values that the last checkpoint could not read in order to move them. They are
    /// being retried and requested from peers.
    unreadable: Option<UnreadableValues>,
    /// The chunks that the last checkpoint could not remove because readers still held them. Only
    /// set if they are large, or if a defragmentation is waiting for them.
    held: Option<ValueChunks>,
    /// The contents of the most recent fetch. Its value chunks are kept for the next attempt until
    /// the state reaches its index.
    fetched: Option<Contents>,
    /// The number of local copies to keep of each value chunk.
    pub(crate) copies: Copies,
    /// See [`ValueContext::had_one_copy`].
    pub(super) had_one_copy: bool,
    defragmentation: Option<DefragStage>,
    /// True while a scrub job is checking one of this replica's chunks. The replica must not be
    /// removed until the job finishes (I229).
    pub(crate) is_being_scrubbed: bool,
    /// True while a job is deleting the files of an abandoned fetch or a discarded replica. No
    /// fetch or checkpoint may start in the meantime, because it could reuse those files (I221).
    is_discarding: bool,
    cached_writes: CachedWrites,
}

/// The stage of a defragmentation. Only garbage that exists at the start is removed, so a
/// defragmentation finishes even under continuous writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DefragStage {
    Requested,
    /// A checkpoint is selecting the chunks to rewrite.
    Choosing,
    /// Further checkpoints are moving the live values, until the selected chunks and the older
    /// checkpoint have been deleted.
    Moving,
}

#[derive(Debug)]
struct UnreadableValues {
    load: ValueLoad,
    first_name: Bytes,
    /// The size of the chunks that cannot be deleted because of these values, in bytes.
    chunk_bytes: u64,
}

impl Checkpointer {
    pub(super) fn new(stored: StoredCheckpoints, interval_bytes: u64, members: &Members) -> Self {
        Self {
            stored,
            interval_bytes,
            memory_before: u64::MAX,
            live_memory_before: u64::MAX,
            copies: Copies::for_voters(if members.is_joint() { 0 } else { members.voters().len() }),
            ..Self::default()
        }
    }

    /// Adjusts the number of value copies to the number of voters. The next checkpoint finds the
    /// chunks with too few or too many copies, and passes them to the scrubber. Joint
    /// configurations are ignored, because they include voters that are leaving.
    pub(super) fn follow_voters(&mut self, members: &Members) {
        let copies = Copies::for_voters(members.voters().len());
        if copies != self.copies && !members.is_joint() {
            self.copies = copies;
            self.had_one_copy = copies == Copies::Two;
            if self.stored.value_bytes() > 0 || self.stored.is_writing() {
                self.stored.request();
            }
        }
    }

    /// Returns true if the value chunks used to have one copy and should now have two.
    pub(crate) fn may_lack_second_copies(&self) -> bool {
        self.had_one_copy && self.copies == Copies::Two && self.stored.value_bytes() > 0
    }

    /// Starts removing all garbage from the checkpoints, unless there cannot be any. `applied` is
    /// the current applied index.
    pub(crate) fn defragment(&mut self, applied: Index) {
        let is_stored = applied > Index::ZERO && self.stored.newest().is_some();
        let has_values = self.stored.value_bytes() > 0 || self.held.is_some();
        if is_stored && (has_values || !self.stored.is_settled(applied)) {
            self.defragmentation = Some(DefragStage::Requested);
            self.stored.request();
        }
    }

    pub(crate) const fn is_defragmenting(&self) -> bool {
        self.defragmentation.is_some()
    }

    /// Returns true if the fetched checkpoint at `index` should replace a state that is blocked on
    /// a large value. The log must be durable up to `index`, or the next startup would conclude
    /// that entries were lost.
    pub(super) fn replaces_stuck_state(
        &self,
        log: &ReplicatedLog,
        applied: Index,
        index: Index,
    ) -> bool {
        self.is_for_stuck_state && applied < index && index <= log.protocol().durable()
    }

    /// Returns the log growth that justifies the cost of a checkpoint, in bytes.
    ///
    /// This is half the size of the newest checkpoint without its large values, because the job has
    /// to read all of that data. If the state is now smaller, its size is used instead, because a
    /// restart must hold the subsequent log in memory.
    pub(crate) fn cost(&self, machine: &GroupMachine) -> u64 {
        let newest = self.stored.newest().map_or(0, |kept| kept.contents.bytes());
        newest.min(machine.service().map_or(u64::MAX, |state| state.summary().bytes)) / 2
    }

    /// Returns true if a checkpoint should be written. Unapplied entries alone never trigger one.
    pub(crate) fn is_due(&self, machine: &GroupMachine) -> bool {
        let since = self.stored.since();
        self.needed_by_follower
            || self.stored.is_damaged()
            || self.stored.is_requested() && self.fetch.is_none()
            || self.is_wasteful(machine)
            || since > self.interval_bytes
                && since > self.cost(machine)
                && !self.stored.is_settled(machine.applied())
    }

    /// Returns true if most of the large values on disk have been compacted. Deleting values adds
    /// very little to the log, so log growth would not trigger a checkpoint.
    fn is_wasteful(&self, machine: &GroupMachine) -> bool {
        let immovable = self.unreadable.as_ref().map_or(0, |it| it.chunk_bytes);
        let slack = self.interval_bytes.saturating_add(SLACK_BYTES + immovable);
        self.stored.value_bytes().saturating_sub(slack) > 2 * machine.large_values().bytes
    }

    /// Returns true if the next checkpoint is likely to be smaller than the last one.
    pub(crate) fn has_shrunk(&self, machine: &GroupMachine) -> bool {
        is_clearly_less(machine.size().small, self.memory_before)
            || is_clearly_less(machine.live_size().small, self.live_memory_before)
    }

    /// Returns true if the log has grown substantially since the last checkpoint, and the size of
    /// the state has changed by a similar amount.
    pub(crate) fn has_changed_size(&self, machine: &GroupMachine) -> bool {
        self.stored.since() > self.interval_bytes
            && machine.size().small.abs_diff(self.memory_before) > self.interval_bytes / 2
    }

    /// Returns true if the last checkpoint could not read some large values, and they are still
    /// unavailable.
    pub(crate) const fn has_unreadable_values(&self) -> bool {
        self.unreadable.is_some()
    }

    /// Returns true if a checkpoint could now remove chunks that the last one had to keep. Either
    /// their readers have released them, or the unreadable value in them has been compacted.
    pub(crate) fn can_remove_values(&self, machine: &GroupMachine) -> bool {
        let is_compacted = |it: &UnreadableValues| {
            machine.service().is_some_and(|state| state.value_named(&it.first_name).is_none())
        };
        let is_released = |it: &ValueChunks| it.in_use().next().is_none();
        (self.unreadable.as_ref().is_some_and(is_compacted)
            || self.held.as_ref().is_some_and(is_released))
            && self.is_idle()
    }

    /// Returns true if large values are arriving faster than checkpoints can store them. A running
    /// checkpoint admits writes in proportion to its progress, so that writes slow down smoothly
    /// instead of stalling until it finishes.
    pub(super) fn is_far_behind(&self, machine: &GroupMachine) -> bool {
        let share = (self.stored.since() / BEHIND_FACTOR).max(2 * self.stored.unpaced_bytes());
        let share = share.min(machine.large_values().bytes / BEHIND_FACTOR);
        share > self.interval_bytes.max(SLACK_BYTES)
            && share > self.cost(machine)
            && self.is_due(machine)
    }

    /// Returns true if a new checkpoint would differ from the stored ones, or is needed by a
    /// follower.
    pub(crate) fn is_outdated(&self, machine: &GroupMachine) -> bool {
        self.needed_by_follower
            || !self.stored.is_settled(machine.applied())
            || self.is_wasteful(machine)
    }

    /// Returns true if no checkpoint is being written, fetched or discarded.
    pub(crate) const fn is_idle(&self) -> bool {
        !self.stored.is_writing() && self.fetch.is_none() && !self.is_discarding
    }

    pub(super) fn deadline(&self, election_timeout: Duration) -> Option<Time> {
        self.fetch.as_ref()?.deadline(election_timeout)
    }

    /// Returns the file set for the next checkpoint.
    fn next_files(&self, turn: &TurnContext<'_>, log: &ReplicatedLog) -> SlotFiles {
        SlotFiles {
            owner: turn.own.owner,
            group: log.sender.group,
            slot: self.stored.next_slot(),
            key: turn.wal.key().clone(),
            installed: (turn.version >= Version::V2).then(|| self.stored.last_install()),
        }
    }

    /// Starts a checkpoint of the current state, unless nothing has changed or the local log is not
    /// yet durable up to the applied index. Returns true if a checkpoint was started.
    pub(crate) fn maybe_begin(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        state: &AppliedState,
    ) -> bool {
        let protocol = log.protocol();
        let index = state.machine.applied();
        if !base::mutant!(CheckpointBeforeLog, protocol.durable() >= index, true) {
            base::sometimes!(CheckpointWaited);
            return false;
        }
        // While committed entries are waiting to be applied, a fetched checkpoint or the start of
        // the log can be ahead of the state.
        let is_overtaken = || {
            index.next() < protocol.status().first
                || self.stored.newest().is_some_and(|it| it.contents.index > index)
        };
        if log.unapplied.last_index().is_some() && is_overtaken() {
            return false;
        }
        let members = protocol.roster().at(index);
        if members.voters().is_empty() {
            // This replica joined after this index, so it does not know the membership at that
            // point.
            return false;
        }
        self.needed_by_follower = false;
        self.follow_voters(log.members());
        if !self.is_idle() || index == Index::ZERO || !self.is_outdated(&state.machine) {
            return false;
        }
        base::invariant!(I80, state.place.index == index, "{} and {index}", state.place.index);
        let ahead = state.machine.service().map_or(index, |_| index.next());
        let contents = Contents {
            group: log.sender.group,
            index: base::mutant!(CheckpointIndexAhead, index, ahead),
            ballot: state.place.ballot,
            log_time: state.log_time,
            chunks: Vec::new(),
            values: Vec::new(),
            service: state.machine.kind().map_or(0, |it| it as u8),
            protocol: protocol.kind() as u8,
            members: members.encode(),
        };
        let files = self.next_files(turn, log);
        let older = self.stored.next_in_place_of();
        self.fetched.take_if(|it| it.index <= index || turn.space.is_full());
        if self.defragmentation == Some(DefragStage::Requested) {
            self.defragmentation = Some(DefragStage::Choosing);
        }
        let others = self.stored.newest().map(|it| &it.contents).into_iter().chain(&self.fetched);
        let values = ValueContext {
            group: contents.group,
            files: turn.values.files.clone(),
            in_use: self.stored.value_chunks.clone(),
            of_others: others.flat_map(|it| it.values.iter().copied()).collect(),
            is_disk_short: turn.space.is_full(),
            spare_bytes: turn.space.spare_bytes(),
            move_bytes_max: turn.space.move_bytes() / self.copies.count() as u64,
            defragments: self.defragmentation == Some(DefragStage::Choosing),
            copies: self.copies,
            had_one_copy: self.had_one_copy,
        };
        self.had_one_copy &= !values.is_disk_short;
        self.memory_before = state.machine.size().small;
        self.live_memory_before = state.machine.live_size().small;
        let job = job::Checkpoint::new(files, older, contents, state.machine.freeze(), values);
        let control = self.stored.begin(turn.wal.key().id());
        turn.out.push(Action::job(JobKind::Checkpoint(Box::new(job.controlled_by(control)))));
        true
    }

    /// Returns a job that deletes the chunks of an abandoned fetch, if the replica has neither a
    /// state nor a checkpoint. Other replicas delete such chunks with their next checkpoint, but a
    /// new replica cannot write one until it has received its state.
    pub(crate) fn maybe_discard(&mut self, group: GroupId, applied: Index) -> Option<JobKind> {
        if applied > Index::ZERO || self.stored.newest().is_some() || !self.is_idle() {
            return None;
        }
        self.is_discarding = true;
        self.fetched = None;
        Some(JobKind::Discard(group, None))
    }

    /// Blocks fetches and checkpoints until [`Self::on_discarded`] is called, because a job is
    /// about to delete all of the group's files.
    pub(crate) const fn await_discard(&mut self) {
        self.is_discarding = true;
    }

    pub(crate) const fn on_discarded(&mut self) {
        self.is_discarding = false;
    }

    /// Records a durable checkpoint, and releases the log up to the older checkpoint.
    pub(super) fn on_written(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        kept: StoredCheckpoint,
    ) {
        self.stored.on_written(kept);
        release_log(turn, log, self.stored.released());
    }

    /// Frees the space that is only needed as a fallback: the older checkpoint, and the log up to
    /// the newest checkpoint.
    pub(crate) fn give_up_fallback(&mut self, turn: &mut TurnContext<'_>, log: &ReplicatedLog) {
        if let Some(newest) = self.stored.give_up_fallback() {
            release_log(turn, log, newest);
        }
    }

    /// Records the large values that a completed checkpoint stored, moved or failed to read.
    pub(super) fn on_values_stored(
        &mut self,
        turn: &mut TurnContext<'_>,
        group: GroupId,
        values: StoredValues,
    ) {
        let StoredValues { chunks, saved, unreadable, incomplete, held, has_more_to_move } = values;
        let held_bytes: u64 = held.in_use().map(|it| u64::from(it.bytes)).sum();
        let is_awaited = self.is_defragmenting() && !held.is_empty();
        self.held = (held_bytes > self.interval_bytes || is_awaited).then_some(held);
        match self.defragmentation {
            Some(DefragStage::Choosing) => {
                self.defragmentation = Some(DefragStage::Moving);
                self.stored.request();
            }
            Some(DefragStage::Moving) if !has_more_to_move && !is_awaited => {
                self.defragmentation = None;
            }
            _ => {}
        }
        self.stored.value_chunks.extend(chunks);
        turn.values.cache(saved, self.stored.value_bytes(), &mut self.cached_writes);
        turn.values.suspects.extend(incomplete);
        let mut needs = ValueNeeds::default();
        unreadable.iter().for_each(|it| _ = needs.get(it));
        if has_more_to_move && needs.is_met() {
            self.stored.request();
        }
        let places = needs.missing.iter().filter_map(ValueHandle::place);
        let sizes: BTreeMap<_, _> =
            places.map(|it| (it.chunk.id, u64::from(it.chunk.bytes))).collect();
        let first_name = needs.missing.first().map(|it| Bytes::copy_from_slice(it.name()));
        self.unreadable = first_name.map(|first_name| UnreadableValues {
            load: turn.values.load(needs, Suspended::Replica(group)),
            first_name,
            chunk_bytes: sizes.values().sum(),
        });
    }

    /// Requests a checkpoint to move the previously unreadable values, once all of them have been
    /// loaded.
    pub(super) fn on_values_loaded(&mut self, turn: &TurnContext<'_>) {
        if self.unreadable.take_if(|it| turn.values.has_ended(&it.load)).is_some() {
            self.stored.request();
        }
    }

    /// Offers the newest checkpoint to followers that need truncated entries. If the log does not
    /// continue from that checkpoint, requests a new one instead.
    pub(super) fn offer(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        machine: &GroupMachine,
        behind: Vec<(NodeId, Index)>,
    ) {
        let first = log.protocol().status().first;
        let reaches_log = |kept: &&StoredCheckpoint| {
            base::mutant!(TrimBeyondCheckpoint, kept.contents.index.next() >= first, true)
        };
        let Some(StoredCheckpoint { contents, .. }) =
            self.stored.newest_intact().filter(reaches_log)
        else {
            self.needed_by_follower = true;
            return;
        };
        let offer = Offer {
            id: contents.id(),
            index: contents.index,
            bytes: contents.bytes() + contents.value_bytes(),
            memory: machine.size().small,
        };
        for (peer, _) in behind.into_iter().filter(|(_, has)| *has < offer.index) {
            log.send(turn, peer, PeerMessage::Offer(offer));
        }
    }

    /// Handles a peer's request for a chunk, or for a checkpoint's table of contents.
    pub(super) fn on_chunk_request(
        &self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        from: NodeId,
        id: ChunkId,
    ) {
        let group = log.sender.group;
        let mut load =
            job::Load { group, id, slot: None, files: VecDeque::new(), to: from, plain: None };
        if let Some((kept, chunk)) = self.stored.find(id) {
            load.slot = Some(kept.slot);
            load.files.push_back(kept.files(turn.own.owner).file(chunk));
        } else if let Some(chunk) = self.stored.find_values(id) {
            load.files.extend(turn.values.files.all(group, chunk));
        } else {
            // The table of contents is in memory, but must queue behind the chunks that were
            // requested earlier. If it overtook them, the peer would assume that they were lost.
            load.plain = self.stored.contents(id).map(Contents::encode);
        }
        let is_found = load.plain.is_some() || !load.files.is_empty();
        if !(is_found && turn.loads.add(load)) {
            // The peer keeps the chunks that it already has, and resumes after the next offer.
            log.send(turn, from, PeerMessage::Gone { id });
        }
    }

    /// Handles a chunk that could not be read. If a stored checkpoint depends on the chunk, that
    /// checkpoint is replaced.
    pub(crate) fn on_unreadable(
        &mut self,
        turn: &mut TurnContext<'_>,
        slot: Option<Slot>,
        id: ChunkId,
    ) {
        let Some(slot) = slot else {
            return turn
                .values
                .suspects
                .extend(self.stored.value_chunks.in_use().filter(|it| it.id == id));
        };
        if let Some(kept) = self.stored.on_unreadable(slot, id) {
            let file = kept.files(turn.own.owner).chunk_name(id);
            turn.out.push(Action::Note(Note::CheckpointDamaged { file }));
        }
    }

    /// Handles a checkpoint offer from a peer. A checkpoint contains only committed data, so the
    /// sender does not have to be the leader.
    pub(super) fn on_offer(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        coordinator: &ElectionCoordinator,
        state: &AppliedState,
        from: NodeId,
        offer: Offer,
    ) {
        let machine = &state.machine;
        let applied = machine.applied();
        // A replica must have persisted a term, epoch or ballot before it can install a checkpoint.
        let useful = offer.index > applied
            && log.lead.ballot.round > 0
            && turn.space.may_fetch(turn.now, log.sender.group);
        // Finish a running fetch even if a newer checkpoint is offered, because the log continues
        // from both.
        let free = self.fetch.as_ref().is_none_or(|fetch| {
            let source = fetch.from();
            let heard = turn.connectivity.hears(turn.now, source);
            // The source cannot send anything while its disk is stalled or it receives no messages
            // from this node.
            let sends =
                !turn.stall.has(log.me, source) && coordinator.is_there(turn.group_time, source);
            // The offer proves that its sender is alive, even if the sender's heartbeat is late.
            let stays = source == from || heard && sends;
            fetch.is_over(applied) || !stays && !fetch.is_busy()
        });
        // The copy will probably be rejected again, and the running checkpoint may free the space
        // that it needs.
        let makes_space =
            self.stored.is_writing() && turn.space.account.has_rejected_copy(log.sender.group);
        if !useful || !free || self.is_discarding || makes_space {
            return;
        }
        let group = log.sender.group;
        let fetch = Fetch::new(from, offer, turn.group_time);
        // The leader repeats its offer. The metadata never waits, because every shard depends on it.
        if group != GroupId::METADATA
            && !turn.memory.maybe_start_fetch(&mut log.charge, fetch.buffer_bytes())
        {
            return;
        }
        base::sometimes!(CheckpointOffered);
        // A local checkpoint would be older than the fetched one, and would use the same slot.
        self.stored.cancel();
        let Offer { index, bytes, .. } = offer;
        turn.out.push(Action::Note(Note::Behind { group, index, bytes, from }));
        base::invariant!(I221, !self.fetch.as_ref().is_some_and(Fetch::is_busy));
        self.fetch = Some(fetch);
        self.is_for_stuck_state = state.is_stuck;
        self.state_bytes = machine.summary().bytes;
        self.continue_fetch(turn, log, applied);
    }

    /// Returns the disk space and memory that the running fetch still needs.
    pub(crate) fn reserved(&self, machine: &GroupMachine) -> CopySize {
        let Some(fetch) = &self.fetch else {
            return CopySize::default();
        };
        let need = fetch.need(self.stored.key_bytes());
        CopySize { memory: need.memory.saturating_sub(machine.size().small), ..need }
    }

    /// Reserves space for the missing chunks of a fetch, or aborts the fetch if they do not fit.
    /// The current state is kept until the copy is complete. See [`WantedCopy`] for `is_needed`.
    pub(crate) fn reserve_fetch(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        machine: &GroupMachine,
        missing: Vec<Chunk>,
        is_needed: bool,
    ) {
        let Some(fetch) = &mut self.fetch else { return };
        fetch.on_missing(missing);
        let group = log.sender.group;
        // A replica that already has data may be a voter without knowing it, if it missed its own
        // promotion.
        let precedes_rebuild = group == GroupId::METADATA
            || machine.applied() > Index::ZERO && machine.summary().keys > 0
            || log.members().votes(log.me)
            || turn.space.account.rebuild().groups.contains(&group);
        let copy = WantedCopy {
            index: fetch.index(),
            whole_bytes: fetch.whole_bytes(),
            size: self.reserved(machine),
            is_needed,
            precedes_rebuild,
        };
        let replaced = self.stored.key_bytes() + self.stored.value_bytes() + self.stored.since();
        let account = &mut turn.space.account;
        if account.reserve_copy(group, copy, replaced) {
            return;
        }
        self.fetch = None;
        if account.on_rejected(turn.now, group, copy)
            && let Some(shortfall) = copy.size.shortfall(turn.own.me, account.spare_for(copy))
        {
            let is_reserved = !precedes_rebuild && account.rebuild().size.disk > 0;
            turn.out.push(Action::Note(Note::CopyRejected { group, shortfall, is_reserved }));
            let applied = machine.applied();
            // Chunks from earlier attempts may be using the space that is needed. A checkpoint
            // deletes them.
            self.fetched = None;
            match self.maybe_discard(group, applied) {
                Some(job) => turn.out.push(Action::job(job)),
                None if applied > Index::ZERO => self.stored.request(),
                None => {}
            }
        }
    }

    /// Returns the running fetch if it is from `source`.
    pub(super) fn fetch_from(&mut self, source: NodeId) -> Option<&mut Fetch> {
        self.fetch.as_mut().filter(|fetch| fetch.from() == source)
    }

    /// Handles a received chunk or table of contents.
    pub(super) fn on_part(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        applied: Index,
        from: NodeId,
        id: ChunkId,
        plain: Bytes,
    ) {
        let files = self.next_files(turn, log);
        let value_files = turn.values.files.clone();
        let Some(fetch) = self.fetch_from(from) else { return };
        let job = match fetch.on_part(turn.group_time, id, &plain) {
            FetchedPart::ChunkSearch(contents) => {
                self.fetched = Some(contents.clone()).filter(|it| !it.values.is_empty());
                let Contents { chunks: wanted, values: wanted_values, .. } = contents;
                JobKind::ChunkSearch(job::ChunkSearch {
                    files,
                    value_files,
                    wanted,
                    wanted_values,
                    begun: false,
                })
            }
            FetchedPart::Save(chunk) => JobKind::Save(job::Save {
                files,
                value_files,
                chunk,
                plain: Some(plain),
                good: false,
            }),
            FetchedPart::Nothing => return self.continue_fetch(turn, log, applied),
        };
        turn.out.push(Action::job(job));
    }

    /// Aborts the fetch because the source no longer has chunk `id`, or is unreachable if `id` is
    /// `None`. A later offer restarts it.
    pub(super) fn on_gone(&mut self, applied: Index, source: NodeId, id: Option<ChunkId>) {
        match (self.fetch_from(source), id) {
            (Some(fetch), Some(id)) => fetch.on_gone(id),
            (Some(fetch), None) => fetch.on_source_gone(),
            (None, _) => {}
        }
        self.fetch.take_if(|fetch| fetch.is_over(applied));
    }

    /// Aborts the fetch because the disk is full. A later offer resumes it.
    pub(crate) fn on_disk_full(&mut self, applied: Index, installing: bool) {
        self.fetch.take_if(|fetch| {
            installing || {
                fetch.on_disk_full();
                fetch.is_over(applied)
            }
        });
    }

    /// Handles a failure to build a state from the fetched chunks.
    pub(super) fn on_install_failed(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        applied: Index,
        why: InstallError,
    ) {
        match why {
            InstallError::Damaged(chunks) => {
                base::sometimes!(FetchedChunkDamaged);
                if let Some(fetch) = &mut self.fetch {
                    fetch.on_damaged(turn.group_time, log.election_timeout, chunks);
                }
                self.continue_fetch(turn, log, applied);
            }
            InstallError::Unreadable(why) => {
                self.fetch = None;
                let group = log.sender.group;
                let why = alloc::format!("{why}");
                turn.out.push(Action::Note(Note::Unreadable { group, why }));
            }
        }
    }

    /// Requests the missing chunks. Once all have arrived, starts the job that builds the state.
    pub(super) fn continue_fetch(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        applied: Index,
    ) {
        self.fetch.take_if(|fetch| fetch.is_over(applied));
        let Some(fetch) = &mut self.fetch else { return };
        let from = fetch.from();
        match fetch.next(turn.group_time, log.election_timeout) {
            Some(FetchStep::Request(ids)) => {
                ids.into_iter()
                    .for_each(|id| log.send(turn, from, PeerMessage::ChunkRequest { id }));
            }
            Some(FetchStep::Install(contents)) => {
                let place = Place { ballot: contents.ballot, index: contents.index };
                if log.protocol().takes(place)
                    || self.replaces_stuck_state(log, applied, place.index)
                {
                    // A small state can keep serving reads while its replacement is built.
                    let is_small =
                        self.state_bytes <= self.interval_bytes / 4 && !self.is_for_stuck_state;
                    let steps = if is_small { InstallSteps::All } else { InstallSteps::Store };
                    let mut files = self.next_files(turn, log);
                    files.installed = files.installed.and(Some(place.index));
                    let job = job::Install::new(files, &turn.values.files, contents, steps);
                    turn.out.push(Action::job(JobKind::Install(Box::new(job))));
                } else {
                    // Keep the chunks on disk for the next offer.
                    self.fetch = None;
                }
            }
            None => {}
        }
    }

    /// Panics if an invariant is violated. Used by tests and the simulator.
    pub(crate) fn validate(&self, group: GroupId) {
        self.stored.validate(group, self.fetch.is_some());
        let fills_slot = self.fetch.is_some() || self.stored.is_writing();
        base::invariant!(I221, !(self.is_discarding && fills_slot));
    }

    /// Checks that the next checkpoint cannot delete the chunk of any live large value. This scans
    /// the entire state.
    pub(crate) fn validate_values(&self, machine: &GroupMachine) {
        // A running job moves values to new chunks, but only reports those chunks when it finishes.
        if !self.is_idle() || !machine.is_loaded() || machine.large_values().bytes == 0 {
            return;
        }
        let in_use: BTreeSet<_> = self.stored.value_chunks.in_use().map(|it| it.id).collect();
        let mut source = machine.freeze();
        while source.next_state_chunk().is_some() {}
        for place in source.take_values().iter().filter_map(ValueHandle::place) {
            base::invariant!(I224, in_use.contains(&place.chunk.id) && !place.chunk.is_deleted());
        }
    }
}

/// Allows the WAL to discard a group's entries up to the checkpoint at `index`.
fn release_log(turn: &mut TurnContext<'_>, log: &ReplicatedLog, index: Index) {
    // I150: the log may have caught up with a fetched checkpoint in memory, while its entries on
    // disk still conflict with it.
    let released = if log.protocol().durable() < index { index.prev() } else { index };
    turn.wal.release(log.sender.group, released);
}
