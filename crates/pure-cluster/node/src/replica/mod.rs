//! A replica: this node's copy of one consensus group.
//!
//! [`Replica`] connects a consensus protocol to a state machine. It passes events to its
//! components, and passes the protocol's output back to them.
//!
//! ```text
//! writes ------proposals--+
//! reads ------read index--+--> log --commits--> state --changes--> watches
//! leadership --campaigns--+                       ^
//!                                                 +--> checkpoints
//! ```
//!
//! | Component | Responsibility |
//! |---|---|
//! | [`ReplicatedLog`] | Runs the protocol, and connects it to the WAL and the network. |
//! | [`AppliedState`] | Holds the state machine and its applied position. |
//! | [`WritePath`] | Proposes or forwards commands, and determines their outcomes. |
//! | [`ReadPath`] | Holds each read until its consistency level is met. |
//! | [`Watches`] | Delivers changes to watchers. |
//! | [`Checkpointer`] | Writes, offers and fetches checkpoints. |
//! | [`LeadershipPolicy`] | Decides when to campaign and when to transfer leadership. |
//!
//! Each step of the protocol is followed by `Replica::advance`, which appends the new records to
//! the WAL, queues the messages, applies the committed entries and completes the pending writes.
//! Applying can lag behind committing if the turn's work budget is used up, or if an entry needs a
//! large value from disk.
//!
//! A replica does not own the WAL or the network. It borrows them through a [`TurnContext`], and
//! has no access to the other replicas on the node. This module may use `peer`, `disk` and the
//! modules below them.

mod checkpoints;
pub(crate) mod log;
mod messages;
pub(crate) mod quiescence;
pub(crate) mod read;
pub(crate) mod rollback;
mod state;
mod timers;
pub(crate) mod turn;
pub(crate) mod watch;
pub(crate) mod write;

use crate::disk::fetch::Fetch;
use crate::disk::restore::Restored;
use crate::disk::values::{LoadFailure, Suspended, ValueLoader};
use crate::event::{Action, Class, Halt, Note, Queues, RequestError, Response};
use crate::job::values::StoredValues;
use crate::job::{BuiltState, Install, InstallError, InstallSteps, JobKind, StoredCheckpoint};
use crate::replica::log::state::RetainedVote;
use crate::replica::quiescence::Quiescence;
use crate::replica::read::pending::ReadOrigin;
use crate::replica::turn::TurnContext;
use crate::replica::watch::Watches;
use crate::replica::write::pending::{WriteOrigin, WriteOutcome};
use crate::request::response::MoveObstacle;
use crate::request::snapshot::Snapshot;
use crate::state::budget::WorkKind;
use crate::state::machine::GroupMachine;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::limits::SWEEP_SLICE_MAX;
use base::{Index, NodeId, RequestId, Time};
use checkpoints::Checkpointer;
use consensus::contract::{Input, InputResponse, Lead, Setup};
use consensus::entry::{Entry, EntryKind, Place};
use consensus::members::{self, Members};
use consensus::repair::LogRepair;
use core::time::Duration;
use journal::checkpoint::Chunk;
use journal::checkpoint::Contents;
use log::ReplicatedLog;
use log::failover::FailoverTimer;
use log::leadership::LeadershipPolicy;
use log::unapplied::Unapplied;
use model::machine::rebuild::ShardPhase;
use model::value::ValueNeeds;
use model::{Unavailable, UnknownOutcome};
use read::ReadPath;
use state::{AppliedState, session_table};
use write::WritePath;

/// The resource limits of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    pub(crate) service: model::Limits,
    /// The log growth that triggers a checkpoint, in bytes.
    pub(crate) checkpoint_bytes: u64,
    /// The number of compacted changes to free in each turn.
    pub(crate) sweep_per_turn: usize,
    /// See [`base::limits::WORK_PER_TURN`].
    pub(crate) work_per_turn: u64,
    /// See [`base::limits::READ_WORK_INLINE`].
    pub(crate) read_work_inline: u64,
    /// Proposals are rejected while more than this many bytes are queued for the WAL.
    pub(crate) pending_bytes: usize,
}

/// The reason why a shard move cannot take its next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MoveWait {
    /// The time of the last step.
    pub(crate) since: Time,
    pub(crate) obstacle: MoveObstacle,
    /// True if the wait has lasted long enough to be reported to operators.
    pub(crate) is_stalled: bool,
}

