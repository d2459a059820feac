//! The write path of a replica. It proposes commands or forwards them to the leader, and responds
//! with their outcomes.
//!
//! A forwarded command must not be applied twice, even if the message is resent or the leader
//! changes. Each forwarded command therefore specifies the ballot that it is intended for. The
//! leader of that ballot proposes it at most once, and never after responding that it was not
//! proposed (I73). The [`pending`] module decides when it is safe to retry.
//!
//! A leader also rejects commands while it is far behind in applying entries, so that overload
//! cannot build up an unbounded queue.

mod idle_clients;
pub(crate) mod numbered;
pub(crate) mod pending;
mod throttle;

use super::log::ReplicatedLog;
use super::log::pending_changes::reason_to_reject;
use super::state::AppliedState;
use crate::event::{RequestError, Response};
use crate::peer::duplicates::{Delivery, Duplicates};
use crate::peer::wire::{CallId, NotProposed, PeerCall, PeerMessage};
use crate::replica::turn::TurnContext;
use crate::replica::write::idle_clients::IdleClients;
use crate::replica::write::numbered::UnappliedWrites;
use crate::replica::write::pending::{WriteOrigin, WriteOutcome, Writes};
use crate::state::machine::GroupMachine;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::limits::{ENTRY_BYTES_MAX, LARGE_VALUE_BYTES, SWEEP_PAUSE};
use base::{Ballot, Index, NodeId, RequestId, Time};
use bytes::Bytes;
use consensus::contract::Rejection;
use consensus::entry::{ENTRY_COST, Entry, EntryKind, detach};
use model::{BadRequest, Version};
use placement::sizing::LogSpace;

/// The number of election timeouts after which a housekeeping command with an unknown outcome is
/// proposed again.
const HOUSEKEEPING_TIMEOUTS: u32 = 8;

/// The writes of one group. Each method proposes at most one entry, so that the caller can drain
/// the protocol's output in between.
#[derive(Debug, Default)]
pub(crate) struct WritePath {
    /// The writes from this node whose outcome is not known yet.
    pub(super) pending: Writes,
    /// The writes whose outcome has just become known.
    pub(super) outcomes: Vec<WriteOutcome>,
    /// The client writes that are waiting for memory, oldest first.
    throttled: VecDeque<(RequestId, Bytes)>,
    pub(crate) idle_clients: IdleClients,
    duplicates: Duplicates,
    numbered: UnappliedWrites,
    /// The earliest time at which the next housekeeping command may be proposed.
    housekeeping_after: Time,
    /// The writes whose response is delayed until compacted history has been freed.
    wait_for_sweep: BTreeSet<RequestId>,
    /// The writes from `wait_for_sweep` that have been applied, with their responses.
    unswept: Vec<(RequestId, Index, Response)>,
    /// The number of compacted changes to free in each turn.
    sweep_per_turn: usize,
    /// Until this time, each turn only frees enough history to keep up with its own writes.
    sweep_after: Time,
}

impl WritePath {
    pub(super) fn new(process: u64, sweep_per_turn: usize) -> Self {
        Self { pending: Writes::new(process), sweep_per_turn, ..Self::default() }
    }

    /// Proposes a command if this replica is the leader. Otherwise forwards it to the leader, or
    /// parks it until there is one.
    pub(super) fn write(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        machine: &GroupMachine,
        owner: WriteOrigin,
        body: Bytes,
    ) {
        // The pipeline has already validated client commands for shards before encoding them.
        let is_checked = matches!(owner, WriteOrigin::Client(_)) && machine.metadata().is_none();
        if !is_checked && let Err(why) = check_readable(machine, &body, turn.version) {
            return self.outcomes.push(WriteOutcome { owner, result: Err(why.into()) });
        }
        match log.leader() {
            Some(leader) if leader == log.me => match self.propose(turn, log, machine, &body) {
                Ok((index, ballot)) => self.pending.place(owner, index, ballot, body),
                Err(NotProposed::NotLeader) => self.pending.park(owner, body),
                Err(why) => self.outcomes.push(WriteOutcome { owner, result: Err(why.into()) }),
            },
            Some(leader) => {
                let ballot = log.lead.ballot;
                let applied = machine.applied();
                let call_id = self.pending.forward(owner, leader, ballot, body.clone(), applied);
                log.send(turn, leader, PeerMessage::Forward { call_id, ballot, body });
            }
            None => self.pending.park(owner, body),
        }
    }

    /// Proposes a command. If the log already contains an idempotent write with the same client ID
    /// and sequence number, returns that entry's position instead.
    fn propose(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        machine: &GroupMachine,
        body: &Bytes,
    ) -> Result<(Index, Ballot), NotProposed> {
        if let Some(place) = self.find_in_log(log, machine, body) {
            base::sometimes!(WriteInLog);
            return Ok(place);
        }
        // Apply backpressure if entries are being committed faster than they can be applied.
        if log.unapplied.delay(turn.now) > log.election_timeout || log.unapplied.is_half_full() {
            return Err(NotProposed::Busy);
        }
        if let Some(why) = machine.metadata().and_then(|it| reason_to_reject(turn, log, it, body)) {
            return Err(why);
        }
        log.propose(turn, EntryKind::Command, body.clone()).map_err(|why| match why {
            Rejection::NotLeader(_) | Rejection::Members(_) => NotProposed::NotLeader,
            Rejection::Busy => NotProposed::Busy,
        })
    }

