//! The last stage of the request pipeline, which validates a request, admits it, and passes it to
//! the local replica.
//!
//! Once an entry is committed, every replica has to store it. The write size, quota and disk space
//! are therefore checked here, before the entry is proposed. A request that cannot complete
//! immediately is admitted before the replica receives it, so that it counts against the node's
//! limits and has a timeout.

use crate::event::StalledMove;
use crate::event::{
    Action, Load, NO_TERM, Queues, Response, Served, ShardStatus, Status, VersionStatus,
};
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::host::groups::survivor::SurvivingLog;
use crate::host::quota::out_of_memory;
use crate::host::space::{alarm, blocking_full_disks, copy_size};
use crate::host::status::tolerance::intended_voters;
use crate::replica::Replica;
use crate::replica::read::pending::ReadOrigin;
use crate::replica::read::weak::{ReadStart, WeakRead, is_refresh_due};
use crate::replica::write::pending::WriteOrigin;
use crate::request::response::SurvivorStatus;
use consensus::entry::Place;
use model::Version;

use crate::request::deferred::Requester;
use crate::request::rights::check_change;
use crate::request::{Body, Request, StateQuery, cost};
use crate::state::budget::{TurnBudget, WorkKind};
use alloc::boxed::Box;
use alloc::vec::Vec;
use any_model::{Command, Query, State};
use base::consistency::Freshness;
use base::limits::ENTRY_BYTES_MAX;
use base::{GroupId, Index, NodeId, RequestId, Time};
use bytes::Bytes;
use metadata::member::Role;
use metadata::state::Metadata;
use metadata::state::change::Change;
use metadata::users::Caller;
use model::contract::Command as _;
use model::machine::entry::{encode_fence, encode_rebuild, encode_rejection};
use model::machine::rebuild::{RebuildState, RebuildStep, ShardPhase};
use model::quota::{Admission, AlarmEffect};
use model::{BadRequest, Consistency, RequestError, Summary, Unavailable};
use placement::sizing::LogSpace;

/// The [accounted size](base::limits#accounted-sizes) of a weak read that has to wait, in bytes.
const WEAK_READ_COST: usize = 272;
base::assert_cost!(WeakRead, WEAK_READ_COST);
base::assert_cost!(StateQuery, cost::QUERY);

/// The result of starting a request: `Ok(Some(_))` if it completed immediately, or `Ok(None)` if it
/// was admitted and will complete later.
pub(crate) type ExecuteResult = Result<Option<Response>, RequestError>;

/// The context for executing a request on a local replica. The request body is passed separately to
/// the method that starts it.
pub(crate) struct Execution<'a> {
    pub(crate) host: &'a mut ReplicaHost,
    pub(crate) now: Time,
    pub(crate) id: RequestId,
    pub(crate) request: &'a Request,
    pub(crate) group: GroupId,
    pub(crate) out: &'a mut Vec<Action>,
}