/// This node's copy of one consensus group.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) log: ReplicatedLog,
    pub(crate) state: AppliedState,
    pub(crate) writes: WritePath,
    pub(crate) reads: ReadPath,
    pub(crate) watches: Watches,
    pub(crate) checkpoints: Checkpointer,
    pub(crate) leadership: LeadershipPolicy,
    failover: FailoverTimer,
    pub(crate) quiescence: Quiescence,
    /// The membership to use until the log or a checkpoint provides one.
    pub(crate) initial_members: Members,
    /// The metadata index at which the group's membership was last found to match the metadata.
    pub(crate) reconciled: Index,
    /// Set while the shard's move is blocked.
    pub(crate) move_wait: Option<MoveWait>,
    /// The time since which this leader has been due to remove a voter.
    pub(crate) removal_due_since: Option<Time>,
    /// True for a replica of `default` that the group no longer keeps up to date, such as a
    /// standby's. A dormant replica serves no clients.
    pub(crate) is_dormant: bool,
    /// Peers that send heartbeats for this group but are not in the local configuration, which may
    /// be out of date. Each is stored with the node time of its last heartbeat.
    unlisted_peers: Vec<(NodeId, Time)>,
    /// True if the node may have forgotten votes or acknowledgements. A non-voting replica does not
    /// propose housekeeping commands.
    pub(crate) non_voting: bool,
    /// The progress of the log repair, or `None` if this replica is not under repair. A replica
    /// under repair is always `non_voting` (I244).
    pub(crate) repairing: Option<LogRepair>,
    /// Set while the node is polling the other voters to check that it can safely discard this
    /// replica.
    pub(crate) voter_poll: Option<rollback::VoterPoll>,
    /// The peers that have committed conflicting entries, each with the first index known to
    /// conflict. Their messages are dropped.
    contradicted: BTreeMap<NodeId, Index>,
    /// True while the log is being replayed at startup.
    replaying: bool,
}

impl Replica {
    /// Returns the ACL coverage of the replica's data model. After a restart, returns `None` until
    /// the replica has caught up.
    pub(crate) fn protection(&self) -> Option<model::AclCoverage> {
        self.machine()
            .service()
            .filter(|_| self.reads.has_recovered())
            .map(any_model::State::protection)
    }

    /// Creates a replica. `process` is a random number that prevents responses meant for an earlier
    /// process from matching the requests of this one.
    pub(crate) fn new(
        log: ReplicatedLog,
        state: Restored,
        setup: &Setup,
        initial_members: Members,
        process: u64,
        limits: Limits,
        repairing: Option<LogRepair>,
    ) -> Self {
        Self {
            state: AppliedState::new(state.machine, state.place, state.log_time, limits.service),
            writes: WritePath::new(process, limits.sweep_per_turn),
            reads: ReadPath::new(process, log.lead_since, log.election_timeout),
            watches: Watches::default(),
            checkpoints: Checkpointer::new(state.stored, limits.checkpoint_bytes, log.members()),
            leadership: LeadershipPolicy::new(setup),
            failover: FailoverTimer::default(),
            quiescence: Quiescence::default(),
            initial_members,
            reconciled: Index::ZERO,
            move_wait: None,
            removal_due_since: None,
            is_dormant: false,
            unlisted_peers: Vec::new(),
            non_voting: setup.non_voting,
            repairing,
            voter_poll: None,
            contradicted: BTreeMap::new(),
            replaying: false,

            log,
        }
    }

    /// Steps the protocol and handles its output.
    pub(crate) fn step(&mut self, turn: &mut TurnContext<'_>, input: Input) {
        self.log.step(turn, input);
        self.advance(turn);
    }

    /// Applies the entries that the WAL records as committed. There are no clients or watches yet,
    /// so compacted history is freed immediately. Otherwise everything written since the checkpoint
    /// would be in memory at once.
    pub(crate) fn replay(&mut self, turn: &mut TurnContext<'_>) {
        self.replaying = true;
        self.step(turn, Input::Flush);
        self.replaying = false;
    }

