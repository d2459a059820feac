//! Connects a group's consensus protocol to the WAL and the network.
//!
//! The protocol assigns an LSN to each of its writes, and tags each message with the LSN that must
//! be durable before the message is sent. All groups append to the same WAL, so the protocol counts
//! from the WAL's last LSN at the start of each step:
//!
//! ```text
//! LSN   group  record     waiting message
//! 41    g1     entry 8    acknowledge entry 8 (after 41)
//! 42    g5     vote       grant vote          (after 42)
//! 43    g1     entry 9    acknowledge entry 9 (after 43)
//! ```
//!
//! When the WAL is durable up to LSN 42, the first two messages are sent, and the third keeps
//! waiting.
//!
//! If another group appended a record between a step and the append of its output, the LSNs would
//! shift and a message could be sent too early. The output of each step is therefore appended
//! before the next step, and the protocol and the WAL must then agree on the last LSN (I74).

mod admission;
mod backlog;
pub(crate) mod failover;
pub(crate) mod leadership;
pub(crate) mod pending_changes;
pub(crate) mod state;
pub(crate) mod unapplied;
mod usage;

use crate::disk::stall::STALL_ELECTIONS;
use crate::event::{Action, Note, Response, Served};
use crate::peer::outgoing::Sender;
use crate::peer::wire::PeerMessage;
use crate::replica::log::state::{LogState, RetainedVote};
use crate::replica::log::unapplied::Unapplied;
use crate::replica::turn::TurnContext;
use crate::state::memory::Charge;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use base::consistency::Freshness;
use base::{Ballot, Incarnation, Index, Lsn, NodeId, RequestId, Time};
use bytes::Bytes;
use consensus::contract::{Input, InputResponse, Lead, Outbox, Rejection, Setup, Write};

use consensus::entry::{Entry, EntryKind};
use consensus::members::Members;
use consensus::protocol::Protocol;
use core::time::Duration;
use journal::record::{Record, RecordKind};
use journal::slot::{self, SlotRecord};
use placement::sizing::LogSpace;

/// A consensus protocol instance and its pending output.
///
/// Every step must be followed by a call to [`ReplicatedLog::drain_outbox`] before the next step.
#[derive(Debug)]
pub(crate) struct ReplicatedLog {
    pub(crate) sender: Sender,
    pub(crate) me: NodeId,
    pub(crate) election_timeout: Duration,
    protocol: Protocol,
    /// The body of the first entry of each leadership. It is chosen randomly by each process (see
    /// [`crate::state::timeline`]).
    pub(super) opening_body: Bytes,
    pub(super) outbox: Outbox,
    pub(super) unapplied: Unapplied,
    /// True if the protocol has been stepped and `outbox` has not been drained yet.
    has_output: bool,
    /// The state of this replica's log, and its latest vote.
    pub(super) retained: RetainedVote,
    /// The incarnation written to this replica's log records. It never changes while the replica is
    /// running.
    pub(super) record_incarnation: Incarnation,
    pub(super) lead: Lead,
    /// The node time at which `lead` last changed.
    pub(crate) lead_since: Time,
    /// The LSN of this replica's latest write.
    written: Lsn,
    /// The last LSN and the size of the entries of each step, until they are durable.
    /// `unsynced_bytes` is the sum of those sizes.
    unsynced: VecDeque<(Lsn, u64)>,
    unsynced_bytes: u64,
    /// The replica's charge in the node's memory account.
    pub(crate) charge: Charge,
    /// The first entries that were dropped for lack of memory, until they would fit.
    dropped: Option<admission::Batch>,
    /// The durable LSN that was last reported to the protocol.
    reported: Lsn,
    proposals: u64,
    /// Proposals are rejected while more than this many bytes are queued for the WAL.
    pending_bytes_max: usize,
    /// The time at which a proposal was first rejected because the WAL queue was full, and the
    /// durable LSN at that time.
    queue_full: Option<(Time, Lsn)>,
    /// The last log index that each of the other members has reported.
    peer_ends: BTreeMap<NodeId, Index>,
    /// True if the replica has work to do at the end of the turn.
    pub(crate) dirty: bool,
}

impl ReplicatedLog {
    /// Returns the unapplied entry at `index`, from either the apply queue or the protocol's log.
    pub(crate) fn unapplied_entry(&self, index: Index) -> Option<&consensus::entry::Entry> {
        self.unapplied.get(index).or_else(|| self.protocol().entry(index))
    }

    /// Returns the body of the latest vote record.
    pub(crate) fn vote(&self) -> Option<&bytes::Bytes> {
        self.retained.promise.as_ref().map(|(_, body)| body)
    }

