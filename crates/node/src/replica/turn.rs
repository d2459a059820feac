//! What a replica does when time passes and when a turn ends.

use super::{Replica, Turn};
use crate::event::{Class, RequestError, Response};
use crate::reads::{Read, Who};
use crate::request::StateQuery;
use crate::writes::Owner;
use alloc::vec::Vec;
use base::time::earliest;
use base::{Time, WatchKey};
use consensus::contract::Input;

/// So many election timeouts a node waits for the end of what it has to say in a log.
const HOUSEKEEPING_PATIENCES: u32 = 8;

impl Replica {
    /// Does what the time says.
    pub(crate) fn on_timeout(&mut self, turn: &mut Turn<'_>) {
        if self.protocol.deadline().is_some_and(|due| due <= turn.now) {
            self.step(turn, Input::Timeout);
        }
        self.maybe_claim(turn);
        self.maybe_serve_weak(turn);
        let mut outcomes = Vec::new();
        let (times, clock) = ((turn.now, turn.now + self.unknown_timeout()), turn.clock);
        self.writes.on_timeout(times, |node| turn.connectivity.hears(clock, node), &mut outcomes);
        self.deliver(turn, outcomes);
        self.go_on_fetching(turn);
        self.dirty |= self.deadline().is_some_and(|due| due <= turn.now)
            || self.reads.any_gathered()
            || self.writes.any_parked()
            || self.leader_queries.any_parked();
    }

    /// When [`Replica::on_timeout`] has something to do.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let protocol = earliest(self.protocol.deadline(), self.coordinator.deadline());
        earliest(protocol, self.own_deadline())
    }

    /// The same but for what elects and replicates.
    pub(super) fn own_deadline(&self) -> Option<Time> {
        let (state, lag) = (self.machine.service(), self.clock_lag());
        let service = state.and_then(|state| self.volatile.deadline(state, lag));
        let service = earliest(service, self.writes.deadline());
        let fetch = self.fetch.as_ref().and_then(|fetch| fetch.deadline(self.patience));
        let sweep = state.filter(|it| !it.is_swept()).map(|_| Time::ZERO);
        [service, fetch, sweep, self.watches.deadline(), self.memory.deadline()]
            .into_iter()
            .fold(None, earliest)
    }

    /// Everything up to `durable` is on disk.
    pub(crate) fn on_durable(&mut self, turn: &mut Turn<'_>) {
        if self.waits_for_disk() && self.reported < turn.durable {
            self.reported = turn.durable;
            self.step(turn, Input::Durable(turn.durable));
        }
    }

    /// Whether it has written something of which its protocol does not know that it is on disk.
    pub(crate) fn waits_for_disk(&self) -> bool {
        self.reported < self.written
    }

    /// Whether the end of the turn has something to do here.
    pub(crate) const fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Ends the turn: what waited for a leader goes, messages are written, reads
    /// that can be served are, and what was compacted is swept.
    pub(crate) fn end_turn(&mut self, turn: &mut Turn<'_>) {
        if !core::mem::take(&mut self.dirty) {
            return;
        }
        self.open(turn);
        self.housekeeping(turn);
        self.propose_for_service(turn);
        self.ask_again(turn);
        turn.connectivity.without_room(Class::Bulk, &mut self.outbox.full);
        self.step(turn, Input::Flush);
        let ready = self.reads.ready(self.machine.applied());
        self.on_read_through(!ready.is_empty());
        for read in ready {
            self.serve(turn, read);
        }
        self.sweep(turn);
        self.dirty = false;
    }

    /// A connection can take more: what waits in the log leaves at the end of the turn.
    pub(crate) const fn go_on_sending(&mut self) {
        self.dirty = true;
    }

    /// Moves watches, behind everything that is urgent. Says which have ended.
    pub(crate) fn tell_watches(&mut self, turn: &mut Turn<'_>) -> Vec<WatchKey> {
        let (term, state) = (self.term(), self.machine.service());
        let closed = state.map(|state| self.watches.fill(turn.now, state, term, turn.out));
        closed.unwrap_or_default()
    }

    /// What waited for a leader goes, and the reads of the turn are asked for.
    fn ask_again(&mut self, turn: &mut Turn<'_>) {
        if self.lead.leader.is_none() {
            return;
        }
        for (owner, body) in self.writes.unpark() {
            // A write whose client is gone is not proposed again: it may have sent another copy.
            if !matches!(owner, Owner::Client(id) if !turn.requests.has(id)) {
                self.write(turn, owner, body);
            }
        }
        for (id, query) in self.leader_queries.unpark() {
            self.query_leader(turn, id, query);
        }
        self.maybe_read_through();
        if self.reads.any_gathered() {
            let question = self.reads.ask(turn.clock);
            self.step(turn, Input::Read { id: question });
        }
    }

    pub(super) fn serve(&mut self, turn: &mut Turn<'_>, read: Read) {
        let fence = self.fence();
        match read.who {
            _ if fence == 0 => {}
            Who::Client(id) | Who::Weak(id) if turn.requests.checked(id) < fence => {
                return self.reply(turn, id, Response::Error(RequestError::RightsChanged));
            }
            // It asks again, and is refused there as soon as that node has the fence.
            Who::Peer(from, call_id, checked) if checked < fence => {
                return self.does_not_lead(turn, from, call_id);
            }
            _ => {}
        }
        match (read.who, &read.query) {
            (who, StateQuery::Service(query)) if query.is_for_leader() => {
                self.serve_as_leader(turn, who, query);
            }
            (Who::Client(id), StateQuery::Snapshot { .. }) => {
                self.reply(turn, id, Response::Snapshot(self.snapshot(false)));
            }
            (Who::Client(id) | Who::Weak(id), query) => {
                let why = RequestError::NoSuchKeyspace;
                let answer = self.machine.query(query).unwrap_or(Response::Error(why));
                self.reply(turn, id, answer);
            }
            (Who::Replica | Who::Peer(..), _) => {}
        }
    }

    fn sweep(&mut self, turn: &mut Turn<'_>) {
        let budget = self.limits.sweep_per_turn;
        let Some(state) = self.machine.service_mut() else { return };
        if !state.is_swept() && state.sweep(budget) {
            base::sometimes!(SweepSliced);
        }
        if state.is_swept() {
            for (id, answer) in core::mem::take(&mut self.unswept) {
                self.reply(turn, id, answer);
            }
        }
    }

    /// What this node itself has to say in the log, one thing at a time.
    fn housekeeping(&mut self, turn: &mut Turn<'_>) {
        if self.lead.leader.is_none() || self.non_voting || turn.now < self.housekeeping_after {
            return;
        }
        let leads = self.leads();
        let body = self.machine.housekeeping(turn.own, leads).or_else(|| {
            let state = self.machine.service()?;
            self.volatile.housekeeping(state, self.me, leads, turn.clock)
        });
        if let Some(body) = body {
            // Its end is told, however late. This is for one that was lost and nobody noticed.
            self.housekeeping_after = turn.now + self.patience * HOUSEKEEPING_PATIENCES;
            self.write(turn, Owner::Housekeeping, body);
        }
    }
}