    /// Processes any pending protocol output, and completes the writes whose outcome is now known.
    fn advance(&mut self, turn: &mut TurnContext<'_>) {
        if self.log.has_output() {
            self.log.drain_outbox(turn, |bytes| self.checkpoints.stored.on_entry(bytes));
            if let Some(lead) = self.log.outbox.lead.take() {
                self.on_leader_change(turn, lead);
            }
            for response in self.log.outbox.responses.drain(..) {
                match response {
                    InputResponse::ReadAt { id, index } => self.reads.pending.on_read_at(id, index),
                    InputResponse::Error { id, .. } => {
                        let had_reads = self.reads.pending.on_rejected(id);
                        turn.delays.failed_read_indexes += u64::from(had_reads);
                    }
                    InputResponse::Accepted { .. } => {}
                }
            }
            if let Some(commit) = self.log.outbox.commit.take() {
                let group = self.log.sender.group;
                turn.wal.committed(turn.now, group, self.log.record_incarnation, commit);
                self.apply(turn, commit);
            }
            self.failover.on_progress(turn, &self.log, self.state.place.ballot);
        }
        if !self.writes.outcomes.is_empty() {
            self.complete_writes(turn);
        }
        if !self.log.outbox.behind.is_empty() {
            let behind = core::mem::take(&mut self.log.outbox.behind);
            self.checkpoints.offer(turn, &self.log, &self.state.machine, behind);
        }
    }

    fn on_leader_change(&mut self, turn: &mut TurnContext<'_>, lead: Lead) {
        self.failover.on_leader_change(turn, &self.log, lead);
        self.log.lead = lead;
        self.log.lead_since = turn.now;
        self.writes.on_leader_change(&self.log);
        let group = self.log.sender.group;
        let term = self.log.term();
        let leader = lead.leader;
        turn.out.push(Action::Note(Note::Lead { group, term, leader }));
        if let Some(leader) = leader {
            self.reads.on_new_leader(leader);
            self.leadership.on_new_leader(turn, &self.log);
        }
    }

    /// Resumes work that was postponed to a later turn.
    pub(crate) fn resume(&mut self, turn: &mut TurnContext<'_>, kind: WorkKind) {
        match kind {
            WorkKind::Entries => {
                self.apply(turn, self.log.unapplied.last_index().unwrap_or_default());
                self.failover.on_progress(turn, &self.log, self.state.place.ballot);
                self.log.dirty = true;
                self.advance(turn);
            }
            WorkKind::Reads => self.reads.serve_deferred(turn, &self.log, &self.state),
            WorkKind::Events => {}
        }
    }

    /// Resumes work that was waiting for large values. Watches check for their values at the end of
    /// the turn.
    pub(crate) fn on_values_loaded(&mut self, turn: &mut TurnContext<'_>) {
        self.checkpoints.on_values_loaded(turn);
        if self.state.awaited.is_some() {
            self.resume(turn, WorkKind::Entries);
        }
    }

    /// Applies the blocked entry if the missing values were only needed for its response, and the
    /// client has since disconnected.
    fn reconsider_wait(&mut self, turn: &mut TurnContext<'_>) {
        let Self { log, state, writes, .. } = self;
        let needs = log
            .unapplied
            .first()
            .map(|entry| state.machine.needs(entry, &|| writes.pending.awaits(entry)));
        if let Some(_held) = needs.filter(ValueNeeds::is_met) {
            state.awaited = None;
            self.resume(turn, WorkKind::Entries);
        }
    }

    /// Applies entries up to `commit`. Stops early if the turn's budget runs out or an entry needs
    /// a large value that is not in memory.
    fn apply(&mut self, turn: &mut TurnContext<'_>, commit: Index) {
        if let GroupMachine::Unloaded(unloaded) = &mut self.state.machine {
            let indexes = (unloaded.next_index().0..=commit.0).map(Index);
            return unloaded
                .committed
                .extend(indexes.map_while(|it| self.log.protocol().entry(it).cloned()));
        }
        let ballot = self.state.place.ballot;
        let opened_by = self.state.machine.opened_by();
        self.apply_entries(turn, commit);
        if self.state.machine.opened_by() > opened_by {
            self.checkpoints.stored.on_milestone(self.state.place.index);
        }
        if turn.halt.is_none() {
            self.writes.resolve_old_writes(turn.group_time, &self.log, &self.state);
        }
        if self.state.place.ballot != ballot {
            self.broadcast_timeline(turn);
        }
    }

