//! One group's copy on this node: its protocol, its state machine, and the
//! people who wait for them.

mod ask;
mod checkpoint;
mod heartbeat;
mod leader_queries;
mod look;
mod members;
mod rest;
mod transfer;
mod turn;
mod weak;

use crate::connectivity::Connectivity;
use crate::directory::Own;
use crate::duplicates::Duplicates;
use crate::event::{Action, Halt, Note, Response, WatchOpen};
use crate::fetch::Fetch;
use crate::keep::Keep;
use crate::leader_queries::LeaderQueries;
use crate::loads::Loads;
use crate::machine::Machine;
use crate::memory::Memory;
use crate::numbered::Numbered;
use crate::outgoing::{Outgoing, Sender};
use crate::past::Past;
use crate::peers::Peers;
use crate::reads::{Read, Reads, Who};
use crate::request::StateQuery;
use crate::requests::Requests;
use crate::rest::Rest;
use crate::restore::Restored;
use crate::room::Room;
use crate::stall::Stall;
use crate::watches::Watches;
use crate::writes::{Outcome, Owner, Writes};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{Ballot, Incarnation, Index, NodeId, RequestId, Revision, Serial, Time, WatchKey};
use bytes::Bytes;
use consensus::contract::{self, Input, Lead, Outbox, Setup, Write};
use consensus::coordinator::ElectionCoordinator;
use consensus::entry::{Entry, Place};
use consensus::heal::Healing;
use consensus::members::Members;
use consensus::protocol::Protocol;
use core::time::Duration;
use journal::record::{Record, RecordKind};
use journal::slot::{self, Slot};
use journal::wal::Wal;
use service::volatile::{self, Volatile};

/// What a replica works with during a turn; it belongs to the lane.
#[derive(Debug)]
pub(crate) struct Turn<'a> {
    /// The group's time: it stands still while the group rests.
    pub(crate) now: Time,
    /// The node's time.
    pub(crate) clock: Time,
    /// Up to which serial writes are durable.
    pub(crate) durable: Serial,
    /// What this node can tell the directory.
    pub(crate) own: &'a Own,
    /// The other nodes.
    pub(crate) peers: &'a Peers,
    /// Which of them are heard.
    pub(crate) connectivity: &'a Connectivity,
    /// Up to where the directory was applied when all groups of this node were as it says.
    pub(crate) reconciled: Index,
    /// The lane's log.
    pub(crate) wal: &'a mut Wal,
    /// Messages to other nodes.
    pub(crate) outgoing: &'a mut Outgoing,
    /// Chunks for other nodes.
    pub(crate) loads: &'a mut Loads,
    /// What has found no room on the disk.
    pub(crate) room: &'a mut Room,
    /// Which disks do not answer.
    pub(crate) stall: &'a Stall,
    /// Asks in hand.
    pub(crate) requests: &'a mut Requests,
    /// Why the lane must stop, if it must.
    pub(crate) halt: &'a mut Option<Halt>,
    /// What is to be done.
    pub(crate) out: &'a mut Vec<Action>,
}

/// What a replica may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Limits {
    /// What its service may take.
    pub(crate) service: volatile::Limits,
    /// Bytes of the log that make a checkpoint due.
    pub(crate) checkpoint_bytes: u64,
    /// Changes that one turn takes out of a compacted keyspace.
    pub(crate) sweep_per_turn: usize,
    /// Record bytes that wait for the disk before nothing more is proposed.
    pub(crate) pending_bytes: usize,
}

