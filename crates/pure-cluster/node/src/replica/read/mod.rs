//! The read path of a replica. It serves linearizable reads, reads at weaker consistency levels,
//! and queries that need the leader's in-memory state.
//!
//! The local state may be stale: a follower can lag, and a leader can be deposed without knowing
//! it. Linearizable reads therefore use the read index protocol (Ongaro's dissertation, section
//! 6.4):
//!
//! 1. After the read arrives, the replica requests a read index from the leader.
//! 2. The leader confirms with a quorum that it is still the leader, and returns its commit index.
//! 3. The replica waits until it has applied that index, and then serves the read locally.
//!
//! The leader follows the same steps before it renews a session. Otherwise a deposed leader could
//! grant an extension that its successor would not honor.
//!
//! Permissions are checked again when a read is served, because they may have been revoked while it
//! was waiting.

pub(crate) mod leader_queries;
pub(crate) mod pending;
pub(crate) mod restart_guard;
pub(crate) mod weak;

use super::log::ReplicatedLog;
use super::state::{AppliedState, session_table};
use crate::event::{BadRequest, Response, Unavailable};
use crate::peer::wire::{CallId, PeerMessage};
use crate::replica::read::leader_queries::LeaderQueries;
use crate::replica::read::pending::{PendingRead, ReadOrigin, Reads};
use crate::replica::read::restart_guard::RestartGuard;
use crate::replica::read::weak::{Progress, WeakRead, WeakReads};
use crate::replica::turn::TurnContext;
use crate::request::StateQuery;
use crate::state::budget::WorkKind;
use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use any_model::Query;
use base::consistency::Freshness;
use base::time::earliest;
use base::{NodeId, RequestId, Time};
use consensus::contract::Input;
use core::ops::ControlFlow;
use core::time::Duration;
use model::Version;
use model::contract::Query as _;
use model::machine::rebuild::ShardPhase;
use model::session::{SessionOutcome, SessionStatus};

/// The pending reads of one group.
#[derive(Debug)]
pub(crate) struct ReadPath {
    /// Reads that are waiting for a read index, or for that index to be applied.
    pub(crate) pending: Reads,
    weak: WeakReads,
    leader_queries: LeaderQueries,
    guard: RestartGuard,
    /// Admitted reads that are ready, but were postponed because their keyspace used up its budget
    /// for the turn.
    deferred: VecDeque<ReadyRead>,
}

/// A read whose consistency level is met by the current state, and therefore by any later state.
#[derive(Debug)]
struct ReadyRead {
    id: RequestId,
    query: StateQuery,
    freshness: Freshness,
}

impl ReadPath {
    pub(super) fn new(process: u64, now: Time, election_timeout: Duration) -> Self {
        let mut pending = Reads::default();
        // Request a read index at startup, to learn how far the log is committed.
        pending.refresh();
        Self {
            pending,
            weak: WeakReads::default(),
            leader_queries: LeaderQueries::new(process),
            guard: RestartGuard::new(now, election_timeout),
            deferred: VecDeque::new(),
        }
    }

    /// Queues a linearizable read. All reads in the same turn share one read index.
    #[inline]
    pub(crate) fn read(&mut self, log: &mut ReplicatedLog, origin: ReadOrigin, query: StateQuery) {
        log.dirty = true;
        self.pending.gather(PendingRead { origin, query });
    }

    /// Requests a read index even if no read is waiting, to confirm that the state is fresh.
    pub(crate) const fn refresh(&mut self, log: &mut ReplicatedLog) {
        log.dirty = true;
        self.pending.refresh();
    }

    /// Returns the progress that determines whether a weak read can be served. The revision that
    /// clients observe at a node must never decrease.
    pub(crate) fn progress(&self, state: &AppliedState) -> Progress {
        let applied = state.machine.applied();
        Progress {
            applied: state.machine.is_loaded().then_some(applied),
            confirmed: self.pending.confirmed(),
            is_monotonic: self.serves_weak_reads(),
        }
    }

    /// Serves a weak read at the first of its remaining consistency levels that is met. If none is
    /// met, the read either waits or fails.
    pub(crate) fn read_weakly(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &AppliedState,
        id: RequestId,
        mut read: WeakRead,
    ) {
        let progress = self.progress(state);
        let freshness = loop {
            if let Some(freshness) = read.served_at(progress) {
                break freshness;
            }
            if read.choice().is_none() {
                return turn.requests.fail(id, Unavailable::ConsistencyNotMet);
            }
            if read.should_wait(log.leader().map(|_| self.pending.expected_round(turn.now))) {
                self.refresh(log);
                return self.weak.wait(turn.group_time, id, read);
            }
            // Keep one round in flight, to detect when this level becomes achievable again.
            if !self.pending.any() {
                self.refresh(log);
            }
            read.give_up_level();
        };
        match state.authorize_read(turn.requests, id, &read.query) {
            Err(why) => turn.requests.fail(id, why),
            Ok(()) if progress.contradicts(read.start) => {
                turn.requests.fail(id, BadRequest::SessionFromFuture);
            }
            Ok(()) => {
                self.respond(turn, log, state, ReadyRead { id, query: read.query, freshness })
            }
        }
    }