    fn apply_entries(&mut self, turn: &mut TurnContext<'_>, commit: Index) {
        let Self { log, state, writes, watches, checkpoints, .. } = self;
        let group = log.sender.group;
        while state.machine.applied() < commit {
            if state.awaited.as_ref().is_some_and(|(load, _)| !turn.values.has_ended(load)) {
                log.defer(turn.now, state.machine.applied(), commit);
                break;
            }
            let index = state.machine.applied().next();
            let next = log.unapplied.first().or_else(|| log.protocol().entry(index));
            if !self.replaying
                && let (Some(service), Some(entry)) = (state.service(), next)
                && !turn.budget.allows_entry(group, service, entry, log.unapplied.is_full())
            {
                log.defer(turn.now, state.machine.applied(), commit);
                turn.budget.wait(group, WorkKind::Entries);
                break;
            }
            let needs_if = |may_respond| {
                next.map_or(ValueNeeds::NONE, |entry| {
                    state.machine.needs(entry, &|| may_respond && writes.pending.awaits(entry))
                })
            };
            let needs = needs_if(true);
            // If the response would not fit in memory, apply the entry without building it. The
            // client then gets an unknown outcome.
            let may_respond = turn.values.has_space_for_response(&needs);
            let needs = if may_respond { needs } else { needs_if(false) };
            if !needs.is_met() {
                base::sometimes!(EntryAwaitedValues);
                state.awaited = Some((turn.values.load(needs, Suspended::Entry(group)), turn.now));
                continue;
            }
            state.awaited = None;
            let deferred = log.unapplied.pop();
            let Some(entry) = deferred.as_ref().or_else(|| log.protocol().entry(index)) else {
                base::invariant!(I75, false, "committed entry {index} is not in the log");
                return;
            };
            base::invariant!(
                I75,
                entry.index == index,
                "found entry {} at index {index}",
                entry.index
            );
            let large_before = (needs.bytes() > 0).then(|| state.machine.large_values().bytes);
            let Ok(response) = state
                .apply(entry, turn.group_time, &|| may_respond && writes.pending.awaits(entry))
            else {
                *turn.halt = Some(Halt::UnknownCommand { group, index });
                return;
            };
            if let Some(before) = large_before {
                // A put that keeps the existing value copies it. Count the copy as log growth,
                // because it also needs a checkpoint.
                let added = state.machine.large_values().bytes.saturating_sub(before);
                checkpoints.stored.on_values_copied(added.saturating_sub(entry.body.len() as u64));
            }
            if response.is_some() && state.machine.is_milestone(entry) {
                checkpoints.stored.on_milestone(index);
            }
            let work = state.service().map_or(0, any_model::State::last_work);
            turn.budget.charge(group, WorkKind::Entries, work);
            writes.pending.on_applied(index, entry.ballot, response, &mut writes.outcomes);
            // Notify the watches now, because the next entry may compact these changes.
            state.service().into_iter().for_each(|service| watches.on_changed(service));
            if self.replaying
                && let Some(service) = state.machine.service_mut().filter(|it| !it.is_swept())
            {
                while service.sweep(SWEEP_SLICE_MAX) {}
            }
        }
    }

    fn complete_writes(&mut self, turn: &mut TurnContext<'_>) {
        let Self { log, state, writes, reads, .. } = self;
        for WriteOutcome { owner, result } in core::mem::take(&mut writes.outcomes) {
            match (owner, result) {
                (WriteOrigin::Client(id), Ok((index, response))) => {
                    writes.respond(turn, log, state, id, index, response.unwrap_or(Response::Done));
                }
                (WriteOrigin::Client(id), Err(why)) => writes.fail(turn, id, why),
                (WriteOrigin::Housekeeping, result) => {
                    writes.on_housekeeping_done(turn.group_time, log, result.is_ok());
                }
                (WriteOrigin::Service(number), Ok(_)) => {
                    reads.on_service_command_applied(turn, log, state, number);
                }
                (WriteOrigin::Service(number), Err(_)) => {
                    state.sessions.on_dropped(number, turn.group_time + log.election_timeout);
                }
            }
        }
    }

    /// Notifies the protocol that the WAL is durable up to `turn.durable`.
    pub(crate) fn on_durable(&mut self, turn: &mut TurnContext<'_>) {
        self.log.on_durable(turn);
        self.advance(turn);
    }

    /// Ends a turn: retries parked requests, flushes the batched messages, and serves the reads
    /// that are ready.
    pub(crate) fn end_turn(&mut self, turn: &mut TurnContext<'_>) {
        if self.log.dirty {
            self.flush(turn);
        }
        self.update_charge(turn.memory);
    }