/// One group's copy on this node.
#[derive(Debug)]
pub(crate) struct Replica {
    sender: Sender,
    /// The incarnation on its log records: records of another one make the earlier ones void.
    life: Incarnation,
    me: NodeId,
    patience: Duration,
    protocol: Protocol,
    /// Who takes part until the log or a checkpoint names others.
    first: Members,
    /// Up to where the directory was read when the members were as it says.
    pub(crate) reconciled: Index,
    /// The newest promise, as it stands in the log.
    promise: Option<(Ballot, Bytes)>,
    coordinator: ElectionCoordinator,
    rest: Rest,
    outbox: Outbox,
    lead: Lead,
    /// By the node's clock.
    lead_since: Time,
    /// The serial of the newest write, and up to which the protocol was told of durability.
    written: Serial,
    reported: Serial,
    machine: Machine,
    /// What was applied last: its place and log time.
    last: (Place, u64),
    /// The checkpoints.
    pub(crate) keep: Keep,
    /// A follower lacks what neither the log in memory nor the newest
    /// checkpoint holds: another one is due.
    owes: bool,
    /// Another node's checkpoint that is being taken over.
    fetch: Option<Fetch>,
    writes: Writes,
    pub(crate) reads: Reads,
    memory: Memory,
    /// How far other nodes had applied what they told clients of this one.
    told_by_others: Index,
    duplicates: Duplicates,
    numbered: Numbered,
    /// What the service of the group keeps beside its state.
    volatile: Volatile<Who>,
    leader_queries: LeaderQueries,
    /// Requests whose clients wait until the space that they free is free.
    wait_for_sweep: BTreeSet<RequestId>,
    /// Those of them that are applied, with their answers.
    unswept: Vec<(RequestId, Response)>,
    /// Who waits for leadership to move, and to whom.
    moves: Vec<(RequestId, NodeId)>,
    /// The node has lost its promises: it has nothing to say in the log of itself.
    pub(crate) non_voting: bool,
    /// Part of the log was lost and is not all here again.
    pub(crate) healing: Option<Healing>,
    limits: Limits,
    /// The watches of the keyspace.
    pub(crate) watches: Watches,
    proposals: u64,
    /// Since when a proposal found the log's queue full, and what was durable then.
    queue_full: Option<(Time, Serial)>,
    /// The commit index of a leader that has uncommitted entries, and since when it has not moved.
    commit_since: Option<(Index, Time)>,
    /// When the next chore may be proposed.
    housekeeping_after: Time,
    /// Whether the end of the turn has something to do here.
    dirty: bool,
}

/// What a replica starts with.
#[derive(Debug)]
pub(crate) struct Start {
    pub(crate) sender: Sender,
    pub(crate) setup: Setup,
    /// Who takes part until the log or a checkpoint names others.
    pub(crate) first: Members,
    /// The newest promise in the log.
    pub(crate) promise: Option<(Ballot, Bytes)>,
    pub(crate) protocol: Protocol,
    pub(crate) state: Restored,
    /// Names this life of the process, so that nothing said to an earlier one counts.
    pub(crate) process: u64,
    pub(crate) limits: Limits,
    pub(crate) healing: Option<Healing>,
    /// When it starts.
    pub(crate) now: Time,
}

impl Replica {
    /// A replica that starts with what its disk says.
    pub(crate) fn new(start: Start) -> Self {
        let Start { sender, setup, first, promise, protocol, .. } = start;
        let Start { state, process, limits, healing, now, .. } = start;
        let (me, patience) = (setup.me, setup.timing.election);
        let status = protocol.status();
        let volatile = state.machine.service();
        let volatile = volatile.map_or(Volatile::None, |it| Volatile::new(it, limits.service));
        Self {
            sender,
            life: sender.incarnation,
            me,
            patience,
            protocol,
            first,
            promise,
            reconciled: Index::ZERO,
            coordinator: ElectionCoordinator::new(me, setup.members.clone(), setup.timing),
            rest: Rest::default(),
            outbox: Outbox::default(),
            lead: Lead { ballot: status.ballot, leader: status.leader },
            lead_since: now,
            written: Serial::ZERO,
            reported: Serial::ZERO,
            machine: state.machine,
            last: (state.place, state.clock),
            keep: state.keep,
            owes: false,
            fetch: None,
            writes: Writes::new(process),
            reads: Reads::default(),
            memory: Memory::new(now, patience),
            told_by_others: Index::ZERO,
            duplicates: Duplicates::default(),
            numbered: Numbered::default(),
            volatile,
            leader_queries: LeaderQueries::new(process),
            wait_for_sweep: BTreeSet::new(),
            unswept: Vec::new(),
            moves: Vec::new(),
            non_voting: setup.non_voting,
            healing,
            limits,
            watches: Watches::default(),
            proposals: 0,
            queue_full: None,
            commit_since: None,
            housekeeping_after: Time::ZERO,
            dirty: true,
        }
    }