    fn find_in_log(
        &mut self,
        log: &ReplicatedLog,
        machine: &GroupMachine,
        body: &Bytes,
    ) -> Option<(Index, Ballot)> {
        let number = machine.number(body)?;
        let number_of = |entry: &Entry| match entry.kind {
            EntryKind::Command => machine.number(&entry.body),
            _ => None,
        };
        let entry = |index| log.protocol().entry(index);
        self.numbered.find(number, log.lead.ballot, machine.applied(), entry, number_of)
    }

    /// Handles a command forwarded by a peer. A duplicate message receives the original response,
    /// as long as that is still cached. The sender retries after a "not proposed" response, so that
    /// response must only be sent if it is certain.
    pub(super) fn on_forward(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        machine: &GroupMachine,
        call: PeerCall,
        ballot: Ballot,
        body: Bytes,
    ) {
        let PeerCall { peer: from, id: call_id } = call;
        let group = log.sender.group;
        let message = match self.duplicates.take(ballot, from, call_id) {
            Delivery::Duplicate => turn.forwarded.repeat(group, call),
            Delivery::Unknown => PeerMessage::MaybeProposed { call_id },
            Delivery::First => {
                let proposed = self.propose_forwarded(turn, log, machine, ballot, &detach(body));
                let rejected = proposed.and(Err(NotProposed::NotLeader));
                let proposed = base::mutant!(ProposedReportedAsRejected, proposed, rejected);
                turn.forwarded.add(group, call, proposed)
            }
        };
        log.send(turn, from, message);
    }

    /// Proposes a forwarded command, provided that this replica is the leader of the ballot that
    /// the sender specified.
    fn propose_forwarded(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        machine: &GroupMachine,
        ballot: Ballot,
        body: &Bytes,
    ) -> Result<(Index, Ballot), NotProposed> {
        let transfers = log.protocol().status().transfer.is_some();
        if transfers || !log.leads() || log.lead.ballot != ballot {
            return Err(NotProposed::NotLeader);
        }
        let needed = machine.needed_space(body).ok_or(NotProposed::NotUnderstood)?;
        if !log.has_space_for(turn, body, needed) {
            return Err(NotProposed::NoSpace);
        }
        let is_large = needed == LogSpace::Writes && body.len() >= LARGE_VALUE_BYTES;
        if is_large && turn.memory.has_far_too_many_unsaved(&log.charge) {
            return Err(NotProposed::Busy);
        }
        let bytes = (ENTRY_COST + body.len()) as u64;
        if machine.metadata().is_none() && !turn.memory.maybe_accept_write(&mut log.charge, bytes) {
            log.on_queue_full(turn);
            return Err(NotProposed::Busy);
        }
        self.propose(turn, log, machine, body)
    }

    /// Handles the leader's report of the log position of a forwarded command.
    pub(super) fn on_forwarded(
        &mut self,
        log: &mut ReplicatedLog,
        applied: Index,
        from: NodeId,
        call_id: CallId,
        place: Option<(Index, Ballot)>,
    ) {
        self.outcomes.extend(self.pending.on_forwarded(from, call_id, place, applied, log.lead));
        log.dirty |= self.pending.any_parked();
    }

    /// Handles the leader's report that it did not propose a forwarded command, which makes the
    /// command safe to retry.
    pub(super) fn on_not_proposed(
        &mut self,
        group_time: Time,
        log: &mut ReplicatedLog,
        from: NodeId,
        call_id: CallId,
        why: NotProposed,
    ) {
        let after = if log.leader() == Some(from) {
            group_time + log.unknown_timeout()
        } else {
            group_time
        };
        self.outcomes.extend(self.pending.on_not_proposed(from, call_id, why, after));
        log.dirty = true;
    }

    /// Resends forwarded commands with their original call IDs. The leader filters out duplicates.
    pub(super) fn resend(&self, turn: &mut TurnContext<'_>, log: &ReplicatedLog, peer: NodeId) {
        for (call_id, ballot, body) in self.pending.forwarded_to(peer) {
            log.send(turn, peer, PeerMessage::Forward { call_id, ballot, body });
        }
    }

    pub(super) fn on_leader_change(&mut self, log: &ReplicatedLog) {
        if log.leads() {
            self.duplicates.lead(log.lead.ballot);
        }
        self.pending.on_lead();
    }

    /// Resolves the writes that were forwarded to earlier leaders, once an entry from the current
    /// leader has been applied.
    pub(super) fn resolve_old_writes(
        &mut self,
        group_time: Time,
        log: &ReplicatedLog,
        state: &AppliedState,
    ) {
        // An entry from an earlier leader is not enough, because Multi-Paxos may still commit an
        // even older entry after it.
        let ballot = state.place.ballot;
        if ballot == log.lead.ballot {
            let applied = state.machine.applied();
            let until = group_time + log.unknown_timeout();
            let entry = |index| log.protocol().entry(index);
            self.pending.on_ballot_started(ballot, applied, entry, until, &mut self.outcomes);
        }
    }