    fn flush(&mut self, turn: &mut TurnContext<'_>) {
        base::invariant!(I244, self.repairing.is_none() || self.non_voting);
        self.propose_first_entry(turn);
        if !self.non_voting {
            self.writes.housekeeping(turn, &mut self.log, &mut self.state);
            self.advance(turn);
        }
        self.propose_for_sessions(turn);
        if self.log.leader().is_some() {
            for (owner, body) in self.writes.pending.unpark() {
                // Drop the writes of disconnected clients, which may already have retried them
                // elsewhere.
                if !matches!(owner, WriteOrigin::Client(id) if !turn.requests.has(id)) {
                    self.write(turn, owner, body);
                }
            }
            self.reads.flush(turn, &mut self.log, &mut self.state);
            self.advance(turn);
        }
        turn.connectivity.without_capacity(Class::Bulk, &mut self.log.outbox.full);
        self.step(turn, Input::Flush);
        self.reads.serve_ready(turn, &mut self.log, &mut self.state);
        self.writes.sweep(turn, &self.log, &mut self.state.machine);
        self.log.dirty = false;
    }

    /// Proposes a no-op entry at the start of a leadership, unless the protocol has already done
    /// so. Once that entry is applied, every node can determine the outcome of the writes that it
    /// forwarded to earlier leaders.
    fn propose_first_entry(&mut self, turn: &mut TurnContext<'_>) {
        let protocol = self.log.protocol();
        let ballot = self.log.lead.ballot;
        if self.log.leads()
            && self.state.place.ballot < ballot
            && protocol.entry(protocol.status().last).is_none_or(|entry| entry.ballot < ballot)
        {
            // If the log is busy, the proposal is retried in a later turn.
            let _ = self.log.propose(turn, EntryKind::Open, self.log.opening_body.clone());
            self.advance(turn);
        }
    }

    /// Proposes the next command that is due according to the leader's session timers, such as a
    /// session expiry.
    fn propose_for_sessions(&mut self, turn: &mut TurnContext<'_>) {
        let lag = self.log_time_lag();
        let backlog = self.log.unapplied.take_delay_of_turn(turn.now);
        let Self { log, state: AppliedState { machine, sessions, .. }, writes, reads, .. } = self;
        if !log.leads()
            || !log.protocol().status().serves
            || machine.rebuild_state().phase != ShardPhase::Open
        {
            for ((origin, query), _) in sessions.stop() {
                reads.postpone(turn, log, origin, &query);
            }
            return;
        }
        // The timers must not start until all entries from earlier leaders have been applied.
        if !sessions.is_timing() && log.unapplied.has_older(log.lead.ballot) {
            return;
        }
        // A renewal waits for the preceding entries to be applied, so delay the timers by the same
        // amount. When the backlog clears, pause them briefly, because a renewal may need a second
        // step or a retry.
        let backlog = if sessions.is_timing() { backlog } else { Duration::ZERO };
        if backlog > log.election_timeout / 4 && log.unapplied.last_index().is_none() {
            sessions.pause(turn.group_time, log.election_timeout / 2);
        }
        if backlog > log.election_timeout {
            return;
        }
        let now = Time::ZERO + turn.group_time.since(Time::ZERO).saturating_sub(backlog);
        let Some((table, log_time)) = session_table(machine) else { return };
        let Some((number, change)) = sessions.next(table, log_time, lag, now) else {
            return;
        };
        let Some(body) = machine.service().and_then(|it| it.encode_session_change(change)) else {
            return;
        };
        let is_allowed = machine.since(&body) <= Some(turn.version);
        match is_allowed.then(|| log.propose(turn, EntryKind::Command, body.clone())) {
            Some(Ok((index, ballot))) => {
                writes.pending.place(WriteOrigin::Service(number), index, ballot, body)
            }
            _ => sessions.on_dropped(number, turn.group_time + log.election_timeout),
        }
        self.advance(turn);
    }

    /// Returns the maximum amount of elapsed session time that may go unrecorded if the leader
    /// fails.
    fn log_time_lag(&self) -> Duration {
        self.log.election_timeout / 8
    }

    /// Proposes a membership change. Returns true if the protocol accepted it.
    pub(crate) fn change_members(
        &mut self,
        turn: &mut TurnContext<'_>,
        change: members::Change,
    ) -> bool {
        let accepted = self.log.submit(turn, |id| Input::Change { id, change }).is_ok();
        self.advance(turn);
        accepted
    }

    /// Starts a leadership transfer to `to`, or to the most up-to-date follower if `to` is `None`.
    /// Does nothing unless this replica is the leader.
    pub(crate) fn transfer_leadership(&mut self, turn: &mut TurnContext<'_>, to: Option<NodeId>) {
        if self.log.leads() {
            self.step(turn, Input::Transfer { to });
        }
    }