    pub(crate) fn new(
        mut protocol: Protocol,
        setup: &Setup,
        sender: Sender,
        retained: RetainedVote,
        disk: Incarnation,
        pending_bytes_max: usize,
        now: Time,
    ) -> Self {
        let opening_body = Bytes::copy_from_slice(&setup.seed.to_le_bytes());
        protocol.set_opening_body(opening_body.clone());
        let status = protocol.status();
        Self {
            sender,
            me: setup.me,
            election_timeout: setup.timing.election,
            protocol,
            opening_body,
            outbox: Outbox::default(),
            unapplied: Unapplied::default(),
            has_output: false,
            record_incarnation: retained.state.in_records(disk),
            retained,
            lead: Lead { ballot: status.ballot, leader: status.leader },
            lead_since: now,
            written: Lsn::ZERO,
            unsynced: VecDeque::new(),
            unsynced_bytes: 0,
            charge: Charge::new(sender.group),
            dropped: None,
            reported: Lsn::ZERO,
            proposals: 0,
            pending_bytes_max,
            queue_full: None,
            peer_ends: BTreeMap::new(),
            dirty: true,
        }
    }

    pub(super) fn step(&mut self, turn: &mut TurnContext<'_>, input: Input) {
        base::invariant!(I74, !self.has_output, "the output of the previous step was not drained");
        let sender =
            if let Input::ProtocolMessage { from, .. } = &input { Some(*from) } else { None };
        self.outbox.lsn = turn.wal.last_lsn();
        self.protocol.step(turn.group_time, input, &mut self.outbox);
        self.has_output = true;
        self.dirty = true;
        if let (Some(from), Some(why)) = (sender, self.outbox.dropped.take()) {
            turn.out.push(Action::Note(Note::Dropped { from, why }));
        }
    }

    /// Appends an entry and returns its position. Fails if this replica is not the leader or is
    /// overloaded.
    pub(super) fn propose(
        &mut self,
        turn: &mut TurnContext<'_>,
        kind: EntryKind,
        body: Bytes,
    ) -> Result<(Index, Ballot), Rejection> {
        if turn.wal.pending_bytes() > self.pending_bytes_max {
            // Apply backpressure, so that the queue cannot grow without bound if the disk hangs.
            base::sometimes!(DiskBehind);
            self.queue_full.get_or_insert((turn.group_time, turn.wal.durable()));
            return Err(Rejection::Busy);
        }
        self.submit(turn, |id| Input::Propose { id, kind, body })
    }

    /// Records that a write had to wait for memory. If this leader's disk has hung, that memory is
    /// never released, and it must transfer its leadership.
    pub(super) fn on_queue_full(&mut self, turn: &TurnContext<'_>) {
        if self.unsynced_bytes > 0 {
            self.queue_full.get_or_insert((turn.group_time, turn.wal.durable()));
        }
    }

    /// Steps the protocol with an input that it accepts or rejects synchronously.
    pub(super) fn submit(
        &mut self,
        turn: &mut TurnContext<'_>,
        input: impl FnOnce(RequestId) -> Input,
    ) -> Result<(Index, Ballot), Rejection> {
        self.proposals += 1;
        self.step(turn, input(RequestId(self.proposals)));
        match self.outbox.responses.pop() {
            Some(InputResponse::Accepted { index, ballot, .. }) => Ok((index, ballot)),
            Some(InputResponse::Error { why, .. }) => Err(why),
            Some(InputResponse::ReadAt { .. }) | None => Err(Rejection::NotLeader(None)),
        }
    }

    /// Queues the entries after `applied` and up to `commit`, to be applied in a later turn.
    pub(super) fn defer(&mut self, now: Time, applied: Index, commit: Index) {
        let first = self.unapplied.last_index().unwrap_or(applied).next();
        for entry in (first.0..=commit.0).map_while(|it| self.protocol.entry(Index(it))) {
            self.unapplied.push(entry.clone(), now);
        }
    }

    pub(super) const fn has_output(&self) -> bool {
        self.has_output
    }