    pub(super) fn on_timeout(&mut self, turn: &TurnContext<'_>, log: &ReplicatedLog) {
        let again = turn.group_time + log.unknown_timeout();
        let is_heard = |node| turn.connectivity.hears(turn.now, node);
        self.pending.on_timeout(turn.group_time, again, is_heard, &mut self.outcomes);
    }

    /// Proposes the next *housekeeping* command, which is a command that the node issues on its own
    /// behalf, such as an automatic compaction. Only one is in flight at a time.
    pub(super) fn housekeeping(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &mut ReplicatedLog,
        state: &mut AppliedState,
    ) {
        if log.leader().is_none() || turn.group_time < self.housekeeping_after {
            return;
        }
        let AppliedState { machine, policy, space, .. } = state;
        let eviction = machine.service().and_then(|it| self.idle_clients.eviction(turn.now, it));
        let eviction = eviction.filter(|_| log.leads());
        let body = machine.housekeeping(turn.own, log.leads()).or(eviction).or_else(|| {
            policy.as_mut()?.housekeeping(
                machine.service()?,
                space.as_ref()?,
                log.leads(),
                turn.now,
            )
        });
        if let Some(body) = body {
            self.housekeeping_after =
                turn.group_time + log.election_timeout * HOUSEKEEPING_TIMEOUTS;
            self.write(turn, log, machine, WriteOrigin::Housekeeping, body);
        }
    }

    /// Schedules the next housekeeping command. After a failure it is delayed, because the leader
    /// would probably reject it too.
    pub(super) fn on_housekeeping_done(
        &mut self,
        group_time: Time,
        log: &ReplicatedLog,
        applied: bool,
    ) {
        self.housekeeping_after =
            if applied { group_time } else { group_time + log.unknown_timeout() };
    }

    /// Delays the response to this request until compacted history has been freed.
    pub(crate) fn wait_for_sweep(&mut self, id: RequestId) {
        self.wait_for_sweep.insert(id);
    }

    pub(super) fn respond(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        state: &AppliedState,
        id: RequestId,
        index: Index,
        response: Response,
    ) {
        if self.wait_for_sweep.remove(&id) && !state.is_swept() {
            self.unswept.push((id, index, response));
        } else {
            log.respond(turn, id, index, response);
        }
    }

    pub(super) fn fail(&mut self, turn: &mut TurnContext<'_>, id: RequestId, why: RequestError) {
        self.wait_for_sweep.remove(&id);
        turn.requests.fail(id, why);
    }

    /// Returns the time at which the next batch of compacted history should be freed, if there is
    /// any.
    pub(super) const fn next_sweep(&self) -> Time {
        if self.unswept.is_empty() { self.sweep_after } else { Time::ZERO }
    }

    /// Frees a bounded amount of compacted history.
    pub(super) fn sweep(
        &mut self,
        turn: &mut TurnContext<'_>,
        log: &ReplicatedLog,
        machine: &mut GroupMachine,
    ) {
        let Some(state) = machine.service_mut() else { return };
        let is_due = self.next_sweep() <= turn.group_time;
        let budget = if is_due { self.sweep_per_turn } else { 0 };
        if !state.is_swept() && state.sweep(budget) && is_due {
            base::sometimes!(SweepSliced);
            self.sweep_after = turn.group_time + SWEEP_PAUSE;
        }
        if state.is_swept() {
            self.unswept
                .drain(..)
                .for_each(|(id, index, response)| log.respond(turn, id, index, response));
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting() == (0, 0, 0) && self.wait_for_sweep.is_empty()
    }

    /// Returns the numbers of writes that have not been sent, that have been forwarded, and whose
    /// log position is known.
    pub(super) fn waiting(&self) -> (usize, usize, usize) {
        let (parked, forwarded, placed) = self.pending.waiting();
        (parked + self.throttled.len(), forwarded, placed)
    }

    /// Drops expired requests, and returns those that were never proposed.
    pub(super) fn forget(&mut self, expired: &BTreeSet<RequestId>) -> BTreeSet<RequestId> {
        self.wait_for_sweep.retain(|id| !expired.contains(id));
        self.unswept.retain(|(id, ..)| !expired.contains(id));
        let mut unproposed = self.pending.forget(expired);
        self.throttled.retain(|(id, _)| !(expired.contains(id) && unproposed.insert(*id)));
        unproposed
    }
}

/// Rejects a command that some replica might be unable to decode. Every replica that reached such
/// an entry would halt permanently.
fn check_readable(
    machine: &GroupMachine,
    body: &Bytes,
    version: Version,
) -> Result<(), BadRequest> {
    match machine.since(body).filter(|_| body.len() <= ENTRY_BYTES_MAX) {
        None => Err(BadRequest::TooLarge),
        Some(since) if since > version => Err(BadRequest::NeedsUpgrade),
        Some(_) => Ok(()),
    }
}