    /// Serves an authorized read, or postpones it if the turn's budget is used up.
    fn respond(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        state: &AppliedState,
        read: ReadyRead,
    ) {
        let group = log.sender.group;
        if self.deferred.is_empty() && turn.budget.allows(group, WorkKind::Reads) {
            read.run(turn, log, state);
        } else {
            self.deferred.push_back(read);
            turn.budget.wait(group, WorkKind::Reads);
        }
    }

    /// Serves postponed reads until the turn's budget is used up.
    pub(super) fn serve_deferred(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        state: &AppliedState,
    ) {
        let group = log.sender.group;
        while state.machine.is_loaded() && !self.deferred.is_empty() {
            if !turn.budget.allows(group, WorkKind::Reads) {
                return turn.budget.wait(group, WorkKind::Reads);
            }
            let Some(read) = self.deferred.pop_front() else { return };
            match state.authorize_read(turn.requests, read.id, &read.query) {
                Ok(()) if turn.requests.has(read.id) => read.run(turn, log, state),
                Ok(()) => _ = turn.requests.finish(read.id),
                Err(why) => turn.requests.fail(read.id, why),
            }
        }
    }

    /// Returns true if weak reads are no longer blocked after a restart, because the replica has
    /// caught up or has timed out waiting for a leader.
    pub(crate) const fn serves_weak_reads(&self) -> bool {
        !matches!(self.guard, RestartGuard::Waiting { .. })
    }

    /// Returns true if the state includes everything that this node may have served before it
    /// restarted.
    pub(crate) fn has_recovered(&self) -> bool {
        self.guard == RestartGuard::CaughtUp
    }

    /// Retries the queries that were waiting for a leader, and requests a read index for the queued
    /// reads.
    pub(super) fn flush(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
    ) {
        for (id, query) in self.leader_queries.unpark() {
            self.query_leader(turn, log, state, id, query);
        }
        if self.pending.any_gathered() {
            let id = self.pending.start_batch(turn.now);
            log.step(turn, Input::Read { id });
        }
    }

    /// Serves the reads whose read index has been applied.
    pub(super) fn serve_ready(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
    ) {
        if !state.machine.is_loaded() {
            return;
        }
        // Postponed reads may have been blocked while the state was unloaded.
        self.serve_deferred(turn, log, state);
        for read in self.pending.ready(turn.now, state.machine.applied()) {
            self.serve(turn, log, state, read);
        }
        if self.pending.confirmed().is_some() {
            self.guard = RestartGuard::CaughtUp;
        }
        if !self.weak.is_empty() {
            for (id, read) in self.weak.take_ready(self.progress(state)) {
                self.read_weakly(turn, log, state, id, read);
            }
        }
    }

    fn serve(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
        read: PendingRead,
    ) {
        if let ReadOrigin::Client(id) = read.origin
            && let Err(why) = state.authorize_read(turn.requests, id, &read.query)
        {
            return turn.requests.fail(id, why);
        }
        match (read.origin, &read.query) {
            // The peer retries the query, and rejects it locally once it has applied the fence.
            (ReadOrigin::Peer(from, call_id, auth_revision), _)
                if auth_revision < state.fence() =>
            {
                log.send(turn, from, PeerMessage::LeaderResponse { call_id, status: None });
            }
            (origin, StateQuery::Service(query)) if query.session().is_some() => {
                self.serve_as_leader(turn, log, state, origin, query);
            }
            (ReadOrigin::Client(id), StateQuery::Snapshot { .. })
                if state.machine.rebuild_state().phase.serves_reads() =>
            {
                let snapshot = state.snapshot(log.protocol().kind(), false);
                log.respond(turn, id, state.place.index, Response::Snapshot(snapshot));
            }
            (ReadOrigin::Client(id), _) => {
                let read = ReadyRead { id, query: read.query, freshness: Freshness::LINEARIZABLE };
                self.respond(turn, log, state, read);
            }
            (ReadOrigin::Peer(..), _) => {}
        }
    }