impl Execution<'_> {
    /// Starts a write.
    ///
    /// A command that is invalid in every state is rejected without a log entry, and one that
    /// exceeds the quota needs at most a small entry. An idempotent write always goes through the
    /// log, because even a rejected command must consume its sequence number.
    pub(crate) fn write(self, mut command: Command) -> ExecuteResult {
        let Self { now, id, request, group, .. } = self;
        let host = &mut *self.host;

        let numbered = request.sequence.is_some();
        command.complete(&mut host.prng, host.factory.limits.service.session_ttl_min);
        let replica = host.groups.get(group).ok_or(BadRequest::NoSuchKeyspace)?;
        let state = replica.machine().service();
        if replica.machine().kind() != Some(command.service()) {
            let response = state.and_then(|it| it.respond_to_other_service(&command));
            return Ok(Some(Response::Service(response.ok_or(BadRequest::NoSuchKeyspace)?)));
        }
        let rejection = state.and_then(|it| it.rejection(&command));
        let is_valid = rejection.is_none();
        if !numbered && !is_valid {
            return Ok(rejection.map(Response::Service));
        }
        if state.is_some_and(|it| it.delays_lock(&command)) {
            return Err(Unavailable::LocksDelayed.into());
        }
        let body = command.encode(&request.envelope());
        if body.len() > ENTRY_BYTES_MAX {
            return Err(BadRequest::TooLarge.into());
        }
        let space = host.space_of(replica);
        let in_flight = host.requests.growth(group);
        let admission =
            state.filter(|_| is_valid).and_then(|it| it.admit(&command, &space, in_flight));
        match admission.unwrap_or(Admission::Fits(0)) {
            Admission::Fits(growth) => {
                let held_bytes = body.len() + command.copied_bytes();
                let written_bytes = body.len() as u64;
                let started = host.with_replica(now, self.out, group, |replica, turn| {
                    if !replica.log.has_space_for(turn, &body, command.needed_space()) {
                        return Err(Unavailable::NoSpace.into());
                    }
                    turn.requests.admit(now, id, request, group, held_bytes)?;
                    turn.requests.reserve(id, growth);
                    if command.waits_for_sweep() {
                        replica.writes.wait_for_sweep(id);
                    }
                    replica.write(turn, WriteOrigin::Client(id), body);
                    Ok::<(), RequestError>(())
                });
                started.ok_or(BadRequest::NoSuchKeyspace)??;
                host.meter.count(
                    &host.groups,
                    now,
                    request,
                    Load { reads: 0, writes: 1, written_bytes },
                );
                Ok(None)
            }
            Admission::Undecided => Err(Unavailable::TooManyRequests.into()),
            // No log entry is needed unless an alarm changes or a sequence number must be consumed.
            Admission::Rejected(reason) if reason.effect == AlarmEffect::Keep && !numbered => {
                Ok(state.map(|it| Response::Service(it.no_space())))
            }
            Admission::Rejected(reason) => {
                self.propose(encode_rejection(&request.envelope(), reason), 0)
            }
        }
    }

    /// Proposes an auth fence.
    pub(crate) fn fence(self, auth_revision: u64) -> ExecuteResult {
        let body = encode_fence(&self.request.envelope(), auth_revision);
        self.propose(body, 0)
    }

    /// Proposes a rebuild step.
    pub(crate) fn rebuild(self, step: &RebuildStep) -> ExecuteResult {
        let body = encode_rebuild(&self.request.envelope(), step);
        if step.needs_no_space() {
            return self.propose(body, 0);
        }
        if body.len() > ENTRY_BYTES_MAX {
            return Err(BadRequest::TooLarge.into());
        }

        let growth = body.len() as u64;
        let host = &mut *self.host;
        let replica = host.groups.get(self.group).ok_or(BadRequest::NoSuchKeyspace)?;
        let space = host.space_of(replica);
        if replica.machine().service().is_some_and(|it| !it.has_space_for(growth, &space)) {
            return Err(Unavailable::NoSpace.into());
        }
        if host.disk.least_headroom(replica.log.members().voters()) == 0 {
            return Err(Unavailable::NoSpace.into());
        }
        self.propose(body, growth)
    }

    /// Proposes an entry that adds `growth` bytes to the state. An entry that adds nothing may use
    /// the reserve on a full disk.
    fn propose(self, body: Bytes, growth: u64) -> ExecuteResult {
        let Self { host, now, id, request, group, out } = self;

        let started = host.with_replica(now, out, group, |replica, turn| {
            let needed = match growth {
                0 => replica.machine().needed_space(&body).unwrap_or(LogSpace::Deletions),
                _ => LogSpace::Writes,
            };
            if !replica.log.has_space_for(turn, &body, needed) {
                return Err(Unavailable::NoSpace.into());
            }
            turn.requests.admit(now, id, request, group, body.len())?;
            turn.requests.reserve(id, growth);
            replica.write(turn, WriteOrigin::Client(id), body);
            Ok(None)
        });
        started.unwrap_or(Err(BadRequest::NoSuchKeyspace.into()))
    }

    /// Starts a read, or serves it immediately if the local state is fresh enough.
    pub(crate) fn read(self, query: StateQuery) -> ExecuteResult {
        let Self { now, id, request, group, .. } = self;
        let host = &mut *self.host;
        let replica = host.groups.get(group).ok_or(BadRequest::NoSuchKeyspace)?;
        // Eventual reads of the metadata never wait, because operators need the member list most
        // when there is no leader.
        if group == GroupId::METADATA && request.consistency == Consistency::EVENTUAL {
            let mut response = match read_locally(&mut host.budget, request, replica, &query)? {
                // Until the first metadata entry is applied, the node only knows the initial
                // members.
                Response::Members(none) if none.is_empty() => {
                    Response::Members(host.own.bootstrap.members.clone())
                }
                response => response,
            };
            // Without a leader, the metadata does not record which members are unresponsive, so use
            // this node's own view.
            if let (Response::Members(members), None) = (&mut response, replica.log.leader()) {
                for it in members {
                    it.is_unresponsive = host.net.links.is_unresponsive(now, it.id)
                        || it.is_unresponsive && !host.net.reaches(now, it.id);
                }
            }
            return Ok(Some(response));
        }
        if request.consistency != Consistency::LINEARIZABLE && host.groups.is_filled(replica) {
            return self.read_weakly(query);
        }
        if matches!(query, StateQuery::Snapshot { partial: true })
            && host.groups.is_filled(replica)
            && let Some(snapshot) = replica.snapshot_without_leader(now, host.requests.timeout())
        {
            check_fence(request, replica)?;
            return Ok(Some(Response::Snapshot(snapshot)));
        }
        host.requests.admit(now, id, request, group, cost::QUERY)?;
        if let Some(Replica { reads, log, .. }) = host.wake(now, group) {
            reads.read(log, ReadOrigin::Client(id), query);
        }
        Ok(None)
    }

    /// Serves a weak read immediately if the replica meets its preferred consistency level, and
    /// queues it otherwise. An immediate read does not wake a quiescent group unless a refresh is
    /// due.
    fn read_weakly(self, query: StateQuery) -> ExecuteResult {
        let Self { host, now, id, request, group, out } = self;
        let replica = host.groups.get(group).ok_or(BadRequest::NoSuchKeyspace)?;
        let Replica { reads, log, state, .. } = replica;
        let consistency = request.consistency;
        let start = read_start(&host.groups, now, request, replica);
        let refreshes = is_refresh_due(&reads.pending, now, consistency);
        let freshness = reads.progress(state).freshness(start);
        if let Some(freshness) = freshness.filter(|it| it.meets(consistency.first().level))
            && host.budget.allows(group, WorkKind::Reads)
        {
            let served = log.served(replica.machine().applied(), freshness);
            let response = read_locally(&mut host.budget, request, replica, &query)?;
            host.requests.respond(id, Some(served), response);
        } else {
            host.requests.admit(now, id, request, group, WEAK_READ_COST)?;
            let left = request.deadline.since(now).min(host.requests.timeout());
            host.with_replica(now, out, group, |Replica { reads, log, state, .. }, turn| {
                let read = WeakRead::new(query, consistency, start, turn.group_time, left);
                reads.read_weakly(turn, log, state, id, read);
            });
        }
        if refreshes && let Some(Replica { reads, log, .. }) = host.wake(now, group) {
            reads.refresh(log);
        }
        Ok(None)
    }

    /// Starts a query that only the leader can serve.
    pub(crate) fn query_leader(self, query: Query) -> ExecuteResult {
        let Self { host, now, id, request, group, out } = self;
        if host.groups.get(group).and_then(|it| it.machine().kind()) != Some(query.service()) {
            return Err(BadRequest::NoSuchKeyspace.into());
        }
        host.requests.admit(now, id, request, group, cost::QUERY)?;
        host.with_replica(now, out, group, |Replica { reads, log, state, .. }, turn| {
            reads.query_leader(turn, log, state, id, query);
        });
        Ok(None)
    }

    /// Transfers leadership of the `default` group, and of the metadata group if this node leads it
    /// too.
    pub(crate) fn move_leader(self, to: NodeId) -> ExecuteResult {
        let Self { host, now, id, request, out, .. } = self;
        if !host.groups.leads(GroupId::DEFAULT) {
            return Err(Unavailable::NotLeader.into());
        }
        if to == host.own.me {
            return Ok(Some(Response::Done));
        }
        if !host.net.peers.has(to) {
            return Err(BadRequest::BadTransferee.into());
        }
        host.requests.admit(now, id, request, GroupId::DEFAULT, cost::ID)?;
        host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
            replica.transfer_leadership(turn, Some(to));
        });
        host.with_replica(now, out, GroupId::DEFAULT, |replica, turn| {
            replica.transfer_leadership(turn, Some(to));
            replica.leadership.await_transfer(turn, &replica.log, id, to);
        });
        Ok(None)
    }
}

