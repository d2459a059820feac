//! One group's copy on this node. It passes events to its parts, and the output of the protocol back to them.
//!
//! ```text
//!   write ------proposals---> log --committed entries--> state --changes--> watch
//!   read -------read index--> log                        state <--> checkpoints
//!   leadership -campaigns---> log
//! ```
//!
//! A replica knows no other replica. It may use `peer`, `disk` and the folders below them.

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
use bytes::Bytes;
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
    /// A checkpoint is due after this many bytes of log.
    pub(crate) checkpoint_bytes: u64,
    /// How many discarded changes one turn frees.
    pub(crate) sweep_per_turn: usize,
    /// See [`base::limits::WORK_PER_TURN`].
    pub(crate) work_per_turn: u64,
    /// See [`base::limits::READ_WORK_INLINE`].
    pub(crate) read_work_inline: u64,
    /// Proposals are rejected while more bytes than this wait for the disk.
    pub(crate) pending_bytes: usize,
}

/// What the next step of a shard's move waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MoveWait {
    /// The time of the last step.
    pub(crate) since: Time,
    pub(crate) obstacle: MoveObstacle,
    /// Whether it has waited so long that operators are told.
    pub(crate) is_stalled: bool,
}

/// One group's copy on this node.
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
    /// The members until the log or a checkpoint names others.
    pub(crate) initial_members: Members,
    /// The applied index of the metadata at which the members last matched it.
    pub(crate) reconciled: Index,
    /// Set while the shard's move cannot go on.
    pub(crate) move_wait: Option<MoveWait>,
    /// Since when this leader's next step has been to remove a voter.
    pub(crate) removal_due_since: Option<Time>,
    /// It is the replica of `default` on a node that the group does not keep current. It serves no client.
    pub(crate) is_dormant: bool,
    /// Nodes that send heartbeats of this group although the local members do not include them, and when they last
    /// did, by the node's clock. The local members may be out of date.
    unlisted_peers: Vec<(NodeId, Time)>,
    /// The node may have lost its votes. It proposes no housekeeping commands.
    pub(crate) non_voting: bool,
    /// Set while a lost part of the log is being repaired from peers.
    pub(crate) healing: Option<LogRepair>,
    /// Set while the node asks whether it may discard this replica.
    pub(crate) voter_poll: Option<rollback::VoterPoll>,
    /// The peers that have committed other entries, and from which index on. Their messages are dropped.
    contradicted: BTreeMap<NodeId, Index>,
    /// Set while the log is applied at the start of the process.
    replaying: bool,
}

impl Replica {
    /// What the ACLs of its data model protect. After a restart that is unknown until the log is applied again.
    pub(crate) fn protection(&self) -> Option<model::AclCoverage> {
        self.machine()
            .service()
            .filter(|_| self.reads.has_recovered())
            .map(any_model::State::protection)
    }