    /// Registers the incarnation of this node's disk in the metadata, which is the node's first
    /// housekeeping command.
    pub(crate) fn register_disk(&mut self, turn: &mut TurnContext<'_>) {
        self.writes.housekeeping(turn, &mut self.log, &mut self.state);
    }

    /// Makes this replica an ordinary voter, after the node has established that it cannot
    /// contradict an earlier vote or acknowledgement.
    pub(crate) fn regain_vote(&mut self, turn: &mut TurnContext<'_>) {
        self.non_voting = false;
        self.repairing = None;
        self.step(turn, Input::RegainVote);
    }

    /// Fails requests whose deadline has passed. Only a write that was never proposed is known to
    /// have had no effect. All other requests get an unknown outcome.
    pub(crate) fn expire(&mut self, turn: &mut TurnContext<'_>, expired: &BTreeSet<RequestId>) {
        self.reads.expire_snapshots(turn, &self.log, &self.state, expired, self.is_missing_state());
        self.reads.forget(expired);
        self.state
            .sessions
            .forget(|(origin, _)| matches!(origin, ReadOrigin::Client(id) if expired.contains(id)));
        self.leadership.transfers.retain(|(id, _)| !expired.contains(id));
        let is_throttled = self.is_throttling(turn);
        let failed = self.writes.forget(expired);
        let unproposed =
            if is_throttled { Unavailable::TooManyRequests } else { Unavailable::NoLeader };
        for id in expired {
            let why = if failed.contains(id) {
                RequestError::Unavailable(unproposed)
            } else {
                RequestError::Unknown(UnknownOutcome::TimedOut)
            };
            turn.requests.fail(*id, why);
        }
    }

    /// Handles the completion of a local checkpoint.
    pub(crate) fn on_checkpoint(
        &mut self,
        turn: &mut TurnContext<'_>,
        kept: StoredCheckpoint,
        values: StoredValues,
    ) {
        base::sometimes!(CheckpointMade);
        let Contents { group, index, .. } = kept.contents;
        let chunks = kept.contents.chunks.len() + kept.contents.values.len();
        let bytes = kept.contents.bytes() + kept.value_bytes;
        turn.out.push(Action::Note(Note::Checkpoint { group, index, chunks, bytes }));
        self.checkpoints.on_written(turn, &self.log, kept);
        self.checkpoints.on_values_stored(turn, group, values);
        self.step(turn, Input::Trim { upto: index });
    }

    /// Applies `update` to the running checkpoint fetch, if any, and then continues the fetch.
    pub(crate) fn update_fetch(
        &mut self,
        turn: &mut TurnContext<'_>,
        update: impl FnOnce(&mut Fetch),
    ) {
        if let Some(fetch) = &mut self.checkpoints.fetch {
            update(fetch);
            self.checkpoints.continue_fetch(turn, &self.log, self.state.machine.applied());
        }
    }

    /// Continues the fetch once its missing chunks are known, provided that they fit. See
    /// [`Checkpointer::reserve_fetch`].
    pub(crate) fn on_missing_chunks(
        &mut self,
        turn: &mut TurnContext<'_>,
        missing: Vec<Chunk>,
        is_needed: bool,
    ) {
        let machine = &self.state.machine;
        self.checkpoints.reserve_fetch(turn, &self.log, machine, missing, is_needed);
        self.checkpoints.continue_fetch(turn, &self.log, machine.applied());
    }

    /// Handles a fetched checkpoint that is verified and durable, but whose state has not been
    /// built yet. The old state is freed first, so that both are never in memory together. Reads
    /// and watches wait until [`Replica::install`].
    pub(crate) fn on_fetched(&mut self, turn: &mut TurnContext<'_>, kept: StoredCheckpoint) {
        let Contents { group, index, ballot, .. } = kept.contents;
        let skips_entry =
            self.checkpoints.replaces_stuck_state(&self.log, self.machine().applied(), index);
        if !skips_entry && !self.log.protocol().takes(Place { ballot, index }) {
            // The log caught up during the fetch, so treat the checkpoint like a local one.
            self.checkpoints.fetch = None;
            return self.checkpoints.on_written(turn, &self.log, kept);
        }
        // Stop the session timers, which would miss any sessions created by the skipped entries.
        for ((origin, query), _) in self.state.sessions.stop() {
            self.reads.postpone(turn, &self.log, origin, &query);
        }
        let waiting = core::iter::from_fn(|| self.log.unapplied.pop());
        let committed = waiting.filter(|it| it.index > index).collect();
        self.log.unapplied = Unapplied::default();
        self.state.awaited = None;
        let old = self.state.machine.unload(group, index, committed);
        turn.out.extend(old.map(|old| Action::job(JobKind::drop_state(old))));
        let files = kept.files(turn.own.owner);
        let job = Install::new(files, &turn.values.files, kept.contents, InstallSteps::Build);
        turn.out.push(Action::job(JobKind::Install(Box::new(job))));
    }