/// Starts a write to the metadata group.
pub(crate) fn write_metadata(
    host: &mut ReplicaHost,
    now: Time,
    id: RequestId,
    request: &Request,
    change: &Change,
    out: &mut Vec<Action>,
) -> ExecuteResult {
    let body = change.encode_for(&request.caller);
    host.requests.admit(now, id, request, GroupId::METADATA, body.len())?;
    host.with_replica(now, out, GroupId::METADATA, |replica, turn| {
        replica.write(turn, WriteOrigin::Client(id), body);
    });
    Ok(None)
}

/// Returns the minimum state that a weak read must observe. This covers everything that its session
/// has seen, and everything that the client's node has already exposed to clients.
fn read_start(groups: &Groups, now: Time, request: &Request, replica: &Replica) -> ReadStart {
    let shown = request.shown.max(groups.shown(replica.log.sender.group).unwrap_or_default());
    ReadStart::new(&replica.reads.pending, now, request.session_floor()).after(shown)
}

/// Serves a weak read of a single shard if it can complete without waiting or refreshing.
pub(crate) fn read_if_fresh(
    groups: &Groups,
    budget: &mut TurnBudget,
    now: Time,
    request: &Request,
) -> Option<(Option<Served>, Response)> {
    let (Body::Read(query), consistency) = (&request.body, request.consistency) else {
        return None;
    };
    let replica = groups.get(request.group()).filter(|it| groups.is_filled(it))?;
    let Replica { reads, state, .. } = replica;
    if consistency == Consistency::LINEARIZABLE || is_refresh_due(&reads.pending, now, consistency)
    {
        return None;
    }
    let start = read_start(groups, now, request, replica);
    let freshness = reads.progress(state).freshness(start)?;
    let is_ready = freshness.meets(consistency.first().level)
        && budget.allows(request.group(), WorkKind::Reads);
    is_ready.then(|| read_state(budget, replica, Requester::of(request), query, freshness))
}