    /// Appends the writes from the last step to the WAL, and queues its messages. Each message is
    /// held until the write that it depends on is durable. `on_entry` is called with the body size
    /// of each entry.
    pub(super) fn drain_outbox(
        &mut self,
        turn: &mut TurnContext<'_>,
        mut on_entry: impl FnMut(usize),
    ) {
        self.has_output = false;
        let Sender { group, era, .. } = self.sender;
        let incarnation = self.record_incarnation;
        let mut appended = 0;
        for write in self.outbox.writes.drain(..) {
            match &write {
                Write::Entry { entry, .. } | Write::Slot { entry, .. } => {
                    appended += entry.cost() as u64;
                    on_entry(entry.body.len());
                }
                Write::Vote { ballot, body } => {
                    self.retained.promise = Some((*ballot, body.clone()))
                }
                _ => {}
            }
            let (kind, body) = record_of(write);
            self.written = turn.wal.append(Record { group, incarnation, era, kind, body });
            if let RecordKind::Restore { index, .. } = kind {
                if self.protocol.kind().has_gaps() {
                    // Release the log immediately. Later slots are valid without the restore
                    // record, and a full disk needs the space in order to write that record.
                    turn.wal.release(group, index);
                } else {
                    turn.wal.release_when_durable(group, index);
                }
            }
        }
        if appended > 0 {
            turn.memory.on_appended(appended);
            self.unsynced.push_back((self.written, appended));
            self.unsynced_bytes += appended;
        }
        let in_step = turn.wal.last_lsn() == self.outbox.lsn;
        base::invariant!(I74, in_step, "the WAL and the protocol assigned different LSNs");
        for parcel in self.outbox.parcels.drain(..) {
            turn.outgoing.send_when_durable(self.sender, parcel, turn.durable);
        }
    }

    /// Rewrites the entries after `released` at the end of the WAL, if they are preventing an old
    /// segment from being deleted.
    ///
    /// If the group has no leader or has removed this replica, these entries may never be
    /// committed, and the shared WAL would grow forever. They cannot be dropped either, because a
    /// quorum may depend on them.
    pub(crate) fn move_uncommitted(&self, turn: &mut TurnContext<'_>, released: Index) {
        let Sender { group, era, .. } = self.sender;
        if self.has_output
            || self.protocol.status().commit != released
            || !turn.wal.is_held_back_by(group)
        {
            return;
        }
        let incarnation = self.record_incarnation;
        let writes = self.protocol.uncommitted();
        if !writes.is_empty() {
            // Leave the remaining space for writes that free up space.
            if turn.wal.is_disk_full() {
                return;
            }
            base::sometimes!(UncommittedMoved);
        }
        let records = writes.into_iter().map(record_of);
        turn.wal.append_again(
            group,
            records.map(|(kind, body)| Record { group, incarnation, era, kind, body }),
        );
    }

    /// Returns true if enough disks have space for an entry. If too many disks are full, the leader
    /// and a quorum must have at least the `needed` amount of space left in their logs.
    pub(crate) fn has_space_for(
        &self,
        turn: &TurnContext<'_>,
        body: &[u8],
        needed: LogSpace,
    ) -> bool {
        let group = self.sender.group;
        if turn.space.is_enough(self.me, group, self.members()) {
            return true;
        }
        let left = turn.wal.free_bytes().saturating_sub(body.len() as u64);
        let own = LogSpace::of(left, turn.wal.segment_bytes());
        let has_space = |id| {
            let capacity = if id == self.me { own } else { turn.space.log_space_of(id, group) };
            needed <= capacity
        };
        self.leader().is_none_or(has_space)
            && turn.space.has_quorum_with(self.me, self.members(), has_space)
    }

    /// Steps the protocol if any of its writes may have become durable.
    pub(super) fn on_durable(&mut self, turn: &mut TurnContext<'_>) {
        if self.waits_for_disk() && self.reported < turn.durable {
            self.reported = turn.durable;
            while let Some((_, bytes)) = self.unsynced.pop_front_if(|it| it.0 <= turn.durable) {
                self.unsynced_bytes -= bytes;
            }
            self.step(turn, Input::Durable(turn.durable));
        }
    }

    /// Returns the size of the entries that are waiting for a WAL write, in bytes.
    pub(super) const fn unsynced_bytes(&self) -> u64 {
        self.unsynced_bytes
    }