    /// Installs a fetched checkpoint whose manifest is durable. This updates the state, the stored
    /// checkpoints and the start of the log in one step.
    pub(crate) fn install(
        &mut self,
        turn: &mut TurnContext<'_>,
        built: Result<BuiltState, InstallError>,
    ) {
        let Self { log, state, checkpoints, writes, .. } = self;
        let (kept, machine) = match built {
            Ok(BuiltState { kept, machine, value_chunks }) => {
                checkpoints.stored.value_chunks.extend(value_chunks);
                (kept, *machine)
            }
            Err(why) if state.machine.is_loaded() => {
                return checkpoints.on_install_failed(turn, log, state.machine.applied(), why);
            }
            // The old state has been freed. Only a restart can rebuild it, from the other
            // checkpoint and the log.
            Err(why) => return *turn.halt = Some(Halt::Disk(why.to_disk_error(log.sender.group))),
        };
        checkpoints.fetch = None;
        checkpoints.had_one_copy = true;
        let Contents { group, index, ballot, log_time, .. } = kept.contents;
        let place = Place { ballot, index };
        let bytes = kept.contents.bytes() + kept.value_bytes;
        // If this is false, the log caught up during the fetch, and the checkpoint is treated like
        // a local one.
        let restores_log = log.protocol().takes(place);
        if !restores_log && state.machine.is_loaded() {
            checkpoints.on_written(turn, log, kept);
            return turn.out.push(Action::job(JobKind::drop_state(machine)));
        }
        base::sometimes!(CheckpointInstalled);
        log.unapplied = Unapplied::default();
        let old = state.replace(machine, place, log_time);
        state.service().into_iter().for_each(|service| self.watches.on_installed(service));
        writes.pending.on_skipped(index, &mut writes.outcomes);
        if let GroupMachine::Unloaded(unloaded) = old {
            // These entries were committed while the checkpoint was loading.
            for entry in unloaded.committed {
                self.log.unapplied.push(entry, turn.now);
            }
            self.apply(turn, self.log.unapplied.last_index().unwrap_or_default());
            self.log.dirty = true;
        } else {
            turn.out.push(Action::job(JobKind::drop_state(old)));
        }
        if restores_log {
            let members = Members::decode(&kept.contents.members);
            let members = members.unwrap_or_else(|_| self.initial_members.clone());
            self.checkpoints.stored.on_installed(kept);
            self.advance(turn);
            self.step(turn, Input::Restore { place, log_time, members });
        } else {
            self.checkpoints.on_written(turn, &self.log, kept);
            self.advance(turn);
        }
        turn.out.push(Action::Note(Note::Installed { group, index, bytes }));
    }

    pub(crate) const fn machine(&self) -> &GroupMachine {
        &self.state.machine
    }