    /// One input of the protocol, and all that follows from it.
    pub(crate) fn step(&mut self, turn: &mut Turn<'_>, input: Input) {
        let sender =
            if let Input::ProtocolMessage { from, .. } = &input { Some(*from) } else { None };
        self.outbox.serial = turn.wal.last_serial();
        self.protocol.step(turn.now, input, &mut self.outbox);
        if let (Some(from), Some(why)) = (sender, self.outbox.dropped.take()) {
            turn.out.push(Action::Note(Note::Dropped { from, why }));
        }
        self.drain(turn);
    }

    /// Takes everything out of the protocol's outbox.
    fn drain(&mut self, turn: &mut Turn<'_>) {
        self.dirty = true;
        let promised = self.outbox.serial;
        // What is taken out leaves its room behind: a step allocates nothing here.
        let mut writes = core::mem::take(&mut self.outbox.writes);
        for write in writes.drain(..) {
            if let Write::Entry { entry, .. } | Write::Slot { entry, .. } = &write {
                self.keep.on_entry(entry.body.len());
            }
            if let Write::Vote { ballot, body } = &write {
                self.promise = Some((*ballot, body.clone()));
            }
            self.written = turn.wal.append(self.record(write));
        }
        self.outbox.writes = writes;
        base::invariant!(I74, turn.wal.last_serial() == promised, "the log counts as we do");
        for parcel in self.outbox.parcels.drain(..) {
            turn.outgoing.post(self.sender, parcel, turn.durable);
        }
        if let Some(lead) = self.outbox.lead.take() {
            self.on_lead(turn, lead);
        }
        for answer in self.outbox.answers.drain(..) {
            match answer {
                contract::Answer::ReadAt { id, index } => self.reads.on_read_at(id, index),
                contract::Answer::Error { id, .. } => self.reads.on_refused(id),
                contract::Answer::Accepted { .. } => {}
            }
        }
        if let Some(commit) = self.outbox.commit.take() {
            turn.wal.committed(turn.clock, self.sender.group, self.life, commit);
            self.apply(turn, commit);
        }
        let behind = core::mem::take(&mut self.outbox.behind);
        self.offer(turn, behind);
    }

    fn record(&self, write: Write) -> Record {
        let (Sender { group, era, .. }, incarnation) = (self.sender, self.life);
        let (kind, body) = match write {
            Write::Entry { entry, cut, chosen } => {
                let Entry { index, ballot, kind, clock, body } = entry;
                let (entry_kind, distance) = (kind as u8, slot::distance(index, chosen));
                (RecordKind::Entry { index, ballot, entry_kind, clock, distance, cut }, body)
            }
            Write::Slot { entry, accepted, chosen } => {
                let Entry { index, ballot, kind, clock, body } = entry;
                let entry_kind = kind as u8;
                Slot { index, ballot, accepted, entry_kind, clock, chosen, body }.record()
            }
            Write::Again { first, last, accepted, chosen } => {
                (slot::again((first, last), accepted, chosen), Bytes::new())
            }
            Write::Vote { ballot, body } => (RecordKind::Vote { ballot }, body),
            Write::Cut { from } => (RecordKind::Cut { index: from }, Bytes::new()),
            Write::Restore { place, keep } => {
                let (index, ballot) = (place.index, place.ballot);
                (RecordKind::Restore { index, ballot, keep }, Bytes::new())
            }
        };
        Record { group, incarnation, era, kind, body }
    }

    fn on_lead(&mut self, turn: &mut Turn<'_>, lead: Lead) {
        (self.lead, self.lead_since) = (lead, turn.clock);
        if self.leads() {
            self.duplicates.lead(lead.ballot);
        }
        self.writes.on_lead();
        lead.leader.into_iter().for_each(|leader| self.leader_queries.on_lead(leader));
        let (group, term, leader) = (self.sender.group, self.term(), lead.leader);
        turn.out.push(Action::Note(Note::Lead { group, term, leader }));
        self.on_moved(turn);
    }