/// Serves a query from a shard's state, which the caller has established to have the given
/// freshness.
pub(crate) fn read_state(
    budget: &mut TurnBudget,
    replica: &Replica,
    requester: Requester,
    query: &StateQuery,
    freshness: Freshness,
) -> (Option<Served>, Response) {
    if requester.auth_revision < replica.state.fence() {
        return (None, Response::Error(Unavailable::RightsChanged.into()));
    }
    let served = replica.log.served(replica.machine().applied(), freshness);
    (Some(served), budget.read(replica.log.sender.group, replica.machine(), query, || requester))
}

/// Rejects a request whose auth revision is older than the replica's fence.
fn check_fence(request: &Request, replica: &Replica) -> Result<(), RequestError> {
    let is_current = request.auth_revision.unwrap_or_default() >= replica.state.fence();
    is_current.then_some(()).ok_or(RequestError::Unavailable(Unavailable::RightsChanged))
}

fn read_locally(
    budget: &mut TurnBudget,
    request: &Request,
    replica: &Replica,
    query: &StateQuery,
) -> Result<Response, RequestError> {
    check_fence(request, replica)?;
    budget.charge_search(replica.log.sender.group, query);
    Ok(budget.read(replica.log.sender.group, replica.machine(), query, || Requester::of(request)))
}

/// Returns the status of this node and its replica of `group`.
pub(crate) fn status(
    host: &ReplicaHost,
    now: Time,
    group: GroupId,
    damage: Option<&str>,
    divergence: Option<&str>,
) -> Result<Status, RequestError> {
    let replica = host.groups.get(group).ok_or(BadRequest::NoSuchKeyspace)?;
    let (requests, request_bytes) = host.requests.pending();
    let log_bytes = host.disk.wal.pending_bytes();
    let messages = host.net.outgoing.waiting();
    let log = &replica.log;
    let role = host
        .metadata()
        .and_then(|it| Some(it.members().shown_role(it.members().get(host.own.me)?)));
    let supported = host.own.supported;
    let members_behind = host.metadata().map_or(0, |it| it.count_unsupporting(supported.newest));
    let mut status = Status {
        protocol: log.protocol().kind(),
        leader: log.leader(),
        term: log.term(),
        commit: log.protocol().status().commit,
        applied: replica.machine().applied(),
        state: replica.machine().summary(),
        learner: role.map_or(log.members().learns(log.me), |role| role == Role::Learner),
        non_voting: replica.non_voting,
        identity: host.metadata().and_then(Metadata::identity),
        version: VersionStatus { cluster: host.version, supported, members_behind },
        quota: Some(host.quotas.quota_of(&host.groups, group)),
        disk_full: host.disk.space.is_full(),
        disk_needed: host.disk.space.account.needed_bytes(),
        disk_missing: crate::host::space::missing_bytes(host, now),
        spare: host.disk.headroom(host.own.me).map(|it| it.spare),
        disk_reserve: host.disk.space.account.usage().map_or(0, |it| it.reserve),
        full_disks: blocking_full_disks(&host.disk.space, replica),
        disk_wait: host.disk.stall.wait(now),
        lagging: host.net.links.lagging.len(),
        disk_stalled: host.disk.stall.stalled(now),
        stalled_disks: if replica.is_dormant {
            Vec::new()
        } else {
            host.disk.stall.blocking(host.own.me, replica.log.members())
        },
        repairing: damage.map(Box::from),
        diverged: divergence.map(Box::from),
        queues: Queues { requests, request_bytes, log_bytes, messages, ..replica.queues() },
        delays: host.delays,
        cannot_vote: host.cannot_vote(),
    };
    if !host.groups.holds(group) {
        // A dormant replica may be empty or years out of date, so do not report its state.
        let (leader, term) = host.leaders().default_leader(now).unzip();
        status.leader = leader;
        status.term = term.unwrap_or(NO_TERM);
        status.commit = Index::ZERO;
        status.applied = Index::ZERO;
        status.state = Summary::default();
    }
    Ok(status)
}