    /// Returns true if this replica learns of commits promptly: it is the leader, or a voter that
    /// is neither blocked nor fetching a checkpoint.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.log.leads()
            || !self.is_dormant
                && !self.state.is_stuck
                && !self.is_fetching()
                && self.log.members().votes(self.log.me)
    }

    /// Returns true if this replica has not caught up since it was loaded, but can still expect to.
    pub(crate) fn is_starting(&self) -> bool {
        !self.reads.has_recovered()
            && (!self.reads.serves_weak_reads() || self.log.leader().is_some())
    }

    /// Returns true if this replica is so far behind that it is fetching a checkpoint.
    pub(crate) const fn is_fetching(&self) -> bool {
        self.checkpoints.fetch.is_some()
    }

    /// Returns true if this replica is blocked on a large value that is unreadable, as opposed to
    /// merely slow to load.
    pub(crate) fn is_missing_value(&self, values: &ValueLoader) -> bool {
        self.state.is_stuck
            && self
                .state
                .awaited
                .as_ref()
                .is_some_and(|(load, _)| values.outcome(load) == Some(Err(LoadFailure::Unreadable)))
    }

    /// Returns the index of the entry that is blocked on an unreadable large value, if any.
    pub(crate) fn stuck_at(&self, values: &ValueLoader) -> Option<Index> {
        self.is_missing_value(values).then(|| self.machine().applied().next())
    }

    /// Offers a checkpoint to a peer that cannot apply the entry at `index`, because the value that
    /// it needs has been compacted on this node.
    pub(crate) fn offer_state_after(
        &mut self,
        turn: &mut TurnContext<'_>,
        peer: NodeId,
        index: Index,
    ) {
        if self.checkpoints.stored.newest().is_some_and(|it| it.contents.index >= index) {
            let behind = Vec::from([(peer, index.prev())]);
            self.checkpoints.offer(turn, &self.log, &self.state.machine, behind);
        } else {
            self.checkpoints.needed_by_follower |= self.machine().applied() >= index;
        }
    }

    /// Offers a checkpoint to a follower that has no space for the entries that it is missing. If
    /// the state has shrunk, a new checkpoint is written first. Deletions add very little to the
    /// log, so nothing else would trigger one.
    pub(crate) fn offer_state_to_full(&mut self, turn: &mut TurnContext<'_>, peer: NodeId) {
        let Self { log, state: AppliedState { machine, .. }, checkpoints, .. } = self;
        let Some(end) = log.peer_end(peer).filter(|it| *it < machine.applied()) else { return };
        if base::mutant!(StaleCheckpointOffered, checkpoints.has_shrunk(machine), false) {
            checkpoints.needed_by_follower = true;
        } else if checkpoints.stored.newest().is_some_and(|it| it.contents.index > end) {
            checkpoints.offer(turn, log, machine, Vec::from([(peer, end)]));
        }
    }

    /// Returns true if this follower has been blocked on a large value for so long that it has
    /// fallen behind the group.
    pub(crate) fn is_left_behind(&self) -> bool {
        self.state.is_stuck && self.log.leader().is_some() && !self.log.leads()
    }

    /// Returns the position of the last applied entry.
    pub(crate) const fn applied_place(&self) -> Place {
        self.state.place
    }

    /// Returns true if this replica's repair is incomplete. It cannot vote again until a quorum of
    /// the other voters has repaired it.
    pub(crate) fn awaits_repair(&self) -> bool {
        let status = self.log.protocol().status();
        self.repairing.clone().is_some_and(|mut repair| !repair.is_complete(&status))
    }

    /// Returns the consecutive entries after the applied index. In Multi-Paxos, these include
    /// entries from earlier ballots, which the protocol's last index does not cover.
    pub(crate) fn unapplied_entries(&self) -> impl Iterator<Item = &Entry> {
        let indexes = self.state.place.index.next().0..;
        indexes.map_while(|index| self.log.unapplied_entry(Index(index)))
    }

    /// Returns the voters that are still missing entries that this leader appended some time ago.
    pub(crate) fn lagging_voters(&self, now: Time) -> Vec<NodeId> {
        let mut lagging = self.log.protocol().behind(self.quiescence.group_time(now));
        lagging.retain(|node| self.log.members().votes(*node));
        lagging
    }

    /// Returns true if the local state must not be served as a fallback when there is no leader.
    ///
    /// This is the case if the state is unloaded, is being filled by a rebuild, may still be
    /// replaying its log, is under repair, or is empty on a new disk. In the last case, only the
    /// node's peers know whether the cluster is really empty.
    fn is_missing_state(&self) -> bool {
        let machine = &self.state.machine;
        !machine.is_loaded()
            || machine.rebuild_state().phase.is_new()
            || self.state.awaited.is_some() && !self.reads.serves_weak_reads()
            || self.repairing.is_some()
            || (self.non_voting && machine.applied() == Index::ZERO)
    }

    /// Returns a snapshot of the local state, marked as partial, if the group has had no leader for
    /// `timeout`.
    pub(crate) fn snapshot_without_leader(&self, now: Time, timeout: Duration) -> Option<Snapshot> {
        (self.log.is_leaderless_for(now, timeout) && !self.is_missing_state())
            .then(|| self.state.snapshot(self.log.protocol().kind(), true))
    }

    /// Returns the lengths of this replica's queues.
    pub(crate) fn queues(&self) -> Queues {
        let (writes_parked, writes_forwarded, writes_placed) = self.writes.waiting();
        Queues { writes_parked, writes_forwarded, writes_placed, ..self.watches.queues() }
    }

    /// Consumes the replica and returns its vote and its state. The vote must outlive the replica.
    pub(crate) fn into_parts(self) -> (RetainedVote, GroupMachine) {
        (self.log.retained, self.state.machine)
    }
}