    /// Returns the memory used by all entries, in bytes. Unapplied entries that are still in the
    /// protocol's log share their memory with it.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let committed = (self.protocol.committed_bytes() as u64).max(self.unapplied.bytes());
        committed + self.protocol.uncommitted_bytes() as u64
    }

    /// See [`Protocol::limit_held`].
    pub(crate) fn limit_held(&mut self, group_time: Time, bytes: usize) {
        base::invariant!(I74, !self.has_output);
        self.protocol.limit_held(group_time, bytes);
    }

    /// Evicts the backlog, and all but `bytes` of the other entries. See [`Protocol::evict`].
    pub(crate) fn evict(&mut self, bytes: usize) {
        base::invariant!(I74, !self.has_output);
        self.protocol.evict(bytes + self.protocol.uncommitted_bytes());
    }

    pub(crate) fn waits_for_disk(&self) -> bool {
        self.reported < self.written
    }

    /// Returns true if the WAL queue has been full for a long time without any write completing. A
    /// burst of writes can also fill the queue, but transferring leadership would only move that
    /// burst to the next leader.
    pub(super) fn check_queue_stuck(&mut self, turn: &TurnContext<'_>) -> bool {
        let Some((since, durable)) = self.queue_full else { return false };
        let advanced = turn.wal.durable() > durable;
        let late = turn.group_time.since(since) >= self.election_timeout * STALL_ELECTIONS;
        self.queue_full.take_if(|_| advanced);
        late && !advanced
    }

    pub(crate) const fn state(&self) -> LogState {
        self.retained.state
    }

    /// Sets the shard assignment of a replica that restarted without its log, so that its peers
    /// accept its messages again.
    pub(crate) fn reassign(&mut self, assignment: Index) {
        base::invariant!(I243, self.retained.state == LogState::Unassigned);
        self.retained.state = LogState::Reassigned(assignment);
        self.sender.incarnation = Incarnation(assignment.0);
        self.protocol.set_incarnation(assignment.0);
    }

    /// Sends a message to another replica of the group.
    pub(crate) fn send(&self, turn: &mut TurnContext<'_>, to: NodeId, message: PeerMessage) {
        turn.outgoing.send(self.sender, to, message);
    }

    /// Returns the position to report for a response that reflects the state at `index`.
    #[inline]
    pub(crate) fn served(&self, index: Index, freshness: Freshness) -> Served {
        let group = self.sender.group;
        let term = self.term();
        Served { group, index, term, freshness, other_shards: Vec::new() }
    }

    /// Responds to a write that took effect at `index`, or to a linearizable read that was served
    /// there.
    pub(super) fn respond(
        &self,
        turn: &mut TurnContext<'_>,
        id: RequestId,
        index: Index,
        response: Response,
    ) {
        turn.requests.complete(id, Some(self.served(index, Freshness::LINEARIZABLE)), response);
    }

    pub(crate) const fn protocol(&self) -> &Protocol {
        &self.protocol
    }

    pub(crate) const fn leader(&self) -> Option<NodeId> {
        self.lead.leader
    }

    /// Returns true if this replica believes that it is the leader.
    pub(crate) fn leads(&self) -> bool {
        self.lead.leader == Some(self.me)
    }

    /// Returns the node time at which this replica became the leader, or `None` if it is not the
    /// leader.
    pub(crate) fn leads_since(&self) -> Option<Time> {
        self.leads().then_some(self.lead_since)
    }

    /// Returns true if this replica has been without a known leader for at least `span`, in node
    /// time.
    pub(crate) fn is_leaderless_for(&self, now: Time, span: Duration) -> bool {
        self.leader().is_none() && now.since(self.lead_since) >= span
    }

    /// Returns the term to report to clients, which is never 0.
    pub(crate) fn term(&self) -> u64 {
        self.lead.ballot.round.max(1)
    }

    /// Returns the latest configuration that is in effect.
    pub(crate) fn members(&self) -> &Members {
        self.protocol.roster().newest()
    }

    /// Returns the configuration to use when reporting fault tolerance. A membership change counts
    /// as in progress until its final entry is committed. Without a leader, the replica may not
    /// know the commit index, so this returns the latest configuration, with which it would
    /// campaign.
    pub(crate) fn members_after_failover(&self) -> &Members {
        match self.leader() {
            Some(_) => self.protocol.roster().needed_after_failover(self.protocol.status().commit),
            None => self.members(),
        }
    }

    /// Returns the members of the committed configuration and of all later configurations.
    pub(crate) fn participants(&self) -> Vec<NodeId> {
        self.protocol.roster().all_since(self.protocol.status().commit)
    }

    /// Returns how long to wait for a former leader's response, or before retrying a write that the
    /// current leader rejected.
    pub(super) fn unknown_timeout(&self) -> Duration {
        self.election_timeout / 4
    }
}

fn record_of(write: Write) -> (RecordKind, Bytes) {
    match write {
        Write::Entry { entry, cut, committed } => {
            let Entry { index, ballot, kind, log_time, body } = entry;
            let entry_kind = kind as u8;
            let distance = slot::distance(index, committed);
            (RecordKind::Entry { index, ballot, entry_kind, log_time, distance, cut }, body)
        }
        Write::Slot { entry, accepted, committed } => {
            let Entry { index, ballot, kind, log_time, body } = entry;
            let entry_kind = kind as u8;
            SlotRecord { index, ballot, accepted, entry_kind, log_time, committed, body }.record()
        }
        Write::Again { first, last, accepted, committed } => {
            (slot::reaccept_record(first, last, accepted, committed), Bytes::new())
        }
        Write::Vote { ballot, body } => (RecordKind::Vote { ballot }, body),
        Write::Cut { from } => (RecordKind::Cut { index: from }, Bytes::new()),
        Write::Restore { place, keep } => {
            let index = place.index;
            let ballot = place.ballot;
            (RecordKind::Restore { index, ballot, keep }, Bytes::new())
        }
    }
}