    /// Moves weak reads whose time limit has passed on to their next consistency level.
    ///
    /// Also unblocks weak reads after a restart if no leader has been elected in time. They stay
    /// blocked if there is a leader, because the missing entries will arrive soon, or if
    /// `is_missing_state` is true.
    pub(super) fn on_timeout(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &AppliedState,
        is_missing_state: bool,
    ) {
        turn.delays.slow_read_indexes += self.pending.count_slow(turn.now);
        if self.guard.deadline().is_some_and(|until| until <= turn.group_time) {
            self.guard = if log.leader().is_some() || is_missing_state {
                RestartGuard::Waiting { until: turn.group_time + log.election_timeout }
            } else {
                RestartGuard::TimedOut
            };
            log.dirty = true;
        }
        while let Some((id, mut read)) = self.weak.take_late(turn.group_time) {
            read.give_up_level();
            self.read_weakly(turn, log, state, id, read);
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        earliest(self.guard.deadline(), self.weak.deadline())
    }

    /// Responds to snapshot requests that expired while there was no leader. A request that accepts
    /// a partial snapshot gets the local state, which may be the only surviving copy, unless
    /// `is_missing_state` is true.
    pub(super) fn expire_snapshots(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        state: &AppliedState,
        expired: &BTreeSet<RequestId>,
        is_missing_state: bool,
    ) {
        if log.leader().is_some() {
            return;
        }
        let is_expired = |read: &PendingRead| match (read.origin, &read.query) {
            (ReadOrigin::Client(id), StateQuery::Snapshot { .. }) => expired.contains(&id),
            _ => false,
        };
        for read in self.pending.take(is_expired) {
            let ReadOrigin::Client(id) = read.origin else { continue };
            let response = match state.authorize_read(turn.requests, id, &read.query) {
                Ok(())
                    if read.query == (StateQuery::Snapshot { partial: true })
                        && !is_missing_state =>
                {
                    Response::Snapshot(state.snapshot(log.protocol().kind(), true))
                }
                Ok(()) => Response::Error(Unavailable::NoLeader.into()),
                Err(why) => Response::Error(why),
            };
            let served = log.served(state.place.index, Freshness::UNKNOWN);
            turn.requests.complete(id, Some(served), response);
        }
    }

    /// Starts a client query that must be served by the leader.
    pub(crate) fn query_leader(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
        id: RequestId,
        query: Query,
    ) {
        log.dirty = true;
        let auth_revision = turn.requests.auth_revision(id);
        if auth_revision < state.fence() {
            return turn.requests.fail(id, Unavailable::RightsChanged);
        }
        if state.machine.rebuild_state().phase == ShardPhase::Retired {
            return turn.requests.fail(id, Unavailable::Rebuilding);
        }
        match log.leader() {
            Some(leader) if leader == log.me => base::mutant!(
                RenewedWithoutQuorum,
                self.read(log, ReadOrigin::Client(id), query.into()),
                self.serve_as_leader(turn, log, state, ReadOrigin::Client(id), &query)
            ),
            Some(leader) => {
                let call_id = self.leader_queries.send(id, auth_revision, query.clone(), leader);
                log.send(turn, leader, leader_query(turn.version, call_id, auth_revision, query));
            }
            None => self.leader_queries.park(id, query),
        }
    }

    /// Resends the outstanding leader queries to `peer`.
    pub(super) fn resend(&self, turn: &mut TurnContext<'_>, log: &ReplicatedLog, peer: NodeId) {
        for (call_id, auth_revision, query) in self.leader_queries.sent_to(peer) {
            log.send(turn, peer, leader_query(turn.version, call_id, auth_revision, query));
        }
    }

    /// Handles a query from a peer that believes this replica to be the leader.
    pub(super) fn on_leader_query(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        origin: ReadOrigin,
        query: Query,
    ) {
        if log.leads() {
            self.read(log, origin, query.into());
        } else {
            self.postpone(turn, log, origin, &query);
        }
    }

    /// Handles the leader's response to a query. A `status` of `None` means that the query must be
    /// retried.
    pub(super) fn on_leader_response(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &AppliedState,
        call_id: CallId,
        status: Option<SessionStatus>,
    ) {
        match (self.leader_queries.on_response(call_id), status) {
            (Some((id, query)), Some(status)) => {
                // The local state may be older than the leader's, so the rest needs a read index.
                if let Some(rest) = complete(turn, log, state, id, &query, status) {
                    self.read(log, ReadOrigin::Client(id), rest);
                }
            }
            (Some((id, query)), None) => self.leader_queries.park(id, query),
            (None, _) => {}
        }
    }

    /// Serves a session query after a quorum has confirmed this replica's leadership.
    fn serve_as_leader(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
        origin: ReadOrigin,
        query: &Query,
    ) {
        let Some(((table, _), request)) = session_table(&state.machine).zip(query.session()) else {
            return;
        };
        let outcome = match (state.machine.rebuild_state().phase, origin) {
            (ShardPhase::Open, _) => state.sessions.respond(request, table, turn.group_time),
            // Session timers are frozen until the shard is reopened or replaced.
            (ShardPhase::Sealed, _) => {
                let ttl_ms = table.time(request.id).map_or(0, |it| it.ttl_ms);
                SessionOutcome::Status(SessionStatus { ttl_ms, remaining_ms: ttl_ms })
            }
            (_, ReadOrigin::Client(id)) => return turn.requests.fail(id, Unavailable::Rebuilding),
            (_, ReadOrigin::Peer(..)) => SessionOutcome::Ending,
        };
        match (outcome, origin) {
            (SessionOutcome::Status(status), ReadOrigin::Client(id)) => {
                // The read index that confirmed the leadership also covers the rest of the query.
                if let Some(query) = complete(turn, log, state, id, query, status) {
                    let read = ReadyRead { id, query, freshness: Freshness::LINEARIZABLE };
                    self.respond(turn, log, state, read);
                }
            }
            (SessionOutcome::Status(status), ReadOrigin::Peer(from, call_id, _)) => {
                log.send(turn, from, PeerMessage::LeaderResponse { call_id, status: Some(status) });
            }
            (SessionOutcome::Ending, _) => self.postpone(turn, log, origin, query),
            (SessionOutcome::NeedsEntry, _) => {
                state.sessions.wait((origin, query.clone()), request)
            }
        }
    }

    /// Arranges a retry for a leader query that this replica cannot serve right now.
    pub(super) fn postpone(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        origin: ReadOrigin,
        query: &Query,
    ) {
        match origin {
            ReadOrigin::Client(id) => self.leader_queries.park(id, query.clone()),
            ReadOrigin::Peer(from, call_id, _) => {
                log.send(turn, from, PeerMessage::LeaderResponse { call_id, status: None });
            }
        }
    }

    /// Serves the queries that were waiting for a session command to be applied.
    pub(super) fn on_service_command_applied(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
        number: u64,
    ) {
        let Some((table, log_time)) = session_table(&state.machine) else { return };
        for ((origin, query), _) in
            state.sessions.on_committed(number, table, log_time, turn.group_time)
        {
            self.serve_as_leader(turn, log, state, origin, &query);
        }
    }

    pub(super) fn on_new_leader(&mut self, leader: NodeId) {
        self.leader_queries.on_lead(leader);
    }

    /// Returns true if [`ReadPath::flush`] has work to do.
    pub(super) const fn needs_flush(&self) -> bool {
        self.pending.any_gathered() || self.leader_queries.any_parked()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.weak.is_empty()
            && self.deferred.is_empty()
            && !(self.pending.any()
                || self.leader_queries.any_parked()
                || self.leader_queries.any_sent())
    }

    /// Drops expired requests.
    pub(super) fn forget(&mut self, expired: &BTreeSet<RequestId>) {
        self.pending.forget(expired);
        self.deferred.retain(|read| !expired.contains(&read.id));
        expired.iter().for_each(|id| drop(self.weak.take(*id)));
        self.leader_queries.forget(expired);
    }
}

/// Completes a query with the leader's response. If the query also needs replicated state, returns
/// the read that completes it instead.
fn complete(
    turn: &mut TurnContext<'_>,
    log: &ReplicatedLog,
    state: &AppliedState,
    id: RequestId,
    query: &Query,
    status: SessionStatus,
) -> Option<StateQuery> {
    match query.with_session(status, state.machine.revision()) {
        ControlFlow::Continue(rest) => Some(rest.into()),
        ControlFlow::Break(response) => {
            log.respond(turn, id, state.place.index, Response::Service(response));
            None
        }
    }
}

fn leader_query(
    version: Version,
    call_id: CallId,
    auth_revision: u64,
    query: Query,
) -> PeerMessage {
    let query = Box::new(query.downgrade(version).unwrap_or(query));
    PeerMessage::LeaderQuery { call_id, auth_revision, query }
}

impl ReadyRead {
    fn run(self, turn: &mut TurnContext<'_>, log: &ReplicatedLog, state: &AppliedState) {
        let requester = || turn.requests.requester(self.id);
        let response = turn.budget.read(log.sender.group, &state.machine, &self.query, requester);
        turn.budget.charge_search(log.sender.group, &self.query);
        let served = log.served(state.place.index, self.freshness);
        turn.requests.complete(self.id, Some(served), response);
    }
}