/// Returns the status of every replica on this node, ordered by group ID. The metadata group comes
/// first.
pub(crate) fn shards(
    host: &ReplicaHost,
    now: Time,
    caller: &Caller,
    scans_sessions: bool,
) -> Response {
    // Computing the lock lifetime requires a scan of all sessions, so only do it for callers that
    // may restore a keyspace.
    let scans_sessions =
        scans_sessions && host.groups.users().is_some_and(|it| check_change(it, caller).is_ok());
    let held = host.groups.iter().filter(|it| host.groups.holds(it.0));
    Response::Shards(held.map(|(_, it)| shard_status(host, now, it, scans_sessions)).collect())
}

/// Returns the position of a replica's log, and the data that a recovery from it would use.
fn survivor_status(host: &ReplicaHost, replica: &Replica) -> (Place, SurvivorStatus) {
    let awaits_repair = host.version >= Version::V3 && replica.awaits_repair();
    let has_unread_log = host.groups.quarantined.may_have_unread_entries(replica);
    let empty = SurvivorStatus { awaits_repair, has_unread_log, ..SurvivorStatus::default() };
    let Some(log) = SurvivingLog::of(&host.groups, replica) else {
        return (Place::default(), empty);
    };
    let status = SurvivorStatus {
        entries: log.entries.len() as u64,
        unconfirmed_entries: log.rank.index.0 - log.committed.0,
        is_quarantined: log.is_quarantined,
        ..empty
    };
    (log.rank, status)
}

fn shard_status(
    host: &ReplicaHost,
    now: Time,
    replica: &Replica,
    scans_sessions: bool,
) -> ShardStatus {
    let group = replica.log.sender.group;
    let Summary { revision, keys, bytes, .. } = replica.machine().summary();
    let members = replica.log.members_after_failover();
    let mut reached = members.voters();
    if group == GroupId::METADATA {
        reached.extend(host.net.peers.ids().filter(|id| !members.votes(*id)));
    }
    reached.retain(|id| host.net.reaches(now, *id));
    let reaches_quorum = replica.log.members().is_quorum(|id| reached.contains(&id));
    let RebuildState { phase, lock_delay_ms, .. } = replica.machine().rebuild_state();
    let scanned = replica.machine().service().filter(|_| scans_sessions);
    let mut stalled = host.disk.stall.of(host.own.me, members);
    if replica.is_missing_value(&host.disk.values) && !host.disk.stall.is_stalled() {
        stalled.push(host.own.me);
    }
    let (last, survivor) = survivor_status(host, replica);
    ShardStatus {
        group,
        leader: replica.log.leader(),
        term: replica.log.term(),
        last,
        survivor,
        lock_delay_ms,
        lock_lifetime_ms: scanned.map_or(0, |it| it.report().lock_lifetime_ms),
        is_paused: matches!(phase, ShardPhase::Sealed | ShardPhase::Retired),
        revision,
        keys,
        bytes,
        voters: members.voters(),
        reached,
        reaches_quorum,
        non_voting: replica.log.protocol().status().non_voting,
        read_only: alarm(&host.disk.space, replica).is_some(),
        quota: host.quotas.quota_of(&host.groups, group),
        live: replica.machine().live_size(),
        copy: copy_size(replica),
        stored: replica.machine().service().map_or(bytes, State::stored_bytes),
        out_of_memory: out_of_memory(replica),
        protection: replica.protection(),
        stalled,
        behind: replica.lagging_voters(now),
        full: host.disk.space.full_of(host.own.me, group, members),
        voter_sets: members.voter_sets().cloned().collect(),
        intended_voters: intended_voters(host, group),
        load: host.meter.per_second(now, group),
        stalled_move: replica
            .move_wait
            .filter(|it| it.is_stalled)
            .map(|it| StalledMove { waited: now.since(it.since), obstacle: it.obstacle }),
    }
}