    fn apply(&mut self, turn: &mut Turn<'_>, commit: Index) {
        let mut outcomes = Vec::new();
        while self.machine.applied() < commit {
            let index = self.machine.applied().next();
            let Some(entry) = self.protocol.entry(index) else {
                base::invariant!(I75, false, "{index} is chosen and not in the log");
                return;
            };
            let (ballot, place, clock) =
                (entry.ballot, entry.place(self.last.0.ballot), entry.clock);
            let Ok(answer) = self.machine.apply(entry) else {
                *turn.halt = Some(Halt::UnknownCommand { group: self.sender.group, index });
                return;
            };
            self.last = (place, clock);
            if let Some(state) = self.machine.service() {
                self.volatile.on_applied(state, turn.now);
            }
            self.writes.on_applied(index, ballot, answer, &mut outcomes);
        }
        // Multi-Paxos may commit the first entry of a leadership after a later one began, and
        // then something older behind it. What a leader in force has committed ends all before it.
        let ballot = self.last.0.ballot;
        if ballot == self.lead.ballot {
            let (applied, until) = (self.machine.applied(), turn.now + self.unknown_timeout());
            let entry = |index| self.protocol.entry(index);
            self.writes.on_begun(ballot, applied, entry, until, &mut outcomes);
        }
        self.deliver(turn, outcomes);
    }

    fn deliver(&mut self, turn: &mut Turn<'_>, outcomes: Vec<Outcome>) {
        for Outcome { owner, result } in outcomes {
            match (owner, result) {
                (Owner::Housekeeping, Ok(_)) => self.housekeeping_after = turn.now,
                // A leader that takes nothing now will not at once: it is not run at.
                (Owner::Housekeeping, Err(_)) => {
                    self.housekeeping_after = turn.now + self.unknown_timeout()
                }
                (Owner::Service(number), result) => {
                    self.on_proposed_for_service(turn, number, result.is_ok());
                }
                (Owner::Client(id), Err(why)) => self.reply(turn, id, Response::Error(why)),
                (Owner::Client(id), Ok(answer)) => {
                    self.reply(turn, id, answer.unwrap_or(Response::Members(Vec::new())));
                }
            }
        }
    }

    fn reply(&mut self, turn: &mut Turn<'_>, id: RequestId, answer: Response) {
        if self.wait_for_sweep.remove(&id)
            && self.machine.service().is_some_and(|it| !it.is_swept())
        {
            self.unswept.push((id, answer));
            return;
        }
        turn.requests.answer(id, self.term(), answer);
    }

    /// A linearizable read.
    pub(crate) fn read(&mut self, who: Who, query: StateQuery) {
        self.dirty = true;
        self.reads.gather(Read { who, query });
    }

    /// Opens a watch; says at which revision.
    pub(crate) fn watch(&mut self, key: WatchKey, open: WatchOpen) -> Revision {
        self.dirty = true;
        let current = self.machine.service().map_or_else(Default::default, |it| it.revision());
        self.watches.open(key, open, current)
    }

    /// Asks whether these watches are up to date.
    pub(crate) fn progress(&mut self, key: WatchKey, all: Vec<WatchKey>) {
        self.dirty = true;
        self.watches.progress(key, all);
    }

    /// Gives a watch more room.
    pub(crate) fn credit(&mut self, key: WatchKey, batches: u32) {
        self.dirty = true;
        self.watches.credit(key, batches);
    }

    /// Nobody waits for these any more; says which were never proposed.
    pub(crate) fn forget(&mut self, asks: &BTreeSet<RequestId>) -> BTreeSet<RequestId> {
        self.reads.forget(asks);
        self.leader_queries.forget(asks);
        self.volatile.forget(|who| matches!(who, Who::Client(id) if asks.contains(id)));
        self.wait_for_sweep.retain(|id| !asks.contains(id));
        self.moves.retain(|(id, _)| !asks.contains(id));
        self.unswept.retain(|(id, _)| !asks.contains(id));
        self.writes.forget(asks)
    }

    /// From now on it speaks in this name.
    pub(crate) fn speak_as(&mut self, incarnation: Incarnation) {
        self.sender.incarnation = incarnation;
        self.protocol.live_as(incarnation.0);
    }

    /// What is left of it: the promise that must outlive it, and the state.
    pub(crate) fn into_parts(self) -> (Past, Machine) {
        (Past { incarnation: self.life, promise: self.promise }, self.machine)
    }
}