    /// `process` is a random number that keeps responses to an earlier process from matching requests of this one.
    pub(crate) fn new(
        log: ReplicatedLog,
        state: Restored,
        setup: &Setup,
        initial_members: Members,
        process: u64,
        limits: Limits,
        healing: Option<LogRepair>,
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
            healing,
            voter_poll: None,
            contradicted: BTreeMap::new(),
            replaying: false,

            log,
        }
    }

    /// Writes a command to the group's log, through the leader. `owner` gets the outcome. A large value waits while too many are
    /// in memory for want of a checkpoint.
    pub(crate) fn write(&mut self, turn: &mut TurnContext<'_>, owner: WriteOrigin, body: Bytes) {
        if let WriteOrigin::Client(id) = owner
            && self.checkpoints.is_far_behind(&self.state.machine)
            // A put that keeps its value has a small body, and copies the value.
            && turn.requests.growth_of(id) >= self.state.limits.large_value_bytes as u64
        {
            return self.writes.pending.park(owner, body);
        }
        self.writes.write(turn, &mut self.log, &self.state.machine, owner, body);
        self.advance(turn);
    }

    /// Steps the protocol and handles its output.
    pub(crate) fn step(&mut self, turn: &mut TurnContext<'_>, input: Input) {
        self.log.step(turn, input);
        self.advance(turn);
    }

    /// Applies the entries that the log on disk knows to be committed. Nobody waits or watches yet, so discarded history
    /// is freed as it arises: otherwise everything that was written since the checkpoint would be in memory at once.
    pub(crate) fn replay(&mut self, turn: &mut TurnContext<'_>) {
        self.replaying = true;
        self.step(turn, Input::Flush);
        self.replaying = false;
    }

    /// Handles the output of the protocol, if it was stepped, and the writes that have an outcome.
    fn advance(&mut self, turn: &mut TurnContext<'_>) {
        if self.log.has_output() {
            self.log.drain_outbox(turn, |bytes| self.checkpoints.stored.on_entry(bytes));
            if let Some(lead) = self.log.outbox.lead.take() {
                self.on_leader_change(turn, lead);
            }
            for answer in self.log.outbox.responses.drain(..) {
                match answer {
                    InputResponse::ReadAt { id, index } => self.reads.pending.on_read_at(id, index),
                    InputResponse::Error { id, .. } => {
                        let had_reads = self.reads.pending.on_refused(id);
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

    /// Goes on with work that has waited for its turn.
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

    /// Large values that this replica has waited for are in memory. Its watches look at the end of the turn.
    pub(crate) fn on_values_loaded(&mut self, turn: &mut TurnContext<'_>) {
        self.checkpoints.on_values_loaded(turn);
        if self.state.awaited.is_some() {
            self.resume(turn, WorkKind::Entries);
        }
    }

    /// Applies the waiting entry if only its response needs the missing values, and its client has left.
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

    /// Applies entries up to `commit`, as far as the budget of this turn allows and their large values are in memory.
    fn apply(&mut self, turn: &mut TurnContext<'_>, commit: Index) {
        if let GroupMachine::Unloaded(unloaded) = &mut self.state.machine {
            let indexes = (unloaded.next_index().0..=commit.0).map(Index);
            return unloaded
                .committed
                .extend(indexes.map_while(|it| self.log.protocol().entry(it).cloned()));
        }
        let ballot = self.state.place.ballot;
        self.apply_entries(turn, commit);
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
            // The outcome of a write is unknown if its response does not fit in memory.
            let may_respond = turn.values.has_room_for_response(&needs);
            let needs = if may_respond { needs } else { needs_if(false) };
            if !needs.is_met() {
                base::sometimes!(EntryAwaitedValues);
                state.awaited = Some((turn.values.load(needs, Suspended::Entry(group)), turn.now));
                continue;
            }
            state.awaited = None;
            let deferred = log.unapplied.pop();
            let Some(entry) = deferred.as_ref().or_else(|| log.protocol().entry(index)) else {
                base::invariant!(I75, false, "{index} is committed and not in the log");
                return;
            };
            base::invariant!(I75, entry.index == index, "{} is applied as {index}", entry.index);
            let large_before = (needs.bytes() > 0).then(|| state.machine.large_values().bytes);
            let Ok(response) = state
                .apply(entry, turn.group_time, &|| may_respond && writes.pending.awaits(entry))
            else {
                *turn.halt = Some(Halt::UnknownCommand { group, index });
                return;
            };
            if let Some(before) = large_before {
                // A put that keeps its value copies it, and the copy needs a checkpoint as if it were in the log.
                let added = state.machine.large_values().bytes.saturating_sub(before);
                checkpoints.stored.on_bytes(added.saturating_sub(entry.body.len() as u64));
            }
            let work = state.service().map_or(0, any_model::State::last_work);
            turn.budget.charge(group, WorkKind::Entries, work);
            writes.pending.on_applied(index, entry.ballot, response, &mut writes.outcomes);
            // Before the next entry, which may discard these changes.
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

    /// Writes up to `turn.durable` are on disk.
    pub(crate) fn on_durable(&mut self, turn: &mut TurnContext<'_>) {
        self.log.on_durable(turn);
        self.advance(turn);
    }

    /// Ends a turn: retries what waited for a leader, sends the batched messages and serves the reads that are ready.
    pub(crate) fn end_turn(&mut self, turn: &mut TurnContext<'_>) {
        if !self.log.dirty {
            return;
        }
        self.propose_first_entry(turn);
        if !self.non_voting {
            self.writes.housekeeping(turn, &mut self.log, &mut self.state);
            self.advance(turn);
        }
        self.propose_for_sessions(turn);
        if self.log.leader().is_some() {
            for (owner, body) in self.writes.pending.unpark() {
                // A client that has left may have sent another copy of its write.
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

    /// Begins a leadership with an entry that has no command, if the protocol does not. Once it is applied, every
    /// node knows the outcome of the writes that it sent to former leaders.
    fn propose_first_entry(&mut self, turn: &mut TurnContext<'_>) {
        let protocol = self.log.protocol();
        let ballot = self.log.lead.ballot;
        if self.log.leads()
            && self.state.place.ballot < ballot
            && protocol.entry(protocol.status().last).is_none_or(|entry| entry.ballot < ballot)
        {
            // If the log is busy, a later turn tries again.
            let _ = self.log.propose(turn, EntryKind::Open, self.log.opening_body.clone());
            self.advance(turn);
        }
    }

    /// Proposes the next command that the session timers of a leader ask for, such as an expiry.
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
        // The timers must start from a state that has all entries of former leaders.
        if !sessions.is_timing() && log.unapplied.has_older(log.lead.ballot) {
            return;
        }
        // A renewal waits for the entries before it, so the timers lag as much as those do. When the wait is over,
        // it may need a second step, or have to be repeated.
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

    /// How much of the time that a service counts may be lost when the leader dies.
    fn log_time_lag(&self) -> Duration {
        self.log.election_timeout / 8
    }

    /// Proposes a membership change. Returns whether the protocol accepted it.
    pub(crate) fn change_members(
        &mut self,
        turn: &mut TurnContext<'_>,
        change: members::Change,
    ) -> bool {
        let accepted = self.log.submit(turn, |id| Input::Change { id, change }).is_ok();
        self.advance(turn);
        accepted
    }

    /// If this replica leads, begins a transfer to `to`, or to the most up-to-date follower.
    pub(crate) fn transfer_leadership(&mut self, turn: &mut TurnContext<'_>, to: Option<NodeId>) {
        if self.log.leads() {
            self.step(turn, Input::Transfer { to });
        }
    }

    /// Proposes the incarnation of this node's disk to the metadata. That is its first housekeeping command.
    pub(crate) fn register_disk(&mut self, turn: &mut TurnContext<'_>) {
        self.writes.housekeeping(turn, &mut self.log, &mut self.state);
    }

    /// Makes this replica an ordinary voter: the node has established that it has lost no vote.
    pub(crate) fn regain_vote(&mut self, turn: &mut TurnContext<'_>) {
        self.non_voting = false;
        self.healing = None;
        self.step(turn, Input::RegainVote);
    }

    /// Answers requests whose deadline has passed. Only a write that was never proposed is known to have failed.
    pub(crate) fn expire(&mut self, turn: &mut TurnContext<'_>, expired: &BTreeSet<RequestId>) {
        self.reads.expire_snapshots(turn, &self.log, &self.state, expired, self.lacks_state());
        self.reads.forget(expired);
        self.state
            .sessions
            .forget(|(origin, _)| matches!(origin, ReadOrigin::Client(id) if expired.contains(id)));
        self.leadership.transfers.retain(|(id, _)| !expired.contains(id));
        let failed = self.writes.forget(expired);
        let is_throttled =
            self.log.leader().is_some() && self.checkpoints.is_far_behind(&self.state.machine);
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

    /// A checkpoint of this replica is on disk.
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

    /// Passes news to the running checkpoint fetch, if there is one, and continues it.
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

    /// The fetch knows which chunks it lacks. It goes on if they fit: see [`Checkpointer::reserve_fetch`].
    pub(crate) fn on_missing_chunks(
        &mut self,
        turn: &mut TurnContext<'_>,
        lacking: Vec<Chunk>,
        is_needed: bool,
    ) {
        let machine = &self.state.machine;
        self.checkpoints.reserve_fetch(turn, &self.log, machine, lacking, is_needed);
        self.checkpoints.continue_fetch(turn, &self.log, machine.applied());
    }

    /// A fetched checkpoint is verified and current on disk, and its state is not built yet. Frees the old state
    /// first, so that the two are never in memory together. Reads and watches wait until [`Replica::install`].
    pub(crate) fn on_fetched(&mut self, turn: &mut TurnContext<'_>, kept: StoredCheckpoint) {
        let Contents { group, index, ballot, .. } = kept.contents;
        let skips_entry =
            self.checkpoints.replaces_stuck_state(&self.log, self.machine().applied(), index);
        if !skips_entry && !self.log.protocol().takes(Place { ballot, index }) {
            // The log has caught up meanwhile. The checkpoint is as good as a local one.
            self.checkpoints.fetch = None;
            return self.checkpoints.on_written(turn, &self.log, kept);
        }
        // A leader's timers would miss the sessions that the skipped entries have begun.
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

    /// Installs a fetched checkpoint, whose manifest is on disk. The state, the checkpoints and the start of the
    /// log change together.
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
            // Only a restart can rebuild the old state, from the other checkpoint and the log.
            Err(why) => return *turn.halt = Some(Halt::Disk(why.of_disk(log.sender.group))),
        };
        checkpoints.fetch = None;
        checkpoints.had_one_copy = true;
        let Contents { group, index, ballot, log_time, .. } = kept.contents;
        let place = Place { ballot, index };
        let bytes = kept.contents.bytes() + kept.value_bytes;
        // Otherwise the log has caught up meanwhile, and the checkpoint is as good as a local one.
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
            // These entries were committed meanwhile.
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

    /// Whether this replica learns of commits as soon as others do: it votes and needs no checkpoint.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.log.leads()
            || !self.is_dormant
                && !self.state.is_stuck
                && self.checkpoints.fetch.is_none()
                && self.log.members().votes(self.log.me)
    }

    /// Whether it has long waited for the large values of an entry, and not just for a slow disk.
    pub(crate) fn lacks_value(&self, values: &ValueLoader) -> bool {
        self.state.is_stuck
            && self
                .state
                .awaited
                .as_ref()
                .is_some_and(|(load, _)| values.outcome(load) == Some(Err(LoadFailure::Lost)))
    }

    /// The entry that has long waited for its large values, if any.
    pub(crate) fn stuck_at(&self, values: &ValueLoader) -> Option<Index> {
        self.lacks_value(values).then(|| self.machine().applied().next())
    }

    /// Helps a peer that cannot apply the entry at `index`, because the value that it needs is compacted here.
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

    /// Offers a checkpoint to a follower that has no space for the entries that it is missing. If the state has shrunk, a new
    /// checkpoint is written first: the deletions take little log, so nothing else would make one due.
    pub(crate) fn offer_state_to_full(&mut self, turn: &mut TurnContext<'_>, peer: NodeId) {
        let Self { log, state: AppliedState { machine, .. }, checkpoints, .. } = self;
        let Some(end) = log.peer_end(peer).filter(|it| *it < machine.applied()) else { return };
        if base::mutant!(StaleCheckpointOffered, checkpoints.has_shrunk(machine), false) {
            checkpoints.needed_by_follower = true;
        } else if checkpoints.stored.newest().is_some_and(|it| it.contents.index > end) {
            checkpoints.offer(turn, log, machine, Vec::from([(peer, end)]));
        }
    }

    /// Whether this follower has long waited for the large values of an entry, so that the others are ahead.
    pub(crate) fn is_left_behind(&self) -> bool {
        self.state.is_stuck && self.log.leader().is_some() && !self.log.leads()
    }

    /// The position of the last entry that it has applied.
    pub(crate) const fn applied_place(&self) -> Place {
        self.state.place
    }

    /// Whether it still needs a quorum of other voters to repair it. Without one, it can never vote again.
    pub(crate) fn awaits_repair(&self) -> bool {
        let status = self.log.protocol().status();
        self.healing.clone().is_some_and(|mut repair| !repair.is_complete(&status))
    }

    /// The entries that follow its state without a gap. In Multi-Paxos they include those of earlier ballots, which the
    /// protocol's last index leaves out.
    pub(crate) fn unapplied_entries(&self) -> impl Iterator<Item = &Entry> {
        let indexes = self.state.place.index.next().0..;
        indexes.map_while(|index| self.log.unapplied_entry(Index(index)))
    }

    /// The voters that lack entries which this leader wrote a while ago.
    pub(crate) fn lagging_voters(&self, now: Time) -> Vec<NodeId> {
        let mut lagging = self.log.protocol().behind(self.quiescence.group_time(now));
        lagging.retain(|node| self.log.members().votes(*node));
        lagging
    }

    /// Whether the local state is no fallback without a leader: it is unloaded, it may still be replaying its log,
    /// its log is being repaired, or it is
    /// empty and on a new disk. Only the peers of such a node know whether the cluster is new too.
    fn lacks_state(&self) -> bool {
        let machine = &self.state.machine;
        !machine.is_loaded()
            || machine.rebuild_state().phase.is_new()
            || self.state.awaited.is_some() && !self.reads.serves_weak_reads()
            || self.healing.is_some()
            || (self.non_voting && machine.applied() == Index::ZERO)
    }

    /// A partial snapshot of the local state, if there has been no leader for `timeout`.
    pub(crate) fn snapshot_without_leader(&self, now: Time, timeout: Duration) -> Option<Snapshot> {
        (self.log.is_leaderless_for(now, timeout) && !self.lacks_state())
            .then(|| self.state.snapshot(self.log.protocol().kind(), true))
    }

    /// The lengths of this replica's queues.
    pub(crate) fn queues(&self) -> Queues {
        let (writes_parked, writes_forwarded, writes_placed) = self.writes.pending.waiting();
        Queues { writes_parked, writes_forwarded, writes_placed, ..self.watches.queues() }
    }

    /// Retires the replica. Returns its vote, which must outlive it, and its state.
    pub(crate) fn into_parts(self) -> (RetainedVote, GroupMachine) {
        (self.log.retained, self.state.machine)
    }
}
